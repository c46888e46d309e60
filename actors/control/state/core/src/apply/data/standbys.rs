//! Places standbys, handles the reports of their nodes, and gives them up.
//!
//! | phase | entered by |
//! |---|---|
//! | `waiting` | the scheduler's `Place` |
//! | `filling` | its node's `Listed` |
//! | `current` | its node's `Whole` or `Current`, or the switch of a move to the standby |
//! | `stale` | its node's `Stale` |
//!
//! Tested by the scheduler's `tests/scheduler/standbys.rs`.

pub(super) mod clones;
pub(super) mod hold_down;
mod switchover;

use super::destinations::Destination;
use super::{
    audit, copies, find, former_standbys, move_checks, standby_promotions, sync, takeovers,
};
use crate::apply::deploy::schedule::{not_found, stale};
use crate::apply::{Tx, events};
use crate::rules::data::data_group::DataGroup;
use crate::rules::data::location::Location;
use crate::{State, host_of};
use jaco_model::command::{StandbyReport, StandbyStep};
use jaco_model::entity::{
    AuditType, CopyKey, DataOperation, Divergence, GroupKey, OutOfSync, Part, Role, Standby,
    StandbyBoot, StandbyPhase, StandbyPlace, Unsaved, VolumeCopy,
};
use jaco_model::{Fault, NodeId, WallMs};

pub(super) fn step(tx: &mut Tx<'_>, key: &GroupKey, step: &StandbyStep) -> Result<(), Fault> {
    let group = find(tx, key)?;
    let standby = record(tx.state, key).ok_or_else(|| not_found("standby", key))?;
    match step {
        StandbyStep::Place { node } => place(tx, &group, &standby, node)?,
        StandbyStep::Promote => standby_promotions::start_for_auto(tx, &group)?,
        StandbyStep::SwitchOver => switchover::start(tx, &group)?,
        StandbyStep::Explain { fault } if standby.place.is_none() => {
            store(tx, Standby { fault: Some(fault.clone()), ..standby });
        }
        StandbyStep::Withhold { fault } if tx.state.auto_promotion_at(&group).is_some() => {
            store(tx, Standby { auto_fault: Some(fault.clone()), ..standby });
        }
        StandbyStep::Explain { .. } | StandbyStep::Withhold { .. } => {
            return Err(stale(format!("the standby of {key} has changed")));
        }
    }
    Ok(())
}

impl State {
    /// Returns the node from which a new standby of the group could be filled now. A whole one is not
    /// replaced while it may be the last copy, or the way back from a move.
    pub fn source_for_standby<'a>(&self, group: &'a DataGroup) -> Option<&'a NodeId> {
        let Location::On(source) = &group.location else { return None };
        let standby = self.standbys.get(&group.key)?;
        let is_needed = standby
            .whole()
            .is_some_and(|place| place.awaits_ready || !self.source_has_data(standby));
        let is_busy = self.open_operation(&group.key).is_some_and(DataOperation::replaces_data)
            || self.restore_locking_group(&group.key).is_some();
        let lacks_data = self.lost_primary(group).is_some() || self.has_diverged_primary(group);
        if is_needed || is_busy || lacks_data || self.is_paused() {
            return None;
        }
        Some(source)
    }
}

fn place(tx: &mut Tx<'_>, group: &DataGroup, old: &Standby, node: &NodeId) -> Result<(), Fault> {
    let key = &group.key;
    let refused = || stale(format!("{key} gets no standby on node {node} now"));
    let source = tx.state.source_for_standby(group).ok_or_else(refused)?;
    let is_there = old.place.as_ref().is_some_and(|place| place.node == *node);
    if is_there || source == node || !tx.state.can_act(node) {
        return Err(refused());
    }
    tx.state.check_standby_possible(group)?;
    let old_node = old.place.as_ref().and_then(|place| tx.state.nodes.get(&place.node));
    let standby = if old_node.is_some_and(|node| node.is_drained_with_data()) {
        // It is the only other copy until the new one is whole.
        give_up(tx, old, Role::Retired, "its node is drained")
    } else {
        release(tx, old, "another node takes it")
    };
    let place = StandbyPlace {
        id: new_id(tx),
        node: node.clone(),
        source: source.clone(),
        copies: Vec::new(),
        phase: StandbyPhase::Waiting,
        changed_at: tx.now,
        awaits_ready: false,
        unclean_boot: None,
        kept: Vec::new(),
    };
    store(tx, Standby { place: Some(place), ..standby });
    Ok(())
}

