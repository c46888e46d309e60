//! The name of a data group, and the part of a manifest that it stands for.

use super::Slot;
use crate::{DeploymentName, ServiceName};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Names a data group: the services that local volumes link, with all their data on one node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GroupKey {
    pub deployment: DeploymentName,
    /// The stored name of its [`GroupOwner`].
    pub service: ServiceName,
    /// Replicas with data of their own are separate groups. Those that share it have index 0.
    pub slot: Slot,
}

impl GroupKey {
    /// Stands for the service in the key of a project's group. No service can have this name.
    pub const PROJECT: &str = "@project";

    /// Returns the key of the group that the top-level `standby` or `backup` makes.
    pub fn of_project(deployment: DeploymentName) -> GroupKey {
        GroupKey { deployment, service: GroupKey::PROJECT.into(), slot: Slot::Index(0) }
    }

    pub fn owner(&self) -> GroupOwner<'_> {
        GroupOwner::named(&self.service)
    }

    pub fn is_project(&self) -> bool {
        self.owner() == GroupOwner::Project
    }

    /// Returns true if the anonymous volumes of its services in this slot belong to the group.
    pub fn covers(&self, slot: &Slot) -> bool {
        self.is_project() || self.slot == *slot
    }

    /// Returns the [`super::Part::replica`] of the anonymous volumes of a slot.
    pub fn replica_of(&self, slot: &Slot) -> u32 {
        match slot {
            Slot::Index(index) if self.is_project() => *index,
            // Each replica with data of its own is the first of its group.
            Slot::Index(_) | Slot::Node(_) => 0,
        }
    }

    /// Reverses [`GroupKey::replica_of`] for a slot that the group covers.
    pub fn slot_of(&self, replica: u32) -> Slot {
        if self.is_project() { Slot::Index(replica) } else { self.slot.clone() }
    }

    pub fn with_service(&self, service: &ServiceName) -> GroupKey {
        GroupKey { service: service.clone(), ..self.clone() }
    }

    /// Returns the keys under the names of those of `services` that do not name this group.
    pub fn with_other_services(&self, services: &[ServiceName]) -> Vec<GroupKey> {
        let others = services.iter().filter(|service| **service != self.service);
        others.map(|service| self.with_service(service)).collect()
    }

    /// Returns `name` if it stands for one member, and `None` if it stands for the whole group. Only a
    /// project's group has members.
    pub fn member<'a>(&self, name: &'a ServiceName) -> Option<&'a ServiceName> {
        match self.owner() {
            GroupOwner::Project => GroupOwner::named(name).service(),
            GroupOwner::Service(_) => None,
        }
    }

    /// Returns the name for the data of one service. Only in a project's group is that a name of
    /// its own.
    pub fn for_member(&self, member: &ServiceName) -> GroupKey {
        self.with_service(self.owner().service().unwrap_or(member))
    }
}

/// The part of a manifest that names a data group, and has its `backup` and `standby`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupOwner<'a> {
    /// The top level. The group has all replicas of all members.
    Project,
    /// The service that has one of these keys, or else the first one by name.
    Service(&'a ServiceName),
}

impl<'a> GroupOwner<'a> {
    pub fn named(name: &'a ServiceName) -> GroupOwner<'a> {
        match name.as_str() {
            GroupKey::PROJECT => GroupOwner::Project,
            _ => GroupOwner::Service(name),
        }
    }

    pub fn service(self) -> Option<&'a ServiceName> {
        match self {
            GroupOwner::Project => None,
            GroupOwner::Service(name) => Some(name),
        }
    }

    /// Returns the place of its `backup` and `standby` in a compose file, to follow "the" in a hint.
    pub fn place_in_file(self) -> &'static str {
        match self {
            GroupOwner::Project => "top level of the file",
            GroupOwner::Service(_) => "service",
        }
    }
}

/// Formats as `shop/db`, or `shop/db@1` for a further replica. This is also the path of the group's
/// repository in a target.
impl fmt::Display for GroupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.deployment, self.service)?;
        match &self.slot {
            Slot::Index(0) => Ok(()),
            Slot::Index(index) => write!(f, "@{index}"),
            Slot::Node(node) => write!(f, "@{node}"),
        }
    }
}
