//! `backup.every` for a PostgreSQL with uploads, beside pgBackRest on the same S3 server.

mod earlier;
mod pgbackrest;
mod site;

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use jaco_lab::ledger::{Commit, Database, Ledger};
use jaco_lab::{CpuGroup, Host, Lab, LabOptions, S3Server, ensure_tools};
use jaco_model::WallMs;

use super::standbys::{Scale, highest_of, median_of};
use crate::measure::{now, sleep, timed};
use crate::{Figure, Goal, Reporter};
use pgbackrest::PgBackRest;
use site::Site;

pub(super) const METHOD: &str = "\
    A project with `every: 1m` has a PostgreSQL of 1 GB and uploads. Its repository begins with the \
    snapshots and index files of a week, just before a daily prune. pgBackRest has a second such server, \
    with zstd and `archive_timeout=60`. Both use one SeaweedFS, JACO through a relay that counts. \
    For five backups, each server commits 20 changes of random rows a second. The loss is the highest \
    age that the last backup reaches. JACO's upload includes its trees and indexes, but not the \
    uploaded files. A backup lasts from the creation of its agent to its end, and the figures are \
    medians. A restore to a time fills an empty directory, and lasts until the server takes writes. \
    The idle load is what the key adds to that of the whole machine. Local backups are off.";

const DATABASE: Database = Database::Postgres;

const PEER: &str = "pgBackRest";

/// PostgreSQL's default, in place of the ledger's. More checkpoints would write more WAL.
const MAX_WAL_SIZE: &str = "1GB";

const COMMIT_INTERVAL: Duration = Duration::from_millis(50);

/// The interval of the backups.
const EVERY: Duration = Duration::from_mins(1);

/// The commits that each server has acknowledged.
struct Commits {
    ours: Vec<Commit>,
    theirs: Vec<Commit>,
}

pub(super) fn measure(binary: &Path, scale: Scale, reporter: &mut Reporter) -> Result<()> {
    ensure_tools()?;
    let lab = Lab::up(LabOptions::new("bench-frequent", 1))?;
    DATABASE.import(&lab)?;
    let identity = rcgen::generate_simple_self_signed([lab.address().to_string()])?;
    let (certificate, key) = (identity.cert.pem(), identity.signing_key.serialize_pem());
    let server = S3Server::start_with_tls(lab.address(), &certificate, &key)?;
    let host = lab.hosts().first().context("no host")?;
    on_host(binary, host, &server, scale, reporter).and(lab.down())
}

fn on_host(
    binary: &Path,
    host: &Host,
    server: &S3Server,
    scale: Scale,
    reporter: &mut Reporter,
) -> Result<()> {
    let site = Site::start(binary, host, server)?;
    let repository = earlier::make(binary, host, &site.password, scale.earlier_hours)?;
    server.upload(&repository, site::REPOSITORY)?;
    site.ledger()?.fill(scale.postgres_megabytes)?;
    while_idle(&site, scale.rounds.min(3), reporter)?;
    let peer = PgBackRest::start(host, server, scale.postgres_megabytes)?;
    let commits = under_load(&site, &peer, scale.rounds, reporter)?;
    restore(&site, &peer, &commits, reporter)
}

/// Also turns the backups on.
fn while_idle(site: &Site, n_intervals: u32, reporter: &mut Reporter) -> Result<()> {
    site.sync_disk()?;
    let without_key = percent_of_a_core(EVERY)?;
    site.add_backups()?;
    site.await_idle_backup()?;
    // The measurement begins and ends between two backups.
    sleep(EVERY / 4);
    let _earlier = site.relay.take_requests();
    let added = percent_of_a_core(EVERY * n_intervals)? - without_key;
    let requests = site.relay.take_requests();
    let bytes: u64 = requests.iter().map(|request| request.bytes).sum();
    let n_each = requests.len() as f64 / f64::from(n_intervals);
    reporter.record(&Figure::new("idle load", added, "% of a core", Goal::AtMost(1.0)))?;
    reporter.record(&Figure::new("idle upload", bytes as f64, "bytes", Goal::AtMost(0.0)))?;
    reporter.record(&Figure::new("requests of an idle backup", n_each, "requests", Goal::None))
}

