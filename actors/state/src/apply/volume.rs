//! Named volumes: who holds them, whose data they are, and when they go.

use super::Tx;
use super::node::invalid;
use crate::{State, host_of};
use jaco_model::command::{Reply, VolumeReport};
use jaco_model::entity::{Deployment, Desired, Instance, Slot, Volume};
use jaco_model::spec::{DeploymentSpec, PlacementPolicy, PortMode, ServiceSpec, VolumeSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, level};
use std::sync::Arc;

pub(super) fn report_volume(
    tx: &mut Tx<'_>,
    node: &NodeId,
    report: &VolumeReport,
) -> Result<(), Fault> {
    let key = (report.name.clone(), node.clone());
    let Some(held) = tx.state.volumes.get(&key) else {
        if report.present {
            let made = Volume {
                name: report.name.clone(),
                node: node.clone(),
                deployment: report.deployment.clone(),
                key: report.key.clone(),
                driver: report.driver.clone(),
                created_at: tx.now,
                removing: false,
                slot: tenant(tx.state, node, report),
            };
            disown_others(tx, &made);
            tx.state.put(made);
            tx.touch(&report.deployment);
            release_volumes(tx, &report.deployment);
        }
        return Ok(());
    };
    if held.deployment == report.deployment && held.key == report.key {
        if !report.present {
            tx.state.take::<Volume>(&key);
            tx.touch(&report.deployment);
        }
        return Ok(());
    }
    take_over(tx, held.as_ref().clone(), report)
}

/// Records the volumes that a deployment takes over, so that its replicas go where the data is.
pub(super) fn adopt(tx: &mut Tx<'_>, spec: &DeploymentSpec) {
    for (key, volume) in &spec.volumes {
        let current = tx.state.current(&spec.name).and_then(|it| it.spec.volumes.get(key));
        let is_new = current.is_none_or(|current| current.name != volume.name);
        for node in volume.adopted_from.iter().filter(|_| is_new) {
            let (name, driver) = (volume.name.clone(), volume.driver.clone());
            let report = VolumeReport {
                name,
                deployment: spec.name.clone(),
                key: key.clone(),
                driver,
                present: true,
            };
            if tx.state.nodes.contains_key(node)
                && let Err(fault) = report_volume(tx, node, &report)
            {
                tx.drop_part(fault);
            }
        }
    }
}

/// Notes in an instance's revision that its service has anonymous volumes.
pub(super) fn note_anonymous(tx: &mut Tx<'_>, instance: &Instance) {
    let record = tx.state.revision(&instance.deployment, instance.revision);
    if let Some(record) = record.filter(|it| !it.with_anonymous_volumes.contains(&instance.service))
    {
        let mut record = record.as_ref().clone();
        record.with_anonymous_volumes.insert(instance.service.clone());
        tx.state.put(record);
        tx.touch(&instance.deployment);
    }
}

/// A deployment may use the volume of one that is gone, under a name its user chose.
fn take_over(tx: &mut Tx<'_>, held: Volume, report: &VolumeReport) -> Result<(), Fault> {
    if !report.present || held.removing || tx.state.deployments.contains_key(&held.deployment) {
        let message = format!("volume {} belongs to deployment {}", held.name, held.deployment);
        let fault = Fault::new(ErrorCode::NameCollision, message);
        return Err(fault.with("name", held.name).with("owner", held.deployment));
    }
    let (deployment, key) = (report.deployment.clone(), report.key.clone());
    tx.touch(&deployment);
    tx.state.put(Volume { deployment, key, ..held });
    Ok(())
}

/// Marks the volumes of a deployment for removal once nothing can use them any more.
pub(super) fn release_volumes(tx: &mut Tx<'_>, name: &DeploymentName) {
    let wanted = tx.state.deployments.get(name).is_some_and(|d| d.deleting == Some(true));
    if !wanted || has_instances(tx, name) {
        return;
    }
    let of_deployment = tx.state.volumes.values().filter(|volume| volume.deployment == *name);
    let volumes: Vec<Arc<Volume>> = of_deployment.cloned().collect();
    for volume in volumes {
        discard(tx, &volume);
    }
}

