//! Starts moves, and takes them through their phases up to the switch.
//!
//! | phase | entered by |
//! |---|---|
//! | `filling` | the new node's `Listed`, once the move has its turn |
//! | `stopping` | the scheduler's `Stop`, after the new node's `Close` |
//! | `finishing` | the scheduler's `Finish`, once the old node has reported every stop |
//! | `switched` | the new node's `Finished` |
//!
//! Tested by the scheduler's `84_moves.txt` to `87_drains_with_data.txt`, and its
//! `tests/scheduler/data.rs`.

use super::destinations::{self, Destination};
use super::{
    advance, audit, begin, copies, fail, failure, find, move_checks, standbys, store, switch,
    volume,
};
use crate::apply::Tx;
use crate::apply::deploy::schedule::stale;
use crate::apply::traffic::address;
use crate::rules::data::data_group::DataGroup;
use crate::rules::data::data_operation::RestoreLock;
use crate::{State, host_of};
use jaco_model::command::{MoveReport, NewMove};
use jaco_model::data;
use jaco_model::entity::{
    AuditType, DataOperation, DataPhase, DataWork, Drain, GroupKey, GroupOwner, ImagePin,
    MoveEstimate, MoveWork, Node, Part, Replica, Role, Volume,
};
use jaco_model::event::Event;
use jaco_model::name::replica_in;
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault, Millis, NodeId, ServiceName};
use std::collections::BTreeMap;

/// A move that has passed the checks of its start.
#[derive(Debug)]
pub(in crate::apply) struct CheckedMove<'a> {
    new: &'a NewMove,
    pub(in crate::apply) group: DataGroup,
    pub(in crate::apply) source: NodeId,
}

impl<'a> CheckedMove<'a> {
    /// Checks a move without changing anything.
    pub(in crate::apply) fn of(tx: &Tx<'_>, new: &'a NewMove) -> Result<CheckedMove<'a>, Fault> {
        let group = find(tx, &new.group)?;
        if !tx.rights().privileged {
            tx.state.check_unprivileged_move(&group)?;
        }
        let source = tx.state.check_movable(&group, new.options)?.clone();
        tx.state.check_move_to(&group, &new.node)?;
        Ok(CheckedMove { new, group, source })
    }

    /// Stores the move and returns its id.
    pub(in crate::apply) fn start(self, tx: &mut Tx<'_>) -> u64 {
        let NewMove { group, node, options } = self.new;
        let mut facts = vec![
            ("from", host_of(tx.state, &self.source)),
            ("host", host_of(tx.state, node)),
            ("max_downtime", options.max_downtime.to_string()),
        ];
        if options.discards_writes {
            facts.push(("discard_writes", "true".to_owned()));
        }
        let takes_standby = tx.state.whole_standby(group).is_some_and(|place| place.node == *node);
        if !takes_standby {
            release_standby_on(tx, group, node);
        }
        let work = MoveWork { takes_standby, ..MoveWork::new(self.source, *options) };
        let id = begin(tx, group, "", node, DataWork::Move(work));
        audit(tx, AuditType::VolumeMove, group, &facts);
        id
    }
}

/// Handles a report of the new node. A report for another phase is ignored.
pub(super) fn on_report(tx: &mut Tx<'_>, operation: &DataOperation, report: &MoveReport) {
    let Some(work) = operation.as_move() else { return };
    let result = match (report, operation.phase) {
        (MoveReport::Listed { parts }, DataPhase::Waiting)
            if tx.state.may_begin_move(operation) =>
        {
            add_copies(tx, operation, work, parts)
        }
        (MoveReport::Close { estimate, anonymous }, DataPhase::Filling) => {
            record_estimate(tx, operation, work, *estimate, anonymous)
        }
        (MoveReport::Finished, DataPhase::Finishing) => switch_to_copies(tx, operation, work),
        _ => Ok(()),
    };
    if let Err(fault) = result {
        fail(tx, operation, fault);
    }
}

