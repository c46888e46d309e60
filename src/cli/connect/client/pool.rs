//! The connections of one command: opens them over any transport, and keeps them for reuse.

use super::http::{self, Requests, Responses, Stream};
use super::tls;
use super::tunnel::Tunnel;
use crate::connect::access::Target;
use crate::connect::server::Server;
use crate::output::eprint_line;
use jaco_model::{ErrorCode, Fault};
use std::cell::{Cell, RefCell};
use std::io;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::sync::{Semaphore, SemaphorePermit};

const CONNECTIONS_MAX: usize = 3;

/// The open connections to the servers of a target.
pub(super) struct Pool {
    pub(super) target: Target,
    may_prompt: bool,
    /// No login may ask the user any more.
    pub(super) is_unattended: Cell<bool>,
    has_warned: Cell<bool>,
    idle: RefCell<Vec<Connection>>,
    leases: Cell<usize>,
    permits: Semaphore,
}

/// An HTTP connection to one server.
pub(super) struct Connection {
    /// The index in the target's servers.
    pub(super) server: usize,
    pub(super) is_reused: bool,
    /// The daemon has yet to show that it is not too old. Each connection may reach another one.
    pub(super) needs_version_check: bool,
    /// The server is remote, and has yet to show that it serves the right cluster.
    pub(super) needs_cluster_check: bool,
    pub(super) requests: Requests,
    pub(super) responses: Responses,
    _tunnel: Option<Tunnel>,
}

/// A connection in use. Dropping it returns the connection to the pool, or closes it if a response
/// is outstanding.
pub(super) struct Lease<'a> {
    connection: Option<Connection>,
    pool: &'a Pool,
    permit: Option<SemaphorePermit<'a>>,
}

impl Pool {
    pub(super) fn new(target: Target, may_prompt: bool) -> Pool {
        Pool {
            target,
            may_prompt,
            is_unattended: Cell::new(false),
            has_warned: Cell::new(false),
            idle: RefCell::default(),
            leases: Cell::new(0),
            permits: Semaphore::new(CONNECTIONS_MAX),
        }
    }

    /// Returns an idle or new connection to a server. `limit` is the request timeout.
    pub(super) async fn lease(&self, server: usize, limit: Duration) -> Result<Lease<'_>, Fault> {
        loop {
            let is_ssh = matches!(self.target.servers[server], Server::Ssh(_));
            let permit = self.permits.acquire().await.expect("the semaphore is never closed");
            self.idle.borrow_mut().retain(|connection| connection.server == server);
            let is_extra = is_ssh && self.leases.get() > 0;
            self.leases.update(|count| count + 1);
            let connection = self.idle.borrow_mut().pop();
            let mut lease = Lease { connection, pool: self, permit: Some(permit) };
            if lease.connection.is_some() {
                return Ok(lease);
            }
            let is_attended = !self.is_unattended.get();
            match self.connect(server, limit, self.may_prompt && is_attended && !is_extra).await {
                Ok(connection) => {
                    lease.connection = Some(connection);
                    return Ok(lease);
                }
                // The user types a password once; further requests wait for that connection.
                Err(_) if is_attended && is_extra && self.leases.get() > 1 => {
                    lease.permit.take().into_iter().for_each(SemaphorePermit::forget);
                }
                Err(fault) => return Err(fault),
            }
        }
    }

    /// Makes up for a connection that a session keeps.
    pub(super) fn allow_another(&self) {
        self.permits.add_permits(1);
    }

    async fn connect(
        &self,
        server: usize,
        limit: Duration,
        may_prompt: bool,
    ) -> Result<Connection, Fault> {
        let Target { servers, token, ca, .. } = &self.target;
        let connect_limit = if servers.len() > 1 { limit / 3 } else { limit };
        let mut headers = "Host: localhost\r\n".to_owned();
        let mut tunnel = None;
        let stream: Box<dyn Stream> = match &servers[server] {
            Server::Socket(path) => Box::new(
                UnixStream::connect(path).await.map_err(|error| socket_fault(path, &error))?,
            ),
            Server::Ssh(destination) => {
                let limits = [connect_limit, connect_limit + limit];
                let (ssh, stream) = Tunnel::open(destination, limits, may_prompt).await?;
                tunnel = Some(ssh);
                Box::new(stream)
            }
            Server::Tls(address) => {
                headers = format!("Host: {address}\r\n");
                if let Some(token) = token {
                    headers += &format!("Authorization: {}\r\n", token.authorization());
                }
                Box::new(tls::connect(address, *ca, connect_limit).await?)
            }
        };
        self.warn_about_token(&servers[server]);
        headers += &crate::project::origin::user_header(&servers[server]);
        let (requests, responses) =
            http::split(stream, headers + &crate::connect::traces::header_line());
        Ok(Connection {
            server,
            is_reused: false,
            needs_version_check: true,
            needs_cluster_check: !matches!(servers[server], Server::Socket(_)),
            requests,
            responses,
            _tunnel: tunnel,
        })
    }

    /// Warns once, even with `--quiet`, that a token does not limit this command.
    fn warn_about_token(&self, server: &Server) {
        let is_ignored = self.target.is_token_set && !server.is_tls();
        if is_ignored && self.may_prompt && !self.has_warned.replace(true) {
            eprint_line(&format!(
                "warning: the token is not used: {server} gives all rights. A token needs a \
                 server of the form HOST[:PORT]."
            ));
        }
    }
}

impl Lease<'_> {
    /// Stops counting the connection towards [`CONNECTIONS_MAX`].
    pub(super) fn exempt_from_limit(&mut self) {
        self.permit = None;
    }
}

impl Deref for Lease<'_> {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        self.connection.as_ref().expect("a lease is handed out with a connection")
    }
}

impl DerefMut for Lease<'_> {
    fn deref_mut(&mut self) -> &mut Connection {
        self.connection.as_mut().expect("a lease is handed out with a connection")
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        self.pool.leases.update(|count| count - 1);
        if let Some(mut connection) = self.connection.take()
            && http::is_idle(&connection.requests, &mut connection.responses)
        {
            connection.is_reused = true;
            self.pool.idle.borrow_mut().push(connection);
        }
    }
}

/// Explains why the socket at `path` has refused a connection.
pub(crate) fn socket_fault(path: &Path, error: &io::Error) -> Fault {
    let socket = path.display();
    if error.kind() == io::ErrorKind::PermissionDenied {
        return Fault::new(ErrorCode::PermissionDenied, format!("{socket}: {error}"))
            .with_path(socket)
            .with("hint", "run as root, or join the group that owns the socket");
    }
    // Only a daemon or its unit creates the socket, so a host that has one is a node.
    let hint = if error.kind() == io::ErrorKind::ConnectionRefused {
        "the daemon is not running: start it with `sudo systemctl start jaco`, or as you \
         started it before; its log (`journalctl -u jaco`) says why it has ended"
    } else {
        "create a cluster with `jaco cluster init ssh://USER@HOST`, or select one with \
         --context, --server or --socket; on a node, run `sudo systemctl start jaco`"
    };
    Fault::new(ErrorCode::Unreachable, format!("cannot connect to the daemon at {socket}: {error}"))
        .with_server(socket)
        .with("hint", hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_socket_of_a_dead_daemon_asks_for_no_new_cluster() {
        let suggests_init = |kind: io::ErrorKind| {
            let fault = socket_fault(Path::new("jaco.sock"), &kind.into());
            fault.detail("hint").unwrap().contains("cluster init")
        };
        assert!(!suggests_init(io::ErrorKind::ConnectionRefused));
        assert!(suggests_init(io::ErrorKind::NotFound));
    }
}
