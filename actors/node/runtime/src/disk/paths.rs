//! Measures paths and their file systems within a fixed time, even if one of them hangs.

use super::finished_within;
use super::walk::{Root, Tally, walk_in_turns};
use crate::data::host_paths::look_up;
use crate::data::mount_table::MountTable;
use jaco_kit::{Clock, disk_use, task};
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;

const LOOKUP_LIMIT: Duration = Duration::from_secs(3);
const NO_TIME: &str = "the time ran out before all files were counted";
const NO_ANSWER: &str = "its file system does not answer";

/// A thread that hangs in a file system cannot be ended, so only a few may exist.
static THREADS: Semaphore = Semaphore::const_new(4);

/// The figures of `df`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileSystem {
    pub mount_point: String,
    pub used_bytes: u64,
    pub available_bytes: u64,
    pub used_inodes: u64,
    pub available_inodes: u64,
}

impl FileSystem {
    /// Blocks. `path` stands for the mount point.
    pub fn at(path: &Path) -> io::Result<FileSystem> {
        let found = rustix::fs::statvfs(path)?;
        let (used_bytes, available_bytes) = disk_use(&found);
        Ok(FileSystem {
            mount_point: path.display().to_string(),
            used_bytes,
            available_bytes,
            used_inodes: found.f_files.saturating_sub(found.f_ffree),
            available_inodes: found.f_favail,
        })
    }
}

/// The space that a file or directory takes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PathSize {
    /// `None` if the path could not be looked up.
    pub file_system: Option<FileSystem>,
    pub bytes: u64,
    pub files: u64,
    /// Set if the figures are only lower bounds: the reason.
    pub gap: Option<String>,
}

/// Measures each path, without the others that are inside it. The result is `None` for a path that
/// does not exist, or that leads to the same file as an earlier one. The count ends at
/// `deadline_ms`, which is a time since the boot.
pub async fn measure_paths(paths: &[String], deadline_ms: u64) -> Vec<Option<PathSize>> {
    let mut lookups = Vec::new();
    for path in paths {
        lookups.push(look_up(path, find));
    }
    let mut found = finished_within(LOOKUP_LIMIT, lookups).await;
    // Without the table, each path has a file system of its own.
    let mounts = task::blocking(|| MountTable::read("/proc/self/mountinfo")).await;
    let mounts = mounts.unwrap_or_default();
    let failed = |reason: String| Some(PathSize { gap: Some(reason), ..PathSize::default() });
    let mut sizes = vec![None; paths.len()];
    let mut seen = BTreeSet::new();
    let mut roots = Vec::new();
    let mut places = Vec::new();
    for (index, size) in sizes.iter_mut().enumerate() {
        match found.remove(&index).flatten() {
            None => *size = failed(NO_ANSWER.to_owned()),
            Some(Err(error)) if error.kind() == ErrorKind::NotFound => {}
            Some(Err(error)) => *size = failed(error.to_string()),
            Some(Ok((root, mut file_system))) => {
                if let Some(mount_point) = mounts.file_system_of(&root.path) {
                    mount_point.clone_into(&mut file_system.mount_point);
                }
                if seen.insert(root.id) {
                    roots.push(root);
                    places.push((index, file_system));
                }
            }
        }
    }
    for ((index, file_system), tally) in places.into_iter().zip(walk(roots, deadline_ms).await) {
        let Tally { bytes, files, error, is_finished } = tally;
        let gap = if is_finished { error } else { Some(NO_TIME.to_owned()) };
        sizes[index] = Some(PathSize { file_system: Some(file_system), bytes, files, gap });
    }
    sizes
}

fn find(path: &Path) -> io::Result<(Root, FileSystem)> {
    let root = Root::find(path)?;
    let file_system = FileSystem::at(&root.path)?;
    Ok((root, file_system))
}

/// Returns the tallies as they are at the end of the walk, or of its time.
async fn walk(roots: Vec<Root>, deadline_ms: u64) -> Vec<Tally> {
    let tallies = Arc::new(Mutex::new(vec![Tally::default(); roots.len()]));
    let shared = tallies.clone();
    let time_left = Duration::from_millis(deadline_ms.saturating_sub(Clock::since_boot()));
    let work = async {
        let permit = THREADS.acquire().await;
        task::blocking(move || {
            walk_in_turns(&roots, |index, tally| {
                shared.lock().unwrap_or_else(PoisonError::into_inner)[index] = tally.clone();
                Clock::since_boot() < deadline_ms
            });
            drop(permit);
        })
        .await;
    };
    let _ = tokio::time::timeout(time_left, work).await;
    tallies.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// Returns the names of the directories in a directory. If it cannot be read there are none, and
/// the measurement of the directory itself has the reason.
pub async fn subdirectories(path: &str) -> Vec<String> {
    let list = |path: &Path| {
        let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
        let directories =
            entries.filter(|entry| entry.file_type().is_ok_and(|kind| !kind.is_file()));
        Vec::from_iter(directories.filter_map(|entry| entry.file_name().into_string().ok()))
    };
    look_up(path, list).await.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[tokio::test]
    async fn only_a_missing_or_repeated_path_has_no_result() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name).display().to_string();
        std::fs::create_dir(path("data")).unwrap();
        symlink("data", path("link")).unwrap();
        symlink("loop", path("loop")).unwrap();

        let sizes = measure_paths(
            &["data", "link", "missing", "loop"].map(path),
            Clock::since_boot() + 600_000,
        )
        .await;
        let [Some(data), None, None, Some(unreadable)] = &sizes[..] else { panic!("{sizes:?}") };
        assert!(data.file_system.is_some() && data.gap.is_none() && data.files == 1, "{data:?}");
        assert!(unreadable.file_system.is_none() && unreadable.gap.is_some(), "{unreadable:?}");
    }

    #[tokio::test]
    async fn a_count_without_time_is_only_a_lower_bound() {
        let directory = tempfile::tempdir().unwrap();
        for number in 0..2_000 {
            std::fs::write(directory.path().join(number.to_string()), "").unwrap();
        }
        let size = measure_paths(&[directory.path().display().to_string()], 0).await.remove(0);
        assert_eq!(size.unwrap().gap.as_deref(), Some(NO_TIME));
    }
}
