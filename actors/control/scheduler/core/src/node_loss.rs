//! Node loss: decides whether a replica on a down node is rescheduled or waits for the node.
//!
//! | a replica | is rescheduled |
//! |---|---|
//! | of a global service | never; it returns with its node |
//! | with local volumes on the node | once all of them may be recreated (`recreate`) |
//! | that writes to a host directory | if `on_node_loss` sets a grace period |
//! | with `on_node_loss: wait` | never |
//! | of a singleton | once its lease has expired; never without a lease |
//! | of a job | like a singleton with `on_node_loss: retry`; otherwise never (`jobs.rs`) |
//! | pinned to hosts, at most one on each | if a listed host is free |
//! | any other | after the grace period |
//!
//! A node whose engine stays down reports the instances that no longer serve as lost. The same table
//! applies to them, except that volumes are never recreated.
//!
//! If more than a third of a larger cluster goes down within a minute (a *storm*), a network
//! partition is the likelier cause, so rescheduling is delayed briefly.
//!
//! Tested by `tests/testdata/20_node_loss.txt` and `29_engine_loss.txt`.

use crate::fill_slots::OldInstance;
use crate::pass::Pass;
use crate::reconcile_service::Service;
use crate::slot_view::{SlotView, is_alive};
use jaco_model::entity::{Instance, InstanceState, Node, NodeStatus, Slot};
use jaco_model::spec::{NodeLossAction, PlacementPolicy, VolumeSpec};
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use std::sync::Arc;

/// Minimum cluster size for storm detection. In a smaller cluster, one or two failed nodes are
/// already a third.
const STORM_NODES_MIN: usize = 6;

/// Node failures within this window count towards the same storm.
const STORM_WINDOW: Millis = Millis::secs(60);
/// Delay of rescheduling after the last failure of a storm.
const STORM_WAIT: Millis = Millis::secs(30);

impl<'a> Pass<'a> {
    /// Retires lost instances that have a successor, and marks the slots that must wait for a node.
    pub(crate) fn handle_node_loss(&mut self, service: &mut Service<'a>) {
        for index in 0..service.slots.len() {
            if self.handle_lost_job(&mut service.slots[index]) {
                continue;
            }
            self.retire_lost(&mut service.slots[index]);
            let slot = &service.slots[index];
            if slot.active().next().is_some() {
                continue;
            }
            let is_exclusive = match service.job {
                Some(_) => {
                    slot.last_lost().or(slot.last_ended()).is_some_and(|it| it.status.leased)
                }
                None => service.spec.singleton,
            };
            let lease = if is_exclusive { self.await_leases(slot) } else { None };
            // An instance that `jaco stop` has retired on a down node may still run there.
            let stays = service.spec.on_node_loss.action == NodeLossAction::Wait;
            let stopped = slot.last_lost().filter(|_| stays && slot.is_restarted());
            let held = match slot.lost.last().copied().or(stopped) {
                Some(lost) => self.reason_to_wait(service, slot, lost),
                None => self.drained_data_reason(service, slot),
            };
            let held = held.or(lease).or_else(|| self.lacks_refuge(service, index));
            let slot = &mut service.slots[index];
            slot.held = held;
            if is_exclusive && slot.held.is_none() {
                self.abandon(slot);
            }
        }
    }

    /// Returns the waiting reason of a singleton that has lost its engine and fits on no other node.
    /// Unless it is retired, it resumes in its container.
    fn lacks_refuge(&mut self, service: &mut Service<'a>, slot: usize) -> Option<Fault> {
        let lost = service.slots[slot].lost.last().filter(|_| service.spec.singleton)?;
        if !is_alive(self.state, &lost.node) {
            return None;
        }
        self.find_node(service, slot, OldInstance::Gone).err()
    }

    /// Returns the waiting reason of an empty slot whose data is on a drained node.
    fn drained_data_reason(&mut self, service: &Service<'a>, slot: &SlotView<'a>) -> Option<Fault> {
        let last = slot.last_ended().filter(|_| slot.is_empty() && slot.leaving.is_empty())?;
        let node: &'a Node = self.state.nodes.get(self.state.data_node(last))?;
        node.drain?;
        let data = self.data_on(service, slot, node)?;
        let message = format!("its data is on {}, which is drained", node.name);
        let fault = Fault::new(ErrorCode::VolumeWaiting, message);
        Some(fault.with("host", &node.name).with("volume", data))
    }

