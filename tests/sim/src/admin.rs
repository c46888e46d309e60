//! Operator actions: joining, rejoining after a wiped disk, draining and removing nodes.

use crate::backups::LocalDirectory;
use crate::bug::Bug;
use crate::disk::Disk;
use crate::event::HostId;
use crate::host::{Host, Membership};
use crate::requests::{Owner, Request, RequestKind, start_request};
use crate::world::{World, lineages};
use crate::{kernel_model, moves};
use jaco_membership_core::messages::PeerRecord;
use jaco_model::command::{Command, NodeAction, Reply};
use jaco_model::entity::{Leaving, Lineage};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use std::collections::{BTreeMap, BTreeSet};

/// Lifetime of a join token, in milliseconds.
const TOKEN_LIFE: u64 = 24 * 3_600_000;

/// Join tokens that are being issued or were used.
#[derive(Debug, Default)]
pub(crate) struct Admin {
    /// Pending tokens by serial number: the secret's hash and the hosts that will use it.
    tokens: BTreeMap<u64, (String, Vec<HostId>)>,
    last: u64,
    /// The nodes that joined with each secret.
    made: BTreeMap<String, BTreeSet<NodeId>>,
}

impl Admin {
    /// Withdraws a removed host from all pending tokens.
    pub(crate) fn forget(&mut self, host: HostId) {
        for (_, hosts) in self.tokens.values_mut() {
            hosts.retain(|other| *other != host);
        }
    }
}

/// Issues one token for all these hosts. At most one of them may succeed in joining.
pub(crate) fn begin_join(world: &mut World, hosts: Vec<HostId>) {
    for host in &hosts {
        world.host_mut(*host).membership = Membership::Joining;
    }
    let secret_hash = digest(world);
    world.admin.last += 1;
    let serial = world.admin.last;
    world.admin.tokens.insert(serial, (secret_hash.clone(), hosts));
    let time = world.ledger.newest.cluster_time().max(WallMs(world.true_time()));
    let expires_at = WallMs(time.0 + TOKEN_LIFE);
    let command = Command::IssueJoinToken { secret_hash, expires_at };
    start_request(world, Owner::Token(serial), RequestKind::Command(command), None);
}

pub(crate) fn token_ends(world: &mut World, serial: u64, answer: &Result<Reply, Fault>) {
    let Some((secret_hash, hosts)) = world.admin.tokens.remove(&serial) else { return };
    if let Err(fault) = answer {
        return world.violate(format!("a join token is refused: {fault}"));
    }
    for host in hosts {
        let (name, secret_hash) = (world.host(host).name.clone(), secret_hash.clone());
        let key_digest = digest(world);
        start_request(
            world,
            Owner::Joiner(host),
            RequestKind::Join { name, secret_hash, key_digest },
            None,
        );
    }
}

/// Handles the final response to a join or rejoin.
pub(crate) fn join_ends(
    world: &mut World,
    host: HostId,
    request: &Request,
    answer: Result<Reply, Fault>,
) {
    match (answer, &request.kind) {
        (Ok(Reply::Joined { node, raft_id }), what) => {
            if let RequestKind::Join { secret_hash, .. } = what {
                check_token(world, secret_hash, &node);
            }
            let rejoining = world.host(host).rejoining;
            let lineage = rejoining
                .and_then(|rejoining| rejoining.target)
                .unwrap_or(world.host(host).lineage);
            let peers = peers_for(world, &node, lineage);
            if peers.is_empty() {
                // No running daemon can list the members, so treat the response as lost.
                return start_request(world, Owner::Joiner(host), request.kind.clone(), None);
            }
            lineages::replace_log(world, host, lineage, Disk::new(raft_id));
            let this = world.host_mut(host);
            this.known_peers = peers;
            this.node = Some(node);
            this.rejoining = None;
            this.membership = Membership::Member;
            world.boot_after(host, 0);
        }
        // The node is being removed. Retry until that has finished.
        (Err(fault), RequestKind::Rejoin { .. }) if fault.code == ErrorCode::Conflict => {
            start_request(world, Owner::Joiner(host), request.kind.clone(), None);
        }
        (Err(_), _) => {
            let this = world.host_mut(host);
            this.membership = Membership::Spare;
            this.node = None;
            this.engine.clear();
            this.local_backups = LocalDirectory::default();
        }
        (Ok(other), _) => world.violate(format!("a join ends with {other:?}")),
    }
}

