//! Member discovery for a node that has no leader.
//!
//! While a node is down or partitioned, other nodes may join, move or get new certificates. If one
//! of them becomes leader, the node would reject it forever. A node without a leader therefore
//! requests the member list from its known peers and uses the newest reply until its own log has
//! caught up. The request carries the node's addresses, so that the leader learns if it has moved.
//!
//! If no peer replies, all hosts may have new addresses. Their hostnames are then resolved with the
//! system resolver, so that entries in DNS or `/etc/hosts` restore the cluster. A name may also
//! resolve to a public or wildcard address, so a result is kept only if the member replies there.

use super::peer_calls::entry;
use super::removal_check::FAILED_ROUNDS_MAX;
use super::{Hub, Inner};
use crate::daemon::address::Addresses;
use crate::daemon::membership::{self, PeerRecord};
use jaco_model::NodeId;
use jaco_model::command::Command;
use jaco_model::entity::NodeFacts;
use jaco_peers::rpc::{Call, Method};
use jaco_peers::tls::RosterEntry;
use jaco_wiring::Peer;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Timeout of the request to one peer.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause between two rounds; longer than most elections.
const PAUSE: Duration = Duration::from_secs(3);
/// Maximum number of members in a reply.
const MEMBERS_MAX: usize = 1_024;
/// Maximum length of an address, in bytes.
const ADDRESS_MAX: usize = 300;

/// The addresses that a node advertises.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct AdvertisedAddresses {
    /// `host:port` of the peer transport.
    pub(crate) address: String,
    /// `host:port` of the join API.
    pub(crate) api_address: String,
}

/// A member list from a peer or from the peers file.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ReportedMembers {
    /// The peer's applied index, or 0 for the file.
    pub(crate) applied_index: u64,
    pub(crate) peers: Vec<PeerRecord>,
}

/// Builds the transport's roster from the local log, overridden by a newer reported list. A raft id
/// with a tombstone in the local log is never accepted again, even if a peer still lists it.
fn merge(
    roster: &[Peer],
    reported: &ReportedMembers,
    applied_index: u64,
    has_tombstone: impl Fn(u64) -> bool,
) -> Vec<RosterEntry> {
    let own = roster.iter().map(|peer| (peer.node.clone(), entry(peer)));
    let mut entries: BTreeMap<NodeId, RosterEntry> = own.collect();
    // The file never overrides the log, but during replay it may list additional members.
    let is_old = roster.iter().all(|peer| !peer.is_current);
    let is_newer = reported.applied_index > applied_index;
    let others = reported.peers.iter().filter(|peer| !has_tombstone(peer.raft_id));
    for PeerRecord { node, raft_id, address } in others {
        if is_newer || (is_old && !entries.contains_key(node)) {
            // Keep the known serials: they still identify a certificate that has expired.
            let serials = entries.remove(node).map(|own| own.serials).unwrap_or_default();
            let (node, raft_id, address) = (node.clone(), *raft_id, address.clone());
            let report =
                RosterEntry { node: node.clone(), raft_id, address, serials, is_current: false };
            entries.insert(node, report);
        }
    }
    entries.into_values().collect()
}

/// Address overrides from hostname lookups: the address in the log and its replacement, by node.
#[derive(Debug, Default)]
pub(super) struct Lookups(BTreeMap<NodeId, (String, String)>);

impl Lookups {
    /// Applies the override, unless the entry's address has changed since the lookup.
    fn correct(&self, mut entry: RosterEntry) -> RosterEntry {
        if let Some((old, new)) = self.0.get(&entry.node)
            && entry.address == *old
        {
            entry.address.clone_from(new);
        }
        entry
    }
}

/// Resolves `name` with the port of `known`. Returns `None` unless this yields a new address.
async fn look_up(name: &str, known: &str) -> Option<String> {
    let (_, port) = known.rsplit_once(':')?;
    let found = tokio::net::lookup_host(format!("{name}:{port}")).await.ok()?;
    let mut others = found.filter(|at| !at.ip().is_loopback()).map(|at| at.to_string());
    others.next().filter(|found| found != known)
}

impl Call for AdvertisedAddresses {
    const METHOD: Method = Method::Status;
    const TIMEOUT: Duration = QUERY_TIMEOUT;
    type Reply = ReportedMembers;
}

impl Inner {
    /// Returns the effective roster.
    fn known(&self) -> Vec<RosterEntry> {
        let state = self.member.state();
        let has_tombstone = |raft_id| state.tombstones.contains_key(&raft_id);
        let known = merge(&self.roster, &self.reported, state.applied_index, has_tombstone);
        known.into_iter().map(|entry| self.lookups.correct(entry)).collect()
    }

