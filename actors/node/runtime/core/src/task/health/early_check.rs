//! [`EarlyCheck`]: the runs of a slow healthcheck ahead of the engine, which end when it passes once.

use super::probe::{ProbeState, Purpose};
use jaco_kit_core::Mono;
use jaco_model::Millis;
use jaco_model::spec::Probe;
use std::time::Duration;

/// The longest time between two runs, once the container listens.
pub(super) const EARLY_INTERVAL: Millis = Millis::secs(1);

/// The shortest time from the end of a run to the next. The process needs the processor to start.
const DELAY_MIN: Duration = Duration::from_millis(100);

/// The reason for which the runtime runs Docker's healthcheck itself, if it does.
#[derive(Debug, Default)]
pub(super) enum EarlyCheck {
    #[default]
    None,
    /// At the engine's pace, because a hold has reset the engine's timer.
    Substitute(Box<ProbeState>),
    /// Often at first and later each second, because the container listens.
    Running {
        probe: Box<ProbeState>,
        listens_since: Mono,
        /// A failure before this time does not count.
        counts_from: Mono,
    },
    /// The healthcheck has passed, although the engine has not reported that yet.
    Passed,
}

impl EarlyCheck {
    /// Begins the runs for a container that has just begun to listen.
    pub(super) fn running(healthcheck: Probe, now: Mono) -> EarlyCheck {
        let frequent =
            Probe { interval: EARLY_INTERVAL, start_interval: EARLY_INTERVAL, ..healthcheck };
        let probe = Box::new(ProbeState::new(frequent, Purpose::Readiness, now, None));
        EarlyCheck::Running { probe, listens_since: now, counts_from: now }
    }

    /// Records a failed run. A server that listens is usually ready a moment later, so the next run
    /// follows soon. Only one failure in a second counts, or that haste would report a normal start as
    /// a failing one.
    pub(super) fn failed(&mut self, error: String, now: Mono) {
        match self {
            EarlyCheck::Running { probe, listens_since, counts_from } => {
                if now >= *counts_from {
                    probe.failed(error);
                    *counts_from = now.plus(EARLY_INTERVAL.std());
                } else {
                    probe.discard();
                }
                let delay = (now.since(*listens_since) / 8).max(DELAY_MIN);
                probe.run_by(now.plus(delay));
            }
            EarlyCheck::Substitute(probe) => probe.failed(error),
            EarlyCheck::None | EarlyCheck::Passed => {}
        }
    }

    pub(super) fn probe(&self) -> Option<&ProbeState> {
        match self {
            EarlyCheck::Substitute(probe) | EarlyCheck::Running { probe, .. } => Some(probe),
            EarlyCheck::None | EarlyCheck::Passed => None,
        }
    }

    pub(super) fn probe_mut(&mut self) -> Option<&mut ProbeState> {
        match self {
            EarlyCheck::Substitute(probe) | EarlyCheck::Running { probe, .. } => Some(probe),
            EarlyCheck::None | EarlyCheck::Passed => None,
        }
    }

    pub(super) fn has_passed(&self) -> bool {
        matches!(self, EarlyCheck::Passed)
    }
}
