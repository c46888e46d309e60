//! The scenario of a host that is lost while the other daemons keep stalling, and invariant 370.
//!
//! A site has as many replicas as there are hosts. Once it runs, the stalls begin, and soon one host
//! loses its power. The run ends when that host is down and its replicas run elsewhere. It has no
//! phase of healing, which keeps it short enough for thousands of seeds.

use crate::client::apply;
use crate::event::HostId;
use crate::phase::Phase;
use crate::plan::{NetworkConditions, Plan};
use crate::queue::{MILLI, Micros, SECOND};
use crate::random::Random;
use crate::world::World;
use jaco_model::command::Command;
use jaco_model::entity::{Desired, NodeStatus};
use jaco_model::{DeploymentName, InstanceId, NodeId, Revision};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The seeds that run the scenario. Six in a row lose a leader and a follower with each kind of stall.
pub const STALL_SEEDS: Range<u64> = 15_000_000_000..16_000_000_000;

const DEPLOYMENT: &str = "site";

/// The bound of `docs/reference/guarantees.md`, from the loss to the declaration.
const DOWN_WITHIN: Micros = 15 * SECOND;

/// The time from the loss until the replica runs elsewhere. The models of engines and kernels add to it.
const REPLACED_WITHIN: Micros = 30 * SECOND;

/// The time from the start of the run until the site runs.
const SETUP_MAX: Micros = 60 * SECOND;

/// The daemons that stall.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stalling {
    /// Whichever daemon leads at the time.
    Leader,
    Followers,
    All,
}

/// The state of the scenario.
#[derive(Debug)]
pub(crate) struct Stalls {
    stalling: Stalling,
    loses_leader: bool,
    n_hosts: usize,
    longest_stall: Micros,
    /// The earliest time of each host's next stall.
    next_stalls: BTreeMap<HostId, Micros>,
    /// The instances of the site, once it runs.
    first_instances: BTreeSet<InstanceId>,
    /// Set once the site runs.
    loss_due: Option<Micros>,
    /// The lost node, and the time of the loss.
    lost: Option<(NodeId, Micros)>,
    /// The time from the loss until the node was declared down.
    pub(crate) down_after: Option<Micros>,
}

impl Stalls {
    pub(crate) fn new(seed: u64, random: &mut Random) -> Stalls {
        let position = usize::try_from(seed % 6).unwrap_or(0);
        Stalls {
            stalling: [Stalling::Leader, Stalling::Followers, Stalling::All][position % 3],
            loses_leader: position >= 3,
            n_hosts: [3, 4, 5, 10][random.weighted(&[30, 10, 9, 1])],
            longest_stall: [400 * MILLI, 700 * MILLI, SECOND][random.weighted(&[1, 1, 2])],
            next_stalls: BTreeMap::new(),
            first_instances: BTreeSet::new(),
            loss_due: None,
            lost: None,
            down_after: None,
        }
    }

    pub(crate) fn first_command(&self) -> Command {
        let name = DeploymentName::from(DEPLOYMENT);
        Command::Apply(Box::new(apply(&name, 0, 0, self.n_hosts as u64, None)))
    }

    fn is_lost(&self, node: &NodeId) -> bool {
        self.lost.as_ref().is_some_and(|(lost, _)| lost == node)
    }

    /// No other node is declared down, and only the lost host's replicas are replaced.
    fn check_nothing_else_moves(&self, state: &State) -> Result<(), String> {
        let mut others = state.nodes.values().filter(|node| !self.is_lost(&node.id));
        if let Some(node) = others.find(|node| node.liveness_epoch > 0) {
            return Err(format!("{} only stalls, but was declared down", node.name));
        }
        for first in &self.first_instances {
            let instance = state.instances.get(first);
            if instance.is_some_and(|instance| self.is_lost(&instance.node)) {
                continue;
            }
            let mut all = state.instances.keys();
            let has_successor = all.any(|id| id.replica == first.replica && id != first);
            if has_successor || instance.is_none_or(|instance| instance.desired != Desired::Run) {
                return Err(format!("{first} is replaced, although its host runs"));
            }
        }
        Ok(())
    }

