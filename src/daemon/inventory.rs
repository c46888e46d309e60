//! Checks which volumes, paths and networks exist on a node, before an apply or a growth of the pool.

use crate::daemon::hub::StatusChannels;
use crate::daemon::membership::internal;
use futures_util::future::{join_all, try_join};
use jaco_api::{BoxFuture, ComposeVolume, Inventory, InventoryRequest};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_netmesh_core::InUse;
use jaco_runtime::{Engine, PathContent, engine_unavailable, path_content};
use jaco_runtime_core::ObservedVolume;
use jaco_wire::peer::Method;
use std::collections::BTreeSet;
use std::time::Duration;

/// Timeout of a peer, which exceeds the time that the peer waits for its file systems.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Takes the inventory of this host.
pub(crate) async fn local(
    engine: Option<Engine>,
    request: InventoryRequest,
) -> Result<Inventory, Fault> {
    let mut found = Inventory::default();
    if let Some((old, new)) = request.pool_growth {
        let listed = tokio::task::spawn_blocking(host_networks).await.map_err(internal)?;
        let mut in_use = listed.map_err(internal)?;
        // Containers also have open connections to this host.
        in_use.retain(|other| !old.pool.contains(&other.net));
        found.pool_conflict = jaco_netmesh_core::conflict(new.pool, &in_use).map(InUse::to_string);
    }
    for name in request.volumes {
        let in_use = engine
            .as_ref()
            .ok_or_else(engine_unavailable)?
            .is_volume_in_use(&name)
            .await
            .map_err(|fault| Fault::new(ErrorCode::DockerError, fault.reason))?;
        found.volumes.extend(in_use.map(|in_use| (name, in_use)));
    }
    if !request.compose_keys.is_empty() {
        let listed = engine.as_ref().ok_or_else(engine_unavailable)?.foreign_volumes().await;
        let listed = listed.map_err(|fault| Fault::new(ErrorCode::DockerError, fault.reason))?;
        found
            .compose_volumes
            .extend(listed.iter().filter_map(|it| of_compose(it, &request.compose_keys)));
    }
    let lookups = request.paths.iter().map(|path| path_content(engine.as_ref(), path));
    for (path, content) in request.paths.iter().zip(join_all(lookups).await) {
        found.paths.extend(content.map(|it| (path.clone(), it != PathContent::Missing)));
        if content == Some(PathContent::EmptyDirectory) {
            found.empty_paths.insert(path.clone());
        }
    }
    if let Some(cluster_id) = request.writers_beside {
        let engine = engine.ok_or_else(engine_unavailable)?;
        let (writers, real_paths) =
            try_join(engine.writers(&cluster_id, None), engine.real_paths(request.sources))
                .await
                .map_err(|fault| Fault::new(ErrorCode::DockerError, fault.reason))?;
        (found.writers, found.real_paths) = (writers, Some(real_paths));
    }
    Ok(found)
}

/// Matches a volume with a compose key, by compose's labels or else by the name `<project>_<key>`.
fn of_compose(volume: &ObservedVolume, keys: &BTreeSet<String>) -> Option<ComposeVolume> {
    let label = |name| volume.labels.get(&format!("com.docker.compose.{name}"));
    let (project, key) = match label("project").zip(label("volume")) {
        Some((project, key)) => (project.as_str(), keys.get(key)?),
        None => keys
            .iter()
            .find_map(|key| Some((volume.name.strip_suffix(&format!("_{key}"))?, key)))?,
    };
    Some(ComposeVolume { name: volume.name.clone(), project: project.to_owned(), key: key.clone() })
}

/// Returns the prefixes that this host uses outside JACO. It blocks.
pub(crate) fn host_networks() -> Result<BTreeSet<InUse>, jaco_netmesh::Error> {
    let mut in_use = jaco_netmesh::in_use()?;
    // Networks behind the default route show up only as the remote ends of open connections.
    for table in ["/proc/net/tcp", "/proc/net/tcp6"] {
        let table = std::fs::read_to_string(table).unwrap_or_default();
        in_use.extend(jaco_netmesh_core::connected_peers(&table, &in_use));
    }
    Ok(in_use)
}

/// Requests the inventory of a peer.
pub(crate) fn remote(
    channels: &StatusChannels,
    node: &NodeId,
    request: &InventoryRequest,
) -> BoxFuture<Result<Inventory, Fault>> {
    let response = channels.call(
        node,
        Method::Inventory,
        serde_json::to_vec(request).unwrap_or_default(),
        TIMEOUT,
    );
    Box::pin(async { serde_json::from_slice(&response.await?).map_err(internal) })
}

/// Handles a peer's inventory request.
pub(crate) async fn serve(engine: Option<Engine>, request: &[u8]) -> Result<Vec<u8>, Fault> {
    let found = local(engine, serde_json::from_slice(request).map_err(internal)?).await?;
    serde_json::to_vec(&found).map_err(internal)
}
