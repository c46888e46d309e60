//! Describes the standbys of data groups, and what a request means for them.
//!
//! | file | job |
//! |---|---|
//! | this one | the standby as the state has it |
//! | `sync` | the state of a group with `sync`, and the images that suit it |
//! | `revision` | the warnings of a plan or an apply |
//! | `removal` | the warnings of `node remove` and `delete` |
//!
//! Tested by `actors/edge/api/src/tests/data/standbys.rs`.

mod removal;
mod revision;
pub mod sync;

pub use removal::{deletion_warnings, diverged_warnings, node_removal_warnings};
pub(crate) use revision::revision_warnings;

use jaco_endpoints::view::{FailoverMode, StandbyState, StandbyView};
use jaco_model::DeploymentName;
use jaco_model::entity::{Standby, StandbyPhase};
use jaco_model::spec::{Failover, ServiceSpec};
use jaco_reports::standby_hindrance;
use jaco_scheduler::FailoverOutlook;
use jaco_state::{DataGroup, State, host_of};
use std::collections::BTreeSet;

/// Describes the standbys of a deployment, without the facts that only their nodes have.
pub fn views(state: &State, deployment: &DeploymentName) -> Vec<StandbyView> {
    state.standbys_of(deployment).filter_map(|record| view(state, record)).collect()
}

fn view(state: &State, record: &Standby) -> Option<StandbyView> {
    let group = state.group(&record.group)?;
    let failover = group.standby.as_ref()?.failover;
    let place = record.place.as_ref();
    // No record tells the node of an anonymous volume once that node is removed.
    let primary = group.node.as_ref().or(place.map(|place| &place.source));
    Some(StandbyView {
        group: group.key.to_string(),
        state: place.map_or(StandbyState::Absent, |place| shown_phase(place.phase)),
        primary: primary.map(|node| host_of(state, node)),
        node: place.map(|place| host_of(state, &place.node)),
        failover: FailoverMode::from(failover),
        reason: standby_hindrance(state, &group, record).map(|hindrance| hindrance.to_string()),
        auto_off: why_auto_is_off(state, &group, record),
        sync: sync::view(state, &group),
        written_files: written_files(state, &group),
        ..StandbyView::default()
    })
}

fn shown_phase(phase: StandbyPhase) -> StandbyState {
    match phase {
        StandbyPhase::Waiting | StandbyPhase::Filling => StandbyState::Filling,
        StandbyPhase::Current => StandbyState::Current,
        StandbyPhase::Stale => StandbyState::Stale,
    }
}

fn why_auto_is_off(state: &State, group: &DataGroup, record: &Standby) -> Option<String> {
    if state.effective_failover(group) == Failover::Manual {
        return None;
    }
    // The state of the standby already shows that nothing can be promoted.
    record.whole()?;
    FailoverOutlook::of(state, group).obstacle().map(|obstacle| obstacle.to_string())
}

fn written_files(state: &State, group: &DataGroup) -> Vec<String> {
    let mut paths = BTreeSet::new();
    for service in members(state, group) {
        let files = state.written_files_of(&group.key.deployment, service);
        paths.extend(files.into_iter().map(|file| file.key.clone()));
    }
    paths.into_iter().collect()
}

fn members<'a>(state: &'a State, group: &DataGroup) -> Vec<&'a ServiceSpec> {
    let Some(record) = state.current(&group.key.deployment) else { return Vec::new() };
    group.services.iter().filter_map(|name| record.spec.services.get(name)).collect()
}
