//! The data that a service mounts, and the tests for two mounts of the same data.
//!
//! A name or path with a template stands for everything that it may expand to.

use super::difference::stays_within;
use crate::ownership::is_specific_data;
use jaco_model::entity::RevisionRecord;
use jaco_model::name::normalise_path;
use jaco_model::spec::{
    DeploymentSpec, FileSource, MountKind, Placement, ServiceSpec, VolumeSpec, bound_device,
};
use jaco_model::{DeploymentName, ServiceName};
use std::fmt;
use std::path::Path;

/// Files that outlast a container, or that several containers can mount.
#[derive(Debug)]
pub(super) enum Data<'a> {
    Path(&'a str),
    Volume(&'a VolumeSpec),
    /// The anonymous volumes of a service.
    Anonymous(&'a DeploymentName, &'a ServiceName),
    /// An upload. The services of one node share their copy of it.
    File(&'a DeploymentName, &'a FileSource),
}

/// One service's access to some data.
#[derive(Debug)]
pub(super) struct Access<'a> {
    pub(super) data: Data<'a>,
    pub(super) writes: bool,
    placement: &'a Placement,
}

impl<'a> Access<'a> {
    /// Lists the mounts of a service. `current` tells whether its image has anonymous volumes.
    pub(super) fn of(
        spec: &'a DeploymentSpec,
        service: &'a ServiceSpec,
        current: Option<&RevisionRecord>,
    ) -> Vec<Access<'a>> {
        let access = |data, writes| Access { data, writes, placement: &service.placement };
        let anonymous = || Data::Anonymous(&spec.name, &service.name);
        let mut all = Vec::new();
        for mount in &service.container.mounts {
            let data = match &mount.kind {
                MountKind::Bind { source, .. } => Some(Data::Path(source)),
                MountKind::Volume { volume, .. } => spec.volumes.get(volume).map(Data::Volume),
                MountKind::Anonymous => Some(anonymous()),
                MountKind::Tmpfs { .. } | MountKind::Image { .. } => None,
            };
            all.extend(data.map(|data| access(data, !mount.read_only)));
        }
        for file in &service.container.files {
            all.push(access(Data::File(&spec.name, &file.source), !file.read_only));
        }
        if current.is_some_and(|it| it.with_anonymous_volumes.contains(&service.name)) {
            all.push(access(anonymous(), true));
        }
        all
    }

    /// Returns true if `wanted` reaches nothing that this access does not.
    pub(super) fn covers(&self, wanted: &Access<'_>) -> bool {
        let is_same = match (&self.data, &wanted.data) {
            // The same path on another node is other data.
            (Data::Path(a), Data::Path(b)) => {
                a == b && stays_within(wanted.placement, self.placement)
            }
            (Data::Volume(a), Data::Volume(b)) => {
                (&a.name, a.per_replica) == (&b.name, b.per_replica)
            }
            (Data::Anonymous(_, a), Data::Anonymous(_, b)) => a == b,
            (Data::File(_, a), Data::File(_, b)) => a == b,
            _ => false,
        };
        is_same && (self.writes || !wanted.writes)
    }
}

impl Data<'_> {
    /// Returns true if the service may mount some of this data. A mount of a whole tree such as `/`
    /// or `/srv` does not count, because monitoring agents have those.
    pub(super) fn is_mounted_by(&self, spec: &DeploymentSpec, service: &ServiceSpec) -> bool {
        let counts = |it: &&Access<'_>| !matches!(it.data, Data::Path(it) if !is_specific_data(it));
        self.overlaps(&Data::Anonymous(&spec.name, &service.name))
            || Access::of(spec, service, None)
                .iter()
                .filter(counts)
                .any(|it| self.overlaps(&it.data))
    }

    pub(super) fn overlaps(&self, other: &Data<'_>) -> bool {
        match (self, other) {
            (Data::Path(a), Data::Path(b)) => have_common_start(a, b),
            (Data::Volume(a), Data::Volume(b)) => may_name(a, &b.name) || may_name(b, &a.name),
            (Data::Volume(volume), Data::Anonymous(deployment, service))
            | (Data::Anonymous(deployment, service), Data::Volume(volume)) => {
                // Their names are `jaco_<replica>_<12 hex digits>`.
                let end = volume.name.rsplit('_').next().unwrap_or_default();
                let is_digest = end.len() == 12 && end.bytes().all(|it| it.is_ascii_hexdigit());
                volume.name.starts_with(&format!("jaco_{deployment}-{service}-"))
                    && (is_digest || volume.per_replica)
            }
            (Data::Anonymous(a, x), Data::Anonymous(b, y)) => (a, x) == (b, y),
            (Data::File(a, x), Data::File(b, y)) => (a, x) == (b, y),
            _ => false,
        }
    }
}

impl fmt::Display for Data<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Data::Path(path) => f.write_str(path),
            Data::Volume(volume) => f.write_str(&volume.name),
            Data::Anonymous(..) => f.write_str("anonymous"),
            Data::File(_, source) => source.fmt(f),
        }
    }
}

/// Returns true if the volume of some replica may have this name.
pub(super) fn may_name(pattern: &VolumeSpec, name: &str) -> bool {
    let start = || match pattern.name.split_once("{{") {
        Some((fixed, _)) => fixed.trim_end().to_owned(),
        None => format!("{}_", pattern.name),
    };
    pattern.name == name || pattern.per_replica && name.starts_with(&start())
}

/// Returns the source of each project path that is bound in place, and whether it is writable. A
/// path that leads to a part of the system, or above the project, is left out.
pub(super) fn project_binds(spec: &DeploymentSpec) -> impl Iterator<Item = (&str, bool)> {
    spec.all_services().flat_map(|service| {
        service.container.mounts.iter().filter_map(|mount| {
            let source = mount.bind_source().filter(|it| is_specific_data(it))?;
            let is_bound = service.placement.bound_paths.iter().any(|(path, at)| {
                normalise_path(&format!("{}/{path}", at.directory)) == source
                    && !is_inside(&at.directory, source)
            });
            is_bound.then_some((source, !mount.read_only))
        })
    })
}

/// Returns each host path that a bind or a volume mounts, and whether it is writable.
pub(super) fn host_paths(spec: &DeploymentSpec) -> impl Iterator<Item = (&str, bool)> {
    let mounts = spec.all_services().flat_map(|it| &it.container.mounts);
    mounts.filter_map(|mount| {
        let MountKind::Volume { volume, .. } = &mount.kind else {
            return Some((mount.bind_source()?, !mount.read_only));
        };
        let option = |name| spec.volumes.get(volume)?.driver_opts.get(name).map(String::as_str);
        Some((bound_device(option("o"), option("device"))?, !mount.read_only))
    })
}

/// Returns true if `inner` may lie below `outer`.
pub(super) fn is_inside(inner: &str, outer: &str) -> bool {
    have_common_start(inner, outer)
        && Path::new(inner).iter().count() > Path::new(outer).iter().count()
}

/// Returns true if one path may be the other, or lie below it.
fn have_common_start(a: &str, b: &str) -> bool {
    let parts = |path| Path::new(path).iter().filter_map(|it| it.to_str());
    parts(a).zip(parts(b)).all(|(a, b)| a == b || a.contains("{{") || b.contains("{{"))
}
