//! All hosts lose their power, and the primary returns without some of the WAL that it had flushed.
//! Its standby is then the only copy with each commit, and that data must stay.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{FileExt, chown};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use jaco_it::Cluster;
use jaco_it::data::bank::{Bank, first_volume};
use jaco_it::data::standbys;
use jaco_it::data::sync::{HOLDER, PRIMARY, THIRD};
use jaco_lab::ledger::Commit;
use jaco_lab::{until, until_true};

use crate::{in_sync, query};

const SEGMENT_BYTES: u64 = 16 << 20;

const POSTGRES_USER: u32 = 999;

/// A place in the WAL.
struct Position {
    segment: PathBuf,
    offset: u64,
}

#[test]
fn a_primary_that_writes_over_its_lost_commits_leaves_its_standby_alone() -> Result<()> {
    in_sync("sync-lost-tail", |c, bank| {
        // The last checkpoint stays, so the server starts, and soon has more WAL than before.
        query(c, bank, "CHECKPOINT")?;
        let position = position_of(c, bank, "pg_current_wal_flush_lsn()")?;
        let acknowledged = cut_power_and_erase(c, bank, &position)?;
        c.bring_back(PRIMARY)?;
        standbys::await_start(c.node(PRIMARY), bank)?;
        // The standby's node returns only once the length of the WAL tells nothing any more.
        let filler = "CREATE TABLE filler AS SELECT generate_series(1, 100000)";
        until("a write", standbys::TIMEOUT, || Ok(query(c, bank, filler).ok()))?;
        c.bring_back(HOLDER)?;
        let copy = standbys::await_copy(c.node(HOLDER), bank, "diverged")?;
        go_on_from(c, bank, &copy["copy"].to_string(), &acknowledged)
    })
}

#[test]
fn a_primary_that_cannot_start_leaves_a_copy_with_each_commit() -> Result<()> {
    in_sync("sync-lost-checkpoint", |c, bank| {
        query(c, bank, "CHECKPOINT")?;
        let position =
            position_of(c, bank, "(SELECT checkpoint_lsn FROM pg_control_checkpoint())")?;
        let acknowledged = cut_power_and_erase(c, bank, &position)?;
        delay_recovery(&first_volume(c.node(PRIMARY)).join("db"))?;
        c.bring_back(PRIMARY)?;
        c.bring_back(HOLDER)?;
        until_true("the end of the first start", standbys::TIMEOUT, || {
            let log = c.node(THIRD).jaco(&["logs", &bank.group()])?.stdout;
            Ok(log.contains("could not locate a valid checkpoint record"))
        })?;
        let copy = standbys::await_copy(c.node(HOLDER), bank, "retired")?;
        go_on_from(c, bank, &copy["copy"].to_string(), &acknowledged)
    })
}

/// Keeps the server running for a while before it finds the damage, as the sync of a large data
/// directory does. It first asks an archive for the WAL, and that is slow to say that it has none.
fn delay_recovery(data_directory: &Path) -> Result<()> {
    let mut settings = File::options().append(true).open(data_directory.join("postgresql.conf"))?;
    writeln!(settings, "restore_command = 'sleep 8; exit 1'")?;
    let signal = data_directory.join("recovery.signal");
    fs::write(&signal, "")?;
    Ok(chown(signal, Some(POSTGRES_USER), Some(POSTGRES_USER))?)
}

fn position_of(c: &Cluster, bank: &Bank, lsn: &str) -> Result<Position> {
    let row = query(c, bank, &format!("SELECT * FROM pg_walfile_name_offset({lsn})"))?;
    let (name, offset) = row.split_once('|').context(row.clone())?;
    let volume = first_volume(c.node(PRIMARY));
    Ok(Position { segment: volume.join("db/pg_wal").join(name), offset: offset.parse()? })
}

/// Zeroes the WAL from `position` on, as a disk does that only claims to flush. Returns the commits
/// until then, and leaves only the third host running.
fn cut_power_and_erase(c: &mut Cluster, bank: &Bank, position: &Position) -> Result<Vec<Commit>> {
    bank.writer().await_more()?;
    let acknowledged = bank.writer().await_more()?;
    // The daemons end first, so that none sees another host go down.
    c.lose_all()?;
    let directory = position.segment.parent().context("a segment has a directory")?;
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_file() && path >= position.segment {
            let from = if path == position.segment { position.offset } else { 0 };
            let zeros = vec![0; usize::try_from(SEGMENT_BYTES - from)?];
            File::options().write(true).open(path)?.write_all_at(&zeros, from)?;
        }
    }
    c.bring_back(THIRD)?;
    Ok(acknowledged)
}

fn go_on_from(c: &Cluster, bank: &Bank, copy: &str, acknowledged: &[Commit]) -> Result<()> {
    let holder = c.node(HOLDER);
    let promote = ["--yes", "promote", &bank.group(), "--copy", copy, "--node", holder.name()];
    c.node(THIRD).ok(&promote)?;
    standbys::await_start(holder, bank)?;
    bank.ledger(holder, "db")?.verify(acknowledged)
}
