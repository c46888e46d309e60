//! The system calls that change one entry of a copy. Each takes an open directory and one name, and
//! follows no link.

use crate::change::remove_entry;
use crate::metadata::{Wanted, locate, owners, path_of};
use crate::point::{Stat, xattrs};
use jaco_model::Fault;
use jaco_refresh::{BLOCK_BYTES, Kind, Metadata};
use jaco_wire::agent::IdShifts;
use rustix::fs::{self, Advice, AtFlags, FallocateFlags, FileType, Mode, OFlags};
use rustix::fs::{Timespec, Timestamps};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::os::unix::fs::FileExt;

/// The mode of an entry until it gets its metadata.
const PRIVATE: Mode = Mode::RWXU;

/// The disk starts to write each range of this size once it is filled, so that a sync has little left.
const WRITE_BACK_BYTES: u64 = 4 << 20;

/// Shorter writes are taken for changes of single pages, whose neighbours should stay in the cache.
const FILLING_BYTES_MIN: usize = 64 << 10;

/// The place of an entry. A root directory is the name `.` in itself.
pub(super) struct Slot<'a> {
    pub(super) parent: &'a File,
    pub(super) name: &'a OsStr,
}

impl Slot<'_> {
    pub(super) fn stat(&self) -> rustix::io::Result<Stat> {
        Stat::at(self.parent, self.name)
    }

    /// Creates anything but a hard link.
    pub(super) fn create(&self, kind: &Kind) -> io::Result<()> {
        let Slot { parent, name } = *self;
        let node = |file_type, device| fs::mknodat(parent, name, file_type, PRIVATE, device);
        if *kind == Kind::Directory && self.has_directory()? {
            return Ok(());
        }
        self.replace(|| match kind {
            Kind::Directory => fs::mkdirat(parent, name, PRIVATE),
            Kind::File => {
                let flags = OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                fs::openat(parent, name, flags, PRIVATE).map(drop)
            }
            Kind::Symlink(target) => fs::symlinkat(&target[..], parent, name),
            Kind::Fifo => node(FileType::Fifo, 0),
            Kind::BlockDevice(device) => node(FileType::BlockDevice, *device),
            Kind::CharacterDevice(device) => node(FileType::CharacterDevice, *device),
            Kind::HardLink(_) => Err(Errno::INVAL),
        })
    }

    /// A directory that is taken for absent would be replaced, and lose its entries.
    fn has_directory(&self) -> io::Result<bool> {
        match self.stat() {
            Ok(stat) => Ok(stat.kind() == FileType::Directory),
            Err(Errno::NOENT) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn link_to(&self, first: &Slot<'_>) -> io::Result<()> {
        self.replace(|| {
            fs::linkat(first.parent, first.name, self.parent, self.name, AtFlags::empty())
        })
    }

    fn replace(&self, create: impl Fn() -> rustix::io::Result<()>) -> io::Result<()> {
        match create() {
            Err(Errno::EXIST) => {
                self.remove()?;
                Ok(create()?)
            }
            created => Ok(created?),
        }
    }

    /// Does nothing unless a regular file is at `from`.
    pub(super) fn rename_from(&self, from: &Slot<'_>) -> io::Result<()> {
        match from.stat() {
            Ok(stat) if stat.is_file() => {
                Ok(fs::renameat(from.parent, from.name, self.parent, self.name)?)
            }
            Ok(_) | Err(Errno::NOENT) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn remove(&self) -> io::Result<()> {
        remove_entry(self.parent, self.name)
    }

    /// Opens a regular file for writing. An entry of another type is never opened, and counts as absent.
    pub(super) fn open_file(&self) -> io::Result<File> {
        let entry = locate(self.parent, self.name)?;
        if !Stat::of(&entry)?.is_file() {
            return Err(Errno::NOENT.into());
        }
        File::options().write(true).open(path_of(&entry))
    }

    /// Sets the metadata, with the ids of this engine. `failed` is as in [`Wanted::apply`].
    pub(super) fn describe(
        &self,
        metadata: &Metadata,
        shifts: IdShifts,
        failed: impl Fn(&str, io::Error) -> Fault,
    ) -> Result<(), Fault> {
        let entry = locate(self.parent, self.name).map_err(|error| failed("open", error.into()))?;
        let stat = Stat::of(&entry).map_err(|error| failed("examine", error.into()))?;
        // This comes first, because it changes the times and clears the setuid bit.
        if metadata.is_allocated && stat.is_file() && stat.data_bytes() < stat.size {
            allocate(&entry, stat.size).map_err(|error| failed("reserve room for", error))?;
        }
        self.remove_other_xattrs(&entry, metadata)
            .map_err(|error| failed("remove an attribute of", error.into()))?;
        let mut shifted = metadata.xattrs.to_vec();
        for (name, value) in &mut shifted {
            owners::shift_attribute(name, value, shifts);
        }
        let is_symlink = stat.kind() == FileType::Symlink;
        let time =
            Timespec { tv_sec: metadata.mtime_seconds, tv_nsec: metadata.mtime_nanos.into() };
        let wanted = Wanted {
            uid: Some(owners::shifted_user(metadata.uid, shifts)),
            gid: Some(owners::shifted_group(metadata.gid, shifts)),
            xattrs: shifted.iter().map(|(name, value)| (name.as_str(), value.as_slice())).collect(),
            mode: if is_symlink { None } else { Some(Mode::from_raw_mode(metadata.mode)) },
            times: Timestamps { last_access: time, last_modification: time },
        };
        wanted.apply(&entry, failed)
    }

    /// These are attributes that the source has dropped, and ACLs that the entry has inherited.
    fn remove_other_xattrs(&self, entry: &File, metadata: &Metadata) -> rustix::io::Result<()> {
        for (name, _) in xattrs(self.parent, self.name)? {
            if metadata.xattrs.iter().all(|(wanted, _)| *wanted != name) {
                fs::removexattr(path_of(entry), name.as_str())?;
            }
        }
        Ok(())
    }
}

pub(super) fn write(file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
    file.write_all_at(bytes, offset)?;
    let end = offset + bytes.len() as u64;
    if bytes.len() >= FILLING_BYTES_MIN && end.is_multiple_of(WRITE_BACK_BYTES) {
        let length = NonZeroU64::new(WRITE_BACK_BYTES);
        // This is only advice. The final sync reports the errors of the disk.
        let _ = fs::fadvise(file, end - WRITE_BACK_BYTES, length, Advice::DontNeed);
    }
    Ok(())
}

/// Reserves room for the holes of a located file, if its file system can do that.
fn allocate(entry: &File, size: u64) -> io::Result<()> {
    let file = File::options().write(true).open(path_of(entry))?;
    match fs::fallocate(&file, FallocateFlags::KEEP_SIZE, 0, size) {
        Err(Errno::NOTSUP) => Ok(()),
        allocated => Ok(allocated?),
    }
}

/// Makes a range a hole, or writes zeros on a file system without holes.
pub(super) fn punch(file: &File, offset: u64, length: u64) -> io::Result<()> {
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    match fs::fallocate(file, flags, offset, length) {
        Err(Errno::NOTSUP) => {}
        punched => return Ok(punched?),
    }
    for start in (0..length).step_by(BLOCK_BYTES) {
        let zeros = &[0; BLOCK_BYTES][..BLOCK_BYTES.min((length - start) as usize)];
        file.write_all_at(zeros, offset + start)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_directory_is_absent() {
        let name = OsStr::new("data");
        let directory = tempfile::tempdir().unwrap();
        let parent = File::open(directory.path()).unwrap();
        assert!(!Slot { parent: &parent, name }.has_directory().unwrap());
        let file = tempfile::tempfile().unwrap();
        Slot { parent: &file, name }.has_directory().unwrap_err();
    }
}
