//! The wait for the leases of data groups, before a switch away from a node that is down.
//!
//! The time counts from the visit in which this leader first saw the node down, and not from the
//! beginning of the promotion. So it runs beside `standby.after`.
//!
//! With `sync` the lease is shorter, and the standby renews it too, by answering the heartbeats of the
//! WAL stream. Both kinds of renewal must have expired. The standby's last one was before its fence,
//! which precedes the phase `stopping`. It reports its **silence**, the time since the last heartbeat
//! arrived, so the leader waits only for the remainder (ADR 0103).
//!
//! A node that is up goes on renewing its lease. No wait helps there: it stops the containers when
//! it learns of the switch.
//!
//! Tested by `tests/scheduler/standbys.rs`.

use crate::pass::revisit::Revisit;
use crate::pass::timers::VisitTimers;
use jaco_kit_core::Mono;
use jaco_model::DeploymentName;
use jaco_model::entity::{DataOperation, Instance};
use jaco_model::lease::{self, DataLease};
use jaco_model::spec::StandbySpec;
use jaco_state::{DataGroup, State};

/// Starts or keeps the timers of a deployment's leases on nodes that are down.
pub(crate) fn keep_timers(state: &State, deployment: &DeploymentName, timers: &mut VisitTimers) {
    for instance in state.instances_in(deployment) {
        down_since(state, instance, timers);
    }
}

/// Returns true while one of the instances may still take writes under its lease.
pub(crate) fn await_expiry(
    state: &State,
    operation: &DataOperation,
    instances: &[&Instance],
    timers: &mut VisitTimers,
    revisit: &mut Revisit,
) -> bool {
    let down = instances.iter().filter_map(|instance| down_since(state, instance, timers)).max();
    let Some(down) = down else { return false };
    if state.is_lossless(operation) {
        // The fence keeps the old server from acknowledging a commit.
        return false;
    }
    // A node that is cut off may not have seen the end of its sync record.
    let standby = state.standbys.get(&operation.group);
    if standby.is_none_or(|standby| standby.sync.record.is_none() && !standby.sync.has_been_in_sync)
    {
        return revisit.wait_until(down.plus(DataLease::SWITCH_AFTER));
    }
    let silence = operation.as_promotion().and_then(|work| work.silence).unwrap_or_default();
    let remaining = lease::FAIL_OVER_AFTER.saturating_sub(silence.std());
    let after_last_beat = timers.fenced_since(operation.id).plus(remaining);
    let has_short_lease = state.record_of_promotion(operation).is_some();
    let term = if has_short_lease { lease::FAIL_OVER_AFTER } else { DataLease::SWITCH_AFTER };
    revisit.wait_until(after_last_beat.max(down.plus(term)))
}

/// Returns true while the containers of a removed node may still run under their lease. The removal
/// has dropped their instances, and has ended the renewals.
pub(crate) fn await_removed_node(state: &State, group: &DataGroup, revisit: &mut Revisit) -> bool {
    // No group of a cluster of two nodes has the lease.
    let may_have_lease =
        group.standby.as_ref().is_some_and(StandbySpec::fails_over) && state.nodes.len() > 1;
    let Some(lost) = state.lost_primary(group) else { return false };
    may_have_lease
        && !state.nodes.contains_key(&lost.node)
        && state.tombstones.values().any(|removed| removed.node == lost.node)
        && revisit.wait_until_cluster_time(lost.since.after(DataLease::SWITCH_AFTER.into()))
}

fn down_since(state: &State, instance: &Instance, timers: &mut VisitTimers) -> Option<Mono> {
    if state.is_alive(&instance.node) {
        return None;
    }
    // A stale standby ends the instance's own lease, but not that under the group's sync record.
    if !instance.status.holds_data_lease() && state.sync_record_over(instance).is_none() {
        return None;
    }
    let epoch = state.nodes.get(&instance.node).map(|node| node.liveness_epoch);
    Some(timers.down_since(&instance.node, epoch))
}
