//! The slots and instances that use the data of a group.

use super::data_group::{DataGroup, main_service};
use crate::State;
use jaco_model::data::mounts_any;
use jaco_model::entity::{Instance, RolloutState, Slot};
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::template::Task;
use jaco_model::{NodeId, ServiceName};

impl State {
    /// Returns true if a slot or run whose data is on `node` uses the group's data. A slot or run
    /// that is on no member may use that data later.
    pub(crate) fn uses_group(
        &self,
        group: &DataGroup,
        spec: &DeploymentSpec,
        service: &ServiceSpec,
        slot: &Slot,
        node: Option<&NodeId>,
    ) -> bool {
        if group.members().contains(&service.name) {
            // Only the members of a real project's group are all on its node.
            let is_elsewhere = node.is_some() && node != group.node.as_ref();
            return !(is_elsewhere && self.is_joined_for_backup(group, &service.name));
        }
        if *slot == group.key.slot && self.is_main_service(group, &service.name) {
            return true;
        }
        let member = node.and_then(|node| self.nodes.get(node)).map(AsRef::as_ref);
        if member.is_some() && node != group.node.as_ref() {
            return false;
        }
        let instance = self.last_instance(&spec.name, &service.name, slot);
        let task = Task { node: member, instance, ..Task::of_slot(spec, service, slot) };
        mounts_any(spec, task, &group.parts)
    }

    fn is_main_service(&self, group: &DataGroup, name: &ServiceName) -> bool {
        let Some(record) = self.current(&group.key.deployment) else { return false };
        let services = group.services.iter().filter_map(|name| record.spec.services.get(name));
        main_service(&record.spec, services).is_some_and(|main| main.name == *name)
    }

    /// Returns the slots of the current revision that use the group's data, present or not.
    pub(crate) fn group_slots(&self, group: &DataGroup) -> Vec<(&ServiceSpec, Slot)> {
        let Some(spec) = self.live_spec(&group.key.deployment) else { return Vec::new() };
        let services = group.services.iter().filter_map(|name| spec.services.get(name));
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

    /// Returns a service of the group that is not stopped, and whose rollout is in progress.
    pub fn rolling_service<'a>(&self, group: &'a DataGroup) -> Option<&'a ServiceName> {
        let name = &group.key.deployment;
        let is_rolling = |service: &ServiceName| {
            let rollout = self.rollouts.get(&(name.clone(), service.clone()));
            !self.is_stopped(name, service)
                && rollout.is_some_and(|rollout| {
                    matches!(rollout.state, RolloutState::InProgress | RolloutState::Aborted)
                })
        };
        group.services.iter().find(|service| is_rolling(service))
    }
}
