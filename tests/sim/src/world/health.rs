//! The hosts' checks of themselves, and the copies of a peer's state.
//!
//! Both complete at once and draw no random number, so they change nothing in a run in which every
//! host is fit.

use super::World;
use crate::event::HostId;
use crate::host::Host;
use crate::unfit;
use jaco_liveness_core::health::Check;
use jaco_model::NodeId;

/// Gives each daemon its periodic look at its health.
pub(crate) fn watch_health(world: &mut World) {
    for host in (0..world.hosts.len()).map(HostId) {
        let now = world.clock(host);
        let Host { paused_until: None, process: Some(process), .. } = world.host_mut(host) else {
            continue;
        };
        let steps = process.member.watch_health(now);
        world.run_steps(host, now, steps);
        let Some(process) = world.process_mut(host) else { continue };
        if process.cores.all().iter().any(|shell| shell.has_input()) {
            world.run_daemon(host);
        }
    }
}

pub(crate) fn run_check(world: &mut World, host: HostId, check: Check) {
    let now = world.clock(host);
    let Some(outcome) = unfit::outcome_of(world, host, check) else { return };
    let Some(process) = world.process_mut(host) else { return };
    let steps = process.member.checked(now, check, outcome);
    world.run_steps(host, now, steps);
}

/// Lends a peer's state to a host with an ailment. Any other request fails.
pub(crate) fn borrow_state(world: &mut World, host: HostId, peer: &NodeId) {
    let now = world.clock(host);
    let lender = unfit::ailment(world, host).and(world.host_of(peer));
    let state = lender.and_then(|lender| world.host(lender).running()?.published.clone());
    let Some(process) = world.process_mut(host) else { return };
    let steps = process.member.state_borrowed(now, state);
    world.run_steps(host, now, steps);
}
