//! Crash test for a cluster: SIGKILLs one, two or all daemons while clients write through all.
//!
//! Each round kills daemons under load, restarts them, and verifies every write. Two unchanged
//! deployments run on all nodes. One waits for lost nodes and must not be touched. The other may
//! fail over, but only from a node that was away for long enough.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jaco_lab::{until, until_true};
use serde_json::{Value, json};

use crate::Cluster;
use crate::cluster::absence::with_absences;
use crate::cluster::api_writers::with_writers;
use crate::cluster::kill_node::Bounds;
use crate::cluster::node::Node;
use crate::deploy::container::Container;
use crate::deploy::stack::{probe, resident};
use crate::pause::pause;
use crate::random::Random;

/// Number of concurrent writers.
const USERS: u64 = 3;

/// Maximum kills per round.
const KILLS_MAX: u64 = 6;

/// Maximum time between two kills.
const LIFE_MS_MAX: u64 = 2_500;
/// Maximum time before a killed daemon is restarted.
const DOWN_MS_MAX: u64 = 1_500;

/// Writes continue for this long after the last kill of a round.
const AFTER: Duration = Duration::from_millis(1_500);

/// Timeout for all members to list the same deployments.
const EQUAL_LIMIT: Duration = Duration::from_secs(30);

/// The deployment that never changes.
const STEADY: &str = "steady";

/// The deployment whose replicas fail over.
const MOVABLE: &str = "movable";

/// Three failed probes and 1.5 s of suspicion take longer, so a shorter absence loses no node.
const TOLERATED_ABSENCE: Duration = Duration::from_secs(2);

/// Statistics of a successful cluster crash test.
#[derive(Debug, Clone, Default)]
pub struct ClusterKillReport {
    pub seed: u64,
    pub members: usize,
    /// Kill events, each hitting one or more daemons.
    pub kills: u32,
    /// Kill events that hit all daemons.
    pub kills_of_all: u32,
    /// Daemons that were killed.
    pub daemons: u32,
    /// Leaders that were killed.
    pub leaders: u32,
    pub rounds: u32,
    /// Acknowledged writes, each found exactly once.
    pub acknowledged: usize,
    /// Writes with an unknown outcome.
    pub unknown: usize,
    /// Longest time until all members had the same leader and applied index, in seconds.
    pub slowest: f64,
    pub seconds: f64,
}

impl ClusterKillReport {
    #[must_use]
    pub fn json(&self) -> Value {
        let tenths = |seconds: f64| (seconds * 10.0).round() / 10.0;
        json!({
            "seed": self.seed,
            "members": self.members,
            "kills": self.kills,
            "kills_of_all_at_once": self.kills_of_all,
            "daemons_killed": self.daemons,
            "leaders_killed": self.leaders,
            "rounds": self.rounds,
            "writes_acknowledged": self.acknowledged,
            "writes_unknown": self.unknown,
            "acknowledged_writes_lost": 0,
            "writes_doubled": 0,
            "containers_touched": 0,
            "slowest_recovery_seconds": tenths(self.slowest),
            "seconds": tenths(self.seconds),
        })
    }
}

/// Runs the crash test on a healthy, empty cluster. Calls `on_round` after each round.
///
/// # Errors
/// Returns the first violated invariant, with the seed.
pub fn run_cluster_kills(
    cluster: &mut Cluster,
    bounds: Bounds,
    on_round: impl FnMut(&ClusterKillReport),
) -> Result<ClusterKillReport> {
    let seed = bounds.seed;
    run(cluster, bounds, on_round).with_context(|| format!("cluster crash test with seed {seed}"))
}

#[expect(clippy::disallowed_methods, reason = "the test is bounded in real time")]
fn run(
    cluster: &mut Cluster,
    bounds: Bounds,
    mut on_round: impl FnMut(&ClusterKillReport),
) -> Result<ClusterKillReport> {
    let start = Instant::now();
    let members: Vec<usize> = (0..cluster.nodes().len()).collect();
    let replicas = json!({ "deploy": { "replicas": members.len() } });
    for (name, web) in [(STEADY, resident(replicas.clone())), (MOVABLE, probe(replicas))] {
        cluster.node(0).deploy(name, json!({ "services": { "web": web } }))?;
    }
    let untouched = started(cluster)?;
    let mut random = Random::new(bounds.seed);
    let mut report = ClusterKillReport {
        seed: bounds.seed,
        members: members.len(),
        ..ClusterKillReport::default()
    };
    while report.kills < bounds.kills && start.elapsed() < bounds.length {
        report.rounds += 1;
        let kills = (bounds.kills - report.kills).min(at_most(&mut random, KILLS_MAX));
        let seed = bounds.seed.wrapping_mul(1 << 20).wrapping_add(report.rounds.into());
        let sockets = cluster.sockets();
        let movable = settled(cluster)?;
        let (writes, absences) = with_absences(&sockets, || {
            let (writes, ()) = with_writers(&sockets, USERS, seed, || {
                (0..kills).try_for_each(|_| kill(cluster, &mut random, &mut report))?;
                members.iter().try_for_each(|node| cluster.node_mut(*node).start_if_stopped())?;
                pause(AFTER);
                Ok(())
            })?;
            let recovery_start = Instant::now();
            // Do not wait for `healthy`: a flapping member takes minutes to become ready again.
            cluster.caught_up(&members)?;
            report.slowest = report.slowest.max((recovery_start.elapsed() + AFTER).as_secs_f64());
            Ok(writes)
        })?;
        check_failovers(&movable, &settled(cluster)?, &absences)?;
        wait_until_equal(cluster)?;
        let verifier = pick(&mut random, members.len());
        writes.verify(cluster, verifier)?;
        report.acknowledged += writes.acknowledged();
        report.unknown += writes.unknown();
        ensure!(
            started(cluster)? == untouched,
            "containers were touched in round {}",
            report.rounds
        );
        report.seconds = start.elapsed().as_secs_f64();
        on_round(&report);
    }
    Ok(report)
}

