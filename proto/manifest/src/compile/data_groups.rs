//! Finds the data that backups cover, and the services that share it.
//!
//! The state has the final word on data groups. These rules link no services that it keeps apart.

use jaco_model::name::normalise_path;
use jaco_model::spec::{DeploymentSpec, Mount, MountKind, ServiceMode, ServiceSpec, VolumeSpec};
use std::path::Path;

/// Returns `first` and the services that its data links it to, also through a third one.
pub(super) fn members<'a>(
    spec: &'a DeploymentSpec,
    first: &'a ServiceSpec,
) -> Vec<&'a ServiceSpec> {
    let mut group = vec![first];
    let mut rest: Vec<_> = spec.services.values().filter(|it| it.name != first.name).collect();
    let mut next = 0;
    while let Some(member) = group.get(next).copied() {
        let is_linked = |other: &mut &ServiceSpec| {
            linking_volumes(spec, member).any(|a| linking_volumes(spec, other).any(|b| a == b))
                || writes_for(member, other)
                || writes_for(other, member)
        };
        group.extend(rest.extract_if(.., is_linked));
        next += 1;
    }
    group
}

/// Returns the mounts of local volumes, anonymous volumes and the node's own host directories.
pub(super) fn data_mounts<'a>(
    spec: &'a DeploymentSpec,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = &'a Mount> {
    service.container.mounts.iter().filter(|mount| match &mount.kind {
        MountKind::Volume { volume, .. } => {
            spec.volumes.get(volume).is_none_or(VolumeSpec::is_node_local)
        }
        MountKind::Anonymous => true,
        MountKind::Bind { .. } => mount.host_folder().is_some() && service.data_folder().is_some(),
        MountKind::Tmpfs { .. } | MountKind::Image { .. } => false,
    })
}

/// Returns the mounts of network storage, and of host directories that all nodes share.
pub(super) fn remote_mounts<'a>(
    spec: &'a DeploymentSpec,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = &'a Mount> {
    service.container.mounts.iter().filter(|mount| match &mount.kind {
        MountKind::Volume { volume, .. } => {
            spec.volumes.get(volume).is_some_and(|it| !it.is_node_local())
        }
        MountKind::Bind { .. } => mount.host_folder().is_some() && service.data_folder().is_none(),
        MountKind::Anonymous | MountKind::Tmpfs { .. } | MountKind::Image { .. } => false,
    })
}

/// Returns the names of the local volumes that all replicas of the service need on their node.
fn linking_volumes<'a>(
    spec: &'a DeploymentSpec,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = &'a str> {
    let volumes = service.mounted_volumes().filter_map(|key| spec.volumes.get(key));
    volumes
        .filter(|it| it.is_node_local() && !it.per_replica && (it.shared || is_single(service)))
        .map(|it| it.name.as_str())
}

/// Returns true if `other` mounts a host directory of `writer`, or a path above or below it.
fn writes_for(writer: &ServiceSpec, other: &ServiceSpec) -> bool {
    let mut sources = other.container.mounts.iter().filter_map(Mount::bind_source);
    is_single(writer)
        && is_single(other)
        && sources
            .any(|it| writer.local_folders().any(|own| contains(own, it) || contains(it, own)))
}

fn contains(outer: &str, inner: &str) -> bool {
    let (outer, inner) = (normalise_path(outer), normalise_path(inner));
    // A directory such as `/srv` has the data of unrelated programs.
    let is_narrow = outer == inner || outer.matches('/').count() > 1;
    is_narrow && !outer.contains("{{") && Path::new(&inner).starts_with(&outer)
}

fn is_single(service: &ServiceSpec) -> bool {
    service.mode == ServiceMode::Replicated { replicas: 1 } || service.is_scheduled()
}
