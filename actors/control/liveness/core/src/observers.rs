//! Tracks the members and assigns observers to each by rendezvous hashing.

use crate::{Peer, Settings};
use jaco_kit_core::{Mono, hash};
use jaco_model::NodeId;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The cluster members from the replicated state, and their observers.
#[derive(Debug)]
pub(crate) struct Membership {
    me: NodeId,
    members: BTreeMap<NodeId, Member>,
    /// The observers of each peer. All nodes compute the same sets from the same state.
    observers: BTreeMap<NodeId, BTreeSet<NodeId>>,
    /// Peers that this node probes only to reach `targets_min`, without being their observer.
    extra: BTreeSet<NodeId>,
    /// Kept apart, so that handling a probe need not visit every member.
    voters: BTreeSet<NodeId>,
    down: BTreeSet<NodeId>,
}

/// A cluster member and its join time.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) peer: Peer,
    /// The time at which this node saw the member join; `None` if it was in the first list.
    pub(crate) joined_at: Option<Mono>,
}

impl Membership {
    pub(crate) fn new(me: NodeId) -> Membership {
        Membership {
            me,
            members: BTreeMap::new(),
            observers: BTreeMap::new(),
            extra: BTreeSet::new(),
            voters: BTreeSet::new(),
            down: BTreeSet::new(),
        }
    }

    /// Replaces the members and returns those that were declared down since the previous list.
    pub(crate) fn replace(
        &mut self,
        now: Mono,
        peers: Vec<Peer>,
        settings: &Settings,
    ) -> Vec<NodeId> {
        let first = self.members.is_empty();
        let mut before = std::mem::take(&mut self.members);
        let mut newly_down = Vec::new();
        // Members that joined, left, or changed their voter or down status.
        let mut changed = BTreeSet::new();
        if peers.iter().any(|peer| peer.node == self.me) {
            for peer in peers {
                let known = before.remove(&peer.node);
                let joined_at = (known.is_none() && !first).then_some(now);
                let (old, joined_at) = match known {
                    Some(member) => (Some(member.peer), member.joined_at),
                    None => (None, joined_at),
                };
                if old
                    .as_ref()
                    .is_none_or(|old| (old.voter, old.is_down) != (peer.voter, peer.is_down))
                {
                    changed.insert(peer.node.clone());
                }
                if old.is_some_and(|old| went_down(&old, &peer)) {
                    newly_down.push(peer.node.clone());
                }
                self.members.insert(peer.node.clone(), Member { peer, joined_at });
            }
        }
        changed.extend(before.into_keys());
        if !changed.is_empty() {
            self.voters = self.select(|peer| peer.voter);
            self.down = self.select(|peer| peer.is_down);
            self.assign_observers(&changed, settings);
        }
        newly_down
    }

    fn select(&self, is_wanted: impl Fn(&Peer) -> bool) -> BTreeSet<NodeId> {
        let wanted = self.members.iter().filter(|(_, member)| is_wanted(&member.peer));
        wanted.map(|(node, _)| node.clone()).collect()
    }

    /// Chooses the observers of each member.
    ///
    /// Voters are preferred. A member that is down observes no node until it is declared up.
    fn assign_observers(&mut self, changed: &BTreeSet<NodeId>, settings: &Settings) {
        let observers = self.members.keys().filter(|of| **of != self.me).map(|of| {
            // If none of the current observers changed, only a changed member can outrank one.
            let candidates: Vec<&Member> =
                match self.observers.get(of).filter(|chosen| chosen.is_disjoint(changed)) {
                    Some(chosen) => {
                        chosen.union(changed).filter_map(|node| self.get(node)).collect()
                    }
                    None => self.members.values().collect(),
                };
            let up = candidates.into_iter().map(|member| &member.peer);
            let up = up.filter(|peer| !peer.is_down && peer.node != *of);
            let (voters, others): (Vec<&Peer>, Vec<&Peer>) = up.partition(|peer| peer.voter);
            let voters = ranked(voters, of).take(settings.observer_voters_max);
            let chosen = voters.chain(ranked(others, of)).take(settings.observers_max);
            (of.clone(), chosen.map(|peer| peer.node.clone()).collect())
        });
        self.observers = observers.collect();
        // A node needs several targets to distinguish a peer's failure from its own isolation.
        let watched = self.observers.values().filter(|chosen| chosen.contains(&self.me)).count();
        let peers = self.members.values().map(|member| &member.peer);
        let peers = peers.filter(|peer| peer.node != self.me);
        let (voters, others): (Vec<&Peer>, Vec<&Peer>) = peers.partition(|peer| peer.voter);
        let known = ranked(voters, &self.me).chain(ranked(others, &self.me));
        let unwatched = known.filter(|peer| !self.observes(&self.me, &peer.node));
        let missing = settings.targets_min.saturating_sub(watched);
        self.extra = unwatched.take(missing).map(|peer| peer.node.clone()).collect();
    }

