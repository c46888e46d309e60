//! [`Phase`]: the lifecycle of an instance on its node. A phase with steps of its own has its own
//! type, which holds the data of that phase and takes those steps.

mod drain;
mod provisioning;
mod quiesce;
mod running;
mod starting;
mod stopping;
mod unseen;

pub(super) use provisioning::Provisioning;
pub(super) use quiesce::Quiescence;
pub(super) use running::Running;
pub(super) use starting::Startup;
pub(super) use stopping::{AfterStop, GracefulStop};
pub(super) use unseen::Unseen;

use super::Status;
use jaco_kit_core::{Mono, Now, OpId};
use jaco_model::entity::{Instance, InstanceState};

/// The lifecycle phase of an instance on its node.
///
/// | phase | reported | transitions |
/// |---|---|---|
/// | `Unseen` | see `unseen.rs` | engine observed: container adopted or found missing |
/// | `Provisioning` | pending, pulling, starting | created → `Created`; permanent error → `Failed` |
/// | `Created` | starting, pending | the conditions of `start_gate.rs` are met → `Starting` |
/// | `Starting` | starting | runs → `Running`; exit or error → `Backoff`, `Stopping` or the end |
/// | `Running` | starting, running, degraded | fails its checks → `Stopping`; exit → `Backoff` or the end |
/// | `Backoff` | pending | back-off over → `Created`, or `Provisioning` without a container |
/// | `Completed`, `Failed` | the same | restarted by an operator → `Created` or `Provisioning` |
/// | `Stopping` | pending, draining | stopped → `Created`, `Backoff`, `Failed`, `Provisioning` or `Gone` |
/// | `Gone` | stopped | never |
///
/// A retired instance moves to `Stopping`, or to `Gone` if it has no container. It first waits for
/// an observation, a create or a start. A backup can delay each transition; see `hold.rs`. The last
/// ready replica of a service stays `Running` until its requests have ended; see `quiesce.rs`.
#[derive(Debug)]
pub(crate) enum Phase {
    /// The engine has not been observed since it came up.
    Unseen(Box<Unseen>),
    /// There is no container yet.
    Provisioning(Provisioning),
    /// The container is waiting to be started.
    Created,
    Starting(Startup),
    Running(Running),
    /// The process exited and will be restarted.
    Backoff {
        until: Mono,
    },
    /// The process succeeded and will not be restarted.
    Completed,
    /// The instance has no attempt left.
    Failed,
    Stopping(GracefulStop),
    /// The instance is retired and its container removed.
    Gone,
}

impl Phase {
    /// The first step towards a new container.
    pub(super) const IDLE: Phase = Phase::Provisioning(Provisioning::Idle);

    /// The phase of an instance whose container has not been looked for.
    pub(crate) fn unseen(instance: &Instance) -> Phase {
        Phase::Unseen(Box::new(Unseen::new(Status::of(instance))))
    }

    /// The phase of an instance that has no container and was last reported in `state`.
    pub(crate) fn without_container(state: InstanceState) -> Phase {
        match state {
            InstanceState::Completed => Phase::Completed,
            InstanceState::Failed => Phase::Failed,
            _ => Phase::IDLE,
        }
    }

    /// Begins a graceful stop.
    pub(super) fn stop(after: AfterStop, now: Now) -> Phase {
        Phase::Stopping(GracefulStop::new(after, now.mono))
    }

    /// The state to report. `is_kept_back` is true if the start waits for another container.
    pub(super) fn state(&self, is_kept_back: bool, has_fault: bool) -> InstanceState {
        match self {
            Phase::Unseen(unseen) => unseen.status().state,
            Phase::Provisioning(step) => step.state(has_fault),
            Phase::Created if is_kept_back => InstanceState::Pending,
            Phase::Created | Phase::Starting(_) => InstanceState::Starting,
            Phase::Running(running) => running.state(),
            Phase::Backoff { .. } => InstanceState::Pending,
            Phase::Completed => InstanceState::Completed,
            Phase::Failed => InstanceState::Failed,
            Phase::Stopping(stop) if stop.is_final() => InstanceState::Draining,
            Phase::Stopping(_) => InstanceState::Pending,
            Phase::Gone => InstanceState::Stopped,
        }
    }

    /// The pull in flight.
    pub(super) fn pull(&self) -> Option<OpId> {
        match self {
            Phase::Provisioning(Provisioning::Pulling { op, .. }) => Some(*op),
            _ => None,
        }
    }

    /// Returns true until the container is requested from the engine.
    pub(crate) fn is_before_create(&self) -> bool {
        matches!(self, Phase::Provisioning(_)) && !self.is_creating()
    }

    /// Returns true while the image, the networks and the volumes are being provided.
    pub(crate) fn is_preparing(&self) -> bool {
        matches!(self, Phase::Provisioning(Provisioning::Pulling { .. } | Provisioning::Preparing))
    }

    fn is_creating(&self) -> bool {
        matches!(self, Phase::Provisioning(Provisioning::Creating { .. }))
    }

    /// Returns true while only the engine can tell whether a container exists or runs.
    pub(super) fn awaits_engine(&self) -> bool {
        matches!(self, Phase::Unseen(_) | Phase::Starting(Startup::Requested { .. }))
            || self.is_creating()
    }

    pub(super) fn is_ready(&self) -> bool {
        matches!(self, Phase::Running(Running::Ready { .. }))
    }

    /// Returns true if the process runs, but takes no traffic.
    pub(super) fn is_unready(&self) -> bool {
        matches!(self, Phase::Running(Running::Verifying { .. } | Running::Degraded { .. }))
    }

    pub(crate) fn is_degraded(&self) -> bool {
        matches!(self, Phase::Running(Running::Degraded { .. }))
    }

    /// Returns true if the last attempt is over, and no other has begun.
    pub(super) fn is_after_exit(&self) -> bool {
        matches!(self, Phase::Backoff { .. } | Phase::Completed | Phase::Failed)
    }

    /// Returns true if an operator's restart takes effect at once.
    pub(super) fn can_be_restarted(&self) -> bool {
        matches!(self, Phase::Running(_)) || self.is_after_exit()
    }

    /// Returns true in the phases in which another attempt can be scheduled.
    pub(super) fn may_await_retry(&self) -> bool {
        matches!(
            self,
            Phase::Provisioning(Provisioning::Waiting { .. })
                | Phase::Backoff { .. }
                | Phase::Stopping(_)
        )
    }
}
