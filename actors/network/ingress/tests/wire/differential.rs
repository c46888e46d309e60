//! Differential test against several servers: the proxy either rejects a request, or the server
//! parses it in the same way. Each request's marker must come back only to its sender.

use crate::reference_parser::{Kind, Message, Messages};
use crate::servers::{Server, ServerKind};
use crate::support::{Proxy, TIMEOUT, table};
use crate::tap::Tap;
use crate::vectors::{self, Expected, Vector};
use jaco_ingress::Config;
use jaco_ingress_core::Table;
use jaco_model::spec::RouteSpec;
use std::net::{Ipv4Addr, SocketAddr};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A proxy, a server and a tap between them.
pub(crate) struct Fixture {
    pub(crate) server_kind: ServerKind,
    pub(crate) proxy: Proxy,
    tap: Tap,
    _server: Server,
}

impl Fixture {
    pub(crate) async fn start(
        server_kind: ServerKind,
        config: impl FnOnce(&mut Config),
        spec: impl FnOnce(&mut RouteSpec),
    ) -> Fixture {
        let server = server_kind.start().await;
        let tap = Tap::before(server.place.clone()).await;
        let proxy = Proxy::start(config);
        proxy.serve(table(&[Ipv4Addr::LOCALHOST], tap.address.port(), spec));
        Fixture { server_kind, proxy, tap, _server: server }
    }

    /// Checks the recorded upstream traffic and returns its requests. `may_refuse` allows the
    /// server to reject requests for reasons other than framing.
    pub(crate) async fn finish(self, may_refuse: bool) -> Vec<Message> {
        // A table without the service closes the idle connections to it.
        self.proxy.serve(Table::default());
        let (recordings, is_over) = self.tap.finish(TIMEOUT).await;
        assert!(is_over, "{:?}: connections to the server stay open", self.server_kind);
        let mut all = Vec::new();
        for conversation in recordings {
            let asked = Messages::read(&conversation.asked, Kind::Request);
            let answered = Messages::read(&conversation.answered, Kind::Response);
            let shown = || {
                let asked = &conversation.asked;
                let answered = &conversation.answered;
                let text = String::from_utf8_lossy;
                format!("{:?}\n{}\n{}", self.server_kind, text(asked), text(answered))
            };
            assert_eq!(asked.fault, None, "{}", shown());
            let count = answered.finals().count();
            assert!(count <= asked.all.len(), "more responses than requests: {}", shown());
            for (asked, answered) in asked.all.iter().zip(answered.finals()) {
                let is_refused = may_refuse && answered.status() == 400;
                if asked.is_whole && !is_refused {
                    agree(self.server_kind, asked, answered).unwrap_or_else(|why| {
                        panic!("{why}: {}", shown());
                    });
                }
            }
            all.extend(asked.all);
        }
        all
    }
}

/// Checks that the server parsed the request as it was recorded.
fn agree(server_kind: ServerKind, asked: &Message, answered: &Message) -> Result<(), String> {
    if answered.status() == 400 {
        return Err(format!("the server does not understand {:?}", asked.line));
    }
    if answered.status() != 200 || !answered.is_whole {
        return Ok(());
    }
    reflects(server_kind, answered, asked.target(), asked.body.len())
}

/// Checks that a response reflects `target` and the body length. Servers normalise some targets,
/// but that does not affect framing.
pub(crate) fn reflects(
    server_kind: ServerKind,
    response: &Message,
    target: &str,
    length: usize,
) -> Result<(), String> {
    let text = response.text();
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/?=-".contains(&byte);
    let is_plain = target.bytes().all(is_plain) && !target.contains("//");
    let is_its = !is_plain || text.split(' ').nth(1) == Some(target);
    let has_all = !server_kind.reports_length() || text.ends_with(&format!("\nbody {length}\n"));
    if is_its && has_all { Ok(()) } else { Err(format!("{text:.60?} to {target} with {length}")) }
}

pub(crate) fn request(mark: &str, more: &str) -> String {
    format!("GET /headers?m={mark} HTTP/1.1\r\nHost: a.test\r\n{more}\r\n")
}

/// Sends bytes and reads until EOF or the given number of responses.
pub(crate) async fn exchange(to: SocketAddr, bytes: &[u8], responses: usize) -> Messages {
    let mut stream = TcpStream::connect(to).await.unwrap();
    let _ = stream.write_all(bytes).await;
    read(&mut stream, responses).await
}

async fn read(stream: &mut TcpStream, responses: usize) -> Messages {
    let mut got = Vec::new();
    let mut buffer = vec![0; 16 * 1024];
    loop {
        let reading = tokio::time::timeout(TIMEOUT, stream.read(&mut buffer)).await;
        let Ok(count) = reading else {
            let fault = Some("neither a response nor EOF");
            return Messages { fault, ..Messages::read(&got, Kind::Response) };
        };
        // Treat a reset after the response as EOF.
        let Ok(count @ 1..) = count else { break };
        got.extend_from_slice(&buffer[..count]);
        let so_far = Messages::read(&got, Kind::Response);
        if so_far.finals().filter(|message| message.is_whole).count() >= responses {
            return so_far;
        }
    }
    Messages::read(&got, Kind::Response)
}

