//! Starts the promotion of a standby, by a user or by `auto`, and ends it if the primary returns.
//!
//! Its node first ends the refreshes and reports the time of the data. The stop and the switch are
//! those of any promotion.
//!
//! Tested by the scheduler's `tests/scheduler/standbys.rs`.

use super::standbys::{record, set_time, store};
use super::{fail, failure, find, promotions, restores};
use crate::apply::Tx;
use crate::apply::deploy::schedule::stale;
use crate::injected_bugs::{InjectedBug, is_injected};
use crate::rules::data::data_group::DataGroup;
use crate::{State, host_of};
use jaco_model::entity::{
    DataOperation, DataPhase, DataWork, GroupKey, NodeStatus, Part, PromoteWork, PromotionCause,
    Role, Standby,
};
use jaco_model::prose::list;
use jaco_model::{ErrorCode, Fault, Millis, NodeId, WallMs};
use std::collections::BTreeSet;

impl State {
    /// Checks that the standby of a group whose primary is lost can be promoted. Returns its node and
    /// the promotion that a user would start.
    pub fn check_standby_promotion(
        &self,
        group: &DataGroup,
    ) -> Result<(NodeId, PromoteWork), Fault> {
        let mut sets = self.retired_sets(group).into_iter();
        let set = sets.find(|set| set.has_role(Role::Standby));
        let set = set.ok_or_else(|| no_whole_standby(self, group))?;
        if self.lost_primary(group).is_none() {
            return Err(primary_is_up(self, group));
        }
        let work = promotions::checked_work(self, group, &set)?;
        check_complete(self, group, &work)?;
        Ok((set.node.clone(), work))
    }
}

/// Rejects a standby on which a service would start without data that it has had. A user who
/// accepts that names the copy.
fn check_complete(state: &State, group: &DataGroup, work: &PromoteWork) -> Result<(), Fault> {
    let missing = state.missing_from(group, &work.copies);
    if missing.is_empty() {
        return Ok(());
    }
    let names = missing.iter().map(|data| format!("{} of {}", data.target, data.instance.service));
    let message =
        format!("the standby of {} lacks {}", group.key, list(BTreeSet::from_iter(names)));
    let hint = format!(
        "bring the lost node back, which has that data; `{} --copy {}` goes on without it",
        group.promote_command(),
        work.number
    );
    let fault = Fault::new(ErrorCode::NotFound, message).with("kind", "standby");
    Err(fault.with_name(&group.key).with("hint", hint))
}

fn no_whole_standby(state: &State, group: &DataGroup) -> Fault {
    let key = &group.key;
    let message = match state.standbys.get(key).and_then(|standby| standby.place.as_ref()) {
        Some(place) => {
            format!("the standby of {key} on {} is not complete yet", host_of(state, &place.node))
        }
        None => format!("{key} has no standby"),
    };
    let to_copy = state.way_to_retired_copy(group).unwrap_or_else(|| {
        let command = group.promote_command();
        format!("`jaco volume ls` lists the copies that `{command} --copy N` can take")
    });
    let restore = state.command_for_group("restore", key);
    let hint = format!("{to_copy}, and `{restore}` brings a backup back");
    let fault = Fault::new(ErrorCode::NotFound, message).with("kind", "standby");
    fault.with_name(key).with("hint", hint)
}

fn primary_is_up(state: &State, group: &DataGroup) -> Fault {
    let key = &group.key;
    let hint = format!("`{}` switches to the standby, and loses nothing", state.move_command(key));
    let fault =
        Fault::new(ErrorCode::Conflict, format!("the node of {key} is up and has its data"));
    fault.with("operation", "promotion").with("hint", hint)
}

pub(super) fn start_for_user(
    tx: &mut Tx<'_>,
    key: &GroupKey,
    skips_jobs: bool,
) -> Result<u64, Fault> {
    let group = find(tx, key)?;
    if !tx.rights().privileged {
        tx.state.check_unprivileged_restore(&group)?;
    }
    let (node, work) = tx.state.check_standby_promotion(&group)?;
    Ok(promotions::begin_checked(tx, key, &node, PromoteWork { skips_jobs, ..work }))
}

pub(super) fn start_for_auto(tx: &mut Tx<'_>, group: &DataGroup) -> Result<(), Fault> {
    let key = &group.key;
    if tx.state.auto_promotion_at(group).is_none_or(|due| due > tx.now) {
        return Err(stale(format!("the standby of {key} is not due to be promoted")));
    }
    let (node, work) = tx.state.check_standby_promotion(group)?;
    promotions::begin_checked(tx, key, &node, PromoteWork { cause: PromotionCause::Auto, ..work });
    if let Some(standby) = record(tx.state, key) {
        store(tx, Standby { auto_fault: None, ..standby });
    }
    Ok(())
}