/// Adds a copy for each part of the current revision, and for each listed volume of an image. A
/// whole standby on the new node has them already.
fn add_copies(
    tx: &mut Tx<'_>,
    operation: &DataOperation,
    work: &MoveWork,
    listed: &[Part],
) -> Result<(), Fault> {
    let group = move_checks::check_again(tx.state, operation)?;
    let parts = destinations::listed(tx.state, &group, listed);
    if parts.is_empty() {
        return Err(move_checks::no_parts(&group));
    }
    let standby = tx.state.whole_standby(&group.key).cloned();
    let usable =
        standby.filter(|place| place.node == operation.node && standbys::has_parts(place, &parts));
    let takes_standby = usable.is_some();
    let copies = if let Some(place) = usable {
        place.copies
    } else {
        release_standby_on(tx, &group.key, &operation.node);
        let now = tx.now;
        let added = copies::add_filling(tx, &operation.group, &operation.node, parts, now);
        added.into_iter().map(|(_, key)| key).collect()
    };
    let work = MoveWork { copies, takes_standby, ..work.clone() };
    advance(tx, &with_work(operation, work), DataPhase::Filling);
    reserve_networks(tx, &group, &operation.node);
    Ok(())
}

/// Gives up a standby that the move to its node cannot use.
fn release_standby_on(tx: &mut Tx<'_>, key: &GroupKey, node: &NodeId) {
    if let Some(standby) = standbys::record(tx.state, key)
        && standby.place.as_ref().is_some_and(|place| place.node == *node)
    {
        standbys::release(tx, &standby, "its primary moves to its node");
    }
}

/// Lets the new node create the group's networks while the services still run.
fn reserve_networks(tx: &mut Tx<'_>, group: &DataGroup, node: &NodeId) {
    let Some(record) = tx.state.current(&group.key.deployment).cloned() else { return };
    for service in group.services.iter().filter_map(|name| record.spec.services.get(name)) {
        address::reserve_ahead(tx, &record.spec.scopes_of(service), node);
    }
}

fn record_estimate(
    tx: &mut Tx<'_>,
    operation: &DataOperation,
    work: &MoveWork,
    estimate: MoveEstimate,
    anonymous: &[(Part, String)],
) -> Result<(), Fault> {
    let group = move_checks::check_again(tx.state, operation)?;
    let close_at = work.close_at.or(Some(tx.now));
    let measured = MoveWork { estimate: Some(estimate), close_at, ..work.clone() };
    let measured = with_work(operation, measured);
    if estimate.downtime > work.options.max_downtime && !tx.state.is_group_stopped(&group) {
        fail(tx, &measured, downtime_too_long(work, estimate));
        return Ok(());
    }
    copies::record_anonymous(tx, operation, anonymous);
    store(tx, measured);
    // The blocks may have been released during a long filling.
    reserve_networks(tx, &group, &operation.node);
    Ok(())
}

fn downtime_too_long(work: &MoveWork, estimate: MoveEstimate) -> Fault {
    let limit = work.options.max_downtime;
    let expected = Millis::secs(estimate.downtime.0.div_ceil(1000));
    let message =
        format!("the services would be stopped for about {expected}, and the limit is {limit}");
    let hint = "allow more with --max-downtime, or move at a time with fewer writes";
    Fault::new(ErrorCode::DowntimeTooLong, message).with("limit", limit).with("hint", hint)
}

/// Enters the phase `stopping`, unless the switch could not follow.
pub(super) fn stop(tx: &mut Tx<'_>, operation: &DataOperation) -> Result<(), Fault> {
    let not_ready = || stale(format!("operation {} may not stop its services", operation.id));
    let work = operation.as_move().ok_or_else(not_ready)?;
    let is_close = operation.phase == DataPhase::Filling && work.estimate.is_some();
    if !is_close || tx.state.move_wait(operation).is_some() {
        return Err(not_ready());
    }
    if let Err(fault) = move_checks::check_again(tx.state, operation) {
        fail(tx, operation, fault);
        return Ok(());
    }
    let work = MoveWork { stopped_at: Some(tx.now), ..work.clone() };
    advance(tx, &with_work(operation, work), DataPhase::Stopping);
    Ok(())
}

