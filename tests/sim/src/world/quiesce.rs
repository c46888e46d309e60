//! The simulated call that quiesces the proxies before a planned stop.
//!
//! No requests are simulated, so their numbers are drawn. All draws are from `proxy_random`.

use super::World;
use super::route_watch::serving_proxy;
use crate::event::HostId;
use crate::queue::{MILLI, Micros};
use jaco_kit_core::OpId;
use jaco_model::NodeId;
use jaco_model::request_hold::{Quiesce, RunningRequests};
use jaco_runtime_core::{Input, QuiesceAnswers};

const TIMEOUT: Micros = 500 * MILLI;

/// Passes the call to the proxy of each node, and replies to the runtime of `host`.
pub(super) fn quiesce_proxies(
    world: &mut World,
    host: HostId,
    op: OpId,
    nodes: &[NodeId],
    call: &Quiesce,
) {
    let replies = Vec::from_iter(nodes.iter().map(|node| ask_proxy(world, host, node, call)));
    let answers = QuiesceAnswers::sum(&replies);
    let delay =
        if answers.is_complete { world.proxy_random.between(200, 5 * MILLI) } else { TIMEOUT };
    world.tell_runtime(host, delay, Input::Quiesced { op, answers });
}

/// Returns `None` if the call or its reply does not arrive.
fn ask_proxy(
    world: &mut World,
    from: HostId,
    node: &NodeId,
    call: &Quiesce,
) -> Option<RunningRequests> {
    let to = world.host_of(node)?;
    let arrives = from == to || world.reaches(from, to);
    if !arrives || world.host(to).paused_until.is_some() {
        return None;
    }
    let now = world.clock(to).mono;
    serving_proxy(world, to)?.holds.quiesce(now, call);
    if from != to && !world.reaches_back(to, from) {
        return None;
    }
    Some(RunningRequests {
        n_recent: world.proxy_random.chance(200).into(),
        n_slow: world.proxy_random.chance(100).into(),
    })
}
