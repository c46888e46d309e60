//! The planned stops of the site, which precede its faults, and invariant 380.

use super::site::{self, DATABASE, WEB};
use super::visitors::endpoints;
use crate::event::HostId;
use crate::host::Host;
use crate::random::Random;
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::World;
use jaco_ingress_core::Endpoint;
use jaco_model::command::{Command, RestartTarget};

/// The restarts that an operator asks for, each once the site has recovered from the last.
#[derive(Debug, Default)]
pub(super) struct PlannedWork {
    /// Each service, and whether it is restarted in place.
    restarts: Vec<(&'static str, bool)>,
    is_under_way: bool,
}

impl PlannedWork {
    pub(super) fn draw(random: &mut Random) -> PlannedWork {
        let restarts = vec![(WEB, random.chance(500)), (DATABASE, random.chance(500))];
        PlannedWork { restarts, is_under_way: false }
    }

    pub(super) fn is_under_way(&self) -> bool {
        self.is_under_way
    }
}

/// Asks for the next restart. Returns false if none is left.
pub(super) fn begin_next(world: &mut World) -> bool {
    let Some(scenario) = &mut world.networks else { return false };
    let next = scenario.work.restarts.pop();
    scenario.work.is_under_way = next.is_some();
    let Some((service, in_place)) = next else { return false };
    scenario.script.changed_at = world.now;
    let (deployment, service) = site::key_of(service);
    let command =
        Command::Restart { target: RestartTarget::Service { deployment, service }, in_place };
    start_request(world, Owner::Operator, RequestKind::Command(command), None);
    true
}

/// Invariant 380: during planned work, each proxy holds the visitors or can serve them.
pub(crate) fn check_planned_stops(world: &mut World) {
    if world.networks.as_ref().is_none_or(|scenario| !scenario.work.is_under_way) {
        return;
    }
    for host in world.host_ids() {
        if !holds_visitors(world, host) {
            let check = check_served(world, host);
            world.require(check.map_err(|what| format!("invariant 380: {host} {what}")));
        } else if let Some(scenario) = &mut world.networks {
            scenario.tally.n_held += 1;
        }
    }
}

fn holds_visitors(world: &World, host: HostId) -> bool {
    let now = world.clock(host).mono;
    let mut proxies = world.host(host).proxies.running.values();
    let Some(proxy) = proxies.find(|proxy| proxy.accepts()) else { return false };
    proxy.holds.ends().get(&site::key_of(WEB)).is_some_and(|end| now < *end)
}

fn check_served(world: &World, host: HostId) -> Result<(), String> {
    // After a refused connection, the proxy tries the next endpoint.
    if !endpoints(world, host).unwrap_or_default().iter().any(|endpoint| runs(world, endpoint)) {
        return Err("holds no request, although none of its endpoints runs".to_owned());
    }
    if !world.hosts.iter().any(runs_database) {
        return Err("holds no request, although the database does not run".to_owned());
    }
    Ok(())
}

fn runs(world: &World, endpoint: &Endpoint) -> bool {
    let Some(host) = world.host_of(&endpoint.node) else { return false };
    world.host(host).engine.by_instance(&endpoint.instance).is_some_and(|facts| facts.running)
}

fn runs_database(host: &Host) -> bool {
    let mut containers = host.engine.origins();
    containers.any(|(facts, origin)| facts.running && origin.service.as_str() == DATABASE)
}
