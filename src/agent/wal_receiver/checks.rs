//! Asks the server for its run, the end of its WAL, and its settings.

use super::server::Server;
use super::session::Session;
use super::{CHECK_INTERVAL, WalReceiver, overrides, send, send_obstacle, volatility};
use crate::backend::locked;
use crate::daemon::Connection;
use jaco_kit::Stopwatch;
use jaco_model::entity::Volatility;
use jaco_postgres::files::RUN_FLAG;
use jaco_wal::protocol::{SessionKind, malformed, parse_position, parse_size};
use jaco_wal::sync_setting::STANDBY_NAMES;
use jaco_wire::agent::{ServerCheck, ServerRun, WalReceiverNews, WalReceiverObstacle};
use std::fs::{self, File};
use std::io;
use std::sync::Arc;
use std::thread::park_timeout;
use std::time::Duration;

/// The time until the next login after a refusal, each of which the server logs.
const REFUSED_RETRY: Duration = Duration::from_mins(1);
/// The most characters of a user's setting that are reported.
const SETTING_CHARS_MAX: usize = 200;

/// Sends checks until the daemon closes the connection.
pub(super) fn watch(
    wal_receiver: &Arc<WalReceiver>,
    daemon: &Connection,
) -> Result<(), WalReceiverObstacle> {
    while daemon.is_open() {
        let Err(mut obstacle) = watch_in_one_session(wal_receiver, daemon);
        // The end of a server can fail any call, and is no reason to leave sync.
        if wal_receiver.server.is_stopping() || !wal_receiver.server.is_alive() {
            obstacle = WalReceiverObstacle::NotReady;
        }
        let is_refused = matches!(obstacle, WalReceiverObstacle::Refused { .. });
        let retry = if is_refused { REFUSED_RETRY } else { CHECK_INTERVAL };
        let since_failure = Stopwatch::start();
        while daemon.is_open() && since_failure.elapsed() < retry {
            mend_setting(wal_receiver);
            send_obstacle(daemon, obstacle.clone());
            park_timeout(CHECK_INTERVAL);
        }
    }
    Ok(())
}

fn watch_in_one_session(
    wal_receiver: &Arc<WalReceiver>,
    daemon: &Connection,
) -> Result<!, WalReceiverObstacle> {
    let is_wanted = || daemon.is_open();
    let mut session = Session::open(&wal_receiver.server, SessionKind::Checks, &is_wanted)?;
    let mut last_inspection: Option<Stopwatch> = None;
    let mut last_search: Option<Stopwatch> = None;
    loop {
        mend_setting(wal_receiver);
        if wal_receiver.setting.is_some() {
            // Without the flag, the copy only diverges after a promotion.
            let _ = create_run_flag(&wal_receiver.server);
            if last_inspection
                .as_ref()
                .is_none_or(|inspection| inspection.elapsed() >= overrides::INSPECTION_INTERVAL)
            {
                overrides::begin_inspection(wal_receiver);
                last_inspection = Some(Stopwatch::start());
            }
            if last_search.is_none_or(|search| search.elapsed() >= volatility::SEARCH_INTERVAL) {
                *locked(&wal_receiver.volatile_objects) = volatility::search(&wal_receiver.server);
                last_search = Some(Stopwatch::start());
            }
        }
        send(daemon, WalReceiverNews::Checked(check(wal_receiver, &mut session)?), &[])?;
        park_timeout(CHECK_INTERVAL);
    }
}

fn mend_setting(wal_receiver: &WalReceiver) {
    if let Some(setting) = &wal_receiver.setting {
        // A file that cannot be written does not hinder the stream. A proof reports it.
        let _ = setting.mend();
    }
}

/// Fails if it exists. The recovery from the crash of a backend removes it too, so each check tries.
fn create_run_flag(server: &Server) -> io::Result<()> {
    let flag = server.in_data(RUN_FLAG);
    fs::create_dir(&flag)?;
    File::open(flag.join(".."))?.sync_all()
}

pub(super) fn check(
    wal_receiver: &WalReceiver,
    session: &mut Session<'_>,
) -> Result<ServerCheck, WalReceiverObstacle> {
    // The LSN is read first, so a check that is past a proof has the settings after it.
    let (run, written) = identify(&wal_receiver.server, session)?;
    let names = session.show("synchronous_standby_names")?;
    let level = session.show("synchronous_commit")?;
    let is_written = match &wal_receiver.setting {
        Some(setting) => setting.is_written()?,
        None => false,
    };
    let mut volatility = locked(&wal_receiver.volatile_objects).clone();
    if session.show("fsync")? == "off" {
        volatility.push(Volatility::FsyncOff);
    }
    Ok(ServerCheck {
        volatility,
        run,
        directory: wal_receiver.server.directory.display().to_string(),
        written,
        free_bytes: wal_receiver.server.free_bytes()?,
        has_setting: is_written && names == STANDBY_NAMES,
        conflict: conflict(&names, &level).or_else(|| locked(&wal_receiver.found_override).clone()),
    })
}

/// Returns the run and the end of the WAL, through a session for replication.
pub(super) fn identify(
    server: &Server,
    session: &mut Session<'_>,
) -> Result<(ServerRun, u64), WalReceiverObstacle> {
    let [system, timeline, written, _database] = session.row("IDENTIFY_SYSTEM")?;
    let run = ServerRun {
        id: server.run_id()?,
        system: system.parse().map_err(|_| malformed())?,
        timeline: timeline.parse().map_err(|_| malformed())?,
        page_bytes: parse_size(&session.show("wal_block_size")?)?,
        segment_bytes: parse_size(&session.show("wal_segment_size")?)?,
        version: server.version()?,
    };
    Ok((run, parse_position(&written)?))
}

pub(super) fn require_run(server: &Server, run: ServerRun) -> Result<(), WalReceiverObstacle> {
    if server.run_id()? != run.id {
        return Err(WalReceiverObstacle::NewRun);
    }
    Ok(())
}

fn conflict(names: &str, level: &str) -> Option<WalReceiverObstacle> {
    if !names.is_empty() && names != STANDBY_NAMES {
        return Some(own_setting("synchronous_standby_names", names));
    }
    if matches!(level, "off" | "local") {
        return Some(own_setting("synchronous_commit", level));
    }
    None
}

pub(super) fn own_setting(name: &str, value: &str) -> WalReceiverObstacle {
    let [name, value] = [name, value].map(|text| {
        let printable = text.chars().filter(|character| !character.is_control());
        printable.take(SETTING_CHARS_MAX).collect()
    });
    WalReceiverObstacle::OwnSetting { name, value }
}
