//! The node for the members of a project's group. The first one to be placed decides for all.
//!
//! Tested by `tests/scheduler/project_groups.rs`.

use crate::pass::service::Service;
use crate::placement::capacity::{ClusterCapacity, NodeIndex};
use crate::placement::filter;
use crate::placement::requirements::Resources;
use jaco_model::spec::ServiceSpec;
use jaco_state::location::Location;
use jaco_state::{DataGroup, ServiceKey, State};
use std::collections::{BTreeMap, BTreeSet};

/// The demand of a project's group on each of its members.
#[derive(Debug)]
pub(crate) enum ProjectPlace {
    On(NodeIndex),
    /// It has no data yet, and these nodes suit all members.
    Open(BTreeSet<NodeIndex>),
    /// Each of these nodes has data of its name.
    Undecided(BTreeSet<NodeIndex>),
    /// This volume or directory was on a removed node.
    Lost(String),
}

/// Returns `None` for a service that is no member. `placed_on` has the placements of this pass.
pub(crate) fn project_place(
    state: &State,
    cluster: &ClusterCapacity<'_>,
    placed_on: &BTreeMap<ServiceKey, NodeIndex>,
    service: &Service<'_>,
) -> Option<ProjectPlace> {
    let name = &service.deployment.name;
    let group = state.project_group(name)?;
    if !group.services.contains(&service.spec.name) {
        return None;
    }
    let placed =
        group.services.iter().find_map(|member| placed_on.get(&(name.clone(), member.clone())));
    let located = group.node.as_ref().and_then(|node| cluster.index_of(node));
    if let Some(node) = located.or(placed.copied()) {
        return Some(ProjectPlace::On(node));
    }
    let members = state.project_members(name);
    let suits_all = |index: &NodeIndex| {
        let node = cluster.nodes()[*index].node;
        members.iter().all(|member| filter::check_constraints(node, member).is_none())
    };
    match &group.location {
        Location::Lost(_) => lost_part(state, &group).map(ProjectPlace::Lost),
        Location::Ambiguous(nodes) => {
            let all = BTreeSet::from_iter(nodes.iter().filter_map(|node| cluster.index_of(node)));
            match Vec::from_iter(all.iter().copied().filter(suits_all))[..] {
                [only] => Some(ProjectPlace::On(only)),
                _ => Some(ProjectPlace::Undecided(all)),
            }
        }
        Location::On(_) | Location::Missing(_) | Location::Nowhere => {
            let suitable = (0..cluster.nodes().len()).filter(suits_all).collect();
            let wanted = reservations(state, service, &members);
            Some(ProjectPlace::Open(with_room(cluster, suitable, &wanted)))
        }
    }
}

fn lost_part(state: &State, group: &DataGroup) -> Option<String> {
    let (part, source) = group.parts.iter().find(|(_, source)| {
        state.records_of(source).iter().any(|record| Some(record.node) == group.node.as_ref())
    })?;
    Some(source.copy_name(part))
}

fn reservations(state: &State, service: &Service<'_>, members: &[&ServiceSpec]) -> Resources {
    let mut total = Resources::default();
    for member in members {
        let each = Resources::of(member);
        for _ in 0..state.wanted_replicas(service.deployment, member).unwrap_or(0) {
            total.add(&each);
        }
    }
    total
}

/// Keeps the nodes with room for all members. If there is none, the member that does not fit says so.
fn with_room(
    cluster: &ClusterCapacity<'_>,
    nodes: BTreeSet<NodeIndex>,
    wanted: &Resources,
) -> BTreeSet<NodeIndex> {
    let has_room = |index: &NodeIndex| {
        let candidate = &cluster.nodes()[*index];
        candidate.rejection.is_none()
            && candidate.engine.is_none()
            && filter::check_resources(candidate, wanted, &Resources::default()).is_none()
    };
    let roomy = BTreeSet::from_iter(nodes.iter().copied().filter(has_room));
    if roomy.is_empty() { nodes } else { roomy }
}
