//! [`StartGate`]: the conditions for the start of a container, in the order of their checks.

use super::attempts::Attempts;
use super::data_guard::{DataCheck, awaits_record};
use super::phase::{AfterStop, Phase, Startup};
use super::{Assignment, TrackedContainer, faults};
use crate::context::Context;
use crate::lease::LeasePolicy;
use crate::shared_namespaces::HostStatus;
use crate::{EngineFault, Writer, copies};
use jaco_kit_core::Mono;
use jaco_model::entity::Instance;
use jaco_model::new_code::NewCode;
use jaco_model::{ErrorCode, Fault};
use jaco_state::{NoLease, State};
use std::time::Duration;

/// The time for which the container of an attached run waits for its client.
const CLIENT_WITHIN: Duration = Duration::from_secs(30);

/// The waits of a created container. They are not part of [`Phase::Created`], because an outage of
/// the engine interrupts that phase and must not begin them anew.
#[derive(Debug, Default)]
pub(super) struct StartGate {
    /// The container waits for its predecessor to stop, or for the next daemon.
    is_staged: bool,
    /// The time at which an attached run fails for lack of a client.
    client_due: Option<Mono>,
    data_check: DataCheck,
}

impl StartGate {
    /// Starts the container if nothing stands in the way.
    pub(super) fn advance(
        &mut self,
        assignment: &Assignment,
        container: &mut TrackedContainer,
        attempts: &mut Attempts,
        lease: LeasePolicy,
        cx: &mut Context<'_>,
    ) -> Option<Phase> {
        if self.is_client_overdue(assignment, cx) {
            attempts.set_fault(faults::no_client(CLIENT_WITHIN));
            return Some(Phase::Failed);
        }
        // A check that has just passed hands its start permit on.
        let owns_data = self.data_check.take_passed();
        if cx.namespaces.host_status(assignment, container) == HostStatus::Replaced
            || copies::has_stale_copy(assignment, container, cx.state)
        {
            return Some(Phase::stop(AfterStop::Recreate, cx.now));
        }
        self.is_staged =
            awaits_predecessor(assignment, container, cx) || lease.stops_with_daemon(cx.lease);
        // This comes first, so that a staged container reports the wait too.
        if awaits_release_of_code(assignment, container, attempts, cx.state)
            || self.is_staged
            || cx.holds.delays_start(assignment, cx.state)
            || awaits_copy(assignment, attempts, cx)
            || awaits_firewall(attempts, cx)
            || awaits_lease(assignment, container, attempts, lease, cx)
            || awaits_end_of_halt(assignment, cx.state)
            || awaits_end_of_sync(assignment, cx.state)
            || awaits_record(assignment, container, cx.state)
            || awaits_job_start(assignment, container, cx)
            || (!owns_data && awaits_start_permit(assignment, cx))
        {
            return None;
        }
        if loses_network(assignment, container, cx) {
            return Some(Phase::stop(AfterStop::Recreate, cx.now));
        }
        // A guest joins the namespaces of its host's current run.
        let (_, hosts) = cx.namespaces.hosts(assignment, container).ok()?;
        container.join(hosts);
        if !owns_data && self.data_check.awaits_check(assignment, container, cx) {
            return None;
        }
        Startup::request(assignment, container, cx)
    }

    pub(super) fn writers_listed(
        &mut self,
        result: Result<Vec<Writer>, EngineFault>,
        assignment: &Assignment,
        container: &TrackedContainer,
        attempts: &mut Attempts,
        cx: &Context<'_>,
    ) {
        self.data_check = DataCheck::judge(result, assignment, container, attempts, cx);
    }

    pub(super) fn is_staged(&self) -> bool {
        self.is_staged
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.client_due.or(self.data_check.deadline())
    }

    /// Returns true once an attached run has waited too long for its client.
    fn is_client_overdue(&mut self, assignment: &Assignment, cx: &Context<'_>) -> bool {
        if !cx.clients.is_missing_for(assignment) {
            self.client_due = None;
            return false;
        }
        let now = cx.now.mono;
        now >= *self.client_due.get_or_insert(now.plus(CLIENT_WITHIN))
    }
}

/// Returns true if an earlier instance of the replica has to stop first.
fn awaits_predecessor(
    assignment: &Assignment,
    container: &TrackedContainer,
    cx: &Context<'_>,
) -> bool {
    if !container.has_anonymous_volumes() && !assignment.is_stop_first() {
        return false;
    }
    // Ids sort by replica, then generation, so a predecessor comes directly before this one.
    let id = assignment.id();
    cx.active.range(..id).next_back().is_some_and(|other| other.replica == id.replica)
}

/// Returns true if this node has no usable copy of the data, and sets the fault. The next create or
/// start clears the fault.
pub(super) fn awaits_copy(
    assignment: &Assignment,
    attempts: &mut Attempts,
    cx: &Context<'_>,
) -> bool {
    let Some(fault) = copies::copy_fault(assignment, cx.state) else { return false };
    attempts.set_fault(fault);
    true
}

