//! The places of the files that name a part's data and count its refreshes, and of a source's spool.
//!
//! A plain volume has them beside its files, so they go when it does. All other parts of a node share
//! one work volume, so that no such file is ever among a user's files.

use super::OWNER_PREFIX;
use crate::agent::Mounts;
use crate::dispatch::repeat;
use crate::moves::ensure_work_volume;
use crate::volumes::Volumes;
use jaco_agents::engine_fault;
use jaco_model::Fault;
use jaco_model::entity::VolumeCopy;
use jaco_runtime::{AgentSource, Engine, VolumeLayout};
use jaco_volumes_core::needs_histories;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::sleep;

const FILE: &str = "jaco-history.json";

/// The time in which the last agent that mounts the shared volume usually goes.
const REMOVAL_DELAY: Duration = Duration::from_secs(2);

/// Returns the history file of a part in the container. `layout` is `None` for a host directory.
pub(crate) async fn mount(
    engine: &Engine,
    name: &str,
    layout: Option<&VolumeLayout>,
    mounts: &mut Mounts,
) -> Result<PathBuf, Fault> {
    if let Some(VolumeLayout::Below(above)) = layout {
        return Ok(mounts.writable(AgentSource::Path(above.clone())).join(FILE));
    }
    let shared = ensure_work_volume(engine, &shared_owner()).await?;
    let file = format!("{}.json", &blake3::hash(name.as_bytes()).to_hex()[..32]);
    Ok(mounts.writable(shared).join(file))
}

/// Returns the history files of copies that exist.
pub(crate) async fn mount_of_copies(
    engine: &Engine,
    copies: &[&VolumeCopy],
    mounts: &mut Mounts,
) -> Result<Vec<PathBuf>, Fault> {
    let mut files = Vec::new();
    for copy in copies {
        let layout = if copy.is_directory() {
            None
        } else {
            engine.volume_layout(&copy.location()).await.map_err(engine_fault)?
        };
        files.push(mount(engine, &copy.key.name, layout.as_ref(), mounts).await?);
    }
    Ok(files)
}

/// Removes the shared volume after the cluster's last standby. Runs for the life of the daemon.
///
/// It first waits for a stream, because the state of a daemon that has just started may lack a standby.
pub(crate) async fn remove_unneeded(volumes: &Volumes) -> ! {
    loop {
        volumes.standbys.shares_histories.notified().await;
        repeat(&"the removal of the histories of standbys", || remove_once_unneeded(volumes)).await;
    }
}

async fn remove_once_unneeded(volumes: &Volumes) -> Result<(), Fault> {
    loop {
        volumes.until(|state| !needs_histories(state)).await;
        sleep(REMOVAL_DELAY).await;
        let engine = volumes.engine().await?;
        if !needs_histories(&volumes.state()) {
            return engine.remove_work_volume(&shared_owner()).await.map_err(engine_fault);
        }
    }
}

fn shared_owner() -> String {
    format!("{OWNER_PREFIX}histories")
}
