//! Builds the container, network and volume plans of an instance, with all engine names resolved.

use crate::bridge::BridgeConfig;
use crate::copies::{mount_anonymous, restored_anonymous, volume_location};
use crate::prune::{guarded_options, is_prune_guard};
use crate::resolv_conf::resolv_conf;
use crate::{ContainerPlan, Endpoint, Label, NetworkPlan, PlannedMount, VolumePlan};
use jaco_model::entity::{Instance, RevisionRecord, Slot, VolumeCopy};
use jaco_model::spec::{
    ContainerSpec, DeploymentSpec, Mount, MountKind, NetworkAttachment, NetworkMode, PortMode,
    PortSpec, ServiceSpec, VolumeSpec,
};
use jaco_model::{ClusterId, DeploymentName, NodeId, name};
use jaco_queries::{expects_data, task_of, uses_host_log_driver};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// Containers whose namespaces a container shares, by engine id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SharedNamespaces {
    pub(crate) network: Option<String>,
    pub(crate) ipc: Option<String>,
    pub(crate) pid: Option<String>,
}

/// Node-local settings of a container that are not in its spec.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ContainerExtras {
    pub(crate) shared: SharedNamespaces,
    /// Its address by the engine's network name.
    pub(crate) addresses: BTreeMap<String, Ipv4Addr>,
    /// Address of this node's DNS responder, or `None` to leave DNS to the engine.
    pub(crate) name_server: Option<Ipv4Addr>,
}

/// Plans the container of an instance.
pub(crate) fn container(
    cluster: &ClusterId,
    state: &State,
    instance: &Instance,
    record: &RevisionRecord,
    service: &ServiceSpec,
    extras: ContainerExtras,
) -> ContainerPlan {
    let spec = &service.container;
    let ContainerExtras { shared, name_server, addresses } = extras;
    let endpoints = endpoints(instance, &record.spec, spec, &addresses);
    let named = volumes(cluster, state, instance, &record.spec, service);
    let is_replaceable = |volume: &&VolumePlan| {
        !volume.external && volume.driver == "local" && volume.driver_opts.contains_key("device")
    };
    let mut mounts = planned_mounts(
        state,
        instance,
        &record.spec,
        &task_of(state, instance, service).with_mounts(),
    );
    let restored = restored_anonymous(state, instance, service);
    mount_anonymous(&mut mounts, &restored);
    let device_volumes = named.iter().filter(is_replaceable).cloned().collect();
    let is_guarded = |volume: &&VolumePlan| {
        !volume.external && !volume.holds_data && is_prune_guard(&volume.driver_opts)
    };
    let guarded_volumes = named.iter().filter(is_guarded).cloned().collect();
    let required = named.into_iter().filter(|volume| volume.holds_data).map(|volume| volume.name);
    ContainerPlan {
        instance: instance.id.clone(),
        image: instance.image.exact_name(),
        spec: crate::template::fill(state, instance, &record.spec, service),
        keeps_anonymous_volumes: instance.run.is_none() && !service.has_explicit_start_first(),
        is_attached: instance.run.as_ref().is_some_and(|run| run.attached),
        uses_host_log_driver: uses_host_log_driver(state, service),
        service: instance.service.clone(),
        labels: container_labels(cluster, state, instance, spec),
        mounts,
        device_volumes,
        guarded_volumes,
        required_volumes: required.chain(restored.into_values()).collect(),
        required_directories: crate::directories::required(state, instance),
        endpoints,
        network_of: shared.network,
        ipc_of: shared.ipc,
        pid_of: shared.pid,
        name_server,
        resolv_conf: name_server.and_then(|server| resolv_conf(server, &record.spec, service)),
        publish: published(service),
    }
}

/// Plans the networks of a container. If a scope has no block on the node, its instance was placed
/// before the cluster had a pool, and the engine chooses the subnet.
pub(crate) fn networks(
    cluster: &ClusterId,
    state: &State,
    node: &NodeId,
    spec: &DeploymentSpec,
    container: &ContainerSpec,
    bridge_config: &BridgeConfig,
) -> Vec<NetworkPlan> {
    let plan = |key: &String| {
        let scope = spec.scope_of(key);
        let owner = &scope.deployment;
        // An external network uses its owner's spec, whichever deployment creates it first.
        let wanted = state
            .network_spec(&scope)
            .or_else(|| spec.networks.get(scope.key()).cloned())
            .unwrap_or_default();
        let mut labels = wanted.labels;
        labels.extend(own_labels(cluster, owner, Label::Network, scope.key()));
        let settled = state.scope(&scope).zip(state.block(&scope, node));
        let bridge =
            settled.map(|(record, block)| bridge_config.bridge(record, block, wanted.internal));
        if let Some(bridge) = &bridge {
            labels.extend([
                Label::Subnet.entry(bridge.subnet),
                Label::BridgeRevision.entry(&bridge.revision),
            ]);
        }
        let internal = bridge_config.needs_internal_flag(wanted.internal);
        NetworkPlan { name: scope.engine_name(), labels, internal, bridge }
    };
    attached(container).map(plan).collect()
}

