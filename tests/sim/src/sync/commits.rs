//! Invariants 252, 328, 329, 332 and 333: the acknowledged commits, and the copies that must have them.

use super::database;
use super::postgres::has_setting_in_data;
use super::till::UPLOADS;
use crate::backups::name_of;
use crate::queue::SECOND;
use crate::standbys::{self, Milestone, Site, count, disk_of, location_of, milestone_of};
use crate::world::World;
use jaco_model::entity::{DataOperation, DataPhase, Role};
use jaco_refresh::HistoryFiles;
use jaco_refresh::memory::Disk;
use jaco_runtime_core::copy_at;
use jaco_state::State;
use jaco_wal::memory::recover;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The answers that clients have got, and the primaries that have given them.
#[derive(Debug, Default)]
pub(super) struct Commits {
    last_row: u64,
    /// The rows that the primary must have.
    acknowledged: BTreeSet<u64>,
    pub(super) primary: Option<Site>,
    /// The primaries that a promotion in sync has left, while they are `retired` or `diverged`.
    pub(super) old_primaries: BTreeMap<Site, OldPrimary>,
    /// The story has damaged the standby's WAL.
    pub(super) is_wal_damaged: bool,
    /// The standby of a primary that has lost synced writes, and the rows that it must keep.
    last_good_copy: Option<(Site, BTreeSet<u64>)>,
    has_been_in_sync: bool,
    tracked: Option<Arc<State>>,
    /// The copies on which a server has started since the group last entered sync.
    restarted: BTreeSet<Site>,
}

#[derive(Debug)]
pub(super) struct OldPrimary {
    /// The rows of its successor at the switch.
    taken_over: Vec<u64>,
    is_restarted: bool,
    is_checked: bool,
}

impl Commits {
    fn check_all_in(&self, rows: &[u64], site: &Site) -> Result<(), String> {
        let rows = BTreeSet::from_iter(rows.iter().copied());
        match self.acknowledged.difference(&rows).next() {
            Some(row) => Err(format!("invariant 328: {site} lacks the acknowledged commit {row}")),
            None => Ok(()),
        }
    }
}

fn commits_mut(world: &mut World) -> &mut Commits {
    &mut world.sync.as_mut().expect("only this scenario has commits").commits
}

pub(super) fn next_row(world: &mut World) -> u64 {
    let commits = commits_mut(world);
    commits.last_row += 1;
    commits.last_row
}

pub(super) fn acknowledge_commit(world: &mut World, site: &Site, row: u64) {
    world.trace.note(world.now, &[18, site.host.number(), row], || {
        format!("{}   acknowledges commit {row} to {}", site.host, site.volume)
    });
    let commits = commits_mut(world);
    if commits.primary.as_ref() == Some(site) {
        commits.acknowledged.insert(row);
    } else if commits.old_primaries.get(site).is_some_and(|old| !old.taken_over.contains(&row)) {
        world.violate(format!("invariant 328: {site} acknowledges commit {row} after the switch"));
    }
}

/// Tracks the start of a server that has found these rows.
pub(super) fn note_start(world: &mut World, site: &Site, rows: &[u64]) {
    let commits = commits_mut(world);
    commits.restarted.insert(site.clone());
    if let Some(old) = commits.old_primaries.get_mut(site) {
        old.is_restarted = true;
    }
    if commits.primary.get_or_insert_with(|| site.clone()) == site {
        let check = commits.check_all_in(rows, site);
        world.require(check);
    }
}

/// Sets the files of the primary back to an earlier state, as a disk does that has lied about a flush.
/// Its history file is not affected, so only the WAL can show the loss.
pub(super) fn lose_writes(world: &mut World, primary: &Site, mut earlier: Disk, standby: &Site) {
    if let Some(Ok(Some(history))) = disk_of(world, primary).map(|disk| disk.read_history(0)) {
        earlier.replace_history(0, &history).expect("the disk of a primary does not stop");
    }
    earlier.crash(world.now);
    let rows = recover(&earlier).unwrap_or_default();
    world.host_mut(primary.host).engine.files.insert(primary.volume.clone(), earlier);
    let commits = commits_mut(world);
    commits.last_good_copy = Some((standby.clone(), commits.acknowledged.clone()));
    commits.acknowledged.retain(|row| rows.contains(row));
}

pub(crate) fn has_lost_writes(world: &World) -> bool {
    world.sync.as_ref().is_some_and(|scenario| scenario.commits.last_good_copy.is_some())
}

/// Tracks that a node has taken the fingerprint of a copy.
pub(crate) fn note_check(world: &mut World, site: &Site) {
    if let Some(old) = commits_mut(world).old_primaries.get_mut(site) {
        old.is_checked = true;
    }
}

/// Tracks the record, the primary and the old primaries that the newest state shows.
pub(crate) fn track_records(world: &mut World) {
    let state = world.ledger.newest.clone();
    let Some(scenario) = &mut world.sync else { return };
    let Some(before) = scenario.commits.tracked.replace(state.clone()) else { return };
    if Arc::ptr_eq(&before, &state) {
        return;
    }
    let key = database(world);
    if before.sync_record(&key) != state.sync_record(&key) {
        world.trace.note(world.now, &[30], || {
            format!("sync: {:?}", state.standbys.get(&key).map(|standby| &standby.sync))
        });
    }
    if state.is_in_sync(&key) && !before.is_in_sync(&key) {
        count(world, Milestone::InSync);
        commits_mut(world).has_been_in_sync = true;
        commits_mut(world).restarted.clear();
        world.require(check_standby(world));
    }
    // A group that gets `sync` anew acts as `auto` again.
    if state.standbys.get(&key).is_some_and(|standby| standby.sync.is_none()) {
        commits_mut(world).has_been_in_sync = false;
    }
    if let Some(new) = primary_in(world, &state)
        && let Some(old) = commits_mut(world).primary.take_if(|old| *old != new)
    {
        commits_mut(world).primary = Some(new.clone());
        let check = track_switch(world, before.is_in_sync(&key), old, &new);
        world.require(check);
    }
    track_old_primaries(world, &state);
}

