//! One pass: one look at one state, and the steps that follow from it.
//!
//! Deployments are visited by name; within one, what is no longer wanted goes first, then each
//! service after those it depends on. Nothing here waits: what must happen later is a time at
//! which to look again.

use crate::Settings;
use crate::board::Board;
use crate::depends;
use crate::ledger::Ledger;
use crate::memory::{Memory, Timers};
use crate::releases;
use crate::service::shared;
use jaco_kit_core::{Mono, Now};
use jaco_model::command::{Command, Rollback, Step};
use jaco_model::entity::{Deployment, RevisionRecord, RevisionStatus, Rollout, RolloutState};
use jaco_model::{DeploymentName, NodeId, ServiceName, WallMs};
use jaco_state::{ServiceKey, State};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// What one pass decided.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) steps: Vec<Step>,
    pub(crate) rollbacks: Vec<Rollback>,
    pub(crate) audit_events: Vec<Command>,
    /// Deployments that are not yet as wanted, and when to look again without being told.
    pub(crate) unsettled: BTreeMap<DeploymentName, Option<Mono>>,
    /// Those of them that a change of any other deployment may help.
    pub(crate) contending: Vec<DeploymentName>,
    /// How many deployments were visited.
    pub(crate) n_visited: usize,
}

/// Visits the named deployments in their order, until there are so many steps.
pub(crate) fn plan(
    state: &State,
    settings: &Settings,
    ledger: &Ledger,
    memory: &mut Memory,
    now: Now,
    names: &[DeploymentName],
    steps_max: usize,
) -> Plan {
    let mut pass = Pass::new(state, settings, ledger, memory, now);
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
        // A step may be dropped, and then nothing marks its deployment as changed.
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

/// A pass at work.
#[derive(Debug)]
pub(crate) struct Pass<'a> {
    pub(crate) state: &'a State,
    pub(crate) memory: &'a mut Memory,
    pub(crate) now: Now,
    pub(crate) settings: &'a Settings,
    pub(crate) rollbacks: Vec<Rollback>,
    /// The visited deployment's timers, before and after.
    pub(crate) before: Timers,
    pub(crate) timers: Timers,
    /// The moves off each drained node that this pass has begun.
    pub(crate) evictions: BTreeMap<&'a NodeId, usize>,
    /// The services of which this pass has begun a stop-first step.
    pub(crate) stopping: BTreeSet<ServiceKey>,
    /// Whether the visited deployment is not yet as wanted.
    pub(crate) unsettled: bool,
    /// The visited deployment waits for something that others hold, such as room on a node.
    pub(crate) contends: bool,
    wake: Option<Mono>,
    steps: Vec<Step>,
    rollouts: BTreeMap<ServiceKey, Rollout>,
    board: Option<Board<'a>>,
    pub(crate) ledger: &'a Ledger,
}

impl<'a> Pass<'a> {
    fn new(
        state: &'a State,
        settings: &'a Settings,
        ledger: &'a Ledger,
        memory: &'a mut Memory,
        now: Now,
    ) -> Pass<'a> {
        Pass {
            state,
            memory,
            now,
            settings,
            rollbacks: Vec::new(),
            before: Timers::default(),
            timers: Timers::default(),
            evictions: BTreeMap::new(),
            stopping: BTreeSet::new(),
            unsettled: false,
            contends: false,
            wake: None,
            steps: Vec::new(),
            rollouts: BTreeMap::new(),
            board: None,
            ledger,
        }
    }

    fn visit(&mut self, name: &DeploymentName) {
        self.before = self.memory.take(name);
        self.timers = Timers::default();
        (self.unsettled, self.contends, self.wake) = (false, false, None);
        let Some(deployment) = self.state.deployments.get(name).map(shared) else {
            self.memory.forget(name);
            return;
        };
        if deployment.deleting.is_some() {
            self.delete(deployment);
        } else if let Some(record) = self.state.current(name).map(shared) {
            self.visit_revision(deployment, record);
        }
        let timers = std::mem::take(&mut self.timers);
        self.memory.put(name, timers);
    }

    fn visit_revision(&mut self, deployment: &'a Deployment, record: &'a RevisionRecord) {
        self.remove_services(deployment, record);
        for spec in depends::in_order(&record.spec) {
            self.visit_service(deployment, record, spec);
        }
        self.settle(deployment, record);
    }

    /// A revision that failed is the active one again once all of its rollouts completed.
    fn settle(&mut self, deployment: &Deployment, record: &RevisionRecord) {
        let completed = |service: &ServiceName| {
            let rollout = self.rollout(&(deployment.name.clone(), service.clone()));
            rollout.is_some_and(|r| r.to == record.number && r.state == RolloutState::Completed)
        };
        if record.status == RevisionStatus::Failed && record.spec.services.keys().all(completed) {
            self.settle_revision(record, deployment, RevisionStatus::Active);
        }
    }

    /// Writes how a revision ended.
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

    /// The last rollout of a service, as this pass leaves it.
    pub(crate) fn rollout(&self, key: &ServiceKey) -> Option<&Rollout> {
        self.rollouts.get(key).or_else(|| self.state.rollouts.get(key).map(shared))
    }

    /// Returns whether any replica is being replaced: a move that can wait does so.
    pub(crate) fn is_busy(&self) -> bool {
        self.ledger.has_replacements()
            || self.steps.iter().any(|step| matches!(step, Step::Place { .. }))
    }

    /// Makes the measured free memory known to the board, on first need.
    pub(crate) fn measure_board(&mut self) {
        self.board();
        let (state, now, pressure) = (self.state, self.now.mono, &self.memory.pressure);
        if let Some(board) = &mut self.board {
            board.measure(|node| pressure.free_memory(state, node, now));
        }
    }

    /// How many steps there are so far.
    pub(crate) fn n_steps(&self) -> usize {
        self.steps.len()
    }

    /// Writes a rollout unless it is as it was. It goes before the steps that it leads to, so that
    /// a batch that is cut in two never has instances older than their rollout.
    pub(crate) fn set_rollout(&mut self, place: usize, rollout: Rollout) {
        let key = (rollout.deployment.clone(), rollout.service.clone());
        if self.rollout(&key) != Some(&rollout) {
            self.unsettled = true;
            self.steps.insert(place, Step::SetRollout { rollout: rollout.clone() });
            self.rollouts.insert(key, rollout);
        }
    }

    pub(crate) fn board(&mut self) -> &mut Board<'a> {
        let (state, ledger, at) = (self.state, self.ledger, self.stamp());
        self.board.get_or_insert_with(|| Board::build(state, ledger, at))
    }

    pub(crate) fn push(&mut self, step: Step) {
        self.unsettled = true;
        self.steps.push(step);
    }

    /// Looks again at `at`, without being told.
    pub(crate) fn look_again(&mut self, at: Mono) {
        self.unsettled = true;
        self.wake = Some(self.wake.map_or(at, |wake| wake.min(at)));
    }

    /// The same by cluster time.
    pub(crate) fn look_again_at(&mut self, at: WallMs) {
        let wait = Duration::from_millis(at.0.saturating_sub(self.stamp().0));
        self.look_again(self.now.mono.plus(wait));
    }

    /// The stamp that a command sent now would have.
    pub(crate) fn stamp(&self) -> WallMs {
        releases::stamp(self.state, self.now)
    }

    /// Cluster time of the state: no later command is stamped earlier.
    pub(crate) fn cluster_time(&self) -> WallMs {
        self.state.cluster_time()
    }
}
