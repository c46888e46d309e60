//! Fuzzes the proxy with mutated test vectors, concurrently so that upstream connections are
//! shared. Proxy and server must agree with the strict reference parser. `JACO_TEST_SEED` selects
//! other mutations.

use crate::differential::{Fixture, exchange, reflects, request};
use crate::reference_parser::{Kind, Message, Messages};
use crate::servers::ServerKind;
use crate::vectors;
use jaco_kit_core::hash::splitmix64;
use jaco_model::Millis;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// Mutated requests per server, unless time runs out first.
const CASES: u64 = 1500;
/// Time limit per server.
const LONGEST: Duration = Duration::from_secs(8);
const AT_ONCE: usize = 24;
/// Replacement bytes for mutations.
const BYTES: &[u8] = b"\r\n\0\t :;,+-0139afxAH/%\x0b\x0c\x1b\x7f\x80\xff";

fn pick(state: &mut u64, below: usize) -> usize {
    usize::try_from(splitmix64(state) % below.max(1) as u64).unwrap_or(0)
}

/// Returns a randomly mutated test vector.
fn mutated(state: &mut u64, mark: &str) -> Vec<u8> {
    let all = vectors::all();
    let one = |state: &mut u64| all[pick(state, all.len())].bytes.replace("{m}", mark).into_bytes();
    let mut bytes = one(state);
    for _ in 0..=pick(state, 3) {
        let at = pick(state, bytes.len());
        match pick(state, 7) {
            0 => bytes[at] = BYTES[pick(state, BYTES.len())],
            1 => bytes.insert(at, BYTES[pick(state, BYTES.len())]),
            2 => drop(bytes.remove(at)),
            3 => {
                let (from, to) = line_at(&bytes, at);
                let line = bytes[from..to].to_vec();
                bytes.splice(to..to, line);
            }
            4 => {
                let (from, to) = line_at(&bytes, at);
                drop(bytes.drain(from..to));
            }
            5 => {
                let other = one(state);
                let (from, to) = line_at(&other, pick(state, other.len()));
                let (_, here) = line_at(&bytes, at);
                bytes.splice(here..here, other[from..to].to_vec());
            }
            _ => {
                let other = one(state);
                bytes.truncate(at);
                bytes.extend_from_slice(&other[pick(state, other.len())..]);
            }
        }
        if bytes.is_empty() {
            bytes.push(b'G');
        }
    }
    bytes
}

/// Returns the range of the line that contains `at`, including its terminator.
fn line_at(bytes: &[u8], at: usize) -> (usize, usize) {
    let from = bytes[..at].iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
    let to = bytes[at..].iter().position(|byte| *byte == b'\n');
    (from, to.map_or(bytes.len(), |end| at + end + 1))
}

/// Checks a client's responses against the reference parse of its bytes.
fn check(server_kind: ServerKind, bytes: &[u8], responses: &Messages) -> Result<(), String> {
    let asked = Messages::read(bytes, Kind::Request);
    let whole = asked.all.iter().filter(|request| request.is_whole).count();
    let shown = |why: &str| {
        let got: Vec<String> = responses
            .all
            .iter()
            .map(|response| format!("{}\n{}", response.line, response.text()))
            .collect();
        format!("{why}: {:?}\n{got:#?}", String::from_utf8_lossy(bytes))
    };
    if let Some(fault) = responses.fault {
        return Err(shown(fault));
    }
    let finals: Vec<&Message> = responses.finals().collect();
    for (at, response) in finals.iter().enumerate() {
        if response.field("server") == Some("jaco") {
            continue;
        }
        if response.status() == 400 && response.field("x-request-id").is_none() {
            return Err(shown("rejected by the parser without a response"));
        }
        let request = if at < whole { asked.all.get(at) } else { None };
        let Some(request) = request else {
            return Err(shown("responded to an invalid request"));
        };
        if response.status() == 200 && request.target().starts_with('/') {
            reflects(server_kind, response, request.target(), request.body.len())
                .map_err(|why| shown(&why))?;
        }
    }
    // Each request has one response, up to the request that ends the connection.
    if finals.len() > asked.all.len() + 1 {
        return Err(shown("more responses than requests"));
    }
    Ok(())
}

async fn one(row: Arc<Fixture>, at: u64, seed: u64) -> Result<(), String> {
    let mark = format!("f{at}f");
    let mut state = seed.wrapping_add(at.wrapping_mul(0x1_0000_0001));
    let mut bytes = request(&mark, "").into_bytes();
    bytes.extend(mutated(&mut state, &mark));
    bytes.extend(request(&format!("{mark}-last"), "Connection: close\r\n").into_bytes());
    let responses = exchange(row.proxy.http, &bytes, usize::MAX).await;
    check(row.server_kind, &bytes, &responses).map_err(|why| format!("case {at}: {why}"))
}

async fn run(server_kind: ServerKind) {
    let given = std::env::var("JACO_TEST_SEED").ok().and_then(|seed| seed.parse().ok());
    let seed: u64 = given.unwrap_or(1);
    let row = Fixture::start(
        server_kind,
        |config| {
            // Many mutated requests are incomplete, so keep the timeouts short.
            config.header_timeout = Duration::from_millis(400);
            config.idle_timeout = Duration::from_millis(400);
        },
        |spec| spec.options.timeouts.read = Millis(400),
    )
    .await;
    let row = Arc::new(row);
    let mut running: JoinSet<Result<(), String>> = JoinSet::new();
    let mut wrong = Vec::new();
    let mut begun = 0;
    let deadline = tokio::time::Instant::now() + LONGEST;
    while begun < CASES && tokio::time::Instant::now() < deadline {
        if running.len() >= AT_ONCE
            && let Some(ended) = running.join_next().await
        {
            wrong.extend(ended.unwrap().err());
        }
        running.spawn(one(row.clone(), begun, seed));
        begun += 1;
    }
    while let Some(ended) = running.join_next().await {
        wrong.extend(ended.unwrap().err());
    }
    wrong.truncate(5);
    assert!(wrong.is_empty(), "{server_kind:?}, JACO_TEST_SEED={seed}: {}", wrong.join("\n"));
    eprintln!("{server_kind:?}: {begun} damaged requests, JACO_TEST_SEED={seed}");
    let Ok(row) = Arc::try_unwrap(row) else { panic!("the fixture is still shared") };
    row.finish(true).await;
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
