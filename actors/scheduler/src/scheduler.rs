//! [`Scheduler`]: when a pass runs, and what becomes of its proposals.
//!
//! Changes are gathered for 10 ms, at most for 100 ms. A pass starts only when everything proposed
//! before was answered and the state has moved on, so that no decision is taken twice. Without
//! anything unsettled there is no timer but that of addresses that nobody uses any more: an idle
//! cluster neither wakes nor writes.

use crate::ledger::Ledger;
use crate::levels::Levels;
use crate::memory::Memory;
use crate::pass::{Plan, plan};
use crate::rebalance::Rebalancer;
use crate::releases::Releases;
use crate::{Dirty, Effect, Input, Settings};
use jaco_kit_core::{Backoff, Core, Mono, Now, OpId, OpIds};
use jaco_model::command::{Command, Step};
use jaco_model::entity::Ipam;
use jaco_model::{DeploymentName, Fault, Revision, level};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Quiet time after a change before a pass looks at it, and the longest wait in a steady stream.
const DEBOUNCE: Duration = Duration::from_millis(10);
const DEBOUNCE_MAX: Duration = Duration::from_millis(100);

/// How often unsettled deployments are looked at without being told.
const SAFETY_TICK: Duration = Duration::from_secs(30);

/// Steps in one command; a larger pass goes on once the first part is applied.
const STEPS_MAX: usize = 500;

/// Texts in one command, in bytes; reasons of waiting slots name many nodes. Raft takes 1 MiB.
const BYTES_MAX: usize = 256 << 10;

/// Waits after a refused proposal.
const RETRY_FIRST: Duration = Duration::from_millis(250);
const RETRY_LIMIT: Duration = Duration::from_secs(10);

/// Decides what runs where. Only the leader's one acts.
#[derive(Debug)]
pub struct Scheduler {
    settings: Settings,
    leader: bool,
    state: Arc<State>,
    ledger: Ledger,
    memory: Memory,
    dirty: Dirty,
    /// Deployments that the last pass had no room for; they come first in the next.
    left: BTreeSet<DeploymentName>,
    /// The first change that no pass has seen, and when to look at it.
    trigger: Option<Trigger>,
    /// Unsettled deployments and when to look again.
    unsettled: BTreeMap<DeploymentName, Option<Mono>>,
    /// Those of them that every pass looks at. The others wait for their own changes and timers.
    contending: BTreeSet<DeploymentName>,
    releases: Releases,
    /// `None` when people raise the level.
    levels: Option<Levels>,
    looked_at: Mono,
    /// The last pass over all unsettled deployments.
    reviewed_at: Mono,
    in_flight: BTreeMap<OpId, Proposal>,
    /// The applied index that the state must have passed before the next pass.
    seen_index: Option<u64>,
    ops: OpIds,
    backoff: Backoff,
}

#[derive(Clone, Copy, Debug)]
struct Trigger {
    first: Mono,
    due: Mono,
}

/// What an answer is about.
#[derive(Clone, Debug)]
enum Proposal {
    Addresses,
    Audit,
    Level,
    Schedule,
    Rollback { deployment: DeploymentName, from: Option<Revision> },
}

impl Scheduler {
    /// A scheduler that leads nothing yet. `seed` spreads the retries of refused proposals.
    pub fn new(settings: Settings, seed: u64) -> Scheduler {
        Scheduler {
            settings,
            leader: false,
            state: Arc::new(State::default()),
            ledger: Ledger::default(),
            memory: Memory::default(),
            dirty: Dirty::All,
            left: BTreeSet::new(),
            trigger: None,
            unsettled: BTreeMap::new(),
            contending: BTreeSet::new(),
            releases: Releases::default(),
            levels: settings.raises_level.then(Levels::default),
            looked_at: Mono(0),
            reviewed_at: Mono(0),
            in_flight: BTreeMap::new(),
            seen_index: None,
            ops: OpIds::default(),
            backoff: Backoff::new(RETRY_FIRST, RETRY_LIMIT, seed),
        }
    }

    /// Sets the timers of what is due some day.
    fn look(&mut self, now: Now) {
        self.releases.look(&self.state, now);
        if let Some(levels) = &mut self.levels {
            levels.look(&self.state, now);
        }
    }

