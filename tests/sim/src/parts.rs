//! The parts of a data group as an agent has them: several disks in memory under one set of paths.

use crate::engine::Engine;
use crate::event::HostId;
use crate::moves::{gone, killed};
use crate::standbys::Site;
use jaco_model::Fault;
use jaco_refresh::memory::Disk;
use jaco_refresh::{
    Change, Destination, EntryPath, Files, HistoryFiles, Listed, OpenFile, RootId, Stamp, WorkFile,
};
use std::borrow::Borrow;

/// The volumes and directories of a group on one host. There is at least one.
#[derive(Clone, Debug)]
pub(crate) struct PartSet {
    pub(crate) host: HostId,
    pub(crate) volumes: Vec<String>,
}

impl PartSet {
    /// Returns the part that has the work files. The scenario of standbys has no other.
    pub(crate) fn first(&self) -> Site {
        Site { host: self.host, volume: self.volumes[0].clone() }
    }
}

/// One disk for each part. Each syncs and fails by itself, and the first has the work files.
#[derive(Debug)]
pub(crate) struct Parts<D = Disk> {
    names: Vec<String>,
    pub(crate) disks: Vec<D>,
}

impl<D: Borrow<Disk>> Parts<D> {
    pub(crate) fn new(disks: Vec<D>) -> Parts<D> {
        Parts { names: names(disks.len()), disks }
    }

    pub(crate) fn open_file(&self, path: &EntryPath) -> Option<Box<dyn OpenFile>> {
        self.disks[path.part()].borrow().open_file(&in_part(0, path))
    }
}

pub(crate) fn names(n_parts: usize) -> Vec<String> {
    let name = |part| if part == 0 { "data".to_owned() } else { format!("data{part}") };
    (0..n_parts).map(name).collect()
}

impl Parts<&Disk> {
    pub(crate) fn duplicate(&self) -> Parts {
        Parts::new(self.disks.iter().copied().cloned().collect())
    }
}

impl Engine {
    pub(crate) fn parts(&self, volumes: &[String]) -> Result<Parts<&Disk>, Fault> {
        let disks = volumes.iter().map(|name| self.files.get(name).ok_or_else(|| gone(name)));
        Ok(Parts::new(disks.collect::<Result<_, _>>()?))
    }

    /// Runs a step of an agent. A disk that stops in the middle of it stands for the agent's death.
    pub(crate) fn write_parts<T>(
        &mut self,
        volumes: &[String],
        step: impl FnOnce(&mut Parts) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        self.parts(volumes)?;
        let disks = volumes.iter().filter_map(|name| self.files.remove(name));
        let mut parts = Parts::new(disks.collect());
        let result = step(&mut parts);
        let has_stopped = parts.disks.iter().any(|disk| disk.steps_left == Some(0));
        self.files.extend(volumes.iter().cloned().zip(parts.disks));
        result.map_err(|fault| if has_stopped { killed() } else { fault })
    }
}

fn in_part(part: usize, path: &EntryPath) -> EntryPath {
    if path.part() == part {
        return path.clone();
    }
    EntryPath::new(part as u16, &path.relative()).expect("the names are those of a path")
}

impl<D: Borrow<Disk> + Sync> Files for Parts<D> {
    fn parts(&self) -> &[String] {
        &self.names
    }

    fn list(&self, visit: &mut dyn FnMut(Listed) -> Result<(), Fault>) -> Result<(), Fault> {
        for (part, disk) in self.disks.iter().enumerate() {
            let disk: &Disk = disk.borrow();
            disk.list(&mut |listed| visit(Listed { path: in_part(part, &listed.path), ..listed }))?;
        }
        Ok(())
    }

    fn open(&self, path: &EntryPath) -> Result<Option<Box<dyn OpenFile + '_>>, Fault> {
        Ok(self.open_file(path))
    }

    fn in_parallel(&self, work: &(dyn Fn() -> Result<(), Fault> + Sync)) -> Result<(), Fault> {
        work()
    }
}

impl Destination for Parts {
    fn apply(&mut self, path: &EntryPath, change: &Change<'_>) -> Result<(), Fault> {
        let disk = &mut self.disks[path.part()];
        let path = in_part(0, path);
        match change {
            Change::RenameFrom(from) => disk.apply(&path, &Change::RenameFrom(in_part(0, from))),
            other => disk.apply(&path, other),
        }
    }

    fn stamp(&mut self, path: &EntryPath) -> Result<Stamp, Fault> {
        self.disks[path.part()].stamp(&in_part(0, path))
    }

    fn check_room(&self, growth: &[u64]) -> Result<(), Fault> {
        self.disks[0].check_room(growth)
    }

    fn sync(&mut self) -> Result<(), Fault> {
        self.disks.iter_mut().try_for_each(Disk::sync)
    }

    fn create_work(&mut self, file: WorkFile) -> Result<(), Fault> {
        self.disks[0].create_work(file)
    }

    fn append_work(&mut self, file: WorkFile, bytes: &[u8]) -> Result<(), Fault> {
        self.disks[0].append_work(file, bytes)
    }

    fn read_work(&self, file: WorkFile, offset: u64, buffer: &mut [u8]) -> Result<bool, Fault> {
        self.disks[0].read_work(file, offset, buffer)
    }

    fn complete_journal(&mut self) -> Result<(), Fault> {
        self.disks[0].complete_journal()
    }

    fn remove_work(&mut self, file: WorkFile) -> Result<(), Fault> {
        self.disks[0].remove_work(file)
    }

    fn read_ledger(&self) -> Result<Option<Vec<u8>>, Fault> {
        self.disks[0].read_ledger()
    }

    fn replace_ledger(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.disks[0].replace_ledger(bytes)
    }
}

impl HistoryFiles for Parts {
    fn roots(&self) -> Result<Vec<RootId>, Fault> {
        let roots: Result<Vec<_>, _> = self.disks.iter().map(Disk::roots).collect();
        Ok(roots?.concat())
    }

    fn read_history(&self, part: usize) -> Result<Option<Vec<u8>>, Fault> {
        self.disks[part].read_history(0)
    }

    fn replace_history(&mut self, part: usize, bytes: &[u8]) -> Result<(), Fault> {
        self.disks[part].replace_history(0, bytes)
    }
}
