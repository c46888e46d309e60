//! Named volumes: their nodes, the slots that own their data, and their removal.

use super::{copies, data_constraints, directories, retired_services};
use crate::apply::cluster::node::invalid;
use crate::apply::deploy::retirement;
use crate::apply::{Tx, replay};
use crate::{State, host_of};
use jaco_model::command::{Reply, VolumeReport};
use jaco_model::entity::{AuditType, Deployment, Instance, Slot, Volume};
use jaco_model::spec::{DeploymentSpec, PlacementPolicy, PortMode, ServiceSpec, VolumeSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, level};
use std::sync::Arc;

pub(in crate::apply) fn report_volume(
    tx: &mut Tx<'_>,
    node: &NodeId,
    report: &VolumeReport,
) -> Result<(), Fault> {
    let key = (report.name.clone(), node.clone());
    let Some(existing) = tx.state.volumes.get(&key) else {
        // A node that was down during a restore may still report the volume that it has replaced.
        let is_stale = copies::is_replaced(tx.state, &report.name, node)
            && mounting_slot(tx.state, node, report).is_none();
        if report.present && !is_stale {
            let mut created = Volume {
                name: report.name.clone(),
                node: node.clone(),
                deployment: report.deployment.clone(),
                key: report.key.clone(),
                driver: report.driver.clone(),
                created_at: tx.now,
                removing: false,
                slot: mounting_slot(tx.state, node, report),
                adopted: false,
            };
            created.slot = created.slot.take().or(super::written_file::writer(tx.state, &created));
            disown_others(tx, &created);
            tx.state.put(created);
            tx.mark_changed(&report.deployment);
            // The report may arrive after `delete --volumes`.
            release_volumes(tx, &report.deployment);
        }
        return Ok(());
    };
    if existing.deployment == report.deployment && existing.key == report.key {
        // A restore may have taken the name since the node began to remove the earlier volume.
        if !report.present && tx.state.primary_copy(&report.name, node).is_none() {
            tx.state.take::<Volume>(&key);
            tx.mark_changed(&report.deployment);
        }
        return Ok(());
    }
    take_over(tx, existing.as_ref().clone(), report)
}

/// Records the existing volumes that a deployment adopts, so that its replicas are placed with the
/// data.
pub(in crate::apply) fn adopt(tx: &mut Tx<'_>, spec: &DeploymentSpec) {
    for (key, volume) in &spec.volumes {
        let current = tx.state.current(&spec.name).and_then(|record| record.spec.volumes.get(key));
        if current.is_some_and(|current| current.name == volume.name) {
            continue;
        }
        for (name, node) in volume.adopted() {
            let report = VolumeReport {
                name,
                deployment: spec.name.clone(),
                key: key.clone(),
                driver: volume.driver.clone(),
                present: true,
            };
            if tx.state.nodes.contains_key(node)
                && let Err(fault) = report_volume(tx, node, &report)
            {
                tx.emit_dropped(fault);
            }
        }
    }
}

/// Copies the adoption of a deployment's volumes to their records, which outlive the revisions.
pub(in crate::apply) fn mark_adopted(tx: &mut Tx<'_>, name: &DeploymentName) {
    if tx.state.predates(replay::LOST_DATA) {
        return;
    }
    for volume in tx.state.volumes.clone().values().filter(|volume| volume.deployment == *name) {
        if tx.state.is_adopted(volume) {
            tx.state.put(Volume { adopted: true, ..volume.as_ref().clone() });
        }
    }
}

/// Transfers an explicitly named volume from a deleted deployment to the reported one.
fn take_over(tx: &mut Tx<'_>, existing: Volume, report: &VolumeReport) -> Result<(), Fault> {
    if !report.present
        || existing.removing
        || tx.state.deployments.contains_key(&existing.deployment)
    {
        let message =
            format!("volume {} belongs to deployment {}", existing.name, existing.deployment);
        let fault = Fault::new(ErrorCode::NameCollision, message);
        return Err(fault.with_name(existing.name).with_owner(existing.deployment));
    }
    let deployment = report.deployment.clone();
    let key = report.key.clone();
    tx.mark_changed(&deployment);
    tx.state.put(Volume { deployment, key, ..existing });
    Ok(())
}

