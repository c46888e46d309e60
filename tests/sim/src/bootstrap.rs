//! Builds a cluster's initial members, state and snapshot.

use crate::backups::{self, Backups};
use crate::client::routes;
use crate::clock::{Clock, START};
use crate::disk::Disk;
use crate::entry::EntryScenario;
use crate::event::HostId;
use crate::host::{Host, Membership};
use crate::moves::Moves;
use crate::plan::Plan;
use crate::random::Random;
use crate::requests;
use crate::schedules::Schedules;
use crate::sites::Sites;
use crate::stalls::Stalls;
use crate::standbys::Standbys;
use crate::sync::SyncScenario;
use crate::undos::Undos;
use crate::work::Workload;
use crate::world::World;
use jaco_model::command::{Command, Envelope, InitCluster, JoinNode};
use jaco_model::entity::{Ipam, Node};
use jaco_model::{Identity, RequestId, WallMs};
use jaco_raft_core::eraftpb::HardState;
use jaco_raft_core::{DurableLog, Members, Position, SnapshotMeta};
use jaco_state::State;
use jaco_wiring::encode_state;
use std::sync::Arc;

const YEAR: u64 = 365 * 24 * 3_600_000;

/// Creates all hosts as spares.
pub(crate) fn hosts(plan: &Plan, random: &mut Random) -> Vec<Host> {
    let drift = |random: &mut Random| {
        let off = random.between(0, 2 * plan.drift);
        i64::try_from(off).unwrap_or(0) - i64::try_from(plan.drift).unwrap_or(0)
    };
    let host = |at| {
        let base = random.between(10_000, 90_000_000);
        let clock = Clock::new(base, drift(random), 0);
        let mut host = Host::new(HostId(at), clock);
        host.engine.has_live_restore = random.chance(300);
        host
    };
    (0..plan.hosts).map(host).collect()
}

/// Creates the initial members. Fails only if the state machine rejects a bootstrap command.
pub(crate) fn bootstrap(world: &mut World) -> Result<(), String> {
    let founders = world.plan.founders;
    let mut nodes: Vec<Node> = (0..founders)
        .map(|at| {
            let name = world.hosts[at].name.clone();
            requests::new_node(world, name)
        })
        .collect();
    if let Some(scenario) = &world.networks {
        scenario.connect_vpn(&mut world.hosts);
        for (node, host) in nodes.iter_mut().zip(&world.hosts) {
            node.facts.address = host.addresses.peer();
            node.facts.api_address = host.addresses.api();
        }
    }
    let mut state = State::default();
    for command in bootstrap_commands(world, &nodes) {
        apply_directly(world, &mut state, command)?;
    }
    let mut state = at_level(&state, world.plan.level)?;
    // Jobs and backups need the level from the start.
    let jobs = world.schedules.as_ref().map(Schedules::deployments);
    let backups = world.backups.as_ref().map(Backups::commands);
    let moves = world.moves.as_ref().map(Moves::commands);
    let standbys = world.standbys.as_ref().map(Standbys::commands);
    let sites = world.sites.as_ref().map(Sites::commands);
    let sync = world.sync.as_ref().map(SyncScenario::commands);
    let work = world.work.as_ref().map(Workload::first_commands);
    let entry = world.entry.as_ref().map(EntryScenario::first_command);
    let setting = entry.or(world.backups.as_ref().map(Backups::cluster_schedule));
    let pair = jobs.or(backups).or(moves).or(standbys).or(sites).or(sync);
    for command in pair.into_iter().flatten().chain(work.into_iter().flatten()).chain(setting) {
        apply_directly(world, &mut state, command)?;
    }
    let site = world.networks.as_ref().map(|scenario| scenario.site.first_command());
    let blog = world.undos.as_ref().map(Undos::first_command);
    if let Some(command) = site.or(blog).or(world.stalls.as_ref().map(Stalls::first_command)) {
        apply_directly(world, &mut state, command)?;
    }
    let trust = world.rekeys.as_mut().map(|scenario| scenario.first_commands(&nodes));
    for command in trust.into_iter().flatten() {
        apply_directly(world, &mut state, command)?;
    }
    let ids = nodes.iter().map(|node| node.raft_id);
    let mut voters: Vec<u64> = ids.clone().take(crate::check::voter_count(founders)).collect();
    let mut learners: Vec<u64> = ids.skip(voters.len()).collect();
    voters.sort_unstable();
    learners.sort_unstable();
    let index = state.applied_index + 1;
    jaco_state::apply_members(&mut state, index, &voters);
    let members = Members { voters, learners };
    let at = Position { index, term: 1 };
    let file = encode_state(&state, at, &members).map_err(|error| error.to_string())?;
    let file = Arc::new(file);
    for (host, node) in world.hosts.iter_mut().zip(nodes) {
        let log = first_log(at, &members);
        host.disk = Some(Disk::with_snapshot(node.raft_id, log, file.clone()));
        host.node = Some(node.id);
        host.membership = Membership::Member;
    }
    world.ledger.bootstrap(&state, members);
    Ok(())
}

