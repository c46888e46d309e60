//! Lets the placement that an apply has derived from data move with a switch to another node: the nodes
//! of project paths, the pins, and the exclusions of nodes that lack a host directory.
//!
//! Every kept revision is updated, so that neither a rollback nor the next apply leads back to the
//! old node. Placement is not part of a spec hash, so no container is replaced.
//!
//! Tested by `testdata/apply/moved_paths.txt` of the API.

use super::data_placement;
use crate::State;
use crate::apply::{Tx, replay};
use crate::rules::data::data_group::DataGroup;
use crate::rules::data::pins::{is_brought, is_generated, pinned_with, pins_of};
use jaco_model::data::{DataSource, declared_data};
use jaco_model::entity::{Node, RevisionRecord};
use jaco_model::spec::{
    Constraint, ConstraintKey, DeploymentSpec, Mount, PlacementPolicy, ServiceSpec,
};
use jaco_model::{NodeId, ServiceName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Returns true if [`on_switch`] alone settles the constraints of a switch. Otherwise the directories
/// are released as in an adoption.
pub(super) fn settles_alone(before: &State, old: &NodeId, node: &NodeId) -> bool {
    !before.predates(replay::MOVES) && old != node && before.nodes.contains_key(old)
}

/// Updates all revisions for a switch that has brought the data named `replaced` to `node`.
pub(super) fn on_switch(
    tx: &mut Tx<'_>,
    before: &State,
    group: &DataGroup,
    replaced: &[&str],
    node: &NodeId,
) {
    let Some(to) = before.nodes.get(node) else { return };
    if before.predates(replay::MOVES) || group.node.is_none() {
        return;
    }
    let left = group.node.as_ref().filter(|old| *old != node);
    let sources = Vec::from_iter(replaced.iter().map(|name| DataSource::parse(name)));
    let pinned = before.pinned_services(group);
    let services = pinned.iter().flat_map(|pinned| &pinned.services);
    let switch = Switch {
        before,
        arriving: sources.iter().chain(before.uncreated_directories(group)).collect(),
        left: left.and_then(|old| before.nodes.get(old)).map(AsRef::as_ref),
        to,
        moving: services.map(|service| &service.name).collect(),
    };
    // The pins name another node than the data's once the first path of a removed node is adopted.
    let from = pinned.as_ref().map(|pinned| pinned.host);
    let from = from.or(switch.left.map(|left| left.name.as_str()));
    let from = from.filter(|from| *from != to.name.as_str());
    for record in tx.state.revisions.clone().values() {
        let mut spec = DeploymentSpec::clone(&record.spec);
        if let Some(from) = from
            && spec.name == group.key.deployment
        {
            switch.move_paths(&mut spec, from);
            switch.move_pins(record, &mut spec, from);
        }
        for service in spec.services.values_mut() {
            switch.exchange_exclusions(record, service);
        }
        if spec != *record.spec {
            tx.state.put(RevisionRecord { spec: Arc::new(spec), ..RevisionRecord::clone(record) });
        }
    }
    // The switch has stopped only the services of the group.
    let Some(current) = tx.state.current(&group.key.deployment).cloned() else { return };
    for name in switch.moving.iter().filter(|name| !group.services.contains(name)) {
        if let Some(service) = current.spec.services.get(*name) {
            data_placement::replace_misplaced(tx, &current.spec, service);
        }
    }
}

/// A switch that was just made.
struct Switch<'a> {
    before: &'a State,
    arriving: Vec<&'a DataSource>,
    /// The member that had the data, unless that is `to`.
    left: Option<&'a Node>,
    to: &'a Node,
    /// The services of the current revision whose pins move.
    moving: BTreeSet<&'a ServiceName>,
}

