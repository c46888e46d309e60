//! [`Daemon`]: a server that lets a verb begin its wait, restarts, and then refuses the wait.

use crate::connect::client::tests::{receive, respond, version_body};
use jaco_endpoints::{Endpoint, GetVersion, Route};
use std::io::BufReader;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use tempfile::TempDir;

/// The requests that a restart cuts off. The client itself repeats only the first.
const LOST_REQUESTS: u32 = 4;

const REVOKED: &str = r#"{"error":{"code":"token_revoked","message":"revoked"}}"#;
const UNEXPECTED: &str = r#"{"error":{"code":"unsupported","message":"the row lacks an answer"}}"#;

/// The status and body for one request to a route.
pub(super) type Answer = (Route, (u16, String));

/// A listening server.
pub(super) struct Daemon {
    directory: TempDir,
    script: Arc<Mutex<Script>>,
}

impl Daemon {
    /// The restart begins with the first request to `awaited` for which no answer is left.
    pub(super) fn start(awaited: Route, answers: Vec<Answer>) -> Daemon {
        let script = Script { awaited, answers, lost: 0, refusals: 0, is_stopped: false };
        let script = Arc::new(Mutex::new(script));
        let daemon = Daemon { directory: tempfile::tempdir().unwrap(), script: script.clone() };
        let listener = UnixListener::bind(daemon.socket()).unwrap();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                if script.lock().unwrap().is_stopped {
                    return;
                }
                let script = script.clone();
                std::thread::spawn(move || serve(stream.unwrap(), &script));
            }
        });
        daemon
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.directory.path().join("socket")
    }

    /// Returns the number of requests that were refused after the restart.
    pub(super) fn stop(self) -> u32 {
        let mut script = self.script.lock().unwrap();
        script.is_stopped = true;
        // Wakes the listener.
        UnixStream::connect(self.socket()).unwrap();
        script.refusals
    }
}

fn serve(stream: UnixStream, script: &Mutex<Script>) {
    let mut stream = BufReader::new(stream);
    while let Some(head) = receive(&mut stream) {
        let Some((status, body)) = script.lock().unwrap().response(&head[0]) else { return };
        respond(stream.get_mut(), status, &body);
    }
}

struct Script {
    awaited: Route,
    answers: Vec<Answer>,
    lost: u32,
    refusals: u32,
    is_stopped: bool,
}

impl Script {
    /// Returns `None` to close the connection.
    fn response(&mut self, request: &str) -> Option<(u16, String)> {
        if is_for(&GetVersion::ROUTE, request) {
            return Some((200, version_body(jaco_release::VERSION)));
        }
        if let Some(index) = self.answers.iter().position(|(route, _)| is_for(route, request)) {
            return Some(self.answers.remove(index).1);
        }
        if !is_for(&self.awaited, request) {
            return Some((501, UNEXPECTED.to_owned()));
        }
        if self.lost < LOST_REQUESTS {
            self.lost += 1;
            return None;
        }
        self.refusals += 1;
        Some((401, REVOKED.to_owned()))
    }
}

fn is_for(route: &Route, request_line: &str) -> bool {
    let words = Vec::from_iter(request_line.split([' ', '?']));
    let wanted = route.path.split('/');
    let given = words[1].split('/');
    words[0].eq_ignore_ascii_case(route.method.as_str())
        && wanted.clone().count() == given.clone().count()
        && wanted.zip(given).all(|(wanted, given)| wanted == given || wanted.starts_with('{'))
}
