//! Drivers of the raft, scheduler, runtime and liveness shells. They pass each effect to the
//! wiring.

use super::{Hub, StatusChannels};
use crate::daemon::metrics::renewals;
use jaco_kit::{Clock, DriverFailed, EffectDriver};
use jaco_kit_core::Now;
use jaco_model::event::Event;
use jaco_state::State;
use std::sync::Arc;

/// Performs the effects of the raft core.
pub(crate) struct RaftDriver(pub(crate) Hub);

impl EffectDriver<jaco_raft_core::Effect> for RaftDriver {
    fn perform(&mut self, effect: jaco_raft_core::Effect) -> Result<(), DriverFailed> {
        let now = self.0.now();
        let arrived = match &effect {
            jaco_raft_core::Effect::Restore { at, .. } => Some(at.index),
            // The log may have caught up without the snapshot, which then counts as installed.
            jaco_raft_core::Effect::Apply(entries) => entries.last().map(|entry| entry.index),
            _ => None,
        };
        let steps = self.0.inner.borrow_mut().member.from_raft(now, effect);
        self.0.run(steps);
        if let Some(index) = arrived {
            self.0.inner.borrow_mut().acknowledge_snapshots(index);
        }
        self.0.take_fatal_error()
    }
}

/// Performs the effects of the scheduler.
pub(crate) struct SchedulerDriver(pub(crate) Hub);

impl EffectDriver<jaco_scheduler::Effect> for SchedulerDriver {
    fn perform(&mut self, effect: jaco_scheduler::Effect) -> Result<(), DriverFailed> {
        let now = self.0.now();
        let steps = self.0.inner.borrow_mut().member.from_scheduler(now, effect);
        self.0.run(steps);
        Ok(())
    }

    fn now(&self, _: Clock) -> Now {
        self.0.cluster_now()
    }
}

/// Performs the effects of the runtime core.
pub(crate) struct RuntimeDriver(pub(crate) Hub);

impl EffectDriver<jaco_runtime_core::Effect> for RuntimeDriver {
    fn perform(&mut self, effect: jaco_runtime_core::Effect) -> Result<(), DriverFailed> {
        let now = self.0.now();
        let steps = self.0.inner.borrow_mut().member.from_runtime(now, effect);
        self.0.run(steps);
        Ok(())
    }
}

/// Performs the effects of the liveness core.
pub(crate) struct LivenessDriver(pub(crate) Hub);

impl EffectDriver<jaco_liveness_core::Effect> for LivenessDriver {
    fn perform(&mut self, effect: jaco_liveness_core::Effect) -> Result<(), DriverFailed> {
        let now = self.0.now();
        let steps = self.0.inner.borrow_mut().member.from_liveness(now, effect);
        self.0.run(steps);
        Ok(())
    }
}

/// Publishes a new state and mirrors audit events to the log. Only the leader counts finished ACME
/// orders, so that each is counted once in the cluster.
pub(super) fn publish(
    channels: &StatusChannels,
    state: Arc<State>,
    events: &[Event],
    is_leader: bool,
) {
    for event in events {
        match event {
            Event::Audited(line) => {
                tracing::info!(
                    target: "audit",
                    kind = line.kind.as_str(), identity = %line.identity, index = line.raft_index,
                    payload = ?line.payload, "audit event"
                );
                if is_leader {
                    renewals::count(line);
                }
            }
            Event::InstanceChanged { id, from, to } => {
                let from = from.map_or("new", |state| state.as_str());
                tracing::info!(instance = %id, from, to = to.as_str(), "instance changed");
            }
            Event::Dropped { fault } => tracing::debug!(%fault, "part of a command dropped"),
            Event::ClusterChanged
            | Event::NodeChanged(_)
            | Event::DeploymentChanged(_)
            | Event::CertificateChanged { .. } => {}
        }
    }
    channels.state.send_replace(state);
}
