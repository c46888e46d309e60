//! The simulated raft transport, with loss, delay, duplication, reordering and partitions.

use super::World;
use super::lineages::shares_lineage;
use crate::check::check_outgoing;
use crate::event::{Event, HostId, Incarnation};
use crate::networks::underlay;
use crate::queue::{MILLI, Micros, SECOND};
use crate::{entry, rekeys};
use jaco_raft_core::Input;
use jaco_raft_core::eraftpb::{Message, MessageType};
use jaco_wiring::Delivery;

/// Maximum time after a transfer until the sender treats a snapshot as failed.
const SNAPSHOT_TIMEOUT: Micros = 4 * SECOND;

impl World {
    /// Decides whether a message survives partitions and random loss.
    pub(crate) fn passes(&mut self, from: HostId, to: HostId) -> bool {
        let loss = self.network.loss;
        self.reaches(from, to) && !self.random.chance(loss)
    }

    /// Like [`World::passes`], for a reply on the caller's connection.
    pub(crate) fn passes_back(&mut self, server: HostId, caller: HostId) -> bool {
        let loss = self.network.loss;
        self.reaches_back(server, caller) && !self.random.chance(loss)
    }

    /// Only the scenario of networks blocks connections. The others drop single messages.
    pub(crate) fn reaches_back(&self, server: HostId, caller: HostId) -> bool {
        if self.networks.is_some() {
            return self.reaches(caller, server);
        }
        self.reaches(server, caller)
    }

    pub(crate) fn reaches(&self, from: HostId, to: HostId) -> bool {
        if self.networks.is_some() {
            return underlay::connects(self, from, to);
        }
        !self.cuts.contains(&(from, to)) && !entry::is_parted_by_link(self, from, to)
    }

    /// Draws a message's latency.
    pub(crate) fn delay(&mut self) -> Micros {
        let (low, high) = self.network.delay;
        if self.random.chance(self.network.slow) {
            return self.random.between(low, self.network.slow_delay.max(low));
        }
        self.random.between(low, high)
    }

    /// Sends raft messages to those members that the transport knows.
    pub(crate) fn send(&mut self, from: HostId, messages: Vec<Message>) {
        for message in messages {
            check_outgoing(self, from, &message);
            rekeys::check_sent_keys(self, from, &message);
            let Some(process) = self.process_mut(from) else { return };
            let mut peers = process.peers.iter();
            let known = peers.find(|(_, raft_id)| **raft_id == message.to);
            let Some(to) = known.map(|(node, _)| node.clone()).and_then(|node| self.host_of(&node))
            else {
                continue;
            };
            if message.get_msg_type() == MessageType::MsgSnapshot {
                send_snapshot(self, from, to, message);
            } else {
                send_message(self, from, to, message);
            }
        }
    }

    pub(crate) fn snapshot_ends(
        &mut self,
        incarnation: Incarnation,
        peer: u64,
        serial: u64,
        installed: bool,
    ) {
        let Some(process) = self.alive_mut(incarnation) else { return };
        if process.snapshots_out.get(&peer) != Some(&serial) {
            return;
        }
        process.snapshots_out.remove(&peer);
        let input = Input::SnapshotReported { peer, installed };
        self.deliver(incarnation.host, Delivery::Raft(input));
    }

    /// Delivers a message if its sender is a member and uses its own raft ID.
    pub(crate) fn message_arrives(&mut self, from: HostId, to: HostId, message: Box<Message>) {
        if !shares_lineage(self, from, to) {
            return;
        }
        let sender = self.host(from).node.clone();
        let alive = self.host(from).current_incarnation();
        let Some(process) = self.process_mut(to) else { return };
        let raft_id = sender.as_ref().and_then(|node| process.peers.get(node));
        if raft_id != Some(&message.from) || message.to != process.raft_id {
            return;
        }
        if message.get_msg_type() == MessageType::MsgSnapshot {
            let index = message.get_snapshot().get_metadata().index;
            process.snapshot_in = Some((alive, process.raft_id, index));
            if process.member.state().applied_index >= index {
                self.snapshot_installed(to, index);
            }
        }
        let Some(process) = self.process_mut(to) else { return };
        let is_tombstoned = process.member.state().tombstones.contains_key(&message.from);
        if is_tombstoned {
            let text = format!("invariant 7: {to} accepts the tombstoned raft id {}", message.from);
            return self.violate(text);
        }
        rekeys::check_issuers(self, from, to);
        self.deliver(to, Delivery::Raft(Input::PeerMessage(message)));
    }

    /// Confirms an installed snapshot to its sender. The confirmation may be lost.
    pub(crate) fn snapshot_installed(&mut self, host: HostId, index: u64) {
        let Some(process) = self.process_mut(host) else { return };
        let Some((incarnation, peer, of)) = process.snapshot_in.take() else { return };
        if of != index || !self.passes_back(host, incarnation.host) {
            return;
        }
        let delay = self.delay();
        let Some(sender) = self.alive_mut(incarnation) else { return };
        let Some(serial) = sender.snapshots_out.get(&peer).copied() else { return };
        self.after(delay, Event::SnapshotEnd { incarnation, peer, serial, installed: true });
    }
}

fn send_message(world: &mut World, from: HostId, to: HostId, message: Message) {
    if !world.passes(from, to) {
        // Sometimes the transport notices.
        if world.random.chance(200) {
            let input = Input::PeerUnreachable { peer: message.to };
            let (delay, incarnation) = (world.delay(), world.host(from).current_incarnation());
            world.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Raft(input))));
        }
        return;
    }
    let delay = world.delay();
    if world.random.chance(world.network.twice) {
        let message = Box::new(message.clone());
        let again = delay + world.delay();
        world.after(again, Event::Raft { from, to, message });
    }
    world.after(delay, Event::Raft { from, to, message: Box::new(message) });
}

/// Starts a snapshot transfer. The sender gets a confirmation or, later, a timeout.
fn send_snapshot(world: &mut World, from: HostId, to: HostId, message: Message) {
    let (incarnation, peer) = (world.host(from).current_incarnation(), message.to);
    let Some(process) = world.process_mut(from) else { return };
    process.snapshot_serial += 1;
    let serial = process.snapshot_serial;
    process.snapshots_out.insert(peer, serial);
    let transfer = world.random.between(10 * MILLI, 800 * MILLI);
    if world.passes(from, to) {
        world.after(transfer, Event::Raft { from, to, message: Box::new(message) });
    }
    let timeout = transfer + world.random.between(SECOND, SNAPSHOT_TIMEOUT);
    world.after(timeout, Event::SnapshotEnd { incarnation, peer, serial, installed: false });
}