    /// Retires the lost instances of a slot. The best one is kept until a successor is ready, in
    /// case its node recovers first.
    fn retire_lost(&mut self, slot: &mut SlotView<'a>) {
        let is_starting = slot.current.is_some_and(|current| {
            !matches!(current.status.state, InstanceState::Running | InstanceState::Completed)
        });
        let is_needed = slot.active().next().is_none() || is_starting;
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
        let down = match node.status {
            NodeStatus::Down => node.name.to_string(),
            NodeStatus::Joining | NodeStatus::Ready => format!("Docker on {}", node.name),
        };
        let waits = |code, message: String| Fault::new(code, message).with("host", &node.name);
        if matches!(slot.slot, Slot::Node(_)) {
            let message = format!("{down} is down; the replica resumes when the node is back");
            return Some(waits(ErrorCode::NodeLost, message));
        }
        if let Some(data) = self.data_on(service, slot, node) {
            let which = if node.status == NodeStatus::Down { "which" } else { "whose Docker" };
            let message = format!("its data is on {}, {which} is down", node.name);
            return Some(waits(ErrorCode::VolumeWaiting, message).with("volume", data));
        }
        let policy = &service.spec.on_node_loss;
        if policy.action == NodeLossAction::Wait {
            let message = format!("{down} is down, and on_node_loss prevents rescheduling");
            return Some(waits(ErrorCode::NodeLost, message).with("held_by", "on_node_loss"));
        }
        if self.is_pinned(service) {
            let message =
                format!("{down} is down, and every other listed host already has a replica");
            let fault = waits(ErrorCode::CannotSatisfyHostPlacement, message);
            return Some(fault.with("missing", &node.name));
        }
        let grace = policy.grace.unwrap_or(self.settings.reschedule_grace);
        let since = match node.status {
            NodeStatus::Down => node.down_since(),
            _ => node.engine_down_since().or(Some(lost.status.since.min(self.timestamp()))),
        };
        // Wait for the storm delay or the grace period, whichever ends later.
        let (until, holder) = match (self.storm_ends(), self.grace_ends(since, grace)) {
            (Some(storm), grace) if grace.is_none_or(|grace| grace < storm) => (storm, "storm"),
            (_, Some(grace)) => (grace, "grace"),
            (_, None) => return None,
        };
        let message =
            format!("{down} is down; the replica will be rescheduled unless the node recovers");
        self.requeue_at_cluster_time(until);
        Some(waits(ErrorCode::NodeLost, message).with("held_by", holder))
    }

    /// Returns the volume or host directory that holds the slot's data on a node. Volumes that may
    /// be recreated are ignored.
    fn data_on(
        &mut self,
        service: &Service<'a>,
        slot: &SlotView<'a>,
        node: &Node,
    ) -> Option<String> {
        for volume in service.demand().local_volumes() {
            let name = volume.name_for(&slot.slot);
            let is_there = self.state.volumes.contains_key(&(name.clone(), node.id.clone()));
            if is_there && (service.job.is_some() || !self.may_recreate(volume, node)) {
                return Some(name);
            }
        }
        self.written_file_on(service, &node.id).or(service.spec.data_folder().map(str::to_owned))
    }

    fn may_recreate(&mut self, volume: &VolumeSpec, node: &Node) -> bool {
        let Some(grace) = volume.recreate_after else { return false };
        let until = self.grace_ends(node.down_since(), grace);
        if let Some(until) = until {
            self.requeue_at_cluster_time(until);
        }
        until.is_none()
    }

    /// Returns the end of a grace period, or `None` if it has passed.
    fn grace_ends(&self, since: Option<WallMs>, grace: Millis) -> Option<WallMs> {
        // At feature level 1 the state does not record when a node went down.
        let since = since.unwrap_or(self.timestamp());
        let until = WallMs(since.0.saturating_add(grace.0));
        (until > self.timestamp()).then_some(until)
    }

    /// Returns the end of the storm delay, or `None` if there is no storm.
    fn storm_ends(&self) -> Option<WallMs> {
        let nodes = &self.state.nodes;
        let downs: Vec<WallMs> = nodes.values().filter_map(|node| node.down_since()).collect();
        let last = *downs.iter().max()?;
        let recent = |at: &&WallMs| at.0.saturating_add(STORM_WINDOW.0) > last.0;
        let recent = downs.iter().filter(recent).count();
        let until = WallMs(last.0.saturating_add(STORM_WAIT.0));
        let is_storm = nodes.len() >= STORM_NODES_MIN && recent * 3 > nodes.len();
        (is_storm && until > self.timestamp()).then_some(until)
    }

    /// Returns true if the service lists at least as many hosts as it has replicas, and every
    /// listed host that is up already has a replica.
    fn is_pinned(&self, service: &Service<'a>) -> bool {
        let hosts = &service.spec.placement.hosts;
        if service.spec.placement.policy != PlacementPolicy::Hosts
            || service.n_wanted as usize > hosts.len()
        {
            return false;
        }
        let is_up = |node: &&Arc<Node>| {
            node.status != NodeStatus::Down && !node.lacks_engine() && hosts.contains(&node.name)
        };
        let mut up = self.state.nodes.values().filter(is_up);
        let has_one = |node: &Arc<Node>| {
            service.slots.iter().flat_map(SlotView::active).any(|there| there.node == node.id)
        };
        up.all(has_one)
    }
}
