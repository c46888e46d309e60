//! The list of problems that this node shows in `status`, `doctor` and the dashboard.

use crate::server::backend::{Membership, PeerReachability};
use crate::server::context::Api;
use jaco_model::view::Problem;
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;
use std::sync::Arc;

const CUT_OFF_HINT: &str = "this node's view is out of date; run `jaco cluster status` on another \
                            node, and repair the network between this one and the leader";

/// Returns the problems of `state`, after this node's lack of a leader if `stale` says so.
///
/// `state` is not the shown one: a replica on a node that this one cannot reach may well serve, so it
/// is no problem.
pub(crate) fn list(api: &Api, state: Arc<State>, stale: Option<&Fault>) -> Vec<Problem> {
    let state = api.with_own_defects(state);
    let mut problems = jaco_why::shown_problems(&state, api.backend.cluster_time());
    if let Some(problem) = stale.and_then(|cause| lack_of_leader(api, &state, cause)) {
        problems.insert(0, problem);
    }
    problems
}

/// An election is no problem, and a stalled log is listed as a defect.
fn lack_of_leader(api: &Api, state: &State, cause: &Fault) -> Option<Problem> {
    let PeerReachability { suspects, is_stale, .. } = api.backend.peer_reachability();
    let is_cut_off = cause.code == ErrorCode::NoLeader && is_stale;
    if cause.code != ErrorCode::QuorumLost && !is_cut_off {
        return None;
    }
    let host = match &*api.membership.borrow() {
        Membership::Member { node, .. } => jaco_state::host_of(state, node),
        _ => String::new(),
    };
    let hint = Some(cause.detail("hint").unwrap_or(CUT_OFF_HINT).to_owned());
    Some(Problem { hint, ..jaco_why::no_leader(state, &host, &suspects) })
}
