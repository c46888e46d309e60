//! The peers that the transport accepts and dials.
//!
//! They come from the local log. While the log is behind, a newer list from a peer overrides it,
//! and the peers file adds to it. The result of a hostname lookup overrides a member's address.
//! A member keeps its key, so no source replaces a key that is already known.

use crate::messages::{MemberList, PeerRecord};
use crate::{Effect, Lookup, View};
use jaco_model::NodeId;
use jaco_state::State;
use std::collections::BTreeMap;

/// Maximum number of members in a peer's list.
const MEMBERS_MAX: usize = 1_024;

/// A member's entry in the transport's roster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub record: PeerRecord,
    /// Serial numbers of its accepted certificates, which count while no keys are listed.
    pub serials: Vec<String>,
    /// True if `serials` is complete. False while this node is catching up, so that a peer with a
    /// renewed certificate is not locked out.
    pub is_current: bool,
}

/// The sources of the roster. Each `bool` result is true if the roster may have changed.
#[derive(Debug, Default)]
pub(crate) struct Roster {
    logged: Vec<Peer>,
    reported: MemberList,
    /// The address in the log and its replacement, by node.
    lookups: BTreeMap<NodeId, (String, String)>,
}

impl Roster {
    pub(crate) fn set_stored(&mut self, peers: Vec<PeerRecord>) {
        self.reported = MemberList::new(0, peers);
    }

    /// Takes the members from the local log.
    pub(crate) fn update_from_log(&mut self, view: &View, effects: &mut Vec<Effect>) -> bool {
        let records = view.member_list("").peers;
        let peers = records.iter().zip(view.state.nodes.values()).map(|(record, node)| Peer {
            record: record.clone(),
            serials: node.serials.clone(),
            is_current: view.has_caught_up,
        });
        let logged: Vec<Peer> = peers.collect();
        let has_changed = logged != self.logged;
        self.logged = logged;
        // A replacement that the log has recorded must not apply again if the member moves back.
        self.lookups.retain(|node, (_, new)| {
            view.state.nodes.get(node).is_none_or(|member| member.facts.address != *new)
        });
        // During log replay the file may be newer than the log.
        if has_changed && view.has_caught_up {
            effects.push(Effect::StorePeers(records));
        }
        has_changed
    }

    /// Adopts a peer's list if it is newer than the log and than every earlier list.
    pub(crate) fn accept(&mut self, mut list: MemberList, state: &State) -> bool {
        let newest = self.reported.applied_index.max(state.applied_index);
        let is_accepted = list.applied_index > newest && list.peers.len() <= MEMBERS_MAX;
        if is_accepted {
            for record in &mut list.peers {
                let known =
                    self.reported.peers.iter().find(|reported| reported.node == record.node);
                record.key = known.and_then(|reported| reported.key.clone()).or(record.key.take());
            }
            self.reported = list;
        }
        is_accepted
    }

    /// Drops the reported list once the local log has caught up with it.
    pub(crate) fn drop_stale_list(&mut self, view: &View) -> bool {
        let is_known = self.reported.applied_index <= view.state.applied_index;
        view.has_caught_up && is_known && !std::mem::take(&mut self.reported).peers.is_empty()
    }

    pub(crate) fn has_lookups(&self) -> bool {
        !self.lookups.is_empty()
    }

    pub(crate) fn set_lookups(&mut self, found: Vec<(Lookup, String)>) {
        self.lookups =
            found.into_iter().map(|(lookup, new)| (lookup.node, (lookup.known, new))).collect();
    }

    /// Uses an address at which a member has answered, like the result of a lookup.
    pub(crate) fn redirect(&mut self, node: NodeId, address: String, state: &State) {
        self.lookups.remove(&node);
        let listed = self.peers(state).into_iter().find(|peer| peer.record.node == node);
        if let Some(listed) = listed
            && listed.record.address != address
        {
            self.lookups.insert(node, (listed.record.address, address));
        }
    }

    pub(crate) fn retain_lookups(&mut self, has_replied: impl Fn(&NodeId) -> bool) -> bool {
        let count = self.lookups.len();
        self.lookups.retain(|node, _| has_replied(node));
        self.lookups.len() != count
    }

    /// Returns the effect that passes the roster to the transport, unless the roster is empty.
    pub(crate) fn publish(&self, state: &State) -> Option<Effect> {
        let peers = self.peers(state);
        (!peers.is_empty()).then_some(Effect::SetRoster(peers))
    }

    /// Merges the sources. A raft id with a tombstone in the local log is never accepted again,
    /// even if a peer still lists it.
    pub(crate) fn peers(&self, state: &State) -> Vec<Peer> {
        let logged = self.logged.iter().map(|peer| (peer.record.node.clone(), peer.clone()));
        let mut peers: BTreeMap<NodeId, Peer> = logged.collect();
        // The file never overrides the log, but during replay it may list additional members.
        let is_replaying = self.logged.iter().all(|peer| !peer.is_current);
        let is_newer = self.reported.applied_index > state.applied_index;
        let reported = self.reported.peers.iter();
        for record in reported.filter(|record| !state.tombstones.contains_key(&record.raft_id)) {
            if let Some(peer) = peers.get_mut(&record.node) {
                // The log may be replayed from before the entry that lists the keys.
                let key = peer.record.key.take().or_else(|| record.key.clone());
                if is_newer {
                    // Keep the known serials: they still identify a certificate that has expired.
                    peer.record = record.clone();
                    peer.is_current = false;
                }
                peer.record.key = key;
            } else if is_newer || is_replaying {
                let peer = Peer { record: record.clone(), serials: Vec::new(), is_current: false };
                peers.insert(record.node.clone(), peer);
            }
        }
        for (node, (old, new)) in &self.lookups {
            // An address that has changed since the lookup is newer than its result.
            if let Some(peer) = peers.get_mut(node).filter(|peer| peer.record.address == *old) {
                peer.record.address.clone_from(new);
            }
        }
        peers.into_values().collect()
    }
}
