//! The API client: typed calls over the socket, SSH or TLS, with retries.
//!
//! `session` chooses among the servers, `exchange` runs a request on one of them, and `pool` keeps
//! the connections. A connection begins with the question for the version, and a daemon before the
//! last release is refused.

mod duplex;
mod exchange;
mod http;
mod pool;
mod relay;
mod session;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod tls;
mod tunnel;

pub(crate) use duplex::Duplex;
pub(crate) use exchange::is_out_of_cluster;
pub(crate) use pool::socket_fault;
pub(crate) use session::Session;
pub(crate) use tunnel::CONNECTED;

use crate::connect::server::Server;
use crate::time::format_estimate;
use crate::{Failure, Globals, notice};
use exchange::{Call, Exchange, Response};
use jaco_endpoints::reply::{Download, Streamed, Whole};
use jaco_endpoints::view::{ClusterView, ErrorBody};
use jaco_endpoints::{Endpoint, GetCluster, Request};
use jaco_model::{ErrorCode, Fault};
use pool::Lease;
use serde::de::DeserializeOwned;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;

/// A client for one cluster. Retryable errors are retried with the same idempotency key, so that no
/// change is applied twice.
#[expect(missing_debug_implementations, reason = "it holds a token")]
pub struct Client {
    session: Rc<Session>,
    limit: Duration,
}

/// The decoded reply of an endpoint.
pub(crate) type Reply<E> = <<E as Endpoint>::Reply as Whole>::Value;

/// One line of an endpoint's stream.
pub(crate) type Line<E> = <<E as Endpoint>::Reply as Streamed>::Line;

/// Retryable errors are retried for about 10 s.
const RETRIES: u32 = 40;
const RETRY_EVERY: Duration = Duration::from_millis(250);

/// A server that still has no leader at this retry may be cut off from the others.
const RETRIES_WITHOUT_LEADER: u32 = 2;

/// The time for a signal to pass from its handler to the runtime.
const SIGNAL_DELAY: Duration = Duration::from_millis(50);

impl Client {
    /// Creates a client, which connects when it is first used. All clients of `globals` share their
    /// connections.
    pub fn new(globals: &Globals) -> Result<Client, Failure> {
        let session = match globals.session.get() {
            Some(session) => session,
            None => {
                let target = globals.target()?;
                if let Some(name) = &target.context
                    && globals.access.command.may_change()
                {
                    notice(globals, &format!("Context: {name}"));
                }
                let session = Rc::new(Session::new(globals, target)?);
                globals.session.get_or_init(|| session)
            }
        };
        Ok(Client { session: session.clone(), limit: globals.request_timeout })
    }

    /// Returns true if the daemon may be on another machine.
    pub(crate) fn is_remote(&self) -> bool {
        self.session.is_remote()
    }

    /// Returns the server that has answered last, or else the first one.
    pub fn server(&self) -> &Server {
        self.session.server()
    }

    /// Returns the number of servers to choose from.
    pub(crate) fn server_count(&self) -> usize {
        self.session.pool.target.servers.len()
    }

    /// Makes the next request start with another server, if there is one.
    pub(crate) fn prefer_next_server(&self) {
        self.session.prefer_next();
    }

    /// Returns the name of the context that has supplied the servers.
    pub(crate) fn context(&self) -> Option<&str> {
        self.session.pool.target.context.as_deref()
    }

