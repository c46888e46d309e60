//! The spec hash, which decides whether a new revision replaces the instances of a service.
//!
//! It covers the container configuration, the probes, the definitions of the networks and volumes
//! in use, the host-mode ports and the image digest. It excludes the replica count, placement,
//! policies, other ports and network sharing, so changing those replaces nothing. It is an
//! HMAC-SHA256, because users can see it and must not be able to guess environment values from it.
//!
//! The hash of a spec must be stable across releases: nodes of different versions must agree on it,
//! and an upgrade must not replace containers. A field added after the first release is therefore
//! serialised only when it is set. `tests/state/compatibility.rs` enforces this.

use hmac::{Hmac, KeyInit, Mac};
use jaco_model::entity::ImagePin;
use jaco_model::spec::{
    ContainerSpec, DeploymentSpec, MountKind, NetworkSpec, PortMode, PortSpec, ProbeSpec,
    PullPolicy, ServiceSpec, Sharing, VolumeSpec,
};
use serde::Serialize;
use sha2::Sha256;
use std::collections::BTreeMap;

/// Input of the hash. The field order is part of the format: add new fields at the end and skip
/// them when unset.
#[derive(Serialize)]
struct Canonical<'a> {
    image: &'a str,
    container: &'a ContainerSpec,
    probe: &'a Option<ProbeSpec>,
    networks: BTreeMap<&'a str, NetworkSpec>,
    volumes: BTreeMap<&'a str, &'a VolumeSpec>,
    ports: Vec<PortSpec>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    image_variants: &'a BTreeMap<String, String>,
}

/// Returns the hash of a service as 64 hex digits. `key` is the cluster's hash key in hex.
pub fn spec_hash(
    key: &str,
    deployment: &DeploymentSpec,
    service: &ServiceSpec,
    image: &ImagePin,
) -> String {
    let container = effective(&service.container);
    let networks = container.networks.iter().map(|attachment| attachment.network.as_str());
    let volumes = container.mounts.iter().filter_map(|mount| match &mount.kind {
        MountKind::Volume { volume, .. } => Some(volume.as_str()),
        MountKind::Anonymous
        | MountKind::Bind { .. }
        | MountKind::Tmpfs { .. }
        | MountKind::Image { .. } => None,
    });
    let canonical = Canonical {
        image: &image.digest,
        image_variants: &image.variants,
        container: &container,
        probe: &service.probe,
        networks: definitions(networks, &deployment.networks)
            .into_iter()
            .map(|(key, network)| (key, NetworkSpec { shared: Sharing::Nobody, ..network.clone() }))
            .collect(),
        volumes: definitions(volumes, &deployment.volumes),
        ports: service.ports.iter().filter_map(engine_port).collect(),
    };
    // `cluster init` has validated the key.
    let key = hex::decode(key).unwrap_or_default();
    let mut mac = Hmac::<Sha256>::new_from_slice(&key).expect("HMAC takes keys of any size");
    mac.update(&crate::state_hash::canonical(&canonical));
    hex::encode(mac.finalize().into_bytes())
}

/// Clears what the engine does not get: the image reference and pull policy, so that two tags with
/// the same digest hash equally, and what the nodes have said about host paths.
fn effective(container: &ContainerSpec) -> ContainerSpec {
    let mut effective = container.clone();
    effective.image.clear();
    effective.pull_policy = PullPolicy::default();
    for mount in &mut effective.mounts {
        if let MountKind::Bind { observed, .. } = &mut mount.kind {
            *observed = None;
        }
    }
    effective
}

fn definitions<'a, T>(
    names: impl Iterator<Item = &'a str>,
    all: &'a BTreeMap<String, T>,
) -> BTreeMap<&'a str, &'a T> {
    names.filter_map(|name| all.get_key_value(name)).map(|(k, v)| (k.as_str(), v)).collect()
}

/// Returns a port as the engine publishes it, or `None` if it does not. The ingress serves the other
/// published ports, and the firewall decides which clients get in.
fn engine_port(port: &PortSpec) -> Option<PortSpec> {
    if port.published.is_none() || port.mode != PortMode::Host {
        return None;
    }
    let mut port = port.clone();
    port.options.is_private = false;
    Some(port)
}
