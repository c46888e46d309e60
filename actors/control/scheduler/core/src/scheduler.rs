//! The [`Scheduler`] core: triggers passes, batches their steps and tracks the proposals.
//!
//! State changes are debounced for 10 ms, up to 100 ms. A pass starts only after all earlier
//! proposals have completed and the state has advanced, so that no decision is made twice. Timers
//! run only while work is pending: an idle cluster neither wakes nor writes. Schedules and backups
//! have timers of their own, which start no pass.
//!
//! Tested by `tests/scheduler/properties.rs` and `tests/scheduler/golden.rs`.

use crate::cluster::rebalance::Rebalancer;
use crate::data::backups::Backups;
use crate::jobs::schedules::Schedules;
use crate::pass::timers::LocalState;
use crate::pass::{Plan, plan};
use crate::placement::allocations::Allocations;
use crate::proposal_timer::ProposalTimer;
use crate::{Dirty, Effect, Input, Settings};
use jaco_kit_core::{Backoff, Core, Mono, Now, OpId, OpIds, Restart};
use jaco_model::command::{Command, RunStep, Step};
use jaco_model::entity::Ipam;
use jaco_model::{DeploymentName, Fault, Revision, WallMs};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Quiet period between a state change and the pass.
const DEBOUNCE: Duration = Duration::from_millis(10);
/// Maximum delay of a pass while changes keep arriving.
const DEBOUNCE_MAX: Duration = Duration::from_millis(100);

/// Interval at which unsettled deployments are revisited without a trigger.
const RESYNC_INTERVAL: Duration = Duration::from_secs(30);

/// Maximum steps per command. The next pass recomputes the rest.
const STEPS_MAX: usize = 500;

/// Maximum bytes of text per command. Waiting reasons can list many nodes, and a raft entry is
/// limited to 1 MiB.
const BYTES_MAX: usize = 256 << 10;

/// Back-off after a rejected proposal.
const RETRY_FIRST: Duration = Duration::from_millis(250);
const RETRY_LIMIT: Duration = Duration::from_secs(10);

/// Assigns replicas to nodes. It runs on every node but proposes only on the leader.
#[derive(Debug)]
pub struct Scheduler {
    settings: Settings,
    leader: bool,
    state: Arc<State>,
    allocations: Allocations,
    local: LocalState,
    dirty: Dirty,
    /// Deployments that did not fit into the last pass. The next pass visits them first.
    deferred: BTreeSet<DeploymentName>,
    /// Debounce timer for changes that no pass has seen.
    trigger: Option<Trigger>,
    /// Deployments that have not converged, each with its next wake-up time.
    unsettled: BTreeMap<DeploymentName, Option<Mono>>,
    /// Unsettled deployments that every pass visits. The others wait for their own changes and
    /// timers.
    contending: BTreeSet<DeploymentName>,
    /// Empty on a follower.
    schedules: Schedules,
    /// Empty on a follower.
    backups: Backups,
    block_timer: ProposalTimer,
    /// `None` if the feature level is raised manually.
    level_timer: Option<ProposalTimer>,
    last_pass_at: Mono,
    /// Time of the last pass over all unsettled deployments.
    last_resync_at: Mono,
    in_flight: BTreeMap<OpId, Proposal>,
    /// The applied index that the state must have passed before the next pass.
    seen_index: Option<u64>,
    ops: OpIds,
    backoff: Backoff,
    untaken_pass: Option<Pass>,
}

/// A finished pass over the deployments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pass {
    /// Age of the oldest change that it saw first. `None` for a pass that only a timer caused.
    pub lag: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
struct Trigger {
    first: Mono,
    due: Mono,
}

/// The kind of a proposal in flight.
#[derive(Clone, Debug)]
enum Proposal {
    Ipam,
    Audit,
    Level,
    Schedule,
    Rollback { deployment: DeploymentName, from: Option<Revision> },
}