/// Kills one, two or all daemons. They restart after a delay, or at a later kill.
fn kill(cluster: &mut Cluster, random: &mut Random, report: &mut ClusterKillReport) -> Result<()> {
    pause(Duration::from_millis(random.below(LIFE_MS_MAX)));
    let count = cluster.nodes().len();
    let victims: BTreeSet<usize> = match random.below(10) {
        0 => (0..count).collect(),
        1 => [pick(random, count), pick(random, count)].into(),
        2 | 3 => cluster.agreed_leader(&(0..count).collect::<Vec<_>>()).into_iter().collect(),
        _ => [pick(random, count)].into(),
    };
    // There is no agreed leader while a daemon is down; pick a random victim instead.
    let victims = if victims.is_empty() { [pick(random, count)].into() } else { victims };
    for node in &victims {
        cluster.node_mut(*node).start_if_stopped()?;
    }
    report.leaders += u32::from(victims.iter().any(|node| leads(cluster, *node)));
    for node in &victims {
        cluster.node_mut(*node).daemon().kill()?;
        report.daemons += 1;
    }
    report.kills += 1;
    report.kills_of_all += u32::from(victims.len() == count);
    // One time in three, leave the victims down so that outages overlap.
    if random.below(3) > 0 {
        pause(Duration::from_millis(random.below(DOWN_MS_MAX)));
        victims.iter().try_for_each(|node| cluster.node_mut(*node).start_if_stopped())?;
    }
    Ok(())
}

fn leads(cluster: &Cluster, node: usize) -> bool {
    let node = cluster.node(node);
    node.view().is_ok_and(|view| view["leader"] == node.name())
}

/// Returns a number in `1..=most`.
fn at_most(random: &mut Random, most: u64) -> u32 {
    u32::try_from(random.below(most) + 1).unwrap_or(1)
}

fn pick(random: &mut Random, count: usize) -> usize {
    usize::try_from(random.below(u64::try_from(count).unwrap_or(1))).unwrap_or_default()
}

/// Waits until all members list the same deployments.
fn wait_until_equal(cluster: &Cluster) -> Result<()> {
    let show = |node: &Node| node.api().get("/v1/deployments");
    until_true("members that show the same", EQUAL_LIMIT, || {
        let shown = cluster.nodes().iter().map(show).collect::<Result<Vec<_>>>()?;
        Ok(shown.iter().all(|one| *one == shown[0]))
    })
}

/// Returns the containers and start times of the unchanged deployment.
fn started(cluster: &Cluster) -> Result<Vec<(usize, Container, Value)>> {
    let containers = cluster.start_times(STEADY)?;
    ensure!(containers.len() == cluster.nodes().len(), "steady: {containers:#?}");
    Ok(containers)
}

/// Returns the containers of the movable deployment, once no failover is under way.
fn settled(cluster: &Cluster) -> Result<Vec<(usize, Container, Value)>> {
    cluster.node(0).ok(&["wait", MOVABLE])?;
    until("the end of all failovers", EQUAL_LIMIT, || {
        // A container may go between the list and its inspection.
        let containers = cluster.start_times(MOVABLE).unwrap_or_default();
        let all_run = containers.iter().all(|(_, container, _)| container.state == "running");
        Ok((all_run && containers.len() == cluster.nodes().len()).then_some(containers))
    })
}

/// Fails if a container has left a node that was never away for long.
fn check_failovers(
    before: &[(usize, Container, Value)],
    after: &[(usize, Container, Value)],
    absences: &[Duration],
) -> Result<()> {
    for (node, container, _) in before.iter().filter(|started| !after.contains(started)) {
        let absence = absences[*node];
        ensure!(
            absence > TOLERATED_ABSENCE,
            "{} has left node {node}, which was away for only {absence:?}",
            container.replica
        );
    }
    Ok(())
}
