//! Looks up host paths as the engine will see them, although the daemon may have fewer rights and
//! its own `/tmp`.

use crate::engine::Engine;
use crate::error::{error_message, status};
use bollard::models::{ContainerCreateBody, HostConfig, Mount, MountType};
use bollard::query_parameters::CreateContainerOptions;
use jaco_kit::task;
use jaco_model::data::PathType;
use jaco_runtime_core::EngineFault;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Timeout of one lookup, because a dead network file system blocks forever.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Paths whose lookup has timed out and still blocks a thread. They are not tried again meanwhile.
static STUCK: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// The content of a host path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathContent {
    Missing,
    EmptyDirectory,
    /// A file, a directory with entries, or something that only the engine can see.
    Present,
}

/// Looks up a path, through the engine if the daemon does not find it. Returns `None` if neither
/// can tell.
pub async fn path_content(engine: Option<&Engine>, path: &str) -> Option<PathContent> {
    let found = look_up(path, |path| {
        std::fs::metadata(path).ok()?;
        Some(if is_empty_directory(path) {
            PathContent::EmptyDirectory
        } else {
            PathContent::Present
        })
    });
    match found.await? {
        Some(content) => Some(content),
        None => tokio::time::timeout(TIMEOUT, engine?.find_path(path)).await.ok()?,
    }
}

/// Returns false also for a directory that the daemon cannot read. This blocks.
pub(crate) fn is_empty_directory(path: &Path) -> bool {
    std::fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none())
}

/// Like [`path_content`], for the type of a path.
pub async fn path_type(engine: Option<&Engine>, path: &str) -> Option<PathType> {
    let found = look_up(path, |path| {
        let found = std::fs::metadata(path).ok()?;
        Some(if found.is_dir() {
            PathType::Directory
        } else if found.is_file() {
            PathType::File
        } else {
            PathType::Special
        })
    });
    match found.await? {
        Some(found) => Some(found),
        None => tokio::time::timeout(TIMEOUT, engine?.find_path_type(path)).await.ok()?,
    }
}

/// Resolves the symlinks in a path as far as the daemon can see. Returns `None` for a socket, pipe
/// or device. Fails if the file system reports an error or does not answer.
pub(crate) async fn real_path(path: &str) -> Result<Option<String>, EngineFault> {
    let resolved = look_up(path, resolve).await.unwrap_or_else(|| Err(ErrorKind::TimedOut.into()));
    match resolved {
        Ok(real) => Ok(real.map(|real| real.display().to_string())),
        Err(error) => {
            Err(EngineFault { op: "resolve path", reason: format!("{path}: {error}"), retry: true })
        }
    }
}

fn resolve(path: &Path) -> io::Result<Option<PathBuf>> {
    if visible(std::fs::metadata(path))?.is_some_and(|found| !found.is_dir() && !found.is_file()) {
        return Ok(None);
    }
    let mut path = path.to_owned();
    // `canonicalize` fails on a link whose target is hidden or missing, so such links are followed
    // here. The limit is the kernel's.
    for _ in 0..40 {
        let Some((real, rest)) = split_visible(&path)? else { return Ok(None) };
        let mut rest = rest.components();
        let Some(next) = rest.next() else { return Ok(Some(real)) };
        let entry = real.join(next);
        if !visible(entry.symlink_metadata())?.is_some_and(|found| found.is_symlink()) {
            return Ok(Some(entry.components().chain(rest).collect()));
        }
        path = real.join(std::fs::read_link(entry)?).components().chain(rest).collect();
    }
    Ok(Some(path))
}

/// Returns the real path of the longest prefix that the daemon can see, and the rest.
fn split_visible(path: &Path) -> io::Result<Option<(PathBuf, &Path)>> {
    for above in path.ancestors() {
        if let Some(real) = visible(std::fs::canonicalize(above))? {
            let rest = path.strip_prefix(above).expect("an ancestor is a prefix");
            return Ok(Some((real, rest)));
        }
    }
    Ok(None)
}

/// Returns `None` for a path that is missing, or that only the engine has the right to see.
fn visible<T>(lookup: io::Result<T>) -> io::Result<Option<T>> {
    let unseen = [ErrorKind::NotFound, ErrorKind::NotADirectory, ErrorKind::PermissionDenied];
    match lookup {
        Err(error) if unseen.contains(&error.kind()) => Ok(None),
        found => found.map(Some),
    }
}

/// Runs a blocking lookup. Returns `None` if it does not finish in time.
pub(crate) async fn look_up<T: Send + 'static>(path: &str, lookup: fn(&Path) -> T) -> Option<T> {
    let stuck = || STUCK.lock().unwrap_or_else(PoisonError::into_inner);
    if stuck().contains(path) {
        return None;
    }
    let owned = PathBuf::from(path);
    let path = path.to_owned();
    let mut task = tokio::task::spawn_blocking(move || lookup(&owned));
    if let Ok(finished) = tokio::time::timeout(TIMEOUT, &mut task).await {
        return finished.ok();
    }
    stuck().insert(path.clone());
    tokio::spawn(task::isolated("stuck-lookup", async move {
        drop(task.await);
        stuck().remove(&path);
    }));
    None
}

/// The result of the engine's `stat` of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stat {
    Found,
    NotFound,
    /// A file stands where the path needs a directory.
    NotADirectory,
}

impl Engine {
    async fn find_path(&self, path: &str) -> Option<PathContent> {
        Some(match self.stat(path).await? {
            Stat::Found => PathContent::Present,
            Stat::NotFound | Stat::NotADirectory => PathContent::Missing,
        })
    }

    /// The engine does not tell the type of a path, but fails in another way for a name below a file.
    async fn find_path_type(&self, path: &str) -> Option<PathType> {
        if self.stat(path).await? != Stat::Found {
            return Some(PathType::Missing);
        }
        Some(match self.stat(&format!("{path}/entry")).await? {
            Stat::Found | Stat::NotFound => PathType::Directory,
            Stat::NotADirectory => PathType::File,
        })
    }

    /// Asks for a container that binds `path` and has an image that cannot exist. The engine checks
    /// the source of a bind before the image, so its error tells which is missing, and nothing is
    /// created.
    async fn stat(&self, path: &str) -> Option<Stat> {
        let mount = Mount {
            typ: Some(MountType::BIND),
            source: Some(path.to_owned()),
            target: Some("/path".to_owned()),
            ..Mount::default()
        };
        let body = ContainerCreateBody {
            image: Some(format!("sha256:{:064}", 0)),
            host_config: Some(HostConfig { mounts: Some(vec![mount]), ..HostConfig::default() }),
            ..ContainerCreateBody::default()
        };
        let docker = self.query_client();
        let error = docker.create_container(None::<CreateContainerOptions>, body).await.err()?;
        let message = error_message(&error);
        if message.contains("source path does not exist") {
            return Some(Stat::NotFound);
        }
        if message.contains("not a directory") {
            return Some(Stat::NotADirectory);
        }
        if status(&error) == Some(404) { Some(Stat::Found) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn a_link_to_a_missing_directory_is_followed_but_a_failed_lookup_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        symlink("disk", root.join("data")).unwrap();
        assert_eq!(resolve(&root.join("data/db")).unwrap(), Some(root.join("disk/db")));

        symlink("disk", root.join("disk")).unwrap();
        resolve(&root.join("data/db")).unwrap_err();
    }

    #[tokio::test]
    async fn a_path_whose_lookup_hangs_has_no_real_path() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().display().to_string();
        STUCK.lock().unwrap().insert(path.clone());
        assert!(real_path(&path).await.unwrap_err().retry);
    }
}