    /// Runs a future on the client's runtime.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        self.session.runtime().block_on(future)
    }

    /// Runs `work` on the client's runtime. Returns `None` if the user presses Ctrl-C.
    pub fn until_interrupted<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Option<Result<T, Failure>> {
        let work = async {
            let outcome = work.await;
            // Ctrl-C also ends `ssh`, and the lost connection may be noticed before the signal.
            if outcome.as_ref().is_err_and(|failure| failure.is(ErrorCode::Unreachable)) {
                tokio::time::sleep(SIGNAL_DELAY).await;
            }
            outcome
        };
        self.block_on(async {
            tokio::select! {
                biased;
                () = self.interrupted() => None,
                outcome = work => Some(outcome),
            }
        })
    }

    /// Lets SIGTERM act as Ctrl-C from now on, for a command that cleans up at its end.
    pub fn take_sigterm_as_interrupt(&self) {
        let terminations = self.block_on(async { signal(SignalKind::terminate()) });
        self.session.terminations.replace(terminations.ok());
    }

    /// Completes on Ctrl-C, including one that was pressed since the previous call.
    async fn interrupted(&self) {
        poll_fn(|cx| {
            if let Some(terminations) = &mut *self.session.terminations.borrow_mut()
                && terminations.poll_recv(cx).is_ready()
            {
                return Poll::Ready(());
            }
            let mut interrupts = self.session.interrupts.borrow_mut();
            // Without a listener, Ctrl-C keeps its default action.
            *interrupts = interrupts.take().or_else(|| signal(SignalKind::interrupt()).ok());
            interrupts.as_mut().map_or(Poll::Pending, |signal| signal.poll_recv(cx).map(drop))
        })
        .await;
    }

    /// Returns true if Ctrl-C has ceased to end the process by itself.
    pub(crate) fn catches_interrupts(&self) -> bool {
        self.session.interrupts.borrow().is_some()
    }

    /// Returns true if a server has answered any request of this command.
    pub(crate) fn has_had_answer(&self) -> bool {
        self.session.has_had_answer()
    }

    /// Calls an endpoint, with retries.
    pub fn call<E: Endpoint<Reply: Whole>>(&self, call: E) -> Result<Reply<E>, Failure> {
        E::Reply::decode(&self.fetch(call.encode(), RETRIES)?).map_err(undecodable)
    }

    /// Like [`Client::call`], but does not repeat a request that is refused because a node is down
    /// or does not fit.
    pub(crate) fn call_promptly<E: Endpoint<Reply: Whole>>(
        &self,
        call: E,
    ) -> Result<Reply<E>, Failure> {
        self.block_on(self.request_promptly(call))
    }

    /// Like [`Client::call_promptly`], for use inside [`Client::block_on`].
    pub(crate) async fn request_promptly<E>(&self, call: E) -> Result<Reply<E>, Failure>
    where
        E: Endpoint<Reply: Whole>,
    {
        let mut encoded = Call::new(call.encode(), false)?;
        encoded.is_prompt = true;
        let response = self.send(&encoded, RETRIES).await?;
        E::Reply::decode(&response.body).map_err(undecodable)
    }

    /// Like [`Client::call`], but does not repeat a request that is refused because of a deletion.
    pub(crate) fn call_reporting_deletion<E: Endpoint<Reply: Whole>>(
        &self,
        call: E,
    ) -> Result<Reply<E>, Failure> {
        let mut encoded = Call::new(call.encode(), false)?;
        encoded.reports_deletion = true;
        let response = self.block_on(self.send(&encoded, RETRIES))?;
        E::Reply::decode(&response.body).map_err(undecodable)
    }

    /// Like [`Client::call`], but without retries, for callers that poll.
    pub fn call_once<E: Endpoint<Reply: Whole>>(&self, call: E) -> Result<Reply<E>, Failure> {
        E::Reply::decode(&self.fetch(call.encode(), 0)?).map_err(undecodable)
    }

    /// Like [`Client::call_once`], but also asks a daemon that is too old for this client. An
    /// installation has to see the daemon that it replaces.
    pub fn call_any_version<E: Endpoint<Reply: Whole>>(
        &self,
        call: E,
    ) -> Result<Reply<E>, Failure> {
        let mut encoded = Call::new(call.encode(), false)?;
        encoded.suits_any_version = true;
        let response = self.block_on(self.send(&encoded, 0))?;
        E::Reply::decode(&response.body).map_err(undecodable)
    }

    /// Like [`Client::call`], but returns `None` on an error or after `limit`.
    pub(crate) fn call_within<E>(&self, limit: Duration, call: E) -> Option<Reply<E>>
    where
        E: Endpoint<Reply: Whole>,
    {
        self.block_on(async { timeout(limit, self.request(call)).await }).ok()?.ok()
    }

    /// Like [`Client::call`], for use inside [`Client::block_on`].
    pub(crate) async fn request<E>(&self, call: E) -> Result<Reply<E>, Failure>
    where
        E: Endpoint<Reply: Whole>,
    {
        let encoded = Call::new(call.encode(), false)?;
        // A body may have megabytes.
        drop(call);
        let response = self.send(&encoded, RETRIES).await?;
        E::Reply::decode(&response.body).map_err(undecodable)
    }

    /// Returns the cluster as it was when the client connected, which saves a round trip.
    pub(crate) fn recent_cluster(&self) -> Result<ClusterView, Failure> {
        self.session.cluster.take().map_or_else(|| self.call_once(GetCluster {}), Ok)
    }

    /// Returns true if the cluster has reached a feature level.
    pub(crate) fn has_level(&self, level: u32) -> Result<bool, Failure> {
        Ok(self.recent_cluster()?.features.is_some_and(|features| features.level >= level))
    }

    /// Makes many calls on one connection without waiting for each reply (HTTP pipelining). Only the
    /// first is retried. `calls` may block, and is read as fast as the connection accepts data.
    pub(crate) fn pipeline<E: Endpoint<Reply: Whole>>(
        &self,
        calls: impl Iterator<Item = Result<E, Failure>>,
    ) -> Result<Vec<Reply<E>>, Failure> {
        let bodies = self.fetch_all(&mut calls.map(|call| Call::new(call?.encode(), false)))?;
        bodies.iter().map(|body| E::Reply::decode(body).map_err(undecodable)).collect()
    }

    /// Opens a stream of JSON lines. A broken connection ends the stream with an error.
    pub(crate) async fn lines<E>(&self, call: E) -> Result<Lines<'_, Line<E>>, Failure>
    where
        E: Endpoint<Reply: Streamed>,
    {
        let Response { lease, .. } = self.send(&Call::new(call.encode(), true)?, RETRIES).await?;
        let exchange = self.session.exchange(lease.server, self.limit);
        Ok(Lines { lease, exchange, buffer: Vec::new(), line: PhantomData })
    }

    /// Passes the parts of a download to `write`, and returns its description once it is whole.
    pub(crate) async fn download<D: DeserializeOwned>(
        &self,
        call: impl Endpoint<Reply = Download<D>>,
        mut write: impl FnMut(&[u8]) -> Result<(), Failure>,
    ) -> Result<D, Failure> {
        let Response { mut lease, .. } =
            self.send(&Call::new(call.encode(), true)?, RETRIES).await?;
        let description =
            serde_json::from_str(&lease.responses.description).map_err(undecodable)?;
        let exchange = self.session.exchange(lease.server, self.limit);
        let mut part = Vec::new();
        loop {
            let has_more = tokio::select! {
                biased;
                read = lease.responses.part(&mut part) => read.map_err(|error| exchange.lost(&error))?,
                fault = exchange.time_out(true) => return Err(fault.into()),
            };
            if !has_more {
                return Ok(description);
            }
            write(&part)?;
            part.clear();
        }
    }

    fn fetch(&self, request: Request, retries: u32) -> Result<Vec<u8>, Failure> {
        Ok(self.block_on(self.send(&Call::new(request, false)?, retries))?.body)
    }

    fn fetch_all(
        &self,
        calls: &mut dyn Iterator<Item = Result<Call, Failure>>,
    ) -> Result<Vec<Vec<u8>>, Failure> {
        let Some(mut first) = calls.next().transpose()? else { return Ok(Vec::new()) };
        // Bulk data takes its time on a slow link.
        first.request.route.is_slow = true;
        // The first call finds a server and a connection that works.
        let Response { mut lease, body } = self.block_on(self.send(&first, RETRIES))?;
        let exchange = self.session.exchange(lease.server, self.limit);
        let rest = self.block_on(exchange.pipeline(&mut lease, calls))?;
        Ok([body].into_iter().chain(rest).collect())
    }

    /// Sends a request until it succeeds, fails permanently, or has been retried `retries` times.
    fn send<'a>(
        &'a self,
        call: &Call,
        retries: u32,
    ) -> impl Future<Output = Result<Response<'a>, Failure>> {
        use ErrorCode::{
            ImagePullFailed, NoLeader, NoSpace, NodeLost, QuorumLost, RepositoryUnavailable,
            TargetMissing, TargetUnavailable, Unreachable, Unschedulable,
        };
        // The box keeps one copy of this large future out of every caller's.
        Box::pin(async move {
            let mut retry = 0;
            let mut may_be_committed = false;
            loop {
                let outcome = self.session.send(call, self.limit).await;
                let fault = outcome.as_ref().err().and_then(Failure::fault);
                let code = fault.map(|fault| fault.code);
                // An unreachable daemon is reported immediately: its address may be mistyped. The
                // daemon has already retried a backup target, and a git server may lock a repeated login.
                let is_final = |code: ErrorCode| {
                    !code.is_retryable()
                        || matches!(code, Unreachable | ImagePullFailed | RepositoryUnavailable)
                        || matches!(code, TargetUnavailable | TargetMissing | NoSpace)
                        || (call.is_prompt && matches!(code, NodeLost | Unschedulable))
                        || (call.reports_deletion && fault.is_some_and(Fault::is_during_deletion))
                };
                if retry == retries || code.is_none_or(is_final) {
                    return if may_be_committed { outcome.map_err(in_doubt) } else { outcome };
                }
                may_be_committed |=
                    !call.is_read() && fault.is_some_and(Fault::has_unknown_outcome);
                retry += 1;
                let cause = code.map_or("", ErrorCode::as_str);
                crate::logging::info(format_args!("retry {retry} of {retries} after {cause}"));
                if retry == RETRIES_WITHOUT_LEADER && matches!(code, Some(NoLeader | QuorumLost)) {
                    self.session.prefer_next();
                }
                tokio::time::sleep(fault.map_or(RETRY_EVERY, pause_before_retry)).await;
            }
        })
    }
}

