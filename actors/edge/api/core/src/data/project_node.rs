//! Refuses a revision whose project's group would have no single node. No apply moves data.
//!
//! Only what the revision adds is refused, so that a project in trouble can still be changed.
//!
//! Tested by `tests/previews/project_data.rs`.

use crate::backups::is_scratch_space;
use crate::move_hints::after_blocker;
use crate::moves::is_taken_along;
use jaco_model::data::declared_parts;
use jaco_model::entity::{MoveOptions, Node, NodeStatus, Part};
use jaco_model::spec::{Constraint, DeploymentSpec, ServiceSpec};
use jaco_model::{ErrorCode, Fault, NodeId, ServiceName, prose};
use jaco_state::{DataGroup, State, host_of};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

const KEEP_OUT: &str = "`x-jaco: {data: separate}` keeps a service out of the project's data";

/// With `rebinds`, the user has asked to leave the data of the project paths.
pub(crate) fn check(state: &State, spec: &DeploymentSpec, rebinds: bool) -> Result<(), Fault> {
    if spec.project_data.is_none() {
        return Ok(());
    }
    let project = Project::of(state, spec);
    project.check_adopted_once()?;
    project.check_common_node()?;
    if project.gets_scattered() {
        return Err(project.scattered());
    }
    if rebinds && project.has_only_directories() {
        return Ok(());
    }
    project.check_admits_data()
}

/// The project's group that a revision would have.
struct Project<'a> {
    state: &'a State,
    spec: &'a DeploymentSpec,
    current: Option<&'a DeploymentSpec>,
    members: Vec<&'a ServiceSpec>,
    /// The nodes that have its data, each with the services.
    places: BTreeMap<NodeId, BTreeSet<ServiceName>>,
}

