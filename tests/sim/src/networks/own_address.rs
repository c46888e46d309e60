//! The part of the membership driver that checks, tries, adopts and follows addresses (ADR 0088).

use super::underlay::{PEER_PORT, connects, connects_at};
use crate::bug::Bug;
use crate::event::{Event, HostId};
use crate::host::Host;
use crate::queue::{Micros, SECOND};
use crate::requests::propose_once;
use crate::world::World;
use jaco_membership_core::messages::PeerRecord;
use jaco_membership_core::{AddressCheck, Input, KeptAddress, Lookup};
use jaco_model::NodeId;
use jaco_wiring::Delivery;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

const CHECK_EVERY: Micros = 3 * SECOND;

/// The time that it takes to find that an address does not answer.
const DIAL_TIMEOUT: Micros = 2 * SECOND;

/// The addresses that one daemon's transport uses.
#[derive(Debug, Default)]
pub(crate) struct PeerPort {
    pub(super) dialled: BTreeMap<NodeId, IpAddr>,
    /// The addresses on which it listens beside the kept one.
    pub(super) further: Vec<IpAddr>,
    next_check: Micros,
}

impl PeerPort {
    pub(crate) fn set_roster<'a>(&mut self, records: impl Iterator<Item = &'a PeerRecord>) {
        let entry = |record: &PeerRecord| Some((record.node.clone(), ip_of(&record.address)?));
        self.dialled = records.filter_map(entry).collect();
    }
}

/// Reports the addresses of each host to its daemon, if that is due.
pub(super) fn check_addresses(world: &mut World) {
    let now = world.now;
    for host in world.host_ids() {
        let Host { process: Some(process), addresses, .. } = world.host_mut(host) else { continue };
        if now >= process.peer_port.next_check {
            process.peer_port.next_check = now + CHECK_EVERY;
            let check = AddressCheck { kept: addresses.kept.clone(), present: addresses.present() };
            tell_membership(world, host, 0, Input::AddressesChecked(check));
        }
    }
}

pub(crate) fn listen_also(world: &mut World, host: HostId, candidates: Vec<IpAddr>) {
    if let Some(process) = world.process_mut(host) {
        process.peer_port.further = candidates;
    }
}

/// Has each peer that gets the request connect to the candidates.
pub(crate) fn request_connections(
    world: &mut World,
    host: HostId,
    candidates: &[IpAddr],
    peers: &[NodeId],
) {
    let mut asked = Vec::from_iter(peers.iter().filter_map(|peer| world.host_of(peer)));
    asked.retain(|peer| world.host(*peer).process.is_some() && connects(world, host, *peer));
    let mut reached = candidates.to_vec();
    if world.plan.bug != Some(Bug::UnprovenAddress) {
        reached.retain(|ip| asked.iter().any(|peer| connects_at(world, *peer, host, *ip)));
    }
    let delay = if reached == candidates { world.delay() + world.delay() } else { DIAL_TIMEOUT };
    tell_membership(world, host, delay, Input::ReachedAt(reached));
}

/// Stores the address, and restarts the daemon on it.
pub(crate) fn adopt(world: &mut World, host: HostId, mut kept: KeptAddress) {
    let Some(scenario) = &mut world.networks else {
        return world.violate(format!("{host} adopts {}, but has not lost its address", kept.ip));
    };
    scenario.tally.n_adoptions += 1;
    if world.plan.bug == Some(Bug::UnprovenAddress) {
        kept.former = None;
        kept.left.clear();
    }
    world.trace.note(world.now, &[62, host.number()], || format!("{host} adopts {kept:?}"));
    world.host_mut(host).addresses.kept = kept;
    world.kill(host);
    world.boot_later(host);
}

/// Returns the members whose hostname leads to another address than the known one.
pub(crate) fn look_up(world: &World, lookups: Vec<Lookup>) -> Vec<(Lookup, String)> {
    if world.networks.as_ref().is_none_or(|scenario| !scenario.has_names) {
        return Vec::new();
    }
    let resolve = |lookup: Lookup| {
        let host = world.hosts.iter().find(|host| host.name == lookup.name)?;
        let found = format!("{}:{PEER_PORT}", host.addresses.lan);
        (found != lookup.known).then_some((lookup, found))
    };
    lookups.into_iter().filter_map(resolve).collect()
}

/// Acts on the address in a request for the member list: the server dials it if the caller answers
/// only there, and a leader records it.
pub(crate) fn follow_caller(world: &mut World, server: HostId, caller: HostId, node: &NodeId) {
    let (Some(_), Some(process)) = (&world.networks, world.host(server).running()) else { return };
    let view = process.member.view();
    let stated = &world.host(caller).addresses;
    let address = stated.peer();
    let has_moved =
        connects_at(world, server, caller, stated.kept.ip) && !connects(world, server, caller);
    let listed = view.state.nodes.get(node).and_then(|member| ip_of(&member.facts.address));
    let answers_at_both =
        listed.is_some_and(|ip| ip != stated.kept.ip && connects_at(world, server, caller, ip));
    let command = view.record_move(node, &address, &stated.api());
    if has_moved {
        tell_membership(world, server, DIAL_TIMEOUT, Input::PeerMoved(node.clone(), address));
    }
    if !answers_at_both && let Some(command) = command {
        propose_once(world, server, command);
    }
}

fn tell_membership(world: &mut World, host: HostId, delay: Micros, input: Input) {
    let incarnation = world.host(host).current_incarnation();
    world.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Membership(input))));
}

fn ip_of(address: &str) -> Option<IpAddr> {
    Some(address.parse::<SocketAddr>().ok()?.ip())
}
