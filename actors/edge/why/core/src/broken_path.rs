//! The links about the broken paths that the state lists.
//!
//! Tested by `tests/why/broken_paths.rs`.

use crate::chain::{BrokenLink, Chain, Link, broken};
use crate::checks::Context;
use crate::subject::Subject;
use jaco_model::entity::{Defect, Node, PathTraffic};
use jaco_model::prose::list;
use jaco_model::{DeploymentName, NodeId};
use jaco_queries::avoided_nodes;
use jaco_state::State;
use jaco_views::WhyView;
use std::collections::BTreeSet;

pub(crate) const STEP: &str = "paths";

/// Returns the nodes that get the problem `path_broken`: the avoided ends, or else one node for a
/// fault that all share.
pub(crate) fn subjects(state: &State) -> Vec<&Node> {
    let mut ends: Vec<&Node> = state.nodes.values().map(AsRef::as_ref).collect();
    ends.retain(|node| !node.paths.broken.is_empty());
    if ends.iter().any(|node| node.paths.is_avoided) {
        ends.retain(|node| node.paths.is_avoided);
    } else {
        ends.sort_by(|one, other| one.name.cmp(&other.name));
        ends.truncate(1);
    }
    // A node without any tunnel has the problem `node_unfit`.
    ends.retain(|node| {
        node.defects.get(&Defect::PacketsDropped).is_none_or(|cause| cause != Defect::NO_MESH)
    });
    ends
}

/// Returns a broken link if the node is an end of a broken path.
pub(crate) fn node_link(cx: Context<'_>, node: &Node) -> Option<Link> {
    let peers = BTreeSet::from_iter(node.paths.broken.iter().map(|(peer, _)| cx.host(peer)));
    let paths = match peers.len() {
        0 => return None,
        1 => format!("the path between {} and {} is", node.name, list(peers)),
        _ => format!("the paths between {} and each of {} are", node.name, list(peers)),
    };
    let mut users = BTreeSet::new();
    let mut ports = BTreeSet::new();
    for (peer, traffic) in &node.paths.broken {
        users.insert(match traffic {
            PathTraffic::Mesh => "containers",
            PathTraffic::Control => "daemons",
        });
        ports.extend([&node.id, peer].map(|end| port(cx, end, *traffic)));
    }
    let detail = format!("{paths} broken for {}; {}", list(users), consequence(cx));
    let fix = format!(
        "check the network between these nodes, and allow {} in both directions",
        list(ports)
    );
    Some(broken(Node::PATH_BROKEN, detail, fix))
}

fn port(cx: Context<'_>, id: &NodeId, traffic: PathTraffic) -> String {
    if traffic == PathTraffic::Mesh {
        return format!("{}/udp", cx.mesh_port(id));
    }
    let address = cx.state.nodes.get(id).and_then(|node| node.facts.address.rsplit_once(':'));
    format!("{}/tcp", address.map_or("7001", |(_, port)| port))
}

fn consequence(cx: Context<'_>) -> String {
    let avoided = BTreeSet::from_iter(avoided_nodes(cx.state).iter().map(|node| cx.host(node)));
    if avoided.is_empty() {
        let n_ends = cx.state.nodes.values().filter(|node| !node.paths.broken.is_empty()).count();
        return format!("{n_ends} nodes share the fault, and none is avoided");
    }
    format!("traffic and replicas without data avoid {}", list(avoided))
}

/// Appends a broken path that separates the replicas of a deployment, or a standby from its primary.
pub(crate) fn with_links(cx: Context<'_>, subject: &Subject, view: WhyView) -> WhyView {
    let Subject::Deployment(name) = subject else { return view };
    let end = cx.state.nodes.values().find(|node| separates(cx.state, node, name));
    let Some(link) = end.and_then(|node| node_link(cx, node)) else { return view };
    let summary = view.summary.clone();
    let mut chain = Chain::of(view);
    if cx.state.nodes.values().any(|node| separates_replicas(cx.state, node, name)) {
        chain.add(STEP, "state", link);
    } else {
        chain.add(STEP, "state", link.map_err(BrokenLink::into_warning));
    }
    chain.end(summary)
}

fn separates_replicas(state: &State, node: &Node, name: &DeploymentName) -> bool {
    let runs_on = |id: &NodeId| {
        state
            .instances_on(id)
            .any(|instance| instance.deployment == *name && instance.status.state.has_process())
    };
    node.paths.peers(PathTraffic::Mesh).any(runs_on) && runs_on(&node.id)
}

fn separates(state: &State, node: &Node, name: &DeploymentName) -> bool {
    if separates_replicas(state, node, name) {
        return true;
    }
    let mut places = state.standbys_of(name).filter_map(|standby| standby.place.as_ref());
    places.any(|place| {
        place.node == node.id && node.paths.is_broken(&place.source, PathTraffic::Control)
    })
}