    fn trigger(&mut self, now: Now) {
        let first = self.trigger.map_or(now.mono, |trigger| trigger.first);
        let due = now.mono.plus(DEBOUNCE).min(first.plus(DEBOUNCE_MAX));
        self.trigger = Some(Trigger { first, due });
    }

    fn trigger_at(&mut self, now: Now, due: Mono) {
        self.trigger = Some(Trigger { first: now.mono, due });
    }

    /// Everything but the state starts over: another leader may have decided meanwhile.
    fn lead(&mut self, now: Now, leader: bool) {
        if leader == self.leader {
            return;
        }
        self.leader = leader;
        self.memory.reset();
        self.dirty = Dirty::All;
        self.left.clear();
        self.unsettled.clear();
        self.contending.clear();
        self.in_flight.clear();
        self.seen_index = None;
        self.backoff.reset();
        self.trigger = None;
        self.releases = Releases::default();
        self.look(now);
        if leader {
            self.trigger(now);
        }
    }

    fn proposed(&mut self, now: Now, op: OpId, result: Result<(), Fault>) {
        let Some(proposal) = self.in_flight.remove(&op) else { return };
        let Err(fault) = result else {
            self.backoff.reset();
            return;
        };
        if let Proposal::Rollback { deployment, from: Some(from) } = proposal
            && !fault.code.is_retryable()
        {
            self.memory.refuse(deployment, from, fault);
        }
        // Nothing was applied, so no change of the state will call for the next pass.
        self.seen_index = None;
        let delay = self.backoff.next_delay();
        self.trigger_at(now, now.mono.plus(delay));
    }

    fn is_due(&self, now: Now) -> bool {
        self.deadline().is_some_and(|deadline| deadline <= now.mono)
    }

    fn pass(&mut self, now: Now) -> Vec<Effect> {
        let state = Arc::clone(&self.state);
        let reported = self.ledger.follow(&state);
        self.mark(Dirty::Deployments(reported));
        let names = self.names(&state, now.mono);
        self.trigger = None;
        self.looked_at = now.mono;
        self.dirty = Dirty::Deployments(BTreeSet::new());

        let Scheduler { settings, ledger, memory, .. } = self;
        let plan = plan(&state, settings, ledger, memory, now, &names, STEPS_MAX);
        let Plan { mut steps, rollbacks, audit_events, unsettled, contending, n_visited } = plan;
        let (visited, left) = names.split_at(n_visited);
        for name in visited {
            self.unsettled.remove(name);
            self.contending.remove(name);
        }
        self.contending.extend(contending);
        self.unsettled.extend(unsettled);
        self.left = left.iter().cloned().collect();
        let n_first = first_batch(&steps);
        if steps.len() > n_first {
            steps.truncate(n_first);
            self.dirty = Dirty::Deployments(visited.iter().cloned().collect());
        }
        let room = STEPS_MAX.saturating_sub(steps.len());
        steps.extend(self.releases.due(&state, now, room));
        let mut effects = Vec::new();
        if state.cluster.as_ref().is_some_and(|cluster| cluster.ipam.is_none()) {
            let command = Command::EstablishAddresses(Ipam::default());
            effects.push(self.propose(Proposal::Addresses, command));
        }
        if let Some(level) = self.levels.as_mut().and_then(|levels| levels.due(&state, now)) {
            effects.push(self.propose(Proposal::Level, Command::RaiseFeatureLevel { level }));
        }
        if !steps.is_empty() {
            let command = Command::Schedule { based_on: state.applied_index, steps };
            effects.push(self.propose(Proposal::Schedule, command));
        }
        for event in audit_events {
            effects.push(self.propose(Proposal::Audit, event));
        }
        for rollback in rollbacks {
            let (deployment, from) = (rollback.deployment.clone(), rollback.expected_revision);
            let proposal = Proposal::Rollback { deployment, from };
            effects.push(self.propose(proposal, Command::Rollback(rollback)));
        }
        if !effects.is_empty() {
            self.seen_index = Some(state.applied_index);
        }
        effects
    }

