//! Timers and other local state that the scheduler keeps between passes.
//!
//! Timers are not replicated. A new leader restarts them, so a timeout can fire late but never
//! early.

use crate::node_load::Pressure;
use crate::rebalance::Rebalancer;
use crate::rollout_health::{Phase, exits};
use jaco_kit_core::Mono;
use jaco_model::entity::Instance;
use jaco_model::{DeploymentName, Fault, InstanceId, NodeId, Revision, ServiceName};
use std::collections::BTreeMap;

/// Unreplicated state that outlives a pass.
#[derive(Debug, Default)]
pub(crate) struct LocalState {
    pub(crate) pressure: Pressure,
    pub(crate) rebalancer: Rebalancer,
    timers: BTreeMap<DeploymentName, Timers>,
    rejected_rollbacks: BTreeMap<DeploymentName, (Revision, Fault)>,
}

/// Timers of one deployment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timers {
    phases: BTreeMap<InstanceId, PhaseTimer>,
    steps: BTreeMap<ServiceName, (u32, Mono)>,
    /// Time at which the node of a singleton was first seen down, by node and liveness epoch. A
    /// removed node has no epoch.
    down_nodes: BTreeMap<(NodeId, Option<u64>), Mono>,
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

impl LocalState {
    /// Clears everything except the load samples.
    pub(crate) fn reset(&mut self) {
        *self =
            LocalState { pressure: std::mem::take(&mut self.pressure), ..LocalState::default() };
    }

    /// Removes and returns the timers of a deployment for a visit.
    pub(crate) fn take(&mut self, deployment: &DeploymentName) -> Timers {
        self.timers.remove(deployment).unwrap_or_default()
    }

    /// Stores the timers that the visit used. Unused timers are dropped this way.
    pub(crate) fn put(&mut self, deployment: &DeploymentName, timers: Timers) {
        if !timers.phases.is_empty() || !timers.steps.is_empty() || !timers.down_nodes.is_empty() {
            self.timers.insert(deployment.clone(), timers);
        }
    }

    /// Records that a rollback was rejected, so that the rollout is paused instead.
    pub(crate) fn record_rejected_rollback(
        &mut self,
        deployment: DeploymentName,
        revision: Revision,
        fault: Fault,
    ) {
        self.rejected_rollbacks.insert(deployment, (revision, fault));
    }

    /// Returns the error with which a rollback from this revision was rejected.
    pub(crate) fn rollback_rejection(
        &self,
        deployment: &DeploymentName,
        revision: Revision,
    ) -> Option<&Fault> {
        let (rejected, fault) = self.rejected_rollbacks.get(deployment)?;
        (*rejected == revision).then_some(fault)
    }

    /// Drops the entries of a deleted deployment.
    pub(crate) fn forget(&mut self, deployment: &DeploymentName) {
        self.timers.remove(deployment);
        self.rejected_rollbacks.remove(deployment);
    }
}

impl Timers {
    /// Returns the phase timer of an instance. It restarts when the phase or the restart count
    /// changes.
    pub(crate) fn phase_timer(
        &mut self,
        before: &Timers,
        instance: &Instance,
        ignore_exits: bool,
        now: Mono,
    ) -> PhaseTimer {
        let phase = Phase::of(&instance.status);
        let restarts = instance.status.restarts;
        let known = before.phases.get(&instance.id).copied();
        let same = known
            .filter(|phase_timer| phase_timer.phase == phase && phase_timer.restarts == restarts);
        // A new leader cannot tell which exits the previous leader ignored.
        let ignore_exits = ignore_exits || (known.is_none() && phase == Phase::Ready);
        let ignored_exits = if ignore_exits {
            exits(&instance.status)
        } else {
            known.map_or(0, |it| it.ignored_exits)
        };
        let phase_timer =
            PhaseTimer { phase, restarts, since: same.map_or(now, |it| it.since), ignored_exits };
        self.phases.insert(instance.id.clone(), phase_timer);
        phase_timer
    }

    /// Returns the time at which this leader first saw the node down in this liveness epoch.
    pub(crate) fn down_since(
        &mut self,
        before: &Timers,
        node: &NodeId,
        epoch: Option<u64>,
        now: Mono,
    ) -> Mono {
        let key = (node.clone(), epoch);
        let since = before.down_nodes.get(&key).copied().unwrap_or(now);
        self.down_nodes.insert(key, since);
        since
    }

    /// Returns the time at which the rollout's `done` count last changed.
    pub(crate) fn last_step(
        &mut self,
        before: &Timers,
        service: &ServiceName,
        done: u32,
        now: Mono,
    ) -> Mono {
        let known = before.steps.get(service).copied().filter(|(known, _)| *known == done);
        let (_, since) = *self.steps.entry(service.clone()).or_insert(known.unwrap_or((done, now)));
        since
    }
}
