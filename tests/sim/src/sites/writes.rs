//! Invariant 324, and the writes of 326: the rows that the primaries and the standbys have.
//!
//! Parts have a prefix of their group's writes if the primaries of one host once had the same rows.

use super::forum::{self, PARTS};
use super::programs::rows_of;
use crate::backups::name_of;
use crate::engine::Engine;
use crate::parts::PartSet;
use crate::standbys::{Milestone, count, milestone_of, settle_after_crash};
use crate::world::World;
use jaco_model::entity::{CopyKey, DataOperation, DataWork, Role};
use jaco_model::{NodeId, WallMs};
use jaco_refresh::memory::Disk;
use jaco_runtime_core::ContainerFacts;
use jaco_state::{DataGroup, State};
use jaco_wire::agent::StandbyState;
use std::collections::{BTreeMap, BTreeSet};

/// The acknowledged writes.
#[derive(Debug, Default)]
pub(super) struct Writes {
    acknowledged_at: BTreeMap<u64, WallMs>,
    /// The ends of [`PARTS`] that a host has had at once.
    instants: BTreeSet<[End; PARTS.len()]>,
    /// By the name of the part.
    primaries: BTreeMap<String, Primary>,
    /// The index of the last state that was tracked, and whether it had a project's group.
    tracked: Option<(u64, bool)>,
}

/// The number of rows in a part, and the last one.
type End = (usize, Option<u64>);

/// A primary, and the rows that it must have.
#[derive(Debug)]
struct Primary {
    key: CopyKey,
    rows: Vec<u64>,
}

impl Writes {
    pub(super) fn next_row(&self) -> u64 {
        self.acknowledged_at.len() as u64 + 1
    }

    /// Fails unless these parts are of one instant.
    fn check_instant(&self, ends: &BTreeMap<&str, End>) -> Result<(), String> {
        let agrees = |(name, end): (&&str, &End)| ends.get(name).is_none_or(|own| own == end);
        if self.instants.iter().rev().any(|instant| PARTS.iter().zip(instant).all(agrees)) {
            return Ok(());
        }
        Err(format!("no host ever had these rows at once: {ends:?}"))
    }
}

fn end_of(rows: &[u64]) -> End {
    (rows.len(), rows.last().copied())
}

fn primary_key(state: &State, name: &str, node: &NodeId) -> CopyKey {
    let number = state.primary_copy(name, node).map_or(0, |copy| copy.key.number);
    CopyKey { name: name.to_owned(), node: node.clone(), number }
}

/// Returns the files of a copy, also while its directory has yet to be renamed.
fn files_of<'a>(engine: &'a Engine, key: &CopyKey) -> Option<&'a Disk> {
    engine.files.get(&key.numbered()).or_else(|| engine.files.get(&key.name))
}

/// Returns no rows for a copy that does not exist, and fails if it is corrupt.
fn rows_in(world: &World, key: &CopyKey) -> Result<Vec<u64>, String> {
    let disk = world.host_of(&key.node).and_then(|host| files_of(&world.host(host).engine, key));
    let Some(disk) = disk else { return Ok(Vec::new()) };
    rows_of(disk).ok_or_else(|| format!("{} is corrupt", key.numbered()))
}

/// Records the next row. That of an instance which a switch has given up is owed by no primary.
pub(super) fn acknowledge_row(world: &mut World, writer: &ContainerFacts, volume: &str) {
    let now = WallMs(world.true_time());
    let instances = &world.ledger.newest.instances;
    let Some(scenario) = &mut world.sites else { return };
    let row = scenario.writes.next_row();
    scenario.writes.acknowledged_at.insert(row, now);
    if writer.instance.as_ref().is_some_and(|id| instances.contains_key(id))
        && let Some(primary) = scenario.writes.primaries.get_mut(name_of(volume))
    {
        primary.rows.push(row);
    }
}

/// Records the instant at which the agents are about to read.
pub(super) fn record_instants(world: &mut World) {
    let Some(scenario) = &mut world.sites else { return };
    for host in &world.hosts {
        let Some(process) = host.running() else { continue };
        let Some(state) = &process.published else { continue };
        scenario.writes.instants.insert(PARTS.map(|name| {
            let disk = files_of(&host.engine, &primary_key(state, name, &process.me));
            end_of(&disk.and_then(rows_of).unwrap_or_default())
        }));
    }
}

/// Invariant 324, for a promotion of a standby that loses its power after a refresh or a WAL batch.
pub(crate) fn check_standby(world: &mut World, source: &PartSet, copy: &PartSet) {
    let check = try_promotion(world, source, copy);
    world.require(
        check.map_err(|what| format!("invariant 324: on the standby of {}, {what}", copy.host)),
    );
}

