//! Conflict checks between deployments: network and volume names, replica ids, ports and domains.
//!
//! Names are built by joining parts with `-` and `_`, which the parts may contain too, so different
//! resources can get the same name. Rejecting such pairs here lets all other code treat names as
//! unique.

use super::name_index::NameIndex;
use crate::apply::cluster::node::invalid;
use crate::apply::replay;
use crate::apply::traffic::domains;
use crate::{ServiceKey, State};
use jaco_model::entity::{Desired, RevisionRecord, Volume};
use jaco_model::spec::{
    DeploymentSpec, PortMode, PortSpec, Protocol, ServiceMode, ServiceSpec, VolumeSpec,
};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, Revision, name};
use std::collections::{BTreeMap, BTreeSet};

/// Checks `spec` against itself and all other deployments, including old revisions that still run.
pub(in crate::apply) fn check(state: &State, spec: &DeploymentSpec) -> Result<(), Fault> {
    let others = live_specs(state, &spec.name);
    for other in &others {
        check_networks(spec, other)?;
        check_volumes(spec, other)?;
        check_replica_ids(state, spec, other)?;
        check_ports(spec, other)?;
    }
    check_routes(state, spec)?;
    check_duplicate_volumes(spec)?;
    check_duplicate_ports(spec)?;
    check_replica_ids(state, spec, spec)?;
    check_retired_ids(state, spec)?;
    check_existing_volumes(state, spec)
}

/// Returns the current and still running revisions of all other deployments.
pub(in crate::apply) fn live_specs<'a>(
    state: &'a State,
    except: &DeploymentName,
) -> Vec<&'a DeploymentSpec> {
    let current = state.deployments.values().map(|d| (d.name.clone(), d.revision));
    let running = state.instances_by_revision.keys().cloned();
    let live: BTreeSet<(DeploymentName, Revision)> = current.chain(running).collect();
    let others = live.into_iter().filter(|(name, _)| name != except);
    let spec = |record: &'a std::sync::Arc<RevisionRecord>| record.spec.as_ref();
    others.filter_map(|key| state.revisions.get(&key).map(spec)).collect()
}

/// Checks domains against current revisions only, because the routes of older ones are inactive.
fn check_routes(state: &State, spec: &DeploymentSpec) -> Result<(), Fault> {
    crate::rules::traffic::dashboard::check_routes(state, spec)?;
    let existing = state.current(&spec.name).map(|record| record.spec.routes.as_slice());
    let others = state.deployments.keys().filter(|name| **name != spec.name);
    for other in others.filter_map(|name| state.current(name)) {
        domains::check(spec, existing.unwrap_or_default(), &other.spec)?;
    }
    Ok(())
}

/// Rejects a service that would get the anonymous volumes of another deployment's retired one.
fn check_retired_ids(state: &State, spec: &DeploymentSpec) -> Result<(), Fault> {
    for (other, service, retired) in state.retired_services() {
        if *other == spec.name || retired.homes.is_empty() {
            continue;
        }
        let id = name::replica_id(other, service, 0);
        if spec.services.keys().any(|own| name::replica_id(&spec.name, own, 0) == id) {
            return Err(collision(id.as_str(), format!("a retired service of {other}")));
        }
    }
    Ok(())
}

fn collision(name: &str, owner: impl std::fmt::Display) -> Fault {
    let message = format!("the name \"{name}\" is already used by {owner}");
    Fault::new(ErrorCode::NameCollision, message).with_name(name).with_owner(owner)
}

fn check_networks(spec: &DeploymentSpec, other: &DeploymentSpec) -> Result<(), Fault> {
    let theirs: BTreeSet<String> = network_names(other).collect();
    match network_names(spec).find(|name| theirs.contains(name)) {
        Some(name) => Err(collision(&name, &other.name)),
        None => Ok(()),
    }
}

fn network_names(spec: &DeploymentSpec) -> impl Iterator<Item = String> {
    let own = spec.networks.iter().filter(|(_, network)| network.external.is_none());
    own.map(|(key, _)| name::network_name(&spec.name, key))
}

fn check_volumes(spec: &DeploymentSpec, other: &DeploymentSpec) -> Result<(), Fault> {
    let mut names = NameIndex::joined_by('_');
    for theirs in other.volumes.values().filter(|volume| !volume.external) {
        names.insert(theirs.name.clone(), theirs);
    }
    for ours in spec.volumes.values().filter(|volume| !volume.external) {
        if names.related_to(&ours.name).any(|(_, theirs)| volumes_collide(ours, theirs)) {
            return Err(collision(&ours.name, &other.name));
        }
    }
    Ok(())
}