/// A backup that is due takes so long that the user is told of it.
fn pause_before_retry(fault: &Fault) -> Duration {
    if !fault.lasts_until_next_backup() {
        return RETRY_EVERY;
    }
    let seconds: u32 = fault.retry_after_seconds().and_then(|text| text.parse().ok()).unwrap_or(1);
    let length = format_estimate(u64::from(seconds) * 1_000);
    let alternative = fault.detail("hint").map(|hint| format!("; {hint}")).unwrap_or_default();
    crate::eprint_line(&format!("Waiting {length}, because {}{alternative}", fault.message));
    Duration::from_secs(seconds.into())
}

/// Marks the failure of a retry whose first attempt may have been committed. Only the state machine
/// can deny that, and not a node that has become unable to ask it.
fn in_doubt(mut failure: Failure) -> Failure {
    if let Failure::Fault(body) = &mut failure
        && (body.error.code.is_retryable() || body.error.code == ErrorCode::StorageFailed)
        && !body.error.has_unknown_outcome()
    {
        body.error = body.error.clone().with_unknown_outcome();
        body.error
            .message
            .push_str("; an earlier attempt may still take effect, see `jaco status`");
    }
    failure
}

/// A streaming response of newline-delimited JSON.
pub(crate) struct Lines<'a, T> {
    lease: Lease<'a>,
    exchange: Exchange<'a>,
    buffer: Vec<u8>,
    line: PhantomData<T>,
}

