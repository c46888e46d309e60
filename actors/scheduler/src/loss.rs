//! Replicas whose node is down: another one elsewhere, or a wait for the node.
//!
//! | a replica | gets another one |
//! |---|---|
//! | of a global service | never; it returns with its node |
//! | with a local volume there | once every such volume may be made anew (`recreate`) |
//! | that writes to a folder of its host | if the file says `on_node_loss` with a grace |
//! | with `on_node_loss: wait` | never |
//! | of a singleton | once its lease has expired; never without one |
//! | pinned to hosts, at most one on each | while a listed host is free |
//! | any other | after its grace |
//!
//! When a third of a larger cluster goes down within a minute, the network is the likelier cause:
//! everything waits a little to see who comes back.

use crate::pass::Pass;
use crate::service::Service;
use crate::slots::SlotView;
use jaco_model::entity::{Instance, Node, NodeStatus, Slot};
use jaco_model::spec::{NodeLossAction, PlacementPolicy, VolumeSpec};
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use std::sync::Arc;

/// Clusters with fewer nodes lose a third of them with one host.
const STORM_NODES_MIN: usize = 6;

/// Nodes that go down within this time belong to one event, and how long that is watched.
const STORM_WINDOW: Millis = Millis::secs(60);
const STORM_WAIT: Millis = Millis::secs(30);

impl<'a> Pass<'a> {
    /// Gives up the lost replicas that have a successor, and holds the slots that wait for a node.
    pub(crate) fn judge_losses(&mut self, service: &mut Service<'a>) {
        for index in 0..service.slots.len() {
            self.give_up(&mut service.slots[index]);
            let slot = &service.slots[index];
            if slot.staying().next().is_some() {
                continue;
            }
            let lease = if service.spec.singleton { self.await_leases(slot) } else { None };
            let held = match slot.lost.last() {
                Some(lost) => self.reason_to_wait(service, slot, lost),
                None => self.drained_data(service, slot),
            };
            let slot = &mut service.slots[index];
            slot.held = held.or(lease);
            if service.spec.singleton && slot.held.is_none() {
                self.abandon(slot);
            }
        }
    }

    /// Why an empty slot waits for a node that is drained: its data is there.
    fn drained_data(&mut self, service: &Service<'a>, slot: &SlotView<'a>) -> Option<Fault> {
        let last = slot.last_ended().filter(|_| slot.is_empty() && slot.leaving.is_empty())?;
        let node: &'a Node = self.state.nodes.get(&last.node)?;
        node.drain?;
        let data = self.data_on(service, slot, node)?;
        let message = format!("its data is on {}, which is drained", node.name);
        let fault = Fault::new(ErrorCode::VolumeWaiting, message);
        Some(fault.with("host", &node.name).with("volume", data))
    }

    /// A lost instance is kept for the case that its node is back before a successor serves; one is
    /// enough.
    fn give_up(&mut self, slot: &mut SlotView<'a>) {
        let is_starting = slot.current.is_some_and(|current| !current.status.state.is_ready());
        let is_needed = slot.staying().next().is_none() || is_starting;
        let best =
            slot.lost.iter().max_by_key(|lost| (lost.status.state.is_ready(), lost.id.generation));
        let best = best.copied().filter(|_| is_needed);
        for lost in std::mem::take(&mut slot.lost) {
            if best.is_some_and(|best| best.id == lost.id) {
                slot.lost.push(lost);
            } else {
                self.retire(lost);
            }
        }
    }

