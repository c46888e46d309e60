//! Data groups: the units of backups and restores. They follow from the current revision and the
//! places of its slots, and are not stored.
//!
//! | the replicas of the linked services | groups |
//! |---|---|
//! | have `per_replica` volumes, templates in their paths, or only anonymous volumes | one each |
//! | have a `shared` volume | one |
//! | any others | one for each node, named after the lowest slot there |
//!
//! Tested by `tests/state/data_groups.rs`.

use super::data_parts::{
    PartSource, declares_data, distinct, partition, parts_of, replica_in, task_of,
};
use super::eligible_nodes;
use crate::State;
use jaco_model::entity::{GroupKey, Instance, Part, Slot};
use jaco_model::spec::{BackupSpec, Capture, DeploymentSpec, ServiceMode, ServiceSpec};
use jaco_model::template::Task;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, ServiceName};
use std::collections::BTreeSet;

/// Bounds the work for the slots that a mistyped replica count has yet to create.
const FUTURE_SLOTS_MAX: usize = 1_000;

/// The services that local data links, with all their data on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataGroup {
    pub key: GroupKey,
    /// The first one names the group.
    pub services: Vec<ServiceName>,
    /// The node of its data, which may have been removed. `None` before the first placement.
    pub node: Option<NodeId>,
    /// Lacks the anonymous volumes that only an image declares, whose paths the node knows.
    pub parts: Vec<(Part, PartSource)>,
    pub capture: Capture,
    pub backup: Option<BackupSpec>,
}

/// Linked services, each with its slots.
type Members<'a> = [(&'a ServiceSpec, BTreeSet<Slot>)];

impl State {
    /// Returns the groups of a deployment, or none while it is being deleted.
    pub fn groups_of(&self, deployment: &DeploymentName) -> Vec<DataGroup> {
        self.groups_where(deployment, |_| true)
    }

    pub fn group(&self, key: &GroupKey) -> Option<DataGroup> {
        let groups = self.groups_where(&key.deployment, |all| all[0].name == key.service);
        groups.into_iter().find(|it| it.key == *key)
    }

    /// Returns the group of a service. `slot` is required if the service has several.
    pub fn find_group(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
        slot: Option<&Slot>,
    ) -> Result<DataGroup, Fault> {
        let (spec, own) = self.live_service(deployment, service)?;
        let mut groups =
            self.groups_where(deployment, |all| all.iter().any(|it| it.name == *service));
        let not_found = |message: String| {
            let name = format!("{deployment}/{service}");
            Fault::new(ErrorCode::NotFound, message).with("kind", "data").with("name", name)
        };
        let position = match (slot, groups.len()) {
            (_, 0) => {
                let message = "has no local volume and no writable host directory";
                return Err(not_found(format!("{deployment}/{service} {message}")));
            }
            (None, 1) => Some(0),
            (None, n_groups) => {
                let message =
                    format!("{n_groups} replicas of {deployment}/{service} have data of their own");
                return Err(Fault::new(ErrorCode::ValidationFailed, message)
                    .with("field", "replica")
                    .with("reason", "required")
                    .with("hint", "say which one is meant with --replica"));
            }
            (Some(slot), _) => groups.iter().position(|it| it.key.slot == *slot).or_else(|| {
                let home = self.home_of(deployment, service, slot)?;
                groups.iter().position(|it| self.uses_group(it, spec, own, slot, Some(home)))
            }),
        };
        position.map(|it| groups.swap_remove(it)).ok_or_else(|| {
            let replica = replica_in(deployment, service, slot.unwrap_or(&Slot::Index(0)));
            not_found(format!("there is no replica {replica}"))
        })
    }

    fn live_service(
        &self,
        name: &DeploymentName,
        service: &ServiceName,
    ) -> Result<(&DeploymentSpec, &ServiceSpec), Fault> {
        let spec = self.live_spec(name).ok_or_else(|| {
            let message = format!("there is no deployment \"{name}\"");
            let known =
                self.deployments.keys().filter(|it| *it != name).map(DeploymentName::as_str);
            let fault = Fault::new(ErrorCode::DeploymentNotFound, message).with("deployment", name);
            fault.suggesting(name.as_str(), known)
        })?;
        let unknown = || crate::apply::unknown_service(Some(spec), service);
        Ok((spec, spec.services.get(service).ok_or_else(unknown)?))
    }

    /// Returns the current spec of a deployment that is not being deleted.
    pub(crate) fn live_spec(&self, name: &DeploymentName) -> Option<&DeploymentSpec> {
        self.deployments.get(name).filter(|it| it.deleting.is_none())?;
        self.current(name).map(|record| &*record.spec)
    }