fn percent_of_a_core(length: Duration) -> Result<f64> {
    let machine = CpuGroup::create("")?;
    let before = machine.time()?;
    sleep(length);
    Ok(100.0 * machine.time()?.saturating_sub(before).div_duration_f64(length))
}

fn under_load(
    site: &Site,
    peer: &PgBackRest,
    n_backups: u32,
    reporter: &mut Reporter,
) -> Result<Commits> {
    site.await_backup()?;
    let archived_before = peer.archived_bytes()?;
    let our_writer = site.ledger()?.write_every(COMMIT_INTERVAL, "127.0.0.1")?;
    let their_writer = peer.ledger().write_every(COMMIT_INTERVAL, "127.0.0.1")?;
    site.start_uploads()?;
    let began_at = now();
    let rounds = (0..n_backups).map(|_| site.await_backup()).collect::<Result<Vec<_>>>()?;
    let lengths = site.agent_lengths(began_at)?;
    let commits = Commits { ours: our_writer.commits(), theirs: their_writer.commits() };
    drop((our_writer, their_writer));
    let file_bytes = site.stop_uploads()?;
    let archived = peer.archived_bytes()? - archived_before;
    let last = site.await_backup()?;
    let causes = Vec::from_iter(rounds.iter().filter_map(|round| round.full_backup_cause.as_ref()));
    ensure!(causes.is_empty(), "there were full backups: {causes:?}");

    let loss = highest_of(&rounds, |round| round.age_of_previous.as_secs_f64());
    reporter.record(&Figure::new("lost with all hosts", loss, "s", Goal::AtMost(75.0)))?;
    let uploaded: u64 = rounds.iter().chain([&last]).map(|round| round.bytes).sum();
    let per_commit = |bytes: u64, commits: &[Commit]| bytes as f64 / commits.len() as f64;
    let ours = per_commit(uploaded.saturating_sub(file_bytes), &commits.ours);
    let wal = Figure::new("uploaded WAL of a commit", ours, "bytes", Goal::RatioAtMost(1.25));
    reporter
        .record(&Figure { peer: Some((PEER, per_commit(archived, &commits.theirs))), ..wal })?;

    let length = median_of(&lengths, Duration::as_secs_f64);
    let n_requests = median_of(&rounds, |round| round.n_requests as f64);
    let memory = highest_of(&rounds, |round| round.agent_mb);
    for figure in [
        Figure::new("backup", length, "s", Goal::AtMost(3.0)),
        Figure::new("requests of a backup", n_requests, "requests", Goal::AtMost(50.0)),
        Figure::new("agent's memory", memory, "MB", Goal::AtMost(200.0)),
    ] {
        reporter.record(&figure)?;
    }
    Ok(commits)
}

fn restore(
    site: &Site,
    peer: &PgBackRest,
    commits: &Commits,
    reporter: &mut Reporter,
) -> Result<()> {
    let last = commits.ours.last().context("no commits")?;
    let second = (last.acknowledged_at - EVERY / 2).duration_since(UNIX_EPOCH)?.as_secs();
    let time = UNIX_EPOCH + Duration::from_secs(second);
    let text = WallMs(second * 1_000).to_string();

    // The peer comes first, because a full backup follows JACO's restore.
    site.sync_disk()?;
    let (theirs, ledger) = timed(|| peer.restore(&text))?;
    check_time(&ledger, &commits.theirs, time).context(PEER)?;
    site.sync_disk()?;
    let (ours, ledger) = timed(|| site.restore(&text))?;
    check_time(&ledger, &commits.ours, time)?;
    let figure = Figure::new("restore to a time", ours.as_secs_f64(), "s", Goal::RatioAtMost(1.5));
    reporter.record(&Figure { peer: Some((PEER, theirs.as_secs_f64())), ..figure })
}

fn check_time(ledger: &Ledger, commits: &[Commit], time: SystemTime) -> Result<()> {
    let n_missing = ledger.audit()?.check_until(commits, time)?.len();
    let n_later = commits.len() - Commit::before(commits, time).len();
    // One commit may have been made before the time, and acknowledged after it.
    ensure!(n_missing + 1 >= n_later, "{} later commits are there", n_later - n_missing);
    Ok(())
}
