//! [`PathJudge`]: the leader's decision about the paths that the state lists as broken (ADR 0089).
//!
//! Tested in `tests/liveness/broken_paths.rs`.

use super::AwakeClock;
use crate::Heartbeat;
use jaco_kit_core::Mono;
use jaco_model::NodeId;
use jaco_model::entity::{BrokenPath, Node, NodeStatus, PathTraffic};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time of failure that makes a path broken. The mesh resets a tunnel before that.
const BROKEN_AFTER: Duration = Duration::from_secs(20);

/// The time of failure within which the other voters would report a node that has died.
const SUSPECTED_WITHIN: Duration = Duration::from_millis(1_500);

/// The time for which a broken path must work without a gap.
const MENDED_AFTER: Duration = Duration::from_secs(30);

/// Each return of a fault doubles [`MENDED_AFTER`], this many times at most.
const DOUBLINGS_MAX: u32 = 4;

/// The earlier faults of a path are forgotten once it has worked for this long.
const FORGET_AFTER: Duration = Duration::from_mins(30);

/// Reports are current for this long.
const REPORT_TTL: Duration = Duration::from_secs(3);

/// The observations of one leader. A new leader keeps the listed paths until it has seen them work.
#[derive(Debug, Default)]
pub struct PathJudge {
    clock: AwakeClock,
    judged_at: Mono,
    reports: BTreeMap<NodeId, Report>,
    histories: BTreeMap<BrokenPath, History>,
}

/// The last heartbeat of a node.
#[derive(Debug)]
struct Report {
    received_at: Mono,
    /// The node is neither starved nor about to stop.
    is_steady: bool,
    failures: BTreeSet<BrokenPath>,
}

#[derive(Debug, Default)]
struct History {
    /// A leaky bucket: the time of failure, less half of the time without.
    failed_for: Duration,
    /// The time for which both ends have reported no failure.
    worked_for: Duration,
    is_failing: bool,
    is_listed: bool,
    n_mended: u32,
}

impl PathJudge {
    /// Records a heartbeat of a peer, or the leader's own.
    pub fn observe(&mut self, now: Mono, node: &NodeId, heartbeat: &Heartbeat) {
        let control = heartbeat.suspects.iter().map(|peer| (peer, PathTraffic::Control));
        let mesh = heartbeat.mesh_failures.iter().map(|peer| (peer, PathTraffic::Mesh));
        let failing = control.chain(mesh).filter(|(peer, _)| *peer != node);
        let report = Report {
            received_at: self.clock.read(now),
            is_steady: !heartbeat.impaired && !heartbeat.pausing && !heartbeat.leaving,
            failures: failing.map(|(peer, traffic)| BrokenPath::new(node, peer, traffic)).collect(),
        };
        self.reports.insert(node.clone(), report);
    }

    /// Returns the paths that the state should list in place of `listed`.
    pub fn broken_paths(
        &mut self,
        now: Mono,
        nodes: &[&Node],
        listed: &BTreeSet<BrokenPath>,
    ) -> BTreeSet<BrokenPath> {
        let now = self.clock.read(now);
        let elapsed = now.since(std::mem::replace(&mut self.judged_at, now));
        self.reports.retain(|_, report| now.since(report.received_at) < REPORT_TTL);
        let failing =
            BTreeSet::from_iter(self.reports.values().flat_map(|report| &report.failures));
        for path in failing.iter().copied().chain(listed) {
            self.histories.entry(path.clone()).or_default();
        }
        let is_up = |id: &NodeId| {
            nodes.iter().any(|node| node.id == *id && node.status != NodeStatus::Down)
        };
        self.histories.retain(|path, history| {
            path.ends.iter().all(is_up) && history.worked_for < FORGET_AFTER
        });
        let steady = nodes.iter().filter(|node| self.is_steady(node, nodes));
        let steady = BTreeSet::from_iter(steady.map(|node| &node.id));
        for (path, history) in &mut self.histories {
            history.set_listed(listed.contains(path));
            history.is_failing =
                failing.contains(path) && path.ends.iter().all(|end| steady.contains(end));
            if history.is_failing {
                history.failed_for = BROKEN_AFTER.min(history.failed_for + elapsed);
                history.worked_for = Duration::ZERO;
                continue;
            }
            // A node stalls or dies before it can report that. Those moments must not add up.
            history.failed_for = history.failed_for.saturating_sub(elapsed / 2);
            if !failing.contains(path) && path.ends.iter().all(|end| self.reports.contains_key(end))
            {
                history.worked_for += elapsed;
            }
        }
        self.conclude()
    }

    /// Returns true if the path failed at the last judgement.
    pub fn is_failing(&self, path: &BrokenPath) -> bool {
        self.histories.get(path).is_some_and(|history| history.is_failing)
    }

    /// Returns true if the leader does not reach the daemon of a node, and each voter that could
    /// succeed it does. That shows long before the path is listed.
    pub fn is_cut_from_leader(&self, node: &NodeId, leader: &NodeId, nodes: &[&Node]) -> bool {
        let path_from = |other| BrokenPath::new(other, node, PathTraffic::Control);
        let history = self.histories.get(&path_from(leader));
        if !history
            .is_some_and(|history| history.is_failing && history.failed_for >= SUSPECTED_WITHIN)
        {
            return false;
        }
        let successors =
            nodes.iter().filter(|voter| voter.voter && voter.id != *leader && voter.id != *node);
        let reports =
            Vec::from_iter(successors.filter_map(|voter| self.reports.get_key_value(&voter.id)));
        !reports.is_empty()
            && reports.into_iter().all(|(voter, report)| {
                report.is_steady && !report.failures.contains(&path_from(voter))
            })
    }

    /// Returns true if the node runs well, so that it is not itself the cause of a failed probe.
    fn is_steady(&self, node: &Node, nodes: &[&Node]) -> bool {
        if node.status != NodeStatus::Ready || node.lacks_firewall() {
            return false;
        }
        if let Some(report) = self.reports.get(&node.id) {
            return report.is_steady;
        }
        // Each voter probes all nodes. No voter suspects a node that has announced a restart to it,
        // so only the probes through the mesh prove that the daemon runs.
        let mut is_suspected = false;
        let mut is_reached = false;
        for voter in nodes.iter().filter(|voter| voter.voter && voter.status == NodeStatus::Ready) {
            if let Some(report) = self.reports.get(&voter.id).filter(|report| report.is_steady) {
                let fails = |traffic| {
                    report.failures.contains(&BrokenPath::new(&voter.id, &node.id, traffic))
                };
                is_suspected |= fails(PathTraffic::Control);
                is_reached |= !fails(PathTraffic::Control) && !fails(PathTraffic::Mesh);
            }
        }
        is_suspected && is_reached
    }

    fn conclude(&self) -> BTreeSet<BrokenPath> {
        let has_new = self
            .histories
            .values()
            .any(|history| !history.is_listed && history.failed_for >= BROKEN_AFTER);
        let is_broken = |history: &History| {
            if history.is_listed {
                return history.worked_for < MENDED_AFTER * 2_u32.pow(history.n_mended);
            }
            // The paths of one fault are listed together. The first alone would cost a node.
            has_new && history.failed_for >= BROKEN_AFTER / 2
        };
        let broken = self.histories.iter().filter(|(_, history)| is_broken(history));
        broken.map(|(path, _)| path.clone()).collect()
    }
}

impl History {
    fn set_listed(&mut self, is_listed: bool) {
        if self.is_listed && !is_listed {
            self.n_mended = DOUBLINGS_MAX.min(self.n_mended + 1);
        }
        self.is_listed = is_listed;
    }
}
