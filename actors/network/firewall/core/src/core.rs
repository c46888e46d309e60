//! [`FirewallCore`] decides when to write, read back and repair the nftables table.
//!
//! | event | action |
//! |---|---|
//! | start | read the table of the previous run, then write the whole table |
//! | policy changed | write the changed elements, or the whole table if rules differ |
//! | whole table written | read it back as a self-test |
//! | read-back matches | read again after 30 s, or when another process changes the table |
//! | read-back differs | rewrite the whole table immediately |
//! | operation failed | retry after 1 s, doubling up to 30 s |
//! | another process wrote meanwhile | retry immediately, and then as after a failure |
//!
//! Covered by `tests/firewall/reconcile.rs` and `tests/firewall/random.rs`.

use crate::build_rules::ruleset;
use crate::conntrack::{FlowFilter, ended_flows};
use crate::conntrack_queue::ConntrackQueue;
use crate::debounce::Debounce;
use crate::diff::{Change, diff};
use crate::drift::{Drift, RepairReporter, difference};
use crate::effect::{Effect, Report};
use crate::input::{FirewallError, FirewallErrorKind, Input, TableSnapshot, Written};
use crate::isolation::{Isolation, Reason};
use crate::policy::Policy;
use crate::policy_source::{Latest, PolicySource};
use crate::sets::forget_expired;
use crate::settings::{Options, Settings};
use crate::types::Ruleset;
use jaco_kit_core::{Backoff, Core, Mono, Now, OpId, OpIds, Restart};
use jaco_model::NodeId;
use std::sync::Arc;

/// Reconciles the firewall of one node with its policy.
#[derive(Debug)]
pub struct FirewallCore {
    settings: Settings,
    source: PolicySource,
    pending: Debounce,
    /// The policy and its ruleset; `None` until the cluster has a pool.
    desired: Option<(Arc<Policy>, Arc<Ruleset>)>,
    /// Last known table in the kernel; `None` if there is no table.
    installed: Option<Arc<Ruleset>>,
    /// Last known nftables generation id.
    generation: u32,
    in_flight: Option<(OpId, Operation)>,
    next_read: Option<ReadReason>,
    rewrite: bool,
    /// Forbidden packets may have passed, so conntrack is checked after the next write.
    check_conntrack: bool,
    drift: Option<Drift>,
    repairs: RepairReporter,
    flows: ConntrackQueue,
    isolation: Isolation,
    absent_since: Option<Mono>,
    failing_since: Option<Mono>,
    conflicts: u32,
    not_before: Mono,
    read_due: Option<Mono>,
    backoff: Backoff,
    ops: OpIds,
}

/// The table operation in flight.
#[derive(Debug)]
enum Operation {
    Read(ReadReason),
    WriteTable(Arc<Ruleset>),
    WriteElements(Arc<Ruleset>),
}

/// The purpose of a read-back.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ReadReason {
    /// Find the table that the previous run left.
    Start,
    /// Verify a full write.
    SelfTest,
    /// Check for changes by another process.
    DriftCheck { since: Mono, by: Option<String> },
}

impl FirewallCore {
    /// Creates a core without a policy. `seed` seeds the jitter of the back-off.
    pub fn new(me: NodeId, options: Options, settings: Settings, seed: u64) -> FirewallCore {
        let backoff = Backoff::new(settings.retry_first, settings.retry_limit, seed);
        FirewallCore {
            settings,
            source: PolicySource::new(me, options),
            pending: Debounce::default(),
            desired: None,
            installed: None,
            generation: 0,
            in_flight: None,
            next_read: Some(ReadReason::Start),
            rewrite: true,
            check_conntrack: true,
            drift: None,
            repairs: RepairReporter::default(),
            flows: ConntrackQueue::default(),
            isolation: Isolation::Unavailable { reason: Reason::Starting, exposed: false },
            absent_since: None,
            failing_since: None,
            conflicts: 0,
            not_before: Mono(0),
            read_due: None,
            backoff,
            ops: OpIds::default(),
        }
    }

    /// Returns the isolation status, which determines if containers may start.
    pub fn isolation(&self) -> &Isolation {
        &self.isolation
    }

    /// Returns the policy that the core is enforcing.
    pub fn policy(&self) -> Option<&Arc<Policy>> {
        self.desired.as_ref().map(|(policy, _)| policy)
    }