    /// Returns the peers that this node probes. The leader probes all of them.
    pub(crate) fn targets(&self, leads: bool) -> BTreeSet<NodeId> {
        let peers = self.observers.keys();
        let wanted =
            |of: &&NodeId| leads || self.extra.contains(*of) || self.observes(&self.me, of);
        peers.filter(wanted).cloned().collect()
    }

    /// Returns true if `observer` is an assigned observer of `of`.
    pub(crate) fn observes(&self, observer: &NodeId, of: &NodeId) -> bool {
        self.observers.get(of).is_some_and(|chosen| chosen.contains(observer))
    }

    pub(crate) fn observers_of(&self, of: &NodeId) -> impl Iterator<Item = &NodeId> {
        self.observers.get(of).into_iter().flatten()
    }

    /// Returns this node's entry, or `None` if it is not a member.
    pub(crate) fn own(&self) -> Option<&Member> {
        self.members.get(&self.me)
    }

    pub(crate) fn me(&self) -> &NodeId {
        &self.me
    }

    pub(crate) fn get(&self, node: &NodeId) -> Option<&Member> {
        self.members.get(node)
    }

    /// Returns all members except this node.
    pub(crate) fn peers(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| member.peer.node != self.me)
    }

    /// Returns the members that are declared down, which may include this node.
    pub(crate) fn down(&self) -> impl Iterator<Item = &NodeId> {
        self.down.iter()
    }

    /// Returns true if `node` is a member other than this node.
    pub(crate) fn is_peer(&self, node: &NodeId) -> bool {
        *node != self.me && self.members.contains_key(node)
    }

    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns true if `is_reachable` holds for a majority of the voters.
    pub(crate) fn is_majority(&self, is_reachable: impl Fn(&NodeId) -> bool) -> bool {
        self.voters.iter().filter(|voter| is_reachable(voter)).count() * 2 > self.voters.len()
    }
}

/// Returns true if a member went down between two states, even if it is up again. Transitions
/// alternate, so the difference of the epochs tells.
fn went_down(old: &Peer, new: &Peer) -> bool {
    let changes = new.epoch.saturating_sub(old.epoch);
    changes > u64::from(old.is_down)
}

/// Ranks the candidate observers of `of`, best first, by rendezvous hashing.
fn ranked<'p>(mut candidates: Vec<&'p Peer>, of: &NodeId) -> impl Iterator<Item = &'p Peer> {
    candidates.sort_by_cached_key(|peer| {
        Reverse((stable_hash(&[peer.node.as_str(), of.as_str()], 0), &peer.node))
    });
    candidates.into_iter()
}

