//! The link of a replica whose checks pass, but that accepts no connections on a route's port.

use crate::chain::BrokenLink;
use crate::checks::Context;
use crate::replica::{broken_by, in_progress};
use jaco_model::entity::{Desired, Instance};
use jaco_queries::unreachable_by_routes;
use jaco_state::Verdict;

/// Returns the link for a closed port, unless the verdict has a cause of its own.
pub(crate) fn closed_link(
    cx: Context<'_>,
    instance: &Instance,
    verdict: &Verdict,
) -> Option<BrokenLink> {
    let is_running = instance.desired == Desired::Run && instance.status.state.has_process();
    if !is_running || !matches!(verdict, Verdict::Serving | Verdict::Progressing(None)) {
        return None;
    }
    let fault = unreachable_by_routes(cx.state, instance)?;
    if *verdict == Verdict::Serving {
        return Some(broken_by(&fault, fault.message.clone(), &instance.id.replica));
    }
    Some(in_progress(instance.status.state.as_str(), fault.message, &instance.deployment))
}