/// Invariant 12: a token admits at most one member.
fn check_token(world: &mut World, secret_hash: &str, node: &NodeId) {
    let made = world.admin.made.entry(secret_hash.to_owned()).or_default();
    made.insert(node.clone());
    if made.len() > 1 {
        let what = format!("invariant 12: one join token made {made:?}");
        world.violate(what);
    }
}

/// Returns the members from the newest published state that includes `joiner`.
fn peers_for(world: &World, joiner: &NodeId, lineage: Lineage) -> Vec<PeerRecord> {
    let running =
        world.hosts.iter().filter(|host| host.lineage == lineage).filter_map(Host::running);
    let views =
        running.filter(|process| process.published.is_some()).map(|process| process.member.view());
    let knows = views.filter(|view| view.state.nodes.contains_key(joiner));
    let newest = knows.max_by_key(|view| view.state.applied_index);
    newest.map(|view| view.member_list("").peers).unwrap_or_default()
}

/// Wipes a data directory and starts a rejoin under a new raft ID.
pub(crate) fn wipe(world: &mut World, host: HostId) {
    let Some(old) = lose_disk(world, host) else { return };
    let Some(node) = world.host(host).node.clone() else { return };
    if reuses_raft_ids(world) {
        world.host_mut(host).disk = Some(Disk::new(old.raft_id));
        return world.boot_later(host);
    }
    world.ledger.record_wiped_log(old.raft_id, old.durable);
    world.host_mut(host).membership = Membership::Joining;
    let what = RequestKind::Rejoin { node, old_raft_id: old.raft_id };
    start_request(world, Owner::Joiner(host), what, None);
}

fn lose_disk(world: &mut World, host: HostId) -> Option<Disk> {
    world.kill(host);
    // The WireGuard key was on the disk.
    kernel_model::delete_device(&mut world.host_mut(host).kernel.tunnel);
    world.host_mut(host).local_backups = LocalDirectory::default();
    world.host_mut(host).disk.take()
}

fn reuses_raft_ids(world: &World) -> bool {
    world.plan.bug == Some(Bug::RaftIdReused)
}

/// An operator removes a node.
pub(crate) fn begin_removal(world: &mut World, host: HostId, leaving: Leaving) {
    if let Some(node) = world.host(host).node.clone() {
        moves::note_removal(world, &node, leaving);
        let command = Command::RemoveNode { node, leaving };
        start_request(world, Owner::Operator, RequestKind::Command(command), None);
    }
}

/// Drains or uncordons a node.
pub(crate) fn manage(world: &mut World, node: NodeId, action: NodeAction) {
    start_request(
        world,
        Owner::Operator,
        RequestKind::Command(Command::ManageNode { node, action }),
        None,
    );
}

/// Uncordons all drained nodes. Call only when no drain request is in flight.
pub(crate) fn end_drains(world: &mut World) {
    let drained = world.ledger.newest.nodes.values();
    let drained = drained.filter(|node| node.drain.is_some() && node.leaving.is_none());
    for node in drained.map(|node| node.id.clone()).collect::<Vec<_>>() {
        manage(world, node, NodeAction::Uncordon);
    }
}

/// Returns a random stand-in for a hex SHA-256.
fn digest(world: &mut World) -> String {
    format!("{:032x}{:032x}", world.random.id(), world.random.id())
}
