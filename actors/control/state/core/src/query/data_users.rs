//! The node of a data group, and the slots and instances that use its data.

use super::data_group::{DataGroup, main_service};
use super::data_parts::{PartSource, mounted_by, reaches, replica_in, task_of};
use super::shown_instance;
use crate::State;
use jaco_model::entity::{Instance, Part, RolloutState, Slot};
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::template::Task;
use jaco_model::{DeploymentName, NodeId, ServiceName};

impl State {
    /// Returns the node of an instance's data: its own, unless a restore has moved the data since.
    pub fn data_node<'a>(&'a self, instance: &'a Instance) -> &'a NodeId {
        let replica = self.replicas.get(&instance.id.replica);
        replica.and_then(|it| it.restored_on.as_ref()).unwrap_or(&instance.node)
    }

    /// Returns the node on which a slot has or last had its data.
    pub(crate) fn home_of(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
        slot: &Slot,
    ) -> Option<&NodeId> {
        let replica = self.replicas.get(&replica_in(deployment, service, slot))?;
        let last = || shown_instance(self, replica).map(AsRef::as_ref).or(replica.past.last());
        replica.restored_on.as_ref().or_else(|| Some(&last()?.node))
    }

    /// Returns the node with the parts of a slot. With `is_exclusive`, no other slot has data of the
    /// same name.
    pub(super) fn locate<'a>(
        &'a self,
        parts: &[(Part, PartSource)],
        slot: &Slot,
        home: Option<&'a NodeId>,
        is_exclusive: bool,
    ) -> Option<&'a NodeId> {
        let records = parts.iter().map(|(_, source)| self.records_of(source));
        let records = records.into_iter().find(|it| !it.is_empty()).unwrap_or_default();
        let at_home = records.iter().find(|(node, _)| Some(*node) == home);
        let own = || records.iter().find(|(_, owner)| *owner == Some(slot));
        let only = || records.first().filter(|_| is_exclusive && records.len() == 1);
        let recorded = at_home.or_else(own).or_else(only).map(|(node, _)| *node);
        recorded.or(home.filter(|it| self.nodes.contains_key(*it)))
    }

    /// Returns the current and removed nodes that have a volume or directory, each with the slot
    /// that used it last.
    pub(crate) fn records_of(&self, source: &PartSource) -> Vec<(&NodeId, Option<&Slot>)> {
        match source {
            PartSource::Volume { name, .. } => {
                let volumes = self.volumes.range((name.clone(), NodeId::new(""))..).map(|it| it.1);
                let volumes = volumes.take_while(|it| it.name == *name).filter(|it| !it.removing);
                volumes.map(|it| (&it.node, it.slot.as_ref())).collect()
            }
            PartSource::Folder(path) => {
                let members = self.nodes.values().map(|it| (&it.id, &it.folders));
                let all = members.chain(self.tombstones.values().map(|it| (&it.node, &it.folders)));
                let all = all.flat_map(|(node, folders)| folders.iter().map(move |it| (node, it)));
                let own = all.filter(|(_, it)| it.path == *path);
                own.map(|(node, it)| (node, Some(&it.slot))).collect()
            }
            PartSource::Anonymous(_) => Vec::new(),
        }
    }

    /// Returns true if a slot or run whose data is on `node` uses that of the group. One that has no
    /// member as its node may come to use it.
    pub(crate) fn uses_group(
        &self,
        group: &DataGroup,
        spec: &DeploymentSpec,
        service: &ServiceSpec,
        slot: &Slot,
        node: Option<&NodeId>,
    ) -> bool {
        let current = self.current(&group.key.deployment).map(|it| &*it.spec);
        let main = current.and_then(|current| {
            main_service(current, group.services.iter().filter_map(|it| current.services.get(it)))
        });
        if *slot == group.key.slot && main.is_some_and(|it| it.name == service.name) {
            return true;
        }
        let member = node.and_then(|it| self.nodes.get(it)).map(AsRef::as_ref);
        let instance = self.last_instance(&spec.name, &service.name, slot);
        let task = Task { node: member, instance, ..task_of(spec, service, slot) };
        (member.is_none() || node == group.node.as_ref())
            && reaches(&mounted_by(spec, task), &group.parts)
    }

    /// Returns the slots of the current revision that use the group's data, present or not.
    pub(crate) fn group_slots(&self, group: &DataGroup) -> Vec<(&ServiceSpec, Slot)> {
        let Some(spec) = self.live_spec(&group.key.deployment) else { return Vec::new() };
        let services = group.services.iter().filter_map(|it| spec.services.get(it));
        let slots = services.flat_map(|service| {
            self.slots_of(spec, service).into_iter().map(move |slot| (service, slot))
        });
        let is_user = |(service, slot): &(&ServiceSpec, Slot)| {
            let home = self.home_of(&spec.name, &service.name, slot);
            self.uses_group(group, spec, service, slot, home)
        };
        slots.filter(is_user).collect()
    }

    /// Returns the instances that may have a container on the group's data, also those of runs and
    /// of earlier revisions. A slot that has moved may still have one on another node.
    pub fn group_instances(&self, group: &DataGroup) -> Vec<&Instance> {
        let is_user = |instance: &&Instance| {
            self.specs_of(instance).is_some_and(|(spec, service)| {
                self.uses_group(
                    group,
                    spec,
                    service,
                    &instance.slot,
                    Some(self.data_node(instance)),
                )
            })
        };
        self.instances_in(&group.key.deployment).map(AsRef::as_ref).filter(is_user).collect()
    }

    /// Returns true while a rollout replaces instances of the group. That of a stopped or held
    /// service makes no progress, and does not count.
    pub fn is_group_rolling_out(&self, group: &DataGroup) -> bool {
        let name = &group.key.deployment;
        let is_rolling = |service: &ServiceName| {
            let rollout = self.rollouts.get(&(name.clone(), service.clone()));
            !self.is_stopped(name, service)
                && rollout.is_some_and(|it| {
                    matches!(it.state, RolloutState::InProgress | RolloutState::Aborted)
                })
        };
        group.services.iter().any(is_rolling) && self.holding_restore(&group.key).is_none()
    }
}
