//! The work files of standbys, and a node's notes of its copies.
//!
//! The work files are on the disk in memory of the first copy, which has those of one standby at most.

use super::standby_disk::{Copies, MemoryWal};
use super::{Duty, changed, report_for};
use crate::engine::{Engine, Mode};
use crate::event::HostId;
use crate::parts::Parts;
use crate::standbys::{Milestone, Site, count};
use crate::world::World;
use jaco_model::command::{DataReport, FoundCopy};
use jaco_model::entity::{CopyKey, Marker, Role, VolumeCopy};
use jaco_model::{ErrorCode, Fault};
use jaco_refresh::memory::Disk;
use jaco_refresh::{Destination, History, Inheritance, WorkFile};
use jaco_standby::Settled;
use jaco_state::State;
use jaco_volumes_core::{AgeRecord, BootRecord, Fence, is_misjudged, needs_settling};
use jaco_wire::agent::StandbyState;
use std::collections::{BTreeMap, BTreeSet};

const WORK_FILES: [WorkFile; 4] =
    [WorkFile::OpenJournal, WorkFile::CompleteJournal, WorkFile::Index, WorkFile::Ledger];

/// The notes of a node. Those of copies go by the names of their volumes.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    /// The copies that were created or refreshed here, and have not been the primary since.
    pub(crate) own: BTreeSet<String>,
    /// By the first copy.
    work: BTreeMap<String, StandbyWork>,
    whole: BTreeMap<String, WholeCopy>,
    /// By the id of the standby.
    pub(crate) ages: BTreeMap<u64, AgeRecord>,
    pub(super) fences: BTreeMap<u64, Fence>,
    pub(crate) boot: Option<BootRecord>,
    /// A WAL receiver has begun to make commits wait, and nothing has released them.
    pub(super) may_commits_wait: bool,
}

/// The standby whose work files a copy has.
#[derive(Debug)]
struct StandbyWork {
    id: u64,
    keys: Vec<CopyKey>,
    volumes: Vec<String>,
    wal: MemoryWal,
}

pub(crate) fn locations(copies: &[&VolumeCopy]) -> Vec<String> {
    copies.iter().map(|copy| copy.location()).collect()
}

/// A copy as its node has last marked it.
#[derive(Debug)]
struct WholeCopy {
    copy: FoundCopy,
    /// The epoch of the cluster in which the state last agreed.
    confirmed_in: u64,
}

impl Notes {
    /// Returns the copies that have the work files of a standby.
    pub(crate) fn standby_volumes(&self) -> impl Iterator<Item = &String> {
        self.work.values().flat_map(|work| &work.volumes)
    }

    /// Returns the WAL beside the first copy of a standby.
    pub(crate) fn wal_mut(&mut self, first: &str) -> Result<&mut MemoryWal, Fault> {
        Ok(&mut self.work.get_mut(first).ok_or_else(changed)?.wal)
    }

    pub(crate) fn lose_unsynced_wal(&mut self, seed: u64) {
        self.work.values_mut().for_each(|work| work.wal.crash(seed));
    }

    /// Returns true while a state that was set back misjudges a copy.
    pub(crate) fn contradict(&self, state: &State, copy: &VolumeCopy) -> bool {
        self.whole.get(&copy.location()).is_some_and(|note| {
            note.confirmed_in < state.lineage().epoch && is_misjudged(Some(copy), &note.copy.marker)
        })
    }

    pub(crate) fn forget(&mut self, volume: &str) {
        self.own.remove(volume);
        self.work.remove(volume);
        self.whole.remove(volume);
    }
}

impl Engine {
    /// Writes the role of a copy into its marker and its note.
    pub(crate) fn mark(&mut self, state: &State, copy: &VolumeCopy) {
        let volume = copy.location();
        let earlier = self.markers.get(&volume).map_or(0, |marker| marker.epoch);
        let marker = Marker { role: copy.role, epoch: copy.epoch.max(earlier) };
        self.markers.insert(volume.clone(), marker.clone());
        if copy.role == Role::Primary {
            self.notes.own.remove(&volume);
        }
        let found = FoundCopy {
            key: copy.key.clone(),
            group: copy.group.clone(),
            part: copy.part.clone(),
            marker,
            data_as_of: copy.data_as_of,
        };
        let note = WholeCopy { copy: found, confirmed_in: state.lineage().epoch };
        self.notes.whole.insert(volume, note);
    }

    pub(crate) fn marked_role(&self, volume: &str) -> Option<Role> {
        self.markers.get(volume).map(|marker| marker.role)
    }

