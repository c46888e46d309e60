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
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{is_check_due, is_checked, standby_at};
use jaco_wire::agent::{Outcome, Task};
use std::time::Duration;
use tokio::time::timeout;

/// The time for which a new standby waits for the new server to serve, or the old one to stop.
const REUSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Only ends the wait for a mark that keeps failing. A slow node would be slower still with a new copy.
const MARK_TIMEOUT: Duration = Duration::from_mins(5);

/// The time after which an old primary without a fingerprint diverges, so that a standby can be filled.
const CHECK_TIMEOUT: Duration = Duration::from_mins(5);

/// Returns the fingerprint of the standby that a promotion without loss takes. Without one, the old
/// primary diverges.
///
/// It may run while the copies are settled. The WAL changes no file that counts, and a journal that
/// does can only make the old primary diverge.
pub(crate) async fn fingerprint_for_promotion(
    volumes: &Volumes,
    operation: &DataOperation,
    copies: &[&VolumeCopy],
) -> Option<u64> {
    if !volumes.state().expects_same_data(operation) {
        return None;
    }
    match fingerprint(volumes, copies).await {
        Ok(found) => found,
        Err(fault) => {
            tracing::warn!(id = operation.id, %fault, "cannot take the fingerprint of a standby");
            None
        }
    }
}

/// Runs for the life of the daemon.
pub(crate) async fn check_old_primaries(volumes: &Volumes) -> ! {
    loop {
        volumes.until(|state| own_sets(volumes, state).iter().any(|set| is_check_due(set))).await;
        repeat(&"the check of an old primary", || check_due(volumes)).await;
    }
}

async fn check_due(volumes: &Volumes) -> Result<(), Fault> {
    let state = volumes.state();
    let mut result = Ok(());
    for set in own_sets(volumes, &state) {
        if is_check_due(&set) {
            result = result.and(check(volumes, &set).await);
        }
    }
    result
}

/// Checks the old primaries that a new standby may overwrite, even if they have been checked. A user
/// may have started a server on one since.
///
/// After any of the timeouts, the state gives the standby new copies instead.
pub(crate) async fn check_before_reuse(volumes: &Volumes, standby: u64) -> Result<(), Fault> {
    let state = volumes.state();
    let group = standby_at(&state, standby).and_then(|(standby, _)| state.group(&standby.group));
    let Some(group) = group else { return Ok(()) };
    if sets_of_group(volumes, &state, &group).is_empty() {
        return Ok(());
    }
    let _ = timeout(REUSE_TIMEOUT, volumes.until(|state| state.is_group_serving(&group))).await;
    let are_marked = |state: &State| {
        sets_of_group(volumes, state, &group).concat().iter().all(|copy| copy.is_marked)
    };
    let _ = timeout(MARK_TIMEOUT, volumes.until(are_marked)).await;
    let state = volumes.state();
    for set in sets_of_group(volumes, &state, &group) {
        if is_checked(&set) {
            check(volumes, &set).await?;
        } else if is_check_due(&set)
            && let Err(fault) = check(volumes, &set).await
        {
            tracing::info!(standby, %fault, "a standby cannot reuse an old primary yet");
            let are_checked = |state: &State| {
                sets_of_group(volumes, state, &group).iter().all(|set| is_checked(set))
            };
            let _ = timeout(REUSE_TIMEOUT, volumes.until(are_checked)).await;
        }
    }
    Ok(())
}

fn sets_of_group<'a>(
    volumes: &Volumes,
    state: &'a State,
    group: &DataGroup,
) -> Vec<Vec<&'a VolumeCopy>> {
    let mut sets = own_sets(volumes, state);
    sets.retain(|set| set.iter().any(|copy| group.part_of(copy).is_some()));
    sets
}

fn own_sets<'a>(volumes: &Volumes, state: &'a State) -> Vec<Vec<&'a VolumeCopy>> {
    volumes.cluster.me().map(|me| state.old_primaries(&me)).unwrap_or_default()
}

async fn check(volumes: &Volumes, set: &[&VolumeCopy]) -> Result<(), Fault> {
    let fingerprint = match running_writer(volumes, set).await? {
        None => timeout(CHECK_TIMEOUT, fingerprint(volumes, set)).await.unwrap_or(Ok(None))?,
        Some(_) if is_checked(set) => None,
        // After a short partition, the old server may still be stopping.
        Some(container) => {
            let message = format!("the container {container} still runs on the old primary");
            return Err(Fault::new(ErrorCode::InUse, message));
        }
    };
    let copies: Vec<_> = set.iter().map(|copy| copy.key.clone()).collect();
    tracing::info!(?copies, ?fingerprint, "an old primary was checked");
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
