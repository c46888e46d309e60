//! Starts promotions: switches to a standby, or to copies that are retired or have diverged.
//!
//! A promotion fills nothing. Its node only confirms that it still has the volume copies, and the
//! stop and the switch are those of a restore.

use super::destinations::Destination;
use super::switch_checks::{self, Work};
use super::{abandon, audit, begin, find, overtaken_operation};
use crate::apply::Tx;
use crate::rules::data::data_group::DataGroup;
use crate::rules::data::retired_copies::RetiredSet;
use crate::{State, host_of};
use jaco_model::command::NewPromotion;
use jaco_model::entity::{
    AuditType, DataOperation, DataPhase, DataWork, GroupKey, Node, NodeStatus, PromoteWork,
    PromotionCause, PromotionKind, Role, Unsaved,
};
use jaco_model::{ErrorCode, Fault, NodeId};

pub(super) fn start(tx: &mut Tx<'_>, new: &NewPromotion) -> Result<u64, Fault> {
    let state = tx.state.clone();
    let GroupKey { deployment, service, .. } = &new.group;
    if state.is_project_member(deployment, service) {
        let group = find(tx, &GroupKey::of_project(deployment.clone()))?;
        return start_for_member(tx, new, &group);
    }
    let group = find(tx, &new.group)?;
    check_right(tx, &group)?;
    check_free(&state, &group)?;
    let set = state.find_retired_set(&group, new.number, new.node.as_ref())?;
    let work = checked_work(&state, &group, &set)?;
    let work = PromoteWork { number: new.number, skips_jobs: new.skips_jobs, ..work };
    Ok(begin_checked(tx, &group.key, set.node, work))
}

/// Promotes the set that has a member's copy. The restores of two members each leave a copy 0, and
/// each is undone by itself. A set with the data of further members is never divided.
fn start_for_member(tx: &mut Tx<'_>, new: &NewPromotion, group: &DataGroup) -> Result<u64, Fault> {
    let state = tx.state.clone();
    let subgroup = state.subgroup(group, &new.group.service);
    let own = state.find_retired_set(&subgroup, new.number, new.node.as_ref())?;
    let has_own = |set: &RetiredSet<'_>| own.copies.iter().all(|copy| set.copies.contains(copy));
    let set = state.retired_sets(group).into_iter().find(has_own).unwrap_or_else(|| own.clone());
    let is_alone = set.copies == own.copies
        && set.has_role(Role::Retired)
        && group.node.as_ref() == Some(set.node);
    let stopped = if is_alone { &subgroup } else { group };
    check_right(tx, stopped)?;
    let work = PromoteWork {
        number: new.number,
        skips_jobs: new.skips_jobs,
        member: is_alone.then(|| new.group.service.clone()),
        ..checked_work(&state, stopped, &set)?
    };
    Ok(begin_checked(tx, &group.key, set.node, work))
}

pub(super) fn check_right(tx: &Tx<'_>, group: &DataGroup) -> Result<(), Fault> {
    if tx.rights().privileged {
        return Ok(());
    }
    tx.state.check_unprivileged_restore(group)
}

/// Returns a user's promotion of a set, if that may begin.
pub(super) fn checked_work(
    state: &State,
    group: &DataGroup,
    set: &RetiredSet<'_>,
) -> Result<PromoteWork, Fault> {
    check_free(state, group)?;
    check_undamaged(state, &group.key, set)?;
    check_available(state, &group.key, set)?;
    check_whole(state, group, set)?;
    let (kind, lost) = if set.has_role(Role::Standby) {
        (PromotionKind::Standby, state.lost_primary(group))
    } else {
        (PromotionKind::SetAside, None)
    };
    let mut work = PromoteWork {
        number: set.number(),
        copies: set.copies.iter().map(|copy| copy.key.clone()).collect(),
        data_as_of: set.retired_at,
        wal_as_of: None,
        skips_jobs: false,
        cause: PromotionCause::User,
        kind,
        lost,
        sync_record: None,
        fingerprint: None,
        silence: None,
        member: None,
        revision: None,
    };
    if work.lost.is_some() && state.is_in_sync(&group.key) {
        work.sync_record = state.sync_record(&group.key).map(|record| record.number);
    }
    check_switch(state, group, &work, set.node)?;
    Ok(work)
}

/// Rejects a group that has an operation which the promotion may not end.
fn check_free(state: &State, group: &DataGroup) -> Result<(), Fault> {
    let reads_primary = |open: &DataOperation| {
        !open.replaces_data() || (open.source().is_some() && open.phase < DataPhase::Switched)
    };
    let is_doomed = state.standbys.contains_key(&group.key)
        && state.lost_primary(group).is_some()
        && state.open_operation(&group.key).is_some_and(reads_primary);
    if is_doomed {
        return Ok(());
    }
    if overtaken_operation(state, &group.key)?.is_some_and(|open| open.replaces_data()) {
        // That operation is the one that locks the group.
        return Ok(());
    }
    check_not_locked(state, &group.key)
}