    /// Returns true once the lost host is down, and all replicas run on the remaining hosts.
    fn watch_failover(&mut self, now: Micros, state: &State) -> Result<bool, String> {
        let Some((lost, lost_at)) = &self.lost else { return Ok(false) };
        let elapsed = now - lost_at;
        if state.nodes.get(lost).is_some_and(|node| node.status == NodeStatus::Down) {
            self.down_after.get_or_insert(elapsed);
        }
        if self.down_after.unwrap_or(elapsed) > DOWN_WITHIN {
            return Err(format!("the lost host is not down after {} s", DOWN_WITHIN / SECOND));
        }
        let elsewhere = state.instances.values().filter(|instance| instance.node != *lost);
        let n_ready = elsewhere.filter(|instance| instance.status.state.is_ready()).count();
        if n_ready < self.n_hosts && elapsed > REPLACED_WITHIN {
            return Err(format!("{n_ready} of {} replicas run", self.n_hosts));
        }
        Ok(self.down_after.is_some() && n_ready >= self.n_hosts)
    }
}

impl Plan {
    /// Leaves out all other faults, and the clients. The scenario itself ends the run.
    pub(crate) fn with_stalls(self, scenario: Option<&Stalls>) -> Plan {
        let Some(scenario) = scenario else { return self };
        Plan {
            chaos: 10 * SETUP_MAX,
            first_fault: 20 * SETUP_MAX,
            network: NetworkConditions::healthy(),
            clients: 0,
            engine_faults: 0,
            ..self.with_plain_cluster(scenario.n_hosts)
        }
    }
}

/// Stalls the daemons, cuts the power of a host, and checks the invariant.
pub(crate) fn advance_stalls(world: &mut World) {
    let Some(mut scenario) = world.stalls.take() else { return };
    let result = advance(world, &mut scenario);
    world.require(result.map_err(|what| format!("invariant 370: {what}")));
    world.stalls = Some(scenario);
}

fn advance(world: &mut World, scenario: &mut Stalls) -> Result<(), String> {
    let state = world.ledger.newest.clone();
    let Some(loss_due) = scenario.loss_due else { return await_site(world, scenario, &state) };
    stall_daemons(world, scenario);
    if scenario.lost.is_none() && world.now >= loss_due {
        lose_host(world, scenario);
    }
    scenario.check_nothing_else_moves(&state)?;
    if scenario.watch_failover(world.now, &state)? {
        world.phase = Phase::Over;
    }
    Ok(())
}

fn await_site(world: &mut World, scenario: &mut Stalls, state: &State) -> Result<(), String> {
    if jaco_reports::is_converged(state, &DeploymentName::from(DEPLOYMENT), Revision(1)) {
        scenario.first_instances = state.instances.keys().cloned().collect();
        scenario.loss_due = Some(world.now + world.random.between(0, 3 * SECOND));
    } else if world.now > SETUP_MAX {
        return Err("the site does not start".to_owned());
    }
    Ok(())
}

/// Begins the stalls that are due. After each, a daemon runs for at least as long.
fn stall_daemons(world: &mut World, scenario: &mut Stalls) {
    let leader = world.leader();
    for host in world.host_ids() {
        let stalls = match scenario.stalling {
            Stalling::Leader => leader == Some(host),
            Stalling::Followers => leader != Some(host),
            Stalling::All => true,
        };
        let next = scenario.next_stalls.entry(host).or_default();
        if stalls && world.now >= *next {
            let stall = world.random.between(300 * MILLI, scenario.longest_stall);
            *next = world.now + stall + world.random.between(stall, 2 * stall);
            world.pause(host, stall);
        }
    }
}

fn lose_host(world: &mut World, scenario: &mut Stalls) {
    let Some(leader) = world.leader() else { return };
    let mut hosts = world.host_ids();
    hosts.retain(|host| (*host == leader) == scenario.loses_leader);
    let Some(host) = world.random.pick(&hosts) else { return };
    scenario.lost = world.host(host).node.clone().map(|node| (node, world.now));
    world.trace.note(world.now, &[17, host.number()], || format!("--- {host} is lost"));
    world.power_off(host);
}
