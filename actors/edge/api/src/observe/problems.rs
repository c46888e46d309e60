//! The list of problems that this node shows in `status`, `doctor` and the dashboard.

use crate::server::backend::Membership;
use crate::server::context::Api;
use jaco_model::view::Problem;
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;
use std::sync::Arc;

/// Returns the problems of `state`, after this node's lack of a majority if `stale` says so.
///
/// `state` is not the shown one: a replica on a node that this one cannot reach may well serve, so it
/// is no problem.
pub(crate) fn list(api: &Api, state: Arc<State>, stale: Option<&Fault>) -> Vec<Problem> {
    let state = api.with_own_defects(state);
    let mut problems = jaco_why::problems(&state, api.backend.cluster_time());
    if let Some(fault) = stale
        && fault.code == ErrorCode::QuorumLost
    {
        let host = match &*api.membership.borrow() {
            Membership::Member { node, .. } => jaco_state::host_of(&state, node),
            _ => String::new(),
        };
        let suspects = api.backend.peer_reachability().suspects;
        let hint = fault.detail("hint").map(str::to_owned);
        problems.insert(0, Problem { hint, ..jaco_why::no_leader(&state, &host, &suspects) });
    }
    problems
}
