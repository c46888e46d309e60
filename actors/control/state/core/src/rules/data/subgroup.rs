//! Subgroups: the members of a project's group that share data, and would be a group without it.
//!
//! A subgroup has the key, and so the one operation, of the project's group.

use super::data_group::DataGroup;
use crate::State;
use jaco_model::data::linked_to;
use jaco_model::entity::DataOperation;
use jaco_model::{NodeId, ServiceName};

impl State {
    /// Returns a project's group with only `member`, which comes first, and the services that share
    /// its data. Any other group is returned whole, and so is one without that member.
    pub fn subgroup(&self, group: &DataGroup, member: &ServiceName) -> DataGroup {
        let mut subgroup = group.clone();
        if group.members().contains(member)
            && let Some(spec) = self.live_spec(&group.key.deployment)
            && let Some(record) = self.current(&group.key.deployment)
            && let Some(service) = spec.services.get(member)
        {
            let linked = linked_to(spec, service, record.group_with(member).into_iter());
            let services = Vec::from_iter(linked.iter().map(|service| service.name.clone()));
            subgroup.parts.retain(|(part, _)| services.contains(&part.service));
            subgroup.member_backups.retain(|service, _| services.contains(service));
            subgroup.services = services;
        }
        subgroup
    }

    /// Returns true for a project's group with several subgroups.
    pub fn is_divisible(&self, group: &DataGroup) -> bool {
        let Some(member) = group.services.first() else { return false };
        self.subgroup(group, member).services.len() < group.services.len()
    }

    /// Returns as much of a group as a restore onto `node` stops. All members change their node
    /// together, whichever of them gets data.
    pub fn stopped_by_restore(
        &self,
        group: &DataGroup,
        member: Option<&ServiceName>,
        node: &NodeId,
    ) -> DataGroup {
        match member {
            Some(member) if group.node.as_ref() == Some(node) => self.subgroup(group, member),
            Some(_) | None => group.clone(),
        }
    }

    /// Returns the group of an operation, without the members that a restore leaves running.
    pub fn group_affected_by(&self, operation: &DataOperation) -> Option<DataGroup> {
        let group = self.group(&operation.group)?;
        Some(self.stopped_by_restore(&group, operation.restored_member(), &operation.node))
    }
}
