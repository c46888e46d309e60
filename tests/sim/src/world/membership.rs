//! The driver of the membership core: the roster, the peers file, the join API and removal notices.

use super::World;
use super::lineages::{self, query_lineage};
use crate::event::{Call, Event, HostId, Incarnation};
use crate::networks::own_address;
use crate::queue::{Micros, SECOND};
use crate::rekeys;
use jaco_kit_core::OpId;
use jaco_membership_core::{Effect, Input};
use jaco_model::NodeId;
use jaco_wiring::Delivery;

/// Time after which a query fails. The core ignores the failure if a reply came first.
const QUERY_TIMEOUT: Micros = 2 * SECOND;

/// Opens the cluster ports of a starting daemon.
pub(crate) fn open_ports(world: &mut World, host: HostId) {
    let (stored, lineage) = (world.host(host).known_peers.clone(), world.host(host).lineage);
    let certificate = Input::CertificateChanged(rekeys::certificate_of(world, host));
    let address = Input::AddressSet(world.host(host).addresses.peer());
    let Some(process) = world.process_mut(host) else { return };
    process.peer_port.set_roster(stored.iter());
    process.peers = stored.iter().map(|peer| (peer.node.clone(), peer.raft_id)).collect();
    process.cores.push(Delivery::Membership(Input::PortsOpened(stored)));
    process.cores.push(Delivery::Membership(certificate));
    process.cores.push(Delivery::Membership(address));
    process.cores.push(Delivery::Membership(Input::LineageSet(lineage)));
}

pub(crate) fn membership_effect(world: &mut World, incarnation: Incarnation, effect: Effect) {
    let host = incarnation.host;
    let (delay, input) = match effect {
        Effect::SetRoster(roster) => {
            rekeys::note_roster(world, host, &roster);
            let Some(process) = world.process_mut(host) else { return };
            process.peer_port.set_roster(roster.iter().map(|peer| &peer.record));
            let records = roster.into_iter().map(|peer| peer.record);
            return process.peers = records.map(|record| (record.node, record.raft_id)).collect();
        }
        Effect::StorePeers(peers) => return world.host_mut(host).known_peers = peers,
        Effect::QueryMembers(node) => {
            world.call(incarnation, OpId(0), &node, Call::Members);
            (QUERY_TIMEOUT, Input::MembersReported(node, None))
        }
        Effect::LookUp(lookups) => {
            (world.delay(), Input::LookedUp(own_address::look_up(world, lookups)))
        }
        Effect::ListenAlso(candidates) => return own_address::listen_also(world, host, candidates),
        Effect::RequestConnections { candidates, peers } => {
            return own_address::request_connections(world, host, &candidates, &peers);
        }
        Effect::Adopt(kept) => return own_address::adopt(world, host, kept),
        Effect::QueryStanding { node, address, .. } => {
            query_standing(world, incarnation, &node, &address);
            (QUERY_TIMEOUT, Input::StandingReported(node, None))
        }
        Effect::QueryLineage(peer) => {
            let report = query_lineage(world, host, &peer.node);
            let delay =
                if report.is_some() { world.delay() + world.delay() } else { QUERY_TIMEOUT };
            (delay, Input::LineageReported(peer.node, report))
        }
        // The router passes these to raft.
        Effect::AllowCampaign | Effect::ConfirmRekey(_) => return,
        Effect::Yield { .. } => return lineages::fence(world, host),
        Effect::QueryDuplicate(_) => (world.delay(), Input::DuplicateReported(None)),
        Effect::Fence(fence) => {
            return world.violate(format!("{host} has no copy of its disk, but is {fence:?}"));
        }
        Effect::Leave { .. } => return leave(world, incarnation),
        Effect::Renew { leader, new_ca, .. } if world.rekeys.is_some() => {
            match rekeys::renew(world, incarnation, &leader, new_ca) {
                Some(renewed) => (world.delay() + world.delay(), renewed),
                None => (QUERY_TIMEOUT, Input::RenewalFailed),
            }
        }
        Effect::Log(_) if world.rekeys.is_some() => return,
        Effect::Renew { .. } | Effect::Log(_) => {
            return world.violate(format!("{host} finds its certificate due"));
        }
    };
    deliver_to_membership(world, incarnation, delay, input);
}

fn deliver_to_membership(world: &mut World, incarnation: Incarnation, delay: Micros, input: Input) {
    world.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Membership(input))));
}

/// Queries the join API at an address, which accepts any caller.
fn query_standing(world: &mut World, caller: Incarnation, node: &NodeId, address: &str) {
    let server = world.hosts.iter().find(|host| host.addresses.api() == address);
    let Some(server) = server.filter(|server| server.paused_until.is_none()) else { return };
    let (Some(process), Some(me)) = (server.running(), &world.host(caller.host).node) else {
        return;
    };
    let (server, standing) = (server.id, process.member.view().standing_of(me));
    if world.passes(caller.host, server) && world.passes_back(server, caller.host) {
        let delay = world.delay() + world.delay();
        let input = Input::StandingReported(node.clone(), Some(standing));
        deliver_to_membership(world, caller, delay, input);
    }
}

pub(crate) fn receive_removal_notice(world: &mut World, incarnation: Incarnation, by: HostId) {
    let Some(sender) = world.host(by).node.clone() else { return };
    let process = world.host(incarnation.host).running();
    if process.is_some_and(|process| process.member.view().accepts_removal_notice(&sender)) {
        leave(world, incarnation);
    }
}

/// Invariant 175: a node deletes its data only after its removal.
fn leave(world: &mut World, incarnation: Incarnation) {
    let host = incarnation.host;
    let own = world.host(host).node.as_ref().and_then(|node| world.ledger.newest.nodes.get(node));
    if own.is_some_and(|own| own.leaving.is_none()) {
        return world.violate(format!("invariant 175: {host} leaves, but is a member"));
    }
    world.removed(incarnation);
}
