//! Checks that a switch may put a group's data on a node: its services can run there, and it takes
//! nothing away from others. The start, the node's `Filled` and the switch each repeat this.

use super::destinations::Destination;
use super::mounted_volumes;
use crate::apply::cluster::node::unknown_node;
use crate::apply::replay;
use crate::rules::data::data_group::DataGroup;
use crate::rules::data::switch_obstacles::Obstacle;
use crate::{State, assess_instance, disruption_of, host_of};
use jaco_model::data::data_of;
use jaco_model::entity::{Defect, Instance, InstanceState, Node, NodeStatus, Volume};
use jaco_model::spec::Constraint;
use jaco_model::template::Task;
use jaco_model::work::{Outcome, WorkKind};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, ServiceName};
use std::fmt::Display;

/// Replaces, in messages, the name of a deployment that the caller may not read.
const OTHER_DEPLOYMENT: &str = "another deployment";

/// The work that a switch completes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Work {
    Restore,
    Promotion,
    /// Neither a cordon nor a written file holds it up.
    StandbyPromotion,
    Move,
    Upgrade,
}

pub(super) fn check(
    state: &State,
    work: Work,
    group: &DataGroup,
    destinations: &[Destination],
    node: &NodeId,
) -> Result<(), Fault> {
    let node = state.nodes.get(node).ok_or_else(|| unknown_node(node))?;
    let switch = Switch { state, work, group, destinations, node };
    switch.check_node()?;
    for destination in destinations {
        switch.check_no_other_instance(destination)?;
        switch.check_no_other_owner(destination)?;
        switch.check_no_other_group(destination)?;
        switch.check_no_other_switch(destination)?;
    }
    switch.check_singletons()?;
    switch.check_nothing_left_behind()?;
    switch.check_no_volume_left_behind()
}

/// A switch that is yet to be made.
struct Switch<'a> {
    state: &'a State,
    work: Work,
    group: &'a DataGroup,
    destinations: &'a [Destination],
    /// The node that gets the data.
    node: &'a Node,
}

