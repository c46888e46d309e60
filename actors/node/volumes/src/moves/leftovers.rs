//! The work files of moves, and the removal of all that a move leaves on its two nodes but its copies.
//!
//! Each node has one volume for the work files of a move, so none is ever among a user's files.

use crate::agent::Mounts;
use crate::dispatch::repeat;
use crate::volumes::Volumes;
use jaco_agents::engine_fault;
use jaco_model::Fault;
use jaco_model::entity::DataOperation;
use jaco_runtime::{AgentSource, Engine, prune_guard};
use jaco_state::State;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::sleep;

/// Begins the owner of a move's work volume. The name of a group has no space.
const OWNER_PREFIX: &str = "move ";
/// The time from the end of a move in which its agents go, and its services have the engine alone.
const REMOVAL_DELAY: Duration = Duration::from_secs(2);

/// Creates the work volume unless it exists, and returns its path in the container.
pub(super) async fn mount_work(
    engine: &Engine,
    operation: &DataOperation,
    mounts: &mut Mounts,
) -> Result<PathBuf, Fault> {
    Ok(mounts.writable(ensure_work_volume(engine, &owner(operation)).await?))
}

/// Mounts an empty volume, which stands in for a part that was never created.
pub(super) async fn mount_empty(
    engine: &Engine,
    operation: &DataOperation,
    mounts: &mut Mounts,
) -> Result<PathBuf, Fault> {
    let owner = format!("{}, empty", owner(operation));
    Ok(mounts.readable(ensure_work_volume(engine, &owner).await?))
}

/// Creates a work volume that no prune takes, unless it exists.
pub(crate) async fn ensure_work_volume(engine: &Engine, owner: &str) -> Result<AgentSource, Fault> {
    // No container keeps it from a prune between two attempts.
    let options = prune_guard();
    engine.ensure_work_volume(owner, options).await.map(AgentSource::Volume).map_err(engine_fault)
}

pub(super) async fn remove_work(engine: &Engine, operation: &DataOperation) -> Result<(), Fault> {
    engine.remove_work_volume(&owner(operation)).await.map_err(engine_fault)
}

/// Returns true for the owner of the work volume of a move that has not ended.
pub(crate) fn is_open_owner(state: &State, label: &str) -> bool {
    open_moves(state).any(|operation| label.starts_with(&owner(operation)))
}

/// A cluster that is restored from a backup uses ids again, so the owner also has the time.
fn owner(operation: &DataOperation) -> String {
    format!("{OWNER_PREFIX}{} of {}", operation.id, operation.created_at)
}

fn open_moves(state: &State) -> impl Iterator<Item = &DataOperation> {
    state.open_operations().filter(|operation| operation.as_move().is_some())
}

/// Runs for the life of the daemon. `recover` does the same for the moves that end without one.
pub(crate) async fn remove_leftovers(volumes: &Volumes) -> ! {
    let mut states = volumes.cluster.states();
    let mut seen = BTreeMap::new();
    loop {
        let state = states.borrow_and_update().clone();
        let open = BTreeMap::from_iter(open_moves(&state).map(|open| (open.id, open.clone())));
        drop(state);
        let before = std::mem::replace(&mut seen, open);
        let me = volumes.cluster.me();
        let is_own =
            |operation: &DataOperation| me.as_ref().is_some_and(|me| operation.involves(me));
        if before.values().any(|operation| is_own(operation) && !seen.contains_key(&operation.id)) {
            sleep(REMOVAL_DELAY).await;
            repeat(&"the removal of the work files of moves", || remove_ended(volumes)).await;
        } else if states.changed().await.is_err() {
            std::future::pending::<!>().await;
        }
    }
}

async fn remove_ended(volumes: &Volumes) -> Result<(), Fault> {
    let is_needed =
        |label: &str| !label.starts_with(OWNER_PREFIX) || is_open_owner(&volumes.state(), label);
    volumes.engine().await?.retain_work_volumes(is_needed).await.map_err(engine_fault)
}
