//! Decides whether an equal stamp proves equal contents.
//!
//! A write through mmap changes the times only if its page was clean. So a stamp is trusted only
//! if the file was flushed between the stat and the read, on a file system where that helps.

use super::Stat;
use super::sys::MappedByte;
use crate::backend::locked;
use jaco_kit::{Clock, Stopwatch};
use jaco_model::data::TrustedFileSystem;
use rustix::time::{ClockId, clock_gettime};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::UNIX_EPOCH;

/// A later write could have the same times as one that is younger.
const AGE_NANOS: i128 = 2_000_000_000;

/// The same on a file system with fine times. Most writes have also landed after it.
const STILL_NANOS: i128 = 20_000_000;

/// A time that is no multiple of this shows that its file system stores finer ones.
const FINE_NANOS: i128 = 1_000_000;

/// A direct write has landed after this time, which is twice Linux's timeout for a disk.
const STALL_NANOS: i128 = 60_000_000_000;

/// Direct writes consist of whole sectors, and so do the files of the programs that make them.
const SECTOR_BYTES: u64 = 512;

/// After this many files, the whole file system is flushed. Even for a clean file, `fdatasync`
/// waits for the disk.
const SINGLE_FLUSHES: u32 = 64;

/// The file systems of a part, by their device numbers. A btrfs subvolume and a ZFS dataset each have
/// a number of their own. The value is `None` for one that may miss writes through mmap.
#[derive(Debug)]
pub(super) struct Trust(Mutex<BTreeMap<u64, Option<Arc<FileSystem>>>>);

/// A file system on which a flush makes the next write through mmap change the stamp.
#[derive(Debug)]
struct FileSystem {
    /// See [`is_known_type`].
    is_known: bool,
    flushes: Mutex<Flushes>,
}

#[derive(Debug, Default)]
struct Flushes {
    /// The start of the last flush of the whole file system.
    whole: Option<Start>,
    single_since: u32,
}

/// One instant by the host's clock, which can be set, and by a stopwatch.
#[derive(Debug)]
struct Start {
    wall_nanos: i128,
    since: Stopwatch,
}

impl Flushes {
    /// Returns true if the last flush of the whole file system has followed a change at `ctime`.
    fn covers(&self, ctime: i128) -> bool {
        let Some(Start { wall_nanos, since }) = &self.whole else { return false };
        // If the clock was set back since, later changes have times before the recorded one.
        let by_present_clock = now() - since.elapsed().as_nanos().cast_signed();
        ctime + AGE_NANOS <= by_present_clock.min(*wall_nanos)
    }
}

impl Trust {
    /// Tests the file system of `root` in the directory `work`, if that is on it too. Any other is
    /// judged by its type, because an agent writes nothing into the data that it reads.
    pub(super) fn of(root: &File, work: Option<&Path>) -> io::Result<Trust> {
        let device = root.metadata()?.dev();
        let magic = magic_number(root)?;
        let sees_writes = if let Some(work) = work
            && fs::metadata(work)?.dev() == device
        {
            sees_mapped_writes(&work.join("mmap")).unwrap_or(false)
        } else {
            is_trusted_type(magic)
        };
        let file_system = sees_writes.then(|| FileSystem::new(magic));
        Ok(Trust(Mutex::new([(device, file_system)].into())))
    }

    /// Judges the file system of a directory below the root, which was listed with `stat`.
    pub(super) fn enter(&self, directory: &File, stat: &Stat) -> io::Result<()> {
        if locked(&self.0).contains_key(&stat.device) {
            return Ok(());
        }
        // Another directory may have taken the name since it was listed, so the open one decides.
        let device = directory.metadata()?.dev();
        let magic = magic_number(directory)?;
        let judge = || is_trusted_type(magic).then(|| FileSystem::new(magic));
        locked(&self.0).entry(device).or_insert_with(judge);
        Ok(())
    }

    /// Returns true if the stamp is trusted for a read that follows [`Trust::flush`].
    pub(super) fn is_settled(&self, stat: &Stat) -> bool {
        self.file_system_of(stat).is_some() && stat.ctime + AGE_NANOS <= now()
    }

    /// Returns true if each write that begins after a flush changes the stamp.
    pub(super) fn is_still(&self, stat: &Stat) -> bool {
        let is_fine = self.is_on_known(stat) && stat.ctime % FINE_NANOS != 0;
        self.is_settled(stat) || (is_fine && stat.ctime + STILL_NANOS <= last_tick())
    }

    /// Begins a new count of the flushes, so that a few in each scan never flush the file system.
    pub(super) fn reset_flush_count(&self) {
        for file_system in locked(&self.0).values().flatten() {
            locked(&file_system.flushes).single_since = 0;
        }
    }

    /// Returns true if a file has holes that can be skipped. Other file systems have reported data
    /// that was not yet written as a hole.
    pub(super) fn has_holes(&self, stat: &Stat) -> bool {
        stat.allocated < stat.size && self.is_on_known(stat)
    }

    /// Makes each later write to a settled file change its stamp.
    pub(super) fn flush(&self, file: &File, stat: &Stat) -> io::Result<()> {
        match self.file_system_of(stat) {
            Some(file_system) => file_system.flush(file, stat),
            None => file.sync_data(),
        }
    }

    fn is_on_known(&self, stat: &Stat) -> bool {
        self.file_system_of(stat).is_some_and(|file_system| file_system.is_known)
    }

    fn file_system_of(&self, stat: &Stat) -> Option<Arc<FileSystem>> {
        locked(&self.0).get(&stat.device).cloned().flatten()
    }
}