    /// Drops the overrides of members that did not reply.
    fn retain_lookups(&mut self, responders: &[NodeId]) {
        let n_before = self.lookups.0.len();
        self.lookups.0.retain(|node, _| responders.contains(node));
        if self.lookups.0.len() != n_before {
            self.update_transport();
        }
    }

    /// Passes the effective roster to the transport.
    pub(super) fn update_transport(&self) {
        let Some(peers) = &self.peers else { return };
        let entries = self.known();
        if !entries.is_empty() {
            peers.set_roster(entries);
        }
    }

    /// Drops the reported members once the local log has caught up with them.
    pub(super) fn drop_stale_report(&mut self) {
        let is_known = self.reported.applied_index <= self.member.state().applied_index;
        if is_known && !self.reported.peers.is_empty() {
            self.reported = ReportedMembers::default();
            self.update_transport();
        }
    }
}

impl Hub {
    /// Sets this node's advertised addresses and the members from the peers file.
    pub(crate) fn init_discovery(&self, addresses: &Addresses, known: Vec<PeerRecord>) {
        let mut inner = self.inner.borrow_mut();
        inner.advertised = AdvertisedAddresses {
            address: addresses.public_peer.clone(),
            api_address: addresses.public_api.clone(),
        };
        inner.reported = ReportedMembers { applied_index: 0, peers: known };
    }

    /// Returns this node's id and peer address. The address is empty if the port is not open.
    pub(crate) fn advertised(&self) -> (NodeId, String) {
        let inner = self.inner.borrow();
        (inner.me.clone(), inner.advertised.address.clone())
    }

    /// Returns this node's member list. A leader also records a changed address of the caller.
    pub(crate) fn report_members(
        &self,
        from: &NodeId,
        request: AdvertisedAddresses,
    ) -> ReportedMembers {
        let state = self.state();
        if self.is_leader()
            && let Some(node) = state.nodes.get(from)
            && let Some(facts) = updated_facts(&node.facts, request)
        {
            let (node, status, facts) = (from.clone(), node.status, Box::new(facts));
            let hub = self.clone();
            actix::spawn(async move {
                tracing::info!(%node, address = facts.address, "a member has moved");
                let written = membership::propose_as_leader(
                    &hub,
                    Command::ReportNode { node, status, facts },
                );
                if let Err(fault) = written.await {
                    tracing::warn!(%fault, "the new address of a member was not written");
                }
            });
        }
        ReportedMembers {
            applied_index: state.applied_index,
            peers: membership::peer_records(self, &state),
        }
    }

    /// Starts discovery unless it is running. It ends once there is a leader and the log has caught
    /// up.
    pub(crate) fn find_members(&self) {
        if std::mem::replace(&mut self.inner.borrow_mut().is_discovering, true) {
            return;
        }
        let hub = self.clone();
        actix::spawn(async move {
            let mut failed_rounds = 0;
            while hub.needs_discovery() {
                let responders = hub.query_peers().await;
                failed_rounds = if responders.is_empty() { failed_rounds + 1 } else { 0 };
                if failed_rounds == 0 {
                    hub.inner.borrow_mut().retain_lookups(&responders);
                } else if failed_rounds % FAILED_ROUNDS_MAX == 0 {
                    hub.toggle_lookups().await;
                }
                if failed_rounds >= FAILED_ROUNDS_MAX {
                    hub.check_if_removed().await;
                }
                tokio::time::sleep(PAUSE).await;
            }
            hub.inner.borrow_mut().is_discovering = false;
        });
    }

    fn needs_discovery(&self) -> bool {
        let inner = self.inner.borrow();
        inner.peers.is_some() && (inner.leader.is_none() || !inner.member.has_caught_up())
    }

    /// Toggles between the addresses resolved from hostnames and those in the log.
    async fn toggle_lookups(&self) {
        let mut lookups = Lookups::default();
        if self.inner.borrow().lookups.0.is_empty() {
            let state = self.state();
            let me = self.inner.borrow().me.clone();
            for node in state.nodes.values().filter(|node| node.id != me) {
                let known = &node.facts.address;
                if let Some(found) = look_up(node.name.as_str(), known).await {
                    lookups.0.insert(node.id.clone(), (known.clone(), found));
                }
            }
        }
        let mut inner = self.inner.borrow_mut();
        inner.lookups = lookups;
        inner.update_transport();
    }

