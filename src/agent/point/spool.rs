//! The local copies of a part's touched files: reflinks, or else files that are updated by blocks.

mod directory;

use super::blocks::{Blocks, Hasher, Segment, UpdateError};
use super::pause::{Pass, Spooled};
use super::{CapturedFile, Stat, Tree, unreadable};
use crate::parallel::{in_parallel, processors};
use jaco_kit::Entropy;
use jaco_model::{ErrorCode, Fault};
use rustix::fs::{ioctl_ficlone, syncfs};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

pub(super) use directory::unwritable;
pub(crate) use directory::{Allowance, Directory, check_room};

/// The copies of one part.
#[derive(Debug)]
pub(super) struct Spool {
    pub(super) directory: Directory,
    can_clone: bool,
    hasher: Hasher,
    passes: u32,
    /// By the identity of the file, so that its hard links share one.
    copies: BTreeMap<(u64, u64), FileCopy>,
}

#[derive(Debug, Default)]
struct FileCopy {
    path: PathBuf,
    /// The status of the file, if the copy is whole and the stamp is trusted.
    trusted: Option<Stat>,
    is_reflink: bool,
    blocks: Blocks,
    /// The size of the file without its holes, at the last update.
    data_bytes: u64,
}

/// A file that a pass reads.
struct Reading<'a> {
    tree: &'a Tree,
    pass: &'a Pass,
    entry: &'a CapturedFile,
    is_settled: bool,
    /// It has vanished or shrunk since the listing.
    is_lost: AtomicBool,
}

/// A file that a pass reads, and the copy that it updates.
struct Stale<'a> {
    reading: Reading<'a>,
    copy: FileCopy,
}

/// The bytes of the files that a pass has read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Amount {
    pub(super) all: u64,
    /// The next pass reads these again.
    pub(super) untrusted: u64,
}

impl Spool {
    pub(super) fn new(directory: Directory) -> Result<Spool, Fault> {
        let [from, to] = ["from", "to"].map(|name| directory::open(&directory.path().join(name)));
        let can_clone = ioctl_ficlone(to?, from?).is_ok();
        let hasher = Hasher::new(Entropy.bytes().map_err(unwritable)?);
        Ok(Spool { directory, can_clone, hasher, passes: 0, copies: BTreeMap::new() })
    }

