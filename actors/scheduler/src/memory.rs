//! The scheduler's memory between passes: timers and measured load.
//!
//! Timers are lost with the leader. The next one starts the same ones from what it sees, so a limit
//! may be reached later, never wrongly.

use crate::judge::{Phase, exits};
use crate::pressure::Pressure;
use crate::rebalance::Rebalancer;
use jaco_kit_core::Mono;
use jaco_model::entity::Instance;
use jaco_model::{DeploymentName, Fault, InstanceId, NodeId, Revision, ServiceName};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(crate) struct Memory {
    pub(crate) pressure: Pressure,
    pub(crate) rebalancer: Rebalancer,
    of: BTreeMap<DeploymentName, Timers>,
    refused: BTreeMap<DeploymentName, (Revision, Fault)>,
}

/// Timers of one deployment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timers {
    watched: BTreeMap<InstanceId, Watch>,
    steps: BTreeMap<ServiceName, (u32, Mono)>,
    /// Lost nodes of singletons, by liveness epoch; a removed node has none.
    downs: BTreeMap<(NodeId, Option<u64>), Mono>,
}

/// Since when an instance is in the part of its start that it is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Watch {
    phase: Phase,
    restarts: u32,
    pub(crate) since: Mono,
    /// Its exits while other services were still starting.
    pub(crate) excused_exits: u32,
}

impl Memory {
    /// Forgets all timers.
    pub(crate) fn reset(&mut self) {
        *self = Memory { pressure: std::mem::take(&mut self.pressure), ..Memory::default() };
    }

    /// Takes a deployment's timers out for a visit.
    pub(crate) fn take(&mut self, deployment: &DeploymentName) -> Timers {
        self.of.remove(deployment).unwrap_or_default()
    }

    /// Puts back those that the visit used.
    pub(crate) fn put(&mut self, deployment: &DeploymentName, timers: Timers) {
        if !timers.watched.is_empty() || !timers.steps.is_empty() || !timers.downs.is_empty() {
            self.of.insert(deployment.clone(), timers);
        }
    }

    /// Remembers that a rollback was refused, so that its rollout is paused instead.
    pub(crate) fn refuse(&mut self, deployment: DeploymentName, revision: Revision, fault: Fault) {
        self.refused.insert(deployment, (revision, fault));
    }

    /// Why a rollback from this revision was refused.
    pub(crate) fn refusal(
        &self,
        deployment: &DeploymentName,
        revision: Revision,
    ) -> Option<&Fault> {
        let (refused, fault) = self.refused.get(deployment)?;
        (*refused == revision).then_some(fault)
    }

    /// Forgets deployments that are gone.
    pub(crate) fn forget(&mut self, deployment: &DeploymentName) {
        self.of.remove(deployment);
        self.refused.remove(deployment);
    }
}

impl Timers {
    /// Since when the instance is in its phase, carried over from the last visit.
    pub(crate) fn watch(
        &mut self,
        before: &Timers,
        instance: &Instance,
        is_excused: bool,
        now: Mono,
    ) -> Watch {
        let phase = Phase::of(&instance.status);
        let restarts = instance.status.restarts;
        let known = before.watched.get(&instance.id).copied();
        let same = known.filter(|watch| watch.phase == phase && watch.restarts == restarts);
        // A new leader does not know what the last one excused.
        let is_excused = is_excused || (known.is_none() && phase == Phase::Ready);
        let excused_exits = if is_excused {
            exits(&instance.status)
        } else {
            known.map_or(0, |it| it.excused_exits)
        };
        let watch =
            Watch { phase, restarts, since: same.map_or(now, |it| it.since), excused_exits };
        self.watched.insert(instance.id.clone(), watch);
        watch
    }

    /// The moment this leader first saw a node down in one liveness epoch.
    pub(crate) fn down_since(
        &mut self,
        before: &Timers,
        node: &NodeId,
        epoch: Option<u64>,
        now: Mono,
    ) -> Mono {
        let key = (node.clone(), epoch);
        let since = before.downs.get(&key).copied().unwrap_or(now);
        self.downs.insert(key, since);
        since
    }

    /// When the number of finished steps of a service last changed.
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