/// Plans the named volumes of an instance.
pub(crate) fn volumes(
    cluster: &ClusterId,
    state: &State,
    instance: &Instance,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
) -> Vec<VolumePlan> {
    let plan = |key: &str| {
        let wanted = spec.volumes.get(key).cloned().unwrap_or_default();
        let VolumeSpec { external, driver, driver_opts, mut labels, .. } =
            task_of(state, instance, service).volume(&wanted).into_owned();
        labels.extend(own_labels(cluster, &instance.deployment, Label::Volume, key));
        let name = volume_name(instance, spec, key);
        let copy = state.primary_copy(&name, &instance.node);
        let holds_data = copy.is_some() || expects_data(state, instance, &wanted);
        let name = copy.map_or(name, VolumeCopy::location);
        let driver_opts = guarded_options(&driver, driver_opts);
        VolumePlan { name, external, holds_data, driver, driver_opts, labels }
    };
    service.mounted_volumes().collect::<BTreeSet<_>>().into_iter().map(plan).collect()
}

/// The engine's name of each network of an instance, by compose key.
pub(crate) fn network_names(
    spec: &DeploymentSpec,
    container: &ContainerSpec,
) -> BTreeMap<String, String> {
    let named = |key: &String| (key.clone(), spec.scope_of(key).engine_name());
    attached(container).map(named).collect()
}

pub(crate) fn attached(container: &ContainerSpec) -> impl Iterator<Item = &String> {
    let joins = container.network_mode == NetworkMode::Networks;
    let attachments = if joins { container.networks.as_slice() } else { &[] };
    attachments.iter().map(|attachment| &attachment.network)
}

fn volume_name(instance: &Instance, spec: &DeploymentSpec, key: &str) -> String {
    let Some(volume) = spec.volumes.get(key) else {
        return name::volume_name(&instance.deployment, key);
    };
    volume.name_for(&instance.slot)
}

fn slot_text(slot: &Slot) -> String {
    match slot {
        Slot::Index(index) => index.to_string(),
        Slot::Node(node) => node.to_string(),
    }
}

fn own_labels(
    cluster: &ClusterId,
    deployment: &DeploymentName,
    kind: Label,
    key: &str,
) -> BTreeMap<String, String> {
    [Label::ClusterId.entry(cluster), Label::Deployment.entry(deployment), kind.entry(key)].into()
}

fn container_labels(
    cluster: &ClusterId,
    state: &State,
    instance: &Instance,
    spec: &ContainerSpec,
) -> BTreeMap<String, String> {
    let mut labels = spec.labels.clone();
    labels.extend([
        Label::ClusterId.entry(cluster),
        Label::Deployment.entry(&instance.deployment),
        Label::Service.entry(&instance.service),
        Label::ReplicaId.entry(&instance.id.replica),
        Label::ReplicaIndex.entry(slot_text(&instance.slot)),
        Label::Generation.entry(instance.id.generation.0),
        Label::Revision.entry(instance.revision),
        Label::RaftIndex.entry(state.applied_index),
        Label::SpecHash.entry(&instance.spec_hash),
    ]);
    labels.extend(state.run_of(instance).map(|run| Label::Run.entry(&run.id)));
    labels
}

fn planned_mounts(
    state: &State,
    instance: &Instance,
    spec: &DeploymentSpec,
    container: &ContainerSpec,
) -> Vec<PlannedMount> {
    let locate = |name: String| volume_location(state, &name, &instance.node).unwrap_or(name);
    let plan = |mount: &Mount| PlannedMount {
        mount: mount.clone(),
        volume: mounted_volume(instance, spec, mount).map(locate),
    };
    container.mounts.iter().map(plan).collect()
}

/// The spec's name of the named volume behind a mount.
pub(crate) fn mounted_volume(
    instance: &Instance,
    spec: &DeploymentSpec,
    mount: &Mount,
) -> Option<String> {
    match &mount.kind {
        MountKind::Volume { volume, .. } => Some(volume_name(instance, spec, volume)),
        MountKind::Anonymous
        | MountKind::Bind { .. }
        | MountKind::Tmpfs { .. }
        | MountKind::Image { .. } => None,
    }
}

fn endpoints(
    instance: &Instance,
    spec: &DeploymentSpec,
    container: &ContainerSpec,
    addresses: &BTreeMap<String, Ipv4Addr>,
) -> Vec<Endpoint> {
    if container.network_mode != NetworkMode::Networks {
        return Vec::new();
    }
    let plan = |(position, attachment): (usize, &NetworkAttachment)| {
        // A container that is attached by hand has only the engine's resolver to find a service.
        let mut aliases = vec![instance.id.replica.to_string()];
        if instance.run.is_none() {
            aliases.push(instance.service.to_string());
        }
        aliases.extend(attachment.aliases.iter().cloned());
        aliases.sort();
        aliases.dedup();
        let first = if position == 0 { container.mac_address.clone() } else { None };
        let network = spec.scope_of(&attachment.network).engine_name();
        Endpoint {
            address: addresses.get(&network).copied(),
            network,
            aliases,
            mac_address: attachment.mac_address.clone().or(first),
            gw_priority: attachment.gw_priority,
            interface_name: attachment.interface_name.clone(),
        }
    };
    container.networks.iter().enumerate().map(plan).collect()
}

/// Ports that Docker publishes: those of mode `host`. The others are listeners of the daemon.
fn published(service: &ServiceSpec) -> Vec<PortSpec> {
    if service.container.network_mode != NetworkMode::Networks {
        return Vec::new();
    }
    let by_docker = |port: &&PortSpec| port.published.is_some() && port.mode == PortMode::Host;
    service.ports.iter().filter(by_docker).cloned().collect()
}