    /// Updates the copies of those touched files that have no equal trusted stamp.
    pub(super) fn refresh<'a>(
        &mut self,
        tree: &Tree,
        touched: impl Iterator<Item = &'a CapturedFile>,
        pass: &Pass,
    ) -> Result<Amount, Fault> {
        self.passes += 1;
        let mut stale = self.take_stale(tree, touched, pass);
        if self.can_clone {
            let unwritten = stale.iter_mut().filter(|stale| stale.copy.blocks.size == 0);
            in_parallel(processors(), unwritten.collect(), |stale| self.clone_file(stale))?;
        }
        self.copy_blocks(&mut stale)?;
        Ok(self.keep(stale))
    }

    /// Takes out the copies that need an update. A live pass discards those of files that are not
    /// touched. A pause is given only the files that may have changed, so it keeps the others.
    fn take_stale<'a, 'b: 'a>(
        &mut self,
        tree: &'a Tree,
        touched: impl Iterator<Item = &'b CapturedFile>,
        pass: &'a Pass,
    ) -> Vec<Stale<'a>> {
        let touched = BTreeMap::from_iter(touched.map(|entry| (entry.stat.identity(), entry)));
        if pass.is_live() {
            let is_untouched = |identity: &_, _: &mut _| !touched.contains_key(identity);
            for (_, copy) in self.copies.extract_if(.., is_untouched) {
                discard(&copy, pass);
            }
        }
        let mut stale = Vec::new();
        for (identity, entry) in touched {
            if self.has_trusted_copy(entry) {
                continue;
            }
            let copy = self.copies.remove(&identity).unwrap_or_default();
            // The flush that trust needs would lengthen the pause.
            let is_settled = pass.is_live() && tree.is_settled(entry);
            let reading = Reading { tree, pass, entry, is_settled, is_lost: false.into() };
            stale.push(Stale { reading, copy });
        }
        stale
    }

    /// Puts the updated copies back, each with its stamp if that is trusted.
    fn keep(&mut self, updated: Vec<Stale<'_>>) -> Amount {
        let mut amount = Amount::default();
        for Stale { reading, mut copy } in updated {
            let stat = reading.entry.stat;
            amount.all += stat.data_bytes();
            copy.data_bytes = stat.data_bytes();
            if reading.is_settled && !reading.is_lost.into_inner() {
                copy.trusted = Some(stat);
            } else {
                copy.trusted = None;
                amount.untrusted += stat.data_bytes();
            }
            self.copies.insert(stat.identity(), copy);
        }
        amount
    }

    /// Writes the copies to the disk, with all else that waits for it.
    pub(super) fn sync(&self) -> Result<(), Fault> {
        if self.copies.is_empty() {
            return Ok(());
        }
        let directory = File::open(self.directory.path()).map_err(unwritable)?;
        syncfs(directory).map_err(|error| unwritable(error.into()))
    }

    /// Returns true if the copy of a file has its contents for as long as it keeps its stamp.
    pub(super) fn has_trusted_copy(&self, entry: &CapturedFile) -> bool {
        let trusted = self.copies.get(&entry.stat.identity()).and_then(|copy| copy.trusted);
        trusted.is_some_and(|stat| stat.has_stamp_of(&entry.stat))
    }

    /// Returns the copy of a touched file.
    pub(super) fn copy_of(&self, entry: &CapturedFile) -> Spooled {
        let copy = &self.copies[&entry.stat.identity()];
        Spooled { path: copy.path.clone(), offset: 0, is_trusted: copy.trusted.is_some() }
    }

    fn new_path(&self, entry: &CapturedFile) -> PathBuf {
        let (device, inode) = entry.stat.identity();
        self.directory.path().join(format!("{device}-{inode}-{}", self.passes))
    }

    /// Replaces the copy by a reflink, or by an empty file if the kernel refuses.
    fn clone_file(&self, Stale { reading, copy }: &mut Stale<'_>) -> Result<(), Fault> {
        discard(copy, reading.pass);
        *copy = FileCopy { path: self.new_path(reading.entry), ..FileCopy::default() };
        let Some(file) = reading.open()? else { return Ok(()) };
        if reading.pass.is_live() && !reading.is_settled {
            // The clone would flush the file too, but blocks its writers meanwhile.
            file.sync_data().map_err(|error| unreadable(&reading.entry.path, error))?;
        }
        copy.is_reflink = ioctl_ficlone(directory::open(&copy.path)?, &file).is_ok();
        reading.close(&file)
    }

    /// Updates the copies that are no reflinks, if the disk has room for their growth.
    fn copy_blocks(&self, stale: &mut [Stale<'_>]) -> Result<(), Fault> {
        let mut growth = 0;
        for Stale { reading, copy } in stale.iter().filter(|stale| !stale.copy.is_reflink) {
            growth += reading.entry.stat.data_bytes().saturating_sub(copy.data_bytes);
        }
        self.directory.check_room(growth)?;
        let mut segments = Vec::new();
        for Stale { reading, copy } in stale.iter_mut().filter(|stale| !stale.copy.is_reflink) {
            reading.pass.check()?;
            if copy.path.as_os_str().is_empty() {
                copy.path = self.new_path(reading.entry);
            }
            let file = directory::open(&copy.path)?;
            copy.blocks.resize(&file, reading.entry.stat.size).map_err(unwritable)?;
            for segment in copy.blocks.segments() {
                segments.push((&*reading, &copy.path, segment));
            }
        }
        in_parallel(processors(), segments, |(reading, path, segment)| {
            reading.copy(segment, &directory::open(path)?, &self.hasher)
        })
    }
}

impl Reading<'_> {
    fn copy(&self, segment: Segment<'_>, copy: &File, hasher: &Hasher) -> Result<(), Fault> {
        let Some(file) = self.open()? else { return Ok(()) };
        match segment.update(&file, self.tree.has_holes(self.entry), copy, hasher) {
            Ok(()) => self.close(&file),
            Err(UpdateError::Read(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                self.lose()
            }
            Err(UpdateError::Read(error)) => Err(unreadable(&self.entry.path, error)),
            Err(UpdateError::Write(error)) => Err(unwritable(error)),
        }
    }

    fn open(&self) -> Result<Option<File>, Fault> {
        self.pass.check()?;
        let opened = self.tree.open_file(&self.entry.path)?;
        let is_listed = |(_, stat): &(File, Stat)| stat.identity() == self.entry.stat.identity();
        let Some((file, _)) = opened.filter(is_listed) else {
            self.lose()?;
            return Ok(None);
        };
        if self.is_settled {
            self.tree.flush(&file, self.entry)?;
        }
        Ok(Some(file))
    }

    fn close(&self, file: &File) -> Result<(), Fault> {
        let stat = Stat::of(file).map_err(|error| unreadable(&self.entry.path, error))?;
        if stat.has_stamp_of(&self.entry.stat) { Ok(()) } else { self.lose() }
    }

    /// Notes a change since the listing, which voids a pause.
    fn lose(&self) -> Result<(), Fault> {
        self.is_lost.store(true, Ordering::Relaxed);
        if self.pass.is_live() {
            return Ok(());
        }
        Err(changed_under_pause(&self.entry.path))
    }
}

fn changed_under_pause(path: &Path) -> Fault {
    Fault::new(ErrorCode::ForeignWriter, format!("{path:?} has changed while the service was held"))
        .with("hint", "stop the program that writes to it, or omit it with `backup.exclude`")
}

/// Frees the room of a copy, unless that would lengthen the pause.
fn discard(copy: &FileCopy, pass: &Pass) {
    if pass.is_live() {
        // The spool is removed in the end anyway.
        let _ = fs::remove_file(&copy.path);
    }
}