impl<'a> Project<'a> {
    fn of(state: &'a State, spec: &'a DeploymentSpec) -> Project<'a> {
        let members = state.project_members_of(spec);
        let mut places = state.project_data_nodes(spec);
        for member in &members {
            for key in member.mounted_volumes() {
                if let [only] = newly_adopted_from(state, spec, key) {
                    places.entry(only.clone()).or_default().insert(member.name.clone());
                }
            }
        }
        let current = state.current(&spec.name).map(|record| &*record.spec);
        Project { state, spec, current, members, places }
    }

    /// The replicas of a Swarm stack have a volume on each node, and all but one would be left.
    fn check_adopted_once(&self) -> Result<(), Fault> {
        for (key, volume) in &self.spec.volumes {
            let nodes = newly_adopted_from(self.state, self.spec, key);
            if volume.shared_by_project && nodes.len() > 1 {
                let hosts = prose::list(nodes.iter().map(|node| host_of(self.state, node)));
                let message =
                    format!("{hosts} each have a volume {key}, but the replicas would share one");
                let hint = format!("merge their files into one and remove the others; {KEEP_OUT}");
                return Err(self.refusal(message, hint));
            }
        }
        Ok(())
    }

    /// A member that no node admits by itself waits for one, as it does in any deployment.
    fn check_common_node(&self) -> Result<(), Fault> {
        let has_node =
            |member: &&ServiceSpec| self.nodes().any(|node| self.could_run(member, node));
        let is_unchanged = |member: &&ServiceSpec| {
            self.as_member_now(member).is_some_and(|old| old.placement == member.placement)
        };
        if self.common_nodes().next().is_some()
            || !self.members.iter().all(has_node)
            || self.members.iter().all(is_unchanged)
        {
            return Ok(());
        }
        let is_limited =
            |member: &&ServiceSpec| self.nodes().any(|node| !self.could_run(member, node));
        let demands = Vec::from_iter(self.members.iter().copied().filter(is_limited).map(demand));
        let message = format!(
            "the data of {} must lie on one node, but none suits all its services: {}",
            self.spec.name,
            demands.join("; ")
        );
        Err(self.refusal(message, format!("allow a common node; {KEEP_OUT}")))
    }

    fn gets_scattered(&self) -> bool {
        let before = self.current.map(|old| self.state.project_data_nodes(old)).unwrap_or_default();
        let is_known = |(node, services): (&NodeId, &BTreeSet<ServiceName>)| {
            before.get(node).is_some_and(|known| services.is_subset(known))
        };
        self.places.len() > 1 && !self.places.iter().all(is_known)
    }

    fn scattered(&self) -> Fault {
        let place = |(node, services): (&NodeId, &BTreeSet<ServiceName>)| {
            format!("{} on {}", prose::list(services), host_of(self.state, node))
        };
        let message = format!(
            "the data of {} must lie on one node, and an apply moves none: {}",
            self.spec.name,
            Vec::from_iter(self.places.iter().map(place)).join("; ")
        );
        self.refusal(message, format!("{}; {KEEP_OUT}", self.way_to_one_node()))
    }

    fn has_only_directories(&self) -> bool {
        let mut parts = self.members.iter().flat_map(|member| declared_parts(self.spec, member));
        parts.all(|(_, source)| source.is_directory())
    }

    /// While the node is lost, another placement may be what lets the standby take over.
    fn check_admits_data(&self) -> Result<(), Fault> {
        let up = self.places.keys().filter(|node| self.state.can_act(node));
        for node in up.filter_map(|node| self.state.nodes.get(node)) {
            let is_newly_excluded = |member: &&ServiceSpec| {
                !member.placement.admits(node)
                    && self.as_member_now(member).is_none_or(|old| old.placement.admits(node))
            };
            let Some(member) = self.members.iter().copied().find(is_newly_excluded) else {
                continue;
            };
            let message = format!(
                "the data of {} lies on {}, and an apply moves none, but {}",
                self.spec.name,
                node.name,
                demand(member)
            );
            let hint = format!("{}; {KEEP_OUT}", self.way_to_one_node());
            return Err(self.refusal(message, hint).with_service(&member.name));
        }
        Ok(())
    }

    /// Returns the advice that brings all data to a node which suits every member.
    fn way_to_one_node(&self) -> String {
        if let Some(lost) = self.places.keys().find(|node| !self.state.can_act(node)) {
            let host = host_of(self.state, lost);
            return format!(
                "{host} cannot send its data, so first bring that node back, promote a standby or \
                 restore a backup"
            );
        }
        let mut groups = self.state.groups_of(&self.spec.name);
        groups.retain(|group| {
            is_taken_along(self.state, group) && !is_scratch_space(self.state, group)
        });
        if let Some(Part { service, target, .. }) = self.repeated_part(&groups) {
            return format!(
                "the replicas of {service} each have their own {target}, which no move can merge, \
                 so first apply it with one replica"
            );
        }
        let Some(target) = self.choose_target(&groups) else {
            return "allow the node that has the data".to_owned();
        };
        let host = &target.name;
        groups.retain(|group| group.node.as_ref() != Some(&target.id));
        let moving = Vec::from_iter(groups.iter().filter(|group| self.joins(group)));
        let gather = format!("jaco move {}/ --to {host}", self.spec.name);
        let is_moved = |node: &NodeId| moving.iter().any(|group| group.node.as_ref() == Some(node));
        if moving.is_empty() || self.places.keys().any(|node| *node != target.id && !is_moved(node))
        {
            return format!(
                "only deployed data can move, so first apply with the services apart, and then \
                 run `{gather}`"
            );
        }
        // The command for the whole deployment would move the separate services too.
        let command = if moving.len() == groups.len() {
            gather
        } else {
            let commands = moving.iter().map(|group| self.move_command(group, target));
            Vec::from_iter(commands).join(" && ")
        };
        if moving.iter().all(|group| self.may_move_now(group, target)) {
            return after_blocker(self.state, &moving, format!("run `{command}`, and apply again"));
        }
        format!("first apply a placement that also allows {host}, and then run `{command}`")
    }

    /// Finds a part of which several nodes each have their own.
    fn repeated_part<'g>(&self, groups: &'g [DataGroup]) -> Option<&'g Part> {
        let joining = groups.iter().filter(|group| self.joins(group));
        let mut seen = Vec::new();
        for (part, source) in joining.flat_map(|group| &group.parts) {
            if !source.is_anonymous() && seen.contains(&source) {
                return Some(part);
            }
            seen.push(source);
        }
        None
    }

    /// Prefers the node that needs no other step, then that of the group, then the fewest moves.
    fn choose_target(&self, groups: &[DataGroup]) -> Option<&'a Node> {
        self.common_nodes().min_by_key(|node| {
            let (here, moving): (Vec<&DataGroup>, Vec<&DataGroup>) = groups
                .iter()
                .filter(|group| self.joins(group))
                .partition(|group| group.node.as_ref() == Some(&node.id));
            let is_usable = node.schedulable && node.status == NodeStatus::Ready;
            let can_move = |group: &&DataGroup| {
                self.may_move_now(group, node)
                    && self.state.check_movable(group, MoveOptions::default()).is_ok()
            };
            let has_project = here.iter().any(|group| group.key.is_project());
            let has_data = self.places.contains_key(&node.id);
            let merits =
                (is_usable, moving.iter().all(can_move), has_project, here.len(), has_data);
            (Reverse(merits), node.name.clone())
        })
    }

    fn move_command(&self, group: &DataGroup, target: &Node) -> String {
        let host = &target.name;
        if group.key.is_project() {
            return format!("jaco move {} --to {host}", group.key);
        }
        format!("{} --to {host}", self.state.move_command(&group.key))
    }

    /// Returns true if the project's group would have a service or a part of a present group.
    fn joins(&self, group: &DataGroup) -> bool {
        let mut parts = self.members.iter().flat_map(|member| declared_parts(self.spec, member));
        self.members.iter().any(|member| group.services.contains(&member.name))
            || parts.any(|(_, source)| group.parts.iter().any(|(_, own)| *own == source))
    }

    /// A move obeys the placement of the current revision.
    fn may_move_now(&self, group: &DataGroup, node: &Node) -> bool {
        let mut deployed = group.services.iter().filter_map(|name| self.deployed(name));
        deployed.all(|service| self.could_run(service, node))
    }

    fn nodes(&self) -> impl Iterator<Item = &'a Node> {
        self.state.nodes.values().map(|node| &**node)
    }

    fn common_nodes(&self) -> impl Iterator<Item = &'a Node> {
        self.nodes().filter(|node| self.members.iter().all(|member| self.could_run(member, node)))
    }

    /// Ignores the constraints that follow the deployed data of a service, which a move takes along.
    fn could_run(&self, service: &ServiceSpec, node: &Node) -> bool {
        let deployed = self.deployed(&service.name);
        let follows_data = |constraint: &Constraint| {
            let mut old = deployed.iter().flat_map(|old| &old.placement.constraints);
            // A pin names the paths of all services on its node, so a new path changes its `data`.
            let is_same = |old: &Constraint| {
                !old.data.is_empty()
                    && old.equal == constraint.equal
                    && old.value == constraint.value
            };
            !constraint.data.is_empty() && old.any(is_same)
        };
        let mut placement = service.placement.clone();
        placement.constraints.retain(|constraint| !follows_data(constraint));
        placement.admits(node)
    }

    fn deployed(&self, name: &ServiceName) -> Option<&'a ServiceSpec> {
        self.current?.services.get(name)
    }

    /// Returns the deployed version of a service, if that is a member.
    fn as_member_now(&self, service: &ServiceSpec) -> Option<&'a ServiceSpec> {
        self.state.project_members(&self.spec.name).into_iter().find(|old| old.name == service.name)
    }

    fn refusal(&self, message: String, hint: String) -> Fault {
        let fault = Fault::new(ErrorCode::ValidationFailed, message);
        fault.with_deployment(&self.spec.name).with("hint", hint)
    }
}

