//! Singleton failover: the next instance starts only when the previous one cannot be running.
//!
//! Failover takes two commands. The first retires the lost instance. The second places the
//! successor if the node is still down. After that, the node cannot renew its lease without seeing
//! that its instance was retired.
//!
//! A node that has lost only its engine keeps its lease. Its instance is retired like any other, and
//! the successor waits until the node reports that the process has ended.
//!
//! Tested by `tests/testdata/22_singleton.txt`.

use crate::pass::revisit::Revisit;
use crate::pass::slot_view::SlotView;
use crate::pass::timers::VisitTimers;
use jaco_model::entity::{Instance, InstanceState};
use jaco_model::{ErrorCode, Fault, lease};
use jaco_state::{State, host_of};

/// Returns the reason to wait while an earlier instance of a singleton may still run.
pub(crate) fn await_leases(
    state: &State,
    slot: &SlotView<'_>,
    timers: &mut VisitTimers,
    revisit: &mut Revisit,
) -> Option<Fault> {
    // A node that was removed by force may still be running the instance.
    let on_removed_node = slot
        .last_ended()
        .filter(|last| last.status.leased && !state.nodes.contains_key(&last.node));
    let earlier = slot.lost.iter().chain(&slot.abandoned).copied().chain(on_removed_node);
    let mut waiting = None;
    // Do not stop at the first reason: the timer of every instance must be started.
    for instance in earlier {
        if may_run_unreported(state, slot, instance)
            && let Some(reason) = await_lease(state, instance, timers, revisit)
        {
            waiting = Some(reason);
        }
    }
    waiting
}

/// Returns the reason to wait while an instance on a down node may still run.
pub(crate) fn await_lease(
    state: &State,
    instance: &Instance,
    timers: &mut VisitTimers,
    revisit: &mut Revisit,
) -> Option<Fault> {
    if !instance.status.leased {
        return Some(has_no_lease(state, instance));
    }
    let epoch = state.nodes.get(&instance.node).map(|node| node.liveness_epoch);
    let expiry = timers.down_since(&instance.node, epoch).plus(lease::FAIL_OVER_AFTER);
    if revisit.wait_until(expiry) {
        return Some(lease_not_expired(state, instance));
    }
    None
}

fn may_run_unreported(state: &State, slot: &SlotView<'_>, old: &Instance) -> bool {
    if state.is_alive(&old.node) || old.status.state == InstanceState::Completed {
        return false;
    }
    // A successor on another node was placed only after the lease had expired.
    let last = slot.lost.last().copied().or(slot.last_ended());
    let has_failed_over = last.is_some_and(|last| last.id > old.id && last.node != old.node);
    !(old.status.leased && has_failed_over)
}

fn has_no_lease(state: &State, instance: &Instance) -> Fault {
    let host = host_of(state, &instance.node);
    let message = format!("{host} is down, and the singleton may still run there");
    Fault::new(ErrorCode::NodeLost, message).with_host(host).with("held_by", "singleton")
}

fn lease_not_expired(state: &State, instance: &Instance) -> Fault {
    let host = host_of(state, &instance.node);
    let kind = if state.job_of(instance).is_some() { "job" } else { "singleton" };
    let message = format!("{host} is down; the {kind} starts elsewhere once its lease has expired");
    Fault::new(ErrorCode::NodeLost, message).with_host(host).with("held_by", "lease")
}