/// Enters the phase `finishing`.
pub(super) fn finish(tx: &mut Tx<'_>, operation: &DataOperation) -> Result<(), Fault> {
    if operation.phase != DataPhase::Stopping || stopped_lock(tx.state, operation).is_none() {
        return Err(stale(format!("the services of {} have not stopped", operation.group)));
    }
    advance(tx, operation, DataPhase::Finishing);
    Ok(())
}

fn switch_to_copies(
    tx: &mut Tx<'_>,
    operation: &DataOperation,
    work: &MoveWork,
) -> Result<(), Fault> {
    let before = tx.state.clone();
    if let Some(lost) =
        [&operation.node, &work.source].into_iter().find(|node| !before.is_alive(node))
    {
        let host = host_of(&before, lost);
        return Err(Fault::new(ErrorCode::NodeLost, format!("{host} is down")).with_host(host));
    }
    move_checks::check_again(&before, operation)?;
    let Some(lock) = stopped_lock(&before, operation) else {
        let host = host_of(&before, &work.source);
        return Err(failure(operation, format!("a container on {host} may still use the data")));
    };
    // The checks have refused them unless the user has given them up.
    for file in written_files(&before, &lock.group) {
        volume::discard(tx, file);
    }
    switch::replace_data(tx, &before, &lock);
    Ok(())
}

pub(super) fn stopped_lock<'a>(
    state: &'a State,
    operation: &DataOperation,
) -> Option<RestoreLock<'a>> {
    let mut locks = state.restore_locks(&operation.group.deployment).into_iter();
    locks.find(|lock| lock.operation.id == operation.id && lock.has_source_stopped())
}

/// Returns the uploaded files that the group's containers have written on its node.
pub(super) fn written_files<'a>(state: &'a State, group: &DataGroup) -> Vec<&'a Volume> {
    let mut files: Vec<&Volume> = Vec::new();
    for (service, _) in state.moving_slots(group) {
        for file in state.written_files_of(&group.key.deployment, service) {
            if Some(&file.node) == group.node.as_ref() && !files.contains(&file) {
                files.push(file);
            }
        }
    }
    files
}

/// Returns the parts that a move replaces, or `None` if its copies are no longer those of the group.
pub(super) fn destinations(
    state: &State,
    group: &DataGroup,
    work: &MoveWork,
) -> Option<Vec<Destination>> {
    if group.node.as_ref() != Some(&work.source) {
        return None;
    }
    let declared = destinations::declared(group);
    if work.copies.is_empty() {
        return Some(declared);
    }
    if declared.iter().any(|part| work.copies.iter().all(|key| key.name != part.name)) {
        return None;
    }
    let role = if work.takes_standby { Role::Standby } else { Role::Filling };
    let mut all = Vec::new();
    for key in &work.copies {
        let copy = state.volume_copies.get(key).filter(|copy| copy.role == role)?;
        all.push(Destination::new(&copy.part, group.part_of(copy)?));
    }
    Some(all)
}

/// Fails the moves whose services get other images from a revision that is about to become current.
/// The new node has not pulled those, and they may declare volumes that the move has not listed.
pub(in crate::apply) fn on_new_images(
    tx: &mut Tx<'_>,
    spec: &DeploymentSpec,
    images: &BTreeMap<ServiceName, ImagePin>,
) {
    let state = tx.state.clone();
    let Some(current) = state.current(&spec.name) else { return };
    let is_changed = |name: &ServiceName| {
        let [old, new] = [&current.images, images].map(|all| all.get(name).map(|pin| &pin.digest));
        old != new
    };
    for (operation, _) in state.unswitched_moves() {
        if operation.group.deployment != spec.name || !state.may_begin_move(operation) {
            continue;
        }
        let services = match operation.group.owner() {
            GroupOwner::Project => Some(state.project_members_of(spec)),
            GroupOwner::Service(name) => {
                data::groups(spec).into_iter().find(|all| all[0].name == *name)
            }
        };
        let mut lasting =
            services.into_iter().flatten().filter(|service| spec.job(service).is_none());
        if let Some(changed) = lasting.find(|service| is_changed(&service.name)) {
            let message = format!("the image of {} was changed meanwhile", changed.name);
            fail(tx, operation, failure(operation, message).with("hint", "start the move again"));
        }
    }
}

