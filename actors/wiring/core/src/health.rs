//! Connects the judgement of hosts: this node's checks, the heartbeats that carry their findings, and
//! the leader's `SetDefects`.

use crate::broken_paths::PathState;
use crate::propose::Origin;
use crate::proxy_failures::ProxyFailures;
use crate::reads::CatchUp;
use crate::router::{EffectRouter, deliver};
use crate::step::{Delivery, Io, Step};
use jaco_kit_core::{Mono, Now};
use jaco_liveness_core::Heartbeat;
use jaco_liveness_core::health::{Check, Cluster, Judge, Outcome, OwnHealth};
use jaco_model::command::Command;
use jaco_model::entity::{Defect, Defects, Desired, InstanceState, Node, NodeStatus};
use jaco_model::level::FloorWait;
use jaco_model::{ErrorCode, Fault, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The shortest time between two judgements of all nodes.
const JUDGE_EVERY: Duration = Duration::from_millis(500);

/// The time between two attempts of a leader to give way. Each one blocks proposals for a moment.
const TRANSFER_EVERY: Duration = Duration::from_secs(10);

/// An election ends sooner.
const STALE_AFTER: Duration = Duration::from_secs(10);

/// A wait of this length for a container is a reason for a trial start; in milliseconds.
const LONG_WAIT_MS: u64 = 30_000;

/// The defects that this node has found in itself, and their consequences for its daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HealthStatus {
    pub defects: Defects,
    /// Set while the node applies no entries. It then accepts no changes, and its state is outdated.
    pub stall: Option<Fault>,
    /// The node has had no contact with a leader for longer than an election takes.
    pub is_stale: bool,
    /// The service manager should replace this process.
    pub needs_restart: bool,
    /// Set while the cluster is below the floor. It then accepts almost no changes.
    pub floor_wait: Option<FloorWait>,
}

/// The router's part of the judgement.
#[derive(Debug, Default)]
pub(crate) struct HealthState {
    pub(crate) own: OwnHealth,
    /// The status that was published last.
    pub(crate) status: HealthStatus,
    /// The peer that is known to have applied the most, and its index.
    pub(crate) newest: Option<(NodeId, u64)>,
    leader_lost_at: Option<Mono>,
    is_stale: bool,
    judge: Judge,
    next_judgement: Mono,
    next_transfer: Mono,
    /// The nodes with a `SetDefects` in flight.
    pub(crate) proposed: BTreeSet<NodeId>,
    pub(crate) paths: PathState,
    pub(crate) proxy: ProxyFailures,
}

impl EffectRouter {
    /// Begins the checks that are due, and draws the conclusions. Call it every two seconds.
    pub fn watch_health(&mut self, now: Now) -> Vec<Step> {
        if self.has_long_wait(now) {
            self.health.own.doubt_starts();
        }
        self.advance_health(now)
    }

    /// Handles the outcome of [`Io::Check`].
    pub fn checked(&mut self, now: Now, check: Check, outcome: Outcome) -> Vec<Step> {
        self.health.own.checked(check, outcome);
        self.advance_health(now)
    }

    /// Records that the host is overloaded while the check of the disk runs.
    pub fn note_overload(&mut self) {
        self.health.own.note_overload();
    }

    /// Requests a trial start.
    pub(crate) fn doubt_starts(&mut self, now: Now) -> Vec<Step> {
        self.health.own.doubt_starts();
        self.advance_health(now)
    }

    /// Records the write that has stopped raft.
    pub(crate) fn write_failed(&mut self, error: &str) -> Vec<Step> {
        self.health.own.write_failed(error);
        self.publish_health()
    }

    /// Returns the findings for an outgoing heartbeat.
    pub(crate) fn own_defects(&self) -> BTreeMap<String, String> {
        let defects = self.health.status.defects.iter();
        defects.map(|(defect, cause)| (defect.as_str().to_owned(), cause.clone())).collect()
    }

    /// Records the progress and the findings of a peer.
    pub(crate) fn observe_health(
        &mut self,
        now: Now,
        from: &NodeId,
        heartbeat: &Heartbeat,
    ) -> Vec<Step> {
        // A peer that this node cannot reach lacks entries because of the network.
        if self.suspects.contains(from) {
            return Vec::new();
        }
        if self.health.newest.as_ref().is_none_or(|(_, index)| heartbeat.applied_index >= *index) {
            self.health.newest = Some((from.clone(), heartbeat.applied_index));
        }
        if self.leads {
            let cluster = self.position(now);
            self.health.judge.observe(cluster, from, heartbeat);
        }
        self.borrow_state(now).into_iter().collect()
    }

    fn advance_health(&mut self, now: Now) -> Vec<Step> {
        if self.has_caught_up()
            && let Some(me) = self.state.nodes.get(&self.me.node)
        {
            self.health.own.inherit(&me.defects);
        }
        let applied = self.state.applied_index;
        let checks = self.health.own.advance(now.mono, applied, self.index_to_reach());
        self.watch_leader(now.mono);
        let mut steps = self.publish_health();
        steps.extend(self.judge_nodes(now));
        steps.extend(self.judge_paths(now));
        steps.extend(self.judge_proxy(now.mono));
        steps.extend(self.give_way(now));
        steps.extend(checks.into_iter().map(|check| Step::Io(Io::Check(check))));
        steps
    }

    fn watch_leader(&mut self, now: Mono) {
        let lost_at =
            if self.reaches_leader() { None } else { self.health.leader_lost_at.or(Some(now)) };
        self.health.leader_lost_at = lost_at;
        self.health.is_stale = lost_at.is_some_and(|at| now.since(at) >= STALE_AFTER);
    }

