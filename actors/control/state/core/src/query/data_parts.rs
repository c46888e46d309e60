//! The volumes and host directories of a service, and the services that they link.

use crate::ownership::{holds_data, is_nested};
use jaco_model::entity::{Part, PartKind, Slot};
use jaco_model::name::{self, normalise_path};
use jaco_model::spec::{DeploymentSpec, Mount, MountKind, ServiceSpec, bound_device};
use jaco_model::template::Task;
use jaco_model::{DeploymentName, ReplicaId, ServiceName};
use std::path::Path;

/// The place of a part's files on its node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartSource {
    /// `name` is that of [`jaco_model::entity::Volume`], without the number of a copy.
    Volume { name: String, is_external: bool },
    /// The anonymous volume of this replica.
    Anonymous(ReplicaId),
    /// A host directory, also if a named volume binds it.
    Folder(String),
}

impl PartSource {
    /// Returns true if a mount of the volume or host path `mounted` reaches these files.
    pub(crate) fn is_reached_by(&self, mounted: &str) -> bool {
        match self {
            PartSource::Volume { name, .. } => name == mounted,
            PartSource::Folder(path) => mounted.starts_with('/') && is_nested(path, mounted),
            PartSource::Anonymous(_) => false,
        }
    }

    pub(crate) fn is_anonymous(&self) -> bool {
        matches!(self, PartSource::Anonymous(_))
    }

    /// Returns the name of the part's copies. The runtime names an anonymous volume alike.
    pub fn copy_name(&self, part: &Part) -> String {
        match self {
            PartSource::Volume { name, .. } | PartSource::Folder(name) => name.clone(),
            PartSource::Anonymous(replica) => {
                let digest = blake3::hash(part.target.as_bytes()).to_hex();
                format!("jaco_{replica}_{}", &digest[..12])
            }
        }
    }
}

/// Returns the groups of services that have data or a backup. The first service of each names it.
pub fn linked_services(spec: &DeploymentSpec) -> Vec<Vec<&ServiceSpec>> {
    let mut groups = partition(spec);
    groups.retain(|group| group.iter().any(|it| declares_data(spec, it)));
    groups
}

/// Returns the data of a service's first replica, as far as the spec declares it.
pub fn declared_parts(spec: &DeploymentSpec, service: &ServiceSpec) -> Vec<(Part, PartSource)> {
    parts_of(spec, task_of(spec, service, &Slot::Index(0)))
}

/// Returns true if the first replica of some service mounts these files, if only to read them.
pub fn is_mounted(spec: &DeploymentSpec, source: &PartSource) -> bool {
    spec.services.values().any(|service| {
        let mounted = mounted_by(spec, task_of(spec, service, &Slot::Index(0)));
        mounted.iter().any(|name| source.is_reached_by(name))
    })
}

pub(super) fn declares_data(spec: &DeploymentSpec, service: &ServiceSpec) -> bool {
    service.backup.is_some() || !declared_parts(spec, service).is_empty()
}

/// Splits all services into those that data links, also through a third one.
pub(super) fn partition(spec: &DeploymentSpec) -> Vec<Vec<&ServiceSpec>> {
    let describe = |service| {
        let task = task_of(spec, service, &Slot::Index(0));
        (service, parts_of(spec, task), mounted_by(spec, task))
    };
    let mut rest: Vec<_> = spec.services.values().map(describe).collect();
    let mut groups = Vec::new();
    while !rest.is_empty() {
        let mut group = vec![rest.remove(0)];
        let mut next = 0;
        while let Some((_, parts, mounted)) = group.get(next) {
            let linked = rest.extract_if(.., |(_, their_parts, theirs)| {
                reaches(theirs, parts) || reaches(mounted, their_parts)
            });
            let linked: Vec<_> = linked.collect();
            group.extend(linked);
            next += 1;
        }
        let mut services: Vec<&ServiceSpec> = group.into_iter().map(|it| it.0).collect();
        services.sort_by_key(|it| (it.backup.is_none(), it.name.clone()));
        groups.push(services);
    }
    groups
}