impl FileSystem {
    fn new(magic: u32) -> Arc<FileSystem> {
        Arc::new(FileSystem { is_known: is_known_type(magic), flushes: Mutex::default() })
    }

    fn flush(&self, file: &File, stat: &Stat) -> io::Result<()> {
        let mut flushes = locked(&self.flushes);
        if flushes.covers(stat.ctime) {
            return Ok(());
        }
        if self.is_known && flushes.single_since >= SINGLE_FLUSHES {
            let whole = Some(Start { wall_nanos: now(), since: Stopwatch::start() });
            rustix::fs::syncfs(file)?;
            *flushes = Flushes { whole, single_since: 0 };
            return Ok(());
        }
        flushes.single_since += 1;
        drop(flushes);
        file.sync_data()
    }
}

/// Returns true if the file system of a file is known never to report data as a hole.
pub(crate) fn reports_holes(file: &File) -> bool {
    magic_number(file).is_ok_and(is_known_type)
}

fn is_trusted_type(magic: u32) -> bool {
    TrustedFileSystem::from_magic_number(magic).is_some()
}

/// Returns true for ext4, XFS and btrfs. OpenZFS has reported unwritten data as holes, and nobody has
/// measured its waits for a write.
fn is_known_type(magic: u32) -> bool {
    TrustedFileSystem::from_magic_number(magic).is_some_and(|known| known != TrustedFileSystem::Zfs)
}

fn magic_number(file: &File) -> io::Result<u32> {
    Ok(rustix::fs::fstatfs(file)?.f_type as u32)
}

/// Returns true if a direct write that has set the stamp may not have landed yet.
pub(crate) fn may_have_stalled_write(stat: &Stat) -> bool {
    let has_whole_sectors = stat.size > 0 && stat.size.is_multiple_of(SECTOR_BYTES);
    stat.is_file() && has_whole_sectors && now() < stat.ctime + STALL_NANOS
}

fn now() -> i128 {
    Clock::wall_nanos().into()
}

/// Returns the earliest time that a write can get now. It lags while a virtual machine stalls.
fn last_tick() -> i128 {
    let time = clock_gettime(ClockId::RealtimeCoarse);
    i128::from(time.tv_sec) * 1_000_000_000 + i128::from(time.tv_nsec)
}

/// Returns true if, after a reader's `fdatasync`, a write to a dirty mapped page changes the times.
fn sees_mapped_writes(path: &Path) -> io::Result<bool> {
    let mut file = File::options().read(true).write(true).create_new(true).open(path)?;
    file.write_all(&[0])?;
    let mut byte = MappedByte::of(&file)?;
    byte.write(1);
    File::open(path)?.sync_data()?;
    // An old time saves the wait for the next tick of the clock.
    file.set_modified(UNIX_EPOCH)?;
    byte.write(2);
    Ok(file.metadata()?.modified()? != UNIX_EPOCH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flush_covers_no_change_after_the_clock_was_set_back() {
        let before_the_step = now() + 30 * AGE_NANOS;
        let start = Start { wall_nanos: before_the_step, since: Stopwatch::start() };
        let flushes = Flushes { whole: Some(start), single_since: 0 };
        assert!(flushes.covers(now() - 30 * AGE_NANOS) && !flushes.covers(now()));
    }

    #[test]
    fn only_a_fine_time_on_a_known_file_system_is_still_before_it_is_settled() {
        const EXT4: u32 = 0xef53;
        const ZFS: u32 = 0x2fc1_2fc1;
        let trust = |is_known| {
            let magic = if is_known { EXT4 } else { ZFS };
            assert!(is_trusted_type(magic));
            Trust(Mutex::new([(0, Some(FileSystem::new(magic)))].into()))
        };
        let coarse = (last_tick() / FINE_NANOS - 30) * FINE_NANOS;
        let fine = Stat { ctime: coarse + 1, ..Stat::default() };
        assert!(trust(true).is_still(&fine));
        let cases = [
            (false, fine),
            (true, Stat { ctime: coarse, ..fine }),
            (true, Stat { device: 1, ..fine }),
            (true, Stat { ctime: fine.ctime + 30 * AGE_NANOS, ..fine }),
        ];
        for (is_known, stat) in cases {
            assert!(
                !trust(is_known).is_still(&stat) || trust(is_known).is_settled(&stat),
                "{stat:?}"
            );
        }
    }

    #[test]
    fn a_file_of_whole_sectors_may_have_a_stalled_write_for_a_minute() {
        let empty = Stat::of(tempfile::tempfile().unwrap()).unwrap();
        let table = Stat { size: 16 << 10, ctime: now() - AGE_NANOS, ..empty };
        assert!(may_have_stalled_write(&table));
        assert!(!may_have_stalled_write(&Stat { size: 1_000, ..table }));
        assert!(!may_have_stalled_write(&Stat { ctime: now() - STALL_NANOS, ..table }));
    }

    #[test]
    fn no_stamp_is_trusted_on_tmpfs() {
        let work = tempfile::tempdir_in("/dev/shm").unwrap();
        let root = File::open(work.path()).unwrap();
        let old = Stat { ctime: 0, ..Stat::of(&root).unwrap() };
        assert!(!Trust::of(&root, Some(work.path())).unwrap().is_settled(&old));
        assert!(!Trust::of(&root, Some(Path::new("/proc"))).unwrap().is_settled(&old));

        let above = Trust::of(&File::open("/").unwrap(), None).unwrap();
        above.enter(&root, &old).unwrap();
        assert!(!above.is_settled(&old));
    }
}
