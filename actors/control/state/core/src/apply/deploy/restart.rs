//! The `restart` command: replaces instances, or restarts their containers in place.

use super::scale::unknown_service;
use super::stop;
use crate::apply::{Tx, jobs, replay};
use crate::{ServiceKey, State, is_up_to_date, stopped_fault};
use jaco_model::command::{Reply, RestartTarget};
use jaco_model::entity::{
    AuditType, Desired, Instance, InstanceState, Replica, Rollout, RolloutState, Slot,
};
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, ReplicaId, ServiceName, WallMs, level};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(in crate::apply) fn restart(
    tx: &mut Tx<'_>,
    target: &RestartTarget,
    in_place: bool,
) -> Result<Reply, Fault> {
    let replicas = matching_slots(tx, target)?;
    start_stopped(tx, target)?;
    let mut instances = Vec::new();
    for replica in &replicas {
        jobs::end_waiver(tx, &replica.deployment, &replica.service);
        let running = tx.state.instances_of(&replica.id).filter(|i| i.desired == Desired::Run);
        let running: Vec<_> = running.cloned().collect();
        instances.extend(running.iter().map(|instance| instance.id.clone()));
        // A job runs again in a new container, after a run that is still going on.
        if in_place && tx.state.job(&replica.deployment, &replica.service).is_none() {
            for instance in running {
                let state = instance.status.state;
                let mut instance = instance.as_ref().clone();
                instance.in_place = instance.in_place.saturating_add(1);
                tx.put_instance(instance, Some(state));
            }
            continue;
        }
        request_replacement(tx, replica);
        resume(tx, &(replica.deployment.clone(), replica.service.clone()));
    }
    if !replicas.is_empty() {
        let mut facts = facts(target);
        facts.push(("in_place", in_place.to_string()));
        tx.audit(AuditType::Restart, &facts);
    }
    Ok(Reply::Restarted { instances })
}

/// Starts the stopped services of the target, as `docker compose restart` does. One replica cannot
/// be started alone.
fn start_stopped(tx: &mut Tx<'_>, target: &RestartTarget) -> Result<(), Fault> {
    match target {
        RestartTarget::Deployment { deployment } => {
            _ = stop::start_services(tx, deployment, |_| true)
        }
        RestartTarget::Service { deployment, service } => {
            if tx.state.is_stopped(deployment, service) {
                stop::start(tx, deployment, &[service.clone()].into())?;
            }
        }
        RestartTarget::Replica { replica } => {
            if let Some(replica) = tx.state.replicas.get(replica)
                && tx.state.is_stopped(&replica.deployment, &replica.service)
            {
                return Err(stopped_fault(&replica.deployment, Some(&replica.service)));
            }
        }
    }
    Ok(())
}

/// Resumes the paused rollouts of a deployment, because the cause may have been fixed. Failed
/// instances are replaced, so that their old failures do not count against the new attempt.
pub(in crate::apply) fn retry(tx: &mut Tx<'_>, deployment: &DeploymentName) {
    for service in tx.state.services_with_replicas(deployment) {
        let Some(began) = resume(tx, &(deployment.clone(), service.clone())) else { continue };
        for replica in slots(tx, deployment, &service) {
            let has_failed = tx.state.instances_of(&replica.id).any(|instance| {
                let status = &instance.status;
                let has_crashed = instance.created_at >= began && status.restarts > 0;
                let has_recovered = tx.state.is_running_job(instance)
                    || (status.state == InstanceState::Completed
                        && tx.state.job_of(instance).is_some());
                instance.desired == Desired::Run
                    && (status.fault.is_some() || has_crashed)
                    && !has_recovered
            });
            if has_failed {
                request_replacement(tx, &replica);
            }
        }
    }
}

/// Replaces the instances that a rollback to `restored` would keep, although they have timed out
/// under another `start_limit`. A node takes the limit from the instance's own revision, so it would
/// go on enforcing the one that was rolled back.
pub(in crate::apply) fn replace_timed_out(tx: &mut Tx<'_>, restored: &DeploymentSpec) {
    if tx.state.feature_level() < level::RESTORED_START_LIMITS {
        return;
    }
    for service in restored.services.values() {
        for replica in slots(tx, &restored.name, &service.name) {
            let needs_replacement = tx.state.instances_of(&replica.id).any(|instance| {
                instance.desired == Desired::Run
                    && is_up_to_date(tx.state, &replica, instance)
                    && has_missed_other_limit(tx.state, instance, service)
            });
            if needs_replacement {
                request_replacement(tx, &replica);
            }
        }
    }
}

fn has_missed_other_limit(state: &State, instance: &Instance, restored: &ServiceSpec) -> bool {
    let fault = instance.status.fault.as_ref();
    let record = state.revision(&instance.deployment, instance.revision);
    let own = record.and_then(|record| instance.spec_in(&record.spec));
    fault.is_some_and(|fault| fault.code == ErrorCode::StartTimeout)
        && own.is_some_and(|own| own.start_limit != restored.start_limit)
}