fn has_instances(tx: &Tx<'_>, name: &DeploymentName) -> bool {
    let services = tx.state.services_with_replicas(name);
    services.into_iter().any(|service| {
        let key = (name.clone(), service);
        tx.state.instances_of_service(&key).next().is_some()
    })
}

/// Has the node remove a volume. One whose node is no member any more is forgotten.
fn discard(tx: &mut Tx<'_>, volume: &Volume) {
    if tx.state.nodes.contains_key(&volume.node) {
        tx.state.put(Volume { removing: true, ..volume.clone() });
    } else {
        tx.state.take::<Volume>(&(volume.name.clone(), volume.node.clone()));
    }
    tx.touch(&volume.deployment);
}

/// The replica on a node that mounts a volume of its deployment.
fn tenant(state: &State, node: &NodeId, report: &VolumeReport) -> Option<Slot> {
    if state.feature_level() < level::INDEX_REUSE {
        return None;
    }
    let here = state.instances_on(node).filter(|i| i.deployment == report.deployment);
    let users =
        here.filter(|instance| mounts(state, instance).any(|(name, _)| name == report.name));
    users.last().map(|instance| instance.slot.clone())
}

/// The engine's names of the named volumes of an instance, with their specs.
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

/// The declared volumes that a service mounts, with their keys.
fn volumes_of<'a>(
    spec: &'a DeploymentSpec,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = (&'a str, &'a VolumeSpec)> {
    service.mounted_volumes().filter_map(|key| Some((key, spec.volumes.get(key)?)))
}

/// Notes that the volumes of an instance on its node are from now on its replica's.
pub(super) fn settle(tx: &mut Tx<'_>, instance: &Instance) {
    if tx.state.feature_level() < level::INDEX_REUSE {
        return;
    }
    let names: Vec<String> = mounts(tx.state, instance).map(|(name, _)| name).collect();
    for name in names {
        let held = tx.state.volumes.get(&(name, instance.node.clone())).cloned();
        if let Some(held) = held.filter(|held| held.deployment == instance.deployment) {
            let held = Volume { slot: Some(instance.slot.clone()), ..held.as_ref().clone() };
            disown_others(tx, &held);
            tx.state.put(held);
        }
    }
}

/// A replica has one volume of a name: an older one that it left behind is nobody's.
fn disown_others(tx: &mut Tx<'_>, held: &Volume) {
    if held.slot.is_none() {
        return;
    }
    let is_older = |other: &&Arc<Volume>| other.node != held.node && other.slot == held.slot;
    let others: Vec<Arc<Volume>> =
        tx.state.volumes_called(&held.name).filter(is_older).cloned().collect();
    for other in others {
        tx.state.put(Volume { slot: None, ..other.as_ref().clone() });
    }
}

/// Notes whose all volumes are, once that can be written.
pub(super) fn settle_all(tx: &mut Tx<'_>) {
    let wanted = tx.state.instances.values().filter(|i| i.desired == Desired::Run);
    let wanted: Vec<Arc<Instance>> = wanted.cloned().collect();
    for instance in wanted {
        settle(tx, &instance);
    }
}

/// The volumes of a node that is removed. What a deployment names stays known, or its service would
/// start on an empty one elsewhere without a word.
pub(super) fn leave(tx: &mut Tx<'_>, node: &NodeId) {
    let is_named = |volume: &Volume| {
        let record = tx.state.current(&volume.deployment);
        record.is_some_and(|record| record.spec.volumes.contains_key(&volume.key))
    };
    let keeps = tx.state.feature_level() >= level::INDEX_REUSE;
    let gone = tx.state.volumes.values().filter(|volume| volume.node == *node);
    let gone = gone.filter(|volume| volume.removing || !keeps || !is_named(volume));
    let gone: Vec<Arc<Volume>> = gone.cloned().collect();
    forget(tx, &gone);
}

/// Forgets what removed nodes held for a deployment that is gone.
pub(super) fn forget_lost(tx: &mut Tx<'_>, name: &DeploymentName) {
    let is_lost = |volume: &&Arc<Volume>| {
        volume.deployment == *name && !tx.state.nodes.contains_key(&volume.node)
    };
    let lost: Vec<Arc<Volume>> = tx.state.volumes.values().filter(is_lost).cloned().collect();
    forget(tx, &lost);
}

