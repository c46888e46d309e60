//! Invariants 373 to 377, by the rows on the disks and the processes in the engines.
//!
//! The state says only which revisions exist, which backups they name, and which copies have switched. The
//! data that a version fits, and the services that must stop, follow from the writers of the rows.

use super::blog::{self, JOB, Version};
use super::programs::{Program, Write};
use super::{UndoEvent, Undos};
use crate::backups::{find_snapshot, name_of};
use crate::event::HostId;
use crate::queue::{MILLI, Micros};
use crate::sites::rows_of;
use crate::world::World;
use jaco_model::entity::{CopyKey, DataOperation, DataPhase, DataWork, RevisionRecord, Role};
use jaco_model::new_code::DeployBackup;
use jaco_model::{NodeId, Revision};
use jaco_refresh::memory::Disk;
use jaco_runtime_core::copy_at;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

/// The history that the checks need.
#[derive(Debug, Default)]
pub(super) struct Oracle {
    revisions: BTreeMap<Revision, Seen>,
    /// The deploy backups that have been checked, by their requests and nodes.
    checked: BTreeSet<(u64, NodeId)>,
    /// The operations whose switch has been tracked.
    switched: BTreeSet<u64>,
    /// The last undo, until a plain restore replaces some of its data.
    undo: Option<Undo>,
    /// The versions whose job has started.
    migrated: BTreeSet<Version>,
    /// The containers of a node that was down or lacked its engine. A switch waits only for those with
    /// other code.
    unreachable: BTreeSet<(HostId, String)>,
    /// Those of them whose instances were ended before any undo of their code, as by a restore. Their
    /// node removes them after its return, and reports nothing that an undo could wait for.
    orphans: BTreeSet<(HostId, String)>,
}

/// A revision, which the state may have dropped since.
#[derive(Clone, Copy, Debug)]
struct Seen {
    version: Version,
    /// The number of rows that had been written before it.
    n_rows: u64,
}

/// A `rollback --restore-data` that has switched.
#[derive(Debug)]
struct Undo {
    revision: Revision,
    switched_at: Micros,
    restored: Version,
    /// The versions that came after the restored revision. The restored data has none of their rows.
    later: BTreeSet<Version>,
    /// These, and the version that the undo has replaced.
    undone: BTreeSet<Version>,
    copies: Vec<CopyKey>,
}

impl Oracle {
    /// Returns the revision of the last undo.
    pub(super) fn last_undo(&self) -> Option<Revision> {
        self.undo.as_ref().map(|undo| undo.revision)
    }

    fn note_revision(&mut self, record: &RevisionRecord, n_rows: u64) {
        let Some(version) = Version::of_revision(record) else { return };
        if self.revisions.contains_key(&record.number) {
            return;
        }
        self.revisions.insert(record.number, Seen { version, n_rows });
        // The user has asked for this code on the restored data.
        if let Some(undo) = &mut self.undo {
            undo.later.remove(&version);
            undo.undone.remove(&version);
        }
    }

    /// Returns the versions that no revision up to `last` has.
    fn versions_after(&self, last: Revision) -> BTreeSet<Version> {
        let version = |(_, seen): (&Revision, &Seen)| seen.version;
        let earlier = BTreeSet::from_iter(self.revisions.range(..=last).map(version));
        self.revisions.iter().map(version).filter(|own| !earlier.contains(own)).collect()
    }

    fn begin_undo(&mut self, record: &RevisionRecord, copies: Vec<CopyKey>, now: Micros) {
        let Some((restored, from)) = Version::of_revision(record).zip(record.restored_from) else {
            return;
        };
        let replaced = self.revisions.range(..record.number).next_back();
        let mut later = self.versions_after(from);
        let mut undone = later.clone();
        undone.extend(replaced.map(|(_, seen)| seen.version));
        for (_, seen) in self.revisions.range(record.number..) {
            later.remove(&seen.version);
            undone.remove(&seen.version);
        }
        // The engines have the start of a process in milliseconds.
        let switched_at = now - now % MILLI;
        self.undo =
            Some(Undo { revision: record.number, switched_at, restored, later, undone, copies });
    }

    fn was_unreachable(&self, program: &Program) -> bool {
        self.unreachable.contains(&key_of(program))
    }

    fn has_undone_code(&self, program: &Program) -> bool {
        let undo_and_version = self.undo.as_ref().zip(program.version);
        undo_and_version.is_some_and(|(undo, version)| undo.undone.contains(&version))
    }
}

