//! The two agents of a refresh as processes, with the test as their daemons.

use crate::daemon::{HELD, TestDaemon, receive, send};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_wire::agent::{
    Answer, BusyFile, Finding, PassKind, PassResult, Reply, Request, ScanOrder, StandbyNews,
    StandbyState, Task, WalState,
};
use rustix::process::{Pid, Signal, kill_process};
use std::assert_matches;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ffi::OsStr;
use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

/// The variable that makes [`AGENT_TEST`] an agent of the daemon at this socket.
const SOCKET: &str = "AGENT_SOCKET";
const AGENT_TEST: &str = "refresh::agents::an_agent_fails_without_a_daemon";

/// A loaded machine must not fail a test.
const PATIENCE: Duration = Duration::from_secs(100);

/// The other tests run this one in a new process, with a socket at which they listen. They ignore
/// its verdict.
#[test]
fn an_agent_fails_without_a_daemon() {
    let daemon = TestDaemon::new();
    let socket = std::env::var_os(SOCKET).map_or_else(|| daemon.path("absent"), Into::into);
    drop(daemon);
    assert_eq!(jaco_agent::run(&socket), ExitCode::FAILURE);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Sender,
    Receiver,
}

/// A moment of a pass at which a test can act.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Moment {
    Pause,
    Resume,
    /// The pipe has passed the bytes of [`Agents::stall_after`], and waits for the test.
    Stall,
}

enum Event {
    Request(Side, Request, UnixStream),
    WalReached(WallMs),
    Gone(Side),
    Stalled(mpsc::Sender<()>),
}

/// The bytes from the sender to the receiver.
#[derive(Default)]
struct Traffic {
    sent: AtomicU64,
    /// 0 for never.
    stall_after: AtomicU64,
}

pub(super) struct Agents {
    sender: Process,
    receiver: Process,
    events: mpsc::Receiver<Event>,
    /// They come before `events`.
    postponed: RefCell<VecDeque<Event>>,
    traffic: Arc<Traffic>,
    /// The last news of the agents of a standby.
    standby_time: Cell<Option<WallMs>>,
    wal_time: Cell<Option<WallMs>>,
    wal_state: RefCell<WalState>,
    held_back_by: RefCell<Option<BusyFile>>,
    /// The requests by which the source has changed its weight.
    weight_requests: RefCell<Vec<Request>>,
}

struct Process {
    child: Child,
    first: UnixStream,
    pipe: UnixStream,
    /// It has the socket.
    _daemon: TestDaemon,
}

impl Agents {
    pub(super) fn start(sending: Task, receiving: Task) -> Agents {
        let (report, events) = mpsc::channel();
        let sender = Process::start(Side::Sender, sending, &report);
        let receiver = Process::start(Side::Receiver, receiving, &report);
        let traffic = Arc::<Traffic>::default();
        relay(&receiver.pipe, &sender.pipe, Arc::default(), report.clone());
        relay(&sender.pipe, &receiver.pipe, Arc::clone(&traffic), report);
        Agents {
            sender,
            receiver,
            events,
            postponed: RefCell::default(),
            traffic,
            standby_time: Cell::default(),
            wal_time: Cell::default(),
            wal_state: RefCell::default(),
            held_back_by: RefCell::default(),
            weight_requests: RefCell::default(),
        }
    }

    pub(super) fn pass(&self, kind: PassKind) -> Result<PassResult, Fault> {
        self.pass_with(kind, |_| Ok(()))
    }

    /// Performs a pass, or returns the receiver's fault. A fault of the hook answers the request.
    pub(super) fn pass_with(
        &self,
        kind: PassKind,
        mut hook: impl FnMut(Moment) -> Result<(), Fault>,
    ) -> Result<PassResult, Fault> {
        loop {
            let (side, request, stream) = match self.next_event() {
                Event::Request(side, request, stream) => (side, request, stream),
                Event::Gone(Side::Receiver) => return Err(Fault::new(ErrorCode::Internal, "gone")),
                Event::Gone(Side::Sender) | Event::WalReached(_) => continue,
                Event::Stalled(_goes_on_when_dropped) => {
                    hook(Moment::Stall)?;
                    continue;
                }
            };
            let reply: Reply = match &request {
                Request::NextPass => Ok(Answer::Pass(kind)),
                Request::Pause => hook(Moment::Pause).map(|()| Answer::Done),
                Request::Resume => hook(Moment::Resume).map(|()| Answer::Done),
                _ => Ok(Answer::Done),
            };
            send(&stream, &reply, &[]);
            match request {
                Request::Passed(result) => return Ok(result),
                Request::Finish(result) if side == Side::Receiver => {
                    return Err(result.expect_err("it has a pass to make"));
                }
                _ => {}
            }
        }
    }

