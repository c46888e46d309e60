//! Publishes the member list and drives the removal of nodes.

use crate::propose::Origin;
use crate::router::{EffectRouter, deliver};
use crate::step::{Delivery, Io, Step};
use jaco_kit_core::Now;
use jaco_membership_core::{Effect, Input, View};
use jaco_model::NodeId;
use jaco_model::command::Command;
use jaco_model::entity::{Leaving, Node, NodeStatus};
use jaco_queries::{entry_wait, has_only_global_replicas};
use jaco_raft_core::{MemberStatus, Roster, RosterMember};
use std::sync::Arc;
use std::time::Duration;

/// A voter that is down for this long is replaced.
const VOTER_REPLACE_AFTER: Duration = Duration::from_mins(5);

/// A node that has not reported this long after its join, in cluster time, is removed. A join can
/// be retried for the same period.
const ABANDONED_JOIN_AFTER_MS: u64 = 15 * 60 * 1_000;

impl EffectRouter {
    /// Returns the cluster according to this node, also while it is catching up.
    pub fn view(&self) -> View {
        let me = self.me.node.clone();
        let state = Arc::new(self.state.clone());
        View { me, state, has_caught_up: self.has_caught_up(), leader: self.leader_node() }
    }

    pub(crate) fn send_view(&self) -> Step {
        deliver(Delivery::Membership(Input::Observed(self.view())))
    }

    /// Routes an effect of the membership core.
    pub fn from_membership(&mut self, now: Now, effect: Effect) -> Vec<Step> {
        if let Effect::ConfirmRekey(rekey) = effect {
            let command = Command::ConfirmRekey { node: self.me.node.clone(), rekey };
            return self.propose_own(now, Origin::Repeated, command);
        }
        if let Effect::AllowCampaign = effect {
            return vec![deliver(Delivery::Raft(jaco_raft_core::Input::AllowCampaign))];
        }
        self.has_yielded |= matches!(effect, Effect::Yield { .. } | Effect::Fence(_));
        vec![Step::Io(Io::Membership(effect))]
    }

    /// Sends the member list to raft and liveness.
    pub(crate) fn publish_members(&self) -> Vec<Step> {
        let roster = Roster {
            members: self.state.nodes.values().map(|node| self.roster_member(node)).collect(),
            voter_replace_after: VOTER_REPLACE_AFTER,
        };
        let held_down = self.state.held_down_nodes();
        let watched = self.state.nodes.values().map(|node| jaco_liveness_core::Peer {
            node: node.id.clone(),
            name: node.name.clone(),
            voter: node.voter,
            is_down: node.status == NodeStatus::Down,
            is_held_down: held_down.contains(&node.id),
            epoch: node.liveness_epoch,
        });
        vec![
            deliver(Delivery::Raft(jaco_raft_core::Input::Roster(roster))),
            deliver(Delivery::Liveness(jaco_liveness_core::Input::Members(watched.collect()))),
        ]
    }

    fn roster_member(&self, node: &Node) -> RosterMember {
        let status = if self.is_drained(node) {
            MemberStatus::Leaving
        } else {
            match node.status {
                NodeStatus::Joining => MemberStatus::Joining,
                NodeStatus::Ready => MemberStatus::Ready,
                NodeStatus::Down => MemberStatus::Down,
            }
        };
        let name = node.name.to_string();
        let zone = node.zone().to_owned();
        RosterMember { raft_id: node.raft_id, name, zone, status }
    }

    /// Returns true if a leaving node has neither instances nor the entry to wait for.
    fn is_drained(&self, node: &Node) -> bool {
        match node.leaving {
            None => false,
            Some(Leaving::Force) => true,
            Some(Leaving::Drain) if node.status == NodeStatus::Down => true,
            Some(Leaving::Drain) => {
                has_only_global_replicas(&self.state, &node.id)
                    && entry_wait(&self.state, node).is_none()
            }
        }
    }

    /// On the leader, starts removing abandoned joins and finishes removing nodes that have left
    /// the raft group.
    pub(crate) fn advance_removals(&mut self, now: Now) -> Vec<Step> {
        if !self.leads || !self.has_caught_up() {
            return Vec::new();
        }
        let mut steps = self.remove_abandoned_joins(now);
        steps.extend(self.finish_removals());
        steps
    }

    /// Removes nodes that joined but never reported, because the response was lost or the node
    /// failed to start. Their names would otherwise stay taken.
    fn remove_abandoned_joins(&mut self, now: Now) -> Vec<Step> {
        let clock = self.state.cluster.as_ref().map_or(0, |cluster| cluster.cluster_time.0);
        let is_abandoned = |node: &Node| {
            let facts = &node.facts;
            let is_silent = facts.platform.os.is_empty() && facts.conditions.is_empty();
            let since = clock.saturating_sub(node.joined_at.0);
            is_silent && !node.voter && node.leaving.is_none() && since > ABANDONED_JOIN_AFTER_MS
        };
        let abandoned: Vec<NodeId> = self
            .state
            .nodes
            .values()
            .filter(|node| is_abandoned(node) && !self.removing.contains(&node.id))
            .map(|node| node.id.clone())
            .collect();
        let mut steps = Vec::new();
        for node in abandoned {
            self.removing.insert(node.clone());
            let command = Command::RemoveNode { node: node.clone(), leaving: Leaving::Force };
            steps.extend(self.propose_own(now, Origin::Forget(node), command));
        }
        steps
    }

    /// Returns true if a leaving node is drained and has left the raft group.
    fn has_left_raft(&self, node: &Node) -> bool {
        self.is_drained(node) && !self.members.contains(node.raft_id) && !node.voter
    }

    /// Notifies removed nodes. This must precede `ForgetNode`, after which they cannot be
    /// contacted.
    fn finish_removals(&mut self) -> Vec<Step> {
        let over: Vec<NodeId> = self
            .state
            .nodes
            .values()
            .filter(|node| self.has_left_raft(node) && !self.removing.contains(&node.id))
            .map(|node| node.id.clone())
            .collect();
        self.removing.extend(over.iter().cloned());
        over.into_iter().map(|node| Step::Io(Io::NotifyRemoved(node))).collect()
    }

    /// Proposes `ForgetNode` once a removed node was notified or found unreachable.
    pub fn removal_notified(&mut self, now: Now, node: NodeId) -> Vec<Step> {
        let has_left_raft =
            self.state.nodes.get(&node).is_some_and(|node| self.has_left_raft(node));
        if !self.leads || !has_left_raft {
            self.removing.remove(&node);
            return Vec::new();
        }
        let command = Command::ForgetNode { node: node.clone() };
        self.propose_own(now, Origin::Forget(node), command)
    }
}

#[cfg(test)]
mod tests {
    use crate::network::tests::router;

    #[test]
    fn voters_have_the_zone_of_either_label() {
        let mut node = jaco_fixtures::node("n1", "a", 1);
        for (label, zone) in [("zone", "east"), ("jaco.io/zone", "west")] {
            node.labels.insert(label.into(), zone.into());
            assert_eq!(router().roster_member(&node).zone, zone);
        }
    }
}
