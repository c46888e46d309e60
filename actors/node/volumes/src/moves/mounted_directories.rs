//! [`MountedDirectories`]: notices that a directory on the host is no longer the one that the sending
//! agent reads.
//!
//! A mount keeps the directory that it was made of. So the agent cannot see that another one has got
//! the path, although every container that starts later writes to that one.

use crate::parts::Found;
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::VolumeLayout;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The device and the inode of a directory.
type Identity = (u64, u64);

/// The host paths of some parts, and the directories that were there. One that the daemon cannot
/// examine has no identity.
pub(crate) struct MountedDirectories(Vec<(PathBuf, Option<Identity>)>);

impl MountedDirectories {
    /// Call it before the parts are mounted.
    pub(crate) async fn of(parts: &[Found]) -> MountedDirectories {
        let mut directories = Vec::new();
        for found in parts {
            let Some(path) = host_path(found) else { continue };
            let identity = identity_of(&path).await;
            directories.push((path, identity));
        }
        MountedDirectories(directories)
    }

    /// Fails if a path leads to another directory by now.
    pub(crate) async fn check(&self) -> Result<(), Fault> {
        for (path, identity) in &self.0 {
            if identity_of(path).await != *identity {
                return Err(replaced(path));
            }
        }
        Ok(())
    }
}

/// Returns `None` for a volume whose driver keeps the files elsewhere.
fn host_path(found: &Found) -> Option<PathBuf> {
    match &found.layout {
        None => Some(PathBuf::from(&found.source)),
        Some(VolumeLayout::Below(above)) => Some(Path::new(above).join(VolumeLayout::FILES)),
        Some(VolumeLayout::Mounted) => None,
    }
}

async fn identity_of(path: &Path) -> Option<Identity> {
    let metadata = tokio::fs::metadata(path).await.ok()?;
    Some((metadata.dev(), metadata.ino()))
}

/// The next attempt mounts the present directory.
fn replaced(path: &Path) -> Fault {
    Fault::new(ErrorCode::Conflict, format!("{} was replaced while it was copied", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::entity::{Part, PartKind};
    use std::fs;

    #[tokio::test]
    async fn another_directory_at_the_path_is_noticed_but_a_write_is_not() {
        for is_volume in [false, true] {
            let above = tempfile::tempdir().unwrap();
            let data = above.path().join(VolumeLayout::FILES);
            fs::create_dir(&data).unwrap();
            let part = Part {
                kind: PartKind::Directory,
                service: "db".into(),
                target: "/data".to_owned(),
                replica: 0,
            };
            let source = if is_volume { "data".to_owned() } else { data.display().to_string() };
            let layout = is_volume.then(|| VolumeLayout::Below(above.path().display().to_string()));
            let parts = [Found { part, name: source.clone(), source, layout, file: None }];
            let mounted = MountedDirectories::of(&parts).await;

            fs::write(data.join("file"), "new").unwrap();
            assert_eq!(mounted.check().await, Ok(()));

            fs::rename(&data, above.path().join("old")).unwrap();
            fs::create_dir(&data).unwrap();
            assert_eq!(mounted.check().await, Err(replaced(&data)));
        }
    }
}
