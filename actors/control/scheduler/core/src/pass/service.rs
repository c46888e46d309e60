//! A service as seen by a pass: its desired spec, its slots and its disruption budget.

use crate::deploy::dependencies;
use crate::pass::decisions::Rollouts;
use crate::pass::slot_view::{DesiredSpec, SlotView};
use crate::placement::requirements::ReplicaDemand;
use crate::placement::select_node::NodeSelector;
use jaco_model::NodeId;
use jaco_model::entity::{Deployment, Replica, RevisionRecord};
use jaco_model::spec::{JobSpec, ServiceSpec};
use jaco_state::{ServiceKey, State};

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
    /// Slots to remove as soon as `max_unavailable` allows, and those that a restore has locked.
    /// They still occupy their nodes.
    pub(crate) surplus: Vec<SlotView<'a>>,
    /// Desired number of slots.
    pub(crate) n_wanted: u32,
    /// Ready slots minus desired slots. Adding `max_unavailable` gives the disruption budget.
    spare: i64,
    /// Built by the [`Placer`](crate::pass::placer::Placer) for the first placement.
    pub(crate) selector: Option<NodeSelector<'a>>,
}

impl<'a> Service<'a> {
    pub(crate) fn from_state(
        state: &'a State,
        rollouts: &Rollouts<'_>,
        deployment: &'a Deployment,
        record: &'a RevisionRecord,
        spec: &'a ServiceSpec,
    ) -> Service<'a> {
        let key = (deployment.name.clone(), spec.name.clone());
        let hash = record.hashes.get(&spec.name).map_or("", String::as_str);
        let job = state.job(&deployment.name, &spec.name);
        let replaced = dependencies::last_replacement(rollouts, deployment, record, spec);
        let wanted = DesiredSpec { hash, placed_after: replaced.at, is_job: job.is_some() };
        let view = |replica: &'a Replica| {
            let joined =
                dependencies::namespace_replaced_at(state, deployment, spec, &replica.slot);
            let placed_after = replaced.for_slot(state, replica).max(joined);
            SlotView::from_state(state, replica, &DesiredSpec { placed_after, ..wanted })
        };
        let mut slots: Vec<_> = state.replicas_of(&key).map(|replica| view(replica)).collect();
        slots.sort_by(|left, right| left.slot.cmp(&right.slot));
        let n_slots = u32::try_from(slots.len()).unwrap_or(u32::MAX);
        let n_wanted = state.wanted_replicas(deployment, spec).unwrap_or(n_slots);
        let n_ready = slots.iter().filter(|slot| slot.is_ready()).count();
        Service {
            key,
            deployment,
            record,
            spec,
            job,
            wanted,
            slots,
            surplus: Vec::new(),
            n_wanted,
            spare: i64::try_from(n_ready).unwrap_or(i64::MAX) - i64::from(n_wanted),
            selector: None,
        }
    }

    /// Returns true if `jaco stop` has stopped the service.
    pub(crate) fn is_stopped(&self) -> bool {
        self.deployment.stopped.contains(&self.spec.name)
    }

    /// Returns the node of the anonymous volumes in which a slot has a database.
    pub(crate) fn database_home<'s>(
        &self,
        state: &'s State,
        slot: &SlotView<'_>,
    ) -> Option<&'s NodeId> {
        state.database_home(&self.deployment.name, &self.spec.name, &slot.id)
    }

    pub(crate) fn count_slots(&self, counts: impl Fn(&SlotView<'a>) -> bool) -> u32 {
        let n_slots = self.slots.iter().filter(|slot| counts(slot)).count();
        u32::try_from(n_slots).unwrap_or(u32::MAX)
    }

    /// Takes one ready slot from the disruption budget. Returns false if the budget is used up.
    pub(crate) fn try_disrupt(&mut self, unavailable: u32) -> bool {
        if self.spare.saturating_add(i64::from(unavailable)) <= 0 {
            return false;
        }
        self.spare -= 1;
        true
    }

    /// Returns the requirements of each new instance.
    pub(crate) fn demand(&self) -> ReplicaDemand<'a> {
        ReplicaDemand {
            deployment: self.deployment,
            deployment_spec: &self.record.spec,
            spec: self.spec,
        }
    }
}