    fn reason_to_wait(
        &mut self,
        service: &Service<'a>,
        slot: &SlotView<'a>,
        lost: &'a Instance,
    ) -> Option<Fault> {
        let node: Option<&'a Node> = self.state.nodes.get(&lost.node).map(AsRef::as_ref);
        let node = node?;
        let waits = |code, message: String| Fault::new(code, message).with("host", &node.name);
        if matches!(slot.slot, Slot::Node(_)) {
            let message = format!("{} is down; it comes back with the node", node.name);
            return Some(waits(ErrorCode::NodeLost, message));
        }
        if let Some(data) = self.data_on(service, slot, node) {
            let message = format!("its data is on {}, which is down", node.name);
            return Some(waits(ErrorCode::VolumeWaiting, message).with("volume", data));
        }
        let policy = &service.spec.on_node_loss;
        if policy.action == NodeLossAction::Wait {
            let message = format!("{} is down, and on_node_loss keeps it there", node.name);
            return Some(waits(ErrorCode::NodeLost, message).with("held_by", "on_node_loss"));
        }
        if self.is_pinned(service) {
            let message = format!("{} is down, and each other listed host has one", node.name);
            let fault = waits(ErrorCode::CannotSatisfyHostPlacement, message);
            return Some(fault.with("missing", &node.name));
        }
        let grace = policy.grace.unwrap_or(self.settings.reschedule_grace);
        let (until, holder) = match (self.storm_ends(), self.grace_ends(node, grace)) {
            (Some(storm), grace) if grace.is_none_or(|grace| grace < storm) => (storm, "storm"),
            (_, Some(grace)) => (grace, "grace"),
            (_, None) => return None,
        };
        let message = format!("{} is down; another one starts soon unless it is back", node.name);
        self.look_again_at(until);
        Some(waits(ErrorCode::NodeLost, message).with("held_by", holder))
    }

    /// The volume or folder on a node that holds data of a slot, unless it may be made anew.
    fn data_on(
        &mut self,
        service: &Service<'a>,
        slot: &SlotView<'a>,
        node: &Node,
    ) -> Option<String> {
        for volume in service.weight().local_volumes() {
            let name = volume.name_for(&slot.slot);
            let is_there = self.state.volumes.contains_key(&(name.clone(), node.id.clone()));
            if is_there && !self.may_recreate(volume, node) {
                return Some(name);
            }
        }
        service.spec.data_folder().map(str::to_owned)
    }

    fn may_recreate(&mut self, volume: &VolumeSpec, node: &Node) -> bool {
        let Some(grace) = volume.recreate_after else { return false };
        let until = self.grace_ends(node, grace);
        if let Some(until) = until {
            self.look_again_at(until);
        }
        until.is_none()
    }

    /// When the time is over that a node may be away; `None` once it is.
    fn grace_ends(&self, node: &Node, grace: Millis) -> Option<WallMs> {
        // A cluster with members of the first release does not say since when.
        let since = node.down_since().unwrap_or(self.stamp());
        let until = WallMs(since.0.saturating_add(grace.0));
        (until > self.stamp()).then_some(until)
    }

    /// When it is clear whether nodes or only the network between them failed.
    fn storm_ends(&self) -> Option<WallMs> {
        let nodes = &self.state.nodes;
        let downs: Vec<WallMs> = nodes.values().filter_map(|node| node.down_since()).collect();
        let last = *downs.iter().max()?;
        let recent = |at: &&WallMs| at.0.saturating_add(STORM_WINDOW.0) > last.0;
        let recent = downs.iter().filter(recent).count();
        let until = WallMs(last.0.saturating_add(STORM_WAIT.0));
        let is_storm = nodes.len() >= STORM_NODES_MIN && recent * 3 > nodes.len();
        (is_storm && until > self.stamp()).then_some(until)
    }

    /// Whether each of the service's listed hosts that is up has a replica already, and there were
    /// enough for one on each.
    fn is_pinned(&self, service: &Service<'a>) -> bool {
        let hosts = &service.spec.placement.hosts;
        if service.spec.placement.policy != PlacementPolicy::Hosts
            || service.n_wanted as usize > hosts.len()
        {
            return false;
        }
        let is_up =
            |node: &&Arc<Node>| node.status != NodeStatus::Down && hosts.contains(&node.name);
        let mut up = self.state.nodes.values().filter(is_up);
        let has_one = |node: &Arc<Node>| {
            service.slots.iter().flat_map(SlotView::staying).any(|there| there.node == node.id)
        };
        up.all(has_one)
    }
}
