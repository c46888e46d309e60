//! The cost of the backup before a deploy, and the time that `rollback --restore-data` takes.

pub(super) mod budget;
mod site;

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::with_cluster_of;
use jaco_lab::ensure_tools;
use jaco_lab::ledger::Commit;

use super::standbys::{highest_of, median_of};
use crate::measure::{ms, now, timed};
use crate::{Figure, Goal, Reporter};
use site::{Backup, Site};

pub(super) const METHOD: &str = "\
    A site on one host has 200 MB in PostgreSQL and 1 GB of uploads, and no key of JACO in its \
    compose file. A client commits 20 times a second, and the application adds two files a second. \
    After the first local backup, the application gets another image ten times, in turn with \
    `--no-backup` and without. Each time is that of the whole `apply`, and each of its backups must \
    be stored with all data. A spread is the longest time less the shortest. The pauses are from \
    Docker's events. Three more deploys are each followed by new rows and an upload, and then by \
    `rollback --restore-data`. Its time lasts until the command has returned and a query has found \
    exactly the old rows. Times are medians unless their name says otherwise.";

/// The sizes of the parts `undo` and `undo-budget`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scale {
    postgres_megabytes: u64,
    upload_gigabytes: u64,
    /// The number of timed deploys of each kind.
    deploys: usize,
    undos: usize,
    /// The number of previews in the part `undo-budget`, which has as many deploys.
    previews: usize,
    disk_bytes: u64,
}

impl Scale {
    pub(super) const FULL: Scale = Scale {
        postgres_megabytes: 200,
        upload_gigabytes: 1,
        deploys: 5,
        undos: 3,
        previews: 100,
        disk_bytes: 20_000_000_000,
    };

    pub(super) const QUICK: Scale = Scale {
        postgres_megabytes: 20,
        upload_gigabytes: 0,
        deploys: 2,
        undos: 2,
        previews: 16,
        disk_bytes: 3_200_000_000,
    };
}

pub(super) fn measure(binary: &Path, scale: Scale, reporter: &mut Reporter) -> Result<()> {
    ensure_tools()?;
    with_cluster_of(binary, "bench-undo", 1, 1, |c| {
        let mut site = Site::open(c, scale)?;
        let (first, ()) = timed(|| site.back_up())?;
        reporter.record(&seconds("first local backup", first.as_secs_f64(), Goal::None))?;
        measure_deploys(&mut site, scale, reporter)?;
        measure_undos(&mut site, scale, reporter)
    })
}

fn measure_deploys(site: &mut Site<'_>, scale: Scale, reporter: &mut Reporter) -> Result<()> {
    let mut skipped = Vec::new();
    let mut taken = Vec::new();
    let mut pauses = Vec::new();
    let n_earlier_commits = site.await_commits()?.len();
    for _ in 0..scale.deploys {
        skipped.push(time_deploy(site, Backup::Skipped)?);
        let containers = site.container_ids()?;
        let began_at = now();
        taken.push(time_deploy(site, Backup::Stored)?);
        pauses.extend(site.pauses(&containers, began_at)?);
    }
    let gap = Commit::longest_gap(&site.await_commits()?[n_earlier_commits..]);
    let pause = pauses.into_iter().max().unwrap_or_default();

    let without = median_of(&skipped, Duration::as_secs_f64);
    let with = median_of(&taken, Duration::as_secs_f64);
    [
        Figure { peer: Some(("--no-backup", without)), ..seconds("deploy", with, Goal::None) },
        Figure {
            peer: Some(("--no-backup", spread(&skipped))),
            ..seconds("spread of the deploys", spread(&taken), Goal::None)
        },
        seconds("time that the backup adds", with - without, Goal::AtMost(3.0)),
        Figure::new("longest pause", ms(pause), "ms", Goal::AtMost(500.0)),
        Figure::new("longest time between two commits", ms(gap), "ms", Goal::None),
    ]
    .iter()
    .try_for_each(|figure| reporter.record(figure))
}

fn time_deploy(site: &mut Site<'_>, backup: Backup) -> Result<Duration> {
    let (time, view) = timed(|| site.deploy(backup))?;
    ensure!(backup.is_outcome(&view), "the backup should be {backup:?}, but is {view}");
    eprintln!("a deploy took {time:.1?}; its backup is {backup:?}");
    Ok(time)
}

fn measure_undos(site: &mut Site<'_>, scale: Scale, reporter: &mut Reporter) -> Result<()> {
    let mut times = Vec::new();
    for _ in 0..scale.undos {
        time_deploy(site, Backup::Stored)?;
        let time = site.write_and_undo()?;
        eprintln!("an undo took {time:.1?}");
        times.push(time);
    }
    let median = median_of(&times, Duration::as_secs_f64);
    let longest = highest_of(&times, Duration::as_secs_f64);
    reporter.record(&seconds("undo until the old rows are served", median, Goal::AtMost(20.0)))?;
    reporter.record(&seconds("longest undo", longest, Goal::None))
}

fn seconds(name: &'static str, value: f64, goal: Goal) -> Figure {
    Figure::new(name, value, "s", goal)
}

/// Returns the longest time less the shortest, in seconds.
fn spread(times: &[Duration]) -> f64 {
    let shortest = times.iter().min().copied().unwrap_or_default();
    highest_of(times, Duration::as_secs_f64) - shortest.as_secs_f64()
}
