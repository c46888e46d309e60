//! The pipe to the other agent. Each message follows its length.
//!
//! One thread only reads the pipe, and another does the work. So the task ends soon after the pipe
//! does, whatever the work is blocked on.
//!
//! The highest bit of a length marks a WAL message. It overtakes those that wait to be sent,
//! and has its own queue on the other side.

use super::start_thread;
use crate::backend::locked;
use crate::daemon::Daemon;
use crate::entry::defect;
use jaco_model::{ErrorCode, Fault};
use jaco_refresh::{MESSAGE_BYTES_MAX, Pipe, Sender};
use jaco_wire::agent::Request;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

/// The most messages that are read ahead. Beyond them the other agent waits.
const QUEUED_MAX: usize = 32;

const WAL_BIT: u32 = 1 << 31;

/// The time after the pipe's end in which the work can still finish by itself.
const GRACE: Duration = Duration::from_secs(1);

/// The time in which the other agent should answer a last message by closing the pipe.
const LINGER: Duration = Duration::from_secs(3);

/// The other agent.
pub(super) struct Peer {
    outgoing: Mutex<UnixStream>,
    /// A WAL message holds it while it waits for `outgoing`, and so keeps later ones behind it.
    turn: Mutex<()>,
    /// At most one other message competes with a WAL message.
    sending: Mutex<()>,
    /// Each message has the number of WAL messages that have arrived before it.
    incoming: Mutex<mpsc::Receiver<(u64, Vec<u8>)>>,
    n_earlier_wal_messages: AtomicU64,
    incoming_wal: Mutex<mpsc::Receiver<Vec<u8>>>,
}

/// The two kinds of messages in the pipe. Each keeps its own order.
#[derive(Clone, Copy)]
enum Lane {
    Files,
    Wal,
}

/// The end of one of the two threads.
enum Ended<T> {
    Work(Result<T, Fault>),
    Pipe,
}

/// Like [`converse`], for the agent that reads. The end of the pipe is the end of its task.
pub(super) fn converse_as_source(
    daemon: &Daemon,
    work: impl FnOnce(&Daemon, &Arc<Peer>) -> Result<(), Fault> + Send + 'static,
) -> Result<(), Fault> {
    let ended = converse(daemon, move |daemon, peer| {
        // Only the other node reports, so its agent must fail with the real cause.
        work(daemon, peer).inspect_err(|fault| peer.send_last(Sender::failure(fault)))
    });
    match ended {
        Err(fault) if fault == closed() => Ok(()),
        ended => ended,
    }
}

/// Opens the pipe and performs `work`. Fails with [`closed`] if the pipe ends first.
pub(super) fn converse<T: Send + 'static>(
    daemon: &Daemon,
    work: impl FnOnce(&Daemon, &Arc<Peer>) -> Result<T, Fault> + Send + 'static,
) -> Result<T, Fault> {
    let connection = daemon.connect()?;
    connection.send(&Request::Pipe, &[])?;
    let stream = connection.into_stream();
    let outgoing = stream.try_clone().map_err(|error| defect(&error.to_string()))?;
    let (queue, incoming) = mpsc::sync_channel(QUEUED_MAX);
    let (wal_queue, incoming_wal) = mpsc::sync_channel(QUEUED_MAX);
    let peer = Arc::new(Peer {
        outgoing: Mutex::new(outgoing),
        turn: Mutex::new(()),
        sending: Mutex::new(()),
        incoming: Mutex::new(incoming),
        n_earlier_wal_messages: AtomicU64::new(0),
        incoming_wal: Mutex::new(incoming_wal),
    });
    let daemon = daemon.clone();
    let (report, ends) = mpsc::channel();
    start("refresh", report.clone(), move || Ended::Work(work(&daemon, &peer)))?;
    start("pipe", report, move || {
        let mut n_wal_messages = 0;
        // The pipe stays open after the work, so that the daemon gets the result before its end.
        while let Some((lane, message)) = read_message(&stream) {
            match lane {
                Lane::Files => drop(queue.send((n_wal_messages, message))),
                Lane::Wal => {
                    n_wal_messages += 1;
                    drop(wal_queue.send(message));
                }
            }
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

fn start<T: Send + 'static>(
    name: &'static str,
    report: mpsc::Sender<Ended<T>>,
    run: impl FnOnce() -> Ended<T> + Send + 'static,
) -> Result<(), Fault> {
    start_thread(name, move || {
        let ended = jaco_kit::task::catch(run);
        // The task may have ended already.
        let _ = report.send(ended.unwrap_or_else(|panic| Ended::Work(Err(defect(&panic)))));
    })
}

fn read_message(mut stream: &UnixStream) -> Option<(Lane, Vec<u8>)> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let head = u32::from_le_bytes(length);
    let lane = if head & WAL_BIT == 0 { Lane::Files } else { Lane::Wal };
    let length = (head & !WAL_BIT) as usize;
    if length > MESSAGE_BYTES_MAX {
        // The work fails on an empty message, as on any other that is not valid.
        return Some((Lane::Files, Vec::new()));
    }
    let mut message = vec![0; length];
    stream.read_exact(&mut message).ok()?;
    Some((lane, message))
}

impl Peer {
    /// Waits for the next message.
    pub(super) fn receive(&self) -> Result<Vec<u8>, Fault> {
        let (n_wal_messages, message) = locked(&self.incoming).recv().map_err(|_| closed())?;
        self.n_earlier_wal_messages.store(n_wal_messages, Ordering::Relaxed);
        Ok(message)
    }

    /// Returns the number of WAL messages before the last result of [`Peer::receive`].
    pub(super) fn n_earlier_wal_messages(&self) -> u64 {
        self.n_earlier_wal_messages.load(Ordering::Relaxed)
    }

    /// Waits for the next WAL message.
    pub(super) fn receive_wal(&self) -> Result<Vec<u8>, Fault> {
        locked(&self.incoming_wal).recv().map_err(|_| closed())
    }

    /// Sends a WAL message, of at most [`MESSAGE_BYTES_MAX`] bytes.
    pub(super) fn send_wal(&self, message: &[u8]) -> Result<(), Fault> {
        let _turn = locked(&self.turn);
        self.write(WAL_BIT, message)
    }

    fn write(&self, lane_bit: u32, message: &[u8]) -> Result<(), Fault> {
        let head = (message.len() as u32 | lane_bit).to_le_bytes();
        let mut stream = locked(&self.outgoing);
        stream.write_all(&head).and_then(|()| stream.write_all(message)).map_err(|_| closed())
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
        let _sending = locked(&self.sending);
        // This waits until a WAL message has gone first.
        drop(locked(&self.turn));
        self.write(0, &message)
    }
}

/// Returns the fault for the end of the pipe.
pub(super) fn closed() -> Fault {
    Fault::new(ErrorCode::NodeUnreachable, "the connection between the two nodes has closed")
}
