//! Lineages: their reports, the transport between them, and the driver that follows a rescue.

use super::World;
use crate::check::Ledger;
use crate::disk::Disk;
use crate::event::HostId;
use crate::host::Membership;
use crate::phase::Phase;
use crate::queue::{Micros, SECOND};
use crate::requests::{Owner, RequestKind};
use jaco_membership_core::Input;
use jaco_membership_core::lineage::{is_superseded, rank};
use jaco_membership_core::messages::LineageReport;
use jaco_membership_core::rescue::check_follow;
use jaco_model::entity::Lineage;
use jaco_model::{ErrorCode, NodeId};
use jaco_raft_core::Members;
use jaco_state::State;
use jaco_wiring::Delivery;

/// The time between two attempts of a fenced node.
const FOLLOW_EVERY: Micros = 3 * SECOND;

/// The state of a host that has yielded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Following {
    /// The lineage of the last attempt.
    pub(crate) target: Option<Lineage>,
    next_attempt: Micros,
}

impl World {
    /// Adds the ledger of a new lineage. `self.ledger` is that of the highest.
    pub(crate) fn begin_lineage(&mut self, state: &State, members: Members) {
        let mut ledger = Ledger::default();
        ledger.bootstrap(state, members);
        if rank(state.last_recovery()) > rank(self.ledger.newest.last_recovery()) {
            std::mem::swap(&mut self.ledger, &mut ledger);
        }
        self.other_ledgers.insert(ledger.newest.lineage(), ledger);
    }

    pub(crate) fn ledger_of(&self, lineage: Lineage) -> &Ledger {
        self.other_ledgers.get(&lineage).unwrap_or(&self.ledger)
    }

    /// Runs a check of raft against the ledger of a host's lineage.
    pub(crate) fn with_ledger_of(&mut self, host: HostId, check: impl FnOnce(&mut World)) {
        let lineage = self.host(host).lineage;
        let Some(own) = self.other_ledgers.remove(&lineage) else { return check(self) };
        let highest = std::mem::replace(&mut self.ledger, own);
        check(self);
        self.other_ledgers.insert(lineage, std::mem::replace(&mut self.ledger, highest));
    }

    /// Moves a host into a lineage. Its old log still counts for the majorities of the old one.
    pub(crate) fn replace_log(&mut self, host: HostId, lineage: Lineage, disk: Disk) {
        if let Some(old) = self.host_mut(host).disk.replace(disk) {
            self.with_ledger_of(host, |world| {
                world.ledger.record_wiped_log(old.raft_id, old.durable)
            });
        }
        self.host_mut(host).lineage = lineage;
    }

    /// Returns false if the hello of `from` is refused, which tells `to` the epoch.
    pub(crate) fn shares_lineage(&mut self, from: HostId, to: HostId) -> bool {
        let (theirs, own) = (self.host(from).lineage, self.host(to).lineage);
        if theirs != own {
            self.deliver(to, Delivery::Membership(Input::EpochSeen(theirs.epoch)));
        }
        theirs == own
    }

    /// Asks a node's join API for its lineage.
    pub(crate) fn query_lineage(&mut self, caller: HostId, node: &NodeId) -> Option<LineageReport> {
        let server = self.host(self.host_of(node)?);
        if server.paused_until.is_some() {
            return None;
        }
        let process = server.running()?;
        let (server, report) =
            (server.id, process.member.view().lineage_report(self.host(caller).node.as_ref()?));
        (self.passes(caller, server) && self.passes(server, caller)).then_some(report)
    }

    /// Ends a daemon that has heard of a rescue. It stays fenced until it has followed.
    pub(crate) fn fence(&mut self, host: HostId) {
        if self.rescue.is_none() {
            return self.violate(format!("{host} yields, but nobody has rescued the cluster"));
        }
        self.turn_off(host);
        let following = Following { target: None, next_attempt: self.now + SECOND };
        let this = self.host_mut(host);
        (this.membership, this.following) = (Membership::Joining, Some(following));
    }

    pub(crate) fn follow_rescues(&mut self) {
        let is_due = |following: Following| following.next_attempt <= self.now;
        let due = self.hosts.iter().filter(|host| host.following.is_some_and(is_due));
        for host in due.map(|host| host.id).collect::<Vec<_>>() {
            self.cancel_requests_of(host);
            let target = self.try_to_follow(host);
            let next_attempt = self.now + FOLLOW_EVERY;
            self.host_mut(host).following = Some(Following { target, next_attempt });
        }
    }

    /// Does what `node rejoin` does. The operator runs `recover --discard` once the faults are over.
    fn try_to_follow(&mut self, host: HostId) -> Option<Lineage> {
        let log = self.replay(host).map_err(|what| self.violate(what)).ok()?;
        let this = self.host(host);
        let (own, node, raft_id) = (this.lineage, this.node.clone()?, this.disk.as_ref()?.raft_id);
        let peers = self.hosts.iter().filter_map(|peer| peer.node.clone()).collect::<Vec<_>>();
        let reports = peers.iter().filter_map(|peer| self.query_lineage(host, peer));
        let successors = reports.filter(|report| is_superseded(own, &log.state, report));
        let report = successors.max_by_key(|report| rank(report.recoveries.last()))?;
        let discards = matches!(self.phase, Phase::Heal { .. });
        match check_follow(own, &report, &log.lacking_in(own, &report), false) {
            Ok(()) => {}
            Err(fault) if fault.code == ErrorCode::EpochConflict && discards => {
                let commands = fault.detail("commands").unwrap_or_default().lines();
                self.rescue.as_mut()?.listed.extend(commands.map(str::to_owned));
            }
            Err(_) => return None,
        }
        let absent = self.ledger_of(report.lineage()).newest.last_recovery()?.absent.get(&node);
        let rejoin = RequestKind::Rejoin { old_raft_id: absent.copied().unwrap_or(raft_id), node };
        self.start_request(Owner::Joiner(host), rejoin, None);
        Some(report.lineage())
    }
}