    /// Requests the member list from every peer and returns the peers that replied.
    async fn query_peers(&self) -> Vec<NodeId> {
        let (nodes, request) = {
            let inner = self.inner.borrow();
            let others =
                inner.known().into_iter().map(|peer| peer.node).filter(|node| *node != inner.me);
            (others.collect::<Vec<_>>(), inner.advertised.clone())
        };
        let mut responders = Vec::new();
        let calls = nodes.iter().map(|node| self.rpc().call(node, request.clone()));
        let responses = futures_util::future::join_all(calls).await;
        for (node, response) in nodes.iter().zip(responses) {
            // Skip peers that do not reply or whose reply is from an incompatible version.
            if let Ok(report) = response {
                responders.push(node.clone());
                self.accept_report(report);
            }
        }
        responders
    }

    fn accept_report(&self, report: ReportedMembers) {
        let mut inner = self.inner.borrow_mut();
        let newest = inner.reported.applied_index.max(inner.member.state().applied_index);
        if report.applied_index > newest && report.peers.len() <= MEMBERS_MAX {
            inner.reported = report;
            inner.update_transport();
        }
    }
}

/// Returns updated facts if the advertised addresses are valid and have changed.
fn updated_facts(facts: &NodeFacts, request: AdvertisedAddresses) -> Option<NodeFacts> {
    let AdvertisedAddresses { address, api_address } = request;
    let is_same = facts.address == address && facts.api_address == api_address;
    let is_short = address.len() <= ADDRESS_MAX && api_address.len() <= ADDRESS_MAX;
    if is_same || !is_short || address.is_empty() {
        return None;
    }
    Some(NodeFacts { address, api_address, ..facts.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(node: &str, raft_id: u64, serials: Option<&str>) -> Peer {
        let address = format!("{node}:1");
        let is_current = serials.is_some();
        let serials = serials.into_iter().map(str::to_owned).collect();
        Peer { node: NodeId::from(node), raft_id, address, serials, is_current }
    }

    fn reported(applied_index: u64, peers: &[(&str, u64)]) -> ReportedMembers {
        let record = |(node, raft_id): &(&str, u64)| PeerRecord {
            node: NodeId::from(*node),
            raft_id: *raft_id,
            address: format!("{node}:2"),
        };
        ReportedMembers { applied_index, peers: peers.iter().map(record).collect() }
    }

    fn no_tombstones(_: u64) -> bool {
        false
    }

    fn text(entries: Vec<RosterEntry>) -> Vec<String> {
        let line = |entry: &RosterEntry| {
            let serials = entry.serials.join(",");
            format!(
                "{} {} {} {serials} {}",
                entry.node, entry.raft_id, entry.address, entry.is_current
            )
        };
        entries.iter().map(line).collect()
    }

    #[test]
    fn a_raft_id_with_a_tombstone_is_excluded() {
        let old = [peer("a", 1, None)];
        let file = reported(0, &[("a", 1), ("d", 4), ("e", 5)]);
        assert_eq!(text(merge(&old, &file, 5, |id| id == 4)), ["a 1 a:1  false", "e 5 e:2  false"]);
    }

    #[test]
    fn a_newer_report_applies_until_the_log_catches_up() {
        let roster = [peer("a", 1, Some("aa")), peer("b", 2, Some("bb"))];
        let report = reported(9, &[("b", 7), ("d", 4)]);
        let newer = text(merge(&roster, &report, 8, no_tombstones));
        assert_eq!(newer, ["a 1 a:1 aa true", "b 7 b:2 bb false", "d 4 d:2  false"]);
        assert_eq!(
            text(merge(&roster, &report, 9, no_tombstones)),
            ["a 1 a:1 aa true", "b 2 b:1 bb true"]
        );
    }

    #[test]
    fn the_peers_file_adds_members_only_during_replay() {
        let file = reported(0, &[("a", 7), ("d", 4)]);
        assert_eq!(text(merge(&[], &file, 0, no_tombstones)), ["a 7 a:2  false", "d 4 d:2  false"]);
        let old = [peer("a", 1, None)];
        assert_eq!(
            text(merge(&old, &file, 5, no_tombstones)),
            ["a 1 a:1  false", "d 4 d:2  false"]
        );
        let known = [peer("a", 1, Some("aa"))];
        assert_eq!(text(merge(&known, &file, 5, no_tombstones)), ["a 1 a:1 aa true"]);
    }

    #[test]
    fn a_member_that_moved_is_noted_once() {
        let at = |address: &str| AdvertisedAddresses {
            address: address.into(),
            api_address: "x:7".into(),
        };
        let facts = NodeFacts { version: "v".into(), ..NodeFacts::default() };
        let next = updated_facts(&facts, at("x:1")).unwrap();
        assert_eq!((next.address.as_str(), next.version.as_str()), ("x:1", "v"));
        assert!(updated_facts(&next, at("x:1")).is_none());
        assert!(updated_facts(&next, at("")).is_none(), "it has no peer port");
        assert!(updated_facts(&next, at(&"x".repeat(400))).is_none());
    }
}