impl<T: DeserializeOwned> Lines<'_, T> {
    /// Returns the next value, or `None` at the end of the stream.
    pub(crate) async fn next(&mut self) -> Result<Option<T>, Failure> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.buffer.drain(..=end).collect();
                match line.as_slice() {
                    // A keep-alive.
                    b"\n" => continue,
                    line => return parse_line(line).map(Some),
                }
            }
            match self.lease.responses.part(&mut self.buffer).await {
                Ok(true) => {}
                Ok(false) if self.buffer.is_empty() => return Ok(None),
                Ok(false) => {
                    let last = parse_line(&std::mem::take(&mut self.buffer)).map(Some);
                    if last.as_ref().is_err_and(is_undecodable) {
                        let cut = std::io::Error::other("the last line is incomplete");
                        return Err(self.exchange.lost(&cut).into());
                    }
                    return last;
                }
                Err(error) => return Err(self.exchange.lost(&error).into()),
            }
        }
    }
}

fn undecodable(error: serde_json::Error) -> Failure {
    let message = format!("cannot decode the daemon's response: {error}");
    Fault::new(ErrorCode::Internal, message).with_undecodable_response().into()
}

/// Returns true for a response that this CLI cannot decode, and would get again if it asked again.
pub(crate) fn is_undecodable(failure: &Failure) -> bool {
    failure.fault().is_some_and(|fault| fault.has_undecodable_response())
}

/// Parses one line, which holds either a value or the error that ends the stream.
fn parse_line<T: DeserializeOwned>(line: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(line).map_err(|error| match serde_json::from_slice::<ErrorBody>(line) {
        Ok(body) => body.into(),
        Err(_) => undecodable(error),
    })
}
