//! Moves of a PostgreSQL under load, beside rsync, stop, rsync, start.

mod cluster;
mod rsync;

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use jaco_lab::ledger::{Commit, Database, Writer};
use jaco_lab::{Lab, LabOptions, ensure_ssh_tools, ensure_tools};

use super::ledgers::Hosts;
use super::memory;
use crate::measure::{median, sleep, timed};
use crate::{Figure, Goal, Reporter};
use cluster::Cluster;
use rsync::Rsync;

const DATABASE: Database = Database::Postgres;

const ROUNDS: usize = 5;

/// The time for which the client commits before a move, so that the server has pages to write.
const WARM_UP: Duration = Duration::from_secs(3);

/// One move, as its client has seen it.
struct Round {
    downtime: Duration,
    whole: Duration,
}

pub(super) fn measure(binary: &Path, reporter: &mut Reporter) -> Result<()> {
    ensure_tools()?;
    ensure_ssh_tools()?;
    let lab = Lab::up(LabOptions::new("bench-moves", 3))?;
    let hosts = Hosts::of(&lab)?;
    hosts.servers[0].serve_ssh(binary)?;
    DATABASE.import(&lab)?;
    let cluster = Cluster::start(binary, lab.hosts(), &hosts)?;
    beside_rsync(cluster, &hosts, reporter).and(lab.down())
}

fn beside_rsync(
    mut cluster: Cluster<'_>,
    hosts: &Hosts<'_>,
    reporter: &mut Reporter,
) -> Result<()> {
    cluster.deploy()?;
    let ours = (0..ROUNDS).map(|_| cluster.move_once()).collect::<Result<Vec<_>>>()?;
    reporter.record(&memory("agent's memory", cluster.agent_mib()))?;
    // An odd number of rounds leaves the data on the second host.
    let [destination, source] = hosts.servers;
    let rsync = Rsync::new(source, cluster.stop()?, destination, hosts.client)?;
    let theirs = (0..ROUNDS).map(|_| rsync.move_once()).collect::<Result<Vec<_>>>()?;
    let mut compare = |name: &'static str, of: fn(&Round) -> Duration| {
        let figure = Figure::new(name, median_seconds(&ours, of), "s", Goal::RatioAtMost(1.5));
        reporter.record(&Figure { peer: Some(("rsync", median_seconds(&theirs, of))), ..figure })
    };
    compare("downtime", |round| round.downtime)?;
    compare("whole move", |round| round.whole)
}

impl Round {
    /// Runs `relocate` under the commits of `writer`. Also returns the acknowledged commits.
    fn of(writer: &Writer, relocate: impl FnOnce() -> Result<()>) -> Result<(Round, Vec<Commit>)> {
        writer.await_more()?;
        sleep(WARM_UP);
        let last_before = writer.commits().len() - 1;
        let (whole, commits) = timed(|| {
            relocate()?;
            writer.await_more()
        })?;
        let downtime = Commit::longest_gap(&commits[last_before..]);
        eprintln!("a move took {whole:.1?}, with a downtime of {downtime:.1?}");
        Ok((Round { downtime, whole }, commits))
    }
}

fn median_seconds(rounds: &[Round], of: fn(&Round) -> Duration) -> f64 {
    median(&mut Vec::from_iter(rounds.iter().map(|round| of(round).as_secs_f64())))
}
