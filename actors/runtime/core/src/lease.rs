//! The node's lease: proof that the majority has not given its replicas to another node.
//!
//! Singletons and services with `partition: stop` start only under a valid lease and stop when it
//! expires. A node without such replicas renews nothing.

use crate::Effect;
use crate::orders::{Orders, Subject};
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
    /// Orders a renewal when one is due. It does not wait for the last one, which may hang on a
    /// leader that is gone.
    pub(crate) fn renew(&mut self, now: Mono, is_needed: bool, orders: &mut Orders) {
        if !is_needed {
            *self = Lease::default();
            return;
        }
        self.needed_since.get_or_insert(now);
        if now >= self.renew_at {
            self.renew_at = now.plus(RENEW_EVERY);
            orders.issue(Subject::Lease(now), |op| Effect::RenewLease { op });
        }
    }

    /// Notes the success of the renewal that began at `asked`.
    pub(crate) fn confirm(&mut self, asked: Mono) {
        self.renewed = self.renewed.max(Some(asked));
    }

    /// Returns whether a replica with this term may start.
    pub(crate) fn is_valid(self, now: Mono, term: Duration) -> bool {
        self.renewed.is_some_and(|renewed| now < renewed.plus(term))
    }

    /// Returns whether a replica with this term must stop. A restarted daemon has one term for its
    /// first renewal; meanwhile the watchdog keeps the deadlines of the daemon before.
    pub(crate) fn has_expired(self, now: Mono, term: Duration) -> bool {
        self.renewed.or(self.needed_since).is_some_and(|since| now >= since.plus(term))
    }

    /// The next renewal, which is also the next check for expiry.
    pub(crate) fn deadline(self) -> Option<Mono> {
        self.needed_since.map(|_| self.renew_at)
    }

    /// The containers that the watchdog kills, each with its deadline. `None` before the first
    /// renewal: the list of the daemon before stays in force.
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
    /// Takes over the policies of the current revision: they change without a new container.
    pub(crate) fn follow_lease(&mut self, state: &State, lease: Lease) {
        let (is_needed, is_reported) =
            (state.needs_lease(&self.instance), self.instance.status.leased);
        // The leader relies on the report, so the watchdog comes first and goes last.
        self.leased = is_needed && (is_reported || lease.renewed.is_some());
        let specs = state.current_specs_of(&self.instance);
        let partition =
            specs.and_then(|(_, service)| service.partition_grace).map(|grace| grace.std());
        let singleton = (is_needed || is_reported).then_some(lease::STOP_AFTER);
        self.lease_term = singleton.into_iter().chain(partition).min();
    }
}
