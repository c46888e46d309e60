//! The simulated driver of a proxy's watch of routes. It draws nothing unless the findings change.

use super::World;
use crate::bug::Bug;
use crate::event::HostId;
use crate::networks::visitors;
use crate::proxies::Proxy;
use jaco_ingress_core::Endpoint;
use jaco_ingress_core::route_watch::ROUND;
use jaco_model::entity::RouteCause;

/// Runs a round if one is due, and passes the findings to the daemon.
pub(super) fn watch_routes(world: &mut World, host: HostId) {
    let now = world.clock(host);
    let Some(proxy) = serving_proxy(world, host) else { return };
    let Some(table) = &proxy.table else { return };
    if now.mono.since(proxy.watched_at) < ROUND {
        return;
    }
    proxy.watched_at = now.mono;
    proxy.routes.set_hold_ends(proxy.holds.ends());
    let probes = proxy.routes.round(now.mono, table, |_| std::mem::take(&mut proxy.visits));
    let results =
        Vec::from_iter(probes.iter().map(|probe| ask_replica(world, host, &probe.endpoint)));
    let Some(proxy) = serving_proxy(world, host) else { return };
    for (probe, result) in probes.iter().zip(results) {
        proxy.routes.probed(now.mono, probe, result);
    }
    let Some(failing) = proxy.routes.failing() else { return };
    if world.plan.bug == Some(Bug::UnreportedRoutes) {
        return;
    }
    let Some(process) = world.process_mut(host) else { return };
    let steps = process.member.routes_judged(now, failing);
    if !steps.is_empty() {
        world.run_steps(host, now, steps);
        world.run_daemon_if_busy(host);
    }
}

pub(super) fn serving_proxy(world: &mut World, host: HostId) -> Option<&mut Proxy> {
    let pid = world.host(host).running()?.proxy.serving()?;
    world.host_mut(host).proxies.running.get_mut(&pid)
}

/// Returns the outcome of a request from a host's proxy to a replica.
fn ask_replica(world: &World, from: HostId, endpoint: &Endpoint) -> Result<(), RouteCause> {
    if world.networks.is_some() {
        return visitors::connect_from_proxy(world, from, endpoint).map(drop);
    }
    let to = world.host_of(&endpoint.node).ok_or(RouteCause::Unreachable)?;
    let has_path = from == to || (world.reaches(from, to) && world.reaches(to, from));
    if !has_path {
        return Err(RouteCause::Unreachable);
    }
    match world.host(to).engine.by_instance(&endpoint.instance) {
        Some(container) if container.paused => Err(RouteCause::Timeout),
        Some(container) if container.running => Ok(()),
        _ => Err(RouteCause::Unreachable),
    }
}
