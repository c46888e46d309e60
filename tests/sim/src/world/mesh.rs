//! The simulated mesh driver. Packets are delivered only if both WireGuard configurations match.

use super::World;
use crate::event::{Event, HostId, Incarnation};
use crate::kernel_model;
use crate::networks::underlay;
use crate::queue::MILLI;
use jaco_model::entity::{MeshFacts, MeshKind, PathTraffic};
use jaco_netmesh_core::{Effect, Input, MeshError, Probe, PublicKey};
use jaco_wiring::Delivery;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// UDP port of every tunnel.
pub(crate) const WIREGUARD_PORT: u16 = 51820;

/// MTU of the network between hosts, in bytes.
const UNDERLAY: u32 = 1500;

/// Handles an effect of the mesh core.
pub(crate) fn mesh_effect(world: &mut World, incarnation: Incarnation, effect: Effect) {
    match effect {
        Effect::Observe { .. } | Effect::Apply { .. } | Effect::Listen { .. } => {
            let delay = match world.random.weighted(&[90, 10]) {
                0 => world.random.between(100, 5 * MILLI),
                _ => world.random.between(5 * MILLI, 500 * MILLI),
            };
            world.after(delay, Event::Tunnel(incarnation, Box::new(effect)));
        }
        Effect::SendProbe { to, probe, .. } => send_probe(world, incarnation.host, to, probe),
        Effect::Notify(_) => {}
        Effect::PublishStatus(view) => {
            let facts =
                view.path_mtu.zip(mesh_key(world, incarnation.host)).map(|(mtu, key)| MeshFacts {
                    public_key: key.to_string(),
                    port: WIREGUARD_PORT,
                    kind: MeshKind::Userspace,
                    mtu,
                });
            let Some(process) = world.process_mut(incarnation.host) else { return };
            process.mesh = view;
            let input = facts.map(jaco_runtime_core::Input::Mesh);
            input.into_iter().for_each(|input| process.cores.push(Delivery::Runtime(input)));
        }
    }
}

/// Derives the key from the raft ID, so that it changes when the disk is wiped.
fn mesh_key(world: &World, host: HostId) -> Option<PublicKey> {
    let disk = world.host(host).disk.as_ref()?;
    let mut bytes = [0; 32];
    for (at, byte) in disk.raft_id.to_le_bytes().into_iter().enumerate() {
        bytes[at] = byte;
    }
    Some(PublicKey(bytes))
}

/// Executes a mesh operation in the kernel.
pub(crate) fn execute_mesh_op(world: &mut World, incarnation: Incarnation, effect: &Effect) {
    let refuses = world.random.chance(world.plan.engine_faults);
    let fault = || MeshError { op: "order", reason: "no memory".to_owned() };
    let tunnel = &mut world.host_mut(incarnation.host).kernel.tunnel;
    let input = match effect {
        Effect::Observe { op, .. } => {
            tunnel.underlay_mtu = Some(UNDERLAY);
            let result = if refuses { Err(fault()) } else { Ok(tunnel.clone()) };
            Input::Observed { op: *op, result }
        }
        Effect::Apply { op, changes } => {
            // A failure leaves the preceding changes applied.
            let count = if refuses { changes.len() / 2 } else { changes.len() };
            let mut applied =
                changes.iter().take(count).map(|change| kernel_model::apply(tunnel, change));
            let result = match applied.find_map(Result::err) {
                Some(refused) => Err(MeshError { op: "order", reason: refused.0.to_owned() }),
                None if refuses => Err(fault()),
                None => Ok(()),
            };
            Input::Applied { op: *op, result }
        }
        Effect::Listen { op, .. } => {
            let result = if refuses { Err(fault()) } else { Ok(()) };
            Input::Listening { op: *op, result }
        }
        Effect::SendProbe { .. } | Effect::Notify(_) | Effect::PublishStatus(_) => return,
    };
    let delay = world.random.between(10, MILLI);
    world.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Netmesh(input))));
}

fn send_probe(world: &mut World, from: HostId, to: Ipv4Addr, probe: Probe) {
    let Some(source) = mesh_address(world, from) else { return };
    let Some((there, outer_source)) = carry(world, from, source, to) else { return };
    if world.random.chance(world.network.loss) {
        return;
    }
    if world.networks.is_some() {
        roam(world, from, there, outer_source);
    }
    let (delay, incarnation) = (world.delay(), world.host(there).current_incarnation());
    let input = Delivery::Netmesh(Input::Probed { from: source, probe });
    world.after(delay, Event::Deliver(incarnation, Box::new(input)));
}

pub(crate) fn mesh_address(world: &World, host: HostId) -> Option<Ipv4Addr> {
    world.host(host).kernel.tunnel.addresses.iter().map(|net| net.addr()).next()
}

/// Returns the host to which the tunnels carry a packet, if they also carry its reply.
pub(crate) fn round_trip(
    world: &World,
    from: HostId,
    source: Ipv4Addr,
    to: Ipv4Addr,
) -> Option<HostId> {
    let (there, _) = carry(world, from, source, to)?;
    let (back, _) = carry(world, there, to, source)?;
    (back == from).then_some(there)
}

/// Returns the receiver of a packet and its outer source address, if the sender has a peer for the
/// target, the network has a path, and the receiver's allowed IPs include the source.
fn carry(world: &World, from: HostId, source: Ipv4Addr, to: Ipv4Addr) -> Option<(HostId, IpAddr)> {
    let mut peers = world.host(from).kernel.tunnel.peers.iter();
    let (key, peer) = peers.find(|(_, peer)| peer.allowed.iter().any(|net| net.contains(&to)))?;
    let ip = peer.endpoint?.ip();
    let there = world.hosts.iter().find(|host| host.addresses.has(ip))?;
    let sender = there.kernel.tunnel.peers.get(&mesh_key(world, from)?)?;
    let is_allowed = sender.allowed.iter().any(|net| net.contains(&source));
    if !is_allowed || mesh_key(world, there.id) != Some(*key) {
        return None;
    }
    let outer_source = underlay::arrives_from(world, (from, there.id), ip, PathTraffic::Mesh)?;
    Some((there.id, outer_source))
}

/// WireGuard sends to the address from which a peer's last packet has come.
fn roam(world: &mut World, sender: HostId, receiver: HostId, ip: IpAddr) {
    let Some(key) = mesh_key(world, sender) else { return };
    if let Some(peer) = world.host_mut(receiver).kernel.tunnel.peers.get_mut(&key) {
        peer.endpoint = Some(SocketAddr::new(ip, WIREGUARD_PORT));
    }
}

/// Simulates another process deleting the WireGuard interface.
pub(crate) fn drop_tunnel(world: &mut World, host: HostId) {
    let incarnation = world.host(host).current_incarnation();
    kernel_model::delete_device(&mut world.host_mut(host).kernel.tunnel);
    let delay = world.random.between(100, 100 * MILLI);
    let changed = Delivery::Netmesh(Input::KernelChanged);
    world.after(delay, Event::Deliver(incarnation, Box::new(changed)));
}
