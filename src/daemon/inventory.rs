//! The volumes and paths that a host has, for an apply that looks for existing data.

use crate::daemon::cluster::internal;
use crate::daemon::hub::Boards;
use jaco_api::{BoxFuture, Inventory, InventoryRequest};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_runtime::Engine;
use jaco_runtime::engine_away;
use jaco_wire::peer::Method;
use std::time::Duration;

/// The longest wait for one host. A dead network file system never answers.
const LIMIT: Duration = Duration::from_secs(3);

/// Looks on this host.
pub(crate) async fn here(
    engine: Option<Engine>,
    request: InventoryRequest,
) -> Result<Inventory, Fault> {
    let (engine, mut found) = (engine.ok_or_else(engine_away)?, Inventory::default());
    for name in request.volumes {
        let in_use = engine
            .is_volume_in_use(&name)
            .await
            .map_err(|fault| Fault::new(ErrorCode::DockerError, fault.reason))?;
        found.volumes.extend(in_use.map(|in_use| (name, in_use)));
    }
    for path in request.paths {
        if let Ok(Ok(exists)) = tokio::time::timeout(LIMIT, tokio::fs::try_exists(&path)).await {
            found.paths.insert(path, exists);
        }
    }
    Ok(found)
}

/// Asks another member.
pub(crate) fn there(
    boards: &Boards,
    node: &NodeId,
    request: &InventoryRequest,
) -> BoxFuture<Result<Inventory, Fault>> {
    let answer = boards.call(
        node,
        Method::Inventory,
        serde_json::to_vec(request).unwrap_or_default(),
        LIMIT,
    );
    Box::pin(async { serde_json::from_slice(&answer.await?).map_err(internal) })
}

/// Answers another member.
pub(crate) async fn serve(engine: Option<Engine>, request: &[u8]) -> Result<Vec<u8>, Fault> {
    let found = here(engine, serde_json::from_slice(request).map_err(internal)?).await?;
    serde_json::to_vec(&found).map_err(internal)
}
