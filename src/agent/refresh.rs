//! The agents of a refresh (ADR 0069). `jaco_refresh` decides, and gets its disks and its pipe here.
//!
//! This file has the two agents of a move. `source_agent` and `standby_agent` have those of a standby.

mod copies;
mod directories;
mod entries;
mod fingerprint;
mod histories;
mod peer;
mod source_agent;
mod spool;
mod standby_agent;
mod tar;
mod timeline;
mod wal;
mod wal_store;
mod work;

pub(crate) use fingerprint::fingerprint;
pub(crate) use source_agent::feed;
pub(crate) use standby_agent::{clone_standby, maintain, settle};
pub(crate) use timeline::request_timeline_after;
pub(crate) use wal::Replica;
pub(crate) use wal_store::store_wal;

use crate::daemon::Daemon;
use crate::entry::defect;
use crate::{auto_conf, change, room};
use copies::Copies;
use directories::Directories;
use histories::Histories;
use jaco_kit::{Branch, Entropy, Stopwatch};
use jaco_model::{ByteSize, ErrorCode, Fault, Millis, WallMs};
use jaco_postgres::files::AUTO_SETTINGS;
use jaco_refresh::{Change, Demand, Destination, Files, History, Passed, Pipe, Receiver, Sender};
use jaco_standby::StoredWal;
use jaco_wire::agent::{Answer, PassKind, PassResult, ReceiveTask, Request, SendTask};
use peer::Peer;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::time::Duration;
use wal::WalDirectories;
use work::WorkDirectory;

/// The shortest time between two reports of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// Answers the receiver until the pipe closes.
pub(crate) fn send(daemon: &Daemon, task: SendTask) -> Result<(), Fault> {
    peer::converse_as_source(daemon, move |daemon, peer| answer(daemon, peer, &task))
}

fn answer(daemon: &Daemon, peer: &Peer, task: &SendTask) -> Result<(), Fault> {
    // A move also takes the files that a standby omits.
    let source = Directories::of_source(&task.places, &[])?;
    let mut sender = Sender::default();
    let mut time = WallMs::default();
    loop {
        match sender.receive(&peer.receive()?)? {
            Some(Demand::List(kind)) => {
                if kind == PassKind::Point
                    && let (Answer::Time(paused_at), _) = daemon.call(&Request::Pause, &[])?
                {
                    time = paused_at;
                }
                sender.list(kind, &source)?;
            }
            Some(Demand::Send(kind)) => {
                let end = sender.send(&source, peer)?;
                if kind == PassKind::Point {
                    daemon.call(&Request::Resume, &[])?;
                    seal(&sender, task, time, peer)?;
                }
                peer.send(end)?;
            }
            None => {}
        }
    }
}

/// Hands the histories of the parts to their copies, if the group wants a standby.
fn seal(sender: &Sender, task: &SendTask, time: WallMs, peer: &Peer) -> Result<(), Fault> {
    if task.histories.is_empty() {
        return Ok(());
    }
    let mut files = Histories::of_source(&task.places, &task.histories)?;
    peer.send(sender.seal(time, &mut files, u64::from_le_bytes(random()?))?)
}

/// Performs the passes that the daemon asks for.
pub(crate) fn receive(daemon: &Daemon, task: ReceiveTask) -> Result<(), Fault> {
    peer::converse(daemon, move |daemon, peer| {
        let work = WorkDirectory::lock(&task.work)?;
        change::run(&task.marks)?;
        let mut copies = Copies::open(&task.places, task.id_shifts, work)?;
        let mut receiver = if task.is_standby {
            Receiver::open_standby(&mut copies, random()?)?
        } else {
            Receiver::open(&mut copies, random()?)?
        };
        if let Some(ledger) = receiver.ledger() {
            let wal = StoredWal::open(&mut WalDirectories::open(&task.work)?)?;
            receiver.require(&wal.histories(ledger));
        }
        while let (Answer::Pass(kind), _) = daemon.call(&Request::NextPass, &[])? {
            let result = pass(kind, &mut receiver, &mut copies, daemon, peer)?;
            if kind == PassKind::Point {
                lift_sync_setting(&receiver, &mut copies)?;
            }
            if let Some(seal) = receiver.seal()
                && !task.histories.is_empty()
            {
                let mut files = Histories::of_copies(&task.places, &task.histories)?;
                History::adopt(&mut files, &seal.histories)?;
            }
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

/// Keeps a moved PostgreSQL from waiting for the standby that it had.
fn lift_sync_setting(receiver: &Receiver, copies: &mut Copies) -> Result<(), Fault> {
    for path in receiver.entries_named(AUTO_SETTINGS) {
        let mut bytes = vec![0; auto_conf::BYTES_MAX as usize + 1];
        let length = copies.open(&path)?.map_or(Ok(0), |file| file.read(0, &mut bytes))?;
        if let Some(cleaned) = auto_conf::cleaned_in_place(&bytes[..length]) {
            copies.apply(&path, &Change::Write { offset: 0, bytes: &cleaned })?;
            copies.sync()?;
        }
    }
    Ok(())
}

fn start_thread(name: &'static str, run: impl FnOnce() + Send + 'static) -> Result<(), Fault> {
    let started = jaco_kit::task::thread(Branch::Root, name, run);
    started.map(drop).map_err(|error| defect(&format!("it cannot start a thread: {error}")))
}

fn random<const LENGTH: usize>() -> Result<[u8; LENGTH], Fault> {
    Entropy.bytes().map_err(|error| Fault::new(ErrorCode::Internal, error.to_string()))
}

/// Returns the fault for an error of `verb` on a copy or a work file, which `shown` names.
fn unwritable(verb: &str, shown: &str, error: impl Into<io::Error>) -> Fault {
    let error = error.into();
    let message = format!("cannot {verb} {shown} on the receiving node: {error}");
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
        "{shown} needs {bytes} more on the receiving node, whose disk is 90 % full after {room}"
    )))
}

fn no_space(message: String) -> Fault {
    Fault::new(ErrorCode::NoSpace, message)
        .on_receiving_node()
        .with("hint", "make room on the new node, or choose another node with `--to`")
}
