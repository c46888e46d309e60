//! One service during one visit: its slots, its budget, and where its replicas may go.

use crate::board::NodeIndex;
use crate::choose::Site;
use crate::depends;
use crate::need::Weight;
use crate::pass::Pass;
use crate::slots::{SlotView, Wanted};
use jaco_model::command::Step;
use jaco_model::entity::{Deployment, Instance, RevisionRecord, RolloutState};
use jaco_model::spec::ServiceSpec;
use jaco_model::{Fault, InstanceId, Revision, name};
use jaco_state::ServiceKey;
use std::sync::Arc;

/// One service of a deployment's current revision.
#[derive(Debug)]
pub(crate) struct Service<'a> {
    pub(crate) key: ServiceKey,
    pub(crate) deployment: &'a Deployment,
    pub(crate) record: &'a RevisionRecord,
    pub(crate) spec: &'a ServiceSpec,
    pub(crate) wanted: Wanted<'a>,
    /// Slots in order, without those that are being removed.
    pub(crate) slots: Vec<SlotView<'a>>,
    /// Slots that go as soon as the floor lets them; they still fill their nodes.
    pub(crate) surplus: Vec<SlotView<'a>>,
    /// How many slots there should be.
    pub(crate) n_wanted: u32,
    /// Ready slots beyond the wanted number; what operations may take away is this plus what
    /// their policy lets be unavailable.
    pub(crate) spare: i64,
    /// Filled when the first node is chosen.
    pub(crate) site: Option<Site<'a>>,
}

impl<'a> Service<'a> {
    pub(crate) fn look(
        pass: &Pass<'a>,
        deployment: &'a Deployment,
        record: &'a RevisionRecord,
        spec: &'a ServiceSpec,
    ) -> Service<'a> {
        let key = (deployment.name.clone(), spec.name.clone());
        let hash = record.hashes.get(&spec.name).map_or("", String::as_str);
        let replaced = depends::restarting_dependency(pass, deployment, record, spec);
        let mut slots: Vec<SlotView<'a>> = Vec::new();
        for replica in pass.state.replicas_of(&key) {
            let joined = depends::joined_since(pass.state, deployment, spec, &replica.slot);
            let wanted = Wanted { hash, placed_after: replaced.max(joined) };
            slots.push(SlotView::look(pass.state, replica, &wanted));
        }
        slots.sort_by(|a, b| a.slot.cmp(&b.slot));
        let n_slots = u32::try_from(slots.len()).unwrap_or(u32::MAX);
        let n_wanted = pass.state.wanted_replicas(deployment, spec).unwrap_or(n_slots);
        let ready = slots.iter().filter(|slot| slot.is_ready()).count();
        let spare = i64::try_from(ready).unwrap_or(i64::MAX) - i64::from(n_wanted);
        let wanted = Wanted { hash, placed_after: replaced };
        let surplus = Vec::new();
        Service {
            key,
            deployment,
            record,
            spec,
            wanted,
            slots,
            surplus,
            n_wanted,
            spare,
            site: None,
        }
    }

    /// Takes one ready slot away if at least the wanted number without `unavailable` stay.
    pub(crate) fn take_ready(&mut self, unavailable: u32) -> bool {
        let allowed = self.spare.saturating_add(i64::from(unavailable)) > 0;
        self.spare -= i64::from(allowed);
        allowed
    }

    /// What each of its new instances asks of a node.
    pub(crate) fn weight(&self) -> Weight<'a> {
        let (deployment, spec) = (self.deployment, self.spec);
        Weight { deployment, plan: &self.record.spec, spec }
    }

    /// The site and the board it was made for; both are built on first use.
    pub(crate) fn site<'s>(&'s mut self, pass: &mut Pass<'a>) -> &'s mut Site<'a> {
        let weight = self.weight();
        let board = pass.board();
        let (slots, surplus, n_wanted) = (&self.slots, &self.surplus, self.n_wanted);
        self.site.get_or_insert_with(|| {
            let mut site = Site::new(board, weight, n_wanted);
            site.has_anonymous_volumes =
                self.record.with_anonymous_volumes.contains(&self.spec.name);
            for slot in slots.iter().chain(surplus) {
                for instance in slot.staying().filter(|_| !slot.retired) {
                    if let Some(node) = board.index_of(&instance.node) {
                        site.count(&slot.slot, node);
                    }
                }
                let last = slot.lost.last().copied().or_else(|| slot.last_ended());
                let last = last.and_then(|last| board.index_of(&last.node));
                if let Some(node) = last {
                    site.remember(&slot.slot, node);
                }
            }
            site
        })
    }
}

impl<'a> Pass<'a> {
    /// One service of the current revision, from its number of slots to their explanations.
    pub(crate) fn visit_service(
        &mut self,
        deployment: &'a Deployment,
        record: &'a RevisionRecord,
        spec: &'a ServiceSpec,
    ) {
        let mut service = Service::look(self, deployment, record, spec);
        self.fit_counts(&mut service);
        self.judge_losses(&mut service);
        self.roll(&mut service);
        self.fill_slots(&mut service);
        self.move_crash_loops(&mut service);
        self.even_out(&mut service);
        self.explain(&service);
    }

    /// Gives a slot its next generation on a node.
    pub(crate) fn place(&mut self, service: &mut Service<'a>, slot: usize, node: NodeIndex) {
        let revision = self.revision_for(service, &service.slots[slot]);
        let view = &mut service.slots[slot];
        view.placed = true;
        let generation = jaco_model::Generation(view.generation.0.saturating_add(1));
        let (replica, slot) = (view.id.clone(), view.slot.clone());
        let site = service.site(self);
        site.count(&slot, node);
        let board = self.board();
        board.place(node, &site.claims, &replica, &slot);
        let node = board.rooms()[node].node.id.clone();
        self.push(Step::Place { replica, generation, node, revision });
    }

    /// The current revision, but for what was lost while its change is paused: that goes on as it
    /// was.
    fn revision_for(&self, service: &Service<'a>, slot: &SlotView<'a>) -> Revision {
        let rollout = self.rollout(&service.key);
        let is_paused = rollout.is_some_and(|rollout| rollout.state == RolloutState::Paused);
        let lost = slot.last_lost().filter(|_| is_paused);
        let kept = lost.map(|lost| lost.revision);
        let kept =
            kept.filter(|kept| self.state.revision(&service.deployment.name, *kept).is_some());
        kept.unwrap_or(service.record.number)
    }

    /// Wants an instance gone.
    pub(crate) fn retire(&mut self, instance: &Instance) {
        let InstanceId { replica, generation } = &instance.id;
        self.push(Step::Retire { instance: name::instance_id(replica, *generation) });
    }

    /// Writes the reasons that changed.
    fn explain(&mut self, service: &Service<'a>) {
        for slot in &service.slots {
            let known: Option<&Fault> = slot.replica.and_then(|replica| replica.waiting.as_ref());
            self.contends |= slot.why.is_some();
            // A placement clears the reason by itself.
            if known != slot.why.as_ref() && !(slot.placed && slot.why.is_none()) {
                let waiting = slot.why.clone();
                self.push(Step::Explain { replica: slot.id.clone(), waiting });
            }
        }
    }
}

/// A record that lives as long as the state, out of its shared pointer.
pub(crate) fn shared<T>(value: &Arc<T>) -> &T {
    value
}
