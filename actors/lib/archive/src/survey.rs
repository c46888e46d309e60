//! Learns about a project path from the attributes of its files, without reading them.

use crate::walk::{Entry, Excludes, Walk};
use jaco_model::WallMs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The fewest entries with a fingerprint. Fewer are read quickly, which is more certain.
const ENTRIES_MIN: usize = 1_000;
/// The coarsest times of a file system, those of FAT.
const TICK_SECONDS: i64 = 2;

/// The facts about an uploaded path.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// Sockets, pipes and devices, which the archive lacks.
    pub special: Vec<PathBuf>,
    /// Symbolic links to nothing, which it keeps.
    pub dangling: Vec<PathBuf>,
    /// A digest of names and attributes that changes whenever the archive does, as in git's index.
    /// There is none for few files, or if one is so new that another write may leave its times as
    /// they are.
    pub fingerprint: Option<String>,
}

/// Examines `path` of the project in `directory`.
pub fn survey(
    directory: &Path,
    path: &Path,
    excludes: Excludes,
    now: WallMs,
) -> io::Result<Survey> {
    let mut walk = Walk::new(directory, path, crate::TOP, excludes)?;
    let mut dangling = Vec::new();
    let mut hasher = blake3::Hasher::new();
    let mut count = 0;
    let mut newest = 0;
    while let entries @ [_, ..] = walk.advance()?.as_slice() {
        for entry @ Entry { source, found, in_project, .. } in entries {
            if found.is_symlink() && source.metadata().is_err() {
                dangling.push(in_project.clone());
            }
            describe(entry, &mut hasher);
            count += 1;
            newest = found.ctime().max(found.mtime()).max(newest);
        }
    }
    let is_settled = newest < (now.0 / 1_000).cast_signed() - TICK_SECONDS;
    let fingerprint = (is_settled && count >= ENTRIES_MIN).then(|| hasher.finalize().to_string());
    Ok(Survey { special: walk.special, dangling, fingerprint })
}

/// Programs can set a file's modification time, but neither its change time nor its inode.
fn describe(Entry { name, found, .. }: &Entry, hasher: &mut blake3::Hasher) {
    let name = name.as_os_str().as_encoded_bytes();
    let times = [found.mtime(), found.mtime_nsec(), found.ctime(), found.ctime_nsec()];
    let access = [found.mode(), found.uid(), found.gid()].map(u64::from);
    let sizes = [found.dev(), found.ino(), found.len(), name.len() as u64];
    for number in times.map(i64::cast_unsigned).iter().chain(&access).chain(&sizes) {
        hasher.update(&number.to_le_bytes());
    }
    hasher.update(name);
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, File};

    const LATER: WallMs = WallMs(u64::MAX);

    fn project(entries: usize) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        (1..entries).for_each(|name| fs::write(root.path().join(name.to_string()), "a").unwrap());
        root
    }

    fn fingerprint(root: &Path, patterns: &[&str], now: WallMs) -> Option<String> {
        let excludes = Excludes::new(patterns.iter().copied()).unwrap();
        survey(root, "".as_ref(), excludes, now).unwrap().fingerprint
    }

    #[test]
    fn few_files_and_new_files_have_no_fingerprint() {
        let project = project(ENTRIES_MIN);
        let root = project.path();
        let changed = root.metadata().unwrap().ctime().unsigned_abs() * 1_000;
        assert_eq!(fingerprint(root, &[], WallMs(changed + 2_000)), None);
        assert!(fingerprint(root, &[], LATER).is_some());
        assert_eq!(fingerprint(root, &["1"], LATER), None);
    }

    #[test]
    fn a_fingerprint_changes_with_excludes_and_with_a_write_that_keeps_size_and_time() {
        let project = project(ENTRIES_MIN + 1);
        let root = project.path();
        let path = project.path().join("7");
        let first = fingerprint(root, &[], LATER);
        let before = path.metadata().unwrap();
        fs::read(&path).unwrap();
        assert_eq!(fingerprint(root, &[], LATER), first);
        assert_ne!(fingerprint(root, &["1"], LATER), fingerprint(root, &["2"], LATER));

        // The kernel's clock for files advances only every few milliseconds.
        let changed_at = |metadata: &fs::Metadata| (metadata.ctime(), metadata.ctime_nsec());
        while changed_at(&path.metadata().unwrap()) == changed_at(&before) {
            fs::write(&path, "b").unwrap();
            File::open(&path).unwrap().set_modified(before.modified().unwrap()).unwrap();
        }
        assert_ne!(fingerprint(root, &[], LATER), first);
    }
}
