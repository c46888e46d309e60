//! The hooks of a backup, and the replica in which commands run.
//!
//! An `after` hook is written down before anything else runs, so that it also follows a crash.

use crate::capture::start_command;
use crate::volumes::Volumes;
use jaco_model::entity::{Desired, GroupKey, Instance, InstanceState};
use jaco_model::spec::BackupSpec;
use jaco_model::{ErrorCode, Fault, ServiceName};
use jaco_state::DataGroup;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The limit of an `after` hook, which also runs once the backup's own time is over.
const AFTER_TIMEOUT: Duration = Duration::from_mins(10);
/// The wait for a container that was paused or stopped to run again.
const RESUME_TIMEOUT: Duration = Duration::from_mins(1);

/// The content of a note: a group, or a member of a project's group, and its `after` hook.
type Owed = (GroupKey, Vec<String>);

/// Runs the `before` hooks, each before those of the services that it depends on: an application
/// needs its database to enter a maintenance mode.
pub(super) async fn before_all(volumes: &Volumes, group: &DataGroup) -> Result<(), Fault> {
    let mut owners = in_start_order(volumes, group);
    owners.reverse();
    for (key, spec) in owners {
        before(volumes, &key, spec).await.map_err(|fault| of_member(group, &key.service, fault))?;
    }
    Ok(())
}

/// Runs all `after` hooks that are owed, in the opposite order, and returns the first error.
pub(super) async fn after_all(volumes: &Volumes, group: &DataGroup) -> Result<(), Fault> {
    let mut failure: Option<Fault> = None;
    for (key, _) in in_start_order(volumes, group) {
        let Err(fault) = after(volumes, &key).await else { continue };
        let fault = of_member(group, &key.service, fault);
        match &mut failure {
            Some(first) => first.message = format!("{}; {}", first.message, fault.message),
            None => failure = Some(fault),
        }
    }
    failure.map_or(Ok(()), Err)
}

/// Runs the `after` hook of each service that also has a `before`, whether this node owes it or not.
pub(super) async fn run_after_hooks(volumes: &Volumes, group: &DataGroup) -> Result<(), Fault> {
    for (key, spec) in in_start_order(volumes, group) {
        if spec.before.is_some() {
            note_as_owed(volumes, &key, spec).await?;
        }
    }
    after_all(volumes, group).await
}

async fn note_as_owed(volumes: &Volumes, key: &GroupKey, spec: &BackupSpec) -> Result<(), Fault> {
    let Some(command) = &spec.after else { return Ok(()) };
    let note = serde_json::to_vec(&(key, command)).expect("a hook is only text");
    volumes.owed_hooks.write(&key.to_string(), note).await
}

fn in_start_order<'a>(volumes: &Volumes, group: &'a DataGroup) -> Vec<(GroupKey, &'a BackupSpec)> {
    let mut commands = group.backup_commands();
    if let Some(revision) = volumes.state().current(&group.key.deployment) {
        commands.sort_by_key(|(service, _)| revision.spec.prerequisites_of(service).len());
    }
    commands.into_iter().map(|(service, spec)| (group.key.with_service(service), spec)).collect()
}

/// Names the service of a failed command, if the name of the group does not.
pub(super) fn of_member(group: &DataGroup, service: &ServiceName, fault: Fault) -> Fault {
    if !group.key.is_project() {
        return fault;
    }
    Fault { message: format!("in {service}, {}", fault.message), ..fault }
}

/// Returns the group that has the service of a hook now. An apply may change it between two hooks.
fn present_group(volumes: &Volumes, key: &GroupKey) -> GroupKey {
    let groups = volumes.state().groups_of(&key.deployment);
    let is_own =
        |group: &DataGroup| group.services.contains(&key.service) && group.key.covers(&key.slot);
    groups.into_iter().find(is_own).map_or_else(|| key.clone(), |group| group.key)
}

fn replica_of_hook(volumes: &Volumes, key: &GroupKey) -> Option<Instance> {
    replica(volumes, &present_group(volumes, key), &key.service)
}

/// Runs the `before` hook. From then on the `after` hook is owed. A stopped service runs neither.
async fn before(volumes: &Volumes, key: &GroupKey, spec: &BackupSpec) -> Result<(), Fault> {
    let Some(instance) = replica_of_hook(volumes, key) else { return Ok(()) };
    note_as_owed(volumes, key, spec).await?;
    let Some(command) = &spec.before else { return Ok(()) };
    run(volumes, key, &instance, command).await.map_err(|cause| failed("before", cause))
}