/// Returns an id that no earlier entry has given out. One entry can place many standbys.
pub(super) fn new_id(tx: &Tx<'_>) -> u64 {
    const IDS_PER_ENTRY: u64 = 1_000;
    let taken = tx.state.placed_standbys().map(|(_, place)| place.id.saturating_add(1));
    taken.fold(tx.index.saturating_mul(IDS_PER_ENTRY), u64::max)
}

/// Returns the standby whose place has this id, if `node` has it.
fn reported(state: &State, node: &NodeId, id: u64) -> Option<(Standby, StandbyPlace)> {
    let mut placed = state.placed_standbys();
    let (standby, place) = placed.find(|(_, place)| place.id == id && place.node == *node)?;
    Some((standby.clone(), place.clone()))
}

/// Handles a report of a standby's node. A report for another phase is ignored.
pub(super) fn on_report(
    tx: &mut Tx<'_>,
    node: &NodeId,
    id: u64,
    report: &StandbyReport,
) -> Result<(), Fault> {
    use StandbyPhase::{Current, Filling, Stale};
    let (standby, place) = reported(tx.state, node, id).ok_or_else(|| not_found("standby", id))?;
    match (report, place.phase) {
        (StandbyReport::Listed { parts }, _) => on_parts_listed(tx, &standby, &place, parts)?,
        (StandbyReport::Whole { data_as_of }, Filling) => {
            set_time(tx, &place.copies, *data_as_of);
            set_roles(tx, &place.copies, Role::Standby);
            former_standbys::remove_duplicates(tx, &standby.group);
            let place = StandbyPlace { kept: Vec::new(), ..place };
            enter(tx, &Standby { fault: None, absent_since: None, ..standby }, place, Current);
        }
        (StandbyReport::Stale { data_as_of }, Current) => {
            set_time(tx, &place.copies, *data_as_of);
            enter(tx, &standby, place, Stale);
        }
        (StandbyReport::Current, Stale) => enter(tx, &standby, place, Current),
        (StandbyReport::Diverged { data_as_of, wal_as_of }, Current | Stale) => {
            set_time(tx, &place.copies, *data_as_of);
            diverge(tx, &standby, "its primary has other or older data");
            if let Some(wal_as_of) = *wal_as_of {
                set_wal_time(tx, &place.copies, wal_as_of);
            }
        }
        (StandbyReport::Diverged { .. }, Filling) => {
            diverge(tx, &standby, "its primary has other or older data");
        }
        (StandbyReport::Gone, _) => release_damaged(tx, &standby, "its node no longer has it"),
        (StandbyReport::Unfit, _) => {
            give_up(tx, &standby, Role::Retired, "it has a mount point");
        }
        (StandbyReport::Hindered { cause: Some(cause) }, Filling)
            if is_name_taken(&place, cause) =>
        {
            list_again(tx, &Standby { fault: Some(cause.clone()), ..standby }, place);
        }
        (StandbyReport::Hindered { cause }, _) => {
            record_hindrance(tx, standby, place, cause.clone())
        }
        (StandbyReport::Booted { boot_id, leased_at_index }, Current | Stale) => {
            record_boot(tx, standby, boot_id, *leased_at_index);
        }
        (StandbyReport::Resumed, _) => store(tx, Standby { boot: None, ..standby }),
        (StandbyReport::Judged { age_fault }, _) => {
            store(tx, Standby { age_fault: age_fault.clone(), ..standby });
        }
        (StandbyReport::Cloned { data_as_of }, _) => clones::retire(tx, &standby, *data_as_of),
        (StandbyReport::NotCloned { cause }, _) => clones::go_on_without(tx, &standby, cause),
        (StandbyReport::WalDamaged, _) => sync::leave(tx, &standby.group, OutOfSync::DamagedWal),
        (StandbyReport::FreshFiles { lost_since }, _) => {
            sync::on_fresh_files(tx, &standby.group, *lost_since)
        }
        (StandbyReport::OldFiles { lost_since }, _) => {
            sync::on_old_files(tx, &standby.group, *lost_since)
        }
        _ => {}
    }
    Ok(())
}

fn record_boot(tx: &mut Tx<'_>, standby: Standby, boot_id: &str, leased_at_index: u64) {
    if standby.boot.as_ref().is_some_and(|known| known.boot_id == boot_id) {
        return;
    }
    let key = standby.group.clone();
    let boot = StandbyBoot { boot_id: boot_id.to_owned(), leased_at_index, reported_at: tx.now };
    store(tx, Standby { boot: Some(boot), ..standby });
    standby_promotions::on_boot(tx, &key);
}