/// Tracks the revisions and the switches that the newest state shows.
pub(crate) fn track_undos(world: &mut World) {
    let World { undos: Some(scenario), ledger, now, .. } = world else { return };
    let state = &*ledger.newest;
    for record in kept_revisions(state) {
        scenario.oracle.note_revision(record, scenario.writes.len() as u64);
    }
    let mut check = Ok(());
    for operation in state.data_operations.values().filter(|own| has_switched(own)) {
        if scenario.oracle.switched.insert(operation.id) {
            check = check.and(note_switch(scenario, state, operation, *now));
        }
    }
    world.require(check.map_err(|what| format!("invariant 376: {what}")));
}

fn note_switch(
    scenario: &mut Undos,
    state: &State,
    operation: &DataOperation,
    now: Micros,
) -> Result<(), String> {
    let Some(number) = tied_number(operation) else {
        scenario.oracle.undo = None;
        return Ok(());
    };
    let all = state.data_operations.values().map(|own| &**own);
    let tied =
        Vec::from_iter(all.filter(|own| {
            tied_number(own) == Some(number) && own.created_at == operation.created_at
        }));
    if let Some(other) = tied.iter().find(|other| !has_switched(other)) {
        return Err(format!("{} has switched without {}", operation.group, other.group));
    }
    let record = state.revision(&blog::name(), number).filter(|own| own.restored_from.is_some());
    let record =
        record.ok_or_else(|| format!("{} has switched without its revision", operation.group))?;
    let copies = tied.iter().flat_map(|own| own.incoming()).cloned().collect();
    scenario.oracle.begin_undo(record, copies, now);
    scenario.events.insert(match operation.work {
        DataWork::Promote(_) => UndoEvent::Redo,
        _ => UndoEvent::Undo,
    });
    if tied.iter().any(|other| other.node != operation.node) {
        scenario.events.insert(UndoEvent::UndoOnSeveralNodes);
    }
    Ok(())
}

/// Performs the checks of each tick.
pub(super) fn check_programs(world: &mut World, all: &[Program]) {
    let World { undos: Some(scenario), ledger, hosts, .. } = world else { return };
    for program in all {
        let node = hosts[program.host.0].node.as_ref();
        let node = node.and_then(|node| ledger.newest.nodes.get(node));
        if node.is_none_or(|node| !ledger.newest.is_alive(&node.id) || node.lacks_engine()) {
            scenario.oracle.unreachable.insert(key_of(program));
        }
        if scenario.oracle.was_unreachable(program)
            && !ledger.newest.instances.contains_key(&program.instance)
            && !scenario.oracle.has_undone_code(program)
        {
            scenario.oracle.orphans.insert(key_of(program));
        }
    }
    let check = check_deploy_backups(world).and_then(|()| check_code_fits_data(world, all));
    world.require(check);
}

/// Invariant 376 for jobs, and the other checks before the first write of a process.
pub(super) fn check_start(world: &mut World, program: &Program, all: &[Program]) {
    let check = check_code_fits_data(world, all);
    world.require(check);
    let Some(Undos { oracle, .. }) = &mut world.undos else { return };
    let Some(version) = program.version else { return };
    if program.service.as_str() != JOB || oracle.migrated.insert(version) {
        return;
    }
    let is_after_undo = oracle.last_undo() == oracle.revisions.keys().next_back().copied();
    if is_after_undo && !oracle.was_unreachable(program) {
        world.violate(format!("invariant 376: the job of {version:?} runs again after an undo"));
    }
}

/// Invariant 373.
fn check_deploy_backups(world: &mut World) -> Result<(), String> {
    let state = world.ledger.newest.clone();
    for record in kept_revisions(&state) {
        let Some(code) = &record.new_code else { continue };
        for (node, backup) in &code.backups {
            let DeployBackup::Stored { id, .. } = backup else { continue };
            let Some(scenario) = &mut world.undos else { return Ok(()) };
            if scenario.oracle.checked.insert((code.request, node.clone()))
                && let Some(row) = row_of_new_code(world, record, id)
            {
                let number = record.number;
                return Err(format!("invariant 373: the backup before {number} has row {row}"));
            }
        }
    }
    Ok(())
}

