//! [`ScratchVolume`]: room on the engine's disk for the files of one session.

use super::{REMOVE_AGAIN_AFTER, VolumeLayout, refusal};
use crate::engine::Engine;
use jaco_kit::{Entropy, task};
use jaco_runtime_core::EngineFault;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

/// The owners of this daemon's scratch volumes. A session may begin while the daemon still removes
/// those of the one before.
static OWNERS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// A work volume that is removed when this value is dropped. No group owns it, so the next daemon
/// removes one that a killed daemon has left.
#[derive(Debug)]
pub struct ScratchVolume {
    engine: Engine,
    owner: String,
    name: String,
}

impl ScratchVolume {
    pub async fn create(engine: &Engine) -> Result<ScratchVolume, EngineFault> {
        let random = Entropy.seed().map_err(|error| refusal(error.to_string()))?;
        let owner = format!("session {random:016x}");
        OWNERS.lock().unwrap_or_else(PoisonError::into_inner).insert(owner.clone());
        let mut volume = ScratchVolume { engine: engine.clone(), owner, name: String::new() };
        volume.name = engine.ensure_work_volume(&volume.owner, BTreeMap::new()).await?;
        Ok(volume)
    }

    /// Returns true for the owner of a scratch volume that this daemon still uses.
    pub fn is_in_use(owner: &str) -> bool {
        OWNERS.lock().unwrap_or_else(PoisonError::into_inner).contains(owner)
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the owner under which [`Engine::ensure_work_volume`] finds it.
    pub fn owner(&self) -> &str {
        &self.owner
    }

    /// Returns the directory of its files on the host.
    pub async fn host_path(&self) -> Result<String, EngineFault> {
        match self.engine.volume_layout(&self.name).await? {
            Some(VolumeLayout::Below(above)) => Ok(format!("{above}/{}", VolumeLayout::FILES)),
            _ => Err(refusal(format!("the volume {} has no directory on the host", self.name))),
        }
    }
}

impl Drop for ScratchVolume {
    fn drop(&mut self) {
        OWNERS.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.owner);
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let engine = self.engine.clone();
        let owner = std::mem::take(&mut self.owner);
        runtime.spawn(task::isolated("scratch-removal", async move {
            // The containers of the session are being removed too, and may use it for a moment.
            while let Err(fault) = engine.remove_work_volume(&owner).await {
                tracing::debug!(owner, reason = fault.reason, "cannot remove a scratch volume yet");
                tokio::time::sleep(REMOVE_AGAIN_AFTER).await;
            }
        }));
    }
}