/// Records the time of a standby that its node has made ready, and lets the services stop.
pub(super) fn settled(
    tx: &mut Tx<'_>,
    operation: &DataOperation,
    data_as_of: WallMs,
    wal_as_of: Option<WallMs>,
    fingerprint: Option<u64>,
    silence: Option<Millis>,
    anonymous: &[(Part, String)],
) {
    let Some(work) = operation.as_standby_promotion() else { return };
    set_time(tx, &work.copies, data_as_of);
    let work = PromoteWork { data_as_of, wal_as_of, fingerprint, silence, ..work.clone() };
    let work = DataWork::Promote(work);
    restores::filled(tx, &DataOperation { work, ..operation.clone() }, anonymous);
}

/// Fails the promotion of a group that has its primary back, or has left sync.
pub(super) fn fail_if_outdated(tx: &mut Tx<'_>, group: &DataGroup) {
    let open = tx.state.open_operation(&group.key).filter(|open| open.phase < DataPhase::Switched);
    if let Some(operation) = open.cloned()
        && let Err(fault) = check_still_lost(tx.state, group, &operation)
    {
        fail(tx, &operation, fault);
    }
}

/// Ends an automatic promotion that has begun before the boot of its node was known, and has yet to
/// check the age. The code lets `auto` begin another under the conditions for a boot.
pub(super) fn on_boot(tx: &mut Tx<'_>, key: &GroupKey) {
    if let Some(operation) = tx.state.open_operation(key).cloned()
        && is_auto(&operation)
        && operation.phase < DataPhase::Stopping
    {
        let host = host_of(tx.state, &operation.node);
        let fault = Fault::new(ErrorCode::NodeLost, format!("{host} has booted meanwhile"));
        fail(tx, &operation, fault.with_host(host));
    }
}

/// Rejects a promotion whose primary may serve again. A switch would drop its newer writes.
pub(super) fn check_still_lost(
    state: &State,
    group: &DataGroup,
    operation: &DataOperation,
) -> Result<(), Fault> {
    let Some(work) = operation.as_promotion() else { return Ok(()) };
    let Some(lost) = &work.lost else { return Ok(()) };
    // A removed host that has joined again has the data under another id.
    let is_elsewhere = group.node.as_ref().is_some_and(|node| *node != lost.node);
    if !is_elsewhere && !has_returned(state, group, operation, &lost.node) {
        return check_still_in_sync(state, operation, work);
    }
    let host = host_of(state, &lost.node);
    let message = format!("{host} has returned before the switch, and has the newer data");
    Err(failure(operation, message).with_host(host))
}

/// Rejects a promotion in sync whose sync record has ended, because commits no longer wait then.
fn check_still_in_sync(
    state: &State,
    operation: &DataOperation,
    work: &PromoteWork,
) -> Result<(), Fault> {
    let has_left = work.sync_record.is_some() && state.record_of_promotion(operation).is_none();
    if !has_left || is_injected(InjectedBug::SwitchIgnoresSyncRecord) {
        return Ok(());
    }
    let message = "it has left sync before the switch, so its standby may lack commits";
    let hint = "`jaco promote` shows the time of the standby's data, and starts the service on it";
    Err(failure(operation, message).with("hint", hint))
}

fn has_returned(state: &State, group: &DataGroup, operation: &DataOperation, id: &NodeId) -> bool {
    let Some(node) = state.nodes.get(id).filter(|node| node.status != NodeStatus::Down) else {
        return false;
    };
    let is_recent = |time: Option<WallMs>| time.is_some_and(|time| time >= operation.created_at);
    if is_recent(node.liveness_since) || (is_recent(node.engine_since) && !node.lacks_engine()) {
        return true;
    }
    // Missing data shows only while an instance waits for it, and the promotion stops that instance.
    if operation.phase >= DataPhase::Stopping && !node.lacks_engine() {
        return false;
    }
    let is_halted = state.standbys.get(&group.key).is_some_and(|own| own.halted_since.is_some());
    state.lost_primary(group).is_none() || (is_auto(operation) && !is_halted)
}

/// Keeps `auto` from repeating a promotion that has failed or was canceled, until the primary is back.
/// A failure that has only followed the outage or the return of a node does not count.
pub(super) fn record_failure(tx: &mut Tx<'_>, operation: &DataOperation, cause: &Fault) {
    if is_auto(operation)
        && !is_caused_by_node(tx.state, operation, cause)
        && let Some(standby) = record(tx.state, &operation.group)
    {
        let message = format!("its promotion has failed: {}", cause.message);
        let fault = Fault::new(ErrorCode::RestoreFailed, message);
        store(tx, Standby { auto_fault: Some(fault), ..standby });
    }
}

/// Returns true if the standby's node is away, or the primary's has returned. The latter may still
/// lack its engine or the data, which is a new loss.
fn is_caused_by_node(state: &State, operation: &DataOperation, cause: &Fault) -> bool {
    if cause.code == ErrorCode::RunCanceled {
        return false;
    }
    let is_back = |group: DataGroup| check_still_lost(state, &group, operation).is_err();
    cause.code == ErrorCode::NodeLost
        || !state.can_act(&operation.node)
        || state.group(&operation.group).is_some_and(is_back)
}

fn is_auto(operation: &DataOperation) -> bool {
    operation.as_promotion().is_some_and(|work| work.cause == PromotionCause::Auto)
}
