//! The two agents of a refresh (ADR 0069). `jaco_refresh` decides, and gets its disks and its pipe here.

mod copies;
mod directories;
mod entries;
mod peer;
mod work;

use crate::daemon::Daemon;
use crate::{change, room};
use copies::Copies;
use directories::Directories;
use jaco_kit::{Entropy, Stopwatch};
use jaco_model::{ByteSize, ErrorCode, Fault, Millis};
use jaco_refresh::{Demand, Passed, Pipe, Receiver, Sender};
use jaco_wire::agent::{Answer, PassKind, PassResult, ReceiveTask, Request, SendTask};
use peer::Peer;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::time::Duration;
use work::WorkDirectory;

/// The shortest time between two reports of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// Answers the receiver until the pipe closes.
pub(crate) fn send(daemon: &Daemon, task: SendTask) -> Result<(), Fault> {
    let sent = peer::converse(daemon, move |daemon, peer| {
        let answered = answer(daemon, peer, &task);
        // Only the new node reports, so its agent must fail with the real cause.
        if let Err(fault) = &answered {
            peer.send_last(Sender::failure(fault));
        }
        answered
    });
    match sent {
        Err(fault) if fault == peer::closed() => Ok(()),
        sent => sent,
    }
}

fn answer(daemon: &Daemon, peer: &Peer, task: &SendTask) -> Result<(), Fault> {
    let source = Directories::of_source(&task.places)?;
    let mut sender = Sender::default();
    loop {
        match sender.receive(&peer.receive()?)? {
            Some(Demand::List(kind)) => {
                if kind == PassKind::Point {
                    daemon.call(&Request::Pause, &[])?;
                }
                sender.list(kind, &source)?;
            }
            Some(Demand::Send(kind)) => {
                let end = sender.send(&source, peer)?;
                if kind == PassKind::Point {
                    daemon.call(&Request::Resume, &[])?;
                }
                peer.send(end)?;
            }
            None => {}
        }
    }
}

/// Performs the passes that the daemon asks for.
pub(crate) fn receive(daemon: &Daemon, task: ReceiveTask) -> Result<(), Fault> {
    peer::converse(daemon, move |daemon, peer| {
        let work = WorkDirectory::lock(&task.work)?;
        change::run(&task.marks)?;
        let mut copies = Copies::open(&task, work)?;
        let mut receiver = Receiver::open(&mut copies, random()?)?;
        while let (Answer::Pass(kind), _) = daemon.call(&Request::NextPass, &[])? {
            let result = pass(kind, &mut receiver, &mut copies, daemon, peer)?;
            daemon.call(&Request::Passed(result), &[])?;
            // Without the index, the next agents only read more.
            let _ = receiver.store_index(&mut copies);
        }
        Ok(())
    })
}

fn pass(
    kind: PassKind,
    receiver: &mut Receiver,
    copies: &mut Copies,
    daemon: &Daemon,
    peer: &Peer,
) -> Result<PassResult, Fault> {
    let since = Stopwatch::start();
    let mut next_report = Duration::ZERO;
    receiver.begin(kind, copies, peer)?;
    loop {
        if let Some(Passed { size, read, changed }) = receiver.receive(&peer.receive()?, copies)? {
            return Ok(PassResult {
                kind,
                size,
                read,
                changed,
                took: Millis::from(since.elapsed()),
            });
        }
        if let Some(progress) = receiver.progress()
            && since.elapsed() >= next_report
        {
            daemon.call(&Request::Progress(progress), &[])?;
            next_report = since.elapsed() + PROGRESS_INTERVAL;
        }
    }
}

fn random() -> Result<[u8; 32], Fault> {
    Entropy.bytes().map_err(|error| Fault::new(ErrorCode::Internal, error.to_string()))
}

/// Returns the fault for an error of `verb` on a copy or a work file, which `shown` names.
fn unwritable(verb: &str, shown: &str, error: impl Into<io::Error>) -> Fault {
    let error = error.into();
    let message = format!("cannot {verb} {shown} on the new node: {error}");
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => no_space(message),
        // Somebody else has changed the copy, which the next receiver repairs.
        ErrorKind::NotFound | ErrorKind::NotADirectory => Fault::new(ErrorCode::Conflict, message),
        _ => Fault::new(ErrorCode::StorageFailed, message),
    }
}

/// Fails unless the disk of `file`, which `shown` names, has room for `bytes` more.
fn check_room(file: &File, shown: &str, bytes: u64) -> Result<(), Fault> {
    let room =
        room::bytes_left(file).map_err(|error| unwritable("examine the disk of", shown, error))?;
    if bytes <= room {
        return Ok(());
    }
    let bytes = ByteSize(bytes);
    let room = ByteSize(room);
    Err(no_space(format!(
        "{shown} needs {bytes} more on the new node, whose disk is 90 % full after {room}"
    )))
}

fn no_space(message: String) -> Fault {
    Fault::new(ErrorCode::NoSpace, message)
        .with("hint", "make room on the new node, or choose another node with `--to`")
}