/// Marks the volumes for removal once a deployment deleted with `--volumes` has no instances left.
/// Adopted volumes stay, and without a purge so do those that cannot be set aside.
pub(in crate::apply) fn release_volumes(tx: &mut Tx<'_>, name: &DeploymentName) {
    let Some(deployment) = tx.state.deployments.get(name) else { return };
    if deployment.deleting != Some(true) || tx.state.instances_in(name).next().is_some() {
        return;
    }
    let erases = retirement::erases_at_once(tx.state, deployment);
    copies::release_retired(tx, name);
    let of_deployment = tx.state.volumes.values().filter(|volume| volume.deployment == *name);
    let is_kept = |volume: &Volume| volume.adopted || (!erases && State::cannot_set_aside(volume));
    let volumes: Vec<Arc<Volume>> =
        of_deployment.filter(|volume| !is_kept(volume)).cloned().collect();
    for volume in volumes {
        discard(tx, &volume);
    }
}

/// Marks a volume for removal by its node, or drops only the record if the volume was adopted, is
/// missing or has diverged, or the node was removed.
pub(in crate::apply) fn discard(tx: &mut Tx<'_>, volume: &Volume) {
    copies::on_volume_discard(tx, volume);
    if tx.state.nodes.contains_key(&volume.node)
        && !volume.adopted
        && !tx.state.is_missing(volume)
        && !copies::has_diverged_original(tx.state, volume)
    {
        tx.state.put(Volume { removing: true, ..volume.clone() });
    } else {
        tx.state.take::<Volume>(&(volume.name.clone(), volume.node.clone()));
    }
    tx.mark_changed(&volume.deployment);
}

/// Returns the slot that mounts the reported volume on `node`.
fn mounting_slot(state: &State, node: &NodeId, report: &VolumeReport) -> Option<Slot> {
    if state.predates(replay::INDEX_REUSE) {
        return None;
    }
    let here = state.instances_on(node).filter(|i| i.deployment == report.deployment);
    let users =
        here.filter(|instance| mounts(state, instance).any(|(name, _)| name == report.name));
    users.last().map(|instance| instance.slot.clone())
}

/// Returns the engine name and spec of each named volume of an instance.
fn mounts<'a>(
    state: &'a State,
    instance: &'a Instance,
) -> impl Iterator<Item = (String, &'a VolumeSpec)> {
    let record = state.revision(&instance.deployment, instance.revision);
    let spec = state.spec_of(instance);
    record.zip(spec).into_iter().flat_map(|(record, spec)| {
        let volumes = volumes_of(&record.spec, spec);
        volumes.map(|(_, volume)| (volume.name_for(&instance.slot), volume))
    })
}

/// Returns the key and spec of each declared volume that a service mounts.
fn volumes_of<'a>(
    spec: &'a DeploymentSpec,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = (&'a str, &'a VolumeSpec)> {
    service.mounted_volumes().filter_map(|key| Some((key, spec.volumes.get(key)?)))
}

/// Makes the instance's slot the owner of its volumes on that node.
pub(in crate::apply) fn assign_owner(tx: &mut Tx<'_>, instance: &Instance) {
    if tx.state.predates(replay::INDEX_REUSE) {
        return;
    }
    let names: Vec<String> = mounts(tx.state, instance).map(|(name, _)| name).collect();
    for name in names {
        let existing = tx.state.volumes.get(&(name, instance.node.clone())).cloned();
        if let Some(existing) =
            existing.filter(|existing| existing.deployment == instance.deployment)
        {
            let existing =
                Volume { slot: Some(instance.slot.clone()), ..existing.as_ref().clone() };
            disown_others(tx, &existing);
            tx.state.put(existing);
        }
    }
}

/// Clears the owner of the slot's volumes of the same name on other nodes. A slot owns at most one.
pub(in crate::apply) fn disown_others(tx: &mut Tx<'_>, existing: &Volume) {
    if existing.slot.is_none() {
        return;
    }
    let is_older =
        |other: &&Arc<Volume>| other.node != existing.node && other.slot == existing.slot;
    let others: Vec<Arc<Volume>> =
        tx.state.volumes_named(&existing.name).filter(is_older).cloned().collect();
    for other in others {
        tx.state.put(Volume { slot: None, ..other.as_ref().clone() });
    }
}

/// Drops the volumes of a removed node that it was about to delete. Without the records of the
/// others, a service would silently start on an empty volume elsewhere.
pub(in crate::apply) fn remove_node(tx: &mut Tx<'_>, node: &NodeId) {
    for (key, volume) in &tx.state.volumes.clone() {
        if volume.node == *node && (volume.removing || replay::forgets_with_node(tx.state, volume))
        {
            tx.state.take::<Volume>(key);
        }
    }
}

