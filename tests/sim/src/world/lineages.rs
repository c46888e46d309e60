//! Lineages: their reports, the transport between them, and the driver that rejoins after a rescue.

use super::World;
use crate::check::Ledger;
use crate::disk::Disk;
use crate::event::HostId;
use crate::host::Membership;
use crate::phase::Phase;
use crate::queue::{Micros, SECOND};
use crate::requests::{Owner, RequestKind, start_request};
use crate::rescue;
use jaco_membership_core::Input;
use jaco_membership_core::lineage::{is_superseded, rank};
use jaco_membership_core::messages::LineageReport;
use jaco_membership_core::rescue::check_lineage_change;
use jaco_model::entity::Lineage;
use jaco_model::{ErrorCode, NodeId};
use jaco_raft_core::Members;
use jaco_state::State;
use jaco_wiring::Delivery;

/// The time between two attempts of a fenced node.
const REJOIN_EVERY: Micros = 3 * SECOND;

/// The state of a host that has yielded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rejoining {
    /// The lineage of the last attempt.
    pub(crate) target: Option<Lineage>,
    next_attempt: Micros,
}

/// Adds the ledger of a new lineage. `self.ledger` is that of the highest.
pub(crate) fn begin_lineage(world: &mut World, state: &State, members: Members) {
    let mut ledger = Ledger::default();
    ledger.bootstrap(state, members);
    if rank(state.last_recovery()) > rank(world.ledger.newest.last_recovery()) {
        std::mem::swap(&mut world.ledger, &mut ledger);
    }
    world.other_ledgers.insert(ledger.newest.lineage(), ledger);
}

pub(crate) fn ledger_of(world: &World, lineage: Lineage) -> &Ledger {
    world.other_ledgers.get(&lineage).unwrap_or(&world.ledger)
}

/// Runs a check of raft against the ledger of a host's lineage.
pub(crate) fn with_ledger_of(world: &mut World, host: HostId, check: impl FnOnce(&mut World)) {
    let lineage = world.host(host).lineage;
    let Some(own) = world.other_ledgers.remove(&lineage) else { return check(world) };
    let highest = std::mem::replace(&mut world.ledger, own);
    check(world);
    world.other_ledgers.insert(lineage, std::mem::replace(&mut world.ledger, highest));
}

/// Moves a host into a lineage. Its old log still counts for the majorities of the old one.
pub(crate) fn replace_log(world: &mut World, host: HostId, lineage: Lineage, disk: Disk) {
    if let Some(old) = world.host_mut(host).disk.replace(disk) {
        with_ledger_of(world, host, |world| {
            world.ledger.record_wiped_log(old.raft_id, old.durable)
        });
    }
    world.host_mut(host).lineage = lineage;
}

/// Returns false if the hello of `from` is refused, which tells `to` the epoch.
pub(crate) fn shares_lineage(world: &mut World, from: HostId, to: HostId) -> bool {
    let (theirs, own) = (world.host(from).lineage, world.host(to).lineage);
    if theirs != own {
        world.deliver(to, Delivery::Membership(Input::EpochSeen(theirs.epoch)));
    }
    theirs == own
}

/// Asks a node's join API for its lineage.
pub(crate) fn query_lineage(
    world: &mut World,
    caller: HostId,
    node: &NodeId,
) -> Option<LineageReport> {
    let server = world.host(world.host_of(node)?);
    if server.paused_until.is_some() {
        return None;
    }
    let process = server.running()?;
    let (server, report) =
        (server.id, process.member.view().lineage_report(world.host(caller).node.as_ref()?));
    (world.passes(caller, server) && world.passes_back(server, caller)).then_some(report)
}

/// Ends a daemon that has heard of a rescue. It stays fenced until it has rejoined.
pub(crate) fn fence(world: &mut World, host: HostId) {
    if world.rescue.is_none() {
        return world.violate(format!("{host} yields, but nobody has rescued the cluster"));
    }
    rescue::turn_off(world, host);
    let rejoining = Rejoining { target: None, next_attempt: world.now + SECOND };
    let this = world.host_mut(host);
    (this.membership, this.rejoining) = (Membership::Joining, Some(rejoining));
}

pub(crate) fn rejoin_after_rescues(world: &mut World) {
    let is_due = |rejoining: Rejoining| rejoining.next_attempt <= world.now;
    let due = world.hosts.iter().filter(|host| host.rejoining.is_some_and(is_due));
    for host in due.map(|host| host.id).collect::<Vec<_>>() {
        world.requests.cancel_of(host);
        let target = try_to_rejoin(world, host);
        let next_attempt = world.now + REJOIN_EVERY;
        world.host_mut(host).rejoining = Some(Rejoining { target, next_attempt });
    }
}

/// Does what `node rejoin` does. The operator runs `recover --discard` once the faults are over.
fn try_to_rejoin(world: &mut World, host: HostId) -> Option<Lineage> {
    let log = rescue::replay(world, host).map_err(|what| world.violate(what)).ok()?;
    let this = world.host(host);
    let (own, node, raft_id) = (this.lineage, this.node.clone()?, this.disk.as_ref()?.raft_id);
    let peers = world.hosts.iter().filter_map(|peer| peer.node.clone()).collect::<Vec<_>>();
    let reports = peers.iter().filter_map(|peer| query_lineage(world, host, peer));
    let successors = reports.filter(|report| is_superseded(own, &log.state, report));
    let report = successors.max_by_key(|report| rank(report.recoveries.last()))?;
    let discards = matches!(world.phase, Phase::Heal { .. });
    match check_lineage_change(own, &report, &log.lacking_in(own, &report), false) {
        Ok(()) => {}
        Err(fault) if fault.code == ErrorCode::EpochConflict && discards => {
            let commands = fault.detail("commands").unwrap_or_default().lines();
            world.rescue.as_mut()?.listed.extend(commands.map(str::to_owned));
        }
        Err(_) => return None,
    }
    let absent = ledger_of(world, report.lineage()).newest.last_recovery()?.absent.get(&node);
    let rejoin = RequestKind::Rejoin { old_raft_id: absent.copied().unwrap_or(raft_id), node };
    start_request(world, Owner::Joiner(host), rejoin, None);
    Some(report.lineage())
}
