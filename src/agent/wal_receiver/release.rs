//! Turns synchronous replication off, and lets all waiting commits return.
//!
//! Commits wait until the checkpointer has reloaded the settings, which it puts off during a fast or
//! late checkpoint. A WAL sender that has reloaded them earlier releases no commit. So the
//! checkpointer is reloaded first, and the WAL receiver acknowledges all WAL until that process has
//! read the file and is idle.

use super::checks::identify;
use super::server::{Server, is_busy};
use super::session::{IsWanted, Session};
use super::{WalReceiver, cancelled};
use crate::backend::locked;
use jaco_kit::Stopwatch;
use jaco_wal::protocol::{ServerMessage, SessionKind, acknowledgement};
use jaco_wire::agent::WalReceiverObstacle;
use std::sync::atomic::Ordering::SeqCst;
use std::thread::park_timeout;
use std::time::Duration;

/// The time in which an idle checkpointer reads the file.
const READ_TIME: Duration = Duration::from_millis(10);
/// Ends the wait on a file system that records no reads.
const CHECKPOINTER_TIMEOUT: Duration = Duration::from_mins(5);

pub(super) fn release(wal_receiver: &WalReceiver) -> Result<(), WalReceiverObstacle> {
    let _turn = locked(&wal_receiver.turn);
    let setting = wal_receiver.setting()?;
    let is_overtaken = || wal_receiver.shall_commits_wait.load(SeqCst);
    if is_overtaken() {
        return Err(cancelled());
    }
    if !setting.may_be_in_force()? {
        return Ok(());
    }
    setting.lift()?;
    let mended = setting.mend();
    if let Some(checkpointer) = wal_receiver.server.reload_checkpointer() {
        park_timeout(READ_TIME);
        let began = Stopwatch::start();
        // The reader may also be a session that has been idle since an earlier reload.
        let is_behind = || setting.is_unread() || is_busy(checkpointer);
        let is_needed = || is_behind() && !is_overtaken() && began.elapsed() < CHECKPOINTER_TIMEOUT;
        if is_needed() {
            // Without a login, commits go on as soon as the checkpointer does.
            let _ = acknowledge_all(&wal_receiver.server, &is_needed);
        }
    }
    if is_overtaken() {
        return Err(cancelled());
    }
    wal_receiver.server.reload()?;
    mended?;
    setting.remove()
}

/// Uses a stream of its own, because that of the standby may stand still or be absent.
fn acknowledge_all(server: &Server, is_needed: IsWanted<'_>) -> Result<(), WalReceiverObstacle> {
    let mut session = Session::open(server, SessionKind::Stream, is_needed)?;
    let (_, mut written) = identify(server, &mut session)?;
    session.start_stream(None, written)?;
    loop {
        session.send(&acknowledgement(written))?;
        if let Some(ServerMessage::Wal(chunk, _)) = session.poll()? {
            written = chunk.written;
        }
    }
}
