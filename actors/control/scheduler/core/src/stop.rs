//! Services that `jaco stop` has stopped. Their instances are retired, and their slots stay.
//!
//! A service stops after the stopped services that depend on it. A one-shot that has done its work
//! stays. Rollouts, failover and moves do not apply until the service is started; then its slots
//! are filled like any empty ones.
//!
//! Tested by `tests/testdata/40_stop_and_start.txt`.

use crate::pass::Pass;
use crate::reconcile_service::Service;
use jaco_model::ServiceName;
use jaco_model::entity::Desired;

impl<'a> Pass<'a> {
    /// Retires the instances of a stopped service once it is its turn.
    pub(crate) fn stop_service(&mut self, service: &Service<'a>) {
        let (state, (deployment, name)) = (self.state, &service.key);
        // Scaling has already retired the instances of the slots that it removes.
        let slots = || service.slots.iter().chain(&service.surplus);
        let mut left = state
            .left_to_stop(deployment, name)
            .filter(|it| it.desired == Desired::Run && slots().any(|slot| slot.id == it.id.replica))
            .peekable();
        if left.peek().is_none() {
            return;
        }
        let comes_first = |other: &ServiceName| {
            state.is_stopping(deployment, other)
                && service.record.spec.prerequisites_of(other).contains(name)
        };
        if service.deployment.stopped.iter().any(comes_first) {
            self.unsettled = true;
        } else {
            left.for_each(|instance| self.retire(instance));
        }
    }
}
