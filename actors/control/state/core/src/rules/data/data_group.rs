//! Data groups: the units of backups and restores. They follow from the current revision and the
//! places of its slots, and are not stored.
//!
//! | the replicas of the linked services | groups |
//! |---|---|
//! | have `per_replica` volumes, templates in their paths, or only anonymous volumes | one each |
//! | have a `shared` volume | one |
//! | any others | one for each node, named after the lowest slot there |
//!
//! The members of a project's group form one instead, which `project_group.rs` builds.
//!
//! Tested by `tests/state/data/groups.rs`.

use super::location::{Location, Seeker};
use crate::State;
use crate::rules::deploy::eligible::eligible_nodes;
use jaco_model::data::{DataSource, DataUse, declared_data, parts_of};
use jaco_model::entity::{GroupKey, GroupOwner, Instance, Part, Slot};
use jaco_model::name::replica_in;
use jaco_model::spec::{
    BackupSpec, Capture, DeploymentSpec, ServiceMode, ServiceSpec, StandbySpec,
};
use jaco_model::template::Task;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, ServiceName};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Bounds the work for the slots that a mistyped replica count has yet to create.
const FUTURE_SLOTS_MAX: usize = 1_000;

/// The services that local data links, with all their data on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataGroup {
    pub key: GroupKey,
    /// The first one names the group, unless that is a project's.
    pub services: Vec<ServiceName>,
    pub location: Location,
    /// The node that `location` names, which may have been removed.
    pub node: Option<NodeId>,
    /// Lacks the anonymous volumes that only an image declares, whose paths the node knows.
    pub parts: Vec<(Part, DataSource)>,
    pub capture: Capture,
    pub backup: Option<BackupSpec>,
    /// The commands and patterns that the members of a project's group have for themselves.
    pub member_backups: BTreeMap<ServiceName, BackupSpec>,
    pub standby: Option<StandbySpec>,
}

impl DataGroup {
    /// Returns the services of a project's group. No other group has members.
    pub fn members(&self) -> &[ServiceName] {
        if self.key.is_project() { &self.services } else { &[] }
    }
}

/// Linked services, each with its slots.
type Members<'a> = [(&'a ServiceSpec, BTreeSet<Slot>)];

impl State {
    /// Returns the groups of a deployment, or none while it is being deleted.
    pub fn groups_of(&self, deployment: &DeploymentName) -> Vec<DataGroup> {
        let mut groups = Vec::from_iter(self.project_group(deployment));
        for services in self.current(deployment).into_iter().flat_map(|record| record.groups()) {
            groups.extend(self.groups_of_linked(deployment, &services));
        }
        groups
    }

    pub fn group(&self, key: &GroupKey) -> Option<DataGroup> {
        let groups = match key.owner() {
            GroupOwner::Project => Vec::from_iter(self.project_group(&key.deployment)),
            GroupOwner::Service(name) => {
                let services = self.current(&key.deployment)?.group_with(name);
                if services.first()?.name != *name {
                    return None;
                }
                self.groups_of_linked(&key.deployment, &services)
            }
        };
        groups.into_iter().find(|group| group.key == *key)
    }

    /// Returns the group of a service. `slot` is required if the service has several.
    /// [`GroupKey::PROJECT`] and each member stand for the project's group.
    pub fn find_group(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
        slot: Option<&Slot>,
    ) -> Result<DataGroup, Fault> {
        if self.stands_for_project(deployment, service)
            && let Some(project) = self.project_group(deployment)
        {
            return Ok(project);
        }
        let (spec, own) = self.live_service(deployment, service)?;
        let linked = self.current(deployment).map(|record| record.group_with(service));
        let mut groups = self.groups_of_linked(deployment, &linked.unwrap_or_default());
        let name = format!("{deployment}/{service}");
        let position = match (slot, groups.len()) {
            (_, 0) => {
                let message = format!("{name} has no local volume and no writable host directory");
                return Err(no_data(&name, message));
            }
            (None, 1) => 0,
            (None, n_groups) => return Err(replica_required(&name, n_groups)),
            (Some(slot), _) => {
                self.position_of_slot(&groups, spec, own, slot).ok_or_else(|| {
                    let replica = replica_in(deployment, service, slot);
                    no_data(&name, format!("there is no replica {replica}"))
                })?
            }
        };
        Ok(groups.swap_remove(position))
    }

