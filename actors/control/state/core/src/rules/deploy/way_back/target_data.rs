//! The data of the revision to which an undo returns.
//!
//! Other revisions may mount it in other services and at other paths, so it is identified by the names of
//! its volumes and host directories.

use super::changes::{Change, ChangeKind};
use super::refusals;
use crate::{DataGroup, LocalData, State};
use jaco_model::data::keeps_anonymous_volumes;
use jaco_model::entity::{Part, PartKind, RevisionRecord};
use jaco_model::{Fault, ServiceName};
use std::fmt;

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
        current: &[DataGroup],
        changes: &[Change<'_>],
    ) -> Result<(), Fault> {
        for mounted in self.mounts.iter().filter(|mounted| !mounted.is_in_any(current)) {
            let has_changed_it = |change: &&Change<'_>| {
                change.has_changed(self) && mounted.was_open_to(state, change)
            };
            if let Some(change) = changes.iter().find(has_changed_it) {
                return Err(refusals::no_longer_mounted(change.record, mounted));
            }
        }
        Ok(())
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

    fn was_open_to(&self, state: &State, change: &Change<'_>) -> bool {
        if matches!(change.kind, ChangeKind::Undo) {
            return change.has_replaced(self);
        }
        let name = &change.record.spec.name;
        let then = state.at_revision(name, change.record.number);
        then.is_some_and(|then| self.is_in_any(&then.groups_of(name)))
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
