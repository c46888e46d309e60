//! The server of the TLS port: the whole API for callers with a token, and the join API.
//!
//! It has a thread of its own, so that its callers cannot hold up those of the unix socket. It does
//! the handshake itself, because `HttpServer` has no hook before it.

use crate::access::authenticate::Authenticator;
use crate::access::caller::Caller;
use crate::cluster::join_api::{self, JoinService};
use crate::server::cluster_handle::Cluster;
use crate::server::context::Api;
use crate::server::dispatch::Router;
use crate::server::hangup::ClientSocket;
use crate::server::http_server::{Error, connections_max};
use crate::server::response::unknown_endpoint;
use crate::server::tls_connection::{Connections, Metered};
use actix_http::HttpService;
use actix_service::map_config;
use actix_web::dev::{
    AppConfig, Extensions, Server, Service, ServiceFactory, fn_factory, fn_service,
};
use actix_web::rt::net::TcpStream;
use actix_web::{App, web};
use jaco_endpoints::visit_all;
use jaco_kit::descriptors::Purpose;
use socket2::{SockRef, TcpKeepalive};
use std::cell::OnceCell;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::TlsAcceptor;

/// Time for the handshake, and then for the headers of the first request.
const OPENING_TIMEOUT: Duration = Duration::from_secs(5);
/// Connections that are kept free, because a full server stops accepting and so displaces nobody.
const ACCEPT_ROOM: usize = 8;
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// Detects a client that has vanished during a silent stream, and keeps its NAT entry.
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(30)).with_interval(Duration::from_secs(10));

type Stream = tokio_rustls::server::TlsStream<Metered<TcpStream>>;

thread_local! {
    /// The values that all listeners share. The server has one thread.
    static SHARED: OnceCell<(Rc<Connections>, Rc<Authenticator>)> = const { OnceCell::new() };
}

/// The parts from which the server's thread builds the service of a listener.
#[derive(Clone)]
struct Parts {
    cluster: Cluster,
    join: Arc<dyn JoinService>,
    tls: TlsAcceptor,
}

/// Serves the API and the join API over TLS on sockets that are already bound.
pub fn serve_tls(
    cluster: Cluster,
    join: Arc<dyn JoinService>,
    listeners: Vec<TcpListener>,
    tls: Arc<rustls::ServerConfig>,
) -> Result<Server, Error> {
    let parts = Parts { cluster, join, tls: tls.into() };
    let mut server = Server::build()
        .workers(1)
        .max_concurrent_connections(connections_max())
        .shutdown_timeout(2)
        .disable_signals();
    for listener in listeners {
        let parts = parts.clone();
        let factory = move || {
            let parts = parts.clone();
            fn_factory(move || parts.clone().into_service())
        };
        server = server.listen("api", listener, factory).map_err(Error::Listen)?;
    }
    Ok(server.run())
}

impl Parts {
    async fn into_service(self) -> Result<impl Service<TcpStream, Response = (), Error = ()>, ()> {
        let Parts { cluster, join, tls } = self;
        let share = || (Rc::default(), Authenticator::start(cluster.clone()));
        let (connections, authenticator) = SHARED.with(|shared| shared.get_or_init(share).clone());
        let api = Arc::new(Api::new(cluster));
        let caller = Caller::anonymous(&[]);
        let app = App::new()
            .app_data(authenticator)
            .configure(|config| join_api::add_routes(config, join))
            .configure(|config| visit_all(&mut Router { config, api, caller }))
            .default_service(web::to(unknown_endpoint));
        let http = HttpService::build()
            .client_request_timeout(OPENING_TIMEOUT)
            .client_disconnect_timeout(Duration::from_secs(1))
            .keep_alive(IDLE_TIMEOUT)
            .on_connect_ext(describe_connection)
            .h1(map_config(app, |()| AppConfig::default()));
        let http = Rc::new(http.new_service(()).await?);
        let service = fn_service(move |socket: TcpStream| {
            let http = http.clone();
            let tls = tls.clone();
            let connections = connections.clone();
            async move { serve_connection(&*http, &tls, &connections, socket).await.map_err(drop) }
        });
        ServiceFactory::<TcpStream>::new_service(&service, ()).await
    }
}

/// Serves one connection until it ends or exceeds a limit. Errors are the client's concern.
async fn serve_connection(
    http: &impl Service<(Stream, Option<SocketAddr>)>,
    tls: &TlsAcceptor,
    connections: &Rc<Connections>,
    socket: TcpStream,
) -> io::Result<()> {
    let peer = socket.peer_addr()?;
    socket.set_nodelay(true)?;
    SockRef::from(&socket).set_tcp_keepalive(&KEEPALIVE)?;
    // Idle callers must not lock out one with a token, so one of them makes room if it can.
    if Purpose::RemoteApi.admit(&socket).is_err() {
        if !connections.displace_one() {
            return Ok(());
        }
    } else if connections.count() + ACCEPT_ROOM >= connections_max() {
        connections.displace_one();
    }
    let connection = connections.admit(peer.ip());
    let handshake = tls.accept(Metered { socket, connection: connection.clone() });
    let served = async {
        let stream = tokio::time::timeout(OPENING_TIMEOUT, handshake).await??;
        let _ = http.call((stream, Some(peer))).await;
        Ok(())
    };
    tokio::select! {
        outcome = served => outcome,
        () = connection.expired() => Ok(()),
    }
}

fn describe_connection(stream: &Stream, extensions: &mut Extensions) {
    let (Metered { socket, connection }, _) = stream.get_ref();
    extensions.insert(connection.clone());
    if let Some(socket) = ClientSocket::of_connection(socket) {
        extensions.insert(socket);
    }
}
