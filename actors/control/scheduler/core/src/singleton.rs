//! Singleton failover: the next instance starts only when the previous one cannot be running.
//!
//! Failover takes two commands. The first retires the lost instance. The second places the
//! successor if the node is still down. After that, the node cannot renew its lease without seeing
//! that its instance was retired.
//!
//! A node that has lost only its engine keeps its lease. Its instance is retired like any other, and
//! the successor waits until the node reports that the process has ended.
//!
//! Tested by `tests/testdata/22_singleton.txt`.

use crate::pass::Pass;
use crate::slot_view::{SlotView, is_alive};
use jaco_model::entity::{Instance, InstanceState};
use jaco_model::{ErrorCode, Fault, lease};

impl<'a> Pass<'a> {
    /// Returns the reason to wait while an earlier instance of a singleton may still run.
    pub(crate) fn await_leases(&mut self, slot: &SlotView<'a>) -> Option<Fault> {
        // A node that was removed by force may still be running the instance.
        let is_removed =
            |last: &&Instance| last.status.leased && !self.state.nodes.contains_key(&last.node);
        let removed = slot.last_ended().filter(is_removed);
        let earlier = slot.lost.iter().chain(&slot.abandoned).copied().chain(removed);
        // A successor on another node was placed only after the lease had expired.
        let last = slot.lost.last().copied().or(slot.last_ended());
        let is_over =
            |old: &Instance| last.is_some_and(|last| last.id > old.id && last.node != old.node);
        let state = self.state;
        let is_unreported = |old: &&Instance| {
            !is_alive(state, &old.node) && old.status.state != InstanceState::Completed
        };
        let earlier = earlier.filter(is_unreported);
        let earlier = earlier.filter(|old| !(old.status.leased && is_over(old)));
        // Do not short-circuit: the timer of every instance must be started.
        earlier.fold(None, |reason, instance| self.await_lease(instance).or(reason))
    }

    /// Returns the reason to wait while an instance on a down node may still run.
    pub(crate) fn await_lease(&mut self, instance: &Instance) -> Option<Fault> {
        let host = jaco_state::host_of(self.state, &instance.node);
        let waits = |message: String, holder| {
            Fault::new(ErrorCode::NodeLost, message).with("host", &host).with("held_by", holder)
        };
        if !instance.status.leased {
            let message = format!("{host} is down, and the singleton may still run there");
            return Some(waits(message, "singleton"));
        }
        let epoch = self.state.nodes.get(&instance.node).map(|node| node.liveness_epoch);
        let since = self.timers.down_since(&self.old_timers, &instance.node, epoch, self.now.mono);
        let expiry = since.plus(lease::FAIL_OVER_AFTER);
        if expiry <= self.now.mono {
            return None;
        }
        self.requeue_at(expiry);
        let kind = self.state.job_of(instance).map_or("singleton", |_| "job");
        Some(waits(
            format!("{host} is down; the {kind} starts elsewhere once its lease has expired"),
            "lease",
        ))
    }

    /// Retires the lost instances of a singleton; a later pass fills the slot.
    pub(crate) fn abandon(&mut self, slot: &mut SlotView<'a>) {
        for lost in &slot.lost {
            slot.retired = true;
            self.retire(lost);
        }
    }
}
