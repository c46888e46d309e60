//! Sends one query to one upstream resolver, over UDP with fallback to TCP.

use jaco_dns_core::{Query, Reply, ReplyError, Transport};
use jaco_kit::descriptors::Purpose;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, UdpSocket};
use tokio::time::timeout;

/// Size of the receive buffer; larger than the advertised EDNS size.
const PACKET_MAX: usize = 4_096;

/// Queries over UDP, and retries over TCP if the reply is truncated or has different letter case.
///
/// # Errors
/// Fails if no valid reply arrives within `wait`.
pub(crate) async fn send_query(
    upstream: SocketAddr,
    query: &Query,
    wait: Duration,
) -> io::Result<Reply> {
    let exchange = async {
        match query_udp(upstream, query).await? {
            Ok(reply) => Ok(reply),
            Err(ReplyError::Malformed | ReplyError::Unrelated) => Err(malformed()),
            Err(ReplyError::Truncated) => query_tcp(upstream, query).await,
            Err(ReplyError::CaseMismatch) => match query_tcp(upstream, query).await {
                Ok(reply) => Ok(reply),
                // Some devices change the case and do not support TCP. A spoofed reply must still
                // match the port and the id.
                Err(_) => {
                    query_udp(upstream, &query.to_lowercase_name()).await?.map_err(|_| malformed())
                }
            },
        }
    };
    timeout(wait, exchange).await.unwrap_or_else(|_| Err(timed_out()))
}

/// Returns the first message that belongs to the query. A new connected socket per query gets a
/// random source port, and the kernel drops packets from other senders.
async fn query_udp(upstream: SocketAddr, query: &Query) -> io::Result<Result<Reply, ReplyError>> {
    let socket = Purpose::Dns.admit(UdpSocket::bind(any_port(upstream)).await?)?;
    socket.connect(upstream).await?;
    socket.send(query.as_bytes()).await?;
    let mut packet = [0; PACKET_MAX];
    loop {
        let length = socket.recv(&mut packet).await?;
        match Reply::read(query, &packet[..length], Transport::Udp) {
            Err(ReplyError::Unrelated) => {}
            read => return Ok(read),
        }
    }
}

async fn query_tcp(upstream: SocketAddr, query: &Query) -> io::Result<Reply> {
    let socket = if upstream.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
    let mut stream = Purpose::Dns.admit(socket?)?.connect(upstream).await?;
    let length = u16::try_from(query.as_bytes().len()).map_err(|_| malformed())?;
    stream.write_all(&[&length.to_be_bytes()[..], query.as_bytes()].concat()).await?;
    let length = stream.read_u16().await?;
    let mut packet = vec![0; usize::from(length)];
    stream.read_exact(&mut packet).await?;
    Reply::read(query, &packet, Transport::Tcp).map_err(|_| malformed())
}

/// Sends a query without waiting for a reply.
///
/// # Errors
/// Fails if the query cannot be sent.
pub(crate) async fn send_probe(upstream: SocketAddr, query: &Query) -> io::Result<()> {
    let socket = UdpSocket::bind(any_port(upstream)).await?;
    socket.send_to(query.as_bytes(), upstream).await.map(|_| ())
}

fn any_port(upstream: SocketAddr) -> SocketAddr {
    match upstream {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    }
}

fn timed_out() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "query timed out")
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "malformed answer")
}
