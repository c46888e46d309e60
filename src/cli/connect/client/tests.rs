//! Tests of connection reuse, pipelining and failover, against scripted servers.

use super::*;
use crate::connect::access::Target;
use crate::wait::{Pace, Waiter};
use jaco_endpoints::view::{ContentRequest, VersionView};
use jaco_endpoints::{AddContent, GetHealth, GetVersion, RaiseLevel};
use std::assert_matches;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::mpsc::{Receiver, channel};
use tempfile::TempDir;

/// The next action of a scripted server.
#[derive(Clone, Copy)]
enum Step {
    /// Accepts a connection, and answers the question for the version.
    Accept,
    Receive,
    Respond(u16, &'static str),
}

use Step::{Accept, Receive, Respond};

const RAISED: Step = Respond(200, r#"{"level":6}"#);
const STORED: Step =
    Respond(200, r#"{"id":"0000000000000000000000000000000000000000000000000000000000000000"}"#);

/// Servers that follow their scripts and then go away.
struct Servers {
    client: Client,
    /// The server and the idempotency key of each request.
    keys: Receiver<(usize, String)>,
    _directory: TempDir,
}

fn servers(scripts: &[&'static [Step]]) -> Servers {
    servers_of(&Vec::from_iter(scripts.iter().map(|script| (jaco_release::VERSION, *script))))
}

/// Starts a server for each version and script.
fn servers_of(scripts: &[(&'static str, &'static [Step])]) -> Servers {
    let (directory, (report, keys)) = (tempfile::tempdir().unwrap(), channel());
    let mut sockets = Vec::new();
    for (index, &(version, script)) in scripts.iter().enumerate() {
        let path = directory.path().join(index.to_string());
        let (listener, report) = (UnixListener::bind(&path).unwrap(), report.clone());
        std::thread::spawn(move || {
            play(&listener, version, script, |key| _ = report.send((index, key)));
        });
        sockets.push(Server::Socket(path));
    }
    let globals = Globals::plain().with_min_timeout(Duration::from_secs(60));
    let client = Client::new(&globals.with_target(Target::of(sockets))).unwrap();
    Servers { client, keys, _directory: directory }
}

fn play(listener: &UnixListener, version: &str, script: &[Step], report: impl Fn(String)) {
    for steps in script.split(|step| matches!(step, Accept)).skip(1) {
        let mut stream = BufReader::new(listener.accept().unwrap().0);
        assert!(receive(&mut stream).unwrap()[0].starts_with("GET /v1/version "));
        respond(stream.get_mut(), 200, &version_body(version));
        for step in steps {
            if let Respond(status, body) = step {
                respond(stream.get_mut(), *status, body);
                continue;
            }
            let Some(head) = receive(&mut stream) else { return };
            report(header(&head, "Idempotency-Key: ").unwrap().to_owned());
        }
    }
}

/// Reads a request, and returns the lines of its head. Returns `None` once the client has gone.
pub(crate) fn receive(stream: &mut BufReader<UnixStream>) -> Option<Vec<String>> {
    let lines = stream.by_ref().lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let length = if header(&head, "Transfer-Encoding: ").is_some() {
        // The body of a session is its first chunk.
        let size = stream.by_ref().lines().next()?.ok()?;
        usize::from_str_radix(&size, 16).unwrap() + "\r\n".len()
    } else {
        header(&head, "Content-Length: ")?.parse().unwrap()
    };
    stream.read_exact(&mut vec![0; length]).unwrap();
    Some(head)
}

pub(crate) fn respond(stream: &mut UnixStream, status: u16, body: &str) {
    let head = format!("HTTP/1.1 {status} X\r\nContent-Length: {}", body.len());
    write!(stream, "{head}\r\n\r\n{body}").unwrap();
}

/// Returns the response of a daemon to the question for its version.
pub(crate) fn version_body(version: &str) -> String {
    let view = VersionView { version: version.to_owned(), ..VersionView::default() };
    serde_json::to_string(&view).unwrap()
}

fn header<'a>(head: &'a [String], name: &str) -> Option<&'a str> {
    head.iter().find_map(|line| line.strip_prefix(name))
}

fn upload() -> AddContent {
    AddContent { body: ContentRequest { chunks: Vec::new() } }
}

#[test]
fn a_change_whose_server_is_lost_goes_to_the_next_with_the_same_key() {
    const FENCED: Step = Respond(503, r#"{"error":{"code":"node_fenced","message":"removed"}}"#);
    let Servers { client, keys, _directory } = servers(&[
        &[Accept, Receive],
        &[Accept, Receive, FENCED],
        &[Accept, Receive, RAISED, Receive, RAISED],
    ]);
    client.call(RaiseLevel {}).unwrap();
    client.call(RaiseLevel {}).unwrap();
    let (servers, keys): (Vec<_>, Vec<_>) = keys.iter().unzip();
    assert_eq!(servers, [0, 1, 2, 2]);
    assert!(keys[0] == keys[1] && keys[1] == keys[2] && keys[2] != keys[3], "{keys:?}");
}

#[test]
fn a_daemon_before_the_last_release_gets_no_change() {
    let Servers { client, keys, _directory } =
        servers_of(&[("v0.8.0", &[Accept, Receive, RAISED])]);
    let failure = client.call(RaiseLevel {}).unwrap_err();
    let daemon = format!("the daemon at {}", client.server());
    assert_eq!(failure.fault(), Some(&jaco_model::level::too_old(&daemon, "v0.8.0")));
    drop(client);
    assert_eq!(keys.iter().count(), 0);
}

#[test]
fn no_reply_of_a_daemon_before_the_last_release_is_used() {
    const OLD: (&str, &[Step]) = ("v0.8.0", &[Accept, Receive]);
    let failure = servers_of(&[OLD, OLD]).client.call(GetHealth {}).unwrap_err();
    assert!(failure.is(ErrorCode::VersionSkew), "{failure:?}");
    assert!(failure.fault().unwrap().message.contains("runs v0.8.0"), "{failure:?}");
}

#[test]
fn a_daemon_of_the_last_release_stands_in_for_an_older_one() {
    let servers = servers_of(&[("v0.8.0", &[Accept]), ("v0.9.0", &[Accept, Receive, RAISED])]);
    servers.client.call(RaiseLevel {}).unwrap();
}

#[test]
fn any_daemon_is_asked_for_its_version() {
    let servers = servers_of(&[("v0.1.0", &[Accept])]);
    assert_eq!(servers.client.call(GetVersion {}).unwrap().version, "v0.1.0");
}

#[test]
fn a_retry_waits_for_a_backup_that_is_due() {
    let fault = Fault::new(ErrorCode::Conflict, "not yet").with_retry_after_seconds(41);
    assert_eq!(pause_before_retry(&fault), RETRY_EVERY);
    assert_eq!(pause_before_retry(&fault.until_next_backup()), Duration::from_secs(41));
}

#[test]
fn a_server_without_a_leader_is_left_for_one_that_has_one() {
    const ALONE: Step = Respond(503, r#"{"error":{"code":"no_leader","message":"alone"}}"#);
    let servers = servers(&[
        &[Accept, Receive, ALONE, Receive, ALONE, Receive, ALONE],
        &[Accept, Receive, RAISED],
    ]);
    servers.client.call(RaiseLevel {}).unwrap();
    assert_eq!(servers.keys.try_iter().map(|(server, _)| server).collect::<Vec<_>>(), [0, 0, 1]);
}

#[test]
fn after_an_upload_only_reads_go_to_another_server() {
    let servers = servers(&[
        &[Accept, Receive, STORED],
        &[Accept, Receive, Respond(200, "ok"), Receive, RAISED],
    ]);
    servers.client.call(upload()).unwrap();
    servers.client.call(GetHealth {}).unwrap();
    let failure = servers.client.call(RaiseLevel {}).unwrap_err();
    assert!(failure.fault().unwrap().detail("hint").unwrap().contains("run the command again"));
}

#[test]
fn a_connection_that_the_daemon_has_closed_is_replaced() {
    let servers = servers(&[&[Accept, Receive, RAISED, Accept, Receive, RAISED]]);
    servers.client.call(RaiseLevel {}).unwrap();
    servers.client.call(RaiseLevel {}).unwrap();
}

#[test]
fn pipelined_requests_do_not_wait_for_responses() {
    let servers =
        servers(&[&[Accept, Receive, STORED, Receive, Receive, Receive, STORED, STORED, STORED]]);
    assert_eq!(servers.client.pipeline((0..4).map(|_| Ok(upload()))).unwrap().len(), 4);
}

#[test]
fn the_error_for_several_servers_names_each() {
    let servers = servers(&[&[Accept, Receive], &[Accept, Receive]]);
    let failure = servers.client.call(RaiseLevel {}).unwrap_err();
    assert!(failure.is(ErrorCode::Unreachable));
    assert_eq!(failure.fault().unwrap().detail("servers").unwrap().lines().count(), 2);
}

#[test]
fn ctrl_c_between_two_waits_ends_the_second() {
    let client = Client::new(&Globals::plain()).unwrap();
    let wait = |limit| client.block_on(async { timeout(limit, client.interrupted()).await });
    assert!(wait(Duration::ZERO).is_err());
    rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::INT).unwrap();
    client.block_on(tokio::task::yield_now());
    let waiter = Waiter::new(Pace::every_ms(1), jaco_model::Millis::secs(10));
    let second = waiter.until(&client, || Ok(None::<()>));
    assert_matches!(second, Err(Failure::Silent(130)));
}

#[test]
fn an_undecodable_line_differs_from_an_error_of_the_daemon() {
    let body = ErrorBody { error: Fault::new(ErrorCode::Internal, "x"), errors: Vec::new() };
    let is_final = |line: &[u8]| is_undecodable(&parse_line::<u8>(line).unwrap_err());
    assert!(is_final(b"{}"));
    assert!(!is_final(&serde_json::to_vec(&body).unwrap()));
}

#[test]
fn a_refusal_after_an_unknown_outcome_does_not_deny_the_change() {
    const UNKNOWN: Step = Respond(
        503,
        r#"{"error":{"code":"no_leader","message":"lost","details":{"outcome":"unknown"}}}"#,
    );
    const FULL: Step = Respond(503, r#"{"error":{"code":"storage_failed","message":"full"}}"#);
    let outcome_after = |script: &'static [Step]| {
        let failure = servers(&[script]).client.call(RaiseLevel {}).unwrap_err();
        assert!(failure.is(ErrorCode::StorageFailed), "{failure:?}");
        failure.fault().unwrap().detail("outcome").map(str::to_owned)
    };
    assert_eq!(outcome_after(&[Accept, Receive, UNKNOWN, Receive, FULL]).unwrap(), "unknown");
    assert_eq!(outcome_after(&[Accept, Receive, FULL]), None);
}
