//! The project files that were ever bound in place on this node.
//!
//! The list outlives deployments: a file that was empty at its first apply has content later, and
//! would be taken for configuration after a `delete`.

use crate::disk::write_durably;
use crate::error::{Result, blocking};
use crate::store::Store;
use jaco_model::DeploymentName;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

/// The name of the list in the data directory.
pub(crate) const FILE: &str = "bound-files.json";

type BoundFiles = BTreeMap<DeploymentName, BTreeSet<String>>;

impl Store {
    /// Returns the absolute paths of a deployment's files that were bound in place on this node.
    pub async fn bound_files(&self, deployment: &DeploymentName) -> Result<BTreeSet<String>> {
        let list = self.data_dir.join(FILE);
        Ok(blocking(move || Ok(read(&list)?)).await?.remove(deployment).unwrap_or_default())
    }

    /// Adds to [`Store::bound_files`].
    pub async fn add_bound_files(
        &self,
        deployment: DeploymentName,
        paths: BTreeSet<String>,
    ) -> Result<()> {
        let list = self.data_dir.join(FILE);
        let _alone = self.unpacking.lock().await;
        blocking(move || {
            let mut all = read(&list)?;
            all.entry(deployment).or_default().extend(paths);
            Ok(write_durably(&list, &serde_json::to_vec(&all).map_err(io::Error::other)?)?)
        })
        .await
    }
}

fn read(list: &Path) -> io::Result<BoundFiles> {
    match std::fs::read(list) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BoundFiles::new()),
        bytes => serde_json::from_slice(&bytes?)
            .map_err(|error| io::Error::other(format!("{}: {error}; remove it", list.display()))),
    }
}
