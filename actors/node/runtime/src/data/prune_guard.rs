//! The volumes that have the option which keeps a prune away. The core's `prune.rs` explains it.

use crate::engine::Engine;
use crate::error::{fault, is_not_found};
use jaco_runtime_core::{EngineFault, VolumePlan};
use std::path::Path;

/// The file beside a volume's directory in which the engine stores its options.
const OPTIONS_FILE: &str = "opts.json";

impl Engine {
    /// Creates the volumes that were removed since the core has seen them. The engine would create
    /// them with the container, but without options and labels.
    pub(crate) async fn create_missing(&self, plans: &[VolumePlan]) -> Result<(), EngineFault> {
        for plan in plans {
            match self.query_client().inspect_volume(&plan.name).await {
                Ok(_) => {}
                Err(error) if is_not_found(&error) => self.create_volume(plan).await?,
                Err(error) => return Err(fault("inspect volume", &error)),
            }
        }
        Ok(())
    }

    /// Writes the options of a new volume to the disk, if the daemon may read them. Older engines
    /// do not, and fail to start if a power cut has left that file empty.
    pub(crate) async fn sync_options(&self, name: &str) {
        let Ok(volume) = self.query_client().inspect_volume(name).await else { return };
        let path = Path::new(&volume.mountpoint).with_file_name(OPTIONS_FILE);
        if let Ok(file) = tokio::fs::File::open(path).await {
            let _ = file.sync_all().await;
        }
    }
}
