//! The session in which a live point is read. The server ends the backup with it.

use super::checks::require_run;
use super::session::{Session, new_slot_name};
use super::{Tap, cancelled, send};
use crate::daemon::Connection;
use jaco_wal::protocol::parse_position;
use jaco_wire::agent::{BackupEnd, ServerRun, TapNews, TapObstacle, TapOrder};

pub(super) fn serve(tap: &Tap, daemon: &Connection, run: ServerRun) -> Result<(), TapObstacle> {
    require_run(&tap.server, run)?;
    let is_wanted = || daemon.is_open();
    let mut session = Session::open_sql(&tap.server, &is_wanted)?;
    // The tap of a backup has no stream whose slot would keep the log.
    if tap.setting.is_none() {
        let slot = new_slot_name();
        session.row::<1>(&format!(
            "SELECT pg_create_physical_replication_slot('{slot}', true, true)"
        ))?;
    }
    let (start_call, stop_call) = calls(run.version);
    let [start] = session.row(&format!("SELECT {start_call}"))?;
    send(daemon, TapNews::BackupBegun(parse_position(&start)?), &[])?;

    let kept = keep_until_order(tap, daemon, session);
    let Ok((TapOrder::EndBackup, _)) = daemon.receive() else { return Err(cancelled()) };
    let mut session = kept?;
    let [end, label] = session.row(&format!("SELECT lsn, labelfile FROM {stop_call}"))?;
    require_run(&tap.server, run)?;
    let ended = BackupEnd { end: parse_position(&end)?, label };
    send(daemon, TapNews::BackupEnded(ended), &[])?;
    // The slot lasts until the daemon closes the connection.
    keep_until_order(tap, daemon, session).map(drop)
}

/// Ends the session early if the server stops, because a smart shutdown would wait for it.
fn keep_until_order<'a>(
    tap: &Tap,
    daemon: &Connection,
    mut session: Session<'a>,
) -> Result<Session<'a>, TapObstacle> {
    while !daemon.has_input() {
        if tap.server.is_stopping() {
            return Err(TapObstacle::NotReady);
        }
        session.poll()?;
    }
    Ok(session)
}

/// Returns the start and the stop of a backup that is not exclusive, makes its checkpoint at once, and
/// does not wait for the user's archive.
fn calls(version: u32) -> (&'static str, &'static str) {
    if version >= 15 {
        ("pg_backup_start('jaco', true)", "pg_backup_stop(false)")
    } else {
        ("pg_start_backup('jaco', true, false)", "pg_stop_backup(false, false)")
    }
}
