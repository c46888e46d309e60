//! A small DNS client for preflight checks, propagation checks and dynamic updates.

use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use jaco_kit_core::name_servers;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

const RESOLV_CONF: &str = "/etc/resolv.conf";
pub(super) const PORT: u16 = 53;
/// The rcode for an unsupported kind of query.
pub(super) const NOT_IMPLEMENTED: &str = "NOTIMP";
/// Number of UDP attempts before falling back to TCP.
const TRIES: u32 = 2;
/// Timeout of one UDP attempt.
const UDP_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of a whole TCP exchange.
const TCP_TIMEOUT: Duration = Duration::from_secs(5);
/// The advertised EDNS size in bytes, which avoids IP fragmentation.
const DATAGRAM_MAX: u16 = 1_232;

/// The upstream resolvers for external names.
#[derive(Clone, Debug)]
pub enum Resolvers {
    /// A fixed list, tried in order.
    Listed(Vec<SocketAddr>),
    /// A file in resolv.conf(5) format, read for each query.
    File(PathBuf),
}

impl Resolvers {
    /// Uses the configured resolvers, or the host's if the list is empty.
    pub fn configured_or_system(configured: Vec<SocketAddr>) -> Resolvers {
        if configured.is_empty() {
            Resolvers::File(PathBuf::from(RESOLV_CONF))
        } else {
            Resolvers::Listed(configured)
        }
    }

    pub(super) fn servers(&self) -> Vec<SocketAddr> {
        match self {
            Resolvers::Listed(servers) => servers.clone(),
            // An unreadable file counts as empty, which callers report as `NoServer`.
            Resolvers::File(path) => {
                std::fs::read_to_string(path).map_or(Vec::new(), |text| name_servers(&text))
            }
        }
    }

