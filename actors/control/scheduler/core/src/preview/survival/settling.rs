//! Plays out what a command has begun, so that its lasting effect can be judged: rollouts, drains,
//! moves, the removal of nodes, new standbys, their leases and their return to sync.

use super::playback::Playback;
use crate::Cancellation;
use crate::placement::allocations::Allocations;
use crate::preview::changes::send;
use crate::preview::nodes::open_route_ports;
use crate::preview::promotions::report_of;
use jaco_model::command::{Command, DataReport, MoveReport, StandbyReport};
use jaco_model::entity::{
    DataOperation, DataPhase, GroupKey, Instance, MoveEstimate, MoveWork, Node, OutOfSync, Part,
    PartKind, Role, Standby, StandbyPhase, SyncRecord,
};
use jaco_model::lease::DataLease;
use jaco_model::{DeploymentName, Millis};
use jaco_queries::may_refresh;
use jaco_state::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns the state at which the deployments `names` arrive if all nodes do their work. Only
/// verdicts may be derived from it. It is `None` if the dry run is cancelled.
pub fn settled(
    state: &State,
    names: &BTreeSet<DeploymentName>,
    cancellation: &Cancellation,
) -> Option<State> {
    let is_cancelled = |_: &State| cancellation.check().is_err();
    let mut copy = state.clone();
    // No simulated node performs a backup or a restore.
    for operation in state.open_operations().filter(|open| open.as_move().is_none()) {
        copy.data_operations.remove(&operation.id);
    }
    names.iter().for_each(|name| open_route_ports(&mut copy, name));
    let mut allocations = Allocations::default();
    let mut playback = Playback::after_command(copy, names);
    playback.run(&mut allocations, &is_cancelled);
    for node in state.nodes.values().filter(|node| node.leaving.is_some()) {
        remove(&mut playback.state, node);
        playback.run(&mut allocations, &is_cancelled);
    }
    cancellation.check().ok()?;
    names.iter().for_each(|name| return_to_sync(&mut playback.state, state, name));
    names.iter().for_each(|name| take_leases(&mut playback.state, name));
    Some(playback.state)
}

/// Removes a node, and gives its vote to one that has none.
fn remove(state: &mut State, node: &Node) {
    let heir = state
        .nodes
        .values()
        .find(|other| !other.voter && other.leaving.is_none() && state.is_alive(&other.id))
        .map(|other| Node { voter: node.voter, ..Node::clone(other) });
    for changed in heir.into_iter().chain([Node { voter: false, ..node.clone() }]) {
        state.nodes.insert(changed.id.clone(), Arc::new(changed));
    }
    let sent = send(state, Command::ForgetNode { node: node.id.clone() });
    debug_assert!(sent.is_ok(), "a leaving node without a vote can be forgotten");
}

/// Gives each group that has been in sync the record that its source would have in the end.
fn return_to_sync(state: &mut State, before: &State, name: &DeploymentName) {
    let played = state.clone();
    for standby in played.standbys_of(name).filter(|standby| standby.sync.has_been_in_sync) {
        let mut settled = Standby::clone(standby);
        settled.sync.record = next_record(&played, standby, before.sync_record(&standby.group));
        state.standbys.insert(settled.group.clone(), Arc::new(settled));
    }
}

fn next_record(
    state: &State,
    standby: &Standby,
    former: Option<&SyncRecord>,
) -> Option<SyncRecord> {
    let group = state.group(&standby.group)?;
    let is_unfit = standby.sync.reason.as_ref().is_some_and(OutOfSync::is_in_server);
    if is_unfit || state.why_no_sync(&group).is_some() {
        return None;
    }
    let is_server =
        |instance: &&Instance| former.is_none_or(|record| record.service == instance.service);
    let server = state.group_instances(&group).into_iter().find(is_server)?;
    Some(SyncRecord {
        number: state.applied_index,
        standby: standby.whole()?.id,
        server: server.id.clone(),
        service: server.service.clone(),
        is_held: true,
        has_last_point: false,
        has_fresh_files: false,
        has_old_files: false,
    })
}

fn take_leases(state: &mut State, name: &DeploymentName) {
    let before = state.clone();
    for instance in before.instances_in(name).filter(|instance| before.is_alive(&instance.node)) {
        let mut leased = Instance::clone(instance);
        leased.status.leased |= before.needs_lease(instance);
        if !instance.status.holds_data_lease() && before.needs_data_lease(instance) {
            let lease = DataLease { number: before.applied_index, is_held: true };
            leased.status.data_lease = Some(lease);
        }
        state.instances.insert(leased.id.clone(), Arc::new(leased));
    }
}

/// Returns the next reports of the nodes that receive a move, fill a standby or mark a copy.
pub(super) fn data_reports(state: &State) -> Vec<Command> {
    let mut reports = Vec::new();
    for (open, work) in state.unswitched_moves() {
        if let Some(step) = next_step(state, open, work) {
            reports.push((&open.node, DataReport::Move { operation: open.id, step }));
        }
    }
    for (standby, place) in state.placed_standbys() {
        let step = match place.phase {
            StandbyPhase::Waiting => {
                let parts = parts(state, &standby.group);
                // An empty list would be recorded as a hindrance.
                if parts.is_empty() {
                    continue;
                }
                StandbyReport::Listed { parts }
            }
            StandbyPhase::Filling if standby.fault.is_none() => {
                StandbyReport::Whole { data_as_of: state.cluster_time() }
            }
            StandbyPhase::Current if standby.has_unknown_age() => {
                StandbyReport::Judged { age_fault: None }
            }
            StandbyPhase::Filling | StandbyPhase::Current | StandbyPhase::Stale => continue,
        };
        if may_refresh(state, standby) {
            reports.push((&place.node, DataReport::Standby { id: place.id, step }));
        }
    }
    for copy in state.volume_copies.values() {
        if !copy.is_marked && copy.role != Role::Filling {
            let marked = DataReport::Marked { copy: copy.key.clone(), role: copy.role };
            reports.push((&copy.key.node, marked));
        }
    }
    reports.retain(|(node, _)| state.can_act(node));
    reports.into_iter().map(|(node, report)| report_of(node, report)).collect()
}

fn next_step(state: &State, open: &DataOperation, work: &MoveWork) -> Option<MoveReport> {
    match open.phase {
        DataPhase::Waiting if state.may_begin_move(open) => {
            Some(MoveReport::Listed { parts: parts(state, &open.group) })
        }
        DataPhase::Filling if work.estimate.is_none() => {
            let estimate = MoveEstimate { size: 0, downtime: Millis(0) };
            Some(MoveReport::Close { estimate, anonymous: Vec::new() })
        }
        DataPhase::Finishing => Some(MoveReport::Finished),
        _ => None,
    }
}

/// Returns the parts of a group. Those that only an image declares are known from their copies.
fn parts(state: &State, key: &GroupKey) -> Vec<Part> {
    let Some(group) = state.group(key) else { return Vec::new() };
    let mut parts = Vec::from_iter(group.parts.iter().map(|(part, _)| part.clone()));
    for copy in state.copies_of_group(&group) {
        if copy.part.kind == PartKind::Anonymous && !parts.contains(&copy.part) {
            parts.push(copy.part.clone());
        }
    }
    parts
}
