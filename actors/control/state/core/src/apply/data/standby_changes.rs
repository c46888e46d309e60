//! Keeps standbys in line with their groups, their nodes and the switches of their primaries.
//!
//! | change | the standby |
//! |---|---|
//! | its group gets another name | moves with the data |
//! | its group or its key is gone | is removed, or retired if it may be the last copy |
//! | its group has other parts | is filled anew, once the primary is up |
//! | its node is removed | is filled anew |
//! | a move to its node | becomes the primary, and the source becomes the standby |
//! | a move elsewhere | gets the new source |
//! | a restore, or the promotion of another volume copy | is retired |
//!
//! The standby of a project's group keeps the volume copies that it can still use (`standby_parts.rs`).
//!
//! Tested by the scheduler's `tests/scheduler/standbys.rs`.

use super::standby_checks::wants_standby;
use super::standbys::{self, diverge, give_up, hold_down, record, release, release_damaged, store};
use super::{copies, standby_parts, standby_promotions, sync};
use crate::State;
use crate::apply::{Tx, replay};
use crate::rules::data::data_group::DataGroup;
use crate::rules::data::location::Location;
use jaco_model::entity::{
    DataOperation, MoveWork, Node, NodeStatus, OutOfSync, Role, Standby, StandbyPhase,
    StandbyPlace, VolumeCopy,
};
use jaco_model::event::Event;
use jaco_model::{DeploymentName, NodeName};
use std::collections::BTreeSet;

/// Updates the standbys that a command may concern.
pub(super) fn reconcile(tx: &mut Tx<'_>) {
    for name in concerned_deployments(tx) {
        let groups = tx.state.groups_of(&name);
        let wanting = Vec::from_iter(groups.iter().filter(|group| group.standby.is_some()));
        let records: Vec<Standby> = tx.state.standbys_of(&name).cloned().collect();
        for standby in &records {
            if wanting.iter().all(|group| group.key != standby.group) {
                on_group_gone(tx, standby, &wanting);
            }
        }
        for group in wanting {
            standby_promotions::fail_if_outdated(tx, group);
            reconcile_group(tx, group);
            sync::reconcile(tx, group);
        }
    }
}

fn concerned_deployments(tx: &Tx<'_>) -> BTreeSet<DeploymentName> {
    let state = &*tx.state;
    let changed = tx.changed.iter().filter(|name| state.live_spec(name).is_some_and(wants_standby));
    let mut names = BTreeSet::from_iter(changed.cloned());
    for name in state.standbys.keys().map(|key| &key.deployment) {
        let concerns = |event: &Event| match event {
            Event::NodeChanged(_) | Event::ClusterChanged => true,
            Event::InstanceChanged { id, .. } => {
                state.replicas.get(&id.replica).is_some_and(|replica| replica.deployment == *name)
            }
            _ => false,
        };
        if tx.changed.contains(name) || tx.events.iter().any(concerns) {
            names.insert(name.clone());
        }
    }
    names
}

/// Passes a standby whose group is gone to the group that has its data now, or else gives it up.
fn on_group_gone(tx: &mut Tx<'_>, standby: &Standby, wanting: &[&DataGroup]) {
    let state = tx.state.clone();
    let own = standby.place.as_ref().map(|place| state.standby_copies(place)).unwrap_or_default();
    let has_part = |group: &DataGroup| own.iter().any(|copy| group.part_of(copy).is_some());
    let is_heir = |group: &DataGroup| {
        state.standbys.get(&group.key).is_none_or(|other| other.place.is_none()) && has_part(group)
    };
    if let Some(heir) = wanting.iter().find(|group| is_heir(group)) {
        for copy in &own {
            // The other parts of a divided project are about to be retired under its name.
            if standby.group.is_project() && heir.part_of(copy).is_none() {
                continue;
            }
            let part = heir.part_of(copy).map_or_else(|| copy.part.clone(), |(part, _)| part);
            tx.state.put(VolumeCopy { group: heir.key.clone(), part, ..VolumeCopy::clone(copy) });
        }
        store(tx, Standby { group: heir.key.clone(), ..standby.clone() });
    } else {
        let deployment = state.deployments.get(&standby.group.deployment);
        if deployment.is_some_and(|deployment| deployment.deleting == Some(true)) {
            give_up(tx, standby, Role::Removing, "its volumes are deleted");
        } else if wanting.iter().any(|group| group.key.is_project() && has_part(group)) {
            give_up(tx, standby, Role::Retired, "its data has joined that of the project");
        } else {
            release(tx, standby, "it is no longer wanted");
        }
    }
    tx.state.take::<Standby>(&standby.group);
    tx.mark_changed(&standby.group.deployment);
}

