//! Judges the start of services on restored or moved data, which no rollout watches.

use jaco_model::entity::{DataOperation, DataPhase, DataWork, Desired, Instance, Rollout};
use jaco_model::{DeploymentName, ErrorCode, Fault, Millis, ServiceName};
use jaco_state::{Assessment, DataGroup, State, Verdict, assess, assess_instance};

/// The time after a restore in which a failure counts as its consequence.
const WATCHED_FOR: Millis = Millis::secs(600);

/// With this many restarts the next exit is the third, at which a rollout also gives up.
const RESTARTS_MAX: u32 = 2;

/// Returns a replica that keeps failing on data which was just restored or moved for `service`, or
/// for any, with the latest such operation.
pub(crate) fn failing_replica<'a>(
    state: &'a State,
    name: &DeploymentName,
    service: Option<&ServiceName>,
) -> Option<(Assessment<'a>, &'a DataOperation)> {
    recent_switches(state, name, service)
        .find_map(|(group, operation)| Some((failing_in(state, &group, operation)?, operation)))
}

/// Returns true if a recent switch has replaced the container whose failure has paused a rollout, and
/// has left no replica to update. That rollout completes once the new containers are ready.
pub(crate) fn is_paused_by_replaced(state: &State, rollout: &Rollout) -> bool {
    let Rollout { deployment, service, .. } = rollout;
    // The switch itself resumes the rollout of a job that it repeats.
    if state.job(deployment, service).is_some() {
        return false;
    }
    let blamed = rollout.reason.as_ref().and_then(Fault::instance);
    let keeps_pause = |assessed: Assessment<'_>| {
        assessed.instance.is_some_and(|instance| {
            let is_blamed = blamed.is_some_and(|id| id == instance.id.to_string());
            instance.desired == Desired::Run && (is_blamed || !assessed.is_up_to_date)
        })
    };
    let mut switches = recent_switches(state, deployment, Some(service));
    let key = (deployment.clone(), service.clone());
    switches.any(|(_, operation)| operation.changed_at >= rollout.started_at)
        && !state.replicas_of(&key).map(|replica| assess(state, replica)).any(keeps_pause)
}

/// Returns the operations that have just replaced data of `service`, or of any, the latest first.
fn recent_switches<'a>(
    state: &'a State,
    name: &DeploymentName,
    service: Option<&ServiceName>,
) -> impl Iterator<Item = (DataGroup, &'a DataOperation)> {
    let is_recent = move |operation: &&DataOperation| {
        (&operation.group.deployment, operation.phase) == (name, DataPhase::Succeeded)
            && operation.replaces_data()
            && state.cluster_time().0 <= operation.changed_at.0.saturating_add(WATCHED_FOR.0)
    };
    let recent = state.data_operations.values().rev().map(AsRef::as_ref).filter(is_recent);
    recent.filter_map(move |operation| {
        let group = state.group_affected_by(operation)?;
        if service.is_some_and(|name| !group.services.contains(name)) {
            return None;
        }
        Some((group, operation))
    })
}

/// Returns the advice for a service whose restored or promoted data is from before its upgrade.
pub(crate) fn rollback_after_restore(
    state: &State,
    operation: &DataOperation,
    service: &ServiceName,
) -> Option<String> {
    let name = &operation.group.deployment;
    let number = match &operation.work {
        DataWork::Restore(restore) => {
            let contents = &restore.backup.contents;
            let image = contents.members.get(service).map_or(&contents.image, |own| &own.image);
            state.revision_before_upgrade(name, service, image)?.0
        }
        DataWork::Promote(promotion) if promotion.revision.is_none() => {
            let changed_in = state.deployments.get(name)?.data_changed_in?;
            if state.revision(name, changed_in)?.applied_at < promotion.data_as_of {
                return None;
            }
            changed_in.0.saturating_sub(1)
        }
        _ => return None,
    };
    Some(format!(
        "this data is from before its change of major version; run `jaco rollback {name} --to {number}`"
    ))
}

fn failing_in<'a>(
    state: &'a State,
    group: &DataGroup,
    operation: &DataOperation,
) -> Option<Assessment<'a>> {
    // The containers of a later apply are judged by its rollout, which may end in a rollback.
    let is_of_operation = |instance: &Instance| {
        let record = state.revision(&instance.deployment, instance.revision);
        record.is_none_or(|record| record.applied_at <= operation.changed_at)
    };
    let instances = state.group_instances(group).into_iter();
    let replicas = instances.filter_map(|instance| state.replicas.get(&instance.id.replica));
    let is_failing = |assessed: &Assessment<'_>| {
        assessed.is_up_to_date
            && assessed
                .instance
                .is_some_and(|instance| is_of_operation(instance) && keeps_failing(state, instance))
    };
    replicas.map(|replica| assess(state, replica)).find(is_failing)
}

fn keeps_failing(state: &State, instance: &Instance) -> bool {
    let status = &instance.status;
    let has_failed =
        assess_instance(state, instance).1.obstacle().is_some_and(|fault| match fault.code {
            ErrorCode::ContainerExited => status.restarts >= RESTARTS_MAX,
            ErrorCode::Unhealthy => status.restarts > 0,
            code => code == ErrorCode::StartTimeout,
        });
    // Many programs exit until their database is ready.
    let was_awaited = |other: &Instance| match assess_instance(state, other).1 {
        Verdict::Progressing(None) => true,
        Verdict::Serving => other.status.since > status.started_at.unwrap_or(status.since),
        _ => false,
    };
    let others = state.instances_in(&instance.deployment);
    let mut others =
        others.filter(|other| other.service != instance.service && other.run.is_none());
    has_failed && !others.any(|other| was_awaited(other))
}
