//! TCP connections of one listener.

use super::copy;
use super::counters::add;
use super::listener::{ConnectionPermit, Listener};
use super::proxy_protocol::encode_header;
use super::sys::set_client_option;
use crate::holds::{Gate, Turn};
use crate::tcp_socket::{self, reset};
use jaco_ingress_core::{ConnectionAddrs, PortTarget, Service, idle_timeout};
use jaco_kit::descriptors::Purpose;
use jaco_kit::task;
use jaco_model::request_hold::MAX_HOLD;
use jaco_model::spec::Protocol;
use socket2::{SockRef, TcpKeepalive, Type};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncWriteExt, Interest};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::{Instant, timeout};

/// TCP keepalive idle time and probe interval.
const KEEPALIVE: Duration = Duration::from_secs(30);
/// Unanswered probes that end a connection, after five minutes in total.
const KEEPALIVE_TRIES: u32 = 9;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The first replica and two others.
const MAX_ATTEMPTS: usize = 3;
/// Delay after an accept error, such as too many open files.
const ERROR_DELAY: Duration = Duration::from_millis(100);

/// Opens a listening socket.
///
/// # Errors
/// Fails if the address is not local or is in use.
pub(super) fn open(listener: &Listener, address: SocketAddr) -> io::Result<TcpListener> {
    let bind = || {
        let socket = listener.new_socket(Type::STREAM, address)?;
        tcp_socket::listen_with(socket, address).map(Into::into)
    };
    TcpListener::from_std(listener.open_socket((Protocol::Tcp, address), &bind)?.into())
}

/// Accepts connections until aborted. Accepted connections keep running.
pub(super) async fn serve(listener: Rc<Listener>, socket: TcpListener) {
    loop {
        match socket.accept().await {
            Ok((stream, client)) => {
                let Ok(stream) = Purpose::Ingress.admit(stream) else {
                    add(&listener.counters.refused, 1);
                    continue;
                };
                let Ok(local) = stream.local_addr() else { continue };
                let addrs = ConnectionAddrs { client, local };
                let connection = proxy_connection(listener.clone(), stream, addrs, Vec::new());
                spawn_connection(&listener, connection);
            }
            Err(error) => {
                tracing::debug!(%error, "cannot accept a connection on a published port");
                tokio::time::sleep(ERROR_DELAY).await;
            }
        }
    }
}

/// A connection that the HTTP proxy accepted and passes through.
pub(crate) struct Handover {
    pub(crate) stream: std::net::TcpStream,
    pub(crate) addrs: ConnectionAddrs,
    /// The bytes that were read from it; the replica gets them first.
    pub(crate) read: Vec<u8>,
    /// Counts the connection against its client's limit until it is dropped.
    pub(crate) guard: Box<dyn Send>,
}

/// Serves a connection of the proxy as if it had come to this listener.
pub(super) fn take_over(listener: &Rc<Listener>, handover: Handover) {
    let Handover { stream, addrs, read, guard } = handover;
    let Ok(stream) = TcpStream::from_std(stream) else { return };
    let connection = proxy_connection(listener.clone(), stream, addrs, read);
    spawn_connection(listener, async move {
        connection.await;
        drop(guard);
    });
}

fn spawn_connection(listener: &Listener, connection: impl Future<Output = ()> + 'static) {
    let counted = listener.node.tcp_tasks.clone();
    // Without the box, the wrapper would double the size of the future.
    let connection = Box::pin(connection);
    tokio::task::spawn_local(task::isolated("tcp-connection", async move {
        connection.await;
        drop(counted);
    }));
}