/// Resumes the service's rollout if it is paused, and returns its previous start time.
pub(in crate::apply) fn resume(tx: &mut Tx<'_>, service: &ServiceKey) -> Option<WallMs> {
    if tx.state.predates(replay::RETRIES) {
        return None;
    }
    let rollout = tx.state.rollouts.get(service);
    let paused = rollout.filter(|rollout| rollout.state == RolloutState::Paused)?.clone();
    let state = RolloutState::InProgress;
    tx.state.put(Rollout {
        state,
        failures: 0,
        started_at: tx.now,
        reason: None,
        ..paused.as_ref().clone()
    });
    tx.mark_changed(&service.0);
    tx.audit(
        AuditType::RolloutResumed,
        &[("deployment", service.0.to_string()), ("service", service.1.to_string())],
    );
    Some(paused.started_at)
}

/// Requests the replacement of the instances on `node`. The scheduler places them elsewhere.
/// Jobs are left to the scheduler, because a request would repeat one that starts meanwhile.
pub(in crate::apply) fn replace_on(tx: &mut Tx<'_>, node: &NodeId) {
    let running = tx.state.instances_on(node).filter(|i| i.desired == Desired::Run);
    let running = running.filter(|instance| {
        !tx.state.outlives_node(instance) && tx.state.job_of(instance).is_none()
    });
    let replicas: BTreeSet<(ReplicaId, u64)> =
        running.map(|i| (i.id.replica.clone(), i.restart_nonce)).collect();
    for (id, nonce) in replicas {
        let replica = tx.state.replicas.get(&id).cloned();
        // Skip instances whose replacement was already requested.
        let Some(replica) = replica.filter(|of| of.restart_nonce == nonce) else { continue };
        // A replica of a global service cannot move; it ends with its node.
        if matches!(replica.slot, Slot::Index(_)) {
            request_replacement(tx, &replica);
        }
    }
}

/// Increments the restart nonce, which makes the slot's instances outdated.
pub(in crate::apply) fn request_replacement(tx: &mut Tx<'_>, replica: &Replica) {
    let restart_nonce = replica.restart_nonce.saturating_add(1);
    tx.mark_changed(&replica.deployment);
    tx.state.put(Replica { restart_nonce, ..replica.clone() });
}

fn facts(target: &RestartTarget) -> Vec<(&'static str, String)> {
    match target {
        RestartTarget::Deployment { deployment } => vec![("deployment", deployment.to_string())],
        RestartTarget::Service { deployment, service } => {
            vec![("deployment", deployment.to_string()), ("service", service.to_string())]
        }
        RestartTarget::Replica { replica } => vec![("replica", replica.to_string())],
    }
}

/// Returns the slots of a target, excluding services that are being removed. A job that a rollback
/// has waived must be named.
fn matching_slots(tx: &Tx<'_>, target: &RestartTarget) -> Result<Vec<Arc<Replica>>, Fault> {
    match target {
        RestartTarget::Deployment { deployment } => {
            tx.live_deployment(deployment)?;
            let spec = tx.state.current(deployment).map(|record| record.spec.clone());
            let services = spec.iter().flat_map(|spec| spec.services.keys());
            let services = services.filter(|service| !tx.state.is_waived(deployment, service));
            Ok(services.flat_map(|service| slots(tx, deployment, service)).collect())
        }
        RestartTarget::Service { deployment, service } => {
            tx.live_deployment(deployment)?;
            check_service(tx, deployment, service)?;
            Ok(slots(tx, deployment, service))
        }
        RestartTarget::Replica { replica } => {
            let Some(replica) = tx.state.replicas.get(replica) else {
                return Err(unknown_replica(tx, replica));
            };
            tx.live_deployment(&replica.deployment)?;
            check_service(tx, &replica.deployment, &replica.service)?;
            Ok(vec![replica.clone()])
        }
    }
}

pub(in crate::apply) fn slots(
    tx: &Tx<'_>,
    deployment: &DeploymentName,
    service: &ServiceName,
) -> Vec<Arc<Replica>> {
    tx.state.replicas_of(&(deployment.clone(), service.clone())).cloned().collect()
}

pub(in crate::apply) fn check_service(
    tx: &Tx<'_>,
    deployment: &DeploymentName,
    service: &ServiceName,
) -> Result<(), Fault> {
    let spec = tx.state.current(deployment).map(|record| record.spec.as_ref());
    if spec.is_some_and(|spec| spec.services.contains_key(service)) {
        return Ok(());
    }
    Err(unknown_service(spec, service))
}

fn unknown_replica(tx: &Tx<'_>, replica: &ReplicaId) -> Fault {
    let fault = Fault::new(ErrorCode::NotFound, format!("there is no replica \"{replica}\""))
        .with("kind", "replica")
        .with_name(replica.as_str());
    fault.suggesting(replica.as_str(), tx.state.replicas.keys().map(ReplicaId::as_str))
}