/// A well-behaved client on a long-lived connection.
struct ValidClient {
    stream: TcpStream,
    count: u32,
}

impl ValidClient {
    async fn connect(to: SocketAddr) -> ValidClient {
        ValidClient { stream: TcpStream::connect(to).await.unwrap(), count: 0 }
    }

    async fn send_request(&mut self, server_kind: ServerKind) {
        self.count += 1;
        let mark = format!("honest-{}", self.count);
        self.stream.write_all(request(&mark, "").as_bytes()).await.unwrap();
        let responses = read(&mut self.stream, 1).await;
        assert_eq!(responses.all.len(), 1, "{mark}: {responses:?}");
        reflects(server_kind, &responses.all[0], &format!("/headers?m={mark}"), 0).unwrap();
    }
}

/// Valid requests to pipeline before and after the test vector.
#[derive(Clone, Copy, Debug)]
struct Around {
    before: bool,
    after: bool,
}

async fn try_one(row: &Fixture, vector: &Vector, around: Around, at: usize) -> Result<(), String> {
    let mark = format!("v{at}-{}{}", u8::from(around.before), u8::from(around.after));
    let before = format!("before-{mark}");
    let after = format!("after-{mark}");
    let mut bytes = vector.bytes.replace("{m}", &mark);
    let mut wanted = Vec::new();
    if around.before {
        bytes = request(&before, "") + &bytes;
        wanted.push((before, 0));
    }
    let is_last = match vector.wanted {
        Expected::Refused => true,
        Expected::Served(length) | Expected::Last(length) => {
            wanted.push((mark, length));
            matches!(vector.wanted, Expected::Last(_))
        }
    };
    if around.after {
        bytes += &request(&after, "Connection: close\r\n");
        if !is_last {
            wanted.push((after, 0));
        }
    }
    let count = wanted.len() + usize::from(vector.wanted == Expected::Refused);
    // A served request leaves the connection open, so do not wait for EOF.
    let most = if is_last || around.after { usize::MAX } else { count };
    let responses = exchange(row.proxy.http, &bytes.into_bytes(), most).await;
    let fault = responses.fault;
    let responses: Vec<&Message> = responses.finals().collect();
    let summaries: Vec<String> = responses
        .iter()
        .map(|response| format!("{} {:.60}", response.line, response.text()))
        .collect();
    let wrong = |why: &str| format!("{:?}, {around:?}: {why}: {summaries:?}\n", vector.name);
    if let Some(fault) = fault {
        return Err(wrong(fault));
    }
    if responses.len() != count {
        return Err(wrong("number of responses"));
    }
    for (response, (mark, length)) in responses.iter().zip(&wanted) {
        let target = format!("/headers?m={mark}");
        reflects(row.server_kind, response, &target, *length).map_err(|why| wrong(&why))?;
    }
    let is_refused = |response: &Message| response.status() == 400;
    if vector.wanted == Expected::Refused && !responses.last().is_some_and(|last| is_refused(last))
    {
        return Err(wrong("not refused"));
    }
    Ok(())
}

async fn run(server_kind: ServerKind) {
    let row = Fixture::start(server_kind, |_| {}, |_| {}).await;
    let mut valid_client = ValidClient::connect(row.proxy.http).await;
    let mut wrong = Vec::new();
    for (at, vector) in vectors::all().iter().enumerate() {
        for (before, after) in [(false, false), (true, false), (false, true), (true, true)] {
            let around = Around { before, after };
            wrong.extend(try_one(&row, vector, around, at).await.err());
        }
        valid_client.send_request(server_kind).await;
    }
    drop(valid_client);
    assert!(wrong.is_empty(), "{server_kind:?}: {}", wrong.join(""));
    let refused: Vec<String> = (vectors::all().iter().enumerate())
        .filter(|(_, vector)| vector.wanted != Expected::Refused)
        .map(|(at, _)| format!("v{at}-"))
        .collect();
    for asked in row.finish(false).await {
        let target = asked.target();
        assert!(!target.contains("smuggled"), "{target}");
        // Nothing after a rejected or final request may be forwarded.
        if let Some(mark) = target.strip_prefix("/headers?m=after-") {
            assert!(refused.iter().any(|served| mark.starts_with(served)), "{target}");
        }
    }
}

#[tokio::test]
async fn in_front_of_hyper() {
    run(ServerKind::Hyper).await;
}

#[tokio::test]
async fn in_front_of_nginx() {
    run(ServerKind::Nginx).await;
}

#[tokio::test]
async fn in_front_of_lighttpd() {
    run(ServerKind::Lighttpd).await;
}

#[tokio::test]
async fn in_front_of_python() {
    run(ServerKind::Python).await;
}

#[tokio::test]
async fn in_front_of_the_probe() {
    run(ServerKind::Probe).await;
}