/// Returns true if one of the `mounted` volumes and host paths reaches one of the parts.
pub(crate) fn reaches(mounted: &[String], parts: &[(Part, PartSource)]) -> bool {
    mounted.iter().any(|it| parts.iter().any(|(_, source)| source.is_reached_by(it)))
}

/// Returns the source of the templates of a slot that has no node.
pub(crate) fn task_of<'a>(
    spec: &'a DeploymentSpec,
    service: &'a ServiceSpec,
    slot: &'a Slot,
) -> Task<'a> {
    Task { deployment: &spec.name, service, slot, node: None, instance: None }
}

/// Returns the data that one replica has on its node, as far as the spec declares it.
pub(crate) fn parts_of(spec: &DeploymentSpec, task: Task<'_>) -> Vec<(Part, PartSource)> {
    let service = &task.service.name;
    let part = |mount: &Mount| {
        let (kind, source) = match &mount.kind {
            MountKind::Volume { volume, .. } => {
                (PartKind::Volume(volume.clone()), volume_source(spec, task, volume)?)
            }
            MountKind::Anonymous => {
                let replica = replica_in(&spec.name, service, task.slot);
                (PartKind::Anonymous, PartSource::Anonymous(replica))
            }
            MountKind::Bind { .. } => {
                let path = task.service.data_folder().and(mount.host_folder()).map(normalise_path);
                (PartKind::Folder, PartSource::Folder(path.filter(|it| holds_data(it))?))
            }
            MountKind::Tmpfs { .. } | MountKind::Image { .. } => return None,
        };
        Some((Part { kind, service: service.clone(), target: mount.target.clone() }, source))
    };
    task.with_mounts().mounts.iter().filter_map(part).collect()
}

/// Returns the local volumes and host paths that one replica mounts, also those that it only reads.
pub(crate) fn mounted_by(spec: &DeploymentSpec, task: Task<'_>) -> Vec<String> {
    let source = |mount: &Mount| match &mount.kind {
        MountKind::Volume { volume, .. } => match volume_source(spec, task, volume)? {
            PartSource::Volume { name, .. } | PartSource::Folder(name) => Some(name),
            PartSource::Anonymous(_) => None,
        },
        _ => mount.bind_source().map(normalise_path),
    };
    task.with_mounts().mounts.iter().filter_map(source).collect()
}

/// Returns `None` for a volume whose data is not on its node's disks.
fn volume_source(spec: &DeploymentSpec, task: Task<'_>, key: &str) -> Option<PartSource> {
    let volume = task.volume(spec.volumes.get(key).filter(|it| it.is_node_local())?);
    let option = |key| volume.driver_opts.get(key).map(String::as_str);
    match bound_device(option("o"), option("device")).map(normalise_path) {
        Some(path) => holds_data(&path).then_some(PartSource::Folder(path)),
        None if option("type") == Some("tmpfs") => None,
        None => Some(PartSource::Volume {
            name: volume.name_for(task.slot),
            is_external: volume.external,
        }),
    }
}

/// Keeps one part for each volume, and of nested directories the outermost.
pub(super) fn distinct(all: &[(Part, PartSource)]) -> Vec<(Part, PartSource)> {
    let is_covered = |position: usize, own: &PartSource| {
        all.iter().enumerate().any(|(other, (_, theirs))| match (own, theirs) {
            (PartSource::Anonymous(_), _) => false,
            _ if own == theirs => other < position,
            (PartSource::Folder(own), PartSource::Folder(theirs)) => {
                Path::new(own).starts_with(theirs)
            }
            _ => false,
        })
    };
    let kept = all.iter().enumerate().filter(|(position, it)| !is_covered(*position, &it.1));
    kept.map(|(_, it)| it.clone()).collect()
}

/// Returns the id of a slot.
pub(crate) fn replica_in(
    deployment: &DeploymentName,
    service: &ServiceName,
    slot: &Slot,
) -> ReplicaId {
    match slot {
        Slot::Index(index) => name::replica_id(deployment, service, *index),
        Slot::Node(host) => name::global_replica_id(deployment, service, host),
    }
}
