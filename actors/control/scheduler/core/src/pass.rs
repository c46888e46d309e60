//! A scheduling pass: computes the next steps from one version of the state.
//!
//! The pass visits deployments one after another. In each, it handles removed services first, then
//! the others in dependency order, then the restores and the runs. It never waits; later work is
//! returned as a wake-up time.

use crate::Settings;
use crate::allocations::Allocations;
use crate::capacity::{ClusterCapacity, NodeIndex};
use crate::dependencies;
use crate::proposal_timer;
use crate::reconcile_service::shared;
use crate::timers::{LocalState, Timers};
use jaco_kit_core::{Mono, Now};
use jaco_model::command::{Command, Rollback, Step};
use jaco_model::entity::{Deployment, RevisionRecord, RevisionStatus, Rollout, RolloutState};
use jaco_model::{DeploymentName, NodeId, ServiceName, WallMs};
use jaco_state::{ServiceKey, State};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The result of a pass.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) steps: Vec<Step>,
    pub(crate) rollbacks: Vec<Rollback>,
    pub(crate) audit_events: Vec<Command>,
    /// Deployments that have not converged, each with its next wake-up time.
    pub(crate) unsettled: BTreeMap<DeploymentName, Option<Mono>>,
    /// Unsettled deployments that a change in another deployment can unblock.
    pub(crate) contending: Vec<DeploymentName>,
    /// Number of deployments visited.
    pub(crate) n_visited: usize,
}

/// Visits the deployments in the given order, and stops once there are `steps_max` steps.
pub(crate) fn plan(
    state: &State,
    settings: &Settings,
    allocations: &Allocations,
    local: &mut LocalState,
    now: Now,
    names: &[DeploymentName],
    steps_max: usize,
) -> Plan {
    let mut pass = Pass {
        state,
        local,
        now,
        settings,
        rollbacks: Vec::new(),
        old_timers: Timers::default(),
        timers: Timers::default(),
        evictions: BTreeMap::new(),
        stopping: BTreeSet::new(),
        placed_on: BTreeMap::new(),
        unsettled: false,
        contends: false,
        wake: None,
        steps: Vec::new(),
        steps_max,
        rollouts: BTreeMap::new(),
        cluster: None,
        allocations,
    };
    let mut unsettled = BTreeMap::new();
    let mut n_visited = 0;
    let mut contending = Vec::new();
    for name in names {
        if pass.n_steps() >= steps_max {
            break;
        }
        n_visited += 1;
        let n_before = pass.n_steps() + pass.rollbacks.len();
        pass.visit(name);
        // The state machine may drop a step, and then no event marks the deployment dirty.
        if pass.contends || pass.n_steps() + pass.rollbacks.len() > n_before {
            contending.push(name.clone());
        }
        if pass.unsettled || pass.contends || pass.wake.is_some() {
            unsettled.insert(name.clone(), pass.wake);
        }
    }
    let audit_events = pass.rebalance();
    Plan {
        steps: pass.steps,
        rollbacks: pass.rollbacks,
        audit_events,
        unsettled,
        contending,
        n_visited,
    }
}

/// Working state of a pass.
#[derive(Debug)]
pub(crate) struct Pass<'a> {
    pub(crate) state: &'a State,
    pub(crate) local: &'a mut LocalState,
    pub(crate) now: Now,
    pub(crate) settings: &'a Settings,
    pub(crate) rollbacks: Vec<Rollback>,
    /// Timers from the previous visit of the current deployment.
    pub(crate) old_timers: Timers,
    /// Timers used by this visit.
    pub(crate) timers: Timers,
    /// Number of evictions that this pass has started, per draining node.
    pub(crate) evictions: BTreeMap<&'a NodeId, usize>,
    /// Services for which this pass has started a stop-first replacement.
    pub(crate) stopping: BTreeSet<ServiceKey>,
    /// The node on which this pass last placed an instance of each service.
    pub(crate) placed_on: BTreeMap<ServiceKey, NodeIndex>,
    /// The current deployment has not converged.
    pub(crate) unsettled: bool,
    /// The current deployment waits for a shared resource, such as node capacity.
    pub(crate) contends: bool,
    wake: Option<Mono>,
    steps: Vec<Step>,
    steps_max: usize,
    rollouts: BTreeMap<ServiceKey, Rollout>,
    cluster: Option<ClusterCapacity<'a>>,
    pub(crate) allocations: &'a Allocations,
}