impl Switch<'_> {
    /// Rejects a node on which the services could not start again after the switch has stopped them.
    fn check_node(&self) -> Result<(), Fault> {
        let arriving = Vec::from_iter(self.destinations.iter().map(|to| &to.source));
        for obstacle in self.state.switch_obstacles(self.group, &arriving, self.node) {
            let reason = match obstacle {
                // A move waits for a node that restarts, and only its start needs a ready one.
                Obstacle::NotReady(_) if self.work == Work::Move => continue,
                Obstacle::NotReady(status) => format!("it is {}", status.as_str()),
                Obstacle::Cordoned
                    if self.work == Work::StandbyPromotion
                        && disruption_of(self.node).is_none() =>
                {
                    continue;
                }
                Obstacle::Cordoned if self.is_awaited_by_drain() => continue,
                Obstacle::Cordoned => "it is cordoned or drained".to_owned(),
                Obstacle::OtherHost => "the replica belongs to another node".to_owned(),
                Obstacle::Placement(service, constraint) if self.work == Work::Move => {
                    return Err(self.excluded(&service, constraint.as_ref()));
                }
                Obstacle::Placement(service, _) => excluded_by(&service),
                Obstacle::OtherData(service) => {
                    let reason = self.state.reason_to_stay(self.group, &arriving);
                    reason.unwrap_or_else(|| excluded_by(&service))
                }
                Obstacle::Defect(defect) => return Err(self.unfit(defect)),
                // Only the API heeds these, when it selects the node.
                Obstacle::Condition(_) | Obstacle::Platform(_) => continue,
            };
            return Err(self.unschedulable(&reason));
        }
        Ok(())
    }

    /// Returns true if the operation began before a drain or removal, which waits for its end.
    fn is_awaited_by_drain(&self) -> bool {
        let open = self.state.open_operation(&self.group.key);
        let has_begun = open.is_some_and(|open| {
            open.replaces_data() && open.as_move().is_none() && open.node == self.node.id
        });
        let outcome = disruption_of(self.node).map(|drain| WorkKind::Restore.outcome(drain));
        has_begun
            && outcome == Some(Outcome::Awaited)
            && !self.state.predates(replay::DRAINED_RESTORES)
    }

    /// Rejects data that an instance outside the group mounts.
    fn check_no_other_instance(&self, to: &Destination) -> Result<(), Fault> {
        let members = self.state.group_instances(self.group);
        for instance in self.state.instances.values() {
            let is_outsider = self.affects(&instance.node)
                && !self.state.is_finished(instance)
                && members.iter().all(|member| member.id != instance.id);
            if is_outsider && self.mounts(instance, to) {
                return Err(self.also_used(to, &instance.deployment, &instance.id.replica));
            }
        }
        Ok(())
    }

    /// Rejects a volume whose name belongs to another deployment on the node.
    fn check_no_other_owner(&self, to: &Destination) -> Result<(), Fault> {
        let key = (to.name.clone(), self.node.id.clone());
        let Some(volume) = self.state.volumes.get(&key) else { return Ok(()) };
        let owner = &volume.deployment;
        if *owner != self.group.key.deployment && self.state.deployments.contains_key(owner) {
            return Err(self.also_used(to, owner, owner));
        }
        Ok(())
    }

    /// Rejects a move if other replicas have data of the same name on one of its two nodes.
    fn check_no_other_group(&self, to: &Destination) -> Result<(), Fault> {
        if self.group.node.as_ref() == Some(&self.node.id) || to.source.is_anonymous() {
            return Ok(());
        }
        for other in self.state.groups_of(&self.group.key.deployment) {
            let is_affected = other.node.as_ref().is_some_and(|node| self.affects(node));
            let has_data = other.parts.iter().any(|(_, source)| *source == to.source);
            if other.key != self.group.key && is_affected && has_data {
                return Err(self.also_used(to, &other.key.deployment, &other.key));
            }
        }
        Ok(())
    }

    /// Rejects data that the restore, promotion or move of another group replaces on the node.
    fn check_no_other_switch(&self, to: &Destination) -> Result<(), Fault> {
        for open in self.state.open_operations() {
            let is_other = open.group != self.group.key && open.node == self.node.id;
            if is_other && self.state.names_replaced_by(open).contains(&to.name) {
                return Err(self.also_used(to, &open.group.deployment, &open.group));
            }
        }
        Ok(())
    }

    /// Rejects a move away from a singleton that nothing can stop. It would run beside its
    /// successor.
    fn check_singletons(&self) -> Result<(), Fault> {
        let state = self.state;
        for instance in state.group_instances(self.group) {
            let is_on_other_member =
                instance.node != self.node.id && state.nodes.contains_key(&instance.node);
            let is_down =
                state.nodes.get(&instance.node).is_some_and(|node| node.status == NodeStatus::Down);
            let is_leased =
                instance.status.leased || (is_down && instance.status.holds_data_lease());
            let is_unleased_singleton =
                !is_leased && state.spec_of(instance).is_some_and(|spec| spec.singleton);
            if is_on_other_member
                && is_unleased_singleton
                && assess_instance(state, instance).0 == InstanceState::Lost
            {
                return Err(self.singleton_may_run(instance));
            }
        }
        Ok(())
    }

    /// Rejects a move away from a member that would keep some of the group's data, and so its slots.
    fn check_nothing_left_behind(&self) -> Result<(), Fault> {
        let Switch { state, group, .. } = self;
        let Some(old) = &group.node else { return Ok(()) };
        if *old == self.node.id || !state.nodes.contains_key(old) {
            return Ok(());
        }
        for (part, source) in &group.parts {
            let is_replaced = self.destinations.iter().any(|to| to.source == *source);
            if !is_replaced && state.records_of(source).iter().any(|record| record.node == old) {
                return Err(self.left_behind(old, &source.copy_name(part)));
            }
        }
        // The user of a move may give written files up, so it has its own check.
        if self.work == Work::Move {
            return Ok(());
        }
        for (service, _) in state.group_slots(group) {
            let files = state.written_files_of(&group.key.deployment, service);
            let stays = |file: &Volume| {
                let mut users = state.users_of_file(file);
                self.work != Work::StandbyPromotion
                    || users.any(|user| !group.services.contains(&user.service))
            };
            if let Some(file) = files.iter().find(|file| file.node == *old && stays(file)) {
                return Err(self.left_behind(old, &file.key));
            }
        }
        Ok(())
    }

    /// Rejects a move of a slot away from a volume whose files the switch does not bring.
    fn check_no_volume_left_behind(&self) -> Result<(), Fault> {
        let replaced = Vec::from_iter(self.destinations.iter().map(|to| to.name.as_str()));
        match mounted_volumes::left_behind(self.state, self.group, &replaced, &self.node.id) {
            Some(volume) => Err(self.left_behind(&volume.node, &volume.name)),
            None => Ok(()),
        }
    }

    /// Returns true for the node that gets the data, and the one that loses it.
    fn affects(&self, node: &NodeId) -> bool {
        *node == self.node.id || Some(node) == self.group.node.as_ref()
    }

    fn mounts(&self, instance: &Instance, to: &Destination) -> bool {
        let Some((spec, service)) = self.state.specs_of(instance) else { return false };
        let uses = data_of(spec, Task::of_slot(spec, service, &instance.slot));
        uses.iter().any(|used| used.reaches(&to.source))
    }

    fn refusal(&self, code: ErrorCode, reason: &str) -> Fault {
        let verb = match self.work {
            Work::Restore => "be restored on",
            Work::Promotion | Work::StandbyPromotion => "run on",
            Work::Move => "move to",
            Work::Upgrade => "be upgraded on",
        };
        let message = format!("{} cannot {verb} {}: {reason}", self.group.key, self.node.name);
        Fault::new(code, message)
    }

    fn unschedulable(&self, reason: &str) -> Fault {
        let hint = match self.work {
            Work::Restore => "choose a node on which its services can run with --node",
            Work::Promotion | Work::StandbyPromotion | Work::Upgrade => {
                "the copy stays on its node, so let the services run there"
            }
            Work::Move => "choose a node on which its services can run with --to",
        };
        let fault = self.refusal(ErrorCode::Unschedulable, reason);
        fault.with_host(&self.node.name).with("hint", hint)
    }

    /// Refuses a move to a node that the manifest excludes, by `constraint` or else by `hosts`.
    fn excluded(&self, service: &ServiceName, constraint: Option<&Constraint>) -> Fault {
        let rule = constraint.map_or("the list of hosts".to_owned(), |rule| format!("`{rule}`"));
        let hint = "allow both nodes in the service's placement, apply, and then move";
        self.unschedulable(&format!("{rule} in the placement of {service} excludes it"))
            .with("hint", hint)
    }

    fn unfit(&self, defect: Defect) -> Fault {
        let host = &self.node.name;
        let reason = format!("it is unfit ({})", defect.as_str());
        let hint = format!("`jaco why node {host}` shows the cause and the remedy");
        self.refusal(ErrorCode::Unschedulable, &reason).with_host(host).with("hint", hint)
    }

    /// Names `user` only if its `deployment` is the group's.
    fn also_used(
        &self,
        to: &Destination,
        deployment: &DeploymentName,
        user: &dyn Display,
    ) -> Fault {
        let is_own = *deployment == self.group.key.deployment;
        let user = if is_own { user.to_string() } else { OTHER_DEPLOYMENT.to_owned() };
        let fault = self.refusal(ErrorCode::InUse, &format!("{user} also uses {}", to.name));
        fault.with("kind", "volume").with_name(&to.name).with_user(user)
    }

    fn singleton_may_run(&self, instance: &Instance) -> Fault {
        let host = host_of(self.state, &instance.node);
        let message = format!(
            "{} cannot leave {host}: the singleton {} may still run there",
            self.group.key, instance.service
        );
        let hint =
            format!("bring {host} back, or turn it off and run `jaco node remove --force {host}`");
        Fault::new(ErrorCode::NodeLost, message).with_host(host).with("hint", hint)
    }

    fn left_behind(&self, old: &NodeId, name: &str) -> Fault {
        let host = host_of(self.state, old);
        if self.work == Work::Move {
            let reason = format!("{name} would stay on {host}");
            return self.refusal(ErrorCode::InUse, &reason).with("kind", "volume").with_name(name);
        }
        let (origin, way_out) = match self.work {
            Work::Promotion => ("copy", format!("promote a copy on {host}")),
            Work::StandbyPromotion => ("standby", format!("bring {host} back")),
            Work::Restore | Work::Move | Work::Upgrade => ("backup", format!("restore on {host}")),
        };
        let message = format!("{} cannot leave {host}: the {origin} lacks {name}", self.group.key);
        let hint =
            format!("{way_out}, or give that data up with `jaco node remove --force {host}`");
        let fault = Fault::new(ErrorCode::InUse, message).with("kind", "volume").with_name(name);
        fault.with_host(host).with("hint", hint)
    }
}

fn excluded_by(service: &ServiceName) -> String {
    format!("the placement of {service} excludes it")
}
