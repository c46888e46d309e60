//! A failed rollout, which remains a problem after its automatic rollback.

use crate::fixes::memory_remedy;
use jaco_model::DeploymentName;
use jaco_model::entity::{Deployment, RevisionRecord, RevisionStatus};
use jaco_state::State;
use jaco_views::WhyView;

/// The words for a failed revision.
pub(crate) struct Failure {
    /// As in `revision 2 of shop failed and was rolled back`.
    pub(crate) outcome: String,
    /// The continuation of `outcome`, from its colon; empty if the cause is unknown.
    pub(crate) cause: String,
    pub(crate) hint: String,
}

/// Returns the failure that a user has yet to act on.
pub(crate) fn failure(state: &State, deployment: &Deployment) -> Option<Failure> {
    let record = failed_revision(state, deployment)?;
    if deployment.deleting.is_some() || state.is_stopped_entirely(deployment) {
        return None;
    }
    let (fate, hint) = match record.status {
        RevisionStatus::RolledBack => {
            ("was rolled back", state.ways_after_automatic_rollback(&deployment.name))
        }
        _ => ("is paused", state.ways_after_paused_rollout(&deployment.name)),
    };
    let cause = record.failure.as_ref().map(|fault| {
        let place = fault.instance().zip(fault.host());
        let place = place.map(|(instance, host)| format!("{instance} on {host}: "));
        format!(": {}{}", place.unwrap_or_default(), fault.message)
    });
    let outcome = format!("revision {} of {} failed and {fate}", record.number, deployment.name);
    let hint = record.failure.as_ref().and_then(memory_remedy).map_or(hint, str::to_owned);
    Some(Failure { outcome, cause: cause.unwrap_or_default(), hint })
}

/// Puts a failed rollout before the conclusion about a deployment. `ok` describes the replicas that
/// run now, and stays.
pub(crate) fn lead_with_failure(state: &State, name: &DeploymentName, view: &mut WhyView) {
    let failed = state.deployments.get(name).and_then(|deployment| failure(state, deployment));
    let Some(Failure { outcome, cause, hint }) = failed else { return };
    // A broken link has a cause of its own.
    let cause = if view.ok { cause.as_str() } else { "" };
    view.summary = format!("{outcome}{cause}; now {}", view.summary);
    view.headline = view.headline.take().map(|headline| format!("{outcome}; now {headline}"));
    view.hint.get_or_insert(hint);
}

/// Returns the current revision if it has failed, or the one that an automatic rollback has undone
/// if no user has acted since.
pub(crate) fn failed_revision<'a>(
    state: &'a State,
    deployment: &Deployment,
) -> Option<&'a RevisionRecord> {
    let current =
        state.current(&deployment.name).filter(|record| record.status == RevisionStatus::Failed);
    if let Some(failed) = current {
        return Some(failed.as_ref());
    }
    state.unacknowledged_rollback(deployment)
}
