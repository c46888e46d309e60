//! Checks which volumes and paths exist on a node, so that an apply can find existing data.

use crate::daemon::hub::StatusChannels;
use crate::daemon::membership::internal;
use jaco_api::{BoxFuture, Inventory, InventoryRequest};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_runtime::Engine;
use jaco_runtime::engine_unavailable;
use jaco_wire::peer::Method;
use std::time::Duration;

/// Timeout per host and per path, because a dead network file system blocks forever.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Takes the inventory of this host.
pub(crate) async fn local(
    engine: Option<Engine>,
    request: InventoryRequest,
) -> Result<Inventory, Fault> {
    let (engine, mut found) = (engine.ok_or_else(engine_unavailable)?, Inventory::default());
    for name in request.volumes {
        let in_use = engine
            .is_volume_in_use(&name)
            .await
            .map_err(|fault| Fault::new(ErrorCode::DockerError, fault.reason))?;
        found.volumes.extend(in_use.map(|in_use| (name, in_use)));
    }
    for path in request.paths {
        if let Ok(Ok(exists)) = tokio::time::timeout(TIMEOUT, tokio::fs::try_exists(&path)).await {
            found.paths.insert(path, exists);
        }
    }
    Ok(found)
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
