//! Takes the fingerprints by which the state tells whether an old primary has anything that its
//! standby lacked (ADR 0103).

use super::{agent_source, exists};
use crate::agent::{Agent, Mounts, unexpected};
use crate::dispatch::repeat;
use crate::volumes::Volumes;
use jaco_model::command::DataReport;
use jaco_model::entity::{DataOperation, VolumeCopy};
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::{Audit, Breach};
use jaco_state::State;
use jaco_volumes_core::standby_at;
use jaco_wire::agent::{Outcome, Task};
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::timeout;

/// The time for which a promotion waits for the fingerprint. Without one, the old primary diverges.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The time for which a new standby waits until it can reuse an old primary.
const REUSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the fingerprint of the standby that a lossless promotion takes.
///
/// It may run while the copies are settled. The log changes no file that counts, and a journal that
/// does can only make the old primary diverge.
pub(crate) async fn fingerprint_for_promotion(
    volumes: &Volumes,
    operation: &DataOperation,
    copies: &[&VolumeCopy],
) -> Option<u64> {
    if !volumes.state().is_lossless(operation) {
        return None;
    }
    match timeout(PROMOTION_TIMEOUT, fingerprint(volumes, copies)).await {
        Ok(Ok(found)) => found,
        failure => {
            tracing::warn!(id = operation.id, ?failure, "cannot take the fingerprint of a standby");
            None
        }
    }
}

/// Runs for the life of the daemon.
pub(crate) async fn check_old_primaries(volumes: &Volumes) -> Infallible {
    loop {
        volumes.until(|state| own_sets(volumes, state).iter().any(|set| is_due(set))).await;
        repeat(&"the check of an old primary", || check_due(volumes)).await;
    }
}

async fn check_due(volumes: &Volumes) -> Result<(), Fault> {
    let state = volumes.state();
    let mut result = Ok(());
    for set in own_sets(volumes, &state) {
        if is_due(&set) {
            result = result.and(check(volumes, &set).await);
        }
    }
    result
}

/// Checks the old primaries again that a new standby may overwrite, because a user may have started
/// a server on one since.
pub(crate) async fn check_before_reuse(volumes: &Volumes, standby: u64) -> Result<(), Fault> {
    let state = volumes.state();
    let group = standby_at(&state, standby).and_then(|(standby, _)| state.group(&standby.group));
    let Some(group) = group else { return Ok(()) };
    let is_of_group = |set: &[&VolumeCopy]| set.iter().any(|copy| group.part_of(copy).is_some());
    let is_ready = |state: &State| {
        let sets = own_sets(volumes, state);
        let mut candidates = sets.iter().filter(|set| is_of_group(set));
        candidates.all(|set| is_checked(set) && state.is_group_serving(&group))
    };
    // After that time, the standby gets new copies.
    let _ = timeout(REUSE_TIMEOUT, volumes.until(is_ready)).await;
    let state = volumes.state();
    for set in own_sets(volumes, &state) {
        if is_of_group(&set) && is_checked(&set) {
            check(volumes, &set).await?;
        }
    }
    Ok(())
}

fn own_sets<'a>(volumes: &Volumes, state: &'a State) -> Vec<Vec<&'a VolumeCopy>> {
    volumes.cluster.me().map(|me| state.old_primaries(&me)).unwrap_or_default()
}

fn is_due(set: &[&VolumeCopy]) -> bool {
    set.iter().all(|copy| copy.is_marked) && !is_checked(set)
}

fn is_checked(set: &[&VolumeCopy]) -> bool {
    set.iter().all(|copy| copy.takeover.is_some_and(|takeover| takeover.checked_at.is_some()))
}

async fn check(volumes: &Volumes, set: &[&VolumeCopy]) -> Result<(), Fault> {
    let fingerprint = match running_writer(volumes, set).await? {
        None => fingerprint(volumes, set).await?,
        Some(_) if is_checked(set) => None,
        // After a short partition, the old server may still be stopping.
        Some(container) => {
            let message = format!("the container {container} still runs on the old primary");
            return Err(Fault::new(ErrorCode::InUse, message));
        }
    };
    let copies = set.iter().map(|copy| copy.key.clone()).collect();
    volumes.report(DataReport::Checked { copies, fingerprint }).await
}

async fn running_writer(volumes: &Volumes, set: &[&VolumeCopy]) -> Result<Option<String>, Fault> {
    let state = volumes.state();
    let mut sources = Vec::new();
    for copy in set {
        sources.push(copy.location());
        // The engine lists a mount by the path that the directory had before its retirement.
        if copy.is_directory() && state.primary_copy(&copy.key.name, &copy.key.node).is_none() {
            sources.push(copy.key.name.clone());
        }
    }
    let cluster_id = state.cluster.as_ref().map(|cluster| cluster.cluster_id.to_string());
    let engine = volumes.engine().await?;
    match Audit::begin_unused(&engine, cluster_id.unwrap_or_default(), &sources).await {
        Ok(_) => Ok(None),
        Err(Breach::Writer { container, .. }) => Ok(Some(container)),
        Err(Breach::Other(message)) => Err(Fault::new(ErrorCode::DockerError, message)),
    }
}

async fn fingerprint(volumes: &Volumes, copies: &[&VolumeCopy]) -> Result<Option<u64>, Fault> {
    let engine = volumes.engine().await?;
    let mut mounts = Mounts::default();
    let mut parts = Vec::new();
    for copy in copies {
        if !exists(&engine, copy).await? {
            return Ok(None);
        }
        parts.push((copy.part.clone(), mounts.readable(agent_source(&engine, copy).await?)));
    }
    let agent = Agent::start(volumes, mounts, Task::Fingerprint(parts)).await?;
    agent.weight().raise().await;
    match agent.run_promptly(|_| std::future::pending()).await? {
        Outcome::Fingerprint(found) => Ok(found),
        other => Err(unexpected(&other)),
    }
}