fn check_duplicate_volumes(spec: &DeploymentSpec) -> Result<(), Fault> {
    let mut earlier: NameIndex<&VolumeSpec> = NameIndex::joined_by('_');
    for (key, volume) in spec.volumes.iter().filter(|(_, volume)| !volume.external) {
        if earlier.related_to(&volume.name).any(|(_, other)| volumes_collide(volume, other)) {
            return Err(collision(&volume.name, format!("another volume than \"{key}\"")));
        }
        earlier.insert(volume.name.clone(), volume);
    }
    Ok(())
}

fn volumes_collide(a: &VolumeSpec, b: &VolumeSpec) -> bool {
    a.name == b.name || is_indexed_name(a, &b.name) || is_indexed_name(b, &a.name)
}

/// Returns true if `name` is a per-replica volume of `volume`.
fn is_indexed_name(volume: &VolumeSpec, name: &str) -> bool {
    let index = name.strip_prefix(volume.name.as_str()).and_then(|rest| rest.strip_prefix('_'));
    volume.per_replica && index.is_some_and(is_index)
}

fn is_index(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit())
}

/// Rejects volumes that exist with another owner or driver, or that are being removed.
fn check_existing_volumes(state: &State, spec: &DeploymentSpec) -> Result<(), Fault> {
    for (key, volume) in spec.volumes.iter().filter(|(_, volume)| !volume.external) {
        let same_name = |existing: &&Volume| {
            existing.name == volume.name || is_indexed_name(volume, &existing.name)
        };
        let from_name = state.volumes.range((volume.name.clone(), NodeId::new(""))..);
        let with_prefix = from_name.take_while(|((name, _), _)| name.starts_with(&volume.name));
        for existing in with_prefix.map(|(_, existing)| existing.as_ref()).filter(same_name) {
            check_existing_volume(state, spec, (key, volume), existing)?;
        }
    }
    Ok(())
}

fn check_existing_volume(
    state: &State,
    spec: &DeploymentSpec,
    (key, volume): (&str, &VolumeSpec),
    existing: &Volume,
) -> Result<(), Fault> {
    if existing.removing {
        let message =
            format!("volume \"{}\" is being removed; try again when it is gone", existing.name);
        return Err(Fault::new(ErrorCode::Conflict, message)
            .during_deletion()
            .with_removed_volume(&existing.name));
    }
    if existing.deployment == spec.name && existing.key == key {
        return check_volume_unchanged(state, spec, (key, volume), existing);
    }
    // An explicitly named volume may be taken over from a deleted deployment. A derived name can
    // only match by accident.
    let derived = volume.name == name::volume_name(&spec.name, key);
    if derived || state.deployments.contains_key(&existing.deployment) {
        return Err(collision(&existing.name, &existing.deployment));
    }
    Ok(())
}

/// Rejects a change of driver or options, which the engine cannot apply to an existing volume. A
/// volume with a device holds no data itself, so it can be replaced once its services are stopped.
fn check_volume_unchanged(
    state: &State,
    spec: &DeploymentSpec,
    (key, volume): (&str, &VolumeSpec),
    existing: &Volume,
) -> Result<(), Fault> {
    // The engine adds the tag to the name of a plugin.
    let plain = |driver: &str| driver.trim_end_matches(":latest").to_owned();
    if plain(&existing.driver) != plain(&volume.driver) {
        let has = &existing.driver;
        let wants = &volume.driver;
        let message = format!("volume \"{key}\" exists with driver \"{has}\", not \"{wants}\"");
        return Err(invalid(message, "driver", "conflict"));
    }
    let current = state.current(&spec.name).and_then(|record| record.spec.volumes.get(key));
    let Some(current) = current.filter(|current| current.driver_opts != volume.driver_opts) else {
        return Ok(());
    };
    let message = format!("volume \"{key}\" exists and cannot get other driver options");
    let fault = invalid(message, "driver_opts", "conflict");
    if state.predates(replay::DEVICE_CHANGES) || !current.has_device() || !volume.has_device() {
        return Err(fault);
    }
    // The node creates the volume anew, which the engine refuses while any container has it. A
    // rollout would wait in vain, because it replaces one replica at a time.
    let stopped = state.deployments.get(&spec.name).map(|deployment| &deployment.stopped);
    let wanted = state.instances_in(&spec.name).filter(|instance| {
        instance.desired == Desired::Run
            && stopped.is_none_or(|all| !all.contains(&instance.service))
    });
    let mut services = wanted.filter_map(|instance| state.spec_of(instance));
    if services.any(|service| service.mounted_volumes().any(|mounted| mounted == key)) {
        return Err(fault.with("hint", format!("run `jaco stop {}` first", spec.name)));
    }
    Ok(())
}

