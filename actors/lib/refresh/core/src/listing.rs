//! The entries of all parts at one time, and the limits of their number and size.
//!
//! An unchanged [`Stamp`] does not always prove unchanged contents. Timestamps are coarse, so two
//! writes can get the same one, and a write through `mmap` to a dirty page sets none. A stamp is
//! therefore **trusted** only if it was old enough (**settled**), and the file was flushed before it
//! was read. Any later write then changes the stamp. A file without a trusted stamp is read again.

use crate::working_set::{Entry, find};
use crate::{EntryPath, Files, Kind, Metadata};
use jaco_model::{ErrorCode, Fault};
use std::collections::{BTreeMap, BTreeSet};

/// The most entries of all parts. Each takes about 700 bytes of memory on either side.
pub const FILES_MAX: u64 = 1_000_000;

/// The most bytes of all files, without holes. Each GiB takes 2 MiB of memory on either side.
pub const DATA_BYTES_MAX: u64 = 250 << 30;

/// The most bytes of all files with their holes.
pub(crate) const LENGTH_BYTES_MAX: u64 = 4 << 40;

/// A digest of the host's boot and of an entry's identity, size and times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp(pub(crate) [u8; 16]);

impl Stamp {
    pub fn new(boot: &[u8], identity: (u64, u64), size: u64, mtime: i128, ctime: i128) -> Stamp {
        let mut hasher = blake3::Hasher::new();
        for number in [identity.0.into(), identity.1.into(), size.into(), mtime, ctime] {
            hasher.update(&i128::to_le_bytes(number));
        }
        Stamp(crate::blocks::shortened(hasher.update(boot).finalize()))
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the form that an index has if a stalled write could land after the reading (ADR 0093).
    ///
    /// It equals the stamp of no file, so each pass reads that file again.
    pub(crate) fn provisional(self) -> Stamp {
        Stamp(self.0.map(|byte| !byte))
    }
}

/// An entry as it is on a disk.
#[derive(Clone, Debug)]
pub struct Listed {
    pub path: EntryPath,
    /// [`Files::list`] gives each name of an entry its real kind, and never [`Kind::HardLink`].
    pub kind: Kind,
    pub metadata: Metadata,
    /// The length of a regular file, and otherwise 0.
    pub size: u64,
    /// The part of `size` that is no hole.
    pub data_bytes: u64,
    /// The device and the inode.
    pub identity: (u64, u64),
    pub has_several_names: bool,
    pub stamp: Stamp,
    /// True if its last change is so old that a further one cannot get the same times.
    pub is_still: bool,
    /// True if it is also so old that the stamp can become trusted.
    pub is_settled: bool,
    /// True if a direct write that has set the stamp may not have landed yet.
    pub may_have_stalled_write: bool,
}

impl Listed {
    /// Returns the stamp for the index, once this settled file has been flushed and read.
    pub(crate) fn stamp_after_reading(&self) -> Stamp {
        if self.may_have_stalled_write { self.stamp.provisional() } else { self.stamp }
    }
}

impl Entry for Listed {
    type Path = EntryPath;

    fn path(&self) -> &EntryPath {
        &self.path
    }

    fn ancestors(path: &EntryPath) -> impl Iterator<Item = EntryPath> {
        path.ancestors()
    }

    fn is_within(path: &EntryPath, top: &EntryPath) -> bool {
        path.is_within(top)
    }

    fn identity(&self) -> (u64, u64) {
        self.identity
    }

    fn is_directory(&self) -> bool {
        self.kind == Kind::Directory
    }

    fn has_several_names(&self) -> bool {
        self.has_several_names
    }

    fn mtime_seconds(&self) -> i64 {
        self.metadata.mtime_seconds
    }
}

/// All entries in the order of their paths. Only the first name of an entry has its real kind.
#[derive(Debug, Default)]
pub struct Listing {
    pub(crate) entries: Vec<Listed>,
    /// Bytes of all files, without holes.
    pub(crate) data_bytes: u64,
}

type Visit<'a> = dyn FnMut(Listed) -> Result<(), Fault> + 'a;

impl Listing {
    /// Lists the files, and stops as soon as they exceed a limit.
    pub fn of(files: &dyn Files) -> Result<Listing, Fault> {
        Listing::collect(|visit| files.list(visit))
    }

    /// Like [`Listing::of`], but omits the skipped entries and all below them.
    pub(crate) fn except(
        files: &dyn Files,
        is_skipped: &dyn Fn(&EntryPath) -> bool,
    ) -> Result<Listing, Fault> {
        Listing::collect(|visit| files.list_except(is_skipped, visit))
    }

