//! Looks up host paths as the engine will see them, although the daemon may have fewer rights and
//! its own `/tmp`.

use crate::engine::Engine;
use crate::error::{error_message, status};
use bollard::models::{ContainerCreateBody, HostConfig, Mount, MountType};
use bollard::query_parameters::CreateContainerOptions;
use jaco_kit::task;
use std::collections::BTreeSet;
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
        let is_empty = std::fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none());
        Some(if is_empty { PathContent::EmptyDirectory } else { PathContent::Present })
    });
    match found.await? {
        Some(content) => Some(content),
        None => tokio::time::timeout(TIMEOUT, engine?.find_path(path)).await.ok()?,
    }
}

/// Resolves the symlinks in a path as far as the daemon can see. Returns `None` for a socket, pipe
/// or device.
pub(crate) async fn real_path(path: String) -> Option<String> {
    match look_up(&path, resolve).await {
        Some(real) => Some(real?.display().to_string()),
        None => Some(path),
    }
}

fn resolve(path: &Path) -> Option<PathBuf> {
    if std::fs::metadata(path).is_ok_and(|found| !found.is_dir() && !found.is_file()) {
        return None;
    }
    let mut path = path.to_owned();
    // `canonicalize` fails on a link whose target is hidden or missing, so such links are followed
    // here. The limit is the kernel's.
    for _ in 0..40 {
        let (real, rest) = path.ancestors().find_map(|above| {
            Some((std::fs::canonicalize(above).ok()?, path.strip_prefix(above).ok()?))
        })?;
        let mut rest = rest.components();
        let Some(next) = rest.next() else { return Some(real) };
        let Ok(target) = std::fs::read_link(real.join(next)) else {
            return Some(real.join(next).components().chain(rest).collect());
        };
        path = real.join(target).components().chain(rest).collect();
    }
    Some(path)
}

/// Runs a blocking lookup. Returns `None` if it does not finish in time.
async fn look_up<T: Send + 'static>(path: &str, lookup: fn(&Path) -> T) -> Option<T> {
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

impl Engine {
    /// Asks for a container that binds `path` and has an image that cannot exist. The engine checks
    /// the source of a bind before the image, so its error tells which is missing, and nothing is
    /// created.
    async fn find_path(&self, path: &str) -> Option<PathContent> {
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
        if message.contains("source path does not exist") || message.contains("not a directory") {
            return Some(PathContent::Missing);
        }
        if status(&error) == Some(404) { Some(PathContent::Present) } else { None }
    }
}
