//! Pins: the constraints by which an apply keeps a service on the node of its project paths, or of
//! an uploaded file that it shares. They move with a switch.
//!
//! Tested by `testdata/apply/moved_paths.txt` of the API.

use super::data_group::DataGroup;
use crate::State;
use crate::apply::replay;
use jaco_model::data::DataSource;
use jaco_model::entity::RevisionRecord;
use jaco_model::spec::{Constraint, ConstraintKey, ServiceSpec};

/// The services of a current revision that are pinned to one node, and that a group would take along.
pub(crate) struct PinnedServices<'a> {
    pub(crate) record: &'a RevisionRecord,
    /// The name of that node.
    pub(crate) host: &'a str,
    /// The services of the group, then the services that must run beside them.
    pub(crate) services: Vec<&'a ServiceSpec>,
}

impl State {
    /// Returns `None` if no service of the group has a pin that a switch could change. A group that
    /// has no data yet starts where the apply has put it.
    pub(crate) fn pinned_services(&self, group: &DataGroup) -> Option<PinnedServices<'_>> {
        if self.predates(replay::MOVES) || group.node.is_none() {
            return None;
        }
        let record: &RevisionRecord = self.current(&group.key.deployment)?;
        let moving = self.moving_services(group);
        let pin = moving.iter().copied().find_map(|service| pins_of(record, service).next())?;
        let host = pin.value.as_str();
        Some(PinnedServices { record, host, services: pinned_with(record, moving, host) })
    }

    /// Says why the pins of a group cannot move with a switch that brings the data `arriving`.
    pub fn reason_to_stay(&self, group: &DataGroup, arriving: &[&DataSource]) -> Option<String> {
        let pinned = self.pinned_services(group)?;
        let mut free = self.uncreated_directories(group);
        free.extend_from_slice(arriving);
        pinned.services.iter().find_map(|service| {
            let name = &service.name;
            let host = pinned.host;
            if let Some(path) = staying_path(service, &free) {
                return Some(format!("{name} also mounts ./{path}, which stays on {host}"));
            }
            if !group.services.contains(name) && self.has_own_data(group, service) {
                return Some(format!("{name} must run beside it, and has other data on {host}"));
            }
            if group.services.contains(name) && !self.has_all_slots(group, pinned.record, service) {
                return Some(format!("all replicas of {name} must stay together on {host}"));
            }
            None
        })
    }

    /// Returns true if a service outside the group has a part, or a written file that no service of
    /// the group mounts.
    fn has_own_data(&self, group: &DataGroup, service: &ServiceSpec) -> bool {
        let deployment = &group.key.deployment;
        let moving = self.moving_services(group);
        let shared = moving.iter().flat_map(|member| self.written_files_of(deployment, member));
        let shared = Vec::from_iter(shared);
        self.groups_of(deployment).iter().any(|other| other.services.contains(&service.name))
            || self.written_files_of(deployment, service).iter().any(|file| !shared.contains(file))
    }

    fn has_all_slots(
        &self,
        group: &DataGroup,
        record: &RevisionRecord,
        service: &ServiceSpec,
    ) -> bool {
        let slots = self.group_slots(group);
        let n_in_group = slots.iter().filter(|(owner, _)| owner.name == service.name).count();
        n_in_group == self.slots_of(&record.spec, service).len()
    }
}

fn staying_path<'a>(service: &'a ServiceSpec, arriving: &[&DataSource]) -> Option<&'a String> {
    let mut bound = service.placement.bound_paths.iter();
    bound.find(|(path, at)| !is_brought(&at.absolute(path), arriving)).map(|(path, _)| path)
}

/// Returns true if all the files of a volume or host path are among the data `arriving`.
pub(crate) fn is_brought(name: &str, arriving: &[&DataSource]) -> bool {
    let source = DataSource::parse(name);
    arriving.iter().any(|brought| source.relation_to(brought).is_within())
}

/// Returns those of `services` that are pinned to `host`, followed by the other services there that
/// must run beside them, also because of a third one.
pub(crate) fn pinned_with<'a>(
    record: &'a RevisionRecord,
    mut services: Vec<&'a ServiceSpec>,
    host: &str,
) -> Vec<&'a ServiceSpec> {
    let is_pinned = |service: &&ServiceSpec| pins_of(record, service).any(|pin| pin.value == host);
    services.retain(is_pinned);
    let mut rest = Vec::from_iter(record.spec.services.values().filter(is_pinned));
    rest.retain(|other| services.iter().all(|service| service.name != other.name));
    let mut next = 0;
    while let Some(service) = services.get(next).copied() {
        services.extend(rest.extract_if(.., |other| must_run_together(service, other)));
        next += 1;
    }
    services
}

/// Returns true if one joins a namespace of the other, or both mount an upload that one can write to.
fn must_run_together(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let shares_file = one.container.files.iter().any(|own| {
        let mut theirs = other.container.files.iter();
        own.source.project_path().is_some()
            && theirs.any(|file| file.source == own.source && !(file.read_only && own.read_only))
    });
    shares_file
        || one.namespace_owners().contains(&other.name)
        || other.namespace_owners().contains(&one.name)
}

/// Returns the pins of a service. It has several only in an earlier revision that cannot run.
pub(crate) fn pins_of<'a>(
    record: &'a RevisionRecord,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = &'a Constraint> {
    service.placement.constraints.iter().filter(move |constraint| {
        let mut bound = service.placement.bound_paths.values();
        let has_path = bound.any(|at| at.node.as_str() == constraint.value);
        let is_for_data = has_path || !constraint.data.is_empty();
        constraint.equal && is_for_data && is_generated(record, constraint)
    })
}

/// Returns true if an apply has added the constraint. Below feature level 6 it leaves no mark, but a
/// user's constraint is in the documents.
pub(crate) fn is_generated(record: &RevisionRecord, constraint: &Constraint) -> bool {
    let documents = [&record.documents.compose, &record.documents.jaco];
    !constraint.data.is_empty()
        || constraint.key == ConstraintKey::Hostname
            && !documents.iter().any(|text| text.to_ascii_lowercase().contains("node.hostname"))
}