fn try_promotion(world: &World, source: &PartSet, copy: &PartSet) -> Result<(), String> {
    let Some(scenario) = &world.sites else { return Ok(()) };
    let (settled, parts) =
        settle_after_crash(world, &copy.first()).map_err(|fault| fault.message)?;
    let StandbyState::Whole { time, .. } = settled.state else {
        return Err(format!("a promotion finds {settled:?}"));
    };
    let mut ends = BTreeMap::new();
    for volume in &source.volumes {
        let rows =
            rows_of(&parts[name_of(volume)]).ok_or_else(|| format!("{volume} is corrupt"))?;
        ends.insert(name_of(volume), end_of(&rows));
        let original = world.host(source.host).engine.files.get(volume).and_then(rows_of);
        if let Some(next) = original.unwrap_or_default().get(rows.len())
            && scenario.writes.acknowledged_at.get(next) < Some(&time)
        {
            return Err(format!("{volume} as of {time} lacks write {next}"));
        }
    }
    scenario.writes.check_instant(&ends)
}

/// Checks the primaries of each new state.
pub(crate) fn track_parts(world: &mut World) {
    let Some(scenario) = &mut world.sites else { return };
    let state = world.ledger.newest.clone();
    if scenario.writes.tracked.is_some_and(|(index, _)| index == state.applied_index) {
        return;
    }
    let groups = state.groups_of(&forum::name());
    let is_joined = groups.iter().any(|group| group.key.is_project());
    let earlier = scenario.writes.tracked.replace((state.applied_index, is_joined));
    if earlier.is_some_and(|(_, was_joined)| was_joined != is_joined) {
        count(world, if is_joined { Milestone::Join } else { Milestone::Division });
    }
    for group in &groups {
        let check = track_group(world, &state, group);
        world.require(check);
    }
}

fn track_group(world: &mut World, state: &State, group: &DataGroup) -> Result<(), String> {
    let Some(node) = &group.node else { return Ok(()) };
    let mut switch = None;
    for (part, source) in &group.parts {
        let key = primary_key(state, &source.copy_name(part), node);
        let rows = rows_in(world, &key).map_err(|what| format!("invariant 324: {what}"))?;
        let Some(scenario) = &mut world.sites else { return Ok(()) };
        if let Some(old) = scenario.writes.primaries.get(&key.name) {
            let mut operations = state.data_operations.values();
            let cause = operations
                .rfind(|operation| old.key != key && operation.incoming().contains(&&key));
            let is_replaced = cause.is_some_and(|operation| operation.as_move().is_none());
            if !is_replaced && let Some(lost) = first_missing(&old.rows, &rows) {
                return Err(format!(
                    "invariant 326: the primary {} lacks write {lost}",
                    key.numbered()
                ));
            }
            switch = switch.or(cause);
        }
        scenario.writes.primaries.insert(key.name.clone(), Primary { key, rows });
    }
    let Some(operation) = switch else { return Ok(()) };
    count_switch(world, operation);
    check_switch(world, group, operation)
        .map_err(|what| format!("invariant 324: after operation {}, {what}", operation.id))
}

/// The rows of a part are in rising order.
fn first_missing(owed: &[u64], rows: &[u64]) -> Option<u64> {
    if owed == rows {
        return None;
    }
    owed.iter().copied().find(|row| rows.binary_search(row).is_err())
}

fn count_switch(world: &mut World, operation: &DataOperation) {
    let milestone = match operation.restored_member() {
        Some(_) => Milestone::MemberRestore,
        None => milestone_of(operation),
    };
    world.trace.note(world.now, &[26, operation.id], || {
        format!("--- {milestone:?} {} switches {}", operation.id, operation.group)
    });
    count(world, milestone);
    if let DataWork::Restore(restore) = &operation.work
        && restore.repository != operation.group.to_string()
    {
        count(world, Milestone::EarlierRestore);
    }
}

/// A restore leaves the parts alone that its backup lacks, such as that of a later service.
fn check_switch(world: &World, group: &DataGroup, operation: &DataOperation) -> Result<(), String> {
    let Some(scenario) = &world.sites else { return Ok(()) };
    let mut parts = group.parts.clone();
    match &operation.work {
        DataWork::Promote(_) if operation.takes_standby() => {}
        DataWork::Restore(restore) => {
            parts.retain(|(part, _)| restore.backup.contents.parts.contains(part))
        }
        _ => return Ok(()),
    }
    let primaries = parts
        .iter()
        .filter_map(|(part, source)| scenario.writes.primaries.get(&source.copy_name(part)));
    let ends = primaries.map(|primary| (primary.key.name.as_str(), end_of(&primary.rows)));
    scenario.writes.check_instant(&ends.collect())
}

/// Fails unless each write is in a primary, or in a whole copy that a user can find.
pub(super) fn check_rows_listed(world: &World) -> Result<(), String> {
    let Some(scenario) = &world.sites else { return Ok(()) };
    let mut found = BTreeSet::new();
    for primary in scenario.writes.primaries.values() {
        found.extend(rows_in(world, &primary.key)?);
    }
    for copy in world.ledger.newest.volume_copies.values() {
        if matches!(copy.role, Role::Retired | Role::Diverged) {
            found.extend(rows_in(world, &copy.key)?);
        }
    }
    match scenario.writes.acknowledged_at.keys().find(|row| !found.contains(*row)) {
        Some(row) => Err(format!("no listed copy has the write {row}")),
        None => Ok(()),
    }
}
