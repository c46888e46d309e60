//! Fills empty slots: checks dependencies, builds the placement request and places the instance.

use crate::capacity::NodeIndex;
use crate::dependencies;
use crate::filter::Freed;
use crate::pass::Pass;
use crate::reconcile_service::Service;
use crate::requirements::Resources;
use crate::select_node::PlacementRequest;
use crate::slot_view::SlotView;
use crate::waiting_reasons;
use jaco_model::entity::{RolloutState, Slot};
use jaco_model::{ErrorCode, Fault, ServiceName};
use std::cell::LazyCell;

/// State of a slot's old instances at the time the new one starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OldInstance {
    /// Start-first: they keep running and keep their resources.
    Running,
    /// Stop-first: they have stopped and released their resources.
    Gone,
}

impl<'a> Pass<'a> {
    /// Places an instance in each empty slot. A slot with a stopping instance waits until it has
    /// stopped.
    pub(crate) fn fill_slots(&mut self, service: &mut Service<'a>) {
        let rollout = self.rollout(&service.key);
        // An aborted revision is about to be rolled back, so it gets no new instances.
        let rolls_back = rollout.is_some_and(|rollout| {
            rollout.to == service.record.number && rollout.state == RolloutState::Aborted
        });
        let is_paused = rollout.is_some_and(|rollout| rollout.state == RolloutState::Paused);
        let mut n_startable =
            if is_paused && service.is_failed_job() { 0 } else { service.n_startable() };
        let (state, deployment, record, spec) =
            (self.state, service.deployment, service.record, service.spec);
        let unmet = LazyCell::new(|| dependencies::first_unmet(state, deployment, spec));
        let starting = LazyCell::new(|| dependencies::first_starting(state, &record.spec, spec));
        for index in 0..service.slots.len() {
            if self.steps_left() == 0 {
                return;
            }
            let slot = &service.slots[index];
            if !slot.leaving.is_empty() || slot.retired {
                self.unsettled = true;
                continue;
            }
            if let Some(held) = &slot.held {
                service.slots[index].waiting_reason = Some(held.clone());
                continue;
            }
            if !slot.is_empty() || rolls_back || slot.is_interrupted() || n_startable == 0 {
                continue;
            }
            let waits =
                waits_for_dependencies(service, slot) && self.displaced(service, slot).is_none();
            let reason = waits.then(|| (*unmet).clone()).flatten();
            let is_requested = waits || slot.is_restarted();
            let reason = reason.or_else(|| is_requested.then(|| (*starting).clone())?);
            if reason.is_some() {
                service.slots[index].waiting_reason = reason;
                continue;
            }
            match self.find_node(service, index, OldInstance::Gone) {
                Ok(node) => {
                    let footprint = self.lost_footprint(service, &service.slots[index]);
                    self.cluster().take_memory(node, footprint);
                    self.place(service, index, node);
                    n_startable -= 1;
                }
                Err(fault) => service.slots[index].waiting_reason = Some(fault),
            }
        }
    }

    /// Returns the measured memory use of the slot's lost instance, so that failover does not
    /// overload the next node. Returns 0 after a restart or change by a user, which is how users
    /// override this check.
    fn lost_footprint(&self, service: &Service<'a>, slot: &SlotView<'a>) -> u64 {
        let lost = slot.last_lost().filter(|_| !waits_for_dependencies(service, slot));
        lost.and_then(|lost| self.local.pressure.footprint(self.state, lost))
            .map_or(0, |of| of.memory)
    }

    /// Selects the node for the next instance of a slot, or returns the waiting reason.
    pub(crate) fn find_node(
        &mut self,
        service: &mut Service<'a>,
        slot: usize,
        old: OldInstance,
    ) -> Result<NodeIndex, Fault> {
        service.selector(self);
        let only = self.required_node(service, &service.slots[slot])?;
        self.choose(service, slot, old, only)
    }

    /// Returns true if the slot's next instance fits on `node` while the old one is still running.
    pub(crate) fn fits_start_first(
        &mut self,
        service: &mut Service<'a>,
        slot: usize,
        node: NodeIndex,
    ) -> bool {
        service.selector(self);
        self.choose(service, slot, OldInstance::Running, Some(node)).is_ok()
    }

