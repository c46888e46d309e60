//! Reconciliation of one service: its view during a pass, and the order of the decisions.

use crate::capacity::NodeIndex;
use crate::dependencies;
use crate::lost_data;
use crate::pass::Pass;
use crate::requirements::ReplicaDemand;
use crate::select_node::NodeSelector;
use crate::slot_view::{DesiredSpec, SlotView};
use jaco_model::command::Step;
use jaco_model::entity::{Deployment, Instance, RevisionRecord, RolloutState};
use jaco_model::spec::{JobSpec, ServiceSpec};
use jaco_model::{Fault, InstanceId, Revision, name};
use jaco_state::ServiceKey;
use jaco_state::ownership::folder_holders;
use std::sync::Arc;

/// One service of a deployment's current revision.
#[derive(Debug)]
pub(crate) struct Service<'a> {
    pub(crate) key: ServiceKey,
    pub(crate) deployment: &'a Deployment,
    pub(crate) record: &'a RevisionRecord,
    pub(crate) spec: &'a ServiceSpec,
    pub(crate) job: Option<JobSpec>,
    pub(crate) wanted: DesiredSpec<'a>,
    /// Slots in order, without those that are being removed.
    pub(crate) slots: Vec<SlotView<'a>>,
    /// Slots to remove as soon as `max_unavailable` allows, and those that a restore holds. They
    /// still occupy their nodes.
    pub(crate) surplus: Vec<SlotView<'a>>,
    /// Desired number of slots.
    pub(crate) n_wanted: u32,
    /// Ready slots minus desired slots. Adding `max_unavailable` gives the disruption budget.
    pub(crate) spare: i64,
    /// Built on the first placement.
    pub(crate) selector: Option<NodeSelector<'a>>,
}

impl<'a> Service<'a> {
    pub(crate) fn from_state(
        pass: &Pass<'a>,
        deployment: &'a Deployment,
        record: &'a RevisionRecord,
        spec: &'a ServiceSpec,
    ) -> Service<'a> {
        let key = (deployment.name.clone(), spec.name.clone());
        let hash = record.hashes.get(&spec.name).map_or("", String::as_str);
        let [replaced, revised] = [false, true].map(|is_finished| {
            dependencies::dependency_replaced_at(pass, deployment, record, spec, is_finished)
        });
        let job = pass.state.job(&deployment.name, &spec.name);
        let is_job = job.is_some();
        let mut slots: Vec<SlotView<'a>> = Vec::new();
        for replica in pass.state.replicas_of(&key) {
            let joined =
                dependencies::namespace_replaced_at(pass.state, deployment, spec, &replica.slot);
            let is_finished = |it: &Arc<Instance>| pass.state.is_finished(it);
            let has_run =
                replaced != revised && pass.state.instances_of(&replica.id).any(is_finished);
            let tied = if has_run { revised } else { replaced };
            let wanted = DesiredSpec { hash, placed_after: tied.max(joined), is_job };
            slots.push(SlotView::from_state(pass.state, replica, &wanted));
        }
        slots.sort_by(|a, b| a.slot.cmp(&b.slot));
        let n_slots = u32::try_from(slots.len()).unwrap_or(u32::MAX);
        let n_wanted = pass.state.wanted_replicas(deployment, spec).unwrap_or(n_slots);
        let ready = slots.iter().filter(|slot| slot.is_ready()).count();
        let spare = i64::try_from(ready).unwrap_or(i64::MAX) - i64::from(n_wanted);
        let wanted = DesiredSpec { hash, placed_after: replaced, is_job };
        let surplus = Vec::new();
        Service {
            key,
            deployment,
            record,
            spec,
            job,
            wanted,
            slots,
            surplus,
            n_wanted,
            spare,
            selector: None,
        }
    }

    /// Takes one ready slot from the disruption budget. Returns false if the budget is used up.
    pub(crate) fn try_disrupt(&mut self, unavailable: u32) -> bool {
        let allowed = self.spare.saturating_add(i64::from(unavailable)) > 0;
        self.spare -= i64::from(allowed);
        allowed
    }

    /// Returns the requirements of each new instance.
    pub(crate) fn demand(&self) -> ReplicaDemand<'a> {
        let (deployment, spec) = (self.deployment, self.spec);
        ReplicaDemand { deployment, deployment_spec: &self.record.spec, spec }
    }

    /// Returns the node selector, building it on first use.
    pub(crate) fn selector<'s>(&'s mut self, pass: &mut Pass<'a>) -> &'s mut NodeSelector<'a> {
        let (demand, state) = (self.demand(), pass.state);
        let linked = if self.selector.is_none() { pass.linked_nodes(self) } else { None };
        let cluster = pass.cluster();
        let (slots, surplus, n_wanted) = (&self.slots, &self.surplus, self.n_wanted);
        self.selector.get_or_insert_with(|| {
            let mut selector = NodeSelector::new(cluster, demand, n_wanted);
            selector.linked = linked;
            let held = |folder| (folder, folder_holders(state, demand.deployment_spec, folder));
            selector.folders = demand.spec.local_folders().map(held).collect();
            selector.written_files = state.written_files_of(&self.deployment.name, self.spec);
            selector.has_anonymous_volumes =
                self.record.with_anonymous_volumes.contains(&self.spec.name);
            for slot in slots.iter().chain(surplus) {
                for instance in slot.active().filter(|_| !slot.retired) {
                    if let Some(node) = cluster.index_of(&instance.node) {
                        selector.count(&slot.slot, node);
                    }
                }
                let restored = slot.replica.and_then(|it| it.restored_on.as_ref());
                if let Some(node) = restored {
                    selector.slot_nodes.remove(&slot.slot);
                    selector.has_anonymous_volumes |=
                        !state.restored_anonymous(&slot.id, node).is_empty();
                }
                let last = slot.lost.last().copied().or_else(|| slot.last_ended());
                let last = restored.or(last.map(|it| &it.node)).and_then(|last| {
                    let service = (&self.key.0, self.spec);
                    let heir = || cluster.index_of(lost_data::heir(state, service, slot, last)?);
                    cluster.index_of(last).or_else(heir)
                });
                if let Some(node) = last {
                    selector.record_last_node(&slot.slot, node);
                }
            }
            selector
        })
    }
}