/// Stores a hindrance or its end. The patience with a filling counts from the start of the hindrance.
fn record_hindrance(
    tx: &mut Tx<'_>,
    standby: Standby,
    mut place: StandbyPlace,
    fault: Option<Fault>,
) {
    if !place.phase.is_whole() && standby.fault.is_none() && fault.is_some() {
        place.changed_at = tx.now;
    }
    store(tx, Standby { place: Some(place), fault, ..standby });
}

fn is_name_taken(place: &StandbyPlace, cause: &Fault) -> bool {
    cause.free_copy().is_some_and(|free| place.copies.iter().any(|key| key.number < free))
}

/// Has the node list the parts again, whose volume copies then get the free number.
fn list_again(tx: &mut Tx<'_>, standby: &Standby, place: StandbyPlace) {
    set_aside(tx, standby, &place.copies, Role::Retired);
    let place = StandbyPlace { copies: Vec::new(), kept: Vec::new(), ..place };
    enter(tx, standby, place, StandbyPhase::Waiting);
}

/// Adds the volume copies of a new standby, or gives up one that has other parts than its source.
fn on_parts_listed(
    tx: &mut Tx<'_>,
    standby: &Standby,
    place: &StandbyPlace,
    listed: &[Part],
) -> Result<(), Fault> {
    let group = find(tx, &standby.group)?;
    let parts = super::standby_parts::listed(tx.state, &group, listed);
    if place.phase != StandbyPhase::Waiting {
        if !has_parts(place, &parts) && tx.state.source_has_data(standby) {
            super::standby_parts::change(tx, &group, standby, parts);
        }
        return Ok(());
    }
    if parts.is_empty() {
        store(tx, Standby { fault: Some(move_checks::no_parts(&group)), ..standby.clone() });
        return Ok(());
    }
    let now = tx.now;
    let copies = takeovers::reuse(tx, &group, &place.node, &parts).unwrap_or_else(|| {
        let added = copies::add_filling(tx, &group.key, &place.node, parts, now);
        added.into_iter().map(|(_, key)| key).collect()
    });
    let standby = Standby { fault: None, ..standby.clone() };
    enter(tx, &standby, StandbyPlace { copies, ..place.clone() }, StandbyPhase::Filling);
    Ok(())
}

/// Returns true if a standby has a copy for each of these parts, and no other.
pub(super) fn has_parts(place: &StandbyPlace, parts: &[Destination]) -> bool {
    let has_copy = |part: &Destination| place.copies.iter().any(|key| key.name == part.name);
    place.copies.len() == parts.len() && parts.iter().all(has_copy)
}

/// Records whether the primary's node finds that the group has halted.
pub(super) fn record_halt(tx: &mut Tx<'_>, node: &NodeId, key: &GroupKey, is_halted: bool) {
    let Some(standby) = record(tx.state, key) else { return };
    if standby.place.as_ref().is_none_or(|place| place.source != *node) {
        return;
    }
    let halted_since = if is_halted { standby.halted_since.or(Some(tx.now)) } else { None };
    store(tx, Standby { halted_since, ..standby });
}

fn enter(tx: &mut Tx<'_>, standby: &Standby, place: StandbyPlace, phase: StandbyPhase) {
    let place = StandbyPlace { phase, changed_at: tx.now, ..place };
    events::standby_entered(tx, &standby.group, &place);
    store(tx, Standby { place: Some(place), ..standby.clone() });
}

/// Gives up a standby that is replaced or no longer wanted. It is removed unless it may be the last
/// copy, or is the way back from a move or an unclean boot.
pub(super) fn release(tx: &mut Tx<'_>, standby: &Standby, reason: &str) -> Standby {
    let is_needed = |place: &StandbyPlace| {
        place.awaits_ready || place.awaits_clones() || has_missed_return(tx.state, place)
    };
    let is_spare =
        tx.state.source_has_data(standby) && !standby.place.as_ref().is_some_and(is_needed);
    give_up(tx, standby, if is_spare { Role::Removing } else { Role::Retired }, reason)
}

/// Returns true if the source has returned from an outage while the standby's node was away. Only
/// that node can tell whether the source has come back with the same data.
fn has_missed_return(state: &State, place: &StandbyPlace) -> bool {
    let node = state.nodes.get(&place.node);
    let away_since = node.and_then(|node| node.down_since().or(node.engine_down_since()));
    let returned_at = state.nodes.get(&place.source).and_then(|source| source.liveness_since);
    away_since.zip(returned_at).is_some_and(|(away_since, returned_at)| returned_at > away_since)
}