    /// Finds the group that is named after a slot, or else one whose data the slot uses.
    fn position_of_slot(
        &self,
        groups: &[DataGroup],
        spec: &DeploymentSpec,
        service: &ServiceSpec,
        slot: &Slot,
    ) -> Option<usize> {
        if let Some(named) = groups.iter().position(|group| group.key.slot == *slot) {
            return Some(named);
        }
        let home = self.home_of(&spec.name, &service.name, slot)?;
        groups.iter().position(|group| self.uses_group(group, spec, service, slot, Some(home)))
    }

    fn live_service(
        &self,
        name: &DeploymentName,
        service: &ServiceName,
    ) -> Result<(&DeploymentSpec, &ServiceSpec), Fault> {
        let spec = self.live_spec(name).ok_or_else(|| {
            let message = format!("there is no deployment \"{name}\"");
            let known =
                self.deployments.keys().filter(|other| *other != name).map(DeploymentName::as_str);
            let fault = Fault::new(ErrorCode::DeploymentNotFound, message).with_deployment(name);
            fault.suggesting(name.as_str(), known)
        })?;
        let unknown = || crate::apply::unknown_service(Some(spec), service);
        Ok((spec, spec.services.get(service).ok_or_else(unknown)?))
    }

    /// Returns the current spec of a deployment that is not being deleted.
    pub fn live_spec(&self, name: &DeploymentName) -> Option<&DeploymentSpec> {
        self.deployments.get(name).filter(|deployment| deployment.deleting.is_none())?;
        self.current(name).map(|record| &*record.spec)
    }

    /// Returns the groups of linked services: none if they have no data, or are in the project's group.
    fn groups_of_linked(&self, name: &DeploymentName, services: &[&ServiceSpec]) -> Vec<DataGroup> {
        let Some((spec, record)) = self.live_spec(name).zip(self.current(name)) else {
            return Vec::new();
        };
        let has_data = |service: &&ServiceSpec| {
            record.with_anonymous_volumes.contains(&service.name)
                || service.backup.is_some()
                || service.standby.is_some()
                || declared_data(spec, service).iter().any(DataUse::is_part)
        };
        if !services.iter().any(has_data) || record.is_project_member(&services[0].name) {
            return Vec::new();
        }
        self.split_by_slot(spec, services)
    }

    fn split_by_slot(&self, spec: &DeploymentSpec, services: &[&ServiceSpec]) -> Vec<DataGroup> {
        let Some(main) = main_service(spec, services.iter().copied()) else { return Vec::new() };
        let members: Vec<_> =
            services.iter().map(|service| (*service, self.slots_of(spec, service))).collect();
        let split = Split::of(spec, main);
        let slots = match split {
            Split::Never => BTreeSet::from([Slot::Index(0)]),
            Split::BySlot | Split::ByNode => self.slots_of(spec, main),
        };
        let is_only = slots.len() == 1;
        let is_exclusive = is_only || split == Split::BySlot;
        let mut used_nodes = BTreeSet::new();
        let mut groups = Vec::new();
        for slot in &slots {
            let parts_on =
                |node: Option<&NodeId>| self.parts_in_slot(spec, &members, slot, is_only, node);
            let home = self.home_of(&spec.name, &main.name, slot);
            let location = self.locate(&parts_on(home), Seeker { slot, home, is_exclusive });
            let node = location.node().cloned();
            let is_first_on_node = node.clone().is_none_or(|node| used_nodes.insert(node));
            if split != Split::BySlot && !is_first_on_node {
                continue;
            }
            let capture = services.iter().find_map(|service| service.capture.clone());
            groups.push(DataGroup {
                key: GroupKey {
                    deployment: spec.name.clone(),
                    service: services[0].name.clone(),
                    slot: slot.clone(),
                },
                services: services.iter().map(|service| service.name.clone()).collect(),
                parts: parts_on(node.as_ref()),
                location,
                node,
                capture: capture.unwrap_or_default(),
                backup: services[0].backup.as_deref().cloned(),
                member_backups: BTreeMap::new(),
                standby: services.iter().find_map(|service| service.standby.clone()),
            });
        }
        groups
    }

