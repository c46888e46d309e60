//! [`HealthChecks`]: keeps the pauses of a group from switching healthchecks off.
//!
//! Each pause **suspends** a container's healthcheck: Docker starts its timer anew, and has no result
//! until that has run out. Pauses that come more often than the check's `interval` would mean that it
//! never runs. Waiting for it would make a standby or the last backup as old as that interval, often five minutes.
//!
//! So the daemon runs a suspended check itself, once in each interval. While that passes, pauses go on.
//! Once it fails they stop, and Docker counts the failures as usual (ADR 0110).

use jaco_kit_core::Mono;
use jaco_model::entity::{Instance, InstanceState};
use jaco_model::{Millis, ServiceName, WallMs};
use jaco_standby::{InjectedBug, is_injected};
use std::collections::BTreeMap;
use std::time::Duration;

/// The healthcheck of a writer, from a pause until Docker has decided again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SuspendedCheck {
    /// The engine's id of the container.
    pub container: String,
    pub service: ServiceName,
    pub interval: Duration,
    /// False until the present run of the container is ready. The daemon's own run of the check
    /// cannot make it so.
    pub is_ready: bool,
}

impl SuspendedCheck {
    /// Returns true if the state shows that the run of a container from `started_at` is ready. Without a
    /// leader, it may still show the run before a restart.
    pub fn is_run_ready(instance: &Instance, started_at: Option<WallMs>) -> bool {
        instance.status.state == InstanceState::Running && instance.status.started_at == started_at
    }

    /// Tells a user why this check, which is awaited, delays a standby or a backup.
    pub fn reason_to_wait(&self) -> String {
        let cause = if self.is_ready { "has failed" } else { "has yet to pass" };
        format!(
            "the next pause waits for the healthcheck of {}, which {cause} and runs every {}; a \
             shorter `healthcheck.interval` shortens this wait",
            self.service,
            Millis::from(self.interval)
        )
    }
}

/// The daemon's own runs of the suspended healthchecks of one group.
#[derive(Debug, Default)]
pub(super) struct HealthChecks {
    suspended: Vec<SuspendedCheck>,
    /// The last run in each of those containers.
    runs: BTreeMap<String, Run>,
}

#[derive(Clone, Copy, Debug)]
struct Run {
    began: Mono,
    has_passed: bool,
}

impl HealthChecks {
    pub(super) fn observe(&mut self, suspended: Vec<SuspendedCheck>, now: Mono) -> Vec<String> {
        if is_injected(InjectedBug::StarvedHealthCheck) {
            return Vec::new();
        }
        self.runs
            .retain(|container, _| suspended.iter().any(|check| check.container == *container));
        self.suspended = suspended;
        let is_due = |check: &&SuspendedCheck| {
            let last = self.runs.get(&check.container);
            check.is_ready && last.is_none_or(|run| now.since(run.began) >= check.interval)
        };
        self.suspended.iter().filter(is_due).map(|check| check.container.clone()).collect()
    }

    pub(super) fn ran(&mut self, container: String, began: Mono, has_passed: bool) {
        self.runs.insert(container, Run { began, has_passed });
    }

    pub(super) fn awaited(&self) -> Option<&SuspendedCheck> {
        self.suspended.iter().find(|check| {
            !check.is_ready || self.runs.get(&check.container).is_none_or(|run| !run.has_passed)
        })
    }
}
