//! Collects the reasons for visiting a deployment again, and the earliest time to do so.

use crate::pass::snapshot::Snapshot;
use jaco_kit_core::Mono;
use jaco_model::WallMs;
use std::time::Duration;

/// The interval of the checks of a silent node, whose return changes nothing in the state.
pub(crate) const SILENCE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The need of one deployment for another visit.
#[derive(Debug)]
pub(crate) struct Revisit {
    now: Mono,
    /// The cluster time that corresponds to `now`.
    timestamp: WallMs,
    need: Need,
    time: Option<Mono>,
}

/// The passes that visit a deployment again. Each variant includes those of the one before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    /// Those after a change of the deployment.
    Settled,
    /// The periodic ones, and the one at its wake-up time.
    Unsettled,
    /// All.
    Contending,
}

impl Revisit {
    pub(crate) fn new(snapshot: Snapshot<'_>) -> Revisit {
        let timestamp = snapshot.timestamp();
        Revisit { now: snapshot.now.mono, timestamp, need: Need::Settled, time: None }
    }

    /// Records that the deployment has not converged.
    pub(crate) fn mark_unsettled(&mut self) {
        self.need = self.need.max(Need::Unsettled);
    }

    /// Records that the deployment waits for a shared resource, such as node capacity.
    pub(crate) fn mark_contending(&mut self) {
        self.need = Need::Contending;
    }

    /// Schedules a visit at `time`, unless one is scheduled earlier.
    pub(crate) fn at(&mut self, time: Mono) {
        self.mark_unsettled();
        self.time = Some(self.time.map_or(time, |known| known.min(time)));
    }

    pub(crate) fn after(&mut self, delay: Duration) {
        self.at(self.now.plus(delay));
    }

    pub(crate) fn at_cluster_time(&mut self, time: WallMs) {
        self.after(Duration::from_millis(time.0.saturating_sub(self.timestamp.0)));
    }

    /// Returns true if `time` is yet to come, and in that case schedules a visit for it.
    pub(crate) fn wait_until(&mut self, time: Mono) -> bool {
        let is_ahead = time > self.now;
        if is_ahead {
            self.at(time);
        }
        is_ahead
    }

    /// Like [`Revisit::wait_until`], but takes a cluster time.
    pub(crate) fn wait_until_cluster_time(&mut self, time: WallMs) -> bool {
        let is_ahead = time > self.timestamp;
        if is_ahead {
            self.at_cluster_time(time);
        }
        is_ahead
    }

    pub(crate) fn is_needed(&self) -> bool {
        self.need != Need::Settled
    }

    pub(crate) fn is_contending(&self) -> bool {
        self.need == Need::Contending
    }

    pub(crate) fn time(&self) -> Option<Mono> {
        self.time
    }
}