fn primary_in(world: &World, state: &State) -> Option<Site> {
    let group = state.group(&database(world))?;
    let node = group.node.as_ref()?;
    Some(Site { host: world.host_of(node)?, volume: location_of(state, &group, node)? })
}

fn track_switch(world: &mut World, was_in_sync: bool, old: Site, new: &Site) -> Result<(), String> {
    let state = world.ledger.newest.clone();
    let has_switched = |operation: &&Arc<DataOperation>| {
        matches!(operation.phase, DataPhase::Switched | DataPhase::Succeeded)
    };
    let operation = state.data_operations.values().rfind(has_switched);
    let operation = operation.ok_or_else(|| format!("{new} replaces {old} without a switch"))?;
    let milestone = match milestone_of(operation) {
        Milestone::AutoPromotion | Milestone::ManualPromotion if was_in_sync => {
            Milestone::SyncPromotion
        }
        other => other,
    };
    world.trace.note(world.now, &[26, operation.id], || {
        format!("{milestone:?} {} switches from {old} to {new}", operation.id)
    });
    count(world, milestone);
    if disk_of(world, new).is_some_and(has_setting_in_data) {
        return Err(format!("invariant 332: the commits of a server on {new} would wait"));
    }
    let rows = disk_of(world, new).and_then(recover).unwrap_or_default();
    let commits = commits_mut(world);
    match milestone {
        Milestone::AutoPromotion if commits.has_been_in_sync => {
            return Err(format!("invariant 329: {new} is promoted without a held record"));
        }
        Milestone::SyncPromotion => {
            commits.check_all_in(&rows, new)?;
            let is_restarted = commits.restarted.contains(&old);
            commits
                .old_primaries
                .insert(old, OldPrimary { taken_over: rows, is_restarted, is_checked: false });
        }
        Milestone::MoveToStandby | Milestone::MoveElsewhere => commits.check_all_in(&rows, new)?,
        // The user has given the other commits up.
        _ => commits.acknowledged.retain(|row| rows.contains(row)),
    }
    Ok(())
}

/// Invariant 333.
fn track_old_primaries(world: &mut World, state: &State) {
    for (site, old) in std::mem::take(&mut commits_mut(world).old_primaries) {
        let role = role_of(world, state, &site);
        if role.is_some_and(Role::is_set_aside) {
            commits_mut(world).old_primaries.insert(site, old);
        } else if old.is_checked && !old.is_restarted {
            count(world, Milestone::ReusedPrimary);
        } else {
            world.violate(format!("invariant 333: {site} is {role:?}, and has passed no check"));
        }
    }
}

pub(super) fn role_of(world: &World, state: &State, site: &Site) -> Option<Role> {
    Some(copy_at(state, &site.volume, world.host(site.host).node.as_ref()?)?.role)
}

pub(super) fn standby_site(world: &World) -> Option<Site> {
    let state = &world.ledger.newest;
    let place = state.whole_standby(&database(world))?;
    let volume =
        state.standby_copies(place).iter().find(|copy| copy.key.name != UPLOADS)?.location();
    Some(Site { host: world.host_of(&place.node)?, volume })
}

pub(super) fn check_standby_each_second(world: &mut World) {
    if !world.now.is_multiple_of(SECOND) {
        return;
    }
    if world.ledger.newest.is_in_sync(&database(world)) {
        world.require(check_standby(world));
    }
    if let Some((site, owed)) = commits_mut(world).last_good_copy.clone() {
        // A diverged copy has got its WAL, and has no work files any more.
        let rows =
            rows_after_promotion(world, &site).ok().or_else(|| recover(disk_of(world, &site)?));
        if !owed.is_subset(&BTreeSet::from_iter(rows.unwrap_or_default())) {
            world.violate(format!(
                "invariant 252: a primary that has lost commits overwrites {site}"
            ));
        }
    }
}

fn rows_after_promotion(world: &World, standby: &Site) -> Result<Vec<u64>, String> {
    let (settled, parts) =
        standbys::settle_after_crash(world, standby).map_err(|fault| fault.message)?;
    if settled.has_short_wal {
        return Err("its WAL lacks commits that were confirmed".to_owned());
    }
    Ok(recover(&parts[name_of(&standby.volume)]).unwrap_or_default())
}

/// Invariant 328, for a promotion of the group in sync that would follow a power cut of all hosts now.
fn check_standby(world: &World) -> Result<(), String> {
    let Some(scenario) = &world.sync else { return Ok(()) };
    let site = standby_site(world).ok_or("invariant 328: a group in sync has no standby")?;
    match rows_after_promotion(world, &site) {
        Ok(rows) => scenario.commits.check_all_in(&rows, &site),
        // Damage may prevent the promotion, but must not make it lose a commit.
        Err(_) if scenario.commits.is_wal_damaged => Ok(()),
        Err(fault) => Err(format!("invariant 328: {site} could not take over: {fault}")),
    }
}