    /// Returns true if the table matches the latest policy and has been read back since the last
    /// full write.
    pub fn is_settled(&self) -> bool {
        self.isolation.is_available() && self.in_flight.is_none() && self.next_due().is_none()
    }

    fn handle_input(&mut self, now: Mono, input: Input) -> Vec<Effect> {
        match input {
            Input::StateChanged(state) => {
                self.source.latest = Some(Latest::State(state));
                self.pending.record_change(now);
            }
            Input::PolicyChanged(policy) => {
                self.source.latest = Some(Latest::Policy(policy));
                self.pending.record_change(now);
            }
            Input::LocalAddressesChanged(local_addresses) => {
                self.source.local_addresses = local_addresses;
                self.pending.record_change(now);
            }
            Input::Suspects(suspects) => {
                self.source.suspects = suspects;
                self.pending.record_change(now);
            }
            Input::Drifted { by } => self.schedule_drift_check(now, by),
            Input::Written { op, result } => {
                if let Some(operation) = self.take_operation(op) {
                    self.on_written(now, operation, result);
                }
            }
            Input::ReadBack { op, result } => {
                if let Some(Operation::Read(reason)) = self.take_operation(op) {
                    return self.on_read_back(now, reason, result);
                }
            }
            Input::FlowsEnded { op, result } => {
                self.flows.complete(now, op, result.is_ok(), self.settings.retry_first);
            }
        }
        Vec::new()
    }

    fn take_operation(&mut self, op: OpId) -> Option<Operation> {
        self.in_flight.take_if(|(id, _)| *id == op).map(|(_, operation)| operation)
    }

    /// Schedules a drift check. A read that is already scheduled would find the same drift.
    fn schedule_drift_check(&mut self, now: Mono, by: Option<String>) {
        if self.next_read.is_none() {
            self.next_read = Some(ReadReason::DriftCheck { since: now, by });
        }
    }

    fn on_written(
        &mut self,
        now: Mono,
        operation: Operation,
        result: Result<Written, FirewallError>,
    ) {
        let (is_full, target) = match operation {
            Operation::WriteTable(target) => (true, target),
            Operation::WriteElements(target) => (false, target),
            Operation::Read(_) => return,
        };
        let written = match result {
            Ok(written) => written,
            Err(error) => return self.on_write_failed(now, is_full, error),
        };
        self.generation = written.generation;
        self.absent_since = None;
        let before = self.installed.replace(target.clone());
        if let Some((policy, _)) = &self.desired {
            if let Some(before) = before {
                self.flows.add(ended_flows(&before, &target, policy));
            }
            if std::mem::take(&mut self.check_conntrack) {
                self.flows.add(vec![FlowFilter::Forbidden(policy.clone())]);
            }
        }
        if is_full {
            self.rewrite = false;
            self.next_read = Some(ReadReason::SelfTest);
            // Limits the rate of rewrites if another process keeps changing the table.
            self.not_before = now.plus(self.settings.repair_gap);
        } else {
            // No self-test is needed: the rules were verified before, and only elements changed.
            self.reset_failures();
            self.isolation = Isolation::Available;
        }
    }

    fn on_write_failed(&mut self, now: Mono, is_full: bool, error: FirewallError) {
        let since = *self.failing_since.get_or_insert(now);
        // The next attempt needs the current table and generation.
        self.schedule_drift_check(now, None);
        if !is_full && now.since(since) >= self.settings.rewrite_after {
            self.rewrite = true;
        } else {
            self.retry(now, error.kind, Reason::Rejected(error.message));
        }
    }

    fn on_read_back(
        &mut self,
        now: Mono,
        reason: ReadReason,
        result: Result<TableSnapshot, FirewallError>,
    ) -> Vec<Effect> {
        let found = match result {
            Ok(found) => found,
            Err(error) => {
                self.next_read = Some(reason);
                self.retry(now, error.kind, Reason::Unreadable(error.message));
                return Vec::new();
            }
        };
        let is_newer = found.generation != self.generation;
        self.generation = found.generation;
        self.read_due = Some(now.plus(self.settings.read_every));
        if found.ruleset.is_none() {
            self.absent_since.get_or_insert(now);
        }
        if let (Some(installed), Some(found)) = (&mut self.installed, &found.ruleset)
            && **installed != *found
        {
            forget_expired(Arc::make_mut(installed), found);
        }
        let is_same = found.ruleset.as_ref() == self.installed.as_deref();
        let before = self.installed.clone();
        if !is_same {
            self.installed = found.ruleset.map(Arc::new);
        }
        match reason {
            ReadReason::Start => {}
            _ if is_same && !self.rewrite => self.on_verified(now),
            _ if is_same => {}
            // The generation is unchanged, so no other process can have caused the difference.
            ReadReason::SelfTest if !is_newer => {
                return self.on_self_test_failed(now, before.as_deref());
            }
            ReadReason::SelfTest => self.on_drift(now, None, before.as_deref()),
            ReadReason::DriftCheck { since, by } => self.on_drift(since, by, before.as_deref()),
        }
        Vec::new()
    }