impl<'a> Pass<'a> {
    fn visit(&mut self, name: &DeploymentName) {
        self.old_timers = self.local.take(name);
        self.timers = Timers::default();
        (self.unsettled, self.contends, self.wake) = (false, false, None);
        let Some(deployment) = self.state.deployments.get(name).map(shared) else {
            self.local.forget(name);
            return;
        };
        if deployment.deleting.is_some() {
            self.delete_deployment(deployment);
        } else if let Some(record) = self.state.current(name).map(shared) {
            self.visit_revision(deployment, record);
            self.reconcile_restores(record);
            self.cancel_drained_jobs(name);
            self.reconcile_runs(deployment);
        }
        let timers = std::mem::take(&mut self.timers);
        self.local.put(name, timers);
    }

    fn visit_revision(&mut self, deployment: &'a Deployment, record: &'a RevisionRecord) {
        self.remove_services(deployment, record);
        for spec in dependencies::topological_order(&record.spec) {
            self.reconcile_service(deployment, record, spec);
        }
        self.reactivate_revision(deployment, record);
    }

    /// Marks a failed revision as active again once all of its rollouts have completed.
    fn reactivate_revision(&mut self, deployment: &Deployment, record: &RevisionRecord) {
        let completed = |service: &ServiceName| {
            let rollout = self.rollout(&(deployment.name.clone(), service.clone()));
            rollout.is_some_and(|r| r.to == record.number && r.state == RolloutState::Completed)
        };
        if record.status == RevisionStatus::Failed && record.spec.services.keys().all(completed) {
            self.settle_revision(record, deployment, RevisionStatus::Active);
        }
    }

    /// Sets the status of a revision, unless it is already set.
    pub(crate) fn settle_revision(
        &mut self,
        record: &RevisionRecord,
        deployment: &Deployment,
        status: RevisionStatus,
    ) {
        let step = Step::SettleRevision {
            deployment: deployment.name.clone(),
            revision: record.number,
            status,
        };
        if record.status != status && !self.steps.contains(&step) {
            self.push(step);
        }
    }

    /// Returns the latest rollout of a service, including changes made by this pass.
    pub(crate) fn rollout(&self, key: &ServiceKey) -> Option<&Rollout> {
        self.rollouts.get(key).or_else(|| self.state.rollouts.get(key).map(shared))
    }

    /// Returns true if any replica is being replaced. Optional moves wait until none is.
    pub(crate) fn is_busy(&self) -> bool {
        self.allocations.has_replacements()
            || self.steps.iter().any(|step| matches!(step, Step::Place { .. }))
    }

    /// Loads the measured free memory into the cluster capacity.
    pub(crate) fn load_free_memory(&mut self) {
        self.cluster();
        let (state, now, pressure) = (self.state, self.now.mono, &self.local.pressure);
        if let Some(cluster) = &mut self.cluster {
            cluster.measure(|node| pressure.free_memory(state, node, now));
        }
    }

    pub(crate) fn n_steps(&self) -> usize {
        self.steps.len()
    }

    /// Returns the number of steps that still fit. Later ones are discarded and computed again by
    /// the next pass.
    pub(crate) fn steps_left(&self) -> usize {
        self.steps_max.saturating_sub(self.steps.len())
    }

    /// Inserts a step at `position` if the rollout changed. It must precede the steps that it
    /// causes, so that a split batch never creates instances older than their rollout.
    pub(crate) fn set_rollout(&mut self, position: usize, rollout: Rollout) {
        let key = (rollout.deployment.clone(), rollout.service.clone());
        if self.rollout(&key) != Some(&rollout) {
            self.unsettled = true;
            self.steps.insert(position, Step::SetRollout { rollout: rollout.clone() });
            self.rollouts.insert(key, rollout);
        }
    }

    /// Returns the cluster capacity. It is built lazily, because many passes place nothing.
    pub(crate) fn cluster(&mut self) -> &mut ClusterCapacity<'a> {
        let (state, allocations, at) = (self.state, self.allocations, self.timestamp());
        self.cluster.get_or_insert_with(|| ClusterCapacity::build(state, allocations, at))
    }

    pub(crate) fn push(&mut self, step: Step) {
        self.unsettled = true;
        self.steps.push(step);
    }

    /// Schedules another visit of the current deployment at `at`.
    pub(crate) fn requeue_at(&mut self, at: Mono) {
        self.unsettled = true;
        self.wake = Some(self.wake.map_or(at, |wake| wake.min(at)));
    }

    /// Like [`Pass::requeue_at`], but takes a cluster time.
    pub(crate) fn requeue_at_cluster_time(&mut self, at: WallMs) {
        let wait = Duration::from_millis(at.0.saturating_sub(self.timestamp().0));
        self.requeue_at(self.now.mono.plus(wait));
    }

    /// Returns the timestamp that a command proposed by this pass would get.
    pub(crate) fn timestamp(&self) -> WallMs {
        proposal_timer::timestamp(self.state, self.now)
    }

    /// Returns the cluster time of the state, a lower bound for the timestamps of later commands.
    pub(crate) fn cluster_time(&self) -> WallMs {
        self.state.cluster_time()
    }
}
