//! The session in which a base backup is read. The server ends the backup with it.

use super::checks::require_run;
use super::session::{Session, new_slot_name};
use super::{CHECK_INTERVAL, WalReceiver, cancelled, send};
use crate::daemon::Connection;
use jaco_kit::Stopwatch;
use jaco_postgres::version::backup_calls;
use jaco_wal::protocol::parse_position;
use jaco_wire::agent::{
    BackupEnd, ServerRun, WalReceiverNews, WalReceiverObstacle, WalReceiverOrder,
};

/// A statement that drops, renames or copies a database takes such a lock on it, and then waits for the
/// other sessions in it to end.
const IS_DATABASE_WANTED: &str = "\
    SELECT EXISTS (SELECT FROM pg_locks, pg_database \
        WHERE datname = current_database() AND classid = 'pg_database'::regclass \
            AND objid = pg_database.oid AND mode IN ('AccessExclusiveLock', 'ShareLock'))";

pub(super) fn serve(
    wal_receiver: &WalReceiver,
    daemon: &Connection,
    run: ServerRun,
) -> Result<(), WalReceiverObstacle> {
    require_run(&wal_receiver.server, run)?;
    let is_wanted = || daemon.is_open();
    let mut session = Session::open_sql(&wal_receiver.server, &is_wanted)?;
    // The WAL receiver of a backup has no stream whose slot would keep the WAL.
    if wal_receiver.setting.is_none() {
        let slot = new_slot_name();
        session.row::<1>(&format!(
            "SELECT pg_create_physical_replication_slot('{slot}', true, true)"
        ))?;
    }
    let (start_call, stop_call) = backup_calls(run.version);
    let [start] = session.row(&format!("SELECT {start_call}"))?;
    send(daemon, WalReceiverNews::BackupBegun(parse_position(&start)?), &[])?;

    let kept = keep_until_order(wal_receiver, daemon, session);
    let Ok((WalReceiverOrder::EndBackup, _)) = daemon.receive() else { return Err(cancelled()) };
    let mut session = kept?;
    let [end, label] = session.row(&format!("SELECT lsn, labelfile FROM {stop_call}"))?;
    require_run(&wal_receiver.server, run)?;
    let ended = BackupEnd { end: parse_position(&end)?, label };
    send(daemon, WalReceiverNews::BackupEnded(ended), &[])?;
    // The slot lasts until the daemon closes the connection.
    keep_until_order(wal_receiver, daemon, session).map(drop)
}

/// Ends the session early if it is in somebody's way: a smart shutdown waits for it, and a statement
/// that needs its database for itself fails after five seconds.
fn keep_until_order<'a>(
    wal_receiver: &WalReceiver,
    daemon: &Connection,
    mut session: Session<'a>,
) -> Result<Session<'a>, WalReceiverObstacle> {
    let mut since_asked = Stopwatch::start();
    while !daemon.has_input() {
        if since_asked.elapsed() >= CHECK_INTERVAL {
            if session.row::<1>(IS_DATABASE_WANTED)? == ["t"] {
                let reason =
                    "a statement such as DROP DATABASE has needed the database of its session";
                return Err(WalReceiverObstacle::Failed(reason.to_owned()));
            }
            since_asked = Stopwatch::start();
        }
        if wal_receiver.server.is_stopping() {
            return Err(WalReceiverObstacle::NotReady);
        }
        session.poll()?;
    }
    Ok(session)
}