    /// Returns the slots that a service has or will get. One without replicas keeps its data in
    /// slot 0.
    pub(crate) fn slots_of(&self, spec: &DeploymentSpec, service: &ServiceSpec) -> BTreeSet<Slot> {
        let key = (spec.name.clone(), service.name.clone());
        let deployment = self.deployments.get(&spec.name);
        let wanted = deployment.and_then(|deployment| self.wanted_replicas(deployment, service));
        let present = self.replicas_of(&key).map(|replica| replica.slot.clone());
        let mut slots: BTreeSet<Slot> =
            present.filter(|slot| matches!(slot, Slot::Index(_)) == wanted.is_some()).collect();
        if let Some(wanted) = wanted {
            let missing = (wanted.max(1) as usize).saturating_sub(slots.len());
            slots.extend(
                self.next_indexes(&key).take(missing.min(FUTURE_SLOTS_MAX)).map(Slot::Index),
            );
        } else {
            let nodes = eligible_nodes(self, &service.placement);
            slots.extend(nodes.map(|node| Slot::Node(node.name.clone())));
        }
        slots
    }

    fn parts_in_slot(
        &self,
        spec: &DeploymentSpec,
        members: &Members<'_>,
        slot: &Slot,
        is_only: bool,
        node: Option<&NodeId>,
    ) -> Vec<(Part, DataSource)> {
        let node = node.and_then(|node| self.nodes.get(node)).map(AsRef::as_ref);
        let mut all = Vec::new();
        for (service, slots) in members {
            let other = slots.first().filter(|first| is_only && matches!(first, Slot::Index(_)));
            let Some(slot) = slots.get(slot).or(other) else { continue };
            let instance = self.last_instance(&spec.name, &service.name, slot);
            all.extend(parts_of(
                spec,
                Task { node, instance, ..Task::of_slot(spec, service, slot) },
            ));
        }
        distinct(&all)
    }

    pub(crate) fn last_instance(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
        slot: &Slot,
    ) -> Option<&Instance> {
        self.newest_instance(self.replicas.get(&replica_in(deployment, service, slot))?)
    }
}

/// Returns the service whose slots are those of the groups: one that lasts, and not an agent that
/// runs on every node.
pub(crate) fn main_service<'a>(
    spec: &DeploymentSpec,
    services: impl Iterator<Item = &'a ServiceSpec>,
) -> Option<&'a ServiceSpec> {
    services.min_by_key(|service| {
        let is_agent = service.mode == ServiceMode::Global && service.backup.is_none();
        (spec.job(service).is_some(), is_agent)
    })
}

/// The way in which the slots of linked services form groups, as in the table above.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Split {
    BySlot,
    Never,
    ByNode,
}

impl Split {
    fn of(spec: &DeploymentSpec, main: &ServiceSpec) -> Split {
        let [first, second] = [0, 1].map(|index| {
            let mut parts = parts_of(spec, Task::of_slot(spec, main, &Slot::Index(index)));
            parts.retain(|(_, source)| !source.is_anonymous());
            parts
        });
        if first.is_empty() || first != second {
            return Split::BySlot;
        }
        let mut volumes = main.mounted_volumes().filter_map(|key| spec.volumes.get(key));
        let has_shared = volumes.any(|volume| volume.shared && volume.is_node_local());
        if has_shared && main.mode != ServiceMode::Global { Split::Never } else { Split::ByNode }
    }
}

/// Keeps one part for each volume, and of nested directories the outermost.
pub(super) fn distinct(all: &[(Part, DataSource)]) -> Vec<(Part, DataSource)> {
    let directories: BTreeSet<&Path> =
        all.iter().filter_map(|(_, source)| source.directory()).map(Path::new).collect();
    let mut seen = BTreeSet::new();
    let mut kept = Vec::new();
    for (part, own) in all {
        // The anonymous volumes of a replica have one source, and differ by their targets.
        let is_repeated = !own.is_anonymous() && !seen.insert(own);
        let is_inside = own.directory().is_some_and(|path| {
            Path::new(path).ancestors().skip(1).any(|outer| directories.contains(outer))
        });
        if !is_repeated && !is_inside {
            kept.push((part.clone(), own.clone()));
        }
    }
    kept
}

fn no_data(service: &str, message: String) -> Fault {
    Fault::new(ErrorCode::NotFound, message).about_data().with_name(service)
}

fn replica_required(service: &str, n_groups: usize) -> Fault {
    let message = format!("{n_groups} replicas of {service} have data of their own");
    Fault::new(ErrorCode::ValidationFailed, message)
        .with("field", "replica")
        .with("reason", "required")
        .with("hint", "say which one is meant with --replica")
}