    fn collect(list: impl FnOnce(&mut Visit<'_>) -> Result<(), Fault>) -> Result<Listing, Fault> {
        let mut entries: Vec<Listed> = Vec::new();
        list(&mut |listed| {
            entries.push(listed);
            check_limits(entries.len() as u64, 0)
        })?;
        entries.shrink_to_fit();
        entries.sort_unstable_by(|one, other| one.path.cmp(&other.path));
        mark_hard_links(&mut entries);
        let mut data_bytes = 0_u64;
        let mut length = 0_u64;
        for listed in &entries {
            data_bytes = data_bytes.saturating_add(listed.data_bytes);
            length = length.saturating_add(listed.size);
        }
        check_limits(0, data_bytes)?;
        if length > LENGTH_BYTES_MAX {
            return Err(too_large(&format!("{} TiB with its holes", LENGTH_BYTES_MAX >> 40)));
        }
        Ok(Listing { entries, data_bytes })
    }

    /// Returns some of the entries. Each must have its directory and its first name among them.
    pub fn only(&self, is_kept: impl Fn(&EntryPath) -> bool) -> Listing {
        let kept = self.entries.iter().filter(|listed| is_kept(&listed.path));
        let entries = Vec::from_iter(kept.cloned());
        Listing { data_bytes: entries.iter().map(|listed| listed.data_bytes).sum(), entries }
    }

    /// Returns the positions of the parts that have an entry with this name.
    pub fn parts_with_name(&self, name: &str) -> BTreeSet<usize> {
        let paths = self.entries.iter().map(|listed| &listed.path);
        paths.filter(|path| path.name() == Some(name.as_bytes())).map(EntryPath::part).collect()
    }

    pub fn has_name(&self, name: &str) -> bool {
        self.entries.iter().any(|listed| listed.path.name() == Some(name.as_bytes()))
    }

    pub(crate) fn get(&self, path: &EntryPath) -> Option<&Listed> {
        find(&self.entries, path)
    }
}

impl AsRef<[Listed]> for Listing {
    fn as_ref(&self) -> &[Listed] {
        &self.entries
    }
}

fn mark_hard_links(entries: &mut [Listed]) {
    let mut first_names = BTreeMap::new();
    for listed in entries {
        if !listed.has_several_names || listed.kind == Kind::Directory {
            continue;
        }
        let key = (listed.path.part(), listed.identity);
        let first = first_names.entry(key).or_insert_with(|| listed.path.clone());
        if *first != listed.path {
            listed.kind = Kind::HardLink(first.clone());
            listed.size = 0;
            listed.data_bytes = 0;
        }
    }
}

/// Fails if a refresh cannot hold the listing and the hashes of that much data in memory.
pub fn check_limits(files: u64, data_bytes: u64) -> Result<(), Fault> {
    if files > FILES_MAX {
        return Err(too_large(&format!("{FILES_MAX} files")));
    }
    if data_bytes > DATA_BYTES_MAX {
        return Err(too_large(&format!("{} GiB", DATA_BYTES_MAX >> 30)));
    }
    Ok(())
}

/// Returns the entry directly below a root that takes the largest share of a limit, with all below it.
pub fn largest_entry(files: &dyn Files) -> Option<EntryPath> {
    let mut amounts = BTreeMap::<EntryPath, (u64, u64)>::new();
    let mut n_listed = 0;
    // The entries before the limit or a failure are enough for an advice.
    let _ = files.list(&mut |listed| {
        if let Some(top) = listed.path.ancestors().find(|above| above.names().count() == 1) {
            let (n_entries, bytes) = amounts.entry(top).or_default();
            *n_entries += 1;
            *bytes = bytes.saturating_add(listed.size);
        }
        n_listed += 1;
        check_limits(n_listed, 0)
    });
    let weight =
        |(n_entries, bytes): (u64, u64)| bytes.max(n_entries * (DATA_BYTES_MAX / FILES_MAX));
    amounts.into_iter().max_by_key(|(_, amount)| weight(*amount)).map(|(path, _)| path)
}

fn too_large(limit: &str) -> Fault {
    let message = format!("the data has more than {limit}, which is the most that can be copied");
    let hint = "stop the service, make a backup, and restore it with `jaco volume restore --node`";
    Fault::new(ErrorCode::LimitExceeded, message).with("hint", hint)
}
