//! A daemon for tests. It serves one repository from a directory to an agent in this process.

use jaco_model::spec::SecretText;
use jaco_model::{Fault, Millis, WallMs};
use jaco_targets::Directory;
use jaco_wire::agent::{Answer, Lengths, Outcome, Reply, Repository, Request, Task, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use tempfile::TempDir;

/// It has the form of a generated one, whose key is derived quickly.
pub(crate) const PASSWORD: &str = "5f1c9a7e03b8d2466ac0e9b17d3f8c24";

/// The length of each pause, most of which the engine is said to have taken.
pub(crate) const HELD: Millis = Millis::secs(77);

/// A reply with its payload.
pub(crate) type Response = Result<(Answer, Vec<u8>), Fault>;

/// Returns the repository of a task.
pub(crate) fn repository(must_exist: bool) -> Repository {
    Repository { password: SecretText::new(PASSWORD), must_exist, is_owned: true }
}

pub(crate) struct TestDaemon {
    root: TempDir,
}

impl TestDaemon {
    pub(crate) fn new() -> TestDaemon {
        let daemon = TestDaemon { root: TempDir::new().expect("a temporary directory") };
        std::fs::create_dir(daemon.repository()).expect("the directory is new");
        daemon
    }

    /// Returns a path for the test's own files, which is removed with the daemon.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// Returns the directory of the repository.
    pub(crate) fn repository(&self) -> PathBuf {
        self.path("repository")
    }

    /// Has an agent perform the task, and returns its result.
    pub(crate) fn run(&self, task: Task) -> Result<Outcome, Fault> {
        self.run_with(task, |_, _| None)
    }

    /// Like `run`, but the hook sees each request and its payload first, one at a time, and may
    /// respond in the daemon's place. Otherwise a point has the task's time, and commands print
    /// nothing.
    pub(crate) fn run_with(
        &self,
        task: Task,
        hook: impl FnMut(&Request, &[u8]) -> Option<Response> + Send,
    ) -> Result<Outcome, Fault> {
        let (socket, listener) = self.listen();
        let session = Session {
            now: match &task {
                Task::BackUp(task) | Task::BackUpFrequently(task, _) => task.now,
                _ => WallMs::default(),
            },
            task: Mutex::new(Some(task)),
            store: Directory::open(&self.repository()).expect("the directory exists"),
            hook: Mutex::new(hook),
            result: Mutex::new(None),
        };
        let has_ended = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let agent = scope.spawn(|| {
                let ended = jaco_agent::perform(&socket);
                has_ended.store(true, Ordering::SeqCst);
                UnixStream::connect(&socket).expect("the listener is open");
                ended
            });
            let mut streams = Vec::new();
            for stream in listener.incoming().flatten() {
                if has_ended.load(Ordering::SeqCst) {
                    break;
                }
                streams.push(stream.try_clone().expect("a free descriptor"));
                let session = &session;
                scope.spawn(move || session.serve(&stream));
            }
            streams.iter().for_each(close);
            agent.join().expect("the agent catches panics").expect("the agent sends a result");
        });
        session.result.into_inner().expect("no panic").expect("the agent has finished")
    }

    /// Opens the socket anew, and returns its path too.
    pub(crate) fn listen(&self) -> (PathBuf, UnixListener) {
        let socket = self.path("socket");
        let _ = std::fs::remove_file(&socket);
        let listener = UnixListener::bind(&socket).expect("the path is free");
        (socket, listener)
    }
}

struct Session<H> {
    now: WallMs,
    task: Mutex<Option<Task>>,
    store: Directory,
    hook: Mutex<H>,
    result: Mutex<Option<Result<Outcome, Fault>>>,
}

impl<H: FnMut(&Request, &[u8]) -> Option<Response>> Session<H> {
    fn serve(&self, stream: &UnixStream) {
        // After a failed assertion in the hook, the agent must not wait for a reply.
        let served = jaco_kit::task::catch(|| {
            while let Some((request, payload)) = receive::<Request>(stream) {
                let hooked = self.hook.lock().expect("no panic")(&request, &payload);
                match hooked.unwrap_or_else(|| self.respond(request, &payload)) {
                    Ok((answer, payload)) => send(stream, &Reply::Ok(answer), &payload),
                    Err(fault) => send(stream, &Reply::Err(fault), &[]),
                }
            }
        });
        close(stream);
        served.expect("the hook passes");
    }

    fn respond(&self, request: Request, payload: &[u8]) -> Response {
        let answer = match request {
            Request::Store(request) => return self.store.call(&request, payload),
            Request::Task => {
                let task = self.task.lock().expect("no panic").take();
                Answer::Task(Box::new(task.expect("the agent asks once")))
            }
            Request::Pause | Request::Captured => Answer::Time(self.now),
            Request::Now => Answer::Time(WallMs(jaco_kit::Clock::new().wall().0)),
            Request::Resume => Answer::Held(HELD),
            Request::Finish(result) => {
                *self.result.lock().expect("no panic") = Some(*result);
                Answer::Done
            }
            _ => Answer::Done,
        };
        Ok((answer, Vec::new()))
    }
}

/// Sends a frame. An agent that has ended does not get it.
pub(crate) fn send(mut stream: &UnixStream, message: &impl Serialize, payload: &[u8]) {
    let start = encode(message, payload.len()).expect("the frame is small");
    let _ = stream.write_all(&start).and_then(|()| stream.write_all(payload));
}

/// Returns the next message and its payload, or `None` if the connection is closed.
pub(crate) fn receive<T: DeserializeOwned>(mut stream: &UnixStream) -> Option<(T, Vec<u8>)> {
    let mut start = [0; 8];
    stream.read_exact(&mut start).ok()?;
    let lengths = Lengths::decode(start).expect("the lengths are valid");
    let mut message = vec![0; lengths.message];
    let mut payload = vec![0; lengths.payload];
    stream.read_exact(&mut message).and_then(|()| stream.read_exact(&mut payload)).ok()?;
    Some((serde_json::from_slice(&message).expect("the message is valid"), payload))
}

fn close(stream: &UnixStream) {
    let _ = stream.shutdown(std::net::Shutdown::Both);
}
