//! The node's lease: proof that the majority has not given its replicas to another node.
//!
//! Singletons, services with `partition: stop` and instances with a [`DataLease`] start only under a
//! valid lease and stop when it expires. A node without such replicas renews nothing.
//!
//! Under the record of a group with `sync`, the data lease has a singleton's times, and the standby's
//! confirmations renew it too (ADR 0102).

use crate::operations::{Operations, Subject};
use crate::task::Assignment;
use crate::tasks::Tasks;
use crate::{DaemonPlan, Effect};
use jaco_kit_core::Mono;
use jaco_model::entity::InstanceStatus;
use jaco_model::lease::{self, DataLease, LeaseClaim};
use jaco_state::State;
use std::collections::BTreeMap;
use std::time::Duration;

const RENEW_EVERY: Duration = Duration::from_secs(1);

/// The renewals of the node's lease.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Lease {
    /// The moment a replica first needed it; `None` while none does.
    needed_since: Option<Mono>,
    /// The start of the last renewal that succeeded.
    renewed: Option<Mono>,
    renew_at: Mono,
    plan: DaemonPlan,
}

impl Lease {
    /// Starts a renewal when one is due. It does not wait for the previous renewal, which may hang
    /// on a leader that is gone.
    pub(crate) fn renew(&mut self, now: Mono, is_needed: bool, ops: &mut Operations) {
        if !is_needed {
            *self = Lease { plan: self.plan, ..Lease::default() };
            return;
        }
        self.needed_since.get_or_insert(now);
        if now >= self.renew_at {
            self.renew_at = now.plus(RENEW_EVERY);
            ops.issue(Subject::Lease(now), |op| Effect::RenewLease { op });
        }
    }

    /// Records a successful renewal. The lease counts from `requested_at`, not from the response.
    pub(crate) fn confirm(&mut self, requested_at: Mono) {
        // A late answer from an earlier time of need would shorten the first term of this one.
        if self.needed_since.is_some_and(|since| since <= requested_at) {
            self.renewed = self.renewed.max(Some(requested_at));
        }
    }

    pub(crate) fn set_plan(&mut self, plan: DaemonPlan) {
        self.plan = plan;
    }

    /// Returns true if a replica with this term may start.
    fn is_valid(self, now: Mono, term: Duration) -> bool {
        self.renewed.is_some_and(|renewed| now < renewed.plus(term))
    }

    /// Returns true if a replica with this term must stop. A restarted daemon has one term for its
    /// first renewal; meanwhile the watchdog enforces the previous daemon's deadlines.
    fn has_expired(self, now: Mono, term: Duration) -> bool {
        self.renewed.or(self.needed_since).is_some_and(|since| now >= since.plus(term))
    }

    /// The next renewal, which is also the next check for expiry.
    pub(crate) fn deadline(self) -> Option<Mono> {
        if self.needed_since.is_some() { Some(self.renew_at) } else { None }
    }

    /// The containers that the watchdog kills, each with its deadline. Returns `None` before the
    /// first renewal, so that the previous daemon's list stays in force.
    pub(crate) fn kill_list(self, tasks: &Tasks) -> Option<BTreeMap<String, Mono>> {
        let mut list = BTreeMap::new();
        for task in tasks.iter() {
            let Some((renewed, after)) = task.lease().kill_term(task.assignment(), self) else {
                continue;
            };
            let deadline = renewed?.plus(after);
            if let Some(container) = task.status().container_id {
                list.insert(container, deadline);
            }
        }
        Some(list)
    }

    /// The part of that list which standbys have renewed. It needs no leader and no current state.
    pub(crate) fn confirmed_deadlines(self, tasks: &Tasks) -> BTreeMap<String, Mono> {
        let confirmed = tasks.iter().filter(|task| task.lease().confirmed.is_some());
        let deadlines = confirmed.filter_map(|task| {
            let (renewed, after) = task.lease().kill_term(task.assignment(), self)?;
            Some((task.status().container_id?, renewed?.plus(after)))
        });
        deadlines.collect()
    }
}

/// The dependence of one instance on the lease.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeasePolicy {
    /// It is reported as a singleton under the lease.
    is_leased: bool,
    /// Time that the instance may run after the last renewal, apart from its data; `None` is unlimited.
    term: Option<Duration>,
    /// The state has a [`DataLease`] of the instance, or a record of its group.
    has_data_lease: bool,
    /// The number of that record.
    sync_record: Option<u64>,
    /// The last update before that record, if it counts as a renewal.
    before_record: Option<Mono>,
    updated_at: Option<Mono>,
    /// The last renewal by the standby. It outlasts the record, whose withdrawal may be the first
    /// act of a leader after a long time without one. It ends with the data lease, or the next one
    /// would begin expired.
    confirmed: Option<Mono>,
    /// The claim to report.
    claim: Option<LeaseClaim>,
}

impl LeasePolicy {
    pub(crate) fn new(reported: &InstanceStatus) -> LeasePolicy {
        LeasePolicy {
            is_leased: reported.leased,
            term: None,
            has_data_lease: reported.data_lease.is_some(),
            sync_record: None,
            before_record: None,
            updated_at: None,
            confirmed: None,
            claim: reported.data_lease.map(DataLease::claim),
        }
    }

