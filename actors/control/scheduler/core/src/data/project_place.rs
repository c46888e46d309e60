//! The node for the members of a project's group. The first one to be placed decides for all.
//!
//! Tested by `tests/scheduler/project_groups.rs`.

use crate::placement::capacity::{ClusterCapacity, NodeIndex};
use crate::placement::requirements::Resources;
use jaco_model::entity::Deployment;
use jaco_model::spec::ServiceSpec;
use jaco_state::location::Location;
use jaco_state::{DataGroup, State};
use std::collections::BTreeSet;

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

/// All that the place of a project's group depends on in the state. It is found once for all members.
#[derive(Debug)]
pub(crate) struct ProjectDemand {
    pub(crate) group: DataGroup,
    /// The nodes that meet the constraints of all members.
    suitable: BTreeSet<NodeIndex>,
    reservations: Resources,
}

impl ProjectDemand {
    pub(crate) fn of(
        state: &State,
        cluster: &ClusterCapacity<'_>,
        deployment: &Deployment,
    ) -> Option<ProjectDemand> {
        let members = state.project_members(&deployment.name);
        Some(ProjectDemand {
            group: state.project_group(&deployment.name)?,
            suitable: cluster.nodes_admitting(&members),
            reservations: reservations(state, deployment, &members),
        })
    }

    /// `placed` is the node on which this pass has placed a member.
    pub(crate) fn place(
        &self,
        state: &State,
        cluster: &ClusterCapacity<'_>,
        placed: Option<NodeIndex>,
    ) -> Option<ProjectPlace> {
        let located = self.group.node.as_ref().and_then(|node| cluster.index_of(node));
        if let Some(node) = located.or(placed) {
            return Some(ProjectPlace::On(node));
        }
        match &self.group.location {
            Location::Lost(_) => lost_part(state, &self.group).map(ProjectPlace::Lost),
            Location::Ambiguous(nodes) => {
                let all =
                    BTreeSet::from_iter(nodes.iter().filter_map(|node| cluster.index_of(node)));
                match Vec::from_iter(&all & &self.suitable)[..] {
                    [only] => Some(ProjectPlace::On(only)),
                    _ => Some(ProjectPlace::Undecided(all)),
                }
            }
            Location::On(_) | Location::Missing(_) | Location::Nowhere => {
                let nodes = with_room(cluster, self.suitable.clone(), &self.reservations);
                Some(ProjectPlace::Open(nodes))
            }
        }
    }
}

fn lost_part(state: &State, group: &DataGroup) -> Option<String> {
    let (part, source) = group.parts.iter().find(|(_, source)| {
        state.records_of(source).iter().any(|record| Some(record.node) == group.node.as_ref())
    })?;
    Some(source.copy_name(part))
}

fn reservations(state: &State, deployment: &Deployment, members: &[&ServiceSpec]) -> Resources {
    let mut total = Resources::default();
    for member in members {
        let n_wanted = state.wanted_replicas(deployment, member).unwrap_or(0);
        total.add(&Resources::of(member).times(n_wanted));
    }
    total
}

/// Keeps the nodes with room for all members. If there is none, the member that does not fit says so.
fn with_room(
    cluster: &ClusterCapacity<'_>,
    nodes: BTreeSet<NodeIndex>,
    wanted: &Resources,
) -> BTreeSet<NodeIndex> {
    let has_room = |index: &NodeIndex| cluster.nodes()[*index].has_room_for(wanted);
    let roomy = BTreeSet::from_iter(nodes.iter().copied().filter(has_room));
    if roomy.is_empty() { nodes } else { roomy }
}
