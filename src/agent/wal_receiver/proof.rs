//! Turns synchronous replication on, and proves with a test commit that it is in force.
//!
//! Commits wait only once the checkpointer has read `synchronous_standby_names`, which a busy one
//! puts off. `pg_stat_replication` shows a synchronous standby before that, so it is no proof.
//! Instead, the WAL receiver withholds its acknowledgements, commits in one session, and watches from
//! another for the wait event `SyncRep`. Every commit after the flush LSN of that moment waits too.

use super::checks::{check, require_run};
use super::session::Session;
use super::{WalReceiver, overrides, send};
use crate::backend::locked;
use crate::daemon::Connection;
use jaco_kit::Stopwatch;
use jaco_wal::protocol::{self, ServerMessage, SessionKind, malformed, parse_position};
use jaco_wire::agent::{ServerRun, WalReceiverNews, WalReceiverObstacle};
use std::sync::atomic::Ordering::SeqCst;
use std::thread::park_timeout;
use std::time::Duration;

/// Writes WAL and leaves nothing. A commit that has only taken a transaction id does not wait.
const COMMIT: &str = "SELECT lo_unlink(lo_create(0))";

const PROOF_TIMEOUT: Duration = Duration::from_secs(30);
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(100);
/// The longest time for which an attempt holds up the commits of others.
const HOLD_TIMEOUT: Duration = Duration::from_millis(500);
const OBSERVE_INTERVAL: Duration = Duration::from_millis(2);

pub(super) fn prove(
    wal_receiver: &WalReceiver,
    daemon: &Connection,
    run: ServerRun,
) -> Result<(), WalReceiverObstacle> {
    let turn = locked(&wal_receiver.turn);
    let is_wanted = || wal_receiver.shall_commits_wait.load(SeqCst);
    require_run(&wal_receiver.server, run)?;
    let mut observer = Session::open_sql(&wal_receiver.server, &is_wanted)?;
    overrides::inspect(wal_receiver, &mut observer)?;
    let checked = check(
        wal_receiver,
        &mut Session::open(&wal_receiver.server, SessionKind::Checks, &is_wanted)?,
    )?;
    if let Some(conflict) = checked.conflict {
        return Err(conflict);
    }
    let mut committer = Session::open_sql(&wal_receiver.server, &is_wanted)?;
    wal_receiver.setting()?.write()?;
    wal_receiver.server.reload()?;
    let began = Stopwatch::start();
    while daemon.is_open() && began.elapsed() < PROOF_TIMEOUT {
        if let Some(position) = attempt(wal_receiver, &mut committer, &mut observer)? {
            send(daemon, WalReceiverNews::Proved(position), &[])?;
            drop(turn);
            // Otherwise the server would log a lost client.
            return committer.finish().map(drop);
        }
        park_timeout(ATTEMPT_INTERVAL);
    }
    Err(no_commit_waits())
}

/// Returns the end of the WAL while a commit waits, or `None` once the commit has returned.
fn attempt(
    wal_receiver: &WalReceiver,
    committer: &mut Session<'_>,
    observer: &mut Session<'_>,
) -> Result<Option<u64>, WalReceiverObstacle> {
    let [pid] = committer.row("SELECT pg_backend_pid()")?;
    let pid: u32 = pid.parse().map_err(|_| malformed())?;
    let question =
        format!("SELECT wait_event, pg_current_wal_flush_lsn() FROM pg_stat_get_activity({pid})");
    committer.set_poll_timeout(OBSERVE_INTERVAL)?;
    let hold = locked(&wal_receiver.acknowledging);
    let held = Stopwatch::start();
    committer.send(&protocol::query(COMMIT))?;
    while held.elapsed() < HOLD_TIMEOUT {
        if committer.poll()? == Some(ServerMessage::Ready) {
            return Ok(None);
        }
        let [event, written] = observer.row(&question)?;
        if event == "SyncRep" {
            return parse_position(&written).map(Some);
        }
    }
    drop(hold);
    committer.finish()?;
    Ok(None)
}

fn no_commit_waits() -> WalReceiverObstacle {
    let message = "PostgreSQL has not made commits wait; a long checkpoint delays that, and \
                   `synchronous_standby_names` in its command or from `ALTER SYSTEM` prevents it";
    WalReceiverObstacle::Failed(message.to_owned())
}