impl Switch<'_> {
    /// Gives the new node to each project path on `from` whose files have all arrived.
    fn move_paths(&self, spec: &mut DeploymentSpec, from: &str) {
        let services = spec.services.values_mut().chain(spec.disabled.values_mut());
        for (path, at) in services.flat_map(|service| &mut service.placement.bound_paths) {
            if at.node.as_str() == from && is_brought(&at.absolute(path), &self.arriving) {
                at.moved_from.extend(self.left.map(|left| left.name.clone()));
                at.moved_from.remove(&self.to.name);
                at.node = self.to.name.clone();
            }
        }
    }

    /// Pins the services of a revision that use the data to the new node. A service that also has a
    /// path on `from` keeps that pin too, so that it waits instead of starting without half of its
    /// data.
    fn move_pins(&self, record: &RevisionRecord, spec: &mut DeploymentSpec, from: &str) {
        let users = record.spec.services.values().filter(|service| self.is_user(record, service));
        let moving = pinned_with(record, users.collect(), from);
        let data: BTreeSet<_> = moving.iter().flat_map(|service| service.pinning_paths()).collect();
        for old in &moving {
            let Some(service) = spec.services.get_mut(&old.name) else { continue };
            let placement = &mut service.placement;
            if placement.bound_paths.values().all(|at| at.node.as_str() != from) {
                let is_outdated = |constraint: &Constraint| {
                    constraint.value == from && pins_of(record, old).any(|pin| pin == constraint)
                };
                placement.constraints.retain(|constraint| !is_outdated(constraint));
            }
            if pins_of(record, old).all(|pin| pin.value != self.to.name.as_str()) {
                placement.constraints.push(Constraint::for_data(&self.to.name, true, data.clone()));
            }
        }
        if !moving.is_empty() {
            name_paths_of_pins(spec);
        }
    }

    fn is_user(&self, record: &RevisionRecord, service: &ServiceSpec) -> bool {
        let bound = &service.placement.bound_paths;
        let mounts_data = declared_data(&record.spec, service)
            .iter()
            .any(|used| self.arriving.iter().any(|source| used.reaches(source)));
        mounts_data
            || bound.iter().any(|(path, at)| is_brought(&at.absolute(path), &self.arriving))
            || bound.is_empty() && self.moving.contains(&service.name)
    }

    /// Lets a service that binds an arriving directory run on the new node, and keeps it off the old
    /// one, as the next apply would.
    fn exchange_exclusions(&self, record: &RevisionRecord, service: &mut ServiceSpec) {
        let Some(left) = self.left else { return };
        let sources = service.container.mounts.iter().filter_map(Mount::bind_source);
        let reached = Vec::from_iter(sources.filter(|path| self.is_reached_by(path)));
        let placement = &mut service.placement;
        placement.constraints.retain_mut(|constraint| {
            let excludes_new_node = !constraint.equal
                && constraint.value == self.to.name.as_str()
                && is_generated(record, constraint);
            if !excludes_new_node {
                return true;
            }
            // Below feature level 6 an exclusion does not name its paths.
            if constraint.data.is_empty() {
                return reached.is_empty();
            }
            constraint.data.retain(|lacked| !self.is_reached_by(lacked));
            !constraint.data.is_empty()
        });
        let gone = reached.into_iter().filter(|path| is_brought(path, &self.arriving));
        let gone: BTreeSet<String> = gone.map(str::to_owned).collect();
        let names_a_host =
            |constraint: &Constraint| constraint.equal && constraint.key == ConstraintKey::Hostname;
        let is_unpinned =
            matches!(placement.policy, PlacementPolicy::Spread | PlacementPolicy::Pack)
                && !placement.constraints.iter().any(names_a_host);
        if is_unpinned && !gone.is_empty() && placement.admits(left) {
            placement.constraints.push(Constraint::for_data(&left.name, false, gone));
            placement.constraints.sort_by_key(|constraint| self.rank_in_apply(constraint));
        }
    }

    fn is_reached_by(&self, name: &str) -> bool {
        let mounted = DataSource::parse(name);
        self.arriving.iter().any(|source| source.is_reached_by(&mounted))
    }

    /// Orders the user's constraints first, then the exclusions by node. The next apply of the same
    /// files then makes no revision.
    fn rank_in_apply(&self, constraint: &Constraint) -> Option<usize> {
        if constraint.data.is_empty() {
            return None;
        }
        self.before.nodes.values().position(|node| node.name.as_str() == constraint.value)
    }
}

/// Makes each pin name the paths that are on its node now, because a slot that waits reports them.
fn name_paths_of_pins(spec: &mut DeploymentSpec) {
    let is_pin = |constraint: &Constraint| constraint.equal && !constraint.data.is_empty();
    let mut by_host: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for service in spec.services.values() {
        for pin in service.placement.constraints.iter().filter(|constraint| is_pin(constraint)) {
            let mut paths: BTreeSet<String> = service.pinning_paths().collect();
            for (path, at) in &service.placement.bound_paths {
                if at.node.as_str() != pin.value {
                    paths.remove(&format!("./{path}"));
                }
            }
            by_host.entry(pin.value.clone()).or_default().extend(paths);
        }
    }
    let services = spec.services.values_mut();
    let constraints = services.flat_map(|service| &mut service.placement.constraints);
    for pin in constraints.filter(|constraint| is_pin(constraint)) {
        if let Some(paths) = by_host.get(&pin.value).filter(|paths| !paths.is_empty()) {
            pin.data.clone_from(paths);
        }
    }
}
