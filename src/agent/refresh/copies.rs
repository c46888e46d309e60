//! The copies of a receiver. Each path is resolved name by name below its root, through no link.

use super::directories::{Directories, Root};
use super::entries::{self, Slot};
use super::work::WorkDirectory;
use super::{check_room, unwritable};
use crate::entry::defect;
use crate::point::Stat;
use jaco_model::Fault;
use jaco_refresh::{
    Change, Destination, EntryPath, Files, Kind, Listed, OpenFile, Stamp, WorkFile,
};
use jaco_wire::agent::{IdShifts, ReceivedPlace};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::sync::Arc;

/// The copies and the work directory.
pub(super) struct Copies {
    directories: Directories,
    /// `None` for copies that receive nothing.
    work: Option<WorkDirectory>,
    id_shifts: IdShifts,
    /// The directory of the last change, in which the next one probably is. A change opens its own
    /// parent last, so it never removes this directory.
    last_parent: Option<(EntryPath, Arc<File>)>,
    /// The file that was written last.
    last_file: Option<(EntryPath, Arc<File>)>,
}

impl Copies {
    pub(super) fn open(
        places: &[ReceivedPlace],
        id_shifts: IdShifts,
        work: WorkDirectory,
    ) -> Result<Copies, Fault> {
        let mut roots = Vec::new();
        for place in places {
            if !place.directory.is_file() {
                std::fs::create_dir_all(&place.directory).map_err(|error| {
                    unwritable("create", &format!("{:?}", place.part.directory()), error)
                })?;
            }
            roots.push(Root::open(&place.part, &place.directory, None)?);
        }
        let directories = Directories::new(roots)?;
        Ok(Copies { directories, work: Some(work), id_shifts, last_parent: None, last_file: None })
    }

    /// Opens whole copies, for small changes with the ids that they have.
    pub(super) fn of_directories(directories: Directories) -> Copies {
        let id_shifts = IdShifts::default();
        Copies { directories, work: None, id_shifts, last_parent: None, last_file: None }
    }

    fn work(&self) -> Result<&WorkDirectory, Fault> {
        self.work.as_ref().ok_or_else(no_work_directory)
    }

    fn work_mut(&mut self) -> Result<&mut WorkDirectory, Fault> {
        self.work.as_mut().ok_or_else(no_work_directory)
    }

    pub(super) fn set_id_shifts(&mut self, id_shifts: IdShifts) {
        self.id_shifts = id_shifts;
    }

    /// Returns the directory that has the entry.
    fn parent(&mut self, path: &EntryPath) -> io::Result<Arc<File>> {
        let Some(parent) = path.parent() else {
            return self.directories.parent_of(path).map(Arc::new);
        };
        if let Some((last, directory)) = &self.last_parent
            && *last == parent
        {
            return Ok(Arc::clone(directory));
        }
        let directory = Arc::new(self.directories.parent_of(path)?);
        self.last_parent = Some((parent, Arc::clone(&directory)));
        Ok(directory)
    }

    /// Like [`Copies::parent`], but `None` if it is gone, as when a journal is applied again.
    fn parent_if_present(&mut self, path: &EntryPath) -> io::Result<Option<Arc<File>>> {
        match self.parent(path) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                Ok(None)
            }
            parent => parent.map(Some),
        }
    }

    fn file(&mut self, path: &EntryPath) -> io::Result<Arc<File>> {
        if let Some((last, file)) = &self.last_file
            && last == path
        {
            return Ok(Arc::clone(file));
        }
        let parent = self.parent(path)?;
        let file = Arc::new(self.slot(&parent, path)?.open_file()?);
        self.last_file = Some((path.clone(), Arc::clone(&file)));
        Ok(file)
    }

    fn create(&mut self, path: &EntryPath, kind: &Kind) -> io::Result<()> {
        self.last_file = None;
        if path.name().is_none() {
            self.last_parent = None;
            return self.directories.create_root(path, kind);
        }
        if let Kind::HardLink(first) = kind {
            let first_parent = self.parent(first)?;
            let parent = self.parent(path)?;
            return self.slot(&parent, path)?.link_to(&self.slot(&first_parent, first)?);
        }
        let parent = self.parent(path)?;
        self.slot(&parent, path)?.create(kind)
    }

    fn rename(&mut self, from: &EntryPath, to: &EntryPath) -> io::Result<()> {
        self.last_file = None;
        let Some(old_parent) = self.parent_if_present(from)? else { return Ok(()) };
        let parent = self.parent(to)?;
        self.slot(&parent, to)?.rename_from(&self.slot(&old_parent, from)?)
    }

    fn remove(&mut self, path: &EntryPath) -> io::Result<()> {
        self.last_file = None;
        let Some(parent) = self.parent_if_present(path)? else { return Ok(()) };
        self.slot(&parent, path)?.remove()
    }

    fn slot<'a>(&'a self, parent: &'a File, path: &'a EntryPath) -> io::Result<Slot<'a>> {
        Ok(Slot { parent, name: self.directories.name_of(path)? })
    }

    fn failed(&self, verb: &str, path: &EntryPath, error: impl Into<io::Error>) -> Fault {
        unwritable(verb, &path.shown(self.parts()), error)
    }

    /// Returns the device and the root of each part, with its name for a message.
    fn disks(&self) -> Result<Vec<(u64, &File, &String)>, Fault> {
        let mut disks = Vec::new();
        for (root, name) in self.directories.root_files().zip(self.parts()) {
            let stat = Stat::of(root).map_err(|error| unwritable("examine", name, error))?;
            disks.push((stat.device, root, name));
        }
        Ok(disks)
    }
}