async fn proxy_connection(
    listener: Rc<Listener>,
    client: TcpStream,
    addrs: ConnectionAddrs,
    read: Vec<u8>,
) {
    let ConnectionAddrs { client: peer, local } = addrs;
    let counters = listener.counters.clone();

    // Before the wait, whose places are limited.
    if listener.target().is_some_and(|(target, _)| !target.admits(peer.ip())) {
        add(&counters.refused, 1);
        listener.log_drop("the port of a database admits only private addresses");
        return reset(&client);
    }
    let mut turn = None;
    if let Some(gate) = listener.closed_gate(addrs) {
        // Boxed, so that it does not enlarge the future of other connections.
        let Ok(released) = Box::pin(wait_at(&gate, &listener, &client)).await else { return };
        turn = released;
    }
    let Some((target, service)) = listener.target() else {
        add(&counters.no_upstream, 1);
        return reset(&client);
    };
    if listener.is_full(target.options.max_connections) || !listener.node.make_room() {
        add(&counters.refused, 1);
        listener.log_drop("too many connections");
        return reset(&client);
    }
    let traffic = listener.node.tcp.track();
    let Some((mut upstream, permit)) = connect(&listener, &target, &service, peer.ip()).await
    else {
        add(&counters.no_upstream, 1);
        return reset(&client);
    };
    drop(turn);
    add(&counters.connections, 1);
    let idle = idle_timeout(Protocol::Tcp, &target.options);
    let ended = async {
        configure_socket(&client)?;
        configure_socket(&upstream)?;
        if let Some(version) = target.options.proxy_protocol {
            upstream.write_all(&encode_header(version, Protocol::Tcp, peer, local)).await?;
        }
        upstream.write_all(&read).await?;
        add(&counters.received, read.len());
        traffic.record(!read.is_empty());
        drop(read);
        tokio::select! {
            ended = copy::bidirectional(&client, &upstream, &counters, &traffic, idle) => ended,
            () = permit.drain_expired() => Err(io::ErrorKind::TimedOut.into()),
        }
    };
    if ended.await.is_err() {
        reset(&client);
        reset(&upstream);
    }
}

/// Waits for the end of a hold, unless the queue is full.
///
/// # Errors
/// Fails if the client resets the connection. After its FIN, it may still expect a reply.
async fn wait_at(gate: &Gate, listener: &Listener, client: &TcpStream) -> io::Result<Option<Turn>> {
    let Some(place) = listener.node.holds.enter(gate, 1) else { return Ok(None) };
    let (outcome, turn) = tokio::select! {
        biased;
        _ = client.ready(Interest::ERROR) => return Err(io::ErrorKind::ConnectionReset.into()),
        ended = place.wait(Instant::now() + MAX_HOLD) => ended,
    };
    place.leave(outcome);
    Ok(turn)
}

/// Tries replicas until one accepts the connection.
async fn connect(
    listener: &Rc<Listener>,
    target: &PortTarget,
    service: &Service,
    client: IpAddr,
) -> Option<(TcpStream, ConnectionPermit)> {
    let mut tried = Vec::new();
    for _ in 0..MAX_ATTEMPTS {
        let endpoint = listener.choose(target, service, client, &tried)?;
        // Count the connection before connecting, so that a burst spreads over the replicas.
        let permit = listener.acquire(&endpoint.instance);
        let address = (endpoint.address, target.port).into();
        let option = target.client_option(client, &endpoint);
        match timeout(CONNECT_TIMEOUT, dial(address, &option)).await {
            Ok(Ok(stream)) => return Some((stream, permit)),
            Ok(Err(_)) | Err(_) => tried.push(endpoint.instance),
        }
    }
    None
}

async fn dial(replica: SocketAddr, client_option: &[u8]) -> io::Result<TcpStream> {
    let socket = Purpose::Ingress.admit(TcpSocket::new_v4()?)?;
    set_client_option(&socket, client_option);
    let stream = socket.connect(replica).await?;
    // Connection tracking has recorded the client, and packets with options miss the kernel's fast
    // paths.
    set_client_option(&stream, &[]);
    Ok(stream)
}

fn configure_socket(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE);
    let keepalive = keepalive.with_retries(KEEPALIVE_TRIES);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)
}