fn check_replica_ids(
    state: &State,
    spec: &DeploymentSpec,
    other: &DeploymentSpec,
) -> Result<(), Fault> {
    let mut prefixes = NameIndex::joined_by('-');
    for theirs in other.services.values() {
        prefixes.insert(prefix(other, theirs), theirs);
    }
    for ours in spec.services.values() {
        let our_prefix = prefix(spec, ours);
        for (their_prefix, theirs) in prefixes.related_to(&our_prefix) {
            if spec.name == other.name && ours.name == theirs.name {
                continue;
            }
            if ids_collide(state, (&our_prefix, ours), (their_prefix, theirs))
                || ids_collide(state, (their_prefix, theirs), (&our_prefix, ours))
            {
                return Err(collision(&our_prefix, format!("{}/{}", other.name, theirs.name)));
            }
        }
    }
    Ok(())
}

/// Returns the common prefix of the service's replica ids, without the trailing `-`.
fn prefix(spec: &DeploymentSpec, service: &ServiceSpec) -> String {
    format!("{}-{}", spec.name, service.name)
}

/// Returns true if a replica id of the service with the shorter prefix can equal one of the other
/// service. Unless the prefixes are equal, that requires a hostname that starts with the rest of
/// the longer prefix.
fn ids_collide(
    state: &State,
    (short, short_service): (&str, &ServiceSpec),
    (long, long_service): (&str, &ServiceSpec),
) -> bool {
    let Some(rest) = long.strip_prefix(short) else { return false };
    if rest.is_empty() {
        return true;
    }
    let Some(rest) = rest.strip_prefix('-') else { return false };
    if short_service.mode != ServiceMode::Global {
        return false;
    }
    let slots = state.nodes.values().filter_map(|node| {
        node.name.as_str().strip_prefix(rest).and_then(|slot| slot.strip_prefix('-'))
    });
    let is_slot_of_long = |slot: &str| match long_service.mode {
        ServiceMode::Replicated { .. } => is_index(slot),
        ServiceMode::Global => state.nodes.values().any(|node| node.name.as_str() == slot),
    };
    slots.into_iter().any(is_slot_of_long)
}

fn check_ports(spec: &DeploymentSpec, other: &DeploymentSpec) -> Result<(), Fault> {
    let mut taken = TakenPorts::default();
    published(other).for_each(|(owner, port)| taken.add(owner, port));
    published(spec).try_for_each(|(_, port)| taken.check(port, &other.name))
}

fn check_duplicate_ports(spec: &DeploymentSpec) -> Result<(), Fault> {
    let mut taken = TakenPorts::default();
    for (owner, port) in published(spec) {
        taken.check(port, &spec.name)?;
        taken.add(owner, port);
    }
    Ok(())
}

/// The ports of one deployment, by their published numbers.
#[derive(Default)]
struct TakenPorts<'a>(BTreeMap<Option<u16>, Vec<(&'a ServiceSpec, &'a PortSpec)>>);

impl<'a> TakenPorts<'a> {
    fn add(&mut self, owner: &'a ServiceSpec, port: &'a PortSpec) {
        self.0.entry(port.published).or_default().push((owner, port));
    }

    fn check(&self, port: &PortSpec, deployment: &DeploymentName) -> Result<(), Fault> {
        let mut same_number = self.0.get(&port.published).into_iter().flatten();
        match same_number.find(|(_, taken)| ports_conflict(port, taken)) {
            Some((owner, _)) => Err(port_conflict(port, &(deployment.clone(), owner.name.clone()))),
            None => Ok(()),
        }
    }
}

fn published(spec: &DeploymentSpec) -> impl Iterator<Item = (&ServiceSpec, &PortSpec)> {
    let all = spec.services.values().flat_map(|s| s.ports.iter().map(move |port| (s, port)));
    all.filter(|(_, port)| port.published.is_some())
}

/// Returns true if two ports conflict. Two host-mode ports do not, because the scheduler places
/// them on different nodes.
fn ports_conflict(a: &PortSpec, b: &PortSpec) -> bool {
    let both_placed = a.mode == PortMode::Host && b.mode == PortMode::Host;
    let overlap = match (a.only_address(), b.only_address()) {
        (Some(a), Some(b)) => a == b,
        (None, _) | (_, None) => true,
    };
    !both_placed && a.published == b.published && a.protocol == b.protocol && overlap
}

fn port_conflict(port: &PortSpec, (deployment, service): &ServiceKey) -> Fault {
    let number = port.published.unwrap_or_default();
    let protocol = match port.protocol {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
    };
    let owner = format!("{deployment}/{service}");
    let message = format!("port {number}/{protocol} is already published by {owner}");
    Fault::new(ErrorCode::PortConflict, message)
        .with_port(number)
        .with("protocol", protocol)
        .with_owner(owner)
}