impl Files for Copies {
    fn parts(&self) -> &[String] {
        self.directories.parts()
    }

    fn list(&self, visit: &mut dyn FnMut(Listed) -> Result<(), Fault>) -> Result<(), Fault> {
        self.directories.list(visit)
    }

    fn list_except(
        &self,
        is_skipped: &dyn Fn(&EntryPath) -> bool,
        visit: &mut dyn FnMut(Listed) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        self.directories.list_except(is_skipped, visit)
    }

    fn open(&self, path: &EntryPath) -> Result<Option<Box<dyn OpenFile + '_>>, Fault> {
        self.directories.open(path)
    }

    fn in_parallel(&self, work: &(dyn Fn() -> Result<(), Fault> + Sync)) -> Result<(), Fault> {
        self.directories.in_parallel(work)
    }
}

fn no_work_directory() -> Fault {
    defect("it has no work directory")
}

impl Destination for Copies {
    fn apply(&mut self, path: &EntryPath, change: &Change<'_>) -> Result<(), Fault> {
        let (verb, result) = match change {
            Change::Create(kind) => ("create", self.create(path, kind)),
            Change::RenameFrom(from) => ("create", self.rename(from, path)),
            Change::Remove => ("remove", self.remove(path)),
            Change::Resize(size) => ("write", self.file(path).and_then(|file| file.set_len(*size))),
            Change::Write { offset, bytes } => {
                ("write", self.file(path).and_then(|file| entries::write(&file, *offset, bytes)))
            }
            Change::Punch { offset, length } => {
                ("write", self.file(path).and_then(|file| entries::punch(&file, *offset, *length)))
            }
            Change::Describe(metadata) => {
                let parent = self.parent(path).map_err(|error| self.failed("open", path, error))?;
                let failed = |verb: &str, error: io::Error| self.failed(verb, path, error);
                let slot = self.slot(&parent, path).map_err(|error| failed("open", error))?;
                return slot.describe(metadata, self.id_shifts, failed);
            }
        };
        result.map_err(|error| self.failed(verb, path, error))
    }

    fn stamp(&mut self, path: &EntryPath) -> Result<Stamp, Fault> {
        let stat = self.parent(path).and_then(|parent| Ok(self.slot(&parent, path)?.stat()?));
        Ok(self.directories.stamp(&stat.map_err(|error| self.failed("examine", path, error))?))
    }

    fn check_room(&self, growth: &[u64]) -> Result<(), Fault> {
        let mut by_device = BTreeMap::new();
        for ((device, root, name), bytes) in self.disks()?.into_iter().zip(growth) {
            let needed = by_device.entry(device).or_insert(0_u64);
            *needed = needed.saturating_add(*bytes);
            check_room(root, name, *needed)?;
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), Fault> {
        // Until the next pass, somebody else may change the copies.
        self.last_parent = None;
        self.last_file = None;
        let mut synced = BTreeSet::new();
        for (device, root, name) in self.disks()? {
            if synced.insert(device) {
                rustix::fs::syncfs(root).map_err(|error| unwritable("sync", name, error))?;
            }
        }
        Ok(())
    }

    fn create_work(&mut self, file: WorkFile) -> Result<(), Fault> {
        self.work_mut()?.create(file)
    }

    fn append_work(&mut self, file: WorkFile, bytes: &[u8]) -> Result<(), Fault> {
        self.work()?.append(file, bytes)
    }

    fn read_work(&self, file: WorkFile, offset: u64, buffer: &mut [u8]) -> Result<bool, Fault> {
        self.work()?.read(file, offset, buffer)
    }

    fn complete_journal(&mut self) -> Result<(), Fault> {
        self.work_mut()?.complete_journal()
    }

    fn remove_work(&mut self, file: WorkFile) -> Result<(), Fault> {
        self.work_mut()?.remove(file)
    }

    fn read_ledger(&self) -> Result<Option<Vec<u8>>, Fault> {
        self.work()?.read_whole(WorkFile::Ledger)
    }

    fn replace_ledger(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.work_mut()?.replace(WorkFile::Ledger, bytes)
    }
}
