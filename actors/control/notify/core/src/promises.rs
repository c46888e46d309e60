//! The leader's record of whether the deployments with `standby: auto` would survive a host.
//!
//! A survey takes dry runs, so the driver makes it on another thread.

use crate::Effect;
use crate::settings::SURVEY_GAP;
use jaco_kit_core::{Mono, Now, OpId, OpIds};
use jaco_model::WallMs;
use jaco_model::command::IncidentChange;
use jaco_model::entity::{Deployment, Promise};
use jaco_queries::asks_to_survive;
use jaco_scheduler::Survey;
use jaco_state::State;
use std::sync::Arc;

/// Asks for surveys during one term of a leader, and compares them with the promises.
#[derive(Debug, Default)]
pub(crate) struct Promises {
    request: Option<OpId>,
    not_before: Mono,
    /// True if no deployment had or wanted a promise at the last look.
    is_idle: bool,
    /// A survey that has yet to be compared.
    survey: Option<Arc<Survey>>,
}

impl Promises {
    pub(crate) fn state_changed(&mut self) {
        self.is_idle = false;
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        if self.is_idle || self.request.is_some() { None } else { Some(self.not_before) }
    }

    /// Returns the request for a survey if one is due.
    pub(crate) fn request(&mut self, now: Mono, state: &State, ops: &mut OpIds) -> Option<Effect> {
        if now < self.deadline()? {
            return None;
        }
        self.not_before = now.plus(SURVEY_GAP);
        let mut deployments = state.deployments.values();
        self.is_idle = !deployments.any(|own| own.promise.is_some() || asks_to_survive(state, own));
        if self.is_idle {
            return None;
        }
        Some(Effect::Survey { op: *self.request.insert(ops.next_id()) })
    }

    pub(crate) fn finish(&mut self, op: OpId, survey: Arc<Survey>) {
        if self.request.take_if(|pending| *pending == op).is_some() {
            self.survey = Some(survey);
        }
    }

    /// Returns the changes that the latest survey calls for. If they are lost, the next one repeats them.
    pub(crate) fn take_changes(&mut self, now: Now, state: &State) -> Vec<IncidentChange> {
        let mut changes = Vec::new();
        let Some(survey) = self.survey.take() else { return changes };
        for deployment in state.deployments.values() {
            let promise = next_promise(WallMs(now.wall.0), state, deployment, &survey);
            if promise != deployment.promise {
                let deployment = deployment.name.clone();
                changes.push(IncidentChange::SetPromise { deployment, promise });
            }
        }
        changes
    }
}

fn next_promise(
    now: WallMs,
    state: &State,
    deployment: &Deployment,
    survey: &Survey,
) -> Option<Promise> {
    if !asks_to_survive(state, deployment) {
        return None;
    }
    let Some(verdict) = survey.get(&deployment.name) else { return deployment.promise.clone() };
    if verdict.survives {
        return Some(Promise::Held);
    }
    let since = match deployment.promise.as_ref()? {
        Promise::Held => now,
        Promise::Broken { since, .. } => *since,
    };
    Some(Promise::Broken { since, summary: verdict.summary.clone(), hint: verdict.hint.clone() })
}
