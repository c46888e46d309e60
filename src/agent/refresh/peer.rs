//! The pipe to the other agent. Each message follows its length.
//!
//! One thread only reads the pipe, and another does the work. So the task ends soon after the pipe
//! does, whatever the work is blocked on.

use crate::backend::locked;
use crate::daemon::Daemon;
use crate::entry::defect;
use jaco_kit::Branch;
use jaco_model::{ErrorCode, Fault};
use jaco_refresh::{MESSAGE_BYTES_MAX, Pipe};
use jaco_wire::agent::Request;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::{Mutex, mpsc};
use std::time::Duration;

/// The most messages that are read ahead. Beyond them the other agent waits.
const QUEUED_MAX: usize = 32;

/// The time after the pipe's end in which the work can still finish by itself.
const GRACE: Duration = Duration::from_secs(1);

/// The time in which the other agent should answer a last message by closing the pipe.
const LINGER: Duration = Duration::from_secs(3);

/// The other agent.
pub(super) struct Peer {
    outgoing: Mutex<UnixStream>,
    incoming: Mutex<mpsc::Receiver<Vec<u8>>>,
}

/// The end of one of the two threads.
enum Ended {
    Work(Result<(), Fault>),
    Pipe,
}

/// Opens the pipe and performs `work`. Fails with [`closed`] if the pipe ends first.
pub(super) fn converse(
    daemon: &Daemon,
    work: impl FnOnce(&Daemon, &Peer) -> Result<(), Fault> + Send + 'static,
) -> Result<(), Fault> {
    let connection = daemon.connect()?;
    connection.send(&Request::Pipe, &[])?;
    let stream = connection.into_stream();
    let outgoing = stream.try_clone().map_err(|error| defect(&error.to_string()))?;
    let (queue, incoming) = mpsc::sync_channel(QUEUED_MAX);
    let peer = Peer { outgoing: Mutex::new(outgoing), incoming: Mutex::new(incoming) };
    let daemon = daemon.clone();
    let (report, ends) = mpsc::channel();
    start("refresh", report.clone(), move || Ended::Work(work(&daemon, &peer)))?;
    start("pipe", report, move || {
        // The pipe stays open after the work, so that the daemon gets the result before its end.
        while let Some(message) = read_message(&stream) {
            let _ = queue.send(message);
        }
        Ended::Pipe
    })?;
    if let Ok(Ended::Work(result)) = ends.recv() {
        return result;
    }
    match ends.recv_timeout(GRACE) {
        Ok(Ended::Work(result)) => result,
        _ => Err(closed()),
    }
}

fn start(
    name: &'static str,
    report: mpsc::Sender<Ended>,
    run: impl FnOnce() -> Ended + Send + 'static,
) -> Result<(), Fault> {
    let started = jaco_kit::task::thread(Branch::Root, name, move || {
        let ended = jaco_kit::task::catch(run);
        // The task may have ended already.
        let _ = report.send(ended.unwrap_or_else(|panic| Ended::Work(Err(defect(&panic)))));
    });
    started.map(drop).map_err(|error| defect(&format!("it cannot start a thread: {error}")))
}

fn read_message(mut stream: &UnixStream) -> Option<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let length = u32::from_le_bytes(length) as usize;
    if length > MESSAGE_BYTES_MAX {
        // The work fails on an empty message, as on any other that is not valid.
        return Some(Vec::new());
    }
    let mut message = vec![0; length];
    stream.read_exact(&mut message).ok()?;
    Some(message)
}

impl Peer {
    /// Waits for the next message.
    pub(super) fn receive(&self) -> Result<Vec<u8>, Fault> {
        locked(&self.incoming).recv().map_err(|_| closed())
    }

    /// Sends a message, and waits for the pipe's end. The daemons could otherwise drop the message
    /// when this agent ends.
    pub(super) fn send_last(&self, message: Vec<u8>) {
        if self.send(message).is_ok() {
            while locked(&self.incoming).recv_timeout(LINGER).is_ok() {}
        }
    }
}

impl Pipe for Peer {
    fn send(&self, message: Vec<u8>) -> Result<(), Fault> {
        let length = (message.len() as u32).to_le_bytes();
        let mut stream = locked(&self.outgoing);
        stream.write_all(&length).and_then(|()| stream.write_all(&message)).map_err(|_| closed())
    }
}

/// Returns the fault for the end of the pipe.
pub(super) fn closed() -> Fault {
    Fault::new(ErrorCode::NodeUnreachable, "the connection between the two nodes has closed")
}
