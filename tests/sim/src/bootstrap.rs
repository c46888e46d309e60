//! Builds a cluster's initial members, state and snapshot, in the newest or the oldest format.

use crate::backups::Backups;
use crate::client::routes;
use crate::clock::{Clock, START};
use crate::disk::Disk;
use crate::entry::EntryScenario;
use crate::event::HostId;
use crate::host::{Host, Membership};
use crate::moves::Moves;
use crate::plan::Plan;
use crate::random::Random;
use crate::schedules::Schedules;
use crate::standbys::Standbys;
use crate::work::Workload;
use crate::world::World;
use jaco_model::command::{Command, Envelope, InitCluster, JoinNode};
use jaco_model::entity::{Ipam, Node};
use jaco_model::{Identity, RequestId, WallMs};
use jaco_raft_core::eraftpb::HardState;
use jaco_raft_core::{DurableLog, Members, Position, SnapshotMeta};
use jaco_state::State;
use jaco_wire::{Section, SnapshotHeader, encode_snapshot};
use jaco_wiring::encode_state;
use std::sync::Arc;

const YEAR: u64 = 365 * 24 * 3_600_000;

/// Sections that the oldest format did not have.
const NEW_SECTIONS: [&str; 10] = [
    "tombstones",
    "join_tokens",
    "scopes",
    "blocks",
    "quarantine",
    "acme_accounts",
    "acme_orders",
    "challenge_tokens",
    "certificates",
    "acme_standings",
];

/// Creates all hosts as spares.
pub(crate) fn hosts(plan: &Plan, random: &mut Random) -> Vec<Host> {
    let drift = |random: &mut Random| {
        let off = random.between(0, 2 * plan.drift);
        i64::try_from(off).unwrap_or(0) - i64::try_from(plan.drift).unwrap_or(0)
    };
    let host = |at| {
        let base = random.between(10_000, 90_000_000);
        let clock = Clock::new(base, drift(random), 0);
        let mut host = Host { is_old: at < plan.old_hosts, ..Host::new(HostId(at), clock) };
        host.engine.has_live_restore = random.chance(300);
        host
    };
    (0..plan.hosts).map(host).collect()
}

impl World {
    /// Creates the initial members. Fails only if the state machine rejects a bootstrap command.
    pub(crate) fn bootstrap(&mut self) -> Result<(), String> {
        let founders = self.plan.founders;
        let nodes: Vec<Node> = (0..founders)
            .map(|at| {
                let name = self.hosts[at].name.clone();
                self.new_node(name)
            })
            .collect();
        let mut state = State::default();
        for command in self.bootstrap_commands(&nodes) {
            self.apply_directly(&mut state, command)?;
        }
        let mut state = at_level(&state, self.plan.level)?;
        // Jobs and backups need the level from the start.
        let jobs = self.schedules.as_ref().map(Schedules::deployments);
        let backups = self.backups.as_ref().map(Backups::commands);
        let moves = self.moves.as_ref().map(Moves::commands);
        let standbys = self.standbys.as_ref().map(Standbys::commands);
        let work = self.work.as_ref().map(Workload::first_commands);
        let entry = self.entry.as_ref().map(EntryScenario::first_command);
        let setting = entry.or(self.backups.as_ref().map(Backups::cluster_schedule));
        let pair = jobs.or(backups).or(moves).or(standbys);
        for command in pair.into_iter().flatten().chain(work.into_iter().flatten()).chain(setting) {
            self.apply_directly(&mut state, command)?;
        }
        let trust = self.rekeys.as_mut().map(|scenario| scenario.first_commands(&nodes));
        for command in trust.into_iter().flatten() {
            self.apply_directly(&mut state, command)?;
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
        let file = self.first_file(&state, at, &members)?;
        for (host, node) in self.hosts.iter_mut().zip(nodes) {
            let log = first_log(at, &members);
            host.disk = Some(Disk::with_snapshot(node.raft_id, log, file.clone()));
            host.node = Some(node.id);
            host.membership = Membership::Member;
        }
        self.ledger.bootstrap(&state, members);
        Ok(())
    }

    fn apply_directly(&mut self, state: &mut State, command: Command) -> Result<(), String> {
        let envelope = Envelope {
            request_id: RequestId(self.random.id()),
            at: WallMs(if self.plan.runs_ahead { START + YEAR } else { self.true_time() }),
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

    fn bootstrap_commands(&mut self, nodes: &[Node]) -> Vec<Command> {
        let mut commands = Vec::new();
        for node in nodes {
            if commands.is_empty() {
                commands.push(Command::InitCluster(Box::new(InitCluster {
                    cluster_id: self.cluster.clone(),
                    name: "sim".to_owned(),
                    hash_key: "5a".repeat(32),
                    history_limit: 10,
                    node: Node { voter: true, ..node.clone() },
                    trust: None,
                    ipam: (!self.plan.is_old_format).then(Ipam::default),
                })));
                continue;
            }
            let secret_hash = format!("{:064x}", self.random.id());
            let expires_at = WallMs(START + 2 * YEAR);
            let issued = Command::IssueJoinToken { secret_hash: secret_hash.clone(), expires_at };
            commands.push(issued);
            let key_digest = secret_hash.clone();
            let join = JoinNode { secret_hash, key_digest, node: node.clone() };
            commands.push(Command::JoinNode(Box::new(join)));
        }
        // The checks of these deployments do not hold with two lineages, when all clocks jump, or when
        // restores move data. The entry needs none.
        let moves_data = self.switches_copies() || self.work.is_some();
        if self.rescue.is_some() || self.schedules.is_some() || moves_data || self.entry.is_some() {
            return commands;
        }
        // The oldest format has no routes.
        commands.extend((!self.plan.is_old_format).then(routes));
        commands.extend((self.plan.level > 1).then(crate::client::stateful));
        commands.extend((self.plan.level > 1).then(crate::client::batch));
        commands.extend(self.plan.has_hopeless.then(crate::hopeless::deployment));
        commands
    }

    fn first_file(
        &self,
        state: &State,
        at: Position,
        members: &Members,
    ) -> Result<Arc<Vec<u8>>, String> {
        let file = if self.plan.is_old_format {
            encode_oldest(state, at, members)
        } else {
            encode_state(state, at, members)
        };
        file.map(Arc::new).map_err(|error| error.to_string())
    }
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

/// A snapshot file as the first version wrote it.
fn encode_oldest(
    state: &State,
    at: Position,
    members: &Members,
) -> Result<Vec<u8>, jaco_wire::Error> {
    let header = SnapshotHeader {
        feature_level: 1,
        epoch: 1,
        index: at.index,
        term: at.term,
        voters: members.voters.clone(),
        learners: members.learners.clone(),
        state_hash: state.hash(),
        ..SnapshotHeader::default()
    };
    let old = state.to_sections().into_iter().filter(|s| !NEW_SECTIONS.contains(&s.name.as_str()));
    let mut sections: Vec<Section> =
        old.map(|s| Section { name: s.name, count: s.count, body: s.bytes }).collect();
    if let Some(first) = sections.first_mut() {
        first.body = format!("{{\"format\":1,\"applied_index\":{}}}\n", at.index).into_bytes();
    }
    encode_snapshot(&header, &sections)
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
