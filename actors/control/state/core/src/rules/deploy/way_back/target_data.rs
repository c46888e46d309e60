//! The data of the revision to which an undo returns.
//!
//! Other revisions may mount it in other services and at other paths, so it is identified by the names of
//! its volumes and host directories. They may also mount a directory inside or around one of those, which
//! lets their code change it, but is no place to which it can return.

use super::changes::Change;
use super::refusals;
use crate::{DataGroup, LocalData, State};
use jaco_model::data::{keeps_anonymous_volumes, shares_data};
use jaco_model::entity::{Part, PartKind, RevisionRecord};
use jaco_model::{DeploymentName, Fault, Revision, ServiceName};
use std::fmt;
use std::path::Path;

/// The data that some services of the target revision share.
#[derive(Debug)]
pub(super) struct TargetData {
    pub(super) local: LocalData,
    pub(super) mounts: Vec<Mounted>,
}

/// Data as any revision knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Mounted {
    /// A volume or host directory, by the name of its copies.
    Named(String),
    /// The anonymous volumes of a service, whose paths only its node knows.
    Anonymous(ServiceName),
}

/// Returns the lasting data of a kept revision.
pub(super) fn of(state: &State, target: &RevisionRecord) -> Vec<TargetData> {
    let spec = &target.spec;
    let earlier = state.at_revision(&spec.name, target.number);
    let all = earlier.map(|earlier| earlier.local_data(&spec.name)).unwrap_or_default();
    let has_volumes_of_image = |name: &&ServiceName| {
        target.with_anonymous_volumes.contains(*name)
            && spec.services.get(*name).is_some_and(|own| keeps_anonymous_volumes(spec, own))
    };
    let with_mounts = |local: LocalData| {
        let DataGroup { parts, services, .. } = &local.group;
        let declared =
            parts.iter().map(|(part, source)| Mounted::of(part, &source.copy_name(part)));
        let of_images = services.iter().filter(has_volumes_of_image).cloned();
        let mounts = Vec::from_iter(declared.chain(of_images.map(Mounted::Anonymous)));
        TargetData { local, mounts }
    };
    all.into_iter().map(with_mounts).collect()
}

/// Returns the data of all groups of a revision, or `None` if that is not kept.
pub(super) fn mounted_by(
    state: &State,
    name: &DeploymentName,
    number: Revision,
) -> Option<Vec<Mounted>> {
    let mut all = Vec::new();
    for DataGroup { parts, services, .. } in state.at_revision(name, number)?.groups_of(name) {
        all.extend(parts.iter().map(|(part, source)| Mounted::of(part, &source.copy_name(part))));
        all.extend(services.into_iter().map(Mounted::Anonymous));
    }
    Some(all)
}

impl TargetData {
    pub(super) fn services(&self) -> &[ServiceName] {
        &self.local.group.services
    }

    /// Returns true if the group has any of it.
    pub(super) fn is_in(&self, group: &DataGroup) -> bool {
        self.mounts.iter().any(|mounted| mounted.is_in(group))
    }

    /// Rejects data that a revision has changed and a later one has dropped. A switch replaces only what
    /// the `current` groups have. Data that was dropped before any change needs none.
    pub(super) fn check_still_mounted(
        &self,
        state: &State,
        target: &RevisionRecord,
        current: &[DataGroup],
        changes: &[Change<'_>],
    ) -> Result<(), Fault> {
        for mounted in self.mounts.iter().filter(|mounted| !mounted.is_in_any(current)) {
            let Some(change) = self.first_change_of(state, mounted, changes) else { continue };
            if change.mounts(state).contains(mounted) {
                return Err(refusals::no_longer_mounted(change.record, mounted));
            }
            return Err(refusals::changed_through_other_mount(change.record, mounted, target));
        }
        Ok(())
    }

    /// Returns the first change that could write to one of its mounts.
    pub(super) fn first_change_of<'a>(
        &self,
        state: &State,
        mounted: &Mounted,
        changes: &'a [Change<'a>],
    ) -> Option<&'a Change<'a>> {
        let mut own = changes.iter().filter(|change| change.has_changed(self));
        own.find(|change| change.mounts(state).iter().any(|other| mounted.overlaps(other)))
    }
}

impl Mounted {
    /// Identifies a part whose copies have this name.
    pub(super) fn of(part: &Part, name: &str) -> Mounted {
        match part.kind {
            PartKind::Anonymous => Mounted::Anonymous(part.service.clone()),
            PartKind::Volume(_) | PartKind::Directory => Mounted::Named(name.to_owned()),
        }
    }

    pub(super) fn is_in(&self, group: &DataGroup) -> bool {
        match self {
            Mounted::Named(name) => {
                group.parts.iter().any(|(part, source)| source.copy_name(part) == *name)
            }
            Mounted::Anonymous(service) => group.services.contains(service),
        }
    }

    fn is_in_any(&self, groups: &[DataGroup]) -> bool {
        groups.iter().any(|group| self.is_in(group))
    }

    /// Returns true for the same data, and for host directories of which one is inside the other.
    pub(super) fn overlaps(&self, other: &Mounted) -> bool {
        let directories = self.directory().zip(other.directory());
        self == other || directories.is_some_and(|(own, other)| shares_data(own, other))
    }

    fn directory(&self) -> Option<&str> {
        let Mounted::Named(name) = self else { return None };
        Path::new(name).is_absolute().then_some(name.as_str())
    }
}

impl fmt::Display for Mounted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Mounted::Named(name) => f.write_str(name),
            Mounted::Anonymous(service) => write!(f, "the anonymous volumes of {service}"),
        }
    }
}
