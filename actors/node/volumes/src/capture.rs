//! Holds the writers of a group, and runs its `tar`, for a backup or a standby.
//!
//! The two take turns. Docker cannot pause a container twice, and starts no command in a paused one.

use crate::agent::unexpected;
use crate::backup::{may_write, replica};
use crate::parts::Found;
use crate::pauses::HoldMeter;
use crate::volumes::{Volumes, cluster_id};
use jaco_model::entity::{GroupKey, Instance, Part};
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault, InstanceId, Millis, ServiceName};
use jaco_runtime::{Audit, Breach, CommandOutput, Hold, HoldKind, Writer};
use jaco_state::DataGroup;
use jaco_volumes_core::{PausePurpose, may_spare_server};
use jaco_wire::agent::Request;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::OwnedMutexGuard;

/// A lock for each group, which its hold has.
#[derive(Debug, Default)]
pub(crate) struct HoldLocks(Mutex<BTreeMap<GroupKey, Arc<tokio::sync::Mutex<()>>>>);

impl HoldLocks {
    pub(crate) async fn lock(&self, group: &GroupKey) -> OwnedMutexGuard<()> {
        self.of(group).lock_owned().await
    }

    fn of(&self, group: &GroupKey) -> Arc<tokio::sync::Mutex<()>> {
        let mut locks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        locks.retain(|_, lock| Arc::strong_count(lock) > 1);
        locks.entry(group.clone()).or_default().clone()
    }
}

/// Writers that are held. Dropping it releases them.
pub(crate) struct HeldWriters {
    hold: Hold,
    /// One for each group. Empty if there was nothing to hold, as in a stopped service.
    meters: Vec<HoldMeter>,
    _turns: Vec<OwnedMutexGuard<()>>,
}

impl HeldWriters {
    /// Waits for another hold of the group, and then pauses or stops it as its `capture` says.
    pub(crate) async fn hold(
        volumes: &Volumes,
        group: &DataGroup,
        parts: &[Found],
        purpose: PausePurpose,
    ) -> Result<HeldWriters, Fault> {
        let sources = Vec::from_iter(parts.iter().map(|found| found.source.clone()));
        HeldWriters::hold_except(volumes, group, parts, purpose, None, &sources).await
    }

    /// Holds the writers of the files beside a server whose WAL is read. The server itself is held only
    /// if it can write to a part in which those have changed.
    pub(crate) async fn hold_beside(
        volumes: &Volumes,
        group: &DataGroup,
        parts: &[Found],
        purpose: PausePurpose,
        server: &InstanceId,
        changed: &[Part],
    ) -> Result<HeldWriters, Fault> {
        let mut parts_of_server = Vec::new();
        let mut other_sources = Vec::new();
        for Found { part, source, .. } in parts {
            if has_writer(volumes, std::slice::from_ref(source), Some(server)).await? {
                parts_of_server.push(part.clone());
            } else {
                other_sources.push(source.clone());
            }
        }
        if !may_spare_server(&parts_of_server, changed) {
            return HeldWriters::hold(volumes, group, parts, purpose).await;
        }
        HeldWriters::hold_except(volumes, group, parts, purpose, Some(server), &other_sources).await
    }

    /// Like [`HeldWriters::hold`], but lets one instance run. It must not write to `sources`.
    async fn hold_except(
        volumes: &Volumes,
        group: &DataGroup,
        parts: &[Found],
        purpose: PausePurpose,
        spared: Option<&InstanceId>,
        sources: &[String],
    ) -> Result<HeldWriters, Fault> {
        let (kind, limit) = match group.capture {
            Capture::Postgres => (HoldKind::Pause, Capture::MAX_PAUSE),
            Capture::Pause { max_pause } => (HoldKind::Pause, max_pause),
            Capture::Stop { max_pause } => (HoldKind::Stop, max_pause),
            Capture::Live | Capture::Tar { .. } => return Err(unexpected(&Request::Pause)),
        };
        let turns = take_turns(volumes, group).await;
        let mut writers = writers(volumes, group, parts);
        writers.retain(|writer| spared.is_none_or(|spared| spared.replica != writer.id.replica));
        let hold = volumes.driver()?.hold(&writers, sources, kind, limit.std()).await?;
        let had_writers = writers.iter().any(|writer| !writer.status.state.has_ended());
        let held = if had_writers { held_groups(volumes, group) } else { BTreeSet::new() };
        let meters = held.iter().map(|key| volumes.pauses.meter(key, purpose)).collect();
        Ok(HeldWriters { hold, meters, _turns: turns })
    }