/// Fails a project's move when a replica joins it with volumes that the move may not have listed.
pub(in crate::apply) fn on_new_volumes(tx: &mut Tx<'_>, instance: &jaco_model::entity::Instance) {
    let state = tx.state.clone();
    for (operation, work) in state.unswitched_moves() {
        let prefix = format!("jaco_{}_", instance.id.replica);
        if operation.group.is_project()
            && operation.group.deployment == instance.deployment
            && state.is_project_member(&instance.deployment, &instance.service)
            && !state.anonymous_replicas(&operation.group, &instance.service).is_empty()
            && state.may_begin_move(operation)
            && work.copies.iter().all(|key| !key.name.starts_with(&prefix))
        {
            let message = format!("{} was started meanwhile", instance.id.replica);
            fail(tx, operation, failure(operation, message).with("hint", "start the move again"));
        }
    }
}

/// Fails the moves to a node that a forced drain is about to empty.
pub(in crate::apply) fn on_forced_drain(tx: &mut Tx<'_>, node: &Node) {
    let state = tx.state.clone();
    for (operation, _) in state.unswitched_moves().filter(|(open, _)| open.node == node.id) {
        let fault = Fault::new(ErrorCode::Unschedulable, format!("{} was drained", node.name));
        fail(tx, operation, fault.with_host(&node.name));
    }
}

/// Drops the estimates of the moves that a node takes part in, when it returns. Their copies may have
/// fallen far behind, so the services must not stop before the new node finds them close again.
pub(in crate::apply) fn on_node_return(tx: &mut Tx<'_>, node: &NodeId) {
    let state = tx.state.clone();
    for (operation, work) in state.unswitched_moves() {
        if operation.involves(node) && operation.phase == DataPhase::Filling {
            let work = MoveWork { estimate: None, close_at: None, ..work.clone() };
            store(tx, with_work(operation, work));
        }
    }
}

/// Keeps the services of a move that ends before its switch on the old node. Returns the error to
/// store, which says so if that ends a drain.
pub(super) fn stay_on_source(tx: &mut Tx<'_>, operation: &DataOperation, fault: Fault) -> Fault {
    let state = tx.state.clone();
    let Some(source) = operation.as_move().and_then(|work| state.nodes.get(&work.source)) else {
        return fault;
    };
    let is_deleted = state.live_spec(&operation.group.deployment).is_none();
    if operation.phase >= DataPhase::Switched || is_deleted || source.leaving.is_some() {
        return fault;
    }
    if operation.phase >= DataPhase::Stopping
        && let Some(group) = state.group(&operation.group)
    {
        bind_slots(tx, &state, &group, &source.id);
    }
    if source.drain != Some(Drain::Move) {
        return fault;
    }
    // It could never end, and would move a replica away from its anonymous volumes.
    tx.state.put(Node { drain: None, ..Node::clone(source) });
    tx.events.push(Event::NodeChanged(source.id.clone()));
    let message = format!(
        "{}; the drain of {} has ended, and the node stays cordoned",
        fault.message, source.name
    );
    Fault { message, ..fault }
}

fn bind_slots(tx: &mut Tx<'_>, before: &State, group: &DataGroup, node: &NodeId) {
    for (service, slot) in before.moving_slots(group) {
        let id = replica_in(&group.key.deployment, &service.name, &slot);
        if let Some(replica) = before.replicas.get(&id) {
            tx.state.put(Replica { restored_on: Some(node.clone()), ..Replica::clone(replica) });
        }
    }
}

/// Rejects the removal of a node from which a move has yet to take data.
pub(in crate::apply) fn check_no_move_from(state: &State, node: &Node) -> Result<(), Fault> {
    let Some((operation, _)) = state.unswitched_moves().find(|(_, work)| work.source == node.id)
    else {
        return Ok(());
    };
    let key = &operation.group;
    let message = format!("a move of {key} has yet to take its data from {}", node.name);
    let fault = Fault::new(ErrorCode::InUse, message).about_node().with_name(&node.name);
    Err(fault.with_user(key).with("hint", "wait for the end of the move, and try again"))
}

fn with_work(operation: &DataOperation, work: MoveWork) -> DataOperation {
    DataOperation { work: DataWork::Move(work), ..operation.clone() }
}
