//! The driver of the membership core: the roster, the peers file, the join API and removal notices.

use super::World;
use crate::event::{Call, Event, HostId, Incarnation};
use crate::queue::{Micros, SECOND};
use jaco_kit_core::OpId;
use jaco_membership_core::{Effect, Input};
use jaco_model::NodeId;
use jaco_wiring::Delivery;

/// Time after which a query fails. The core ignores the failure if a reply came first.
const QUERY_TIMEOUT: Micros = 2 * SECOND;

impl World {
    /// Opens the cluster ports of a starting daemon.
    pub(crate) fn open_ports(&mut self, host: HostId) {
        let (stored, lineage) = (self.host(host).known_peers.clone(), self.host(host).lineage);
        let certificate = Input::CertificateChanged(self.certificate_of(host));
        let Some(process) = self.process_mut(host) else { return };
        process.peers = stored.iter().map(|peer| (peer.node.clone(), peer.raft_id)).collect();
        process.cores.push(Delivery::Membership(Input::PortsOpened(stored)));
        process.cores.push(Delivery::Membership(certificate));
        let address = Input::AddressSet(format!("{}:7001", host.address()));
        process.cores.push(Delivery::Membership(address));
        process.cores.push(Delivery::Membership(Input::LineageSet(lineage)));
    }

    pub(crate) fn membership_effect(&mut self, incarnation: Incarnation, effect: Effect) {
        let host = incarnation.host;
        let (delay, input) = match effect {
            Effect::SetRoster(roster) => {
                self.note_roster(host, &roster);
                let Some(process) = self.process_mut(host) else { return };
                let records = roster.into_iter().map(|peer| peer.record);
                return process.peers =
                    records.map(|record| (record.node, record.raft_id)).collect();
            }
            Effect::StorePeers(peers) => return self.host_mut(host).known_peers = peers,
            Effect::QueryMembers(node) => {
                self.call(incarnation, OpId(0), &node, Call::Members);
                (QUERY_TIMEOUT, Input::MembersReported(node, None))
            }
            // Simulated hosts keep their addresses.
            Effect::LookUp(_) => (self.delay(), Input::LookedUp(Vec::new())),
            Effect::QueryStanding { node, address, .. } => {
                self.query_standing(incarnation, &node, &address);
                (QUERY_TIMEOUT, Input::StandingReported(node, None))
            }
            Effect::QueryLineage(peer) => {
                let report = self.query_lineage(host, &peer.node);
                let delay =
                    if report.is_some() { self.delay() + self.delay() } else { QUERY_TIMEOUT };
                (delay, Input::LineageReported(peer.node, report))
            }
            // The router passes these to raft.
            Effect::AllowCampaign | Effect::ConfirmRekey(_) => return,
            Effect::Yield { .. } => return self.fence(host),
            Effect::QueryDuplicate(_) => (self.delay(), Input::DuplicateReported(None)),
            Effect::Fence(fence) => {
                return self.violate(format!("{host} has no copy of its disk, but is {fence:?}"));
            }
            Effect::Leave { .. } => return self.leave(incarnation),
            Effect::Renew { leader, new_ca, .. } if self.rekeys.is_some() => {
                match self.renew(incarnation, &leader, new_ca) {
                    Some(renewed) => (self.delay() + self.delay(), renewed),
                    None => (QUERY_TIMEOUT, Input::RenewalFailed),
                }
            }
            Effect::Log(_) if self.rekeys.is_some() => return,
            Effect::Renew { .. } | Effect::Log(_) => {
                return self.violate(format!("{host} finds its certificate due"));
            }
        };
        self.deliver_to_membership(incarnation, delay, input);
    }

    fn deliver_to_membership(&mut self, incarnation: Incarnation, delay: Micros, input: Input) {
        self.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Membership(input))));
    }

    /// Queries the join API at an address, which accepts any caller.
    fn query_standing(&mut self, caller: Incarnation, node: &NodeId, address: &str) {
        let server =
            self.hosts.iter().find(|host| format!("{}:7000", host.id.address()) == address);
        let Some(server) = server.filter(|server| server.paused_until.is_none()) else { return };
        let (Some(process), Some(me)) = (server.running(), &self.host(caller.host).node) else {
            return;
        };
        let (server, standing) = (server.id, process.member.view().standing_of(me));
        if self.passes(caller.host, server) && self.passes(server, caller.host) {
            let delay = self.delay() + self.delay();
            let input = Input::StandingReported(node.clone(), Some(standing));
            self.deliver_to_membership(caller, delay, input);
        }
    }

    pub(crate) fn receive_removal_notice(&mut self, incarnation: Incarnation, by: HostId) {
        let Some(sender) = self.host(by).node.clone() else { return };
        let process = self.host(incarnation.host).running();
        if process.is_some_and(|process| process.member.view().accepts_removal_notice(&sender)) {
            self.leave(incarnation);
        }
    }

    /// Invariant 175: a node deletes its data only after its removal.
    fn leave(&mut self, incarnation: Incarnation) {
        let host = incarnation.host;
        let own = self.host(host).node.as_ref().and_then(|node| self.ledger.newest.nodes.get(node));
        if own.is_some_and(|own| own.leaving.is_none()) {
            return self.violate(format!("invariant 175: {host} leaves, but is a member"));
        }
        self.removed(incarnation);
    }
}
