//! The effects of the core.

use jaco_kit_core::OpId;
use jaco_model::command::{IncidentChange, LeaderLoss};
use jaco_model::entity::{Incident, IncidentPhase};
use jaco_model::view::{Problem, ProblemKind};
use jaco_model::{NodeId, WallMs};
use jaco_state::State;
use std::sync::Arc;

/// An action that [`crate::NotifyCore`] requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Propose the changes as one command, then reply with [`crate::Input::Proposed`].
    Propose { op: OpId, changes: Vec<IncidentChange> },
    /// Propose the report of this member, then reply with [`crate::Input::Proposed`].
    ReportLeaderLoss { op: OpId, node: NodeId, loss: LeaderLoss },
    /// Make one attempt to deliver the alert, then reply with [`crate::Input::Sent`].
    Send { op: OpId, channel: String, alert: Box<Alert> },
    /// Call the URL of the heartbeat once, then reply with [`crate::Input::HeartbeatCalled`].
    CallHeartbeat { op: OpId },
    /// Run [`jaco_scheduler::survey`] on another thread, then reply with [`crate::Input::Surveyed`].
    Survey { op: OpId },
}

/// The message about the beginning or the end of an incident.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alert {
    /// Names the incident: the same for the beginning, the end and each repetition.
    pub id: String,
    pub kind: ProblemKind,
    pub subject: String,
    pub deployment: Option<String>,
    /// For a lost host: the user's next step, or the time at which all is back. `None` for an end.
    pub forecast: Option<String>,
    /// The sentence of `jaco why`, or for an end, the way in which the incident has ended.
    pub summary: String,
    /// Advice for fixing the problem; `None` for an end.
    pub hint: Option<String>,
    /// The command that shows more.
    pub command: String,
    pub since: WallMs,
    /// `None` for a beginning.
    pub ended: Option<WallMs>,
}

impl Alert {
    pub(crate) fn of(incident: &Incident, phase: IncidentPhase) -> Alert {
        let Problem { kind, subject, deployment, summary, hint, command } =
            incident.problem.clone();
        let (summary, hint, ended) = match (phase, &incident.end) {
            (IncidentPhase::End, Some((at, summary))) => (summary.clone(), None, Some(*at)),
            _ => (summary, hint, None),
        };
        let forecast = if ended.is_none() { incident.forecast() } else { None };
        let forecast = forecast.map(|forecast| forecast.text.clone());
        let id = incident.id.clone();
        let since = incident.since;
        Alert { id, kind, subject, deployment, forecast, summary, hint, command, since, ended }
    }

    /// Replaces advice that no longer holds. A beginning may be sent long after its incident opened.
    pub(crate) fn update_advice(
        &mut self,
        incident: &Incident,
        state: &Arc<State>,
        problems: &[Problem],
    ) {
        let Some(present) = problems.iter().find(|problem| incident.is_open_for(problem)) else {
            self.hint = None;
            self.forecast = None;
            return;
        };
        if present.hint != self.hint {
            self.summary.clone_from(&present.summary);
            self.hint.clone_from(&present.hint);
            self.command.clone_from(&present.command);
        }
        // Only a forecast with stuck deployments tells the user to act.
        if let Some(first) = incident.forecast()
            && !first.stuck.is_empty()
        {
            let latest = jaco_why::forecast(state, &self.subject, self.since);
            self.forecast = latest.map(|forecast| forecast.text);
        }
    }
}
