//! The reasons why a restore or promotion may not put a group's data on a node.
//!
//! The state machine refuses for the lasting ones, at the start and again before the switch. The API
//! also heeds the others when it selects the node of a restore.

use super::data_group::DataGroup;
use super::pins::pins_of;
use crate::State;
use jaco_model::ServiceName;
use jaco_model::data::DataSource;
use jaco_model::entity::{Defect, Node, NodeStatus, Slot};
use jaco_model::spec::{Constraint, ServiceMode, ServiceSpec};

/// A reason why the services of a group could not start on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    NotReady(NodeStatus),
    /// The node is cordoned or drained.
    Cordoned,
    /// The group is that of a global service's replica on another node.
    OtherHost,
    /// The manifest excludes the node: by this constraint, or without one by `hosts`.
    Placement(ServiceName, Option<Constraint>),
    /// An apply has tied the service to other data, which the switch does not bring.
    OtherData(ServiceName),
    Defect(Defect),
    /// The node reports this condition, which may pass at any time.
    Condition(&'static str),
    /// A service wants this platform.
    Platform(String),
}

impl State {
    /// Returns the obstacles to a switch that brings the data `arriving` to `node`, in the order of
    /// their variants. Obstacles from the services' placement come in the order of the services.
    pub fn switch_obstacles(
        &self,
        group: &DataGroup,
        arriving: &[&DataSource],
        node: &Node,
    ) -> Vec<Obstacle> {
        let mut obstacles = Vec::new();
        if node.status != NodeStatus::Ready {
            obstacles.push(Obstacle::NotReady(node.status));
        }
        if !node.schedulable {
            obstacles.push(Obstacle::Cordoned);
        }
        if matches!(&group.key.slot, Slot::Node(host) if *host != node.name) {
            obstacles.push(Obstacle::OtherHost);
        }
        let services = self.moving_services(group);
        obstacles.extend(self.placement_obstacles(group, arriving, node));
        obstacles.extend(self.barring_defect(node).map(Obstacle::Defect));
        for condition in Node::NETWORK_CONDITIONS.into_iter().chain(Node::ENGINE_CONDITIONS) {
            // The group may stay on a full disk, and the agent checks that the backup fits there.
            let is_tolerated =
                condition == Node::DISK_PRESSURE && group.node.as_ref() == Some(&node.id);
            if node.has_condition(condition) && !is_tolerated {
                obstacles.push(Obstacle::Condition(condition));
            }
        }
        for wanted in services.iter().filter_map(|service| service.container.platform.as_ref()) {
            if !node.runs_platform(wanted) {
                obstacles.push(Obstacle::Platform(wanted.clone()));
            }
        }
        obstacles
    }

    /// Returns the services with a slot that must run on the group's node. A global one that only
    /// shares the data runs wherever it may.
    pub fn moving_services(&self, group: &DataGroup) -> Vec<&ServiceSpec> {
        let mut services = Vec::from_iter(self.group_slots(group).iter().map(|slot| slot.0));
        services.retain(|service| service.mode != ServiceMode::Global);
        services.dedup_by_key(|service| service.name.clone());
        services
    }

    /// Judges the services of the group, and those that their pins take along.
    fn placement_obstacles(
        &self,
        group: &DataGroup,
        arriving: &[&DataSource],
        node: &Node,
    ) -> Vec<Obstacle> {
        let mut services = self.moving_services(group);
        let mut following_pins = Vec::new();
        if let Some(pinned) = self.pinned_services(group)
            && self.reason_to_stay(group, arriving).is_none()
        {
            for service in pinned.services {
                let pins = pins_of(pinned.record, service);
                following_pins.extend(pins.filter(|pin| pin.value == pinned.host));
                if !group.services.contains(&service.name) {
                    services.push(service);
                }
            }
        }
        let obstacle = |service| self.placement_obstacle(service, &following_pins, arriving, node);
        services.into_iter().filter_map(obstacle).collect()
    }

    fn placement_obstacle(
        &self,
        service: &ServiceSpec,
        following_pins: &[&Constraint],
        arriving: &[&DataSource],
        node: &Node,
    ) -> Option<Obstacle> {
        let mut placement = service.placement.clone();
        placement.constraints.retain(|constraint| {
            !following_pins.contains(&constraint) && !self.is_lifted(constraint, arriving)
        });
        if placement.admits(node) {
            return None;
        }
        placement.constraints.retain(|constraint| constraint.data.is_empty());
        if placement.admits(node) {
            return Some(Obstacle::OtherData(service.name.clone()));
        }
        let violated = placement.constraints.into_iter().find(|written| !node.satisfies(written));
        Some(Obstacle::Placement(service.name.clone(), violated))
    }

    /// Returns true for a constraint that an apply has added for data which the node has after the
    /// switch, or for a node that was removed.
    fn is_lifted(&self, constraint: &Constraint, arriving: &[&DataSource]) -> bool {
        if constraint.data.is_empty() {
            return false;
        }
        if constraint.equal {
            return self.nodes.values().all(|node| node.name.as_str() != constraint.value);
        }
        let mut lacking = constraint.data.iter().map(|name| DataSource::parse(name));
        lacking.all(|lacked| arriving.iter().any(|source| source.is_reached_by(&lacked)))
    }
}