    /// Gives copies the work files of this standby. Fails if a marker forbids a refresh.
    pub(super) fn open_work(&mut self, copies: &[&VolumeCopy], id: u64) -> Result<(), Fault> {
        let volumes = locations(copies);
        for volume in &volumes {
            if let Some(role @ (Role::Primary | Role::Retired | Role::Diverged)) =
                self.marked_role(volume)
            {
                let message = format!("{volume} is marked as a {} copy", role.as_str());
                return Err(Fault::new(ErrorCode::Conflict, message));
            }
        }
        let first = volumes.first().ok_or_else(changed)?.clone();
        if self.notes.work.get(&first).is_none_or(|work| work.id != id) {
            self.remove_work(&first)?;
            let keys = copies.iter().map(|copy| copy.key.clone()).collect();
            let wal = MemoryWal::default();
            self.notes.work.insert(first, StandbyWork { id, keys, volumes, wal });
        }
        Ok(())
    }

    fn remove_work(&mut self, first: &str) -> Result<(), Fault> {
        if self.has_volume(first) {
            for file in WORK_FILES {
                self.write_parts(&[first.to_owned()], |parts| parts.remove_work(file))?;
            }
        }
        self.notes.work.remove(first);
        Ok(())
    }

    /// Lets the standby `id` fill the copies again that it keeps of earlier ones.
    pub(super) fn reopen_copies(
        &mut self,
        state: &State,
        copies: &[&VolumeCopy],
        id: u64,
    ) -> Result<(), Fault> {
        let mut later = self.notes.work.values().filter(|work| work.id >= id);
        if later.any(|work| copies.iter().any(|copy| work.keys.contains(&copy.key))) {
            return Ok(());
        }
        for copy in copies {
            self.close_work(state, &copy.key)?;
            if let Some(marker) = self.markers.get_mut(&copy.location())
                && marker.role == Role::Standby
            {
                marker.role = Role::Filling;
                self.notes.own.insert(copy.location());
            }
        }
        Ok(())
    }

    /// Lets a standby fill a copy that is an old primary.
    pub(super) fn reopen_old_primary(&mut self, copy: &VolumeCopy) {
        if copy.takeover.is_some()
            && let Some(marker) = self.markers.get_mut(&copy.location())
            && marker.role == Role::Retired
        {
            marker.role = Role::Filling;
            self.notes.forget(&copy.location());
            self.notes.own.insert(copy.location());
        }
    }

    /// Describes copies that a move has left, and that no agent has maintained yet.
    pub(super) fn inheritance(&self, copies: &[&VolumeCopy]) -> Option<Inheritance> {
        let mut histories = Vec::new();
        for volume in locations(copies) {
            if self.notes.own.contains(&volume) {
                return None;
            }
            histories.extend(History::stored(self.files.get(&volume)?).ok()?);
        }
        Some(Inheritance { time: copies.iter().map(|copy| copy.data_as_of).min()?, histories })
    }

    /// Runs a step of an agent on the copies of a standby and on its WAL.
    pub(super) fn write_standby<T>(
        &mut self,
        volumes: &[String],
        step: impl FnOnce(&mut Parts, &mut MemoryWal) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let mut wal = std::mem::take(self.notes.wal_mut(&volumes[0])?);
        let result = self.write_parts(volumes, |parts| step(parts, &mut wal));
        *self.notes.wal_mut(&volumes[0])? = wal;
        result
    }

    pub(super) fn settle(
        &mut self,
        copies: &[&VolumeCopy],
        id: u64,
        wants_new_timeline: bool,
    ) -> Result<Settled, Fault> {
        self.open_work(copies, id)?;
        let inheritance = self.inheritance(copies);
        self.write_standby(&locations(copies), |parts, wal| {
            let mut disk = Copies { parts, inheritance, kept: Vec::new() };
            jaco_standby::settle(&mut disk, wal, wants_new_timeline)
        })
    }

    pub(super) fn clone_standby(
        &mut self,
        copies: &[&VolumeCopy],
        clones: &[String],
        id: u64,
        wants_new_timeline: bool,
    ) -> Result<StandbyState, Fault> {
        self.open_work(copies, id)?;
        let inheritance = self.inheritance(copies);
        let mut filled = self.parts(clones)?.duplicate();
        let found = self.write_standby(&locations(copies), |parts, wal| {
            let mut disk = Copies { parts, inheritance, kept: Vec::new() };
            jaco_standby::clone_standby(&mut disk, wal, &mut filled, [0; 32], wants_new_timeline)
        });
        self.files.extend(clones.iter().cloned().zip(filled.disks));
        found
    }

    /// Opens the work files for a move. Copies that another move has left get their histories first.
    pub(crate) fn open_work_for_move(
        &mut self,
        copies: &[&VolumeCopy],
        id: u64,
    ) -> Result<(), Fault> {
        if self.inheritance(copies).is_some() {
            return self.settle(copies, id, false).map(drop);
        }
        self.open_work(copies, id)
    }

