//! Makes the new volumes of several replicas `shared` in a project's group, as they are in Compose.
//!
//! They stay so without the project's keys. Otherwise their containers would be replaced, and a
//! replica could start on an empty volume of another node.

use super::obstacle::replicas_of;
use crate::compile::{ClusterContext, Input};
use crate::node::Node;
use jaco_model::data::{Declaration, declared_data};
use jaco_model::spec::{DeploymentSpec, ServiceSpec, VolumeSpec};
use std::collections::{BTreeMap, BTreeSet};

/// Keeps the volumes shared that an earlier apply has made so, with or without those keys.
pub(super) fn keep(input: &Input<'_>, spec: &mut DeploymentSpec) {
    let Some(current) = input.cluster.current else { return };
    let mut kept = BTreeSet::new();
    for (key, volume) in &spec.volumes {
        let was_shared = current.volumes.get(key).is_some_and(|old| old.shared_by_project);
        if was_shared && (volume.shared || is_unspecified(input, key, volume)) {
            kept.insert(key.clone());
        }
    }
    share(spec, &kept);
}

/// Returns the keys of the volumes that become shared if these services are members.
pub(super) fn candidates(
    input: &Input<'_>,
    spec: &DeploymentSpec,
    linked: &[&ServiceSpec],
) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    for service in linked.iter().filter(|service| replicas_of(service) > 1) {
        for used in declared_data(spec, service) {
            let Declaration::Volume(key, volume) = used.declaration else { continue };
            if is_new(&input.cluster, key) && used.is_part() && is_unspecified(input, key, volume) {
                keys.insert(key.to_owned());
            }
        }
    }
    keys
}

/// Returns true if no deployed service mounts a volume, and at most one node has it. So a project that
/// was deleted shares its volumes again.
fn is_new(cluster: &ClusterContext<'_>, key: &str) -> bool {
    let deployed = cluster.current.iter().flat_map(|spec| spec.services.values());
    let mut mounted = deployed.flat_map(ServiceSpec::mounted_volumes);
    mounted.all(|other| other != key) && !cluster.scattered_volumes.contains(key)
}

pub(super) fn share(spec: &mut DeploymentSpec, keys: &BTreeSet<String>) {
    for key in keys {
        let Some(volume) = spec.volumes.get_mut(key) else { continue };
        volume.shared = true;
        volume.shared_by_project = true;
    }
}

/// Returns the keys of the volumes for which the file does not say whether replicas share them.
pub(crate) fn unspecified_volumes(input: &Input<'_>, spec: &DeploymentSpec) -> BTreeSet<String> {
    let entries = input.compose.get("volumes").map(Node::entries).unwrap_or_default();
    let declared = BTreeMap::from_iter(entries.iter().map(|entry| (&entry.key, &entry.value)));
    let volumes = spec.volumes.iter();
    let open = volumes.filter(|(key, volume)| is_left_open(declared.get(key).copied(), volume));
    open.map(|(key, _)| key.clone()).collect()
}

fn is_unspecified(input: &Input<'_>, key: &str, volume: &VolumeSpec) -> bool {
    is_left_open(input.compose.get("volumes").and_then(|volumes| volumes.get(key)), volume)
}

/// Returns true if the file leaves open whether replicas share a volume. `shared: false` does not.
fn is_left_open(declared: Option<&Node>, volume: &VolumeSpec) -> bool {
    let written = declared.and_then(|declared| declared.get("x-jaco")?.get("shared")?.text());
    written.is_none() && !volume.per_replica
}
