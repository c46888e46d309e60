//! Finds the data that backups cover, and the services that share it.
//!
//! The state has the final word on data groups. These rules link no services that it keeps apart.

use jaco_model::name::normalise_path;
use jaco_model::spec::{DeploymentSpec, Mount, MountKind, ServiceSpec, VolumeSpec, holds_data};
use std::path::Path;

/// The place of the files of a mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Storage {
    /// The disks of one node, which backups read.
    Local,
    /// Network storage, or a host directory that all nodes share.
    Remote,
}

/// Returns the mounts of a service whose data is in `storage`.
pub(super) fn mounts_on<'a>(
    spec: &'a DeploymentSpec,
    service: &'a ServiceSpec,
    storage: Storage,
) -> impl Iterator<Item = &'a Mount> {
    service.container.mounts.iter().filter(move |it| storage_of(spec, service, it) == Some(storage))
}

/// Returns the mounts of a service that may have data and that a backup lacks, each with the reason.
pub(super) fn omitted<'a>(
    spec: &'a DeploymentSpec,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = (&'a Mount, &'static str)> {
    service.container.mounts.iter().filter_map(|mount| {
        let reason = match (&mount.kind, storage_of(spec, service, mount)) {
            (_, Some(Storage::Remote)) => "that storage does not belong to a node",
            (MountKind::Bind { source, .. }, None)
                if !mount.read_only && holds_data(&normalise_path(source)) =>
            {
                "a name with an extension counts as a single file; mount the directory above it, \
                 or mount it read-only"
            }
            (MountKind::Anonymous, _) if service.has_explicit_start_first() => {
                "with start-first, an anonymous volume ends with its container; give it a name"
            }
            _ => return None,
        };
        Some((mount, reason))
    })
}

/// Returns `None` for a mount without lasting data of the service.
fn storage_of(spec: &DeploymentSpec, service: &ServiceSpec, mount: &Mount) -> Option<Storage> {
    let is_local = match &mount.kind {
        // An undeclared volume has its own error.
        MountKind::Volume { volume, .. } => match spec.volumes.get(volume) {
            Some(volume) if is_in_memory(volume) => return None,
            volume => volume.is_none_or(VolumeSpec::is_node_local),
        },
        MountKind::Anonymous => true,
        MountKind::Bind { .. } => {
            mount.host_folder().filter(|it| holds_data(&normalise_path(it)))?;
            service.data_folder().is_some()
        }
        MountKind::Tmpfs { .. } | MountKind::Image { .. } => return None,
    };
    Some(if is_local { Storage::Local } else { Storage::Remote })
}

fn is_in_memory(volume: &VolumeSpec) -> bool {
    volume.driver_opts.get("type").is_some_and(|it| it == "tmpfs")
}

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
            mounts_data_of(spec, member, other) || mounts_data_of(spec, other, member)
        };
        group.extend(rest.extract_if(.., is_linked));
        next += 1;
    }
    group
}

fn mounts_data_of(spec: &DeploymentSpec, user: &ServiceSpec, owner: &ServiceSpec) -> bool {
    mounts_on(spec, owner, Storage::Local).any(|own| match &own.kind {
        MountKind::Volume { volume, .. } => {
            // A template can give each service a volume of its own.
            let is_one = spec.volumes.get(volume).is_some_and(|it| !it.name.contains("{{"));
            is_one && user.mounted_volumes().any(|it| it == volume)
        }
        MountKind::Bind { source, .. } => {
            let mut theirs = user.container.mounts.iter().filter_map(Mount::bind_source);
            theirs.any(|it| contains(source, it) || contains(it, source))
        }
        MountKind::Anonymous | MountKind::Tmpfs { .. } | MountKind::Image { .. } => false,
    })
}

fn contains(outer: &str, inner: &str) -> bool {
    let (outer, inner) = (normalise_path(outer), normalise_path(inner));
    // These have the data of unrelated programs.
    let is_broad = outer.rfind('/') == Some(0) || matches!(&*outer, "/var/lib" | "/var/log");
    (outer == inner || !is_broad) && !inner.contains("{{") && Path::new(&inner).starts_with(&outer)
}
