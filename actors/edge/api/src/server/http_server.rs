//! The HTTP servers for the API socket, the metrics port and the dashboard.

use crate::access::caller::Caller;
use crate::server::cluster_handle::Cluster;
use crate::server::context::Api;
use crate::server::dispatch::Router;
use crate::server::hangup::{ClientSocket, socket_of};
use crate::server::response::unknown_endpoint;
use actix_web::dev::{Extensions, Server};
use actix_web::{App, HttpServer, web};
use jaco_endpoints::{GetHealth, GetMetrics, GetReadiness, Visit, visit_all};
use jaco_kit::descriptors::Purpose;
use jaco_model::access::TokenScope;
use socket2::SockRef;
use std::any::Any;
use std::net::{Shutdown, TcpListener};
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::time::Duration;

/// The API could not start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The listener could not be used.
    #[error("cannot serve the API")]
    Listen(#[source] std::io::Error),
}

/// Serves the API on a socket that is already bound.
pub fn serve(cluster: Cluster, listener: UnixListener) -> Result<Server, Error> {
    let api = Arc::new(Api::new(cluster));
    let routes = move |config: &mut web::ServiceConfig| {
        visit_all(&mut Router { config, api: api.clone(), caller: Caller::local() });
    };
    serve_unix(listener, describe_connection, Arc::new(routes))
}

/// Like [`serve_tcp`], for a unix socket.
pub(crate) fn serve_unix(
    listener: UnixListener,
    on_connect: fn(&dyn Any, &mut Extensions),
    routes: Arc<dyn Fn(&mut web::ServiceConfig) + Send + Sync>,
) -> Result<Server, Error> {
    let server = HttpServer::new(move || {
        App::new().configure(&*routes).default_service(web::to(unknown_endpoint))
    })
    .workers(1)
    .on_connect(on_connect)
    .max_connections(connections_max())
    .shutdown_timeout(2)
    .client_request_timeout(Duration::from_secs(30))
    .keep_alive(Duration::from_secs(75))
    .disable_signals()
    .listen_uds(listener)
    .map_err(Error::Listen)?;
    Ok(server.run())
}

/// Returns the most connections of one server. actix accepts on a thread of its own, before any
/// ceiling is checked, so a burst of them must fit above the descriptors of the ingress and of DNS.
pub(crate) fn connections_max() -> usize {
    let room = Purpose::LocalApi.ceiling() - Purpose::Dns.ceiling();
    usize::try_from(room).unwrap_or(usize::MAX).max(1)
}

/// Stores the facts about a new connection that its requests need.
pub(crate) fn describe_connection(connection: &dyn Any, extensions: &mut Extensions) {
    extensions.insert(Caller::of_connection(connection));
    admit_connection(connection, extensions);
}

/// Ends a connection that takes from the reserve of descriptors, and watches any other for a hangup.
pub(crate) fn admit_connection(connection: &dyn Any, extensions: &mut Extensions) {
    if let Some((socket, purpose)) = socket_of(connection)
        && purpose.admit(socket).is_err()
    {
        // actix owns the socket, and closes it when it reads the end.
        let _ = SockRef::from(&socket).shutdown(Shutdown::Both);
        return;
    }
    if let Some(socket) = ClientSocket::of_connection(connection) {
        extensions.insert(socket);
    }
}

/// Serves only `/metrics`, `/healthz` and `/readyz` on a socket that is already bound.
pub fn serve_metrics(cluster: Cluster, listener: TcpListener) -> Result<Server, Error> {
    let api = Arc::new(Api::new(cluster));
    let routes = move |config: &mut web::ServiceConfig| {
        let caller = Caller::anonymous(&[TokenScope::Read]);
        let mut router = Router { config, api: api.clone(), caller };
        Visit::<GetHealth>::visit(&mut router);
        Visit::<GetReadiness>::visit(&mut router);
        Visit::<GetMetrics>::visit(&mut router);
    };
    serve_tcp(listener, 64, Arc::new(routes))
}

/// Serves plain HTTP. It is not generic, because each instance of the server enlarges the binary.
pub(crate) fn serve_tcp(
    listener: TcpListener,
    wanted_max: usize,
    routes: Arc<dyn Fn(&mut web::ServiceConfig) + Send + Sync>,
) -> Result<Server, Error> {
    let server = HttpServer::new(move || {
        App::new().configure(&*routes).default_service(web::to(unknown_endpoint))
    })
    .workers(1)
    .on_connect(admit_connection)
    .max_connections(wanted_max.min(connections_max()))
    .tcp_nodelay(true)
    .shutdown_timeout(1)
    .client_request_timeout(Duration::from_secs(5))
    .disable_signals()
    .listen(listener)
    .map_err(Error::Listen)?;
    Ok(server.run())
}