    pub(super) fn scan(&self, scan: &ScanOrder) -> Result<Finding, Fault> {
        self.scan_with(scan, &[], |_| Ok(()))
    }

    /// Performs a scan of a standby's source, whose command prints `tar`. Fails if an agent ends.
    pub(super) fn scan_with(
        &self,
        scan: &ScanOrder,
        tar: &[u8],
        hook: impl FnMut(Moment) -> Result<(), Fault>,
    ) -> Result<Finding, Fault> {
        self.scan_answering(scan, tar, hook, |_| Ok(Answer::Done))
    }

    /// Like [`Agents::scan_with`]. `answer` gets all further requests.
    pub(super) fn scan_answering(
        &self,
        scan: &ScanOrder,
        mut tar: &[u8],
        mut hook: impl FnMut(Moment) -> Result<(), Fault>,
        mut answer: impl FnMut(&Request) -> Reply,
    ) -> Result<Finding, Fault> {
        loop {
            let (request, stream) = match self.next_event() {
                Event::Request(_, request, stream) => (request, stream),
                Event::WalReached(time) => {
                    self.wal_time.set(Some(time));
                    continue;
                }
                Event::Gone(_) => return Err(Fault::new(ErrorCode::Internal, "gone")),
                Event::Stalled(_goes_on_when_dropped) => {
                    hook(Moment::Stall)?;
                    continue;
                }
            };
            let reply: Reply = match &request {
                Request::NextScan => Ok(Answer::Scan(Box::new(scan.clone()))),
                Request::Pause => hook(Moment::Pause).map(|()| Answer::Time(scan.now)),
                Request::Resume => hook(Moment::Resume).map(|()| Answer::Held(HELD)),
                other => answer(other),
            };
            let is_read = matches!(request, Request::Read(_));
            send(&stream, &reply, if is_read { std::mem::take(&mut tar) } else { &[] });
            match request {
                Request::Scanned(scanned) => {
                    *self.held_back_by.borrow_mut() = scanned.held_back_by;
                    return Ok(scanned.finding);
                }
                Request::RaiseWeight | Request::LowerWeight => {
                    self.weight_requests.borrow_mut().push(request);
                }
                Request::Wal(state) => *self.wal_state.borrow_mut() = state,
                Request::StandbyNews(StandbyNews {
                    state: StandbyState::Whole { time, .. },
                    ..
                }) => {
                    self.standby_time.set(Some(time));
                }
                _ => {}
            }
        }
    }

    /// Waits for news of the WAL that no scan has caused. The order for the next scan stays open.
    pub(super) fn await_wal_news(&self) -> WalState {
        let mut unanswered = VecDeque::new();
        loop {
            match self.next_event() {
                Event::Request(_, Request::Wal(state), stream) => {
                    send(&stream, &Reply::Ok(Answer::Done), &[]);
                    self.postponed.replace(unanswered);
                    return state;
                }
                event => unanswered.push_back(event),
            }
        }
    }

    pub(super) fn standby_time(&self) -> Option<WallMs> {
        self.standby_time.get()
    }

    pub(super) fn held_back_by(&self) -> Option<BusyFile> {
        self.held_back_by.borrow().clone()
    }

    pub(super) fn wal_time(&self) -> Option<WallMs> {
        self.wal_time.get()
    }

    pub(super) fn take_weight_requests(&self) -> Vec<Request> {
        self.weight_requests.take()
    }

    pub(super) fn wal_state(&self) -> WalState {
        self.wal_state.borrow().clone()
    }

    /// Ends the receiver's task, and checks that both agents succeed.
    pub(super) fn finish(self) {
        let mut running = 2;
        while running > 0 {
            match self.next_event() {
                Event::Request(_, request, stream) => {
                    assert!(
                        !matches!(&request, Request::Finish(result) if result.is_err()),
                        "{request:?}"
                    );
                    send(&stream, &Reply::Ok(Answer::Done), &[]);
                }
                Event::Gone(_) => running -= 1,
                Event::WalReached(_) | Event::Stalled(_) => {}
            }
        }
    }

    /// Waits until both agents have ended, and answers only their last requests.
    pub(super) fn await_end(self) {
        let mut running = 2;
        while running > 0 {
            match self.next_event() {
                Event::Request(_, Request::Finish(_), stream) => {
                    send(&stream, &Reply::Ok(Answer::Done), &[]);
                }
                Event::Gone(_) => running -= 1,
                Event::Request(..) | Event::WalReached(_) | Event::Stalled(_) => {}
            }
        }
    }

    pub(super) fn sent(&self) -> u64 {
        self.traffic.sent.load(Ordering::SeqCst)
    }