    fn propose(&mut self, proposal: Proposal, command: Command) -> Effect {
        let op = self.ops.next_id();
        self.in_flight.insert(op, proposal);
        Effect::Propose { op, command }
    }

    /// What changed, and what waits: room that one deployment leaves another may take.
    fn names(&mut self, state: &State, now: Mono) -> Vec<DeploymentName> {
        let is_tick = now >= self.reviewed_at.plus(SAFETY_TICK);
        if is_tick {
            self.reviewed_at = now;
        }
        let due =
            self.unsettled.iter().filter(|(_, wake)| is_tick || wake.is_some_and(|at| at <= now));
        let waiting = due.map(|(name, _)| name).chain(&self.contending);
        let mut names: BTreeSet<_> = match &self.dirty {
            Dirty::All => state.deployments.keys().collect(),
            Dirty::Deployments(dirty) => dirty.iter().chain(waiting).collect(),
        };
        names.retain(|name| !self.left.contains(*name));
        self.left.iter().chain(names).cloned().collect()
    }

    fn mark(&mut self, dirty: Dirty) {
        match (&mut self.dirty, dirty) {
            (Dirty::All, _) => {}
            (known, Dirty::All) => *known = Dirty::All,
            (Dirty::Deployments(known), Dirty::Deployments(more)) => known.extend(more),
        }
    }
}

/// How many steps go into the first command: at least one, and no more than fit.
fn first_batch(steps: &[Step]) -> usize {
    let texts = |fault: &Fault| {
        let details = fault.details.iter().map(|(key, value)| key.len() + value.len());
        fault.message.len() + details.sum::<usize>()
    };
    let size = |step: &Step| match step {
        Step::Explain { waiting, .. } => waiting.as_ref().map_or(0, texts),
        Step::SetRollout { rollout } => rollout.reason.as_ref().map_or(0, texts),
        _ => 0,
    };
    let mut bytes = 0;
    let fits = |step: &&Step| {
        bytes += size(step);
        bytes <= BYTES_MAX
    };
    steps.iter().take(STEPS_MAX).take_while(fits).count().max(1)
}

impl Core for Scheduler {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        match input {
            Input::StateChanged { state, dirty } => {
                if state.nodes.len() < self.state.nodes.len() {
                    self.memory.pressure.retain_members(&state);
                }
                self.state = state;
                self.mark(dirty);
                self.look(now);
                if self.leader {
                    self.trigger(now);
                }
            }
            Input::Leadership(leader) => self.lead(now, leader),
            Input::Settings(settings) => {
                self.levels = settings.raises_level.then(Levels::default);
                self.settings = settings;
                self.memory.rebalancer = Rebalancer::default();
                self.look(now);
                if self.leader {
                    self.mark(Dirty::All);
                    self.trigger(now);
                }
            }
            Input::LoadSampled(node, load) => {
                self.memory.pressure.record(now, node, load);
                if self.settings.rebalances && self.state.feature_level() >= level::REBALANCING {
                    self.memory.rebalancer.watch(&self.memory.pressure, now.mono);
                }
            }
            Input::Proposed { op, result } => self.proposed(now, op, result),
        }
        if self.is_due(now) { self.pass(now) } else { Vec::new() }
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        if self.is_due(now) { self.pass(now) } else { Vec::new() }
    }

    fn deadline(&self) -> Option<Mono> {
        if !self.leader || !self.in_flight.is_empty() {
            return None;
        }
        let tick = self.looked_at.plus(SAFETY_TICK);
        if self.seen_index.is_some_and(|seen| self.state.applied_index <= seen) {
            // What was decided is on its way into the state.
            return Some(tick);
        }
        let tick = (!self.unsettled.is_empty()).then_some(tick);
        let timers = self.unsettled.values().flatten().copied();
        let level = self.levels.as_ref().and_then(Levels::next);
        let timers = timers.chain(tick).chain(self.releases.next()).chain(level);
        let timers = timers.chain(self.memory.rebalancer.deadline());
        timers.chain(self.trigger.map(|trigger| trigger.due)).min()
    }

    fn check_invariants(&self) {
        debug_assert!(self.leader || self.in_flight.is_empty(), "a follower proposed something");
    }
}
