//! Adds up the blocks below several directories, as `du -x` does. Everything here blocks.
//!
//! The directories take turns, so one with millions of files does not use up the time of the others.

use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, Statx, StatxAttributes, StatxFlags};
use rustix::io::Errno;
use std::collections::{BTreeSet, VecDeque};
use std::ffi::CStr;
use std::io;
use std::path::{Path, PathBuf};

const ENTRIES_PER_TURN: usize = 500;
/// Each level of each walk in progress holds a file descriptor.
const WALKS_AT_ONCE: usize = 32;
const DEPTH_MAX: usize = 64;
/// The unit of `stx_blocks`.
const BLOCK_BYTES: u64 = 512;

/// The identity of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FileId {
    device: (u32, u32),
    inode: u64,
}

impl FileId {
    fn of(status: &Statx) -> FileId {
        FileId { device: (status.stx_dev_major, status.stx_dev_minor), inode: status.stx_ino }
    }
}

/// The file or directory at which a walk begins.
#[derive(Clone, Debug)]
pub(super) struct Root {
    /// Without symbolic links.
    pub(super) path: PathBuf,
    pub(super) id: FileId,
    status: Statx,
}

impl Root {
    pub(super) fn find(path: &Path) -> io::Result<Root> {
        let path = std::fs::canonicalize(path)?;
        let status = rustix::fs::statx(CWD, &path, AtFlags::empty(), StatxFlags::BASIC_STATS)?;
        Ok(Root { path, id: FileId::of(&status), status })
    }
}

/// The result of a walk so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Tally {
    pub(super) bytes: u64,
    pub(super) files: u64,
    /// The first reason for which files were left out.
    pub(super) error: Option<String>,
    pub(super) is_finished: bool,
}

impl Tally {
    /// A file with several hard links counts in equal shares, which needs no memory of the others.
    fn add(&mut self, status: &Statx) {
        let links = if is_directory(status) { 1 } else { status.stx_nlink.max(1) };
        self.bytes += status.stx_blocks * BLOCK_BYTES / u64::from(links);
        self.files += 1;
    }

    fn note(&mut self, error: Errno) {
        // Running containers remove and replace files.
        if !matches!(error, Errno::NOENT | Errno::NOTDIR | Errno::LOOP) {
            self.error.get_or_insert_with(|| io::Error::from(error).to_string());
        }
    }
}

/// Walks the roots, and reports the tally of one, by its position, after each turn. Ends early if
/// `report` returns false. A root inside another counts only for itself.
pub(super) fn walk_in_turns(roots: &[Root], mut report: impl FnMut(usize, &Tally) -> bool) {
    let ids = BTreeSet::from_iter(roots.iter().map(|root| root.id));
    let mut waiting = roots.iter().enumerate().map(|(index, root)| (index, Walk::begin(root)));
    let mut walks = VecDeque::from_iter(waiting.by_ref().take(WALKS_AT_ONCE));
    while let Some((index, mut walk)) = walks.pop_front() {
        walk.take_turn(&ids);
        if !report(index, &walk.tally) {
            return;
        }
        if walk.tally.is_finished {
            walks.extend(waiting.next());
        } else {
            walks.push_back((index, walk));
        }
    }
}

struct Walk {
    device: (u32, u32),
    /// The root, and the directories down to the one that is being read.
    directories: Vec<Dir>,
    tally: Tally,
}

impl Walk {
    fn begin(root: &Root) -> Walk {
        let mut walk =
            Walk { device: root.id.device, directories: Vec::new(), tally: Tally::default() };
        walk.tally.add(&root.status);
        if is_directory(&root.status) {
            match open_directory(CWD, &root.path) {
                Ok(directory) => walk.directories.push(directory),
                Err(error) => walk.tally.note(error),
            }
        }
        walk
    }

    fn take_turn(&mut self, roots: &BTreeSet<FileId>) {
        for _ in 0..ENTRIES_PER_TURN {
            let Some(directory) = self.directories.last_mut() else { break };
            // A directory ends after its first error.
            let outcome = match directory.read() {
                Some(entry) => entry.and_then(|entry| self.visit(entry.file_name(), roots)),
                None => {
                    self.directories.pop();
                    Ok(())
                }
            };
            if let Err(error) = outcome {
                self.tally.note(error);
            }
        }
        self.tally.is_finished = self.directories.is_empty();
    }