/// Runs the group's `after` hook if it is owed. One that has failed is not owed any more.
async fn after(volumes: &Volumes, key: &GroupKey) -> Result<(), Fault> {
    let Some((_, command)) = volumes.owed_hooks.read::<Owed>(&key.to_string()).await? else {
        return Ok(());
    };
    let ran = run_after_resume(volumes, key, &command).await;
    let removed = volumes.owed_hooks.remove(&key.to_string()).await;
    ran.map_err(|cause| failed("after", cause))?;
    removed
}

async fn run_after_resume(
    volumes: &Volumes,
    key: &GroupKey,
    command: &[String],
) -> Result<(), Fault> {
    // After a timeout, the error of the hook tells that the container does not run.
    let _ = timeout(RESUME_TIMEOUT, until_running(volumes, key)).await;
    let Some(instance) = replica_of_hook(volumes, key) else { return Ok(()) };
    match timeout(AFTER_TIMEOUT, run(volumes, key, &instance, command)).await {
        Ok(ran) => ran,
        Err(_) => Err(Fault::new(ErrorCode::HookFailed, "it has not ended within 10 minutes")),
    }
}

/// Runs the `after` hooks that an earlier daemon has not run.
pub(crate) async fn pay_owed_hooks(volumes: &Volumes) {
    let mut owed = volumes.owed_hooks.list::<Owed>().await;
    if let Some(fault) = &owed.failure {
        tracing::warn!(%fault, "cannot read the hook of an interrupted backup");
    }
    let state = volumes.state();
    owed.readable.sort_by_key(|(key, _)| {
        let revision = state.current(&key.deployment);
        revision.map(|revision| revision.spec.prerequisites_of(&key.service).len())
    });
    for (group, _) in owed.readable {
        if let Err(fault) = after(volumes, &group).await {
            tracing::warn!(%group, %fault, "the hook of an interrupted backup has failed");
        }
    }
}

/// Returns the instance of a service that should run on the group's data on this node.
pub(crate) fn replica(
    volumes: &Volumes,
    key: &GroupKey,
    service: &ServiceName,
) -> Option<Instance> {
    let state = volumes.state();
    let me = volumes.cluster.me()?;
    let mut instances = state.group_instances(&state.group(key)?);
    instances.retain(|instance| {
        instance.service == *service
            && instance.node == me
            && instance.desired == Desired::Run
            && instance.run.is_none()
            && instance.status.state != InstanceState::Completed
    });
    let rank = |instance: &&Instance| {
        (instance.status.state.has_process(), instance.slot == key.slot, instance.id.generation)
    };
    instances.into_iter().max_by_key(rank).cloned()
}

async fn until_running(volumes: &Volumes, key: &GroupKey) {
    while let Some(instance) = replica_of_hook(volumes, key) {
        if is_running(volumes, &instance).await {
            return;
        }
        sleep(Duration::from_millis(200)).await;
    }
}

/// Returns false also if the engine does not answer.
async fn is_running(volumes: &Volumes, instance: &Instance) -> bool {
    let Ok(engine) = volumes.engine().await else { return false };
    let status = engine.container_state(&instance.id.to_string()).await;
    status.is_ok_and(|status| status.as_deref() == Some("running"))
}

async fn run(
    volumes: &Volumes,
    key: &GroupKey,
    instance: &Instance,
    command: &[String],
) -> Result<(), Fault> {
    let group = present_group(volumes, key);
    let mut output = start_command(volumes, &group, instance, command, None).await?;
    while output.next().await?.is_some() {}
    Ok(())
}

fn failed(hook: &str, cause: Fault) -> Fault {
    let message = format!("`backup.{hook}` has failed: {}", cause.message);
    Fault { code: ErrorCode::HookFailed, message, ..cause }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    #[tokio::test]
    async fn a_hook_with_a_damaged_note_fails_and_stays_owed() {
        let directory = tempfile::tempdir().unwrap();
        let volumes = samples::volumes(directory.path());
        let key = samples::group("db");
        after(&volumes, &key).await.unwrap();

        samples::damage(&volumes.owed_hooks, &key.to_string()).await;
        after(&volumes, &key).await.unwrap_err();
        assert_eq!(volumes.owed_hooks.has(&key.to_string()).await, Ok(true));
    }
}
