//! Standbys: places them, replaces them, and promotes those with `failover: auto`.
//!
//! A standby is replaced only if another node fits, and if
//!
//! - its node has been down or without its engine for [`REPLACE_AFTER`], or is being removed,
//! - its node is drained with its data,
//! - its node has been unable to fill it for as long,
//! - the path from its primary has been broken for [`CUT_OFF_MAX`], or
//! - the manifest wants it elsewhere.
//!
//! A cordon or a plain drain leaves it where it is.
//!
//! Tested by `tests/scheduler/standbys.rs`.

mod switchover;

use crate::data::{move_room, standby_place};
use crate::pass::decisions::Decisions;
use crate::pass::revisit::{Revisit, SILENCE_CHECK_INTERVAL};
use crate::pass::snapshot::Snapshot;
use crate::pass::timers::VisitTimers;
use crate::placement::capacity::ClusterCapacity;
use jaco_model::command::{DataStep, StandbyStep, Step};
use jaco_model::entity::{Node, Standby, StandbyPlace};
use jaco_model::{DeploymentName, ErrorCode, Fault, Millis};
use jaco_state::{AutoObstacle, DataGroup, State};

/// Lets a standby outlast a reboot or a repair of its node, which would else cost a full copy.
const REPLACE_AFTER: Millis = Millis::secs(15 * 60);

/// Lets a standby outlast the reboot of a switch.
const CUT_OFF_MAX: Millis = Millis::secs(5 * 60);

/// Takes the next step for each standby of a deployment.
pub(crate) fn reconcile(
    snapshot: Snapshot<'_>,
    name: &DeploymentName,
    decisions: &mut Decisions<'_>,
    timers: &mut VisitTimers,
    revisit: &mut Revisit,
) {
    let state = snapshot.state;
    for standby in state.standbys_of(name) {
        let Some(group) = state.group(&standby.group) else { continue };
        if let Some(change) = switchover::step_to_give_up(state, &group, revisit) {
            decisions.push(Step::Data { change });
            continue;
        }
        let next = if state.lost_primary(&group).is_some() {
            step_after_loss(snapshot, &group, standby, timers, revisit)
        } else {
            step_to_place(snapshot, &group, standby, revisit)
                .or_else(|| switchover::step_to_start(snapshot, &group, revisit))
        };
        if let Some(step) = next {
            decisions.push(Step::Data { change: DataStep::Standby { group: group.key, step } });
        }
    }
}

fn step_to_place(
    snapshot: Snapshot<'_>,
    group: &DataGroup,
    standby: &Standby,
    revisit: &mut Revisit,
) -> Option<StandbyStep> {
    let state = snapshot.state;
    let source = state.nodes.get(state.source_for_standby(group)?)?;
    let place = standby.place.as_ref();
    if place.is_some_and(|place| !must_leave(state, group, standby, place, source, revisit)) {
        return None;
    }
    // A silent source may be dead, and then the old standby is the last copy.
    if snapshot.silent.contains(&source.id) {
        revisit.after(SILENCE_CHECK_INTERVAL);
        return None;
    }
    let chosen = state.check_standby_possible(group).and_then(|()| {
        let left = place.map(|place| &place.node);
        standby_place::choose(state, ClusterCapacity::build(snapshot), group, source, left)
    });
    let fault = match chosen {
        Ok(node) => return Some(StandbyStep::Place { node }),
        Err(fault) => fault,
    };
    if fault.code == ErrorCode::Unschedulable && state.nodes.len() > 1 {
        revisit.mark_contending();
    }
    if place.is_some() || standby.fault.as_ref() == Some(&fault) {
        return None;
    }
    Some(StandbyStep::Explain { fault })
}

fn must_leave(
    state: &State,
    group: &DataGroup,
    standby: &Standby,
    place: &StandbyPlace,
    source: &Node,
    revisit: &mut Revisit,
) -> bool {
    let Some(node) = state.nodes.get(&place.node) else { return true };
    if node.leaving.is_some()
        || node.is_drained_with_data()
        || standby_place::named_node(group, source).is_some_and(|name| *name != node.name)
    {
        return true;
    }
    // The facts of a node without its engine are incomplete.
    let is_misplaced = state.can_act(&node.id)
        && (standby_place::check_architecture(source, node).is_some()
            || move_room::rejection_by_spec(state, group, node).is_some());
    if is_misplaced {
        return true;
    }
    if standby_place::check_path(source, node).is_some()
        && let Some(since) = node.paths.changed_at
        && !revisit.wait_until_cluster_time(since.after(CUT_OFF_MAX))
    {
        return true;
    }
    let is_stuck = standby.fault.is_some() && !place.phase.is_whole();
    let stuck_since = if is_stuck { Some(place.changed_at) } else { None };
    let since = node.down_since().or(node.engine_down_since()).or(stuck_since);
    since.is_some_and(|since| !revisit.wait_until_cluster_time(since.after(REPLACE_AFTER)))
}

fn step_after_loss(
    snapshot: Snapshot<'_>,
    group: &DataGroup,
    standby: &Standby,
    timers: &mut VisitTimers,
    revisit: &mut Revisit,
) -> Option<StandbyStep> {
    let state = snapshot.state;
    let awaits_boot = await_boot_of_primary(state, standby, timers, revisit);
    let due = state.auto_promotion_at(group)?;
    let open = state.open_operation(&group.key);
    let is_answered = open.is_some_and(|open| open.replaces_data() && open.source().is_none());
    if is_answered || awaits_boot || revisit.wait_until_cluster_time(due) {
        return None;
    }
    revisit.mark_contending();
    let Err(cause) = check_promotion(snapshot, group) else { return Some(StandbyStep::Promote) };
    let fault = Fault::new(AutoObstacle::WITHHELD, cause.message);
    if standby.auto_fault.as_ref() == Some(&fault) {
        return None;
    }
    Some(StandbyStep::Withhold { fault })
}

/// Returns true while the primary's host may still be starting after a power cut. Clocks are often
/// set after a boot, so the leader's monotonic one counts beside cluster time.
fn await_boot_of_primary(
    state: &State,
    standby: &Standby,
    timers: &mut VisitTimers,
    revisit: &mut Revisit,
) -> bool {
    let Some(source) = standby.whole().and_then(|place| state.nodes.get(&place.source)) else {
        return false;
    };
    if standby.boot.is_none() || state.is_alive(&source.id) {
        return false;
    }
    let down_since = timers.down_since(&source.id, Some(source.liveness_epoch));
    revisit.wait_until(down_since.plus(Standby::AFTER_BOOT.std()))
}

/// Checks that the state machine would promote the standby, and that the services fit on its node.
fn check_promotion(snapshot: Snapshot<'_>, group: &DataGroup) -> Result<(), Fault> {
    let state = snapshot.state;
    let (id, _) = state.check_standby_promotion(group)?;
    let Some(node) = state.nodes.get(&id) else { return Ok(()) };
    let mut cluster = ClusterCapacity::build(snapshot);
    let Some(reason) = move_room::rejection_of_group(state, &mut cluster, group, node) else {
        return Ok(());
    };
    let message = format!("its services do not fit on {} ({})", node.name, reason.code);
    Err(Fault::new(ErrorCode::Unschedulable, message))
}
