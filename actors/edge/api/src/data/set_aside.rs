//! Lets a request for a retired or diverged copy wait until its node has set that copy aside.
//!
//! A restore or a move has succeeded once its new copy is in use, because the old node may be lost.
//! So the old copy can lack its mark when the user gets the command that goes back to it. Until that
//! mark, a container may still write to the copy, and it is neither promoted nor read.

use crate::server::context::Api;
use jaco_model::DeploymentName;
use jaco_state::{RetiredSet, State};
use std::time::Duration;

/// Leaves a third of the command line's default timeout for the rest of the request.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Returns at once if the copy's node cannot act. The caller must check the copy afterwards, and
/// refuse it if it still has no mark.
pub(crate) async fn wait(api: &Api, deployment: &DeploymentName, number: u32) {
    let is_ready = |state: &State| !is_pending(state, deployment, number);
    api.states.until_within(WAIT_MAX, is_ready).await;
}

fn is_pending(state: &State, deployment: &DeploymentName, number: u32) -> bool {
    let awaits_mark = |set: RetiredSet<'_>| {
        state.can_act(set.node)
            && set.copies.iter().any(|copy| copy.key.number == number)
            && set.copies.iter().any(|copy| !copy.is_marked)
    };
    state.groups_of(deployment).iter().flat_map(|group| state.retired_sets(group)).any(awaits_mark)
}
