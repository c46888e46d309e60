//! Conclusions that several commands draw from a node's view of its cluster.

use crate::output::prompt::{has_terminal, require_yes};
use crate::{Globals, Outcome};
use jaco_endpoints::view::{ClusterView, NodeCondition, NodeState, NodeView, Suffrage};
use jaco_model::{ErrorCode, Fault, level};

/// Finds the responding node, whose name differs from `host` if the host was renamed after joining.
/// It has no last contact time; if several nodes have none, `host` decides.
pub fn own_node<'a>(view: &'a ClusterView, host: &str) -> Option<&'a NodeView> {
    let uncontacted = || view.nodes.iter().filter(|node| node.last_contact_seconds.is_none());
    if uncontacted().count() == 1 {
        return uncontacted().next();
    }
    uncontacted().find(|node| node.hostname == host)
}

/// Returns true for a node that removes nothing until it or its engine is back.
pub(crate) fn cannot_remove(node: &NodeView) -> bool {
    node.status == NodeState::Down || node.conditions.contains(&NodeCondition::EngineUnavailable)
}

/// Returns true if the cluster has a majority now, and would have none while `node` restarts. A
/// single voter does not count, because there is no better time for it.
pub fn restart_costs_majority(view: &ClusterView, node: &NodeView) -> bool {
    let Some(quorum) = view.quorum.filter(|quorum| quorum.voters > 1) else { return false };
    let majority = quorum.voters / 2 + 1;
    // An unfit voter may or may not take part in commits, so both counts matter.
    let is_last_healthy = !is_unfit(node) && quorum.healthy == majority;
    is_reachable_voter(node) && (is_last_healthy || count_reachable_voters(view) == majority)
}

fn count_reachable_voters(view: &ClusterView) -> u32 {
    let unfit = view.nodes.iter().filter(|node| is_reachable_voter(node) && is_unfit(node));
    view.quorum.map_or(0, |quorum| quorum.healthy) + unfit.count() as u32
}

fn is_reachable_voter(node: &NodeView) -> bool {
    let is_suspect = node.conditions.contains(&NodeCondition::Suspect);
    node.suffrage == Suffrage::Voter && node.state != NodeState::Down && !is_suspect
}

fn is_unfit(node: &NodeView) -> bool {
    node.defects.iter().any(|defect| defect.unfit)
}

/// Returns the error for a restart of `node` that would cost the majority.
pub fn majority_fault(node: &str) -> Fault {
    let message = format!("the cluster has no majority while {node} restarts");
    Fault::new(ErrorCode::WouldLoseQuorum, message)
        .with("hint", "start the voters that are down first, or accept the pause with --yes")
}

/// Asks before a restart of `node` that would cost the majority.
pub fn confirm_loss_of_majority(globals: &Globals, node: &str) -> Outcome {
    if globals.yes {
        return Ok(());
    }
    if !has_terminal() {
        return Err(majority_fault(node).into());
    }
    require_yes(&format!("{}. Go on?", majority_fault(node).message))
}

/// Describes an upgrade in progress. Returns `None` at the daemon's newest feature level.
pub fn way_back(view: &ClusterView) -> Option<String> {
    let features = view.features.as_ref().filter(|features| features.level < features.newest)?;
    // After an upgrade of all nodes at once, this is newer than the version that they ran before.
    let oldest = level::first_version(features.level);
    Some(match (&features.rises_at, features.waits_for.as_slice()) {
        (Some(at), _) => format!(
            "members can go back to {oldest} until {at}. New features wait until then, or for: \
             jaco cluster feature raise"
        ),
        (None, []) => format!("members can go back to {oldest} until jaco cluster feature raise"),
        (None, old) => format!("older version on {}", old.join(", ")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::{DefectView, FeatureView, QuorumView};

    #[test]
    fn only_a_needed_voter_among_several_costs_the_majority() {
        let costs = |quorum: Option<(u32, u32)>, suffrage: &str, state: &str| {
            let quorum =
                quorum.map(|(voters, healthy)| QuorumView { voters, healthy, can_lose: 0 });
            let node =
                NodeView { suffrage: suffrage.into(), state: state.into(), ..NodeView::default() };
            restart_costs_majority(&ClusterView { quorum, ..ClusterView::default() }, &node)
        };
        assert!(costs(Some((3, 2)), "voter", "ready") && costs(Some((5, 3)), "voter", "ready"));
        for quorum in [None, Some((1, 1)), Some((3, 1)), Some((3, 3)), Some((5, 4))] {
            assert!(!costs(quorum, "voter", "ready"), "{quorum:?}");
        }
        assert!(!costs(Some((3, 2)), "nonvoter", "ready") && !costs(Some((3, 2)), "voter", "down"));
    }

    #[test]
    fn an_unfit_voter_that_the_majority_needs_costs_it() {
        let fit =
            NodeView { suffrage: Suffrage::Voter, state: NodeState::Ready, ..NodeView::default() };
        let defect = DefectView {
            condition: NodeCondition::StartsFailing,
            message: String::new(),
            hint: String::new(),
            unfit: true,
        };
        let unfit = NodeView { defects: vec![defect], ..fit.clone() };
        let costs = |healthy, node: &NodeView| {
            let quorum = Some(QuorumView { voters: 3, healthy, can_lose: 0 });
            let view = ClusterView { quorum, nodes: vec![unfit.clone()], ..ClusterView::default() };
            restart_costs_majority(&view, node)
        };
        assert!(costs(1, &fit) && costs(1, &unfit));
        assert!(costs(2, &fit) && !costs(2, &unfit));
    }

    #[test]
    fn the_way_back_names_its_version_and_the_command_that_ends_it() {
        let rises_at = Some("2027-01-02T00:00:00Z".to_owned());
        let features = Some(FeatureView { level: 9, newest: 10, waits_for: Vec::new(), rises_at });
        let advice = way_back(&ClusterView { features, ..ClusterView::default() }).unwrap();
        assert!(advice.starts_with("members can go back to v0.9.0 until 2027"), "{advice}");
        assert!(advice.ends_with("jaco cluster feature raise"), "{advice}");
    }
}
