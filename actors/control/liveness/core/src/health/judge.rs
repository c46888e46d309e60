//! [`Judge`]: the leader's decision about the defects that the state lists for each node.

use super::lag::Lag;
use super::own::{STALLED_AFTER, STANDSTILL};
use super::{AwakeClock, one_line};
use crate::Heartbeat;
use jaco_kit_core::{Mono, Now};
use jaco_model::entity::{Defect, Defects, Node, NodeStatus};
use jaco_model::{NodeId, WallMs};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time that a node gets beyond [`STALLED_AFTER`] to name the cause of its standstill.
const CAUSE_WAIT: Duration = Duration::from_secs(5);

/// A defect ends once it has been absent for this long. A daemon that has just restarted has not
/// checked anything yet.
const CLEAR_AFTER: Duration = Duration::from_secs(10);

/// Reports are current for this long.
const REPORT_TTL: Duration = Duration::from_secs(5);

/// A node that is silent for this long is lost, and nothing is known of its defects.
const FORGET_AFTER: Duration = Duration::from_secs(30);

/// Cluster time evens out smaller offsets by itself; in milliseconds.
const SKEW_MAX_MS: u64 = 600_000;

/// The limit for a clock that agrees with most others. Cluster time will follow them, as after a
/// suspension of all machines, which is right unless they are this far off.
const COMMON_SKEW_MAX_MS: u64 = 30 * 86_400_000;

/// The time for which a clock must be off. A time service corrects it sooner after a boot.
const SKEW_HOLD: Duration = Duration::from_secs(30);

/// The leader's own position.
#[derive(Clone, Copy, Debug)]
pub struct Cluster {
    /// The leader's monotonic time, and cluster time.
    pub now: Now,
    /// The last log index that the leader has applied.
    pub applied: u64,
}

/// The observations of one leader. A new leader begins without any, and changes nothing about a node
/// until it has some.
#[derive(Debug, Default)]
pub struct Judge {
    clock: AwakeClock,
    nodes: BTreeMap<NodeId, Observed>,
}

#[derive(Debug, Default)]
struct Observed {
    heard_at: Option<Mono>,
    reported: Defects,
    lag: Lag,
    /// The node's clock minus cluster time, in milliseconds.
    offset_ms: i128,
    skewed_since: Option<Mono>,
    /// The listed defects that are no longer found.
    absent_since: BTreeMap<Defect, Mono>,
}

impl Judge {
    /// Records a heartbeat of a node that the leader reaches, or the leader's own.
    pub fn observe(&mut self, cluster: Cluster, node: &NodeId, heartbeat: &Heartbeat) {
        let now = self.clock.read(cluster.now.mono);
        let observed = self.nodes.entry(node.clone()).or_default();
        observed.heard_at = Some(now);
        let known =
            |(name, cause): (&String, &String)| Some((Defect::named(name)?, one_line(cause)));
        observed.reported = heartbeat.defects.iter().filter_map(known).collect();
        // A new member has applied nothing until its first snapshot is complete.
        if heartbeat.applied_index > 0 || !observed.reported.is_empty() {
            observed.lag.observe(now, heartbeat.applied_index, cluster.applied);
        }
        let wall_ms = heartbeat.clock.map_or(cluster.now.wall.0, |clock| clock.wall_ms);
        observed.offset_ms = i128::from(wall_ms) - i128::from(cluster.now.wall.0);
    }

    /// Returns the nodes whose listed defects must change, each with the new ones.
    pub fn changes(&mut self, cluster: Cluster, nodes: &[&Node]) -> Vec<(NodeId, Defects)> {
        let now = self.clock.read(cluster.now.mono);
        self.nodes.retain(|id, _| nodes.iter().any(|node| node.id == *id));
        let offsets: Vec<i128> = self.nodes.values().map(|observed| observed.offset_ms).collect();
        let mut changes = Vec::new();
        for node in nodes {
            let observed = self.nodes.entry(node.id.clone()).or_default();
            // The clock of this leader began at zero.
            let silence = now.since(observed.heard_at.unwrap_or(Mono(0)));
            let defects = if silence >= FORGET_AFTER {
                Defects::new()
            } else if observed.heard_at.is_none() || silence >= REPORT_TTL {
                continue;
            } else {
                observed.time_skew(now, &offsets);
                let found = observed.findings(now, node, WallMs(cluster.now.wall.0));
                observed.with_recent(now, node, found)
            };
            // The words of a cause may vary, and are not worth a log entry each time.
            if !defects.keys().eq(node.defects.keys()) {
                changes.push((node.id.clone(), defects));
            }
        }
        changes
    }
}

impl Observed {
    fn time_skew(&mut self, now: Mono, all_offsets: &[i128]) {
        let agrees = |other: &&i128| other.abs_diff(self.offset_ms) <= u128::from(SKEW_MAX_MS);
        let is_common = all_offsets.iter().filter(agrees).count() * 2 > all_offsets.len();
        let limit = if is_common { COMMON_SKEW_MAX_MS } else { SKEW_MAX_MS };
        if self.offset_ms.unsigned_abs() > u128::from(limit) {
            self.skewed_since.get_or_insert(now);
        } else {
            self.skewed_since = None;
        }
    }

    /// Returns the defects that the node has at this moment.
    fn findings(&self, now: Mono, node: &Node, cluster_time: WallMs) -> Defects {
        let mut found = self.reported.clone();
        found.remove(&Defect::LogStalled);
        found.extend(self.stall(node).map(|cause| (Defect::LogStalled, cause)));
        let is_skewed = self.skewed_since.is_some_and(|since| {
            now.since(since) >= SKEW_HOLD || node.has_defect(Defect::ClockSkew)
        });
        if is_skewed {
            let shown = u64::try_from(i128::from(cluster_time.0) + self.offset_ms).unwrap_or(0);
            let cause = format!("it showed {} when cluster time was {cluster_time}", WallMs(shown));
            found.insert(Defect::ClockSkew, cause);
        }
        found
    }

    /// Returns the cause if the node counts as stalled.
    fn stall(&self, node: &Node) -> Option<String> {
        if let Some(listed) = node.defects.get(&Defect::LogStalled) {
            // The failure detector ends a stall, when it declares the node up.
            return (node.status == NodeStatus::Down).then(|| listed.clone());
        }
        // A node that has all entries, such as the leader, has nothing to be stalled about.
        if !self.lag.is_behind() {
            return None;
        }
        let has_waited = self.lag.standstill() >= STALLED_AFTER + CAUSE_WAIT;
        let reported = self.reported.get(&Defect::LogStalled).cloned();
        reported.or_else(|| has_waited.then(|| STANDSTILL.to_owned()))
    }

    /// Adds the listed defects that have not been absent for long enough.
    fn with_recent(&mut self, now: Mono, node: &Node, mut found: Defects) -> Defects {
        self.absent_since
            .retain(|defect, _| node.has_defect(*defect) && !found.contains_key(defect));
        for (&defect, cause) in &node.defects {
            if defect == Defect::LogStalled || found.contains_key(&defect) {
                continue;
            }
            if now.since(*self.absent_since.entry(defect).or_insert(now)) < CLEAR_AFTER {
                found.insert(defect, cause.clone());
            }
        }
        found
    }
}
