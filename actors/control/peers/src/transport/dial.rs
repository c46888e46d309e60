//! Opens connections to members.

use std::io;

use jaco_wire::peer::{Frame, Hello, Purpose, Refusal};
use rustls::pki_types::ServerName;
use tokio::io::{ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{TlsConnector, TlsStream};

use crate::pki::{PeerId, dns_name};
use crate::tls::{PEER_ALPN, peer_client_config};
use crate::transport::counters::count;
use crate::transport::frames::{ConnectionError, FrameReader, FrameWriter};
use crate::transport::peer::Peer;
use crate::transport::shared::Shared;
use crate::transport::socket::{LimitedSocket, SNAPSHOT_USER_TIMEOUT, USER_TIMEOUT, set_options};
use crate::transport::{hello, release};

/// An authenticated connection after both hellos.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) reader: FrameReader<ReadHalf<TlsStream<LimitedSocket>>>,
    pub(super) writer: FrameWriter<WriteHalf<TlsStream<LimitedSocket>>>,
    /// Identity from the peer's certificate.
    pub(super) id: PeerId,
}

impl Connection {
    pub(super) fn new(stream: TlsStream<LimitedSocket>, id: PeerId) -> Connection {
        let (read, write) = tokio::io::split(stream);
        Connection { reader: FrameReader::new(read), writer: FrameWriter::new(write), id }
    }

    /// Sets the socket options of a stream, which the present thread will serve.
    pub(super) fn for_stream(mut self) -> io::Result<Connection> {
        let mut stream = self.reader.stream.unsplit(self.writer.stream);
        stream.get_ref().0.set_stream_options()?;
        stream.get_mut().0.move_to_this_thread()?;
        (self.reader.stream, self.writer.stream) = tokio::io::split(stream);
        Ok(self)
    }
}

/// Failure to connect to a peer.
#[derive(Debug, thiserror::Error)]
pub(super) enum DialError {
    #[error("cannot connect")]
    Connect(#[source] io::Error),
    #[error("timed out")]
    Timeout,
    #[error("the TLS handshake failed")]
    Handshake(#[source] io::Error),
    #[error("cannot set up TLS")]
    Setup(#[source] crate::Error),
    #[error("the other side is not a member")]
    NotMember,
    #[error("hello rejected: {why:?}")]
    Refused { why: Refusal },
    #[error("the hello failed")]
    Hello(#[source] ConnectionError),
    #[error("its release is too old, or cannot be found out")]
    Release,
}

/// Connects to a peer, verifies its identity and its release, and exchanges hello frames.
pub(super) async fn dial(
    shared: &Shared,
    peer: &Peer,
    purpose: Purpose,
) -> Result<Connection, DialError> {
    let dialled = attempt(shared, peer, purpose).await;
    match &dialled {
        Ok(_) => {
            count(&shared.counters.dialled);
            peer.record_contact(shared.clock.mono());
        }
        Err(error) => {
            count(&shared.counters.failed_dials);
            let cause = std::error::Error::source(error).map(ToString::to_string);
            tracing::debug!(node = %peer.node, address = %peer.address, %error, cause, "cannot dial");
            // A rejection still proves that the peer is up.
            if let DialError::Refused { .. } = error {
                peer.record_contact(shared.clock.mono());
            }
        }
    }
    dialled
}

async fn attempt(shared: &Shared, peer: &Peer, purpose: Purpose) -> Result<Connection, DialError> {
    let connected = handshake(shared, peer, purpose).await;
    let (connection, theirs) = connected.inspect_err(|_| release::forget_refusal(peer))?;
    if !release::is_supported(shared, peer, &theirs).await {
        return Err(DialError::Release);
    }
    Ok(connection)
}

/// Connects to a peer of any release. Returns the connection and the peer's hello.
pub(super) async fn handshake(
    shared: &Shared,
    peer: &Peer,
    purpose: Purpose,
) -> Result<(Connection, Hello), DialError> {
    let limits = &shared.config.limits;
    let socket = timeout(limits.connect_timeout, TcpStream::connect(peer.address.as_str()))
        .await
        .map_err(|_| DialError::Timeout)?
        .map_err(DialError::Connect)?;
    let time_limit =
        if purpose == Purpose::Snapshot { SNAPSHOT_USER_TIMEOUT } else { USER_TIMEOUT };
    set_options(&socket, time_limit).map_err(DialError::Connect)?;
    let config = peer_client_config(&shared.identity, &shared.roster, &peer.node)
        .map_err(DialError::Setup)?;
    let name = ServerName::try_from(dns_name(&shared.config.cluster_id))
        .map_err(|_| DialError::NotMember)?;
    let bounded = LimitedSocket::new(socket, limits.handshake_bytes);
    let handshake = TlsConnector::from(config).connect(name, bounded);
    let mut stream = timeout(limits.handshake_timeout, handshake)
        .await
        .map_err(|_| DialError::Timeout)?
        .map_err(DialError::Handshake)?;
    let (_, session) = stream.get_ref();
    let leaf = session.peer_certificates().and_then(<[_]>::first);
    let id = leaf.and_then(|der| PeerId::from_der(der).ok()).ok_or(DialError::NotMember)?;
    if session.alpn_protocol() != Some(PEER_ALPN) {
        return Err(DialError::NotMember);
    }
    stream.get_mut().0.remove_limit();
    let mut connection = Connection::new(TlsStream::Client(stream), id);
    let hellos =
        timeout(limits.handshake_timeout, exchange(shared, peer, purpose, &mut connection));
    let theirs = hellos.await.map_err(|_| DialError::Timeout)??;
    Ok((connection, theirs))
}

async fn exchange(
    shared: &Shared,
    peer: &Peer,
    purpose: Purpose,
    connection: &mut Connection,
) -> Result<Hello, DialError> {
    let local = hello::local(&shared.config, purpose);
    connection.writer.write(Frame::Hello(local)).await.map_err(DialError::Hello)?;
    match connection.reader.next().await.map_err(DialError::Hello)? {
        Frame::Hello(theirs) => match hello::check(&shared.config, &theirs, peer.raft_id) {
            Ok(agreed) if agreed == purpose => Ok(theirs),
            Ok(_) => Err(DialError::Refused { why: Refusal::Malformed }),
            Err(why) => Err(DialError::Refused { why }),
        },
        Frame::Refused { reason, epoch, .. } => {
            let why = Refusal::from_number(reason).unwrap_or(Refusal::Malformed);
            shared.handler.refused(&peer.node, why, epoch);
            Err(DialError::Refused { why })
        }
        _ => Err(DialError::Hello(ConnectionError::UnexpectedFrame("expected a hello"))),
    }
}