    /// Tries the resolvers in order and returns the first answer.
    pub async fn query(&self, name: &Name, kind: RecordType) -> Result<Message, LookupError> {
        let mut failure = LookupError::NoServer;
        for server in self.servers() {
            match query(server, name, kind, true).await {
                Ok(answer) => return Ok(answer),
                // An error rcode is more informative than another server's timeout.
                Err(LookupError::NoAnswer { .. })
                    if matches!(failure, LookupError::Refused { .. }) => {}
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Returns all IPv4 and IPv6 addresses of a host, because a CA may use any of them. The set is
    /// empty if the host has none.
    ///
    /// # Errors
    /// Fails if no address was found and a lookup failed.
    pub async fn resolve(&self, host: &str) -> Result<BTreeSet<IpAddr>, LookupError> {
        let host = name(host)?;
        let results =
            tokio::join!(self.query(&host, RecordType::A), self.query(&host, RecordType::AAAA));
        let ipv4 = results.0.map(|answer| addresses_in(&answer));
        let ipv6 = results.1.map(|answer| addresses_in(&answer));
        let found: BTreeSet<IpAddr> =
            [&ipv4, &ipv6].into_iter().flatten().flatten().copied().collect();
        if found.is_empty() { ipv4.and(ipv6).map(|_| found) } else { Ok(found) }
    }

    /// Returns the addresses to connect to: IPv4, or IPv6 if there are none.
    pub(super) async fn addresses(&self, host: &Name) -> Result<Vec<IpAddr>, LookupError> {
        let ipv4 = self.query(host, RecordType::A).await.map(|answer| addresses_in(&answer));
        let is_found =
            |result: &Result<Vec<_>, _>| result.as_ref().is_ok_and(|found| !found.is_empty());
        if is_found(&ipv4) {
            return ipv4;
        }
        let ipv6 = self.query(host, RecordType::AAAA).await.map(|answer| addresses_in(&answer));
        if is_found(&ipv6) { ipv6 } else { ipv4.and(ipv6) }
    }
}

fn addresses_in(answer: &Message) -> Vec<IpAddr> {
    let address = |data: &RData| match data {
        RData::A(address) => Some(IpAddr::V4(address.0)),
        RData::AAAA(address) => Some(IpAddr::V6(address.0)),
        _ => None,
    };
    answer.answers.iter().filter_map(|record| address(&record.data)).collect()
}

/// A failed lookup. NXDOMAIN is an answer and not an error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    #[error("no name server is configured in dns.forwarders or /etc/resolv.conf")]
    NoServer,
    /// The server sent no valid answer.
    #[error("name server {server} does not answer: {detail}")]
    NoAnswer { server: SocketAddr, detail: String },
    /// The server answered with an error rcode.
    #[error("name server {server} answers {code} when asked for {kind} of {name}")]
    Refused {
        server: SocketAddr,
        name: String,
        /// The queried record type.
        kind: String,
        /// Such as `SERVFAIL`.
        code: String,
    },
    #[error("{0:?} is not a valid domain name")]
    InvalidName(String),
}

/// Parses a fully qualified name and converts it to lower case.
pub fn name(text: &str) -> Result<Name, LookupError> {
    let mut name = Name::from_ascii(text).map_err(|_| LookupError::InvalidName(text.to_owned()))?;
    name.set_fqdn(true);
    Ok(name.to_lowercase())
}

/// Formats a name without the trailing dot.
pub(super) fn text(name: &Name) -> String {
    name.to_ascii().trim_end_matches('.').to_owned()
}

/// Returns the mnemonic of an rcode.
pub(super) fn code(code: ResponseCode) -> String {
    match code {
        ResponseCode::FormErr => "FORMERR",
        ResponseCode::ServFail => "SERVFAIL",
        ResponseCode::NXDomain => "NXDOMAIN",
        ResponseCode::NotImp => NOT_IMPLEMENTED,
        ResponseCode::Refused => "REFUSED",
        ResponseCode::NotAuth => "NOTAUTH",
        ResponseCode::NotZone => "NOTZONE",
        other => return format!("code {}", u16::from(other)),
    }
    .to_owned()
}

/// Queries one server. `recursive` sets the RD bit.
pub(super) async fn query(
    server: SocketAddr,
    name: &Name,
    kind: RecordType,
    recursive: bool,
) -> Result<Message, LookupError> {
    let no_answer = |detail: String| LookupError::NoAnswer { server, detail };
    let mut question = Message::query();
    question.metadata.recursion_desired = recursive;
    question.add_query(Query::query(name.clone(), kind));
    let mut edns = Edns::new();
    edns.set_max_payload(DATAGRAM_MAX);
    question.set_edns(edns);
    let packet = question.to_vec().map_err(|error| no_answer(error.to_string()))?;
    let answer = exchange(server, &packet).await.map_err(no_answer)?;
    let answer = Message::from_vec(&answer).map_err(|error| no_answer(error.to_string()))?;
    let is_ours = answer.queries.iter().any(|query| query.name() == name);
    match answer.metadata.response_code {
        ResponseCode::NoError | ResponseCode::NXDomain if is_ours => Ok(answer),
        ResponseCode::NoError | ResponseCode::NXDomain => {
            Err(no_answer("the answer does not match the query".to_owned()))
        }
        other => Err(LookupError::Refused {
            server,
            name: text(name),
            kind: kind.to_string(),
            code: code(other),
        }),
    }
}

/// Sends a message over UDP and returns the answer. Falls back to TCP on truncation or timeout.
pub(super) async fn exchange(server: SocketAddr, packet: &[u8]) -> Result<Vec<u8>, String> {
    for _ in 0..TRIES {
        match timeout(UDP_TIMEOUT, exchange_udp(server, packet)).await {
            Ok(Ok(answer)) if is_truncated(&answer) => break,
            Ok(Ok(answer)) => return Ok(answer),
            // For example ICMP port unreachable, where a retry does not help.
            Ok(Err(error)) => return Err(error.to_string()),
            Err(_) => {}
        }
    }
    match timeout(TCP_TIMEOUT, exchange_tcp(server, packet)).await {
        Ok(answer) => answer.map_err(|error| error.to_string()),
        Err(_) => Err("timed out".to_owned()),
    }
}

async fn exchange_udp(server: SocketAddr, packet: &[u8]) -> std::io::Result<Vec<u8>> {
    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    // A new connected socket gets a random port, and the kernel drops packets from other senders.
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(packet).await?;
    let mut answer = vec![0; usize::from(u16::MAX)];
    loop {
        let length = socket.recv(&mut answer).await?;
        if is_answer(packet, &answer[..length]) {
            answer.truncate(length);
            return Ok(answer);
        }
    }
}

async fn exchange_tcp(server: SocketAddr, packet: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    let length = u16::try_from(packet.len()).map_err(|_| std::io::ErrorKind::InvalidInput)?;
    stream.write_all(&[&length.to_be_bytes()[..], packet].concat()).await?;
    let length = stream.read_u16().await?;
    let mut answer = vec![0; usize::from(length)];
    stream.read_exact(&mut answer).await?;
    if is_answer(packet, &answer) {
        Ok(answer)
    } else {
        Err(std::io::ErrorKind::InvalidData.into())
    }
}

/// Returns true if `answer` has the id of `packet` and the QR bit.
fn is_answer(packet: &[u8], answer: &[u8]) -> bool {
    answer.len() >= 12 && answer[..2] == packet[..2] && answer[2] & 0x80 != 0
}

fn is_truncated(answer: &[u8]) -> bool {
    answer[2] & 0x02 != 0
}

/// Creates an empty UPDATE message for a zone.
pub(super) fn update(zone: &Name) -> Message {
    let mut message = Message::new(Message::query().id, MessageType::Query, OpCode::Update);
    message.add_query(Query::query(zone.clone(), RecordType::SOA));
    message
}
