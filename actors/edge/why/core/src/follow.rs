//! The links of a deployment's follows, and the end of `follow_stuck`.

use crate::chain::{BrokenLink, Chain, Link, broken};
use crate::checks::Context;
use jaco_model::DeploymentName;
use jaco_model::entity::Follow;
use jaco_model::view::{FollowState, FollowView};
use jaco_state::State;

pub(crate) fn links(cx: Context<'_>, chain: &mut Chain, name: &DeploymentName) {
    for follow in cx.state.follow_views(name, cx.observed.now) {
        chain.add("follow", "state", link(&follow).map_err(BrokenLink::into_warning));
    }
}

/// A pause or a hold is what a person wants, so it is intact until a commit has waited too long.
pub(crate) fn link(follow: &FollowView) -> Link {
    let source = match (&follow.git, &follow.head) {
        (Some(git), Some(head)) => format!("{} at {}", git.branch, Follow::short_commit(head)),
        (Some(git), None) => git.branch.clone(),
        (None, _) => follow.source.clone(),
    };
    let finding = format!("{source} ({})", follow.state);
    let Some(reason) = &follow.reason else { return Ok(finding) };
    let finding = format!("{finding}: {}", reason.message);
    if matches!(follow.state, FollowState::Current | FollowState::Held | FollowState::Paused)
        && !follow.stuck
    {
        return Ok(finding);
    }
    let mut advice =
        Vec::from_iter([reason.detail("hint"), reason.detail("next")].into_iter().flatten());
    let retry = format!(
        "it is tried again by itself, or now with `jaco follow resume {}`",
        follow.deployment
    );
    if follow.state == FollowState::Retrying && follow.git.is_some() {
        advice.push(&retry);
    }
    broken(reason.code, finding, advice.join("; "))
}

/// Words the end of `follow_stuck`, or returns `None` while another attempt may still fail.
pub(crate) fn outcome(state: &State, name: &DeploymentName) -> Option<&'static str> {
    let follows = state.follow_views(name, state.cluster_time());
    let has = |wanted: FollowState| follows.iter().any(|follow| follow.state == wanted);
    let is_pending = follows.iter().any(|follow| follow.pending);
    if is_pending || has(FollowState::Applying) || has(FollowState::Retrying) {
        None
    } else if follows.is_empty() {
        Some("no longer follows anything")
    } else if has(FollowState::Paused) {
        Some("has its follow paused")
    } else if state.is_follow_held(name) {
        Some("was changed by hand, and its follow is held")
    } else {
        Some("follows again")
    }
}
