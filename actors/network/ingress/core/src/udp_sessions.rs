//! The UDP sessions of all published ports of a node, and the choice of the one to evict.
//!
//! UDP has no end of session, and a resolver opens a new one for each look-up. At a limit, the least
//! recently used short session therefore makes room, and otherwise a long one that has gone silent.

use crate::ListenKey;
use crate::request::header_values::client_network;
use jaco_kit_core::Mono;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// The most datagrams that the client of a short session has sent: an A and an AAAA query, each
/// repeated once.
const SHORT_MAX: u8 = 4;
/// Silence after which a long session gives way to another source.
const SILENCE: Duration = Duration::from_secs(10);
/// Precision of the time of last use. It spares a busy session most updates of the index.
const PRECISION: Duration = Duration::from_millis(100);

/// Identifies a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionKey {
    pub port: ListenKey,
    pub client: SocketAddr,
    /// The address of this node that the client sent to.
    pub local: IpAddr,
}

/// The sessions that share a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SessionGroup {
    Node,
    Port(ListenKey),
    /// The sessions of one client address, or IPv6 network, on one port.
    Source(ListenKey, IpAddr),
}

impl SessionKey {
    pub fn source(&self) -> SessionGroup {
        SessionGroup::Source(self.port, client_network(self.client.ip()))
    }

    fn groups(&self) -> [SessionGroup; 3] {
        [SessionGroup::Node, SessionGroup::Port(self.port), self.source()]
    }
}

/// The position of a session in the order of eviction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_long: bool,
    used: Mono,
    /// Orders the sessions that were used in the same millisecond.
    sequence: u64,
}

#[derive(Debug)]
struct Entry<S> {
    session: S,
    from_client: u8,
    rank: Rank,
}

/// The open sessions, each with the driver's value `S`.
#[derive(Debug)]
pub struct UdpSessions<S> {
    open: BTreeMap<SessionKey, Entry<S>>,
    groups: BTreeMap<SessionGroup, BTreeMap<Rank, SessionKey>>,
    next_sequence: u64,
}

impl<S> Default for UdpSessions<S> {
    fn default() -> Self {
        UdpSessions { open: BTreeMap::new(), groups: BTreeMap::new(), next_sequence: 0 }
    }
}

impl<S> UdpSessions<S> {
    /// Adds a session at its first datagram, and replaces an earlier one with the same key.
    pub fn insert(&mut self, now: Mono, key: SessionKey, session: S) {
        self.remove(key);
        let rank = Rank { is_long: false, used: now, sequence: self.next_sequence };
        self.next_sequence += 1;
        self.add(key, Entry { session, from_client: 1, rank });
    }

    /// Records a further datagram in either direction, and returns its session.
    pub fn touch(&mut self, now: Mono, key: SessionKey, is_from_client: bool) -> Option<&S> {
        let entry = self.open.get_mut(&key)?;
        entry.from_client = entry.from_client.saturating_add(is_from_client.into());
        let is_long = entry.from_client > SHORT_MAX;
        if is_long != entry.rank.is_long || now.since(entry.rank.used) >= PRECISION {
            let entry = self.take(key)?;
            let rank = Rank { is_long, used: now, ..entry.rank };
            self.add(key, Entry { rank, ..entry });
        }
        self.open.get(&key).map(|entry| &entry.session)
    }

    pub fn iter(&self) -> impl Iterator<Item = (SessionKey, &S)> {
        self.open.iter().map(|(key, entry)| (*key, &entry.session))
    }

    pub fn count(&self, group: SessionGroup) -> usize {
        self.groups.get(&group).map_or(0, BTreeMap::len)
    }

    /// Removes one session of a group. Returns false if all are in use. A source may always evict
    /// its own, because that harms no other.
    pub fn evict(&mut self, now: Mono, group: SessionGroup) -> bool {
        let first = self.groups.get(&group).and_then(BTreeMap::first_key_value);
        let Some((rank, &key)) = first else { return false };
        let is_finished = !rank.is_long || now.since(rank.used) >= SILENCE;
        (is_finished || matches!(group, SessionGroup::Source(..))) && self.take(key).is_some()
    }

    pub fn remove(&mut self, key: SessionKey) {
        self.take(key);
    }

    pub fn retain(&mut self, keep: impl Fn(&S) -> bool) {
        let ended = self.open.iter().filter(|(_, entry)| !keep(&entry.session));
        for key in ended.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.remove(key);
        }
    }

    fn add(&mut self, key: SessionKey, entry: Entry<S>) {
        for group in key.groups() {
            self.groups.entry(group).or_default().insert(entry.rank, key);
        }
        self.open.insert(key, entry);
    }

    fn take(&mut self, key: SessionKey) -> Option<Entry<S>> {
        let entry = self.open.remove(&key)?;
        for group in key.groups() {
            let Some(members) = self.groups.get_mut(&group) else { continue };
            members.remove(&entry.rank);
            if members.is_empty() {
                self.groups.remove(&group);
            }
        }
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ListenKind;
    use jaco_model::spec::Protocol;

    fn key(port: u16, host: u8, from: u16) -> SessionKey {
        let address = SocketAddr::from(([192, 0, 2, 100], port));
        let port = ListenKey { kind: ListenKind::Port(Protocol::Udp), address };
        SessionKey { port, client: ([192, 0, 2, host], from).into(), local: address.ip() }
    }

    /// Opens a session that is named after its client's port.
    fn open(sessions: &mut UdpSessions<u16>, at: u64, key: SessionKey, datagrams: usize) {
        sessions.insert(Mono(at), key, key.client.port());
        for _ in 1..datagrams {
            sessions.touch(Mono(at), key, true);
        }
    }

    fn left(sessions: &UdpSessions<u16>) -> Vec<u16> {
        sessions.open.values().map(|entry| entry.session).collect()
    }

    #[test]
    fn short_sessions_are_evicted_first_and_in_the_order_of_their_last_use() {
        let mut sessions = UdpSessions::default();
        open(&mut sessions, 0, key(53, 1, 1), 50);
        open(&mut sessions, 1, key(53, 1, 2), 2);
        open(&mut sessions, 2, key(53, 1, 3), 2);
        sessions.touch(Mono(500), key(53, 1, 2), false);
        for expected in [&[1, 2][..], &[1], &[]] {
            assert!(sessions.evict(Mono(501), key(53, 1, 9).source()));
            assert_eq!(left(&sessions), expected);
        }
        assert!(sessions.groups.is_empty());
    }

    #[test]
    fn a_long_session_gives_way_to_another_source_only_after_silence() {
        let mut sessions = UdpSessions::default();
        let player = key(27015, 1, 1);
        open(&mut sessions, 0, player, 50);
        sessions.touch(Mono(9_000), player, false);
        for group in [SessionGroup::Node, SessionGroup::Port(player.port)] {
            assert!(!sessions.evict(Mono(18_000), group));
        }
        assert!(sessions.evict(Mono(19_000), SessionGroup::Port(player.port)));
    }

    #[test]
    fn a_limit_evicts_only_from_its_own_group() {
        let mut sessions = UdpSessions::default();
        for (at, key) in (0..).zip([key(53, 1, 1), key(514, 1, 2), key(514, 2, 3)]) {
            open(&mut sessions, at, key, 1);
        }
        assert!(!sessions.evict(Mono(9), key(514, 3, 9).source()));
        assert!(sessions.evict(Mono(9), SessionGroup::Port(key(514, 3, 9).port)));
        assert_eq!((left(&sessions), sessions.count(SessionGroup::Node)), (vec![1, 3], 2));
    }
}
