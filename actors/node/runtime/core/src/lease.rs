//! The node's lease: proof that the majority has not given its replicas to another node.
//!
//! Singletons and services with `partition: stop` start only under a valid lease and stop when it
//! expires. A node without such replicas renews nothing.

use crate::Effect;
use crate::operations::{Operations, Subject};
use crate::task::Task;
use jaco_kit_core::Mono;
use jaco_model::{InstanceId, lease};
use jaco_state::State;
use std::collections::BTreeMap;
use std::time::Duration;

const RENEW_EVERY: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Lease {
    /// The moment a replica first needed it; `None` while none does.
    needed_since: Option<Mono>,
    /// The start of the last renewal that succeeded.
    renewed: Option<Mono>,
    renew_at: Mono,
}

impl Lease {
    /// Starts a renewal when one is due. It does not wait for the previous renewal, which may hang
    /// on a leader that is gone.
    pub(crate) fn renew(&mut self, now: Mono, is_needed: bool, ops: &mut Operations) {
        if !is_needed {
            *self = Lease::default();
            return;
        }
        self.needed_since.get_or_insert(now);
        if now >= self.renew_at {
            self.renew_at = now.plus(RENEW_EVERY);
            ops.issue(Subject::Lease(now), |op| Effect::RenewLease { op });
        }
    }

    /// Records a successful renewal. The lease counts from `requested_at`, not from the response.
    pub(crate) fn confirm(&mut self, requested_at: Mono) {
        self.renewed = self.renewed.max(Some(requested_at));
    }

    /// Returns true if a replica with this term may start.
    pub(crate) fn is_valid(self, now: Mono, term: Duration) -> bool {
        self.renewed.is_some_and(|renewed| now < renewed.plus(term))
    }

    /// Returns true if a replica with this term must stop. A restarted daemon has one term for its
    /// first renewal; meanwhile the watchdog enforces the previous daemon's deadlines.
    pub(crate) fn has_expired(self, now: Mono, term: Duration) -> bool {
        self.renewed.or(self.needed_since).is_some_and(|since| now >= since.plus(term))
    }

    /// The next renewal, which is also the next check for expiry.
    pub(crate) fn deadline(self) -> Option<Mono> {
        self.needed_since.map(|_| self.renew_at)
    }

    /// The containers that the watchdog kills, each with its deadline. Returns `None` before the
    /// first renewal, so that the previous daemon's list stays in force.
    pub(crate) fn kill_list(
        self,
        tasks: &BTreeMap<InstanceId, Task>,
    ) -> Option<BTreeMap<String, Mono>> {
        let mut list = BTreeMap::new();
        for task in tasks.values().filter(|task| task.leased || task.instance.status.leased) {
            let deadline = self.renewed?.plus(lease::KILL_AFTER);
            list.extend(task.view().container_id.map(|container| (container, deadline)));
        }
        Some(list)
    }
}

impl Task {
    /// Applies the lease policies of the current revision, which change without a new container.
    pub(crate) fn update_lease_policy(&mut self, state: &State, lease: Lease) {
        let (is_needed, is_reported) =
            (state.needs_lease(&self.instance), self.instance.status.leased);
        // The leader relies on `leased`, so the watchdog is armed before it is reported and
        // disarmed only after it is withdrawn.
        self.leased = is_needed && (is_reported || lease.renewed.is_some());
        let specs = state.current_specs_of(&self.instance).filter(|_| !self.is_job);
        let partition =
            specs.and_then(|(_, service)| service.partition_grace).map(|grace| grace.std());
        let singleton = (is_needed || is_reported).then_some(lease::STOP_AFTER);
        self.lease_term = singleton.into_iter().chain(partition).min();
    }
}
