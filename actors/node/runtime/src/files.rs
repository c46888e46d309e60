//! Files on the host that belong to a container: its `resolv.conf`, its stop deadline, and mounts
//! from the content store.

use crate::observe::saved_logs::SavedLogs;
use futures_util::future::BoxFuture;
use jaco_model::spec::{FileMount, IdShift};
use jaco_model::{DeploymentName, Fault, InstanceId};
use jaco_runtime_core::{EngineFault, PrivateValues};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The driver's interface to the content store.
pub trait Content: std::fmt::Debug + Send + Sync {
    /// Makes a file present on this node, and returns its path.
    fn unpack<'a>(
        &'a self,
        deployment: &'a DeploymentName,
        file: &'a FileMount,
        shift: IdShift,
    ) -> BoxFuture<'a, Result<PathBuf, Fault>>;

    /// Returns the values of an instance with the contents of its secrets and configs, or `None` if
    /// it mounts neither.
    fn private_values<'a>(
        &'a self,
        instance: &'a InstanceId,
    ) -> BoxFuture<'a, Result<Option<PrivateValues>, Fault>>;

    /// Records the files that containers have written to. A failure is retried in the background.
    fn report_writes(&self) -> BoxFuture<'_, ()>;

    /// Removes the stored files and images that nothing needs, because the disk is short of space.
    fn remove_garbage(&self) -> BoxFuture<'_, ()>;
}

/// Per-container files, and shared files from the content store.
#[derive(Debug)]
pub(crate) struct Files {
    /// Created on demand.
    pub(crate) directory: PathBuf,
    pub(crate) content: Option<Arc<dyn Content>>,
}

impl Files {
    /// The path of a file from the content store.
    pub(crate) async fn unpack(
        &self,
        deployment: &DeploymentName,
        file: &FileMount,
        shift: IdShift,
    ) -> Result<String, EngineFault> {
        let failed = |reason: &str| EngineFault {
            op: "mount",
            reason: format!("{}: {reason}", file.source),
            retry: true,
        };
        let content = self.content.as_ref().ok_or_else(|| failed("there is no content store"))?;
        let path = content
            .unpack(deployment, file, shift)
            .await
            .map_err(|fault| failed(&fault.message))?;
        Ok(path.display().to_string())
    }

    /// Creates or replaces the file of a container and returns its path.
    pub(crate) async fn write(&self, container: &str, text: &str) -> Result<String, String> {
        let path = self.directory.join(container);
        let path_text = path.display().to_string();
        let text = text.to_owned();
        let written = tokio::task::spawn_blocking(move || replace(&path, &text)).await;
        let written = written.unwrap_or_else(|error| Err(std::io::Error::other(error)));
        written.map_err(|error| format!("cannot write {path_text}: {error}"))?;
        Ok(path_text)
    }

    /// The logs that outlive their containers.
    pub(crate) fn saved_logs(&self) -> SavedLogs {
        SavedLogs::below(&self.directory)
    }

    /// Reads the file of a container, if it has one.
    pub(crate) async fn read(&self, container: &str) -> Option<String> {
        tokio::fs::read_to_string(self.directory.join(container)).await.ok()
    }

    /// Removes the file of a container, if it has one.
    pub(crate) async fn remove(&self, container: &str) {
        let path = self.directory.join(container);
        // A leftover file is harmless, so errors are ignored.
        let _ended = tokio::task::spawn_blocking(move || std::fs::remove_file(path)).await;
    }
}

/// Replaces a file by rename, so that a container that has the old file mounted keeps its content.
fn replace(path: &Path, text: &str) -> std::io::Result<()> {
    if let Some(directory) = path.parent() {
        std::fs::create_dir_all(directory)?;
        // A container may turn its file into a setuid program, which no user of the host must
        // reach.
        std::fs::set_permissions(directory, std::fs::Permissions::from_mode(0o700))?;
    }
    // Processes in the container read it as any user.
    let publish =
        |new: &Path| std::fs::set_permissions(new, std::fs::Permissions::from_mode(0o644));
    jaco_kit::write_atomic_with(path, text.as_bytes(), publish)
}
