//! Finds the host directories in which the volume agent cannot tell a changed file by its times.

use crate::data::mount_table::MountTable;
use crate::engine::Engine;
use jaco_kit::task;
use jaco_model::data::UntrustedDirectory;
use jaco_runtime_core::EngineFault;
use std::collections::{BTreeMap, BTreeSet};

impl Engine {
    /// Returns, for each of `paths` that has one, such a directory at or below it. A path that does
    /// not exist yet is judged by the file system on which it would be made.
    pub async fn untrusted_directories(
        &self,
        paths: BTreeSet<String>,
    ) -> Result<BTreeMap<String, UntrustedDirectory>, EngineFault> {
        let real_paths = self.likely_paths(paths).await?;
        let volumes = self.volumes_directory().await?;
        let table = task::blocking(|| MountTable::read("/proc/self/mountinfo")).await;
        let table = table.map_err(|error| EngineFault {
            op: "read the mounts of the host",
            reason: error.to_string(),
            retry: true,
        })?;
        let mut found = BTreeMap::new();
        for (path, real) in real_paths {
            if let Some(directory) = table.untrusted_within(&real, &volumes) {
                found.insert(path, directory);
            }
        }
        Ok(found)
    }
}
