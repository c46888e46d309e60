//! The problem `data_unprotected`: a standby or backup lacks data that it has had, or should have.
//!
//! A gap that an apply has warned of from the start raises no alert. `status` and `doctor` name it.

use super::{Search, publishable};
use jaco_model::entity::Deployment;
use jaco_model::view::{Problem, ProblemKind};
use jaco_model::{Millis, WallMs};
use jaco_queries::{GapCause, Unprotected, unprotected_data};
use jaco_state::State;

/// The time in which a standby takes up a volume that a new container has brought.
const TAKEN_UP_WITHIN: Millis = Millis::secs(60);

impl Search<'_> {
    pub(super) fn unprotected_data(&mut self, deployment: &Deployment) {
        let name = deployment.name.to_string();
        let mut gaps = alarming(self.cx.state, deployment);
        gaps.retain(|gap| has_lasted(gap, self.cx.observed.now));
        let warnings = Vec::from_iter(gaps.iter().map(Unprotected::warning));
        let Some(first) = warnings.first() else { return };
        let messages = Vec::from_iter(warnings.iter().map(|warning| warning.message.as_str()));
        let kind = ProblemKind::DataUnprotected;
        let problem = Problem {
            kind,
            subject: name.clone(),
            deployment: Some(name.clone()),
            summary: publishable(&format!("In {name}, {}.", messages.join("; "))),
            hint: first.detail("hint").map(str::to_owned),
            command: format!("jaco status {name}"),
        };
        self.found.insert((kind, name), problem);
    }
}

/// Words the end of the problem, or returns `None` while a gap only seems new, as after a restart.
pub(super) fn outcome(state: &State, deployment: &Deployment) -> Option<&'static str> {
    if state.is_paused() || !alarming(state, deployment).is_empty() {
        return None;
    }
    Some("has no data that its standby or backup has lost")
}

fn alarming<'a>(state: &'a State, deployment: &Deployment) -> Vec<Unprotected<'a>> {
    let mut gaps = unprotected_data(state, &deployment.name);
    gaps.retain(|gap| match gap.cause {
        GapCause::Unknown => true,
        GapCause::Newer => false,
        _ => gap.was_protected,
    });
    gaps
}

fn has_lasted(gap: &Unprotected<'_>, now: WallMs) -> bool {
    let started_at = gap.instance.status.started_at.unwrap_or(gap.instance.created_at);
    started_at.after(TAKEN_UP_WITHIN) <= now
}