fn reconcile_group(tx: &mut Tx<'_>, group: &DataGroup) {
    let now = tx.now;
    let mut standby =
        record(tx.state, &group.key).unwrap_or_else(|| Standby::absent(group.key.clone(), now));
    if tx.state.lost_primary(group).is_none() {
        standby.auto_fault = None;
    }
    if let Some(place) = &mut standby.place
        && place.awaits_ready
        && has_settled(tx.state, group, place)
    {
        place.awaits_ready = false;
    }
    store(tx, standby.clone());
    if let Some(place) = &standby.place {
        reconcile_place(tx, group, &standby, place);
    }
}

/// Returns true if the services are ready after a move, and the old node has marked its data.
fn has_settled(state: &State, group: &DataGroup, place: &StandbyPlace) -> bool {
    state.restore_locking_group(&group.key).is_none()
        && state.standby_copies(place).iter().all(|copy| copy.is_marked)
        && state.is_group_serving(group)
}

fn reconcile_place(tx: &mut Tx<'_>, group: &DataGroup, standby: &Standby, place: &StandbyPlace) {
    let state = tx.state.clone();
    let own = state.standby_copies(place);
    if !state.nodes.contains_key(&place.node) {
        release(tx, standby, "its node was removed");
    } else if own.iter().any(|copy| copy.role == Role::Diverged) {
        diverge(tx, standby, "its node has marked it otherwise");
    } else if standbys::clones::were_found(&state, place) {
        standbys::clones::end_wait(tx, standby);
    } else if own.len() < place.copies.len() {
        release_damaged(tx, standby, "a part of it is gone");
    } else if group.node.as_ref() == Some(&place.node) {
        diverge(tx, standby, "its services have started on its node without it");
    } else if !place.kept.is_empty() && has_lost_source(&state, group, place) {
        give_up(tx, standby, Role::Retired, "its primary was lost before it had the new volumes");
    } else if has_other_parts(&state, group, &own) && state.lost_primary(group).is_none() {
        standby_parts::change(tx, group, standby, standby_parts::known_parts(&state, group, place));
    } else if let Location::On(source) = &group.location
        && *source != place.source
    {
        let place = StandbyPlace { source: source.clone(), ..place.clone() };
        store(tx, Standby { place: Some(place), halted_since: None, ..standby.clone() });
        sync::leave(tx, &group.key, OutOfSync::NewStandby);
    }
}

/// A group with only anonymous volumes has no primary to lose once its node is removed.
fn has_lost_source(state: &State, group: &DataGroup, place: &StandbyPlace) -> bool {
    state.lost_primary(group).is_some() || !state.nodes.contains_key(&place.source)
}

fn has_other_parts(state: &State, group: &DataGroup, own: &[&VolumeCopy]) -> bool {
    let has_copy = |name: String| own.iter().any(|copy| copy.key.name == name);
    let has_all = group.parts.iter().all(|(part, source)| {
        has_copy(source.copy_name(part)) || !state.standby_needs(&group.key, part, source)
    });
    !own.is_empty() && (!has_all || own.iter().any(|copy| group.part_of(copy).is_none()))
}

