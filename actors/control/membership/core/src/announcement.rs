//! States this node's address to each peer, after a start and after the address was missing.
//!
//! Discovery does so only without a leader. An only voter that has moved is its own leader, but
//! cannot replicate its new address to a peer that replies to the old one.

use crate::Effect;
use crate::messages::MemberList;
use jaco_model::NodeId;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(crate) struct Announcement {
    /// The advertised `host:port` of the peer transport.
    address: String,
    /// The peers that have listed this node there.
    informed: BTreeSet<NodeId>,
}

impl Announcement {
    pub(crate) fn set_address(&mut self, address: String) {
        self.address = address;
    }

    pub(crate) fn start_over(&mut self) {
        self.informed.clear();
    }

    /// The request for a member list carries the address.
    pub(crate) fn send(&self, peers: Vec<NodeId>, effects: &mut Vec<Effect>) {
        let uninformed = peers.into_iter().filter(|peer| !self.informed.contains(peer));
        effects.extend(uninformed.map(Effect::QueryMembers));
    }

    pub(crate) fn review(&mut self, peer: &NodeId, list: &MemberList, me: &NodeId) {
        if list.record_of(me).is_some_and(|listed| listed.address == self.address) {
            self.informed.insert(peer.clone());
        }
    }
}