    /// Handles a read-back that matches the last write. Isolation stays unavailable while the
    /// kernel keeps rejecting a later change.
    fn on_verified(&mut self, now: Mono) {
        if self.failing_since.is_none() || !self.is_behind() {
            self.reset_failures();
            self.isolation = Isolation::Available;
        }
        if let Some(drift) = self.drift.take() {
            self.repairs.done(now, drift);
        }
    }

    fn on_self_test_failed(&mut self, now: Mono, before: Option<&Ruleset>) -> Vec<Effect> {
        let difference = self.difference(before);
        self.rewrite = true;
        self.check_conntrack = true;
        self.fail(now, Reason::SelfTest(difference.clone()));
        vec![Effect::Report(Report::SelfTestFailed { difference })]
    }

    fn on_drift(&mut self, since: Mono, by: Option<String>, before: Option<&Ruleset>) {
        let difference = self.difference(before);
        self.drift.get_or_insert(Drift { since, difference, by });
        self.rewrite = true;
        self.check_conntrack = true;
        if self.isolation.is_available() {
            self.isolation = Isolation::Unavailable { reason: Reason::Changed, exposed: false };
        }
    }

    fn difference(&self, before: Option<&Ruleset>) -> String {
        let nothing = Ruleset::default();
        difference(before.unwrap_or(&nothing), self.installed.as_deref())
    }

    /// Returns true if the desired ruleset differs from the installed one.
    fn is_behind(&self) -> bool {
        // This runs in every step. `Arc` compares pointers first, which usually avoids comparing
        // the rules.
        self.desired.as_ref().is_some_and(|(_, desired)| Some(desired) != self.installed.as_ref())
    }

    fn reset_failures(&mut self) {
        self.backoff.reset();
        self.failing_since = None;
        self.conflicts = 0;
    }

    /// Schedules the next attempt after an operation has failed.
    ///
    /// Docker changes its own tables dozens of times in a row when it adds or removes a network,
    /// and each change makes our operation conflict. Our table is intact meanwhile, so conflicts
    /// make isolation unavailable only if they outlast the first back-off.
    fn retry(&mut self, now: Mono, kind: FirewallErrorKind, reason: Reason) {
        if kind != FirewallErrorKind::Conflict {
            return self.fail(now, reason);
        }
        self.conflicts += 1;
        if self.conflicts <= self.settings.immediate_retries {
            return;
        }
        if self.backoff.failures() == 0 {
            self.back_off(now);
        } else {
            self.fail(now, reason);
        }
    }

    fn fail(&mut self, now: Mono, reason: Reason) {
        self.back_off(now);
        self.isolation = Isolation::Unavailable { reason, exposed: false };
    }

    fn back_off(&mut self, now: Mono) {
        self.failing_since.get_or_insert(now);
        self.conflicts = 0;
        self.not_before = now.plus(self.backoff.next_delay());
    }

    /// Recomputes the desired ruleset once the debounce period or a delay of connections has ended.
    /// The first policy is not debounced.
    fn refresh_policy(&mut self, now: Mono) {
        let Settings { debounce, debounce_max, .. } = self.settings;
        let is_first = self.desired.is_none();
        let times = [self.pending.due(debounce, debounce_max), self.source.deadline()];
        if is_first || times.into_iter().flatten().any(|due| due <= now) {
            self.pending.clear();
            let Some(policy) = self.source.current(now) else { return };
            // Before the write, after which the entries that name the clients are deleted.
            self.flows.add(self.source.take_given_up(&policy));
            if self.desired.as_ref().is_none_or(|(known, _)| *known != policy) {
                let ruleset = Arc::new(ruleset(&policy));
                self.desired = Some((policy, ruleset));
            }
        }
    }