/// Records that a node is down or up again. A halt from before says nothing about its next start.
pub(in crate::apply) fn on_liveness_change(tx: &mut Tx<'_>, node: &Node, evidence: &[NodeName]) {
    let state = tx.state.clone();
    let is_down = node.status == NodeStatus::Down;
    // A node that announces its shutdown is its own witness.
    let is_shut_down = is_down && evidence.contains(&node.name);
    for standby in state.standbys.values() {
        let Some(group) = state.group(&standby.group) else { continue };
        if group.node.as_ref() != Some(&node.id) {
            continue;
        }
        let was_unleased = is_down && (standby.was_unleased || state.has_unleased_instance(&group));
        let held_down_at = hold_down::after_liveness_change(&state, standby, node);
        let standby = Standby { held_down_at, ..Standby::clone(standby) };
        store(tx, Standby { is_shut_down, was_unleased, halted_since: None, ..standby });
        if !is_down {
            sync::on_source_return(tx, &group.key);
        }
    }
}

/// Handles a switch that has given the group other primaries.
pub(super) fn on_switch(tx: &mut Tx<'_>, operation: &DataOperation) {
    sync::on_switch(tx, operation);
    let Some(standby) = record(tx.state, &operation.group) else { return };
    on_new_primary(tx, operation, &standby);
    if standby.held_down_at.is_some()
        && let Some(place) = &standby.place
    {
        // Its hold-down ends.
        tx.events.push(Event::NodeChanged(place.source.clone()));
    }
    let Some(switched) = record(tx.state, &operation.group) else { return };
    // The loss of the old primary has been answered.
    let answered = Standby {
        halted_since: None,
        is_shut_down: false,
        was_unleased: false,
        auto_fault: None,
        held_down_at: None,
        evaded_at: standby.evaded_at,
        sync: standby.sync,
        ..switched
    };
    store(tx, answered);
}

fn on_new_primary(tx: &mut Tx<'_>, operation: &DataOperation, standby: &Standby) {
    let Some(place) = &standby.place else { return };
    match operation.as_move() {
        Some(work) if work.takes_standby => reverse(tx, operation, work),
        Some(_) if place.node != operation.node => {
            let place = StandbyPlace { source: operation.node.clone(), ..place.clone() };
            store(tx, Standby { place: Some(place), ..standby.clone() });
        }
        _ if operation.takes_standby() => {
            give_up(tx, standby, Role::Retired, "it has become the primary");
        }
        _ => standby_parts::on_replaced(tx, operation, standby),
    }
}

/// Makes the data that a move to the standby has just retired the next standby, if it can be one.
fn reverse(tx: &mut Tx<'_>, operation: &DataOperation, work: &MoveWork) {
    let state = tx.state.clone();
    let now = tx.now;
    let was_left = |copy: &&VolumeCopy| {
        copy.key.node == work.source
            && copy.role == Role::Retired
            && copy.changed_at == now
            && !copy.is_marked
    };
    let left = work.copies.iter().filter_map(|key| state.copies_named(&key.name).find(was_left));
    let left: Vec<&VolumeCopy> = left.collect();
    let absent = Standby::absent(operation.group.clone(), now);
    if left.len() < work.copies.len() || left.iter().any(|copy| state.is_adopted_original(copy)) {
        return store(tx, absent);
    }
    for copy in &left {
        let group = operation.group.clone();
        let copy = VolumeCopy { group, unsaved: None, ..VolumeCopy::clone(copy) };
        copies::set_role(tx, &copy, Role::Standby);
    }
    let place = StandbyPlace {
        id: standbys::new_id(tx),
        node: work.source.clone(),
        source: operation.node.clone(),
        copies: left.iter().map(|copy| copy.key.clone()).collect(),
        phase: StandbyPhase::Current,
        changed_at: now,
        awaits_ready: true,
        unclean_boot: None,
        kept: Vec::new(),
    };
    // Its node can tell the age only from a refresh, and withdraws the fault then.
    let spec = state.group(&operation.group).and_then(|group| group.standby);
    let is_age_reported =
        spec.is_some_and(|spec| spec.fails_over()) && !state.predates(replay::STANDBY_AGES);
    let age_fault = is_age_reported.then(Standby::unknown_age);
    store(tx, Standby { place: Some(place), absent_since: None, age_fault, ..absent });
}