    pub(crate) fn had_writers(&self) -> bool {
        !self.meters.is_empty()
    }

    /// Returns the length of the hold, or the error that voids its point.
    pub(crate) async fn release(mut self) -> Result<Millis, Fault> {
        let length = Millis::from(self.hold.release().await?);
        for meter in &mut self.meters {
            meter.exact = Some(length);
        }
        Ok(length)
    }
}

/// Waits until no other hold has a container of the group. All callers lock in one order.
pub(crate) async fn take_turns(volumes: &Volumes, group: &DataGroup) -> Vec<OwnedMutexGuard<()>> {
    let mut turns = Vec::new();
    for key in held_groups(volumes, group) {
        turns.push(volumes.hold_locks.lock(&key).await);
    }
    turns
}

/// Returns the key of a group, and those of the groups that a local backup has joined into it.
fn held_groups(volumes: &Volumes, group: &DataGroup) -> BTreeSet<GroupKey> {
    let mut keys = BTreeSet::from([group.key.clone()]);
    if group.key.is_project() {
        let mut joined = volumes.state().groups_of(&group.key.deployment);
        joined.retain(|real| real.services.iter().any(|name| group.services.contains(name)));
        keys.extend(joined.into_iter().map(|real| real.key));
    }
    keys
}

/// Returns true if this instance, or else any container, runs and can write to one of the sources.
pub(crate) async fn has_writer(
    volumes: &Volumes,
    sources: &[String],
    instance: Option<&InstanceId>,
) -> Result<bool, Fault> {
    if sources.is_empty() {
        return Ok(false);
    }
    let engine = volumes.engine().await?;
    let cluster = cluster_id(&volumes.state());
    let is_other = |writer: &Writer| instance.is_some() && writer.instance.as_ref() != instance;
    match Audit::forecast(&engine, cluster, sources, is_other).await {
        Ok(()) => Ok(false),
        Err(Breach::Writer { .. }) => Ok(true),
        Err(Breach::Other(reason)) => Err(Fault::new(ErrorCode::Conflict, reason)),
    }
}

/// Returns the group's instances on this node, but for those that only read.
pub(crate) fn writers(volumes: &Volumes, group: &DataGroup, parts: &[Found]) -> Vec<Instance> {
    let state = volumes.state();
    let me = volumes.cluster.me();
    let mut instances = state.group_instances(group);
    instances.retain(|instance| {
        Some(&instance.node) == me.as_ref()
            && state.spec_of(instance).is_none_or(|service| may_write(service, parts))
    });
    instances.into_iter().cloned().collect()
}

/// Starts a command in a container of the group, once the group is not held.
pub(crate) async fn start_command(
    volumes: &Volumes,
    group: &GroupKey,
    instance: &Instance,
    command: &[String],
    user: Option<&str>,
) -> Result<CommandOutput, Fault> {
    let _turn = volumes.hold_locks.lock(group).await;
    volumes.driver()?.run_for_output(instance, command, user).await
}

/// Returns the replica in which the group's `tar` runs.
pub(crate) fn tar_replica(volumes: &Volumes, group: &DataGroup) -> Option<Instance> {
    replica(volumes, &group.key, tar_service(volumes, group))
}

/// Returns the service of the group whose spec has the `capture`.
pub(crate) fn tar_service<'a>(volumes: &Volumes, group: &'a DataGroup) -> &'a ServiceName {
    let DataGroup { key, services, .. } = group;
    let state = volumes.state();
    let Some(revision) = state.current(&key.deployment) else { return &key.service };
    let has_capture = |name: &&ServiceName| {
        revision.spec.services.get(*name).is_some_and(|service| service.capture.is_some())
    };
    services.iter().find(has_capture).unwrap_or(&key.service)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::group;
    use futures_util::FutureExt;
    use std::pin::pin;

    #[tokio::test]
    async fn a_hold_waits_only_for_another_of_its_group() {
        let locks = HoldLocks::default();
        let database = group("db");
        let first = locks.lock(&database).await;
        assert!(locks.lock(&group("web")).now_or_never().is_some());
        let mut second = pin!(locks.lock(&database));
        assert!((&mut second).now_or_never().is_none());
        drop(first);
        assert!(second.now_or_never().is_some());
    }
}
