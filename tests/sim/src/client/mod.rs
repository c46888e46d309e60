//! Simulated clients. Each sends one request at a time to any node and records the result.

mod batch;
pub(crate) mod history;
pub(crate) mod linearizability;
pub(crate) mod spec;

use crate::event::Event;
use crate::phase::Phase;
use crate::queue::MILLI;
use crate::random::Random;
use crate::requests::{Owner, Request, RequestKind, start_request};
use crate::world::World;
use history::{History, Operation, Outcome};
use jaco_model::command::{Command, Reply, RestartTarget};
use jaco_model::{DeploymentName, ErrorCode, Fault, Revision, ServiceName};
use spec::with_route;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) use batch::{ONE_SHOT, batch, listens};
pub(crate) use spec::{apply, routes, service, stateful, touch, value_of};

/// Deployments checked for linearizability. Only clients change their revision.
const REGISTERS: [&str; 2] = ["alpha", "beta"];
/// A deployment that is repeatedly created, scaled, stopped, restarted and deleted.
const CHURN: &str = "churn";
/// The prefix of the deployments that are applied once each, in the scenario of a rescue.
const UNIQUE: &str = "unique-";

/// State and history of all clients.
#[derive(Debug)]
pub(crate) struct Clients {
    random: Random,
    last_value: u64,
    /// The revision that each client saw last, by deployment.
    seen: BTreeMap<(usize, DeploymentName), u64>,
    pub(crate) history: History,
}

impl Clients {
    pub(crate) fn new(random: Random) -> Clients {
        Clients { random, last_value: 0, seen: BTreeMap::new(), history: History::default() }
    }

    fn next_value(&mut self) -> u64 {
        self.last_value += 1;
        self.last_value
    }
}

/// Starts a client's next request.
pub(crate) fn client_acts(world: &mut World, client: usize) {
    if !matches!(world.phase, Phase::Setup | Phase::Chaos | Phase::Heal { clients: true, .. }) {
        return;
    }
    let random = &mut world.clients.random;
    let register = DeploymentName::from(random.pick(&REGISTERS).unwrap_or(CHURN));
    let kinds = if world.plan.has_readers && is_reader(client) { [1, 0, 0] } else { [40, 40, 20] };
    let what = match random.weighted(&kinds) {
        0 | 1 if world.rescue.is_some() => {
            let name = DeploymentName::new(format!("{UNIQUE}{}", world.clients.next_value()));
            RequestKind::Command(Command::Apply(Box::new(apply(&name, 0, 0, 0, None))))
        }
        0 => RequestKind::Read(register),
        1 => RequestKind::Command(write(world, client, register)),
        _ => RequestKind::Command(churn(world)),
    };
    start_request(world, Owner::Client(client), what, None);
}

fn write(world: &mut World, client: usize, name: DeploymentName) -> Command {
    let value = world.clients.next_value();
    let seen = world.clients.seen.get(&(client, name.clone())).copied();
    let random = &mut world.clients.random;
    let expected = random.chance(600).then_some(Revision(seen.unwrap_or(0)));
    // Most revisions change only the documents and replace no container.
    let image = if random.chance(150) { value } else { 0 };
    with_route(apply(&name, value, image, 2, expected))
}

fn churn(world: &mut World) -> Command {
    let value = world.clients.next_value();
    let random = &mut world.clients.random;
    let name = DeploymentName::from(CHURN);
    let replicas = random.between(0, 3);
    match random.weighted(&[4, 3, 1, 1, 1, 2]) {
        0 => with_route(apply(&name, value, value % 3, replicas, None)),
        1 => {
            let replicas = u32::try_from(replicas).unwrap_or(0);
            let services = [(ServiceName::from("web"), replicas)].into();
            Command::Scale { deployment: name, services }
        }
        2 => Command::Delete { deployment: name, volumes: random.chance(500), purge: false },
        3 => Command::Stop { deployment: name, services: BTreeSet::new() },
        4 => Command::Start { deployment: name, services: BTreeSet::new() },
        _ => Command::Restart {
            target: RestartTarget::Deployment { deployment: name },
            in_place: random.chance(500),
        },
    }
}

pub(crate) fn write_ends(
    world: &mut World,
    client: usize,
    request: &Request,
    answer: Result<Reply, Fault>,
) {
    think(world, client);
    let RequestKind::Command(Command::Apply(deployment)) = &request.kind else { return };
    let name = deployment.spec.name.clone();
    if answer.is_ok()
        && name.as_str().starts_with(UNIQUE)
        && let Some(rescue) = &mut world.rescue
    {
        rescue.acknowledged.insert(name.clone());
    }
    if !REGISTERS.contains(&name.as_str()) {
        return;
    }
    let value = value_of(&deployment.documents);
    let expected = deployment.expected_revision.map(|revision| revision.0);
    let outcome = match answer {
        Ok(Reply::Revised { revision, .. }) => {
            world.clients.seen.insert((client, name.clone()), revision.0);
            Outcome::Written { revision: revision.0 }
        }
        Err(fault) if fault.code == ErrorCode::RevisionConflict => Outcome::Conflict,
        other => {
            let what = format!("a write of {value} to {name} ends with {other:?}");
            return world.violate(what);
        }
    };
    let (begin, end) = (request.since, world.now);
    let operation = Operation { begin, end: Some(end), value, expected, outcome };
    world.clients.history.add(name, operation);
}

pub(crate) fn read_seen(
    world: &mut World,
    client: usize,
    request: &Request,
    seen: Option<(u64, u64)>,
) {
    think(world, client);
    let RequestKind::Read(name) = &request.kind else { return };
    if let Some((revision, _)) = seen {
        world.clients.seen.insert((client, name.clone()), revision);
    }
    let (begin, end) = (request.since, Some(world.now));
    let outcome = Outcome::Seen(seen);
    let operation = Operation { begin, end, value: 0, expected: None, outcome };
    world.clients.history.add(name.clone(), operation);
}

/// Checks the history so far, treating writes in flight as having an unknown outcome.
pub(crate) fn check_history(world: &World) -> Result<(), String> {
    let open = world.requests.open().filter_map(|request| {
        let RequestKind::Command(Command::Apply(deployment)) = &request.kind else {
            return None;
        };
        let name = deployment.spec.name.clone();
        let expected = deployment.expected_revision.map(|revision| revision.0);
        let (value, outcome) = (value_of(&deployment.documents), Outcome::Unknown);
        let operation = Operation { begin: request.since, end: None, value, expected, outcome };
        REGISTERS.contains(&name.as_str()).then_some((name, operation))
    });
    world.clients.history.check_with(open)
}

fn think(world: &mut World, client: usize) {
    let (low, high) = if world.plan.has_readers && is_reader(client) {
        (MILLI, 60 * MILLI)
    } else {
        world.plan.think
    };
    let pause = world.clients.random.between(low, high).max(MILLI / 2);
    world.after(pause, Event::Client(client));
}

/// Returns true if the client only reads in plans with `has_readers`.
fn is_reader(client: usize) -> bool {
    client % 2 == 1
}