    /// Removes the work files of the former standby that had a copy. Kept copies are settled first.
    pub(crate) fn close_work(&mut self, state: &State, key: &CopyKey) -> Result<(), Fault> {
        let Some(work) = self.notes.work.values().find(|work| work.keys.contains(key)) else {
            return Ok(());
        };
        let volumes = work.volumes.clone();
        let kept = kept_parts(state, &work.keys);
        if self.should_settle(state, work) {
            let settled = self.write_standby(&volumes, |parts, wal| {
                jaco_standby::settle(&mut Copies { parts, inheritance: None, kept }, wal, false)
            })?;
            if let StandbyState::Damaged(reason) = settled.state {
                return Err(reason);
            }
        }
        self.remove_work(&volumes[0])
    }

    /// Settles the copies that stay of a former standby, before `key` is removed.
    pub(crate) fn close_before_removal(
        &mut self,
        state: &State,
        key: &CopyKey,
    ) -> Result<(), Fault> {
        let is_due =
            |work: &StandbyWork| work.keys.contains(key) && self.should_settle(state, work);
        if self.notes.work.values().any(is_due) {
            self.close_work(state, key)?;
        }
        Ok(())
    }

    fn should_settle(&self, state: &State, work: &StandbyWork) -> bool {
        let is_intact = |volume: &String| {
            self.has_volume(volume) && self.marked_role(volume) != Some(Role::Primary)
        };
        needs_settling(state, &work.keys) && work.volumes.iter().all(is_intact)
    }
}

/// Returns what a promotion would get of the standby that has this copy, if its power were cut now.
/// The disks go by the names of their parts.
pub(crate) fn settle_after_crash(
    world: &World,
    copy: &Site,
) -> Result<(Settled, BTreeMap<String, Disk>), Fault> {
    let engine = &world.host(copy.host).engine;
    let work = engine
        .notes
        .work
        .values()
        .find(|work| work.volumes.contains(&copy.volume))
        .ok_or_else(changed)?;
    let mut parts = engine.parts(&work.volumes)?.duplicate();
    let mut wal = work.wal.clone();
    wal.crash(world.now);
    parts.disks.iter_mut().for_each(|disk| disk.crash(world.now));
    let mut disk = Copies { parts: &mut parts, inheritance: None, kept: Vec::new() };
    let settled = jaco_standby::settle(&mut disk, &mut wal, false)?;
    Ok((settled, work.keys.iter().map(|key| key.name.clone()).zip(parts.disks).collect()))
}

/// Returns the positions of the copies that a standby keeps of an earlier one.
pub(super) fn kept_parts(state: &State, keys: &[CopyKey]) -> Vec<usize> {
    let kept = state.kept_standby_copies();
    kept.filter_map(|kept| keys.iter().position(|key| key == kept)).collect()
}

/// Closes the work files of the copies that are no standby any more, and that no agent has.
pub(super) fn close_ended_work(world: &mut World, host: HostId, state: &State) {
    let this = world.host(host);
    let Some(process) = this.running() else { return };
    if this.engine.mode != Mode::Up {
        return;
    }
    let mut ended = Vec::new();
    for work in this.engine.notes.work.values() {
        let mut records = work.keys.iter().filter_map(|key| state.volume_copies.get(key));
        let left = records.find(|copy| !matches!(copy.role, Role::Filling | Role::Standby));
        let Some(copy) = left else { continue };
        let is_maintained = process.volumes.standbys.maintained().any(|(id, _)| id == work.id);
        if !is_maintained && !process.volumes.is_moving(&copy.group) {
            ended.push(&copy.key);
        }
    }
    for key in ended {
        // The next tick tries again.
        _ = world.host_mut(host).engine.close_work(state, key);
    }
}

/// Compares the notes with the state, once after each rescue and each start of the daemon.
pub(crate) fn report_found_copies(world: &mut World, host: HostId) {
    let this = world.host_mut(host);
    let Some(process) = this.process.as_deref_mut() else { return };
    let Some(state) = process.published.clone() else { return };
    let epoch = state.lineage().epoch;
    let can_act = this.paused_until.is_none() && this.engine.mode == Mode::Up;
    if !can_act || process.volumes.standbys.compared_in.replace(epoch) == Some(epoch) {
        return;
    }
    let Engine { notes, markers, .. } = &mut this.engine;
    notes.whole.retain(|volume, _| markers.contains_key(volume));
    let mut copies = Vec::new();
    for note in notes.whole.values_mut().filter(|note| note.confirmed_in < epoch) {
        let record = state.volume_copies.get(&note.copy.key).map(AsRef::as_ref);
        if is_misjudged(record, &note.copy.marker) {
            copies.push(note.copy.clone());
        } else if record.is_some_and(|record| record.is_marked) {
            note.confirmed_in = epoch;
        }
    }
    if !copies.is_empty() {
        count(world, Milestone::FoundCopy);
        report_for(world, host, Duty::FoundCopies, DataReport::Found { copies });
    }
}
