//! The facts behind a problem, and whether a change of them needs another alert.

use super::{forecast, publishable};
use crate::diverged;
use jaco_model::entity::{Follow, IncidentCause};
use jaco_model::view::{FollowState, FollowView, Problem, ProblemKind};
use jaco_model::{DeploymentName, WallMs};
use jaco_state::State;
use std::time::Duration;

/// Returns the causes of a present problem. Only the kinds that [`superseding`] judges have any.
pub fn incident_causes(state: &State, problem: &Problem, now: WallMs) -> Vec<IncidentCause> {
    if problem.kind == ProblemKind::RecoveryLate {
        return forecast::causes(state, &problem.subject, now);
    }
    let Some(name) = problem.deployment.as_deref() else { return Vec::new() };
    let name = DeploymentName::new(name);
    match problem.kind {
        ProblemKind::DataDiverged => {
            let copies = diverged::copies_of(state, &name).into_iter();
            let own = copies.filter(|copy| copy.group.to_string() == problem.subject);
            own.map(|copy| IncidentCause::DivergedCopy(copy.key.clone())).collect()
        }
        ProblemKind::FollowStuck => {
            let follows = state.follow_views(&name, now);
            Vec::from_iter(follows.iter().find(|follow| follow.stuck).map(of_follow))
        }
        _ => Vec::new(),
    }
}

fn of_follow(follow: &FollowView) -> IncidentCause {
    match (&follow.state, &follow.reason) {
        (FollowState::Failed | FollowState::Blocked, Some(reason)) => {
            IncidentCause::Refusal { code: reason.code, message: publishable(&reason.message) }
        }
        (FollowState::Retrying, Some(reason)) => IncidentCause::Outage(reason.code),
        _ => IncidentCause::Waiting,
    }
}

/// Words the end of an incident, after its subject, if the `present` causes need their own alert.
/// They have been the same for `lasted`.
pub fn superseding(
    announced: &[IncidentCause],
    present: &[IncidentCause],
    lasted: Duration,
) -> Option<&'static str> {
    // A refusal outlasts an outage, and would be announced again after it.
    let was_refused = matches!(announced, [IncidentCause::Refusal { .. }]);
    match present.iter().find(|cause| !announced.contains(cause))? {
        IncidentCause::DivergedCopy(_) => Some("has another diverged copy; a new alert names all"),
        IncidentCause::Outage(_) if was_refused || lasted < Follow::STUCK_AFTER.std() => None,
        IncidentCause::Outage(_) | IncidentCause::Refusal { .. } => {
            Some("cannot follow for another reason; a new alert names it")
        }
        IncidentCause::LateDeployment(_) => {
            Some("keeps another deployment waiting; a new alert names all")
        }
        IncidentCause::Waiting | IncidentCause::LostHost(_) | IncidentCause::Forecast(_) => None,
    }
}