    pub(super) fn stall_after(&self, bytes: u64) {
        self.traffic.stall_after.store(self.sent() + bytes, Ordering::SeqCst);
    }

    pub(super) fn kill(&self, side: Side) {
        self.signal(side, Signal::KILL);
    }

    pub(super) fn signal(&self, side: Side, signal: Signal) {
        kill_process(Pid::from_child(&self.process(side).child), signal).expect("it exists");
    }

    /// Closes the first connection of an agent, as the end of its daemon does.
    pub(super) fn abandon(&self, side: Side) {
        self.process(side).first.shutdown(Shutdown::Write).expect("it is open");
    }

    /// Returns the most memory that an agent has used.
    pub(super) fn peak_bytes(&self, side: Side) -> u64 {
        let status = format!("/proc/{}/status", self.process(side).child.id());
        let status = std::fs::read_to_string(status).expect("the agent runs");
        let peak = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1);
        peak.and_then(|word| word.parse::<u64>().ok()).expect("a number of KiB") << 10
    }

    fn process(&self, side: Side) -> &Process {
        match side {
            Side::Sender => &self.sender,
            Side::Receiver => &self.receiver,
        }
    }

    fn next_event(&self) -> Event {
        if let Some(event) = self.postponed.borrow_mut().pop_front() {
            return event;
        }
        self.events.recv_timeout(PATIENCE).expect("the agents do not hang")
    }
}

impl Process {
    fn start(side: Side, task: Task, report: &mpsc::Sender<Event>) -> Process {
        let daemon = TestDaemon::new();
        let (socket, listener) = daemon.listen();
        let child = agent_command(socket).stdout(Stdio::null()).spawn().expect("the agent starts");
        let (first, _) = listener.accept().expect("the agent connects");
        assert_matches!(receive(&first), Some((Request::Task, _)));
        send(&first, &Reply::Ok(Answer::Task(Box::new(task))), &[]);
        let (pipe, _) = listener.accept().expect("the agent connects");
        assert_matches!(receive(&pipe), Some((Request::Pipe, _)));
        let watched = duplicate(&first);
        let report_end = report.clone();
        thread::spawn(move || {
            forward(side, &watched, &report_end);
            let _ = report_end.send(Event::Gone(side));
        });
        let report = report.clone();
        thread::spawn(move || {
            for calls in listener.incoming().map_while(Result::ok) {
                let report = report.clone();
                thread::spawn(move || forward(side, &calls, &report));
            }
        });
        Process { child, first, pipe, _daemon: daemon }
    }
}

/// The agent is this test, unless `JACO_TEST_AGENT` has the path of a `jaco`, such as a release build.
pub(super) fn agent_command(socket: impl AsRef<OsStr>) -> Command {
    if let Some(program) = std::env::var_os("JACO_TEST_AGENT") {
        let mut command = Command::new(program);
        command.arg0("jacod").arg("volume-agent").arg(socket);
        return command;
    }
    let mut command = Command::new(std::env::current_exe().expect("the test has a path"));
    command.args(["--exact", AGENT_TEST]).env(SOCKET, socket);
    command
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn forward(side: Side, stream: &UnixStream, report: &mpsc::Sender<Event>) {
    while let Some((request, _)) = receive(stream) {
        // The threads of the WAL also ask between two scans.
        let payload = match request {
            Request::ControlData(query) => super::postgres::control_data(&query),
            Request::ServerStart => "the only start".to_owned(),
            Request::WalReached(time) => {
                let _ = report.send(Event::WalReached(time));
                String::new()
            }
            request => {
                let _ = report.send(Event::Request(side, request, duplicate(stream)));
                continue;
            }
        };
        send(stream, &Reply::Ok(Answer::Done), payload.as_bytes());
    }
}

/// Passes on the bytes of one direction, and closes both ends after the last.
fn relay(from: &UnixStream, to: &UnixStream, traffic: Arc<Traffic>, report: mpsc::Sender<Event>) {
    let mut from = duplicate(from);
    let mut to = duplicate(to);
    thread::spawn(move || {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let before = traffic.sent.fetch_add(length as u64, Ordering::SeqCst);
            let passing = before + 1..=before + length as u64;
            if passing.contains(&traffic.stall_after.load(Ordering::SeqCst)) {
                let (gate, opened) = mpsc::channel();
                let _ = report.send(Event::Stalled(gate));
                let _ = opened.recv();
            }
            if to.write_all(&buffer[..length]).is_err() {
                break;
            }
        }
        let _ = from.shutdown(Shutdown::Both);
        let _ = to.shutdown(Shutdown::Both);
    });
}

fn duplicate(stream: &UnixStream) -> UnixStream {
    stream.try_clone().expect("a free descriptor")
}