    /// Starts the next table operation, unless one is in flight or the back-off has not expired.
    fn next_operation(&mut self, now: Mono) -> Option<Effect> {
        let (_, desired) = self.desired.as_ref()?;
        if self.in_flight.is_some() || now < self.not_before && !self.is_self_test_due() {
            return None;
        }
        if self.next_read.is_none() && self.read_due.is_some_and(|due| due <= now) {
            self.next_read = Some(ReadReason::DriftCheck { since: now, by: None });
        }
        // Reads go first, because the diff below needs the current table.
        if let Some(reason) = self.next_read.take() {
            let op = self.ops.next_id();
            self.in_flight = Some((op, Operation::Read(reason)));
            return Some(Effect::ReadBack { op });
        }
        let desired = desired.clone();
        let change = match &self.installed {
            Some(installed) if !self.rewrite => diff(installed, &desired),
            _ => Change::Everything,
        };
        let (operation, effect) = match change {
            Change::Nothing => return None,
            Change::Elements(delta) => {
                let op = self.ops.next_id();
                let generation = self.generation;
                (
                    (op, Operation::WriteElements(desired)),
                    Effect::WriteElements { op, delta, generation },
                )
            }
            Change::Everything => {
                let op = self.ops.next_id();
                let operation = (op, Operation::WriteTable(desired.clone()));
                (operation, Effect::Write { op, ruleset: desired })
            }
        };
        self.in_flight = Some(operation);
        Some(effect)
    }

    /// The self-test follows the write immediately, except after a failure.
    fn is_self_test_due(&self) -> bool {
        self.next_read == Some(ReadReason::SelfTest) && self.backoff.failures() == 0
    }

    /// Starts due operations and reports the isolation status if it differs from `reported`.
    fn finish_step(
        &mut self,
        now: Mono,
        reported: &Isolation,
        mut effects: Vec<Effect>,
    ) -> Vec<Effect> {
        self.refresh_policy(now);
        effects.extend(self.next_operation(now));
        effects.extend(self.flows.next_operation(now, &mut self.ops));
        let is_exposed = self.exposed_at().is_some_and(|at| at <= now);
        if let Isolation::Unavailable { exposed, .. } = &mut self.isolation {
            *exposed = is_exposed;
        }
        if self.isolation != *reported {
            effects.push(Effect::Report(Report::Isolation(self.isolation.clone())));
        }
        let report = self.repairs.report(now, self.settings.report_every);
        effects.extend(report.map(Effect::Report));
        effects
    }

    fn exposed_at(&self) -> Option<Mono> {
        Some(self.absent_since?.plus(self.settings.exposed_after))
    }

    /// Returns the time of the next operation; `None` if only the periodic read-back remains.
    fn next_due(&self) -> Option<Mono> {
        let Settings { debounce, debounce_max, .. } = self.settings;
        self.desired.as_ref()?;
        let is_due = self.next_read.is_some() || self.rewrite || self.is_behind();
        let ready_at = is_due.then_some(self.not_before);
        [ready_at, self.pending.due(debounce, debounce_max)].into_iter().flatten().min()
    }
}

impl Core for FirewallCore {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        let reported = self.isolation.clone();
        let effects = self.handle_input(now.mono, input);
        self.finish_step(now.mono, &reported, effects)
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        let reported = self.isolation.clone();
        self.finish_step(now.mono, &reported, Vec::new())
    }

    fn deadline(&self) -> Option<Mono> {
        let is_flagged = matches!(self.isolation, Isolation::Unavailable { exposed: true, .. });
        let exposed = if is_flagged { None } else { self.exposed_at() };
        let next_read = self.read_due.map(|due| due.max(self.not_before));
        let can_start = self.in_flight.is_none() && self.desired.is_some();
        let operation =
            if can_start { self.next_due().into_iter().chain(next_read).min() } else { None };
        let report = self.repairs.due(self.settings.report_every);
        let times = [exposed, operation, report, self.flows.due(), self.source.deadline()];
        times.into_iter().flatten().min()
    }

    fn check_invariants(&self) {
        let has_table = self.installed.is_some();
        debug_assert!(!self.isolation.is_available() || has_table, "available without a table");
        debug_assert!(!self.isolation.is_available() || !self.rewrite, "available and damaged");
    }
}

impl Restart for FirewallCore {
    fn resume(&mut self, _: Now, epoch: u32) {
        self.ops = OpIds::of_epoch(epoch);
    }
}
