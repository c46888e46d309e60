//! Accepts and authenticates connections from peers.

use jaco_kit::{descriptors, task};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use jaco_model::NodeId;
use jaco_wire::peer::{Frame, Purpose, Refusal};
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsStream};

use crate::pki::PeerId;
use crate::tls::PEER_ALPN;
use crate::transport::counters::count;
use crate::transport::dial::Connection;
use crate::transport::frames::ConnectionError;
use crate::transport::limiter::{Limiter, Permit};
use crate::transport::shared::{Shared, lock};
use crate::transport::socket::{LimitedSocket, USER_TIMEOUT, set_options};
use crate::transport::{hello, raft_receive, release, rpc_server, snapshot_receive, stream_server};

/// Delay after `accept` fails, usually for lack of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Limit per peer and purpose. A peer needs one connection; the rest allows for half-open ones.
const CONNECTIONS_PER_PEER: usize = 16;

/// Accept loop; runs until the runtime shuts down.
pub(super) async fn run(shared: Arc<Shared>, listener: TcpListener, config: Arc<ServerConfig>) {
    let limits = &shared.config.limits;
    let limiter = Limiter::new(limits.handshakes);
    let acceptor = TlsAcceptor::from(config);
    loop {
        let (socket, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a peer connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        let Ok(socket) = descriptors::Purpose::Peers.admit(socket) else {
            count(&shared.counters.over_handshake_limit);
            continue;
        };
        // An IPv4-mapped IPv6 address shares the limit of its IPv4 address.
        let host = address.ip().to_canonical();
        let Some(permit) = limiter.try_acquire(host, limits.handshakes_per_address) else {
            count(&shared.counters.over_handshake_limit);
            continue;
        };
        let serve = handle_connection(shared.clone(), acceptor.clone(), socket, address, permit);
        tokio::spawn(task::isolated("peer-connection", serve));
    }
}

/// Authenticates a connection and serves it.
async fn handle_connection(
    shared: Arc<Shared>,
    acceptor: TlsAcceptor,
    socket: TcpStream,
    address: SocketAddr,
    permit: Permit<IpAddr>,
) {
    let local = socket.local_addr().ok();
    let connection = match authenticate(&shared, &acceptor, socket).await {
        Ok(connection) => connection,
        Err(reason) => {
            count(&shared.counters.refused_handshakes);
            tracing::debug!(%address, reason, "peer connection rejected");
            return;
        }
    };
    // The roster may have changed since the handshake.
    let Ok(raft_id) = shared.roster.admit(&connection.id) else {
        count(&shared.counters.refused_handshakes);
        return;
    };
    lock(&shared.reached).extend(local);
    let id = connection.id.clone();
    let ended = tokio::select! {
        ended = negotiate_and_serve(&shared, connection, raft_id, permit) => ended,
        () = shared.revoked(&id, None) => Err(ConnectionError::Closed),
    };
    if let Err(error) = ended {
        if error.is_violation() {
            count(&shared.counters.broken_frames);
            shared.violation(raft_id, "a malformed frame");
        }
        tracing::debug!(node = %id.node_id, %address, %error, "peer connection ended");
    }
}

/// Performs the TLS handshake, which rejects non-members.
async fn authenticate(
    shared: &Shared,
    acceptor: &TlsAcceptor,
    socket: TcpStream,
) -> Result<Connection, String> {
    let limits = &shared.config.limits;
    set_options(&socket, USER_TIMEOUT).map_err(|error| error.to_string())?;
    let handshake = acceptor.accept(LimitedSocket::new(socket, limits.handshake_bytes));
    let mut stream = timeout(limits.handshake_timeout, handshake)
        .await
        .map_err(|_| "handshake timed out".to_owned())?
        .map_err(|error| error.to_string())?;
    let (_, session) = stream.get_ref();
    if session.alpn_protocol() != Some(PEER_ALPN) {
        return Err("wrong ALPN protocol".into());
    }
    let leaf = session.peer_certificates().and_then(<[_]>::first).ok_or("no certificate")?;
    let id = PeerId::from_der(leaf).map_err(|error| error.to_string())?;
    stream.get_mut().0.remove_limit();
    Ok(Connection::new(TlsStream::Server(stream), id))
}

/// Exchanges hello frames, then serves the connection according to its purpose.
async fn negotiate_and_serve(
    shared: &Arc<Shared>,
    mut connection: Connection,
    raft_id: u64,
    permit: Permit<IpAddr>,
) -> Result<(), ConnectionError> {
    let time_limit = shared.config.limits.handshake_timeout;
    let first = connection.reader.next_within(time_limit).await?;
    let purpose = check_first_frame(shared, &connection.id.node_id, &first, raft_id).await;
    let agreed = purpose.and_then(|purpose| {
        let limit = match purpose {
            // The caller limits each method; this allows for several, and for half-open connections.
            Purpose::Stream => 2 * shared.config.limits.streams,
            Purpose::Raft | Purpose::Calls | Purpose::Snapshot => CONNECTIONS_PER_PEER,
        };
        let permit = shared.incoming.try_acquire((connection.id.node_id.clone(), purpose), limit);
        Ok((purpose, permit.ok_or(Refusal::TooMany)?))
    });
    let (purpose, _permit) = match agreed {
        Ok(agreed) => agreed,
        Err(why) => {
            count(&shared.counters.refused_hellos);
            if let (Refusal::Epoch, Frame::Hello(hello)) = (why, &first) {
                shared.handler.refused(&connection.id.node_id, why, hello.epoch);
            }
            connection.writer.write(hello::rejection(&shared.config, why)).await?;
            // Let the peer close first, so that it receives the reason.
            let _ = connection.reader.next_within(time_limit).await;
            return Ok(());
        }
    };
    connection.writer.write(Frame::Hello(hello::local(&shared.config, purpose))).await?;
    drop(permit);
    count(&shared.counters.accepted);
    shared.record_contact(&connection.id.node_id);
    // The peer is up, so our own connections to it can skip their back-off.
    if let Some(peer) = shared.peer(&connection.id.node_id) {
        peer.alive.notify_waiters();
    }
    if purpose == Purpose::Calls {
        shared.handler.connected();
    }
    // Call connections survive a change of raft id: a rejoining member gets its new id through a
    // call, and must still receive the response.
    let id = connection.id.clone();
    let outdated = shared.revoked(&id, Some(raft_id));
    match purpose {
        Purpose::Calls => rpc_server::serve(shared, &mut connection).await,
        Purpose::Stream => stream_server::serve(shared, connection).await,
        Purpose::Raft => tokio::select! {
            ended = raft_receive::serve(shared, &mut connection, raft_id) => ended,
            () = outdated => Err(ConnectionError::Closed),
        },
        Purpose::Snapshot => tokio::select! {
            ended = snapshot_receive::serve(shared, &mut connection, raft_id) => ended,
            () = outdated => Err(ConnectionError::Closed),
        },
    }
}

/// Checks the hello of a member and its release. Returns the purpose of the connection.
async fn check_first_frame(
    shared: &Shared,
    node: &NodeId,
    first: &Frame,
    raft_id: u64,
) -> Result<Purpose, Refusal> {
    let Frame::Hello(hello) = first else { return Err(Refusal::Malformed) };
    let purpose = hello::check(&shared.config, hello, raft_id)?;
    // A peer is missing only for the moment in which the roster is replaced.
    if let Some(peer) = shared.peer(node)
        && !release::admits_client(shared, &peer, hello, purpose).await
    {
        return Err(Refusal::Protocol);
    }
    Ok(purpose)
}