/// Stores a promotion that has passed its checks, in place of the group's open operation.
pub(super) fn begin_checked(
    tx: &mut Tx<'_>,
    key: &GroupKey,
    node: &NodeId,
    work: PromoteWork,
) -> u64 {
    if let Some(earlier) = tx.state.open_operation(key).cloned() {
        let cause = Fault::new(ErrorCode::RunCanceled, "a promotion has taken its place");
        abandon(tx, &earlier, cause);
    }
    let mut facts = vec![("copy", work.number.to_string()), ("host", host_of(tx.state, node))];
    if work.skips_jobs {
        facts.push(("skip_jobs", "true".to_owned()));
    }
    if work.cause == PromotionCause::Auto {
        facts.push(("auto", "true".to_owned()));
    }
    facts.extend(work.lost.iter().map(|lost| ("lost", host_of(tx.state, &lost.node))));
    let id = begin(tx, key, "", node, DataWork::Promote(work));
    audit(tx, AuditType::VolumePromote, key, &facts);
    id
}

/// Rejects a group that waits for a restore. A failed promotion or move would let it start without
/// data.
pub(super) fn check_not_locked(state: &State, key: &GroupKey) -> Result<(), Fault> {
    let Some(failed) = state.restore_locking_group(key) else { return Ok(()) };
    let message = format!("{key} waits for a restore that has failed");
    let restore = state.command_for_group("restore", key);
    let hint = if failed.has_incomplete_files() {
        state.ways_after_failure(failed)
    } else {
        format!("stop its services, give the restore up with `{restore} --cancel`, and try again")
    };
    Err(Fault::new(ErrorCode::InUse, message).with("operation", "restore").with("hint", hint))
}

/// Rejects what is left of a damaged standby. Its files are not those of one instant.
fn check_undamaged(state: &State, key: &GroupKey, set: &RetiredSet<'_>) -> Result<(), Fault> {
    if set.copies.iter().all(|copy| copy.unsaved != Some(Unsaved::Damaged)) {
        return Ok(());
    }
    let host = host_of(state, set.node);
    let message = format!("copy {} of {key} on {host} is damaged", set.number());
    let hint = format!(
        "its files stay on {host}, where you can save them by hand; `{}` brings a backup back",
        state.command_for_group("restore", key)
    );
    let fault = Fault::new(ErrorCode::NotFound, message).with("kind", "copy");
    Err(fault.with_name(key).with("hint", hint))
}

/// Rejects copies that their node cannot switch to now.
fn check_available(state: &State, key: &GroupKey, set: &RetiredSet<'_>) -> Result<(), Fault> {
    let host = host_of(state, set.node);
    let copy = format!("copy {} of {key} is on {host}", set.number());
    let is_standby = set.has_role(Role::Standby);
    // A new standby was never in use, so the mark of its role can wait.
    let is_new_standby =
        is_standby && state.whole_standby(key).is_some_and(|place| !place.awaits_ready);
    let may_be_in_use = !is_new_standby && set.copies.iter().any(|copy| !copy.is_marked);
    let is_closed = |node: &Node| {
        let passes_cordon = is_standby && node.drain.is_none();
        !node.schedulable && !passes_cordon
    };
    let (code, obstacle, hint) = match state.nodes.get(set.node) {
        None => (ErrorCode::NodeLost, "was removed", "let that host join again".to_owned()),
        Some(node) if node.status == NodeStatus::Down => {
            (ErrorCode::NodeLost, "is down", format!("bring {host} back"))
        }
        Some(node) if is_closed(node) => {
            let hint = format!("run `jaco node uncordon {host}` first");
            (ErrorCode::Unschedulable, "is cordoned or drained", hint)
        }
        Some(_) if may_be_in_use => {
            (ErrorCode::InUse, "has yet to set it aside", "try again in a moment".to_owned())
        }
        Some(_) => return Ok(()),
    };
    Err(Fault::new(code, format!("{copy}, which {obstacle}")).with_host(host).with("hint", hint))
}

/// Rejects a set that lacks a part, because the services would start on data of two times.
fn check_whole(state: &State, group: &DataGroup, set: &RetiredSet<'_>) -> Result<(), Fault> {
    let Some(name) = state.lacking_part(group, set) else { return Ok(()) };
    let message = format!("copy {} of {} lacks {name}", set.number(), group.key);
    let mut hint = format!(
        "`{}` brings all parts back from a backup",
        state.command_for_group("restore", &group.key)
    );
    if group.key.is_project() {
        hint = format!("{hint}; after an apply of a file without {name}, the copy can be promoted");
    }
    let fault = Fault::new(ErrorCode::NotFound, message).with("kind", "copy");
    Err(fault.with_name(name).with("hint", hint))
}

/// Checks the node of a promotion, as for a restore.
pub(super) fn check_switch(
    state: &State,
    group: &DataGroup,
    work: &PromoteWork,
    node: &NodeId,
) -> Result<(), Fault> {
    let destinations = destinations(state, group, work).unwrap_or_default();
    let kind = match work.kind {
        PromotionKind::Standby => Work::StandbyPromotion,
        PromotionKind::SetAside => Work::Promotion,
    };
    switch_checks::check(state, kind, group, &destinations, node)
}

/// Returns the parts that the volume copies replace, or `None` if one of them has got another role,
/// or is no longer the group's.
pub(super) fn destinations(
    state: &State,
    group: &DataGroup,
    work: &PromoteWork,
) -> Option<Vec<Destination>> {
    let has_role = |role: Role| match work.kind {
        PromotionKind::Standby => role == Role::Standby,
        PromotionKind::SetAside => role.is_set_aside(),
    };
    let mut destinations = Vec::new();
    for key in &work.copies {
        let copy = state.volume_copies.get(key).filter(|copy| has_role(copy.role))?;
        destinations.push(Destination::new(&copy.part, group.part_of(copy)?));
    }
    Some(destinations)
}