    fn choose(
        &mut self,
        service: &Service<'a>,
        slot: usize,
        old: OldInstance,
        only: Option<NodeIndex>,
    ) -> Result<NodeIndex, Fault> {
        let at = self.timestamp();
        let view = &service.slots[slot];
        let footprint = self.lost_footprint(service, view);
        if footprint > 0 {
            self.load_free_memory();
        }
        let cluster = self.cluster();
        let own: Vec<_> =
            view.active().filter_map(|instance| cluster.index_of(&instance.node)).collect();
        let last = view.outdated.last().copied().or_else(|| view.last_ended());
        let prefer = last.and_then(|instance| cluster.index_of(&instance.node));
        let freed = match old {
            OldInstance::Running => Freed::default(),
            OldInstance::Gone => freed_by(view, prefer, self.state),
        };
        let past = view.replica.map_or(&[][..], |replica| &replica.past);
        let request =
            PlacementRequest { slot: &view.slot, own, freed, prefer, footprint, only, past, at };
        let cluster = self.cluster();
        let Some(selector) = &service.selector else {
            return Err(Fault::new(ErrorCode::Internal, "the node selector was not built"));
        };
        let chosen = selector.choose(cluster, &request);
        let fault = match chosen {
            Ok(node) => return Ok(node),
            Err(rejections) => waiting_reasons::unplaced(service.spec, cluster, &rejections),
        };
        if fault.code == ErrorCode::SubnetPoolExhausted {
            self.await_addresses();
        }
        Err(fault)
    }

    /// Schedules another visit for the time at which released addresses become free.
    fn await_addresses(&mut self) {
        let at = self.timestamp();
        if let Some(free) = self.state.next_free_at(at) {
            self.requeue_at_cluster_time(free);
        }
    }

    /// Returns the required node of a slot that belongs to a global service or joins the namespaces
    /// of another service.
    fn required_node(
        &mut self,
        service: &Service<'a>,
        slot: &SlotView<'a>,
    ) -> Result<Option<NodeIndex>, Fault> {
        let mut owner_node = None;
        for host in service.spec.namespace_owners() {
            let known =
                dependencies::instance_in_slot(self.state, service.deployment, host, &slot.slot);
            let node = known.and_then(|instance| self.cluster().index_of(&instance.node));
            let (Some(node), Some(before)) = (node, owner_node.or(node)) else {
                return Err(missing_namespace_owner(host, "absent"));
            };
            if node != before {
                return Err(missing_namespace_owner(host, "on another node"));
            }
            owner_node = Some(node);
        }
        if owner_node.is_some() {
            return Ok(owner_node);
        }
        let Slot::Node(name) = &slot.slot else { return Ok(None) };
        let node = self.state.nodes.values().find(|node| node.name == *name);
        Ok(node.and_then(|node| self.cluster().index_of(&node.id)))
    }
}

fn missing_namespace_owner(host: &ServiceName, state: &str) -> Fault {
    let message = format!("waits for {host}, whose namespace it joins");
    Fault::new(ErrorCode::DependsOnUnmet, message).with("depends_on", host).with("state", state)
}

/// Returns the resources that the slot's old instances release on their node.
fn freed_by<'v>(
    view: &'v SlotView<'_>,
    node: Option<NodeIndex>,
    state: &jaco_state::State,
) -> Freed<'v> {
    let mut resources = Resources::default();
    let last = view.outdated.last();
    let here = view.active().filter(|i| last.is_some_and(|last| last.node == i.node));
    for spec in here.filter_map(|instance| state.spec_of(instance)) {
        resources.add(&Resources::of(spec));
    }
    Freed { node, resources, replica: Some(&view.id) }
}

/// Returns true if the slot's next instance must wait for `depends_on`, which is the case when a
/// user requested it, or it is a job. Automatic replacements do not wait, so that a crash cannot
/// cascade.
pub(crate) fn waits_for_dependencies(service: &Service<'_>, slot: &SlotView<'_>) -> bool {
    let last = slot.last_lost().or_else(|| slot.last_ended());
    service.job.is_some()
        || slot.is_restarted()
        || last.is_none_or(|last| last.spec_hash != service.wanted.hash)
}
