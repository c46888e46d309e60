//! [`Session`]: the state that all clients of one command share, and its choice among the servers.

use super::exchange::{Call, Error, Exchange, Response};
use super::pool::Pool;
use crate::connect::access::Target;
use crate::connect::contexts::last_server;
use crate::connect::server::Server;
use crate::output::eprint_line;
use crate::{Failure, Globals};
use jaco_endpoints::view::ClusterView;
use jaco_endpoints::{AddContent, Endpoint};
use jaco_model::{ErrorCode, Fault};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::signal::unix::Signal;
use tokio::time::Instant;

/// The connections of a command, and the runtime that drives them.
pub(crate) struct Session {
    pub(super) pool: Pool,
    /// The cluster as the server has described it on the latest remote connection.
    pub(super) cluster: RefCell<Option<ClusterView>>,
    /// Kept between waits: once it exists, Ctrl-C no longer ends the process and would be lost.
    pub(super) interrupts: RefCell<Option<Signal>>,
    /// SIGTERM, if the command takes it as Ctrl-C.
    pub(super) terminations: RefCell<Option<Signal>>,
    /// The server that is tried first.
    current: Cell<usize>,
    /// The server that holds this command's uploads, which the changes refer to.
    uploaded_to: Cell<Option<usize>>,
    /// `None` before the first request. A command whose first request has found no remote server
    /// does not try again, because each attempt takes time and may ask for a password.
    first_contact: RefCell<Option<Result<(), Fault>>>,
    /// The failures of servers that the user has been told of.
    warned: RefCell<BTreeSet<String>>,
    is_quiet: bool,
    runtime: Option<Runtime>,
}

impl Session {
    pub(super) fn new(globals: &Globals, target: Target) -> Result<Session, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let may_prompt = globals.access.command.may_prompt();
        let first = last_server::recall(&target).unwrap_or(0);
        Ok(Session {
            pool: Pool::new(target, may_prompt),
            cluster: RefCell::default(),
            interrupts: RefCell::default(),
            terminations: RefCell::default(),
            current: Cell::new(first),
            uploaded_to: Cell::new(None),
            first_contact: RefCell::default(),
            warned: RefCell::default(),
            is_quiet: globals.quiet || !may_prompt,
            runtime: Some(runtime.map_err(|error| Failure::internal(error.to_string()))?),
        })
    }

    pub(super) fn runtime(&self) -> &Runtime {
        self.runtime.as_ref().expect("only drop takes the runtime")
    }

    pub(super) fn server(&self) -> &Server {
        &self.pool.target.servers[self.current.get()]
    }

    pub(super) fn is_remote(&self) -> bool {
        !matches!(self.server(), Server::Socket(_))
    }

    pub(super) fn has_had_answer(&self) -> bool {
        matches!(*self.first_contact.borrow(), Some(Ok(())))
    }

    pub(super) fn exchange(&self, server: usize, limit: Duration) -> Exchange<'_> {
        Exchange { pool: &self.pool, server, limit, cluster: &self.cluster }
    }

    /// Makes the next request start with the next server.
    pub(super) fn prefer_next(&self) {
        self.current.set((self.current.get() + 1) % self.pool.target.servers.len());
    }

    /// Sends a request to each server in turn, until one of them serves it.
    pub(super) async fn send(&self, call: &Call, limit: Duration) -> Result<Response<'_>, Failure> {
        if let Some(Err(fault)) = &*self.first_contact.borrow() {
            return Err(fault.clone().into());
        }
        let servers = &self.pool.target.servers;
        let required = if call.is_read() { None } else { self.uploaded_to.get() };
        let (first, count) = match required {
            Some(server) => (server, 1),
            None => (self.current.get(), servers.len()),
        };
        let mut faults = Vec::new();
        for server in (first..first + count).map(|index| index % servers.len()) {
            let began = Instant::now();
            let outcome = self.exchange(server, limit).send(call).await;
            log_attempt(&servers[server], call, outcome.as_ref().err(), began.elapsed());
            let outcome = match outcome {
                Ok(response) => Ok(response),
                Err(Error::Request(failure)) => Err(failure),
                Err(Error::Server(fault)) => {
                    faults.push((&servers[server], fault));
                    continue;
                }
            };
            self.current.set(server);
            self.first_contact.replace(Some(Ok(())));
            let is_upload = call.request.route.path.starts_with(AddContent::ROUTE.path);
            if is_upload && outcome.is_ok() {
                self.uploaded_to.set(Some(server));
            }
            if faults.iter().any(|(_, fault)| fault.code == ErrorCode::Unreachable) {
                last_server::remember(&self.pool.target, self.server());
            }
            self.warn_of(&faults);
            return outcome;
        }
        let mut fault = combine(faults);
        if count < servers.len() {
            fault = fault.with("hint", "the uploads are on that server; run the command again");
        }
        // A node without a cluster has answered, and its connection is still open.
        if self.is_remote() && fault.code != ErrorCode::ClusterUninitialized {
            self.first_contact.borrow_mut().get_or_insert_with(|| Err(fault.clone()));
        }
        Err(fault.into())
    }

    /// Names each skipped server once.
    fn warn_of(&self, faults: &[(&Server, Fault)]) {
        for (failed, fault) in faults {
            let reason = reason(failed, fault);
            if !self.is_quiet && self.warned.borrow_mut().insert(reason.clone()) {
                eprint_line(&format!("warning: {reason}; using {}", self.server()));
            }
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // An ordinary drop would wait for a name lookup that has timed out.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("target", &self.pool.target).finish_non_exhaustive()
    }
}

/// Logs an attempt without its query, headers and body.
fn log_attempt(server: &Server, call: &Call, error: Option<&Error>, took: Duration) {
    let outcome = match error {
        None => "ok",
        Some(Error::Server(fault)) => fault.code.as_str(),
        Some(Error::Request(failure)) => {
            failure.fault().map_or("failed", |fault| fault.code.as_str())
        }
    };
    let route = call.request.route;
    let millis = took.as_millis();
    let method = route.method.as_str();
    let path = route.path;
    crate::logging::debug(format_args!("{method} {path} on {server}: {outcome} in {millis} ms"));
}

/// Returns the message of a fault, with its server.
fn reason(server: &Server, fault: &Fault) -> String {
    if fault.message.contains(&server.to_string()) {
        fault.message.clone()
    } else {
        format!("{server}: {}", fault.message)
    }
}

/// Makes one error of those of all servers. It has their code if they agree.
fn combine(mut faults: Vec<(&Server, Fault)>) -> Fault {
    // The nodes of a cluster that is too old all need the same remedy.
    let are_too_old = faults.iter().all(|(_, fault)| fault.code == ErrorCode::VersionSkew);
    if faults.len() == 1 || are_too_old {
        return faults.remove(0).1;
    }
    let (_, first) = &faults[0];
    let is_shared = faults.iter().all(|(_, fault)| fault.code == first.code);
    let code = if is_shared { first.code } else { ErrorCode::Unreachable };
    let line = |(server, fault): &(&Server, Fault)| {
        let hint = fault.detail("hint").map(|hint| format!(" ({hint})")).unwrap_or_default();
        reason(server, fault) + &hint
    };
    Fault::new(code, format!("none of the {} servers can be used", faults.len()))
        .with_server_failures(faults.iter().map(line).collect::<Vec<_>>().join("\n"))
}