    fn groups_where(
        &self,
        name: &DeploymentName,
        is_meant: impl Fn(&[&ServiceSpec]) -> bool,
    ) -> Vec<DataGroup> {
        let Some((spec, record)) = self.live_spec(name).zip(self.current(name)) else {
            return Vec::new();
        };
        let has_data = |service: &&ServiceSpec| {
            record.with_anonymous_volumes.contains(&service.name) || declares_data(spec, service)
        };
        let linked =
            partition(spec).into_iter().filter(|it| is_meant(it) && it.iter().any(has_data));
        linked.flat_map(|services| self.split_by_slot(spec, &services)).collect()
    }

    fn split_by_slot(&self, spec: &DeploymentSpec, services: &[&ServiceSpec]) -> Vec<DataGroup> {
        let Some(main) = main_service(spec, services.iter().copied()) else { return Vec::new() };
        let members: Vec<_> = services.iter().map(|it| (*it, self.slots_of(spec, it))).collect();
        let [first, second] = [0, 1].map(|index| {
            let mut parts = parts_of(spec, task_of(spec, main, &Slot::Index(index)));
            parts.retain(|(_, source)| !source.is_anonymous());
            parts
        });
        let is_per_slot = first.is_empty() || first != second;
        let mut volumes = main.mounted_volumes().filter_map(|key| spec.volumes.get(key));
        let is_shared = !is_per_slot
            && main.mode != ServiceMode::Global
            && volumes.any(|it| it.shared && it.is_node_local());
        let slots = if is_shared { [Slot::Index(0)].into() } else { self.slots_of(spec, main) };
        let mut used = BTreeSet::new();
        let mut groups = Vec::new();
        for slot in &slots {
            let home = self.home_of(&spec.name, &main.name, slot);
            let is_only = slots.len() == 1;
            let parts = |node| self.parts_in_slot(spec, &members, slot, is_only, node);
            let node = self.locate(&parts(home), slot, home, is_only || is_per_slot);
            if is_per_slot || node.is_none_or(|node| used.insert(node)) {
                let (deployment, service) = (spec.name.clone(), services[0].name.clone());
                groups.push(DataGroup {
                    key: GroupKey { deployment, service, slot: slot.clone() },
                    services: services.iter().map(|it| it.name.clone()).collect(),
                    node: node.cloned(),
                    parts: parts(node),
                    capture: services.iter().find_map(|it| it.capture.clone()).unwrap_or_default(),
                    backup: services[0].backup.as_deref().cloned(),
                });
            }
        }
        groups
    }

    /// Returns the slots that a service has or will get. One without replicas keeps its data in
    /// slot 0.
    pub(crate) fn slots_of(&self, spec: &DeploymentSpec, service: &ServiceSpec) -> BTreeSet<Slot> {
        let key = (spec.name.clone(), service.name.clone());
        let deployment = self.deployments.get(&spec.name);
        let wanted = deployment.and_then(|it| self.wanted_replicas(it, service));
        let present = self.replicas_of(&key).map(|it| it.slot.clone());
        let mut slots: BTreeSet<Slot> =
            present.filter(|it| matches!(it, Slot::Index(_)) == wanted.is_some()).collect();
        if let Some(wanted) = wanted {
            let missing = (wanted.max(1) as usize).saturating_sub(slots.len());
            slots.extend(
                self.next_indexes(&key).take(missing.min(FUTURE_SLOTS_MAX)).map(Slot::Index),
            );
        } else {
            let nodes = eligible_nodes(self, &service.placement);
            slots.extend(nodes.map(|it| Slot::Node(it.name.clone())));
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
    ) -> Vec<(Part, PartSource)> {
        let node = node.and_then(|it| self.nodes.get(it)).map(AsRef::as_ref);
        let mut all = Vec::new();
        for (service, slots) in members {
            let other = slots.first().filter(|it| is_only && matches!(it, Slot::Index(_)));
            let Some(slot) = slots.get(slot).or(other) else { continue };
            let instance = self.last_instance(&spec.name, &service.name, slot);
            all.extend(parts_of(spec, Task { node, instance, ..task_of(spec, service, slot) }));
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
pub(super) fn main_service<'a>(
    spec: &DeploymentSpec,
    services: impl Iterator<Item = &'a ServiceSpec>,
) -> Option<&'a ServiceSpec> {
    services.min_by_key(|it| {
        (spec.job(it).is_some(), it.mode == ServiceMode::Global && it.backup.is_none())
    })
}
