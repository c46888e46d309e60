//! The policy of the privileged right over [`jaco_model::data`], which errs towards an overlap.
//!
//! It judges declarations instead of one slot's data, so a name or path with a template stands for
//! all that it may expand to. Mounts of any storage count, and so do secrets and configs.

use super::difference::stays_within;
use jaco_model::DeploymentName;
use jaco_model::data::{Declaration, Relation, declared_data, is_specific_data};
use jaco_model::entity::RevisionRecord;
use jaco_model::name::normalise_path;
use jaco_model::spec::{DeploymentSpec, ServiceSpec, VolumeSpec};
use std::fmt;
use std::path::Path;

/// One service's access to some data.
#[derive(Debug)]
pub(super) struct Access<'a> {
    deployment: &'a DeploymentName,
    service: &'a ServiceSpec,
    pub(super) declaration: Declaration<'a>,
    pub(super) writes: bool,
}

impl<'a> Access<'a> {
    /// Lists the mounts of a service. `current` tells whether its image has anonymous volumes.
    pub(super) fn of(
        spec: &'a DeploymentSpec,
        service: &'a ServiceSpec,
        current: Option<&RevisionRecord>,
    ) -> Vec<Access<'a>> {
        let access =
            |declaration, writes| Access { deployment: &spec.name, service, declaration, writes };
        let uses = declared_data(spec, service).into_iter();
        let mut all = Vec::from_iter(uses.map(|used| access(used.declaration, used.is_writable)));
        for file in &service.container.files {
            if file.source.project_path().is_none() {
                all.push(access(Declaration::Upload(&file.source), !file.read_only));
            }
        }
        if current.is_some_and(|record| record.with_anonymous_volumes.contains(&service.name)) {
            all.push(access(Declaration::Anonymous, true));
        }
        all
    }

    /// Returns true if `wanted` reaches nothing that this access does not.
    pub(super) fn covers(&self, wanted: &Access<'_>) -> bool {
        use Declaration::{Anonymous, Bind, Upload, Volume};
        let is_same = match (self.declaration, wanted.declaration) {
            // The same path on another node is other data.
            (Bind(own), Bind(other)) => {
                own == other && stays_within(&wanted.service.placement, &self.service.placement)
            }
            (Volume(_, own), Volume(_, other)) => {
                own.name == other.name && own.per_replica == other.per_replica
            }
            (Anonymous, Anonymous) => self.service.name == wanted.service.name,
            (Upload(own), Upload(other)) => own == other,
            _ => false,
        };
        is_same && (self.writes || !wanted.writes)
    }

    /// Returns true if a service may mount some of this data. A mount of a whole tree such as `/` or
    /// `/srv` does not count, because monitoring agents have those.
    pub(super) fn is_shared_with(&self, spec: &DeploymentSpec, service: &ServiceSpec) -> bool {
        let mut theirs = Access::of(spec, service, None);
        theirs.retain(|access| match access.declaration {
            Declaration::Bind(path) => is_specific_data(path),
            _ => true,
        });
        // Any image may declare anonymous volumes.
        let declaration = Declaration::Anonymous;
        theirs.push(Access { deployment: &spec.name, service, declaration, writes: true });
        theirs.iter().any(|other| self.may_overlap(other))
    }

    fn may_overlap(&self, other: &Access<'_>) -> bool {
        use Declaration::{Anonymous, Bind, Upload, Volume};
        let is_same_deployment = self.deployment == other.deployment;
        match (self.declaration, other.declaration) {
            (Bind(own), Bind(theirs)) => Relation::of_paths(own, theirs) != Relation::Apart,
            (Volume(_, own), Volume(_, theirs)) => may_share_name(own, theirs),
            (Volume(_, own), Anonymous) => other.may_be_anonymous(own),
            (Anonymous, Volume(_, theirs)) => self.may_be_anonymous(theirs),
            (Anonymous, Anonymous) => is_same_deployment && self.service.name == other.service.name,
            // The services of one node share their copy of an upload.
            (Upload(own), Upload(theirs)) => is_same_deployment && own == theirs,
            _ => false,
        }
    }

    /// Returns true if a named volume may be an anonymous one of this service. Their names are
    /// `jaco_<replica>_<12 hex digits>`.
    fn may_be_anonymous(&self, volume: &VolumeSpec) -> bool {
        let end = volume.name.rsplit('_').next().unwrap_or_default();
        let is_digest = end.len() == 12 && end.bytes().all(|byte| byte.is_ascii_hexdigit());
        volume.name.starts_with(&format!("jaco_{}-{}-", self.deployment, self.service.name))
            && (is_digest || volume.per_replica)
    }
}

/// Names the data.
impl fmt::Display for Access<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.declaration {
            Declaration::Bind(path) => f.write_str(path),
            Declaration::Volume(_, volume) => f.write_str(&volume.name),
            Declaration::Anonymous => f.write_str("anonymous"),
            Declaration::Upload(source) => source.fmt(f),
        }
    }
}

/// Returns true if some replicas may get the same volume from the two.
pub(super) fn may_share_name(own: &VolumeSpec, other: &VolumeSpec) -> bool {
    may_name(own, &other.name) || may_name(other, &own.name)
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
            let source = mount.bind_source().filter(|path| is_specific_data(path))?;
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
    let uses = spec.all_services().flat_map(|service| declared_data(spec, service));
    uses.filter_map(|used| match used.declaration {
        Declaration::Bind(path) => Some((path, used.is_writable)),
        Declaration::Volume(_, volume) => Some((volume.bound_directory()?, used.is_writable)),
        Declaration::Anonymous | Declaration::Upload(_) => None,
    })
}

/// Returns true if `inner` may lie below `outer`.
pub(super) fn is_inside(inner: &str, outer: &str) -> bool {
    match Relation::of_paths(inner, outer) {
        Relation::Inside => true,
        Relation::MayOverlap => Path::new(inner).iter().count() > Path::new(outer).iter().count(),
        Relation::Same | Relation::Contains | Relation::Apart => false,
    }
}