/// Returns true while new code waits for the backups before it, and updates the fault.
pub(super) fn awaits_deploy_backups(
    assignment: &Assignment,
    attempts: &mut Attempts,
    state: &State,
) -> bool {
    if state.awaits_deploy_backups(assignment.instance()) {
        attempts.set_fault(NewCode::waiting_reason());
        return true;
    }
    if attempts.fault().is_some_and(Fault::awaits_deploy_backup) {
        attempts.clear_fault();
    }
    false
}

/// Returns true until the state counts new code as having run. A revision that has come since the
/// creation of the container may have requested backups again.
fn awaits_release_of_code(
    assignment: &Assignment,
    container: &TrackedContainer,
    attempts: &mut Attempts,
    state: &State,
) -> bool {
    if container.started_at().is_some() {
        return false;
    }
    awaits_deploy_backups(assignment, attempts, state)
        || (!container.is_reported(assignment)
            && state.must_record_container(assignment.instance()))
}

/// Returns true while the firewall is not ready, and updates the fault.
pub(super) fn awaits_firewall(attempts: &mut Attempts, cx: &Context<'_>) -> bool {
    let Some(fault) = &cx.isolation_fault else {
        attempts.clear_fault_of(&[ErrorCode::IsolationUnavailable]);
        return false;
    };
    attempts.set_fault(fault.clone());
    true
}

/// Returns true if the start has to wait for the lease, and updates the fault.
fn awaits_lease(
    assignment: &Assignment,
    container: &TrackedContainer,
    attempts: &mut Attempts,
    policy: LeasePolicy,
    cx: &Context<'_>,
) -> bool {
    if policy.has_expired(cx.lease, cx.now.mono) {
        attempts.set_fault(faults::lease_expired());
    } else {
        attempts.clear_fault_of(&[ErrorCode::QuorumLost]);
    }
    // Report the container id before the start: after a restart, the daemon must be able to pass
    // it to the watchdog even if the engine is down.
    let is_watched = assignment.instance().status.leased || policy.has_data_lease();
    let awaits_report = is_watched && !container.is_reported(assignment);
    awaits_report || !policy.allows_start(cx.lease, cx.now.mono)
}

/// Returns true while the state has this node's report that the instance's data group has halted. `auto`
/// promotes on that report without waiting for a lease, so its withdrawal must precede any start.
fn awaits_end_of_halt(assignment: &Assignment, state: &State) -> bool {
    let standbys = state.standbys_of(&assignment.instance().deployment);
    let halted = standbys.filter(|standby| standby.halted_since.is_some());
    halted.filter_map(|standby| state.group(&standby.group)).any(|group| {
        let is_manual = matches!(
            state.why_no_auto_failover(&group),
            Some(NoLease::Manual | NoLease::FewVoters)
        );
        !is_manual && state.group_instances(&group).iter().any(|own| own.id == *assignment.id())
    })
}

/// Returns true while the state promises that the server's commits wait, which those of a new one would
/// not. The instance is reported as starting meanwhile, upon which the node withdraws the record.
fn awaits_end_of_sync(assignment: &Assignment, state: &State) -> bool {
    state.sync_record_barring_start(assignment.instance()).is_some()
}

/// Returns true if the start of a job has to wait for the leader or for a client.
fn awaits_job_start(
    assignment: &Assignment,
    container: &TrackedContainer,
    cx: &Context<'_>,
) -> bool {
    let awaits_leader = cx.may_be_stale || !container.is_reported(assignment);
    assignment.is_job() && (awaits_leader || cx.clients.is_missing_for(assignment))
}

/// Returns true if too many creates and starts are in flight. A create lasts as long as its files
/// are unpacked, so there is a reserve for services that hold no permit.
pub(super) fn awaits_start_permit(assignment: &Assignment, cx: &Context<'_>) -> bool {
    let Instance { deployment, service, .. } = assignment.instance();
    let mut launching = cx.ops.launches().filter_map(|id| cx.state.instances.get(id));
    let has_permit =
        launching.any(|other| other.deployment == *deployment && other.service == *service);
    let reserve = if has_permit { 0 } else { cx.settings.reserved_starts };
    cx.ops.launches().count() >= cx.settings.max_concurrent_starts + reserve
}

/// Returns true if a network of the stopped container was or is about to be replaced. The container
/// refers to the old network's id, so it cannot start in the new network.
fn loses_network(assignment: &Assignment, container: &TrackedContainer, cx: &Context<'_>) -> bool {
    if container.get().is_some_and(|container| container.has_stale_network) {
        return true;
    }
    let plans = cx.network_plans(assignment);
    plans.iter().any(|plan| cx.resources.will_be_replaced(plan, &cx.attached))
}
