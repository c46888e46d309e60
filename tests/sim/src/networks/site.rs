//! The deployment `site`, with the routed service `web` and its database, and their programs' ports.

use crate::backups::records::{volume_spec, with_volume};
use crate::bug::Bug;
use crate::client::apply;
use crate::client::spec::with_route;
use crate::event::HostId;
use crate::random::Random;
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::World;
use jaco_model::command::Command;
use jaco_model::spec::{DeploymentSpec, FailureAction, Healthcheck, HealthcheckTest};
use jaco_model::{DeploymentName, Millis, ServiceName};
use jaco_runtime_core::{ContainerFacts, PortTrial};
use jaco_state::ServiceKey;
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};

const DEPLOYMENT: &str = "site";
pub(super) const DOMAIN: &str = "site.test";
pub(super) const WEB: &str = "web";
pub(super) const DATABASE: &str = "db";

/// The variable that makes `web` listen only on loopback.
const LOOPBACK: &str = "LOOPBACK";

/// One run of a container's process: its host, its container and the time of its start.
pub(super) type Program = (HostId, String, Option<u64>);

/// The contents of the deployment.
#[derive(Debug)]
pub(crate) struct Site {
    web_replicas: u64,
    /// The database is a singleton, and so stops when its lease expires.
    has_lease: bool,
}

impl Site {
    pub(super) fn draw(random: &mut Random) -> Site {
        Site { web_replicas: random.between(1, 3), has_lease: random.chance(300) }
    }

    pub(crate) fn first_command(&self) -> Command {
        self.command(false)
    }

    fn command(&self, is_on_loopback: bool) -> Command {
        let name = DeploymentName::from(DEPLOYMENT);
        let mut request = apply(&name, u64::from(is_on_loopback), 0, self.web_replicas, None);
        let key = ServiceName::from(WEB);
        let web = request.spec.services.get_mut(&key).expect("it has this service");
        web.update.failure_action = FailureAction::Rollback;
        web.container.environment.insert("DATABASE_HOST".to_owned(), DATABASE.to_owned());
        // It passes wherever the program listens.
        web.container.healthcheck = Some(Healthcheck {
            test: HealthcheckTest::Shell("true".to_owned()),
            interval: Some(Millis::secs(2)),
            timeout: Some(Millis::secs(1)),
            retries: None,
            start_period: None,
            start_interval: None,
        });
        if is_on_loopback {
            web.container.environment.insert(LOOPBACK.to_owned(), "1".to_owned());
        }
        let mut database = with_volume(DATABASE, 1);
        database.singleton = self.has_lease;
        let image = request.images[&key].clone();
        request.images.insert(DATABASE.into(), image);
        request.spec.services.insert(DATABASE.into(), database);
        request.spec.volumes.insert(DATABASE.to_owned(), volume_spec(&name, DATABASE));
        with_route(request)
    }
}

pub(super) fn key_of(service: &str) -> ServiceKey {
    (DeploymentName::from(DEPLOYMENT), ServiceName::from(service))
}

/// Applies the faulty version, unless the last attempt with it is still going on.
pub(super) fn apply_loopback_update(world: &mut World) {
    let Some(scenario) = &world.networks else { return };
    if !has_loopback_update(world) {
        let command = scenario.site.command(true);
        start_request(world, Owner::Operator, RequestKind::Command(command), None);
    }
}

/// Returns true from the request for the faulty version until its rollback.
pub(super) fn has_loopback_update(world: &World) -> bool {
    let current = world.ledger.newest.current(&DeploymentName::from(DEPLOYMENT));
    world.requests.open().any(|request| request.owner == Owner::Operator)
        || current.is_some_and(|record| asks_for_loopback(&record.spec, &ServiceName::from(WEB)))
}

pub(super) fn is_rolled_out(world: &World) -> bool {
    let state = &world.ledger.newest;
    let name = DeploymentName::from(DEPLOYMENT);
    state
        .current(&name)
        .is_some_and(|record| jaco_reports::is_converged(state, &name, record.number))
}

pub(super) fn web_programs(world: &World, hosts: &BTreeSet<HostId>) -> BTreeSet<Program> {
    let mut programs = BTreeSet::new();
    for host in hosts {
        for (facts, origin) in world.host(*host).engine.origins() {
            if facts.running && origin.service.as_str() == WEB {
                programs.insert(program(*host, facts));
            }
        }
    }
    programs
}

/// Connects to ports of a container from its host. In other scenarios, all of them accept.
pub(crate) fn try_ports(
    world: &World,
    host: HostId,
    container: &str,
    ports: BTreeSet<u16>,
) -> PortTrial {
    let bound = listen_address(world, host, container);
    if bound == Some(Ipv4Addr::UNSPECIFIED) || world.plan.bug == Some(Bug::UntriedPorts) {
        return PortTrial { accepted: ports, listeners: None };
    }
    let listeners = ports.iter().filter_map(|port| Some(SocketAddr::from((bound?, *port))));
    PortTrial { accepted: BTreeSet::new(), listeners: Some(listeners.collect()) }
}

/// Returns the address on which a container's program listens, if it does.
pub(super) fn listen_address(world: &World, host: HostId, container: &str) -> Option<Ipv4Addr> {
    let Some(scenario) = &world.networks else { return Some(Ipv4Addr::UNSPECIFIED) };
    let mut origins = world.host(host).engine.origins();
    let (facts, origin) = origins.find(|(facts, _)| facts.id == container)?;
    if !facts.running || scenario.script.closes_port_of(&program(host, facts)) {
        return None;
    }
    let is_on_loopback = asks_for_loopback(&origin.spec, &origin.service);
    Some(if is_on_loopback { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED })
}

fn asks_for_loopback(spec: &DeploymentSpec, service: &ServiceName) -> bool {
    let service = spec.services.get(service);
    service.is_some_and(|service| service.container.environment.contains_key(LOOPBACK))
}

fn program(host: HostId, facts: &ContainerFacts) -> Program {
    (host, facts.id.clone(), facts.started_at_ms)
}