fn row_of_new_code(world: &World, record: &RevisionRecord, backup: &str) -> Option<u64> {
    let Undos { oracle, writes, .. } = world.undos.as_ref()?;
    let Seen { version, n_rows } = *oracle.revisions.get(&record.number)?;
    let services = &record.new_code.as_ref()?.services;
    // A version that an earlier revision has may have run then, and may go on in other services.
    let is_first = oracle.revisions.range(..record.number).all(|(_, own)| own.version != version);
    // So may its containers, if a rollback has yet to replace them.
    let earlier_writes = &writes[..n_rows as usize];
    let is_new = |write: &Write| {
        services.contains(&write.service)
            && earlier_writes.iter().all(|earlier| earlier.instance != write.instance)
    };
    let mut rows = find_snapshot(world, backup)?.files.values().flat_map(rows);
    rows.find(|row| {
        let write = writer_of(writes, *row);
        write.version == version && (is_first || is_new(write))
    })
}

/// Invariants 374 and 375.
fn check_code_fits_data(world: &World, all: &[Program]) -> Result<(), String> {
    let Some(Undos { oracle, writes, .. }) = &world.undos else { return Ok(()) };
    let Some(undo) = &oracle.undo else { return Ok(()) };
    let running = Vec::from_iter(all.iter().filter(|own| own.started_at.is_some()));
    let undone = running
        .iter()
        .find(|own| oracle.has_undone_code(own) && !oracle.orphans.contains(&key_of(own)));
    let restored = running
        .iter()
        .find(|own| own.version == Some(undo.restored) && own.started_at >= Some(undo.switched_at));
    for store in &running {
        let Some(volume) = &store.volume else { continue };
        let host = world.host(store.host);
        let copy = undo.copies.iter().find(|key| key.name == name_of(volume));
        let is_restored = copy.is_some_and(|key| {
            host.node.as_ref() == Some(&key.node) && location_of(key) == *volume
        });
        if is_restored && let Some(Program { instance, .. }) = undone {
            return Err(format!("invariant 374: {instance} runs beside the restored {volume}"));
        }
        let mut found = host.engine.files.get(volume).into_iter().flat_map(rows);
        let has_later_row = found.any(|row| undo.later.contains(&writer_of(writes, row).version));
        let is_replaced = copy.is_some() && !is_restored;
        if (has_later_row || is_replaced)
            && !oracle.was_unreachable(store)
            && let Some(Program { instance, .. }) = restored
        {
            return Err(format!("invariant 375: {instance} meets the unrestored {volume}"));
        }
    }
    Ok(())
}

/// Invariant 377, at the end of a run: each row is in a primary, or in a copy that a user can promote.
pub(crate) fn check_rows_kept(world: &mut World) {
    let Some(scenario) = &world.undos else { return };
    let mut kept = BTreeSet::new();
    for host in &world.hosts {
        let Some(node) = &host.node else { continue };
        for (volume, disk) in &host.engine.files {
            let role = copy_at(&world.ledger.newest, volume, node).map(|copy| copy.role);
            let is_original = role.is_none() && name_of(volume) == volume;
            if is_original || matches!(role, Some(Role::Primary | Role::Retired)) {
                kept.extend(rows(disk));
            }
        }
    }
    if let Some(row) = (0..scenario.writes.len() as u64).find(|row| !kept.contains(row)) {
        let write = writer_of(&scenario.writes, row).clone();
        world.violate(format!("invariant 377: no copy has row {row}, a {write:?}"));
    }
}

pub(super) fn kept_revisions(state: &State) -> impl Iterator<Item = &RevisionRecord> {
    let all = (blog::name(), Revision(0))..=(blog::name(), Revision(u64::MAX));
    state.revisions.range(all).map(|(_, record)| &**record)
}

pub(super) fn tied_number(operation: &DataOperation) -> Option<Revision> {
    operation.tied_revision().map(|tied| tied.number)
}

fn has_switched(operation: &DataOperation) -> bool {
    matches!(operation.phase, DataPhase::Switched | DataPhase::Succeeded)
}

fn key_of(program: &Program) -> (HostId, String) {
    (program.host, program.container.clone())
}

fn location_of(key: &CopyKey) -> String {
    if key.number == 0 { key.name.clone() } else { key.numbered() }
}

fn rows(disk: &Disk) -> Vec<u64> {
    rows_of(disk).expect("no write of this scenario is torn")
}

fn writer_of(writes: &[Write], row: u64) -> &Write {
    &writes[row as usize]
}
