//! Operator actions: joining, rejoining after a wiped disk, draining and removing nodes.

use crate::bug::Bug;
use crate::disk::Disk;
use crate::event::HostId;
use crate::host::{Host, Membership};
use crate::kernel_model;
use crate::requests::{Owner, Request, RequestKind};
use crate::world::World;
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

impl World {
    /// Issues one token for all these hosts. At most one of them may succeed in joining.
    pub(crate) fn begin_join(&mut self, hosts: Vec<HostId>) {
        for host in &hosts {
            self.host_mut(*host).membership = Membership::Joining;
        }
        let secret_hash = self.digest();
        self.admin.last += 1;
        let serial = self.admin.last;
        self.admin.tokens.insert(serial, (secret_hash.clone(), hosts));
        let time = self.ledger.newest.cluster_time().max(WallMs(self.true_time()));
        let expires_at = WallMs(time.0 + TOKEN_LIFE);
        let command = Command::IssueJoinToken { secret_hash, expires_at };
        self.start_request(Owner::Token(serial), RequestKind::Command(command), None);
    }

    pub(crate) fn token_ends(&mut self, serial: u64, answer: &Result<Reply, Fault>) {
        let Some((secret_hash, hosts)) = self.admin.tokens.remove(&serial) else { return };
        if let Err(fault) = answer {
            return self.violate(format!("a join token is refused: {fault}"));
        }
        for host in hosts {
            let (name, secret_hash) = (self.host(host).name.clone(), secret_hash.clone());
            let key_digest = self.digest();
            self.start_request(
                Owner::Joiner(host),
                RequestKind::Join { name, secret_hash, key_digest },
                None,
            );
        }
    }

    /// Handles the final response to a join or rejoin.
    pub(crate) fn join_ends(
        &mut self,
        host: HostId,
        request: &Request,
        answer: Result<Reply, Fault>,
    ) {
        match (answer, &request.kind) {
            (Ok(Reply::Joined { node, raft_id }), what) => {
                if let RequestKind::Join { secret_hash, .. } = what {
                    self.check_token(secret_hash, &node);
                }
                let following = self.host(host).following;
                let lineage = following
                    .and_then(|following| following.target)
                    .unwrap_or(self.host(host).lineage);
                let peers = self.peers_for(&node, lineage);
                if peers.is_empty() {
                    // No running daemon can list the members, so treat the response as lost.
                    return self.start_request(Owner::Joiner(host), request.kind.clone(), None);
                }
                self.replace_log(host, lineage, Disk::new(raft_id));
                let this = self.host_mut(host);
                this.known_peers = peers;
                this.node = Some(node);
                this.following = None;
                this.membership = Membership::Member;
                self.boot_after(host, 0);
            }
            // The node is being removed. Retry until that has finished.
            (Err(fault), RequestKind::Rejoin { .. }) if fault.code == ErrorCode::Conflict => {
                self.start_request(Owner::Joiner(host), request.kind.clone(), None);
            }
            (Err(_), _) => {
                let this = self.host_mut(host);
                this.membership = Membership::Spare;
                this.node = None;
                this.engine.clear();
            }
            (Ok(other), _) => self.violate(format!("a join ends with {other:?}")),
        }
    }

    /// Invariant 12: a token admits at most one member.
    fn check_token(&mut self, secret_hash: &str, node: &NodeId) {
        let made = self.admin.made.entry(secret_hash.to_owned()).or_default();
        made.insert(node.clone());
        if made.len() > 1 {
            let what = format!("invariant 12: one join token made {made:?}");
            self.violate(what);
        }
    }

    /// Returns the members from the newest published state that includes `joiner`.
    fn peers_for(&self, joiner: &NodeId, lineage: Lineage) -> Vec<PeerRecord> {
        let running =
            self.hosts.iter().filter(|host| host.lineage == lineage).filter_map(Host::running);
        let views = running
            .filter(|process| process.published.is_some())
            .map(|process| process.member.view());
        let knows = views.filter(|view| view.state.nodes.contains_key(joiner));
        let newest = knows.max_by_key(|view| view.state.applied_index);
        newest.map(|view| view.member_list("").peers).unwrap_or_default()
    }

    /// Wipes a data directory and starts a rejoin under a new raft ID.
    pub(crate) fn wipe(&mut self, host: HostId) {
        let Some(old) = self.lose_disk(host) else { return };
        let Some(node) = self.host(host).node.clone() else { return };
        if self.reuses_raft_ids() {
            self.host_mut(host).disk = Some(Disk::new(old.raft_id));
            return self.boot_later(host);
        }
        self.ledger.record_wiped_log(old.raft_id, old.durable);
        self.host_mut(host).membership = Membership::Joining;
        let what = RequestKind::Rejoin { node, old_raft_id: old.raft_id };
        self.start_request(Owner::Joiner(host), what, None);
    }

    fn lose_disk(&mut self, host: HostId) -> Option<Disk> {
        self.kill(host);
        // The WireGuard key was on the disk.
        kernel_model::delete_device(&mut self.host_mut(host).kernel.tunnel);
        self.host_mut(host).disk.take()
    }

    fn reuses_raft_ids(&self) -> bool {
        self.plan.bug == Some(Bug::RaftIdReused)
    }

    /// An operator removes a node.
    pub(crate) fn begin_removal(&mut self, host: HostId, leaving: Leaving) {
        if let Some(node) = self.host(host).node.clone() {
            self.note_removal(&node, leaving);
            let command = Command::RemoveNode { node, leaving };
            self.start_request(Owner::Operator, RequestKind::Command(command), None);
        }
    }

    /// Drains or uncordons a node.
    pub(crate) fn manage(&mut self, node: NodeId, action: NodeAction) {
        self.start_request(
            Owner::Operator,
            RequestKind::Command(Command::ManageNode { node, action }),
            None,
        );
    }

    /// Uncordons all drained nodes. Call only when no drain request is in flight.
    pub(crate) fn end_drains(&mut self) {
        let drained = self.ledger.newest.nodes.values();
        let drained = drained.filter(|node| node.drain.is_some() && node.leaving.is_none());
        for node in drained.map(|node| node.id.clone()).collect::<Vec<_>>() {
            self.manage(node, NodeAction::Uncordon);
        }
    }

    /// Returns a random stand-in for a hex SHA-256.
    fn digest(&mut self) -> String {
        format!("{:032x}{:032x}", self.random.id(), self.random.id())
    }
}