impl<'a> Pass<'a> {
    /// Reconciles one service of the current revision.
    pub(crate) fn reconcile_service(
        &mut self,
        deployment: &'a Deployment,
        record: &'a RevisionRecord,
        spec: &'a ServiceSpec,
    ) {
        let mut service = Service::from_state(self, deployment, record, spec);
        self.scale_slots(&mut service);
        if deployment.stopped.contains(&spec.name) {
            self.stop_service(&service);
            return self.update_waiting_reasons(&service);
        }
        if self.state.is_waived(&deployment.name, &spec.name) {
            self.waive_job(&service);
            return self.update_waiting_reasons(&service);
        }
        if self.set_held_slots_aside(&mut service) {
            return;
        }
        self.handle_node_loss(&mut service);
        self.hold_for_lost_paths(&mut service);
        self.reconcile_rollout(&mut service);
        self.release_data(&mut service);
        self.fill_slots(&mut service);
        // Optional moves come last, so that required placements get the capacity first.
        self.move_crash_loops(&mut service);
        self.even_out(&mut service);
        service.explain_running_jobs();
        self.update_waiting_reasons(&service);
    }

    /// Places the next generation of a slot on a node.
    pub(crate) fn place(&mut self, service: &mut Service<'a>, slot: usize, node: NodeIndex) {
        let revision = self.revision_for(service, &service.slots[slot]);
        let view = &mut service.slots[slot];
        view.placed = true;
        let generation = jaco_model::Generation(view.generation.0.saturating_add(1));
        let (replica, slot) = (view.id.clone(), view.slot.clone());
        let selector = service.selector(self);
        selector.count(&slot, node);
        let cluster = self.cluster();
        cluster.place(node, &selector.claims, &replica, &slot);
        let id = cluster.nodes()[node].node.id.clone();
        self.placed_on.insert(service.key.clone(), node);
        self.push(Step::Place { replica, generation, node: id, revision });
    }

    /// Returns the revision for the slot's next instance. This is the current one, except that an
    /// instance keeps its revision if it is lost during a paused rollout, or has to leave its node
    /// while the rollout waits for a dependency.
    fn revision_for(&self, service: &Service<'a>, slot: &SlotView<'a>) -> Revision {
        let rollout = self.rollout(&service.key);
        let is_paused = rollout.is_some_and(|rollout| rollout.state == RolloutState::Paused);
        let lost = slot.last_lost().filter(|_| is_paused && service.job.is_none());
        let displaced =
            self.displaced(service, slot).filter(|it| it.spec_hash != service.wanted.hash);
        let kept = lost.or(displaced).map(|kept| kept.revision);
        let kept =
            kept.filter(|kept| self.state.revision(&service.deployment.name, *kept).is_some());
        kept.unwrap_or(service.record.number)
    }

    /// Emits the step that drains and stops an instance.
    pub(crate) fn retire(&mut self, instance: &Instance) {
        let InstanceId { replica, generation } = &instance.id;
        self.push(Step::Retire { instance: name::instance_id(replica, *generation) });
    }

    /// Emits a step for each waiting reason that changed.
    fn update_waiting_reasons(&mut self, service: &Service<'a>) {
        for slot in &service.slots {
            let stored: Option<&Fault> = slot.replica.and_then(|replica| replica.waiting.as_ref());
            self.contends |= slot.waiting_reason.is_some();
            // `Step::Place` already clears the reason.
            if stored != slot.waiting_reason.as_ref()
                && !(slot.placed && slot.waiting_reason.is_none())
            {
                let waiting = slot.waiting_reason.clone();
                self.push(Step::Explain { replica: slot.id.clone(), waiting });
            }
        }
    }
}

/// Borrows the value in an `Arc`, for use with `map`.
pub(crate) fn shared<T>(value: &Arc<T>) -> &T {
    value
}