pub(crate) fn apply_directly(
    world: &mut World,
    state: &mut State,
    command: Command,
) -> Result<(), String> {
    let envelope = Envelope {
        request_id: RequestId(world.random.id()),
        at: WallMs(if world.plan.runs_ahead { START + YEAR } else { world.true_time() }),
        identity: Identity::from("bootstrap"),
        os_user: None,
        token: None,
        receipt: None,
        trace: None,
        command,
    };
    let applied = jaco_state::apply(state, state.applied_index + 1, &envelope);
    applied.result.map(drop).map_err(|fault| fault.to_string())
}

fn bootstrap_commands(world: &mut World, nodes: &[Node]) -> Vec<Command> {
    let mut commands = Vec::new();
    for node in nodes {
        if commands.is_empty() {
            commands.push(Command::InitCluster(Box::new(InitCluster {
                cluster_id: world.cluster.clone(),
                name: "sim".to_owned(),
                hash_key: "5a".repeat(32),
                history_limit: 10,
                node: Node { voter: true, ..node.clone() },
                trust: None,
                ipam: Some(Ipam::default()),
            })));
            continue;
        }
        let secret_hash = format!("{:064x}", world.random.id());
        let expires_at = WallMs(START + 2 * YEAR);
        let issued = Command::IssueJoinToken { secret_hash: secret_hash.clone(), expires_at };
        commands.push(issued);
        let key_digest = secret_hash.clone();
        let join = JoinNode { secret_hash, key_digest, node: node.clone() };
        commands.push(Command::JoinNode(Box::new(join)));
    }
    // The checks of these deployments do not hold with two lineages, when all clocks jump, or when
    // restores move data. The entry, the networks and the stalls need none.
    let moves_data = backups::switches_copies(world) || world.work.is_some();
    let needs_none = world.entry.is_some() || world.networks.is_some() || world.stalls.is_some();
    if world.rescue.is_some() || world.schedules.is_some() || moves_data || needs_none {
        return commands;
    }
    commands.extend([routes(), crate::client::stateful(), crate::client::batch()]);
    commands.extend(world.plan.has_hopeless.then(crate::hopeless::deployment));
    commands
}

/// The same state at another feature level.
fn at_level(state: &State, level: u32) -> Result<State, String> {
    let mut sections = state.to_sections();
    for section in sections.iter_mut().filter(|section| section.name == "cluster") {
        let text = String::from_utf8_lossy(&section.bytes);
        let text = text.replace("\"feature_level\":1,", &format!("\"feature_level\":{level},"));
        section.bytes = text.into_bytes();
    }
    State::from_sections(&sections).map_err(|error| error.to_string())
}

pub(crate) fn first_log(at: Position, members: &Members) -> DurableLog {
    DurableLog {
        hard_state: HardState { term: at.term, vote: 0, commit: at.index },
        snapshot: SnapshotMeta { at, members: members.clone() },
        members: (at.index, members.clone()),
        truncated: at,
        entries: Vec::new(),
    }
}