fn forget(tx: &mut Tx<'_>, volumes: &[Arc<Volume>]) {
    for volume in volumes {
        tx.state.take::<Volume>(&(volume.name.clone(), volume.node.clone()));
    }
}

pub(super) fn remove(tx: &mut Tx<'_>, name: &str, node: Option<&NodeId>) -> Result<Reply, Fault> {
    let held = tx.state.volumes_called(name);
    let held = held.filter(|volume| node.is_none_or(|node| volume.node == *node));
    let held: Vec<Arc<Volume>> = held.cloned().collect();
    if held.is_empty() {
        let fault = Fault::new(ErrorCode::NotFound, format!("there is no volume \"{name}\""));
        return Err(fault.with("kind", "volume").with("name", name));
    }
    if held.len() > 1 {
        let name_of = |volume: &Arc<Volume>| host_of(tx.state, &volume.node);
        let hosts = held.iter().map(name_of).collect::<Vec<_>>().join(", ");
        let message = format!("volume \"{name}\" is on {hosts}; say which one is meant");
        return Err(invalid(message, "node", "required").with("hosts", hosts));
    }
    for volume in &held {
        let mut here = tx.state.instances_on(&volume.node);
        let user = here.find(|instance| mounts(tx.state, instance).any(|(used, _)| used == name));
        if let Some(user) = user {
            let message = format!("{} uses volume \"{name}\"", user.id.replica);
            let fault = Fault::new(ErrorCode::InUse, message).with("kind", "volume");
            return Err(fault.with("name", name).with("by", &user.id.replica));
        }
    }
    for volume in held {
        discard(tx, &volume);
    }
    tx.audit("volume_remove", &[("volume", name.to_owned())]);
    Ok(Reply::Done)
}

/// Refuses more replicas of a service whose data is in one volume on one node, until the file says
/// what they shall do with it: nobody wants two databases on one directory, or an empty shop window
/// beside a full one.
pub(super) fn check_growth(
    state: &State,
    spec: &DeploymentSpec,
    deployment: Option<&Deployment>,
) -> Result<(), Fault> {
    for service in spec.services.values() {
        let jaco_model::spec::ServiceMode::Replicated { replicas } = service.mode else { continue };
        let scale = deployment.and_then(|deployment| deployment.scale.get(&service.name));
        let scale = scale.filter(|scale| scale.file == replicas);
        check_copies(state, spec, service, scale.map_or(replicas, |scale| scale.replicas))?;
    }
    Ok(())
}

/// The same for one service and a number.
pub(super) fn check_copies(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    replicas: u32,
) -> Result<(), Fault> {
    let key = (spec.name.clone(), service.name.clone());
    let present = state.replicas_of(&key).count();
    let by_node = service.placement.max_per_node == Some(1)
        || matches!(service.placement.policy, PlacementPolicy::Hosts | PlacementPolicy::Global)
        || service.ports.iter().any(|port| port.mode == PortMode::Host);
    let fitting = crate::eligible_nodes(state, &service.placement).take(2).count();
    let is_clear = by_node || fitting < 2 || present > 1 || replicas as usize <= present.max(1);
    if is_clear || state.feature_level() < level::INDEX_REUSE {
        return Ok(());
    }
    for (key, volume) in volumes_of(spec, service) {
        let mut holders = state.volumes_called(&volume.name);
        let holder = holders.next().filter(|_| holders.next().is_none());
        let open =
            volume.is_node_local() && !volume.external && !volume.shared && !volume.per_replica;
        if let Some(holder) = holder.filter(|_| open) {
            let host = host_of(state, &holder.node);
            let name = &service.name;
            let message = format!(
                "the data of \"{name}\" is in the volume \"{key}\" on {host}: say what more replicas do with it"
            );
            let hint = format!(
                "volumes.{key}.x-jaco.shared: true lets all use it there; \
                 deploy.placement.max_replicas_per_node: 1 gives each other node an empty one of its own"
            );
            let field = format!("volumes.{key}.x-jaco.shared");
            let fault = invalid(message, &field, "required").with("service", name.as_str());
            return Err(fault.with("hint", hint));
        }
    }
    Ok(())
}
