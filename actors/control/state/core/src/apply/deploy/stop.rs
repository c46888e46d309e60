//! The `stop` and `start` commands. They mark services, and the scheduler acts on the marks.
//!
//! A stopped replica has no instance, so its data needs checks of its own.

use super::restart::{check_service, request_replacement, resume, slots};
use crate::State;
use crate::apply::Tx;
use crate::apply::jobs::runs;
use jaco_model::command::Reply;
use jaco_model::entity::{AuditType, Deployment, Desired, Instance, Node, Slot, Volume};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(in crate::apply) fn stop(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    named: &BTreeSet<ServiceName>,
) -> Result<Reply, Fault> {
    let (deployment, spec) = validate(tx, name, named)?;
    let meant = spec.services.keys().filter(|service| named.is_empty() || named.contains(*service));
    let services: BTreeSet<_> =
        meant.filter(|service| !deployment.stopped.contains(*service)).cloned().collect();
    store(tx, &deployment, &deployment.stopped | &services, AuditType::Stop);
    runs::cancel_stopped(tx, name, named);
    Ok(Reply::Switched { services })
}

pub(in crate::apply) fn start(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    named: &BTreeSet<ServiceName>,
) -> Result<Reply, Fault> {
    let (_, spec) = validate(tx, name, named)?;
    let needed: BTreeSet<_> =
        named.iter().flat_map(|service| spec.prerequisites_of(service)).collect();
    let is_meant = |service: &ServiceName| {
        named.is_empty() || named.contains(service) || needed.contains(service)
    };
    Ok(Reply::Switched { services: start_services(tx, name, is_meant) })
}

/// Starts the stopped services that `is_meant` accepts, and returns them.
pub(in crate::apply) fn start_services(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    is_meant: impl Fn(&ServiceName) -> bool,
) -> BTreeSet<ServiceName> {
    let Some(deployment) = tx.state.deployments.get(name).cloned() else { return BTreeSet::new() };
    let (started, stopped): (BTreeSet<_>, _) =
        deployment.stopped.iter().cloned().partition(is_meant);
    crate::apply::data::groups::on_start(tx, name, |service| started.contains(service));
    store(tx, &deployment, stopped, AuditType::Start);
    for service in &started {
        resume(tx, &(name.clone(), service.clone()));
        for replica in slots(tx, name, service) {
            // A requested instance waits for `depends_on`; an automatic replacement would not.
            if tx.state.instances_of(&replica.id).all(|instance| instance.desired == Desired::Stop)
            {
                request_replacement(tx, &replica);
            }
        }
    }
    started
}

/// Rejects the removal of a volume that a stopped replica mounts.
pub(in crate::apply) fn check_unused(state: &State, volume: &Volume) -> Result<(), Fault> {
    let Some(user) = state.stopped_users(volume).next() else { return Ok(()) };
    let message = format!("{} is stopped, and uses volume \"{}\"", user.id.replica, volume.name);
    Err(Fault::new(ErrorCode::InUse, message)
        .with("kind", "volume")
        .with_name(&volume.name)
        .with_user(&user.id.replica)
        .with("hint", format!("`jaco scale {}/{}=0` releases it", user.deployment, user.service)))
}

/// Rejects the removal of a node that has the data of a stopped replica.
pub(in crate::apply) fn check_no_data_on(state: &State, node: &Node) -> Result<(), Fault> {
    let has_unnamed_data = |last: &&Instance| {
        state.current_specs_of(last).is_some_and(|(_, service)| service.data_directory().is_some())
            || state.has_anonymous_database(&last.deployment, &last.service)
    };
    let volumes = state.volumes.values().filter(|volume| volume.node == node.id);
    let pinned: BTreeSet<&str> = volumes
        .flat_map(|volume| state.stopped_users(volume))
        .chain(state.stopped_on(&node.id).filter(has_unnamed_data))
        .filter(|last| matches!(last.slot, Slot::Index(_)))
        .map(|last| last.id.replica.as_str())
        .collect();
    if pinned.is_empty() {
        return Ok(());
    }
    let list = Vec::from_iter(pinned).join(", ");
    let message = format!("{} has the data of stopped replicas: {list}", node.name);
    let fault = Fault::new(ErrorCode::InUse, message).about_node();
    Err(fault.with_name(&node.name).with_user(list))
}

fn validate(
    tx: &Tx<'_>,
    name: &DeploymentName,
    named: &BTreeSet<ServiceName>,
) -> Result<(Arc<Deployment>, Arc<DeploymentSpec>), Fault> {
    let deployment = tx.live_deployment(name)?;
    named.iter().try_for_each(|service| check_service(tx, name, service))?;
    let record = tx.state.current(name).ok_or_else(|| tx.unknown_deployment(name))?;
    Ok((deployment, record.spec.clone()))
}

/// Stores the set of stopped services if it has changed, and audits the difference.
fn store(tx: &mut Tx<'_>, old: &Deployment, stopped: BTreeSet<ServiceName>, kind: AuditType) {
    let changed = old.stopped.symmetric_difference(&stopped).map(ServiceName::as_str);
    let changed = changed.collect::<Vec<_>>().join(", ");
    if changed.is_empty() {
        return;
    }
    tx.state.put(Deployment { stopped, updated_at: tx.now, ..old.clone() });
    runs::sync_schedules(tx, &old.name);
    tx.mark_changed(&old.name);
    tx.audit(kind, &[("deployment", old.name.to_string()), ("services", changed)]);
}
