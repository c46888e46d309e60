//! Starts the upgrade of PostgreSQL's data and the way back from it, and takes an upgrade to its switch.
//!
//! | phase | entered by |
//! |---|---|
//! | `filling` | the node, which prepares the new copy while the old server runs |
//! | `stopping` | its `Filled` |
//! | `finishing` | the scheduler's `Finish`, once the node has reported every stop |
//! | `switched` | the node's `Upgraded` |
//!
//! The way back is a promotion. `tied_revisions.rs` has the revision that both make with their switch.
//!
//! Tested by the scheduler's `tests/scheduler/standbys/upgrades.rs`.

use super::destinations::{self, Destination};
use super::switch_checks::{self, Work};
use super::{audit, begin, check_idle, copies, failure, moves, promotions, restores};
use super::{fail, tied_revisions, undo};
use crate::apply::Tx;
use crate::apply::cluster::node::invalid;
use crate::rules::data::data_group::DataGroup;
use crate::rules::data::retired_copies::RetiredSet;
use crate::{State, host_of};
use jaco_model::command::{ApplyDeployment, Reply, Rollback};
use jaco_model::entity::{
    AuditType, DataOperation, DataUpgrade, DataWork, PromoteWork, RestoredData, RevisionCommand,
    Role, UpgradeWork,
};
use jaco_model::{ErrorCode, Fault, NodeId};

/// Starts the upgrade that an apply needs. The apply itself waits for the switch.
pub(in crate::apply) fn start(
    tx: &mut Tx<'_>,
    request: &ApplyDeployment,
    upgrade: &DataUpgrade,
) -> Result<Reply, Fault> {
    let name = &request.spec.name;
    if !request.restores.is_empty() {
        let message = "one apply cannot both upgrade data and restore data".to_owned();
        return Err(invalid(message, "restore_from", "conflict"));
    }
    let command = RevisionCommand::Apply(Box::new(request.clone()));
    let revision = tied_revisions::accept(tx, name, command)?;
    let group = tx.state.find_group(name, &upgrade.service, None)?;
    check_idle(tx.state, &group.key)?;
    promotions::check_not_locked(tx.state, &group.key)?;
    let stopped = tx.state.subgroup(&group, &upgrade.service);
    promotions::check_right(tx, &stopped)?;
    let node = live_node(tx.state, &group)?;
    let destination = checked_destination(tx.state, &stopped, upgrade, &node)?;

    let now = tx.now;
    let (_, copy) = copies::add_filling(tx, &group.key, &node, vec![destination], now).remove(0);
    let work = UpgradeWork { upgrade: upgrade.clone(), copy, revision };
    let id = begin(tx, &group.key, "", &node, DataWork::Upgrade(work));
    if let Some(followed) = &request.followed {
        crate::apply::follow::await_upgrade(tx, name, followed);
    }
    let facts = [
        ("service", upgrade.service.to_string()),
        ("from", upgrade.from.to_string()),
        ("to", upgrade.to.to_string()),
    ];
    audit(tx, AuditType::VolumeUpgrade, &group.key, &facts);
    Ok(Reply::Operation { id })
}

fn live_node(state: &State, group: &DataGroup) -> Result<NodeId, Fault> {
    let key = &group.key;
    let Some(node) = &group.node else {
        return Err(Fault::new(ErrorCode::DataUpgradeFailed, format!("{key} has no data yet")));
    };
    if !state.is_alive(node) {
        let host = host_of(state, node);
        let message = format!("the data of {key} is on {host}, which is down");
        return Err(Fault::new(ErrorCode::NodeLost, message).with_host(host));
    }
    Ok(node.clone())
}

