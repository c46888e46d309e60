//! [`View`]: the cluster according to this node, and the replies that follow from it.

use crate::messages::{LineageReport, MemberList, PeerRecord, Standing};
use jaco_model::NodeId;
use jaco_model::command::Command;
use jaco_model::entity::{Node, NodeFacts, Recovery, Tombstone};
use jaco_state::State;
use std::sync::Arc;

/// Maximum length of an address, in bytes.
const ADDRESS_MAX: usize = 300;

/// The cluster according to this node's log and raft core.
#[derive(Clone, Debug)]
pub struct View {
    pub me: NodeId,
    /// The state as of the last applied entry, also during log replay.
    pub state: Arc<State>,
    /// True once the state is published.
    pub has_caught_up: bool,
    pub leader: Option<NodeId>,
}

impl View {
    pub fn is_leader(&self) -> bool {
        self.leader.as_ref() == Some(&self.me)
    }

    /// Returns true if the node has caught up and has a leader to keep it so.
    pub(crate) fn is_current(&self) -> bool {
        self.has_caught_up && self.leader.is_some()
    }

    /// Returns true if there is a leader to sign a certificate. Below the floor it records none.
    pub(crate) fn can_renew(&self) -> bool {
        self.is_current() && !self.state.is_below_floor()
    }

    pub(crate) fn others(&self) -> impl Iterator<Item = &Node> {
        self.state.nodes.values().map(|node| &**node).filter(|node| node.id != self.me)
    }

    /// Lists the members for a peer. This node's address is `own_address` unless that is empty,
    /// because the state has the address only after the engine has responded.
    pub fn member_list(&self, own_address: &str) -> MemberList {
        let record = |node: &Arc<Node>| {
            let is_own = node.id == self.me && !own_address.is_empty();
            let address = if is_own { own_address } else { &node.facts.address };
            PeerRecord { address: address.to_owned(), ..PeerRecord::of(node) }
        };
        let peers = self.state.nodes.values().map(record).collect();
        MemberList::new(self.state.applied_index, peers)
    }

    /// Like [`View::member_list`], with the former raft ids of the node that asks.
    pub fn member_list_for(&self, asking: &NodeId, own_address: &str) -> MemberList {
        let tombstones = self.state.tombstones.values();
        let former = tombstones.filter(|tombstone| tombstone.node == *asking && tombstone.rejoined);
        let former_raft_ids = former.map(|tombstone| tombstone.raft_id).collect();
        MemberList { former_raft_ids, ..self.member_list(own_address) }
    }

    /// Returns true on the leader if a member's addresses are valid and have changed.
    pub fn is_move(&self, member: &NodeId, address: &str, api_address: &str) -> bool {
        let Some(node) = self.state.nodes.get(member) else { return false };
        let is_same = node.facts.address == address && node.facts.api_address == api_address;
        let is_short = address.len() <= ADDRESS_MAX && api_address.len() <= ADDRESS_MAX;
        self.is_leader() && !is_same && is_short && !address.is_empty()
    }

    /// Returns the command that records a member's addresses, if they are [a move](Self::is_move).
    pub fn record_move(
        &self,
        member: &NodeId,
        address: &str,
        api_address: &str,
    ) -> Option<Command> {
        if !self.is_move(member, address, api_address) {
            return None;
        }
        let node = self.state.nodes.get(member)?;
        let address = address.to_owned();
        let api_address = api_address.to_owned();
        let facts = Box::new(NodeFacts { address, api_address, ..node.facts.clone() });
        Some(Command::ReportNode { node: member.clone(), status: node.status, facts })
    }

    /// Returns a node's standing. `Removed` makes that node delete its data, so only a current
    /// state may report it, and never a restored copy about the nodes of its original.
    pub fn standing_of(&self, node: &NodeId) -> Standing {
        let is_removal = |tombstone: &Arc<Tombstone>| {
            tombstone.node == *node && !tombstone.rejoined && !tombstone.restored
        };
        if self.state.nodes.contains_key(node) {
            Standing::Member
        } else if self.is_current() && self.state.tombstones.values().any(is_removal) {
            Standing::Removed
        } else {
            Standing::Unknown
        }
    }

    /// Describes this node's lineage to `asking`.
    pub fn lineage_report(&self, asking: &NodeId) -> LineageReport {
        let public =
            |recovery: &Arc<Recovery>| Recovery { absent: [].into(), ..Recovery::clone(recovery) };
        LineageReport {
            node: self.me.clone(),
            standing: self.standing_of(asking),
            has_leader: self.is_current(),
            recoveries: self.state.recoveries.values().map(public).collect(),
            daemon: None,
            cluster_id: self.state.cluster.as_ref().map(|cluster| cluster.cluster_id.clone()),
        }
    }

    /// Returns true if a removal notice is credible: the local log marks this node as leaving, or
    /// the notice comes from the leader. No other peer may make this node remove its containers.
    pub fn accepts_removal_notice(&self, from: &NodeId) -> bool {
        let own = self.state.nodes.get(&self.me);
        own.is_some_and(|own| own.leaving.is_some()) || self.leader.as_ref() == Some(from)
    }
}