    fn reaches_leader(&self) -> bool {
        self.leader_node().is_some_and(|leader| !self.suspects.contains(&leader))
    }

    /// Returns the index that this node should apply. It is zero while the node has a good reason to
    /// lag: it waits for its first snapshot, or has no contact with a leader.
    fn index_to_reach(&self) -> u64 {
        let has_excuse = self.state.applied_index == 0 || !self.reaches_leader();
        if has_excuse && !self.cannot_write() {
            return 0;
        }
        self.health.newest.as_ref().map_or(0, |(_, index)| *index)
    }

    fn cannot_write(&self) -> bool {
        self.health.status.defects.contains_key(&Defect::DiskFailing)
            || self.health.own.is_blocked_by_load()
    }

    /// Returns true if a container of this node is overdue without an error, as on a hanging engine.
    fn has_long_wait(&self, now: Now) -> bool {
        let time = self.cluster_now(now).wall.0;
        self.state.instances_on(&self.me.node).any(|instance| {
            instance.desired == Desired::Run
                && matches!(instance.status.state, InstanceState::Pending | InstanceState::Pulling)
                && instance.status.fault.is_none()
                && time.saturating_sub(instance.created_at.0) >= LONG_WAIT_MS
        })
    }

    /// Publishes a change of the wait for the floor, without the delay of [`Self::watch_health`].
    pub(crate) fn publish_floor_wait(&mut self) -> Vec<Step> {
        if self.floor_wait() == self.health.status.floor_wait {
            return Vec::new();
        }
        self.publish_health()
    }

    /// Publishes this node's status if it has changed.
    fn publish_health(&mut self) -> Vec<Step> {
        let defects = self.health.own.defects();
        // A process that has never caught up may be receiving a large snapshot.
        let needs_restart = self.health.own.needs_restart() && self.catch_up == CatchUp::Done;
        let is_stale = self.health.is_stale;
        let stall = self.stall(&defects);
        let floor_wait = self.floor_wait();
        let status = HealthStatus { defects, stall, is_stale, needs_restart, floor_wait };
        if status == self.health.status {
            return Vec::new();
        }
        let mut steps = Vec::new();
        if status.stall != self.health.status.stall {
            let input = jaco_notify_core::Input::Stalled(status.stall.clone());
            steps.push(deliver(Delivery::Notify(input)));
            let input = jaco_entry_core::Input::Stalled(status.stall.is_some());
            steps.push(deliver(Delivery::Entry(input)));
        }
        self.health.status = status.clone();
        steps.push(Step::Io(Io::PublishHealth(status)));
        steps
    }

    /// Describes a stalled log by its first cause.
    fn stall(&self, defects: &Defects) -> Option<Fault> {
        if !defects.contains_key(&Defect::LogStalled) {
            return None;
        }
        let (defect, cause) = defects.first_key_value()?;
        Some(defect.fault(&jaco_state::host_of(&self.state, &self.me.node), cause))
    }

    fn position(&self, now: Now) -> Cluster {
        Cluster { now: self.cluster_now(now), applied: self.state.applied_index }
    }

    /// On the leader, proposes the defects that have begun or ended.
    fn judge_nodes(&mut self, now: Now) -> Vec<Step> {
        if !self.leads || !self.has_caught_up() {
            self.health.judge = Judge::default();
            return Vec::new();
        }
        if now.mono < self.health.next_judgement {
            return Vec::new();
        }
        self.health.next_judgement = now.mono.plus(JUDGE_EVERY);
        // Without peers no heartbeat does this, and the clock is judged by cluster time.
        let mut steps =
            if self.state.nodes.len() == 1 { self.correct_clock(now) } else { Vec::new() };
        let cluster = self.position(now);
        let own = Heartbeat { applied_index: cluster.applied, ..Heartbeat::default() };
        let own = self.complete_heartbeat(now, own);
        self.health.judge.observe(cluster, &self.me.node, &own);
        let nodes: Vec<&Node> = self.state.nodes.values().map(AsRef::as_ref).collect();
        for (node, defects) in self.health.judge.changes(cluster, &nodes) {
            if self.health.proposed.insert(node.clone()) {
                let origin = Origin::Defects(node.clone());
                steps.extend(self.propose_own(now, origin, Command::SetDefects { node, defects }));
            }
        }
        steps
    }

    /// Hands the leadership over while a failing disk still allows that. Raft chooses the successor,
    /// so every candidate must have a better disk.
    fn give_way(&mut self, now: Now) -> Option<Step> {
        if !self.leads || !self.cannot_write() || now.mono < self.health.next_transfer {
            return None;
        }
        let others = self.state.nodes.values().filter(|node| node.id != self.me.node);
        let candidates: Vec<_> =
            others.filter(|node| node.voter && node.status != NodeStatus::Down).collect();
        if candidates.is_empty()
            || candidates.iter().any(|node| node.has_defect(Defect::DiskFailing))
        {
            return None;
        }
        self.health.next_transfer = now.mono.plus(TRANSFER_EVERY);
        Some(deliver(Delivery::Raft(jaco_raft_core::Input::TransferLeadership)))
    }
}

/// Returns true for a report about a container that the engine has failed to pull, create or start.
/// Only a trial tells whether the service or the host is at fault.
pub(crate) fn reports_failed_start(command: &Command) -> bool {
    let Command::Report { instances, .. } = command else { return false };
    instances.iter().filter_map(|report| report.fault.as_ref()).any(|fault| match fault.code {
        ErrorCode::DockerError => {
            fault.engine_operation() != Some(jaco_runtime_core::EngineFault::CONNECT)
        }
        ErrorCode::ImagePullFailed => {
            fault.pull_reason() == Some(jaco_runtime_core::PullReason::DiskFull)
        }
        _ => false,
    })
}
