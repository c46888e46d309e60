//! [`LocalDirectory`]: the local backups in a host's data directory, and the restores from them.

use crate::event::HostId;
use crate::host::Host;
use crate::moves::reach;
use crate::world::World;
use jaco_model::entity::{Backup, Part, RestoreWork};
use jaco_model::local_backup::RepositoryKey;
use jaco_refresh::memory::Disk;
use jaco_state::State;
use jaco_volumes_core::{Disk as FileSystem, LocalStore, Upkeep};
use std::collections::BTreeMap;

/// The budget has room for ten snapshots, so a run with many deploys has to remove some.
const FILE_SYSTEM_BYTES: u64 = 100_000_000;
const SNAPSHOT_BYTES: u64 = 2_000_000;

/// The repositories of a host. They outlast its daemon.
#[derive(Debug, Default)]
pub(crate) struct LocalDirectory {
    pub(super) store: LocalStore,
    snapshots: BTreeMap<RepositoryKey, Vec<Snapshot>>,
}

/// The parts of a deployment on one host, at one instant.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(super) backup: Backup,
    pub(crate) files: BTreeMap<Part, Disk>,
}

impl LocalDirectory {
    /// Drops all that a daemon has only in memory.
    pub(crate) fn forget_unsaved(&mut self) {
        let records = std::mem::take(&mut self.store.records);
        self.store = LocalStore { records, ..LocalStore::default() };
    }

    /// Returns the backup that has the files of `snapshot`. Unchanged files get no new one.
    pub(super) fn add(&mut self, key: &RepositoryKey, snapshot: Snapshot) -> Backup {
        let snapshots = self.snapshots.entry(key.clone()).or_default();
        if let Some(newest) = snapshots.last()
            && newest.has_same_files(&snapshot)
        {
            return newest.backup.clone();
        }
        let backup = snapshot.backup.clone();
        snapshots.push(snapshot);
        self.measure(key);
        backup
    }

    /// Removes the snapshots that the record does not list.
    pub(super) fn prune(&mut self, key: &RepositoryKey) {
        let Some(record) = self.store.records.get_mut(key) else { return };
        let listed = &record.repository.backups;
        let snapshots = self.snapshots.entry(key.clone()).or_default();
        snapshots.retain(|snapshot| listed.iter().any(|own| own.backup.id == snapshot.backup.id));
        record.bytes = snapshots.len() as u64 * SNAPSHOT_BYTES;
        record.repository.size = record.bytes;
        record.needs_prune = false;
    }

    pub(super) fn perform(&mut self, step: Upkeep) {
        match step {
            Upkeep::RemoveStray(_) => unreachable!("a host that leaves loses its data directory"),
            Upkeep::Evict(key) => {
                self.remove(&key);
                self.store.evicted.insert(key);
            }
            Upkeep::Erase(key) | Upkeep::Remove(key) => self.remove(&key),
            Upkeep::Clear(key) => {
                self.snapshots.remove(&key);
                if let Some(record) = self.store.records.get_mut(&key) {
                    record.clear();
                }
            }
            Upkeep::Keep(key, kept) => {
                if let Some(record) = self.store.records.get_mut(&key) {
                    record.repository.backups = kept;
                    record.needs_prune = true;
                }
            }
        }
    }

    fn remove(&mut self, key: &RepositoryKey) {
        self.store.records.remove(key);
        self.snapshots.remove(key);
    }

    fn measure(&mut self, key: &RepositoryKey) {
        if let Some(record) = self.store.records.get_mut(key) {
            record.bytes = self.snapshots.get(key).map_or(0, Vec::len) as u64 * SNAPSHOT_BYTES;
        }
    }

    fn find(&self, id: &str) -> Option<&Snapshot> {
        self.snapshots.values().flatten().find(|snapshot| snapshot.backup.id == id)
    }
}

impl Snapshot {
    fn has_same_files(&self, other: &Snapshot) -> bool {
        self.files.keys().eq(other.files.keys())
            && self.files.values().map(Disk::contents).eq(other.files.values().map(Disk::contents))
    }
}

pub(super) fn file_system(host: &Host) -> FileSystem {
    let stored: u64 = host.local_backups.store.records.values().map(|record| record.bytes).sum();
    let used = if host.is_disk_full() { FILE_SYSTEM_BYTES } else { stored };
    FileSystem { used, available: FILE_SYSTEM_BYTES.saturating_sub(used), ..FileSystem::default() }
}

/// Returns the snapshot of a backup, on whichever host.
pub(crate) fn find_snapshot<'a>(world: &'a World, id: &str) -> Option<&'a Snapshot> {
    world.hosts.iter().find_map(|host| host.local_backups.find(id))
}

/// Fills the new copies of a restore, from the node that the state names.
pub(in crate::backups) fn restore_files(
    world: &mut World,
    host: HostId,
    state: &State,
    restore: &RestoreWork,
) -> Result<(), &'static str> {
    let id = &restore.backup.id;
    let (repository, _) = state.find_local_backup(id).ok_or("the backup has expired")?;
    let source = reach(world, host, &repository.key.node).ok_or("its node does not answer")?;
    let snapshot = world.host(source.host).local_backups.find(id);
    let mut files = snapshot.ok_or("its node has removed the backup")?.files.clone();
    for (part, key) in &restore.copies {
        let disk = files.remove(part).ok_or("the backup lacks a part")?;
        world.host_mut(host).engine.replace_files(&key.numbered(), Some(disk));
    }
    Ok(())
}
