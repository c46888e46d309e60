//! The work files of standbys, and a node's notes of its copies.
//!
//! The work files are on the disk in memory of their copy, so a copy has those of one standby at most.

use super::{Duty, report_for};
use crate::engine::{Engine, Mode};
use crate::event::HostId;
use crate::moves::write_to_copy;
use crate::standbys::{Milestone, count};
use crate::world::World;
use jaco_model::command::{DataReport, FoundCopy};
use jaco_model::entity::{Marker, Role, VolumeCopy};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_refresh::{Destination, History, Inheritance, Ledger, WorkFile};
use jaco_runtime_core::copy_at;
use jaco_state::State;
use jaco_volumes_core::{AgeRecord, is_misjudged};
use jaco_wire::agent::StandbyState;
use std::collections::{BTreeMap, BTreeSet};

const WORK_FILES: [WorkFile; 4] =
    [WorkFile::OpenJournal, WorkFile::CompleteJournal, WorkFile::Index, WorkFile::Ledger];

/// The notes of a node. Those of copies go by the names of their volumes.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    /// The copies that were created or refreshed here, and have not been the primary since.
    pub(crate) own: BTreeSet<String>,
    /// The id of the standby whose work files a copy has.
    work: BTreeMap<String, u64>,
    whole: BTreeMap<String, WholeCopy>,
    /// By the id of the standby.
    pub(crate) ages: BTreeMap<u64, AgeRecord>,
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
        self.work.keys()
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

    /// Gives a copy the work files of this standby. Fails if its marker forbids a refresh.
    pub(super) fn open_work(&mut self, volume: &str, id: u64) -> Result<(), Fault> {
        if let Some(role @ (Role::Primary | Role::Retired | Role::Diverged)) =
            self.marked_role(volume)
        {
            let message = format!("{volume} is marked as a {} copy", role.as_str());
            return Err(Fault::new(ErrorCode::Conflict, message));
        }
        if self.notes.work.get(volume) != Some(&id) {
            self.remove_work(volume)?;
            self.notes.work.insert(volume.to_owned(), id);
        }
        Ok(())
    }

    fn remove_work(&mut self, volume: &str) -> Result<(), Fault> {
        if self.has_volume(volume) {
            for file in WORK_FILES {
                write_to_copy(self, volume, |disk| disk.remove_work(file))?;
            }
        }
        self.notes.work.remove(volume);
        Ok(())
    }

    /// Describes a copy that a move has left, and that no agent has maintained yet.
    pub(super) fn inheritance(&self, copy: &VolumeCopy) -> Option<Inheritance> {
        let volume = copy.location();
        if self.notes.own.contains(&volume) {
            return None;
        }
        let histories = History::stored(self.files.get(&volume)?).ok()?;
        Some(Inheritance { time: copy.data_as_of, histories })
    }

    /// Applies or drops the journal of a standby.
    pub(super) fn settle(&mut self, copy: &VolumeCopy, id: u64) -> Result<StandbyState, Fault> {
        let volume = copy.location();
        self.open_work(&volume, id)?;
        let inheritance = self.inheritance(copy);
        Ok(write_to_copy(self, &volume, |disk| Ledger::settle(disk, inheritance))?.state())
    }

    /// Opens the work files for a move. A copy that another move has left gets its histories first.
    pub(crate) fn open_work_for_move(&mut self, copy: &VolumeCopy, id: u64) -> Result<(), Fault> {
        if self.inheritance(copy).is_some() {
            return self.settle(copy, id).map(drop);
        }
        self.open_work(&copy.location(), id)
    }

    /// Removes the work files of a former standby. A copy that was set aside is settled first.
    pub(crate) fn close_work(&mut self, copy: &VolumeCopy) -> Result<(), Fault> {
        let volume = copy.location();
        if !self.notes.work.contains_key(&volume) {
            return Ok(());
        }
        let is_kept = copy.role.is_set_aside()
            && self.marked_role(&volume) != Some(Role::Primary)
            && self.has_volume(&volume);
        if is_kept {
            let ledger = write_to_copy(self, &volume, |disk| Ledger::settle(disk, None))?;
            if let StandbyState::Damaged(reason) = ledger.state() {
                return Err(reason);
            }
        }
        self.remove_work(&volume)
    }
}

/// Closes the work files of the copies that are no standby any more, and that no agent has.
pub(super) fn close_ended_work(world: &mut World, host: HostId, state: &State, me: &NodeId) {
    let this = world.host(host);
    let Some(process) = this.running() else { return };
    if this.engine.mode != Mode::Up {
        return;
    }
    let mut ended = Vec::new();
    for (volume, id) in &this.engine.notes.work {
        let Some(copy) = copy_at(state, volume, me) else { continue };
        let is_maintained = process.volumes.standbys.maintained().any(|(other, _)| other == *id);
        let is_moved = process.volumes.is_moving(&copy.group);
        if !matches!(copy.role, Role::Filling | Role::Standby) && !is_maintained && !is_moved {
            ended.push(copy);
        }
    }
    for copy in ended {
        // The next tick tries again.
        _ = world.host_mut(host).engine.close_work(copy);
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