pub(in crate::apply) fn remove(
    tx: &mut Tx<'_>,
    name: &str,
    node: Option<&NodeId>,
) -> Result<Reply, Fault> {
    if tx.state.feature_level() >= level::DELETED_DEPLOYMENTS
        && node.is_some_and(|node| retired_services::give_up(tx, name, node))
    {
        tx.audit(AuditType::VolumeRemove, &[("volume", name.to_owned())]);
        return Ok(Reply::Done);
    }
    let existing = tx.state.volumes_named(name);
    let existing = existing.filter(|volume| node.is_none_or(|node| volume.node == *node));
    let existing: Vec<Arc<Volume>> = existing.cloned().collect();
    if existing.iter().any(|volume| tx.state.nodes.contains_key(&volume.node)) {
        copies::check_not_restoring(tx.state, name)?;
    }
    let is_path = node.is_some_and(|node| !directories::give_up(tx, name, node).is_empty());
    if existing.is_empty() && !is_path {
        let fault = Fault::new(ErrorCode::NotFound, format!("there is no volume \"{name}\""));
        return Err(fault.with("kind", "volume").with_name(name));
    }
    if existing.len() > 1 {
        let name_of = |volume: &Arc<Volume>| host_of(tx.state, &volume.node);
        let hosts = existing.iter().map(name_of).collect::<Vec<_>>().join(", ");
        let message = format!("volume \"{name}\" is on {hosts}; say which one is meant");
        return Err(invalid(message, "node", "required").with("hosts", hosts));
    }
    for volume in existing.iter().filter(|volume| !tx.state.is_missing(volume)) {
        let mut here = tx.state.instances_on(&volume.node);
        let user = here.find(|instance| mounts(tx.state, instance).any(|(used, _)| used == name));
        if let Some(user) = user.map(AsRef::as_ref).or(tx.state.users_of_file(volume).next()) {
            let message = format!("{} uses volume \"{name}\"", user.id.replica);
            let fault = Fault::new(ErrorCode::InUse, message).with("kind", "volume");
            return Err(fault.with_name(name).with_user(&user.id.replica));
        }
        crate::apply::deploy::stop::check_unused(tx.state, volume)?;
    }
    for volume in existing {
        discard(tx, &volume);
    }
    if is_path && let Some(node) = node {
        data_constraints::release(tx, name, node, None);
        copies::forget(tx, name, node);
    }
    tx.audit(AuditType::VolumeRemove, &[("volume", name.to_owned())]);
    Ok(Reply::Done)
}

/// Rejects scaling a service beyond one replica while its data is in a single local volume, until
/// the manifest states whether replicas share it. Neither default is safe: two databases could
/// write to one directory, or a replica could serve an empty volume.
pub(in crate::apply) fn check_scale_up(
    state: &State,
    spec: &DeploymentSpec,
    deployment: Option<&Deployment>,
) -> Result<(), Fault> {
    for service in spec.services.values() {
        let jaco_model::spec::ServiceMode::Replicated { replicas } = service.mode else { continue };
        let scale = deployment.and_then(|deployment| deployment.scale.get(&service.name));
        let scale = scale.filter(|scale| scale.file == replicas);
        check_service_scale_up(
            state,
            spec,
            service,
            scale.map_or(replicas, |scale| scale.replicas),
        )?;
    }
    Ok(())
}

/// Like [`check_scale_up`], for one service and replica count.
pub(in crate::apply) fn check_service_scale_up(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    replicas: u32,
) -> Result<(), Fault> {
    super::project_members::check_replicas(state, spec, service, replicas)?;
    let key = (spec.name.clone(), service.name.clone());
    let present = state.replicas_of(&key).count();
    let by_node = service.placement.max_per_node == Some(1)
        || matches!(service.placement.policy, PlacementPolicy::Hosts | PlacementPolicy::Global)
        || service.ports.iter().any(|port| port.mode == PortMode::Host);
    let fitting = crate::eligible_nodes(state, &service.placement).take(2).count();
    let is_unambiguous =
        by_node || fitting < 2 || present > 1 || replicas as usize <= present.max(1);
    if is_unambiguous || state.predates(replay::INDEX_REUSE) {
        return Ok(());
    }
    for (key, volume) in volumes_of(spec, service) {
        let mut records = state.volumes_named(&volume.name);
        let (Some(only), None) = (records.next(), records.next()) else { continue };
        let is_unspecified =
            volume.is_node_local() && !volume.external && !volume.shared && !volume.per_replica;
        if is_unspecified {
            let host = host_of(state, &only.node);
            let name = &service.name;
            let message = format!(
                "the data of \"{name}\" is in the volume \"{key}\" on {host}: say what more replicas do with it"
            );
            let hint = format!(
                "volumes.{key}.x-jaco.shared: true lets all use it there; \
                 deploy.placement.max_replicas_per_node: 1 gives each other node an empty one of its own"
            );
            let field = format!("volumes.{key}.x-jaco.shared");
            let fault = invalid(message, &field, "required").with_service(name.as_str());
            return Err(fault.with("hint", hint));
        }
    }
    Ok(())
}