/// Returns the part that has the old data, if a copy on `node` may replace it.
fn checked_destination(
    state: &State,
    stopped: &DataGroup,
    upgrade: &DataUpgrade,
    node: &NodeId,
) -> Result<Destination, Fault> {
    let refusal = |reason: &str| {
        let service = format!("{}/{}", stopped.key.deployment, upgrade.service);
        let message = format!("the data of {service} cannot be upgraded: {reason}");
        Fault::new(ErrorCode::DataUpgradeFailed, message)
    };
    let Some(destination) = destination(state, stopped, upgrade) else {
        return Err(refusal("it is inside a directory that another mount has as a whole"));
    };
    if let Some(reason) = destinations::reason_against_copy(state, stopped, &destination) {
        return Err(refusal(&format!("{} {reason}", destination.name)));
    }
    switch_checks::check(state, Work::Upgrade, stopped, std::slice::from_ref(&destination), node)?;
    Ok(destination)
}

fn destination(state: &State, group: &DataGroup, upgrade: &DataUpgrade) -> Option<Destination> {
    let spec = state.live_spec(&group.key.deployment)?;
    let (part, source) = state.part_of_server(spec, &upgrade.service, &upgrade.old)?;
    let name = source.copy_name(&part);
    destinations::listed(state, group, &[part]).into_iter().find(|own| own.name == name)
}

/// Returns true if the copy of an upgrade still stands for the data of its service.
pub(super) fn still_fits(state: &State, group: &DataGroup, work: &UpgradeWork) -> bool {
    destination(state, group, &work.upgrade).is_some_and(|own| own.name == work.copy.name)
}

/// Repeats the checks of the start.
pub(super) fn check_again(
    state: &State,
    group: &DataGroup,
    work: &UpgradeWork,
) -> Result<(), Fault> {
    let stopped = state.subgroup(group, &work.upgrade.service);
    checked_destination(state, &stopped, &work.upgrade, &work.copy.node).map(drop)
}

/// Switches to the copy that the node has loaded.
pub(super) fn on_upgraded(tx: &mut Tx<'_>, operation: &DataOperation) {
    let before = tx.state.clone();
    let lock = restores::check_again(&before, operation).and_then(|()| {
        let may_be_in_use = || failure(operation, "a container may still use the old data");
        moves::stopped_lock(&before, operation).ok_or_else(may_be_in_use)
    });
    match lock {
        Ok(lock) => tied_revisions::switch(tx, &before, &lock),
        Err(fault) => fail(tx, operation, fault),
    }
}

/// Starts the promotion of `rollback --restore-data`. The rollback itself waits for the switch.
pub(in crate::apply) fn start_way_back(
    tx: &mut Tx<'_>,
    rollback: &Rollback,
    restored: &RestoredData,
) -> Result<Reply, Fault> {
    let name = &rollback.deployment;
    let revision = tied_revisions::accept(tx, name, RevisionCommand::Rollback(rollback.clone()))?;
    let group = tx.state.find_group(name, &restored.service, None)?;
    let stopped = tx.state.subgroup(&group, &restored.service);
    promotions::check_right(tx, &stopped)?;
    let node = live_node(tx.state, &group)?;
    // The switch has made a backup due.
    undo::give_up_backup(tx, &group.key);
    let state = tx.state.clone();
    let copy = state.copies_of_group(&stopped).find(|copy| copy.key == restored.copy);
    let Some(copy) = copy.filter(|copy| copy.role == Role::Retired && copy.key.node == node) else {
        let message = format!("{} has no such retired copy on its node", group.key);
        return Err(Fault::new(ErrorCode::NotFound, message).with("kind", "copy"));
    };
    let set = RetiredSet { node: &node, retired_at: copy.data_as_of, copies: vec![copy] };
    let work = PromoteWork {
        // The data has had the jobs of the revision that returns with it.
        skips_jobs: true,
        member: group.key.member(&restored.service).cloned(),
        revision: Some(revision),
        ..promotions::checked_work(&state, &stopped, &set)?
    };
    Ok(Reply::Operation { id: promotions::begin_checked(tx, &group.key, &node, work) })
}