    /// Applies the policies of the current revision, which change without a new container.
    /// `is_watchable` is false if the watchdog's list may lack a container of the instance.
    pub(crate) fn update(
        &mut self,
        assignment: &Assignment,
        state: &State,
        lease: Lease,
        is_watchable: bool,
        now: Mono,
    ) {
        let is_needed = state.needs_lease(assignment.instance());
        let is_reported = assignment.instance().status.leased;
        // The leader relies on `leased`, so the watchdog is armed before it is reported and
        // disarmed only after it is withdrawn.
        self.is_leased = is_needed && (is_reported || lease.renewed.is_some());
        let singleton = if is_needed || is_reported { Some(lease::STOP_AFTER) } else { None };
        if self.sync_record != assignment.sync_record() {
            self.change_record(assignment, state, lease, now);
        }
        self.updated_at = Some(now);
        self.has_data_lease =
            assignment.instance().status.data_lease.is_some() || self.sync_record.is_some();
        if !self.has_data_lease {
            self.confirmed = None;
        }
        self.claim = next_claim(assignment, state, lease, is_watchable, now);
        self.term = [singleton, partition_grace(assignment, state)].into_iter().flatten().min();
    }

    /// Gives a new record a whole term, because the last renewal may be older than that.
    ///
    /// The leader shortens its wait only once this node has reported the record as held, which is
    /// later. The longer wait covers a kill that follows the old term by [`lease::KILL_AFTER`].
    fn change_record(&mut self, assignment: &Assignment, state: &State, lease: Lease, now: Mono) {
        self.before_record = None;
        let record = state.sync_record_over(assignment.instance());
        let is_entering = record.is_some_and(|(_, record)| !record.is_held);
        if is_entering && lease.renewed.is_some() && !self.has_expired(lease, now) {
            // Not `now`: a new instance may reach the node long after that report has left it.
            self.before_record = self.updated_at;
        }
        self.sync_record = assignment.sync_record();
    }

    /// Renews the data lease, if the instance runs under this record.
    pub(crate) fn standby_confirmed(&mut self, record: u64, asked_at: Mono) {
        if self.sync_record == Some(record) {
            self.confirmed = self.confirmed.max(Some(asked_at));
        }
    }

    /// Returns the node's lease with the renewals by the standby and by a new record.
    fn data_lease(self, lease: Lease) -> Lease {
        Lease { renewed: lease.renewed.max(self.confirmed).max(self.before_record), ..lease }
    }

    fn data_term(self) -> Option<Duration> {
        let term =
            if self.sync_record.is_some() { lease::STOP_AFTER } else { DataLease::STOP_AFTER };
        self.has_data_lease.then_some(term)
    }

    /// The last renewal that counts for the instance, and the time from it to the watchdog's kill.
    fn kill_term(self, assignment: &Assignment, lease: Lease) -> Option<(Option<Mono>, Duration)> {
        if self.is_leased || assignment.instance().status.leased {
            return Some((lease.renewed, lease::KILL_AFTER));
        }
        let after =
            if self.sync_record.is_some() { lease::KILL_AFTER } else { DataLease::KILL_AFTER };
        self.has_data_lease.then_some((self.data_lease(lease).renewed, after))
    }

    pub(crate) fn claim(self) -> Option<LeaseClaim> {
        self.claim
    }

    pub(crate) fn has_data_lease(self) -> bool {
        self.has_data_lease
    }

    /// Returns true if the instance must stop, and stay stopped, before the daemon does. Nothing
    /// would renew its lease afterwards.
    pub(crate) fn stops_with_daemon(self, lease: Lease) -> bool {
        self.has_data_lease && lease.plan == DaemonPlan::Stop
    }

    pub(crate) fn is_leased(self) -> bool {
        self.is_leased
    }

    pub(crate) fn needs_lease(self) -> bool {
        self.term.is_some() || self.has_data_lease
    }

    pub(crate) fn allows_start(self, lease: Lease, now: Mono) -> bool {
        self.term.is_none_or(|term| lease.is_valid(now, term))
            && self.data_term().is_none_or(|term| self.data_lease(lease).is_valid(now, term))
    }

    /// Returns true if the instance must stop.
    pub(crate) fn has_expired(self, lease: Lease, now: Mono) -> bool {
        self.term.is_some_and(|term| lease.has_expired(now, term))
            || self.data_term().is_some_and(|term| self.data_lease(lease).has_expired(now, term))
    }
}

/// Returns the claim that takes the instance's [`DataLease`] one step towards what is needed.
///
/// | stored | needed | not needed |
/// |---|---|---|
/// | none | wanted, unless renewals are overdue | none |
/// | not held | held, once the watchdog has the container | none |
/// | held | held | none |
fn next_claim(
    assignment: &Assignment,
    state: &State,
    lease: Lease,
    is_watchable: bool,
    now: Mono,
) -> Option<LeaseClaim> {
    let instance = assignment.instance();
    let stored = instance.status.data_lease;
    if !state.may_change_data_leases(&instance.node) {
        return stored.map(DataLease::claim);
    }
    if !assignment.needs_data_lease() || lease.plan == DaemonPlan::Replace {
        return None;
    }
    let is_watched = is_watchable && lease.renewed.is_some();
    match stored {
        Some(stored) if stored.is_held || is_watched => Some(LeaseClaim::Held(stored.number)),
        // The data lease would count from a renewal for another replica, before an outage.
        None if lease.has_expired(now, lease::STOP_AFTER) => None,
        Some(_) | None => Some(LeaseClaim::Wanted),
    }
}

/// The time for which a replica with `partition: stop` goes on without the majority.
fn partition_grace(assignment: &Assignment, state: &State) -> Option<Duration> {
    if assignment.is_job() {
        return None;
    }
    let (_, service) = state.current_specs_of(assignment.instance())?;
    Some(service.partition_grace?.std())
}
