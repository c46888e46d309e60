//! Plans the moves of data groups to other nodes.
//!
//! | step | by |
//! |---|---|
//! | find out if there is anything to start | [`intent`], or [`groups_on`] for a drain |
//! | refuse by the state, and list the nodes that fit | [`Request::candidates`] |
//! | measure the data and the room | the API, which returns a [`Measurement`] |
//! | choose the new nodes | [`Request::choose`] |
//!
//! Tested by `actors/edge/api/src/tests/data/moves.rs` and `drains_with_data.rs`.

mod choice;
mod warnings;

pub use choice::{Measurement, Request};
pub use warnings::kept_options_warning;

use crate::visitors::{self, Stop, Work};
use jaco_endpoints::invalid_field;
use jaco_endpoints::view::MovePlanView;
use jaco_model::command::NewMove;
use jaco_model::entity::{DataOperation, GroupKey, MoveEstimate, MoveOptions, Node, Slot};
use jaco_model::{ErrorCode, Fault, Millis, NodeId, ServiceName};
use jaco_state::location::Location;
use jaco_state::{DataGroup, State, host_of};
use std::collections::BTreeSet;

/// The highest limit of downtime that a request may name.
const DOWNTIME_MAX: Millis = Millis::secs(24 * 60 * 60);

/// The meaning of a request for a move, in the present state.
#[derive(Clone, Copy, Debug)]
pub enum Intent<'a> {
    /// The data is on the named node.
    Stay(&'a Node),
    /// This move is in progress, and the request names no other node.
    Follow(&'a DataOperation),
    Start,
}

/// Validates the choices of a request.
pub fn options(max_downtime_ms: Option<u64>, discards_writes: bool) -> Result<MoveOptions, Fault> {
    let max_downtime = max_downtime_ms.map_or(MoveOptions::MAX_DOWNTIME, Millis);
    if max_downtime.0 == 0 || max_downtime > DOWNTIME_MAX {
        let message = format!("the limit of downtime must be above 0 and at most {DOWNTIME_MAX}");
        return Err(invalid_field("max_downtime_ms", "range", message));
    }
    Ok(MoveOptions { max_downtime, discards_writes })
}

/// Returns the meaning of a request that moves a group, to the node `to` if it names one.
pub fn intent<'a>(state: &'a State, group: &DataGroup, to: Option<&'a Node>) -> Intent<'a> {
    let open = state.open_operation(&group.key).filter(|open| open.as_move().is_some());
    match (open, to) {
        (Some(open), None) => Intent::Follow(open),
        (Some(open), Some(node)) if open.node == node.id => Intent::Follow(open),
        (None, Some(node)) if group.node.as_ref() == Some(&node.id) => Intent::Stay(node),
        _ => Intent::Start,
    }
}

/// Returns the groups whose data a drain takes along, also those of stopped services.
pub fn groups_on(state: &State, node: &NodeId) -> Vec<DataGroup> {
    let mut groups =
        Vec::from_iter(state.deployments.keys().flat_map(|name| state.groups_of(name)));
    groups.retain(|group| group.node.as_ref() == Some(node) && is_taken_along(state, group));
    groups
}

/// Returns true if a drain, or a move of its whole deployment, is meant for a group. The replica of
/// a global service belongs to its node.
pub fn is_taken_along(state: &State, group: &DataGroup) -> bool {
    let record = state.current(&group.key.deployment);
    let has_anonymous = |service: &ServiceName| {
        record.is_some_and(|record| record.with_anonymous_volumes.contains(service))
    };
    let has_files = !group.parts.is_empty() || group.services.iter().any(has_anonymous);
    has_files && group.location != Location::Nowhere && matches!(group.key.slot, Slot::Index(_))
}

/// Returns the node to which a group moves unless the request names one, or that node does not fit.
fn standby_node<'a>(state: &'a State, group: &DataGroup) -> Option<&'a NodeId> {
    Some(&state.standbys.get(&group.key)?.place.as_ref()?.node)
}

/// Adds the way to move a service to the error that it has no data. Returns any other unchanged.
pub fn with_advice_without_data(fault: Fault) -> Fault {
    let lacks_data = fault.code == ErrorCode::NotFound && fault.is_about_data();
    if !lacks_data || fault.detail("hint").is_some() {
        return fault;
    }
    let hint = "to choose the node of a service without data, set its placement in the compose \
                file and apply it; `jaco node drain NODE` moves all replicas off a node";
    fault.with("hint", hint)
}

/// Names the group in the error of a call to a node, unless the error does.
pub fn naming_group(group: &GroupKey, fault: Fault) -> Fault {
    if fault.message.contains(&group.to_string()) {
        return fault;
    }
    Fault { message: format!("{group} cannot move: {}", fault.message), ..fault }
}

/// Says so in the obstacle of a drain if the compose file names none of the group's data.
pub fn naming_anonymous_data(group: &DataGroup, fault: Fault) -> Fault {
    if !group.parts.is_empty() {
        return fault;
    }
    let message = format!(
        "{}; the only data of {} is an anonymous volume, which its image may declare",
        fault.message, group.key
    );
    Fault { message, ..fault }
}

/// Returns the long-running services that a move stops and starts, in the order of their start.
pub fn restarted_services(state: &State, group: &DataGroup) -> Vec<String> {
    let Some(record) = state.current(&group.key.deployment) else { return Vec::new() };
    let slots = state.restarting_slots(group);
    let names = BTreeSet::from_iter(slots.iter().map(|(service, _)| &service.name));
    crate::backups::in_start_order(&record.spec, names)
}

/// Returns the stop of a move. It has an estimate only once most of the data is copied.
pub fn stop_of(state: &State, group: &DataGroup, estimate: Option<MoveEstimate>) -> Stop {
    let work = estimate.map_or(Work::Unknown, |estimate| Work::UntilStart(estimate.downtime));
    Stop::of_group(state, group, work)
}

/// Describes a move between two nodes of which nothing was measured.
pub fn outline(state: &State, group: &DataGroup, from: &NodeId, to: &NodeId) -> MovePlanView {
    MovePlanView {
        group: group.key.to_string(),
        services: restarted_services(state, group),
        from: host_of(state, from),
        to: host_of(state, to),
        ..MovePlanView::default()
    }
}

/// Describes a move that is about to start. The caller adds the work that it meets.
pub fn describe(state: &State, measured: &Measurement, new: &NewMove) -> MovePlanView {
    let Measurement { group, source, parts, .. } = measured;
    let mut all_warnings = warnings::of_move(state, group, source, &new.node);
    let host = host_of(state, &new.node);
    for path in measured.in_the_way.get(&new.node).into_iter().flatten() {
        all_warnings.push(warnings::path_in_the_way(group, &host, path));
    }
    MovePlanView {
        parts: parts.clone(),
        size: measured.size(),
        warnings: all_warnings,
        visitors: visitors::of_stop(state, stop_of(state, group, None)),
        ..outline(state, group, source, &new.node)
    }
}
