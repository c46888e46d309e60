//! The [`groups`] and the [`project_members`] of a stored revision, which are computed once.

use super::{groups, project_members};
use crate::ServiceName;
use crate::entity::RevisionRecord;
use crate::spec::ServiceSpec;
use std::collections::{BTreeMap, BTreeSet};

/// The groups of a revision's services, by their names.
#[derive(Debug)]
pub struct GroupIndex {
    groups: Vec<Vec<ServiceName>>,
    /// The position of each service's group.
    positions: BTreeMap<ServiceName, usize>,
    /// In the order of [`project_members`].
    members: Vec<ServiceName>,
    member_set: BTreeSet<ServiceName>,
}

impl GroupIndex {
    fn of(record: &RevisionRecord) -> GroupIndex {
        let names = |services: Vec<&ServiceSpec>| {
            Vec::from_iter(services.into_iter().map(|service| service.name.clone()))
        };
        let groups = Vec::from_iter(groups(&record.spec).into_iter().map(names));
        let mut positions = BTreeMap::new();
        for (position, group) in groups.iter().enumerate() {
            positions.extend(group.iter().map(|name| (name.clone(), position)));
        }
        let members = names(project_members(&record.spec, &record.with_anonymous_volumes));
        GroupIndex { groups, positions, member_set: members.iter().cloned().collect(), members }
    }
}

impl RevisionRecord {
    /// Returns the [`groups`] of the revision's spec.
    pub fn groups(&self) -> impl Iterator<Item = Vec<&ServiceSpec>> {
        self.group_index().groups.iter().map(|names| self.services_named(names))
    }

    /// Returns the one of the [`groups`] that has the service, which is empty for an unknown one.
    pub fn group_with(&self, service: &ServiceName) -> Vec<&ServiceSpec> {
        let index = self.group_index();
        let Some(position) = index.positions.get(service) else { return Vec::new() };
        self.services_named(&index.groups[*position])
    }

    /// Returns the [`project_members`] of the revision's spec.
    pub fn project_members(&self) -> Vec<&ServiceSpec> {
        if self.spec.project_data.is_none() {
            return Vec::new();
        }
        self.services_named(&self.group_index().members)
    }

    pub fn is_project_member(&self, service: &ServiceName) -> bool {
        self.spec.project_data.is_some() && self.group_index().member_set.contains(service)
    }

    fn group_index(&self) -> &GroupIndex {
        self.group_index.get(|| GroupIndex::of(self))
    }

    fn services_named(&self, names: &[ServiceName]) -> Vec<&ServiceSpec> {
        names.iter().filter_map(|name| self.spec.services.get(name)).collect()
    }
}