/// Returns a hash that must be the same on every node and in every version.
///
/// FNV-1a over the zero-terminated strings, followed by the SplitMix64 finaliser.
pub(crate) fn stable_hash(texts: &[&str], seed: u64) -> u64 {
    let bytes = texts.iter().flat_map(|text| text.bytes().chain([0]));
    hash::mix(hash::fnv(bytes, seed))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::NodeName;

    fn id(n: usize) -> NodeId {
        NodeId::new(format!("{n:032x}"))
    }

    #[test]
    fn observers_do_not_depend_on_earlier_states() {
        let settings = Settings::default();
        let mut seed = 1;
        let peer = |n, kind| Peer {
            node: id(n),
            name: NodeName::new("n"),
            voter: kind == 1,
            is_down: kind == 2,
            is_held_down: false,
            epoch: 0,
        };
        let mut peers: BTreeMap<usize, Peer> = (0..30).map(|n| (n, peer(n, 0))).collect();
        let mut kept = Membership::new(id(0));
        for _ in 0..200 {
            let n = 1 + hash::splitmix64(&mut seed) as usize % 29;
            match hash::splitmix64(&mut seed) % 5 {
                4 => peers.remove(&n),
                kind => peers.insert(n, peer(n, kind)),
            };
            let mut fresh = Membership::new(id(0));
            for membership in [&mut kept, &mut fresh] {
                membership.replace(Mono(0), peers.values().cloned().collect(), &settings);
            }
            assert_eq!((&kept.observers, &kept.extra), (&fresh.observers, &fresh.extra));
        }
    }

    fn peers(count: usize, voters: usize) -> Vec<Peer> {
        let peer = |n| Peer {
            node: id(n),
            name: NodeName::new(format!("node-{n}")),
            voter: n < voters,
            is_down: false,
            is_held_down: false,
            epoch: 0,
        };
        (0..count).map(peer).collect()
    }

    fn membership(me: usize, peers: Vec<Peer>) -> Membership {
        let mut membership = Membership::new(id(me));
        membership.replace(Mono(0), peers, &Settings::default());
        membership
    }

    #[test]
    fn every_node_has_up_to_eight_observers_including_all_voters() {
        for count in 1..=50 {
            let voters = [1, 1, 1, 3, 3, 5, 5].get(count).copied().unwrap_or(7);
            let seen_by_first = membership(0, peers(count, voters));
            let seen_by_last = membership(count - 1, peers(count, voters));
            for of in (0..count).map(id) {
                if of != *seen_by_first.me() {
                    let chosen: BTreeSet<_> = seen_by_first.observers_of(&of).collect();
                    assert_eq!(chosen.len(), (count - 1).min(8), "{count} nodes");
                    let all_voters = (0..voters).map(id).filter(|voter| *voter != of);
                    assert!(all_voters.into_iter().all(|voter| chosen.contains(&voter)));
                    if of != *seen_by_last.me() {
                        assert!(chosen.iter().copied().eq(seen_by_last.observers_of(&of)));
                    }
                }
            }
        }
    }

    #[test]
    fn every_node_probes_two_peers_and_the_leader_probes_all() {
        for me in 0..30 {
            let membership = membership(me, peers(30, 7));
            assert!(membership.targets(false).len() >= 2, "node {me}");
            assert_eq!(membership.targets(true).len(), 29);
        }
        assert!(membership(0, peers(1, 1)).targets(true).is_empty());
    }

    #[test]
    fn the_eighth_observer_is_not_always_the_same() {
        let all: Vec<Membership> = (7..30).map(|me| membership(me, peers(30, 7))).collect();
        let by_worker = |membership: &Membership| {
            (0..30).map(id).filter(|of| membership.observes(membership.me(), of)).count()
        };
        let most = all.iter().map(by_worker).max().unwrap();
        assert!(most <= 6, "one worker observes {most} others");
    }

    #[test]
    fn a_down_node_is_not_an_observer() {
        let mut members = peers(5, 5);
        members[3].is_down = true;
        let membership = membership(0, members);
        assert!((1..5).all(|of| !membership.observes(&id(3), &id(of))));
        assert_eq!(membership.observers_of(&id(3)).count(), 4);
    }

    #[test]
    fn without_this_node_there_are_no_members() {
        let mut membership = membership(2, peers(3, 3));
        membership.replace(Mono(9), peers(2, 1), &Settings::default());
        assert_eq!((membership.len(), membership.targets(true).len()), (0, 0));
    }
}
