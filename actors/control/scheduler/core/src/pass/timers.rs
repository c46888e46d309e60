//! Timers and other local state that the scheduler keeps between passes.
//!
//! Timers are not replicated. A new leader restarts them, so a timeout can fire late but never
//! early.

use crate::cluster::node_load::Pressure;
use crate::cluster::node_status::SilentNodes;
use crate::cluster::rebalance::Rebalancer;
use crate::deploy::rollout_health::{Phase, exits};
use jaco_kit_core::Mono;
use jaco_model::entity::Instance;
use jaco_model::{DeploymentName, InstanceId, NodeId, Revision, ServiceName};
use std::collections::BTreeMap;

/// Unreplicated state that outlives a pass.
#[derive(Debug, Default)]
pub(crate) struct LocalState {
    pub(crate) pressure: Pressure,
    pub(crate) silent: SilentNodes,
    pub(crate) rebalancer: Rebalancer,
    pub(crate) deployments: DeploymentRecords,
}

impl LocalState {
    /// Clears everything except the load samples and the silent nodes.
    pub(crate) fn reset(&mut self) {
        self.rebalancer = Rebalancer::default();
        self.deployments = DeploymentRecords::default();
    }
}

/// The facts that one visit of a deployment leaves for the next.
#[derive(Debug, Default)]
pub(crate) struct DeploymentRecords {
    timers: BTreeMap<DeploymentName, Timers>,
    rejected_rollbacks: BTreeMap<DeploymentName, Revision>,
}

/// The timers of a deployment during its visit. One that the visit does not read is dropped.
#[derive(Debug)]
pub(crate) struct VisitTimers {
    previous: Timers,
    used: Timers,
    now: Mono,
}

/// Timers of one deployment.
#[derive(Debug, Default)]
struct Timers {
    phases: BTreeMap<InstanceId, PhaseTimer>,
    steps: BTreeMap<ServiceName, (u32, Mono)>,
    /// Time at which the node of a leased instance was first seen down, by node and liveness epoch. A
    /// removed node has no epoch.
    down_nodes: BTreeMap<(NodeId, Option<u64>), Mono>,
    /// Time at which an operation was first seen to have ended the confirmations of a standby.
    fences: BTreeMap<u64, Mono>,
}

impl Timers {
    fn is_empty(&self) -> bool {
        self.phases.is_empty()
            && self.steps.is_empty()
            && self.down_nodes.is_empty()
            && self.fences.is_empty()
    }
}

/// Tracks the time that an instance has spent in its current startup phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PhaseTimer {
    phase: Phase,
    restarts: u32,
    pub(crate) since: Mono,
    /// Exits that do not count because other services were still starting.
    pub(crate) ignored_exits: u32,
}

impl DeploymentRecords {
    /// Removes and returns the timers of a deployment for a visit.
    pub(crate) fn take_timers(&mut self, deployment: &DeploymentName, now: Mono) -> VisitTimers {
        let previous = self.timers.remove(deployment).unwrap_or_default();
        VisitTimers { previous, used: Timers::default(), now }
    }

    /// Stores the timers that the visit used.
    pub(crate) fn keep_timers(&mut self, deployment: &DeploymentName, timers: VisitTimers) {
        let used = timers.used;
        if !used.is_empty() {
            self.timers.insert(deployment.clone(), used);
        }
    }

    /// Records that a rollback was rejected, so that the rollout is paused instead.
    pub(crate) fn record_rejected_rollback(&mut self, deployment: DeploymentName, from: Revision) {
        self.rejected_rollbacks.insert(deployment, from);
    }

    /// Returns the revision from which a rollback was last rejected.
    pub(crate) fn rejected_rollback(&self, deployment: &DeploymentName) -> Option<Revision> {
        self.rejected_rollbacks.get(deployment).copied()
    }

    /// Drops the entries of a deleted deployment.
    pub(crate) fn forget(&mut self, deployment: &DeploymentName) {
        self.timers.remove(deployment);
        self.rejected_rollbacks.remove(deployment);
    }
}

impl VisitTimers {
    /// Returns the phase timer of an instance. It restarts when the phase or the restart count
    /// changes.
    pub(crate) fn phase_timer(&mut self, instance: &Instance, ignore_exits: bool) -> PhaseTimer {
        let phase = Phase::of(&instance.status);
        let restarts = instance.status.restarts;
        let known = self.previous.phases.get(&instance.id);
        let since = match known {
            Some(known) if known.phase == phase && known.restarts == restarts => known.since,
            Some(_) | None => self.now,
        };
        // A new leader cannot tell which exits the previous leader ignored.
        let ignored_exits = if ignore_exits || (known.is_none() && phase == Phase::Ready) {
            exits(&instance.status)
        } else {
            known.map_or(0, |known| known.ignored_exits)
        };
        let timer = PhaseTimer { phase, restarts, since, ignored_exits };
        self.used.phases.insert(instance.id.clone(), timer);
        timer
    }

    /// Returns the time at which this leader first saw the node down in this liveness epoch.
    pub(crate) fn down_since(&mut self, node: &NodeId, epoch: Option<u64>) -> Mono {
        let key = (node.clone(), epoch);
        let since = self.previous.down_nodes.get(&key).copied().unwrap_or(self.now);
        self.used.down_nodes.insert(key, since);
        since
    }

    /// Returns the time at which this leader first saw the operation past its fence.
    pub(crate) fn fenced_since(&mut self, operation: u64) -> Mono {
        let since = self.previous.fences.get(&operation).copied().unwrap_or(self.now);
        self.used.fences.insert(operation, since);
        since
    }

    /// Returns the time at which the rollout's `done` count last changed.
    pub(crate) fn last_step(&mut self, service: &ServiceName, done: u32) -> Mono {
        let since = match self.previous.steps.get(service) {
            Some(&(known, since)) if known == done => since,
            Some(_) | None => self.now,
        };
        self.used.steps.insert(service.clone(), (done, since));
        since
    }
}