impl Scheduler {
    /// Creates a scheduler in the follower role. `seed` is for the jitter of retries.
    pub fn new(settings: Settings, seed: u64) -> Scheduler {
        Scheduler {
            settings,
            leader: false,
            state: Arc::new(State::default()),
            allocations: Allocations::default(),
            local: LocalState::default(),
            dirty: Dirty::All,
            deferred: BTreeSet::new(),
            trigger: None,
            unsettled: BTreeMap::new(),
            contending: BTreeSet::new(),
            schedules: Schedules::default(),
            backups: Backups::default(),
            block_timer: block_timer(),
            level_timer: level_timer(&settings),
            last_pass_at: Mono(0),
            last_resync_at: Mono(0),
            in_flight: BTreeMap::new(),
            seen_index: None,
            ops: OpIds::default(),
            backoff: Backoff::new(RETRY_FIRST, RETRY_LIMIT, seed),
            untaken_pass: None,
        }
    }

    /// Returns the latest pass, once. No decision depends on this call.
    pub fn take_pass(&mut self) -> Option<Pass> {
        self.untaken_pass.take()
    }

    /// Recomputes the deadlines for schedules, backups, idle blocks and the feature level.
    fn update_timers(&mut self, now: Now) {
        if self.leader {
            self.schedules.update(&self.state, now);
            self.backups.update(&self.state, now);
        }
        self.block_timer.update_deadline(&self.state, now);
        if let Some(level_timer) = &mut self.level_timer {
            level_timer.update_deadline(&self.state, now);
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

    /// Has the deployments visited whose runs may now be better off on another node.
    fn revisit_runs(&mut self, now: Now) {
        let movable = self.state.active_runs().filter(|run| self.state.is_movable(run));
        let names: BTreeSet<_> = movable.map(|run| run.deployment.clone()).collect();
        if self.leader && !names.is_empty() {
            self.dirty.add(Dirty::Deployments(names));
            self.trigger(now);
        }
    }

    /// Handles a change of role. Pending work is reset, because another leader may have acted in
    /// the meantime.
    fn set_leader(&mut self, now: Now, leader: bool) {
        if leader == self.leader {
            return;
        }
        self.leader = leader;
        self.local.reset();
        self.dirty = Dirty::All;
        self.deferred.clear();
        self.unsettled.clear();
        self.contending.clear();
        self.in_flight.clear();
        self.seen_index = None;
        self.backoff.reset();
        self.trigger = None;
        self.schedules = Schedules::default();
        self.backups = Backups::default();
        self.block_timer = block_timer();
        self.update_timers(now);
        if leader {
            self.trigger(now);
        }
    }

    fn on_proposed(&mut self, now: Now, op: OpId, result: Result<(), Fault>) {
        let Some(proposal) = self.in_flight.remove(&op) else { return };
        let Err(fault) = result else {
            self.backoff.reset();
            return;
        };
        if let Proposal::Rollback { deployment, from: Some(from) } = proposal
            && !fault.code.is_retryable()
        {
            self.local.deployments.record_rejected_rollback(deployment, from);
        }
        // No state change will trigger the next pass, so retry on a timer.
        self.seen_index = None;
        let delay = self.backoff.next_delay();
        self.trigger_at(now, now.mono.plus(delay));
    }

    /// Runs a pass and proposes the steps of schedules and backups, as far as they are due.
    fn act(&mut self, now: Now) -> Vec<Effect> {
        if self.deadline().is_none_or(|deadline| deadline > now.mono) {
            return Vec::new();
        }
        let is_pass_due = self.next_pass().is_some_and(|at| at <= now.mono);
        let mut effects = if is_pass_due { self.pass(now) } else { Vec::new() };
        // A command of their own, so that a large rollout leaves room for them.
        let mut steps = self.schedules.fire(now, STEPS_MAX);
        steps.extend(self.backups.fire(now, STEPS_MAX.saturating_sub(steps.len())));
        if !steps.is_empty() {
            let command = Command::Schedule { based_on: self.state.applied_index, steps };
            effects.push(self.propose(Proposal::Schedule, command));
        }
        if !effects.is_empty() {
            // The wait for the state counts from here, also if no pass was due.
            self.seen_index = Some(self.state.applied_index);
            self.last_pass_at = now.mono;
        }
        effects
    }

    /// Returns true if the state does not include the last proposal yet.
    fn awaits_state(&self) -> bool {
        self.seen_index.is_some_and(|seen| self.state.applied_index <= seen)
    }

    fn next_pass(&self) -> Option<Mono> {
        let tick = self.last_pass_at.plus(RESYNC_INTERVAL);
        if self.awaits_state() {
            return Some(tick);
        }
        let resync = if self.unsettled.is_empty() { None } else { Some(tick) };
        let timers = [
            resync,
            self.block_timer.deadline(),
            self.level_timer.as_ref().and_then(ProposalTimer::deadline),
            self.local.rebalancer.deadline(),
            self.trigger.map(|trigger| trigger.due),
        ];
        self.unsettled.values().chain(&timers).flatten().min().copied()
    }

    fn pass(&mut self, now: Now) -> Vec<Effect> {
        let plan = self.plan(now);
        self.propose_plan(now, plan)
    }

    /// Visits the deployments that are due. Returns the plan with as many steps as fit into one
    /// command.
    fn plan(&mut self, now: Now) -> Plan {
        let state = Arc::clone(&self.state);
        let reported = self.allocations.update(&state);
        self.dirty.add(Dirty::Deployments(reported));
        let names = self.deployments_to_visit(&state, now.mono);
        let lag = self.trigger.take().map(|trigger| now.mono.since(trigger.first));
        self.untaken_pass = Some(Pass { lag });
        self.last_pass_at = now.mono;
        self.dirty = Dirty::Deployments(BTreeSet::new());

        let Scheduler { settings, allocations, local, .. } = self;
        let mut plan = plan(&state, settings, allocations, local, now, &names, STEPS_MAX);
        let (visited, deferred) = names.split_at(plan.n_visited);
        for name in visited {
            self.unsettled.remove(name);
            self.contending.remove(name);
        }
        self.contending.extend(plan.contending.drain(..));
        self.unsettled.extend(std::mem::take(&mut plan.unsettled));
        self.deferred = deferred.iter().cloned().collect();
        let n_first = first_batch_len(&plan.steps);
        if plan.steps.len() > n_first {
            // The next pass recomputes the steps that are cut off here.
            plan.steps.truncate(n_first);
            self.dirty = Dirty::Deployments(visited.iter().cloned().collect());
        }
        plan
    }

    /// Proposes the plan, together with the changes to the cluster that are due.
    fn propose_plan(&mut self, now: Now, plan: Plan) -> Vec<Effect> {
        let state = Arc::clone(&self.state);
        let Plan { mut steps, rollbacks, audit_events, .. } = plan;
        let limit = STEPS_MAX.saturating_sub(steps.len());
        let releases = self.block_timer.fire(&state, now, |at| releases(&state, at, limit));
        steps.extend(releases.into_iter().flatten());
        let mut effects = Vec::new();
        // A cluster created by an older version may have no IPAM configuration.
        if state.cluster.as_ref().is_some_and(|cluster| cluster.ipam.is_none()) {
            let command = Command::EstablishAddresses(Ipam::default());
            effects.push(self.propose(Proposal::Ipam, command));
        }
        if let Some(timer) = &mut self.level_timer
            && let Some(level) = timer.fire(&state, now, |at| due_level(&state, at))
        {
            effects.push(self.propose(Proposal::Level, Command::raise_level(level)));
        }
        if !steps.is_empty() {
            let command = Command::Schedule { based_on: state.applied_index, steps };
            effects.push(self.propose(Proposal::Schedule, command));
        }
        for event in audit_events {
            effects.push(self.propose(Proposal::Audit, event));
        }
        for rollback in rollbacks {
            let proposal = Proposal::Rollback {
                deployment: rollback.deployment.clone(),
                from: rollback.expected_revision,
            };
            effects.push(self.propose(proposal, Command::Rollback(rollback)));
        }
        effects
    }

    fn propose(&mut self, proposal: Proposal, command: Command) -> Effect {
        let op = self.ops.next_id();
        self.in_flight.insert(op, proposal);
        Effect::Propose { op, command }
    }

    /// Returns the deployments to visit: deferred ones first, then dirty, due and contending ones.
    fn deployments_to_visit(&mut self, state: &State, now: Mono) -> Vec<DeploymentName> {
        let is_tick = now >= self.last_resync_at.plus(RESYNC_INTERVAL);
        if is_tick {
            self.last_resync_at = now;
        }
        let due =
            self.unsettled.iter().filter(|(_, wake)| is_tick || wake.is_some_and(|at| at <= now));
        let waiting = due.map(|(name, _)| name).chain(&self.contending);
        let mut names: BTreeSet<_> = match &self.dirty {
            Dirty::All => state.deployments.keys().collect(),
            Dirty::Deployments(dirty) => dirty.iter().chain(waiting).collect(),
        };
        names.retain(|name| !self.deferred.contains(*name));
        self.deferred.iter().chain(names).cloned().collect()
    }
}

/// Returns the number of steps that fit into one command, at least 1.
fn first_batch_len(steps: &[Step]) -> usize {
    let texts = |fault: &Fault| {
        let details = fault.details.iter().map(|(key, value)| key.len() + value.len());
        fault.message.len() + details.sum::<usize>()
    };
    let size = |step: &Step| match step {
        Step::Explain { waiting, .. } => waiting.as_ref().map_or(0, texts),
        Step::Run { change: RunStep::Explain { waiting, .. } } => texts(waiting),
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

/// Returns the timer for the block that has been idle longest. It repeats a release that was too
/// early by cluster time.
fn block_timer() -> ProposalTimer {
    ProposalTimer::new(|state| Some(state.idle_blocks().next()?.0), Duration::from_secs(1))
}

/// Returns steps that give at most `limit` idle address blocks back to the pool. The state machine
/// checks the idle time again against the timestamp of the command.
fn releases(state: &State, at: WallMs, limit: usize) -> Option<Vec<Step>> {
    let due = state.idle_blocks().take_while(|(due, ..)| *due <= at).take(limit);
    let steps =
        due.map(|(_, scope, node)| Step::ReleaseBlock { scope: scope.clone(), node: node.clone() });
    let steps = Vec::from_iter(steps);
    if steps.is_empty() { None } else { Some(steps) }
}

/// Returns the timer that raises the cluster's feature level one day after the last node was
/// upgraded. It repeats a proposal that had no effect.
fn level_timer(settings: &Settings) -> Option<ProposalTimer> {
    if !settings.raises_level {
        return None;
    }
    Some(ProposalTimer::new(State::level_rises_at, Duration::from_secs(60)))
}

fn due_level(state: &State, at: WallMs) -> Option<u32> {
    if state.level_rises_at()? <= at { Some(state.supported_level()) } else { None }
}

impl Core for Scheduler {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        match input {
            Input::StateChanged { state, dirty } => {
                if !state.nodes.ptr_eq(&self.state.nodes) {
                    self.local.pressure.retain_members(&state);
                }
                self.state = state;
                self.dirty.add(dirty);
                self.update_timers(now);
                if self.leader {
                    self.trigger(now);
                }
            }
            Input::Leadership(leader) => self.set_leader(now, leader),
            Input::Settings(settings) => {
                self.level_timer = level_timer(&settings);
                self.settings = settings;
                self.local.rebalancer = Rebalancer::default();
                self.update_timers(now);
                if self.leader {
                    self.dirty.add(Dirty::All);
                    self.trigger(now);
                }
            }
            Input::LoadSampled(node, load) => {
                self.local.pressure.record(now, node, load);
                if self.settings.rebalances {
                    self.local.rebalancer.watch(&self.local.pressure, now.mono);
                }
            }
            Input::Suspects(nodes) => {
                self.local.silent.suspects = nodes;
                self.revisit_runs(now);
            }
            Input::Restarting(nodes) => {
                self.local.silent.restarting = nodes;
                self.revisit_runs(now);
            }
            Input::Proposed { op, result } => self.on_proposed(now, op, result),
        }
        self.act(now)
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        self.act(now)
    }

    fn deadline(&self) -> Option<Mono> {
        if !self.leader || !self.in_flight.is_empty() {
            return None;
        }
        if self.awaits_state() {
            return self.next_pass();
        }
        [self.schedules.deadline(), self.backups.deadline(), self.next_pass()]
            .into_iter()
            .flatten()
            .min()
    }

    fn check_invariants(&self) {
        debug_assert!(self.leader || self.in_flight.is_empty(), "a follower proposed something");
    }
}

impl Restart for Scheduler {
    fn resume(&mut self, _: Now, epoch: u32) {
        self.ops = OpIds::of_epoch(epoch);
    }
}
