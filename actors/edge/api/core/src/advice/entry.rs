//! Judges whether visitors still reach the cluster when a node fails.
//!
//! A cluster without an entry gets only a notice, because it may be behind a load balancer.

use crate::entry::answers_at_entry;
use jaco_endpoints::view::Advice;
use jaco_endpoints::view::AdviceTopic::Entry;
use jaco_model::WallMs;
use jaco_model::entity::Node;
use jaco_model::spec::DeploymentSpec;
use jaco_queries::entry_obstacle;
use jaco_reports::entry_problem;
use jaco_state::{State, routed_specs};

pub(super) fn advise(state: &State, now: WallMs) -> Advice {
    if entry_problem(state, now).is_some() {
        let advice = Advice::to_do(Entry, "Visitors may not reach the entry.");
        return advice.step("See the cause", ["jaco cluster status"]);
    }
    if state.nodes.len() < 2 {
        return Advice::fine(Entry, "With a single node, visitors need no entry that moves.");
    }
    if state.entry_settings().is_none() {
        return without_entry(state);
    }
    // A node that is only impaired takes the entry once the better ones are gone.
    let mut obstacles =
        Vec::from_iter(state.nodes.values().filter_map(|node| bar(state, node, now)));
    if state.nodes.len() - obstacles.len() >= 2 {
        return Advice::fine(Entry, "The entry leads visitors to another node if one should fail.");
    }
    obstacles.sort();
    let message = format!("The entry has no node to move to: {}.", obstacles.join("; "));
    Advice::to_do(Entry, message)
        .step("Make a second node fit for it. See its checks", ["jaco why node HOST"])
}

/// Says why a node cannot hold the entry, even if there is no other.
fn bar(state: &State, node: &Node, now: WallMs) -> Option<String> {
    let obstacle = entry_obstacle(state, node, now).filter(|obstacle| obstacle.excludes())?;
    Some(format!("{} {}", node.name, obstacle.phrase()))
}

fn without_entry(state: &State) -> Advice {
    if routed_specs(state).any(has_visitors) {
        let message = "The cluster has no entry. If a node fails, visitors who dial its address get \
                       no answer, unless a load balancer avoids it.";
        let commands =
            ["jaco cluster set entry.address=ADDRESS", "jaco cluster set entry.names=DOMAIN"];
        let instruction = "Let an address, or your DNS records, follow a healthy node";
        return Advice::notice(Entry, message).step(instruction, commands);
    }
    if state.is_partial() {
        let message = "This token may not see whether other deployments need an entry.";
        return Advice::not_checked(Entry, message);
    }
    Advice::fine(Entry, "No route or published port needs an entry.")
}

fn has_visitors(spec: &DeploymentSpec) -> bool {
    let mut ports = spec.services.values().flat_map(|service| &service.ports);
    !spec.routes.is_empty() || ports.any(answers_at_entry)
}