/// Gives up a standby that is no whole recovery point any more. If it is kept, nothing can promote it.
pub(super) fn release_damaged(tx: &mut Tx<'_>, standby: &Standby, reason: &str) {
    release(tx, standby, reason);
    let Some(place) = &standby.place else { return };
    let state = tx.state.clone();
    for copy in state.standby_copies(place).into_iter().filter(|copy| copy.role == Role::Retired) {
        tx.state.put(VolumeCopy { unsaved: Some(Unsaved::Damaged), ..copy.clone() });
    }
}

/// Keeps a standby that has writes which its primary may lack.
pub(super) fn diverge(tx: &mut Tx<'_>, standby: &Standby, reason: &str) {
    if let Some(place) = &standby.place
        && (place.phase.is_whole() || !place.kept.is_empty())
    {
        let host = host_of(tx.state, &place.node);
        audit(tx, AuditType::VolumeDiverge, &standby.group, &[("host", host)]);
    }
    give_up(tx, standby, Role::Diverged, reason);
}

/// Ends a standby, whose whole copies get a new role. Returns the new record.
pub(super) fn give_up(tx: &mut Tx<'_>, standby: &Standby, role: Role, reason: &str) -> Standby {
    let Some(place) = &standby.place else { return standby.clone() };
    set_aside(tx, standby, &place.copies, role);
    clones::remove_unfinished(tx, place);
    events::standby_given_up(tx, &standby.group, place, reason);
    let absent_since = standby.absent_since.or(Some(tx.now));
    // The primary's node reports a halt, and its end, only for a standby that has a place.
    let left = Standby {
        place: None,
        fault: None,
        absent_since,
        halted_since: None,
        boot: None,
        age_fault: None,
        ..standby.clone()
    };
    store(tx, left.clone());
    left
}

/// Gives the whole ones of these volume copies of a standby a new role, and has the others removed.
pub(super) fn set_aside(tx: &mut Tx<'_>, standby: &Standby, keys: &[CopyKey], role: Role) {
    let known_time = tx.state.standby_no_older_than(standby);
    for key in keys {
        let Some(copy) = tx.state.volume_copies.get(key).cloned() else { continue };
        let is_kept = standby.place.as_ref().is_some_and(|place| place.kept.contains(key));
        match copy.role {
            Role::Filling if !is_kept => copies::set_role(tx, &copy, Role::Removing),
            Role::Standby if role == Role::Retired => {
                let data_as_of = known_time.unwrap_or(copy.data_as_of);
                copies::set_role(tx, &VolumeCopy { data_as_of, ..VolumeCopy::clone(&copy) }, role);
            }
            Role::Filling | Role::Standby => copies::set_role(tx, &copy, role),
            Role::Primary | Role::Diverged | Role::Retired | Role::Removing => {}
        }
    }
}

/// Records the time of the WAL in those of the volume copies that have diverged.
fn set_wal_time(tx: &mut Tx<'_>, keys: &[CopyKey], wal_as_of: WallMs) {
    let divergence = Some(Divergence::WalAhead { wal_as_of });
    for key in keys {
        if let Some(copy) = tx.state.volume_copies.get(key).cloned()
            && copy.role == Role::Diverged
        {
            tx.state.put(VolumeCopy { divergence, ..VolumeCopy::clone(&copy) });
        }
    }
}

/// Records the time of the data in these volume copies.
pub(super) fn set_time(tx: &mut Tx<'_>, keys: &[CopyKey], data_as_of: WallMs) {
    for key in keys {
        if let Some(copy) = tx.state.volume_copies.get(key).cloned() {
            tx.state.put(VolumeCopy { data_as_of, ..VolumeCopy::clone(&copy) });
        }
    }
}

fn set_roles(tx: &mut Tx<'_>, keys: &[CopyKey], role: Role) {
    for key in keys {
        if let Some(copy) = tx.state.volume_copies.get(key).cloned() {
            copies::set_role(tx, &copy, role);
        }
    }
}

pub(super) fn record(state: &State, key: &GroupKey) -> Option<Standby> {
    state.standbys.get(key).map(|standby| Standby::clone(standby))
}

pub(super) fn store(tx: &mut Tx<'_>, standby: Standby) {
    let deployment = standby.group.deployment.clone();
    tx.put_worded(&deployment, standby);
}
