//! Replicas that have to leave their node while their service waits for `depends_on`.
//!
//! A drain or the loss of a node can stop the dependency itself, so a replica that already ran moves
//! without waiting. It keeps its revision: the new one still waits, for example for a migration.
//!
//! Tested by `tests/testdata/31_displaced.txt`.

use crate::dependencies;
use crate::pass::Pass;
use crate::reconcile_service::Service;
use crate::slot_view::{SlotView, is_alive};
use jaco_model::NodeId;
use jaco_model::entity::Instance;

impl<'a> Pass<'a> {
    /// Returns the instance that the slot's next one replaces, if it ran, cannot stay on its node,
    /// and its service waits for a dependency.
    pub(crate) fn displaced(
        &self,
        service: &Service<'a>,
        slot: &SlotView<'a>,
    ) -> Option<&'a Instance> {
        let last = slot.outdated.last().copied().or(slot.last_lost()).or(slot.last_ended())?;
        let status = &last.status;
        let has_served = status.was_ready() || status.last_health_at.is_some();
        if !has_served
            || service.job.is_some()
            || status.has_completed()
            || self.state.spec_of(last).is_none()
        {
            return None;
        }
        // A lost replica serves nothing, so it takes the new revision as soon as that can start.
        let is_displaced = match self.is_drained(&last.node) {
            true => self.awaits_dependencies(service),
            false => self.has_failed(&last.node) && self.has_unmet_dependency(service),
        };
        is_displaced.then_some(last)
    }

    /// Returns true if the slot's two outdated instances are a move that is in progress.
    pub(crate) fn is_moving(&self, service: &Service<'a>, slot: &SlotView<'a>) -> bool {
        let [old, new] = slot.outdated[..] else { return false };
        self.is_drained(&old.node)
            && !self.is_drained(&new.node)
            && old.status.state.is_ready()
            && !new.status.state.is_ready()
            && self.awaits_dependencies(service)
    }

    /// Returns true if a dependency is not rolled out or its condition is unmet.
    fn awaits_dependencies(&self, service: &Service<'a>) -> bool {
        !dependencies::are_rolled_out(self, service.deployment, service.record, service.spec)
            || self.has_unmet_dependency(service)
    }

    fn has_unmet_dependency(&self, service: &Service<'a>) -> bool {
        dependencies::first_unmet(self.state, service.deployment, service.spec).is_some()
    }

    fn has_failed(&self, node: &NodeId) -> bool {
        !is_alive(self.state, node)
            || self.state.nodes.get(node).is_some_and(|it| it.lacks_engine())
    }
}