/// Returns the nodes that have an adopted local volume which the state has yet to record.
fn newly_adopted_from<'a>(state: &State, spec: &'a DeploymentSpec, key: &str) -> &'a [NodeId] {
    let Some(volume) = spec.volumes.get(key) else { return &[] };
    let is_deployed =
        state.current(&spec.name).is_some_and(|record| record.spec.volumes.contains_key(key));
    let is_recorded = state.volumes_named(&volume.name).next().is_some();
    if is_deployed || is_recorded || !volume.is_node_local() { &[] } else { &volume.adopted_from }
}

/// Describes the placement of a service, such as `db wants node.labels.disk==ssd`.
fn demand(service: &ServiceSpec) -> String {
    let placement = &service.placement;
    let mut wishes = Vec::new();
    if !placement.hosts.is_empty() {
        wishes.push(format!("the host {}", prose::alternatives(&placement.hosts)));
    }
    for constraint in &placement.constraints {
        let data = prose::list(&constraint.data);
        let host = &constraint.value;
        wishes.push(if constraint.data.is_empty() {
            constraint.to_string()
        } else if constraint.equal {
            format!("{data} of {host}")
        } else {
            format!("{data}, which {host} lacks")
        });
    }
    format!("{} wants {}", service.name, prose::list(wishes))
}
