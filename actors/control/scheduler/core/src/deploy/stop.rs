//! Services that `jaco stop` has stopped. Their instances are retired, and their slots stay.
//!
//! A service stops after the stopped services that depend on it. A one-shot that has done its work
//! stays. Rollouts, failover and moves do not apply until the service is started; then its slots
//! are filled like any empty ones.
//!
//! Tested by `tests/testdata/40_stop_and_start.txt`.

use crate::pass::decisions::Decisions;
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use jaco_model::ServiceName;
use jaco_model::entity::Desired;
use jaco_state::State;

/// Retires the instances of a stopped service once it is its turn.
pub(crate) fn stop_service(
    state: &State,
    service: &Service<'_>,
    decisions: &mut Decisions<'_>,
    revisit: &mut Revisit,
) {
    let (deployment, name) = &service.key;
    // Scaling has already retired the instances of the slots that it removes.
    let slots = || service.slots.iter().chain(&service.surplus);
    let left: Vec<_> = state
        .left_to_stop(deployment, name)
        .filter(|instance| instance.desired == Desired::Run)
        .filter(|instance| slots().any(|slot| slot.id == instance.id.replica))
        .collect();
    if left.is_empty() {
        return;
    }
    let comes_first = |other: &ServiceName| {
        state.is_stopping(deployment, other)
            && service.record.spec.prerequisites_of(other).contains(name)
    };
    if service.deployment.stopped.iter().any(comes_first) {
        return revisit.mark_unsettled();
    }
    for instance in left {
        decisions.retire(instance);
    }
}
