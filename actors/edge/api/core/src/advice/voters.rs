//! Judges whether the cluster keeps its majority when one more node fails.

use jaco_endpoints::view::Advice;
use jaco_endpoints::view::AdviceTopic::Voters;
use jaco_model::NodeId;
use jaco_model::entity::{Node, PathTraffic};
use jaco_model::prose::list;
use jaco_queries::reaches_majority;
use jaco_state::State;
use std::collections::BTreeSet;

/// The fewest voters of which a majority is left after the loss of one.
const VOTERS_MIN: usize = 3;
const ADD_COMMAND: &str = "jaco node add ssh://USER@HOST";

pub(super) fn advise(state: &State, suspects: &BTreeSet<NodeId>) -> Advice {
    match state.nodes.len() {
        1 => return single_node(),
        2 => return two_nodes(),
        _ => {}
    }
    let voters = state.nodes.values().filter(|node| node.voter).count();
    if voters < VOTERS_MIN {
        return too_few_voters(voters, state.nodes.len());
    }
    if !reaches_majority(state, suspects) {
        return no_majority(state, voters, suspects);
    }
    let mut failing = Vec::new();
    let mut counted: Vec<&Node> = Vec::new();
    let mut candidates = Vec::from_iter(state.nodes.values().filter(|node| node.voter));
    candidates.sort_by_key(|node| (node.paths.is_avoided, node.paths.broken.len()));
    for node in candidates {
        // Two voters that do not reach each other count as one.
        let is_cut_off =
            counted.iter().any(|other| node.paths.is_broken(&other.id, PathTraffic::Control));
        if !node.is_healthy() || suspects.contains(&node.id) || is_cut_off {
            failing.push(node.name.to_string());
        } else {
            counted.push(node);
        }
    }
    failing.sort();
    let majority = voters / 2 + 1;
    match (voters - failing.len()).saturating_sub(majority) {
        0 => no_voter_to_spare(voters, &failing),
        spare => Advice::fine(
            Voters,
            format!("The cluster keeps working if {spare} of its {voters} voters should fail."),
        ),
    }
}

/// One host is a choice, and no fault.
fn single_node() -> Advice {
    let message = "The cluster has a single node, so nothing takes over. If it fails, everything \
                   stops until it is back or restored elsewhere, and a lost disk costs all that \
                   was written since the last backup.";
    let instruction = "If that is too much, add two more nodes";
    Advice::notice(Voters, message).step(instruction, [ADD_COMMAND])
}

fn two_nodes() -> Advice {
    let message =
        "The cluster has two nodes, which is too few for a majority when one of them fails.";
    let instruction = "Add a third node, because three keep working when one of them fails";
    Advice::to_do(Voters, message).step(instruction, [ADD_COMMAND])
}

fn too_few_voters(voters: usize, nodes: usize) -> Advice {
    let message = format!(
        "The cluster has {nodes} nodes, but the number of voters is only {voters}, so it cannot \
         afford to lose a voter."
    );
    let instruction =
        "A node becomes a voter a few seconds after it is ready. See which ones are not";
    Advice::to_do(Voters, message).step(instruction, ["jaco node ls"])
}

fn no_majority(state: &State, voters: usize, suspects: &BTreeSet<NodeId>) -> Advice {
    let missing = state.nodes.values().filter(|node| node.voter && suspects.contains(&node.id));
    let message = format!(
        "This node cannot reach {}, so it has no majority of the {voters} voters.",
        list(BTreeSet::from_iter(missing.map(|node| node.name.as_str())))
    );
    Advice::to_do(Voters, message).step("See how to get it back", ["jaco cluster status"])
}

fn no_voter_to_spare(voters: usize, failing: &[String]) -> Advice {
    let message = format!(
        "The cluster has {voters} voters, but without {} it cannot afford to lose another one.",
        list(failing)
    );
    let commands = failing.iter().map(|name| format!("jaco why node {name}"));
    Advice::to_do(Voters, message).step("Find out what is wrong, and repair it", commands)
}