    fn visit(&mut self, name: &CStr, roots: &BTreeSet<FileId>) -> Result<(), Errno> {
        let Some(parent) = self.directories.last() else { return Ok(()) };
        if name == c"." || name == c".." {
            return Ok(());
        }
        // The entry may be the mount point of a network file system whose server is gone.
        let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::NO_AUTOMOUNT | AtFlags::STATX_DONT_SYNC;
        let status = rustix::fs::statx(parent.fd()?, name, flags, StatxFlags::BASIC_STATS)?;
        let id = FileId::of(&status);
        let is_mounted =
            id.device != self.device || status.stx_attributes.contains(StatxAttributes::MOUNT_ROOT);
        if is_mounted || roots.contains(&id) {
            return Ok(());
        }
        self.tally.add(&status);
        if !is_directory(&status) {
            return Ok(());
        }
        if self.directories.len() >= DEPTH_MAX {
            self.tally.error.get_or_insert_with(|| format!("it has more than {DEPTH_MAX} levels"));
            return Ok(());
        }
        let directory = open_directory(parent.fd()?, name)?;
        self.directories.push(directory);
        Ok(())
    }
}

/// Follows no link, because a container may replace a directory with one at any time.
fn open_directory(
    parent: impl std::os::fd::AsFd,
    name: impl rustix::path::Arg,
) -> Result<Dir, Errno> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Dir::new(rustix::fs::openat(parent, name, flags, Mode::empty())?)
}

fn is_directory(status: &Statx) -> bool {
    FileType::from_raw_mode(status.stx_mode.into()) == FileType::Directory
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, File};
    use std::os::unix::fs::symlink;

    const MIB: u64 = 1 << 20;

    /// Writes bytes that no file system can compress.
    fn write(path: &Path, mebibytes: u64) {
        let mut bytes = vec![0; (mebibytes * MIB) as usize];
        blake3::Hasher::new().finalize_xof().fill(&mut bytes);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
        File::open(path).unwrap().sync_all().unwrap();
    }

    fn tallies(paths: &[PathBuf], mut turns: usize) -> Vec<Tally> {
        let roots = Vec::from_iter(paths.iter().map(|path| Root::find(path).unwrap()));
        let mut tallies = vec![Tally::default(); roots.len()];
        walk_in_turns(&roots, |index, tally| {
            tallies[index] = tally.clone();
            turns -= 1;
            turns > 0
        });
        tallies
    }

    #[test]
    fn each_block_counts_once() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        write(&path("outer/deep/file"), 2);
        write(&path("outer/inner/file"), 3);
        write(&path("elsewhere/file"), 5);
        fs::hard_link(path("outer/deep/file"), path("outer/second-name")).unwrap();
        symlink(path("elsewhere"), path("outer/link")).unwrap();
        File::create(path("outer/sparse")).unwrap().set_len(1 << 30).unwrap();

        let found = tallies(&["outer", "outer/inner", "elsewhere/file"].map(path), usize::MAX);
        assert_eq!(Vec::from_iter(found.iter().map(|tally| tally.bytes / MIB)), [2, 3, 5]);
        assert!(found.iter().all(|tally| tally.is_finished && tally.error.is_none()), "{found:?}");
    }

    #[test]
    fn a_directory_with_many_files_does_not_starve_the_next() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        write(&path("few/file"), 1);
        fs::create_dir(path("many")).unwrap();
        for number in 0..3 * ENTRIES_PER_TURN {
            File::create(path(&format!("many/{number}"))).unwrap();
        }
        let found = tallies(&["many", "few"].map(path), 2);
        assert!(!found[0].is_finished && found[0].files > 1, "{found:?}");
        assert!(found[1].is_finished && found[1].bytes >= MIB, "{found:?}");
    }

    #[test]
    fn all_roots_get_their_turn() {
        let directory = tempfile::tempdir().unwrap();
        let names = 0..2 * WALKS_AT_ONCE;
        let paths = Vec::from_iter(names.map(|name| directory.path().join(name.to_string())));
        paths.iter().try_for_each(fs::create_dir).unwrap();
        assert!(tallies(&paths, usize::MAX).iter().all(|tally| tally.is_finished));
    }

    #[test]
    fn a_tree_that_is_too_deep_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir_all(directory.path().join("a/".repeat(DEPTH_MAX + 1))).unwrap();
        let found = tallies(&[directory.path().to_owned()], usize::MAX);
        assert_eq!(found[0].error.as_deref(), Some("it has more than 64 levels"));
    }
}
