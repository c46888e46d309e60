//! Takes back the volumes and host paths that this host had before it was removed from the cluster.

use crate::{InventoryRequest, TakeInventory};
use jaco_content::Cluster;
use jaco_model::command::Command;
use jaco_model::{Fault, NodeId};
use jaco_state::{LostData, State};
use std::time::Duration;

/// The search is repeated, because the engine may start late and the user may restore the data.
const INTERVAL: Duration = Duration::from_secs(3);

/// Runs for the life of the daemon.
pub async fn take_back_data(cluster: impl Cluster) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let state = cluster.states().borrow().clone();
        let Some(me) = cluster.me() else { continue };
        if let Err(fault) = take_back(&cluster, &state, &me).await {
            tracing::debug!(%fault, "cannot take back this host's data yet");
        }
    }
}

async fn take_back(cluster: &impl Cluster, state: &State, me: &NodeId) -> Result<(), Fault> {
    let is_mine = |old: &NodeId| state.returned_node(old).is_some_and(|node| node.id == *me);
    if !state.tombstones.values().any(|tombstone| is_mine(&tombstone.node)) {
        return Ok(());
    }
    // The removal has moved the written copies of project files to `changed-files`.
    let is_file =
        |lost: &LostData| state.volumes_named(&lost.name).any(|volume| volume.is_written_file());
    let mut lost = state.lost_data();
    lost.retain(|data| is_mine(&data.node) && !is_file(data));
    let mut request = InventoryRequest::default();
    for data in &lost {
        let names = if data.is_path() { &mut request.paths } else { &mut request.volumes };
        names.insert(data.name.clone());
    }
    let mut found = cluster.rpc().call(me, TakeInventory(request)).await?;
    // Setting up a new host may leave empty directories in the same places.
    if found.volumes.is_empty() && !found.paths.keys().any(|path| found.has_content(path)) {
        found.paths.clear();
    }
    let is_here = |data: &&LostData| {
        found.volumes.contains_key(&data.name) || found.paths.get(&data.name) == Some(&true)
    };
    for command in lost.iter().filter(is_here).filter_map(|data| claim(state, me, data)) {
        cluster.propose(command).await?;
    }
    Ok(())
}

/// Returns the command that records the data as this node's, unless that is done.
fn claim(state: &State, me: &NodeId, lost: &LostData) -> Option<Command> {
    let name = lost.name.clone();
    let from = lost.node.clone();
    let own = state.volumes.get(&(name.clone(), me.clone()));
    let is_wanted = own.is_none_or(|own| !own.removing);
    is_wanted.then(|| Command::AdoptVolume { name, from, to: me.clone() })
}
