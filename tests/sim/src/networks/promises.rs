//! Invariants 320 and 321: a lasting outage is a listed problem, and ends by itself after its cause.
//!
//! The chaos phase lasts until the site has recovered, because the next phase sends commands.

use super::visitors::{VisitError, visit};
use super::{Networks, planned_work, site, underlay};
use crate::event::HostId;
use crate::host::Host;
use crate::phase::Phase;
use crate::queue::{Micros, SECOND};
use crate::world::World;
use jaco_model::WallMs;
use jaco_model::view::{Problem, ProblemKind};
use std::net::IpAddr;

/// The time from the first failed visit to its problem.
const LISTED_WITHIN: Micros = 120 * SECOND;

/// The time after a fault has begun or ended in which one problem may end before the next is listed.
const RELISTED_WITHIN: Micros = 60 * SECOND;

/// The time from the last fault to the recovery, and from the first boot to a site that serves.
const SERVED_WITHIN: Micros = 120 * SECOND;

/// The problems that explain an outage. A failed rollout stays listed, and would excuse any.
const EXPLANATIONS: [ProblemKind; 5] = [
    ProblemKind::NodeLost,
    ProblemKind::NodeUnfit,
    ProblemKind::PathBroken,
    ProblemKind::RouteFailing,
    ProblemKind::ServiceDown,
];

/// An unbroken series of failed visits at one host.
#[derive(Debug)]
pub(super) struct Outage {
    since: Micros,
    last_error: VisitError,
    was_listed: bool,
}

/// Sends a visitor to each host, and checks both invariants.
pub(super) fn watch_site(world: &mut World) {
    // A visit cannot wait for the end of a request hold.
    if world.networks.as_ref().is_some_and(|scenario| !scenario.work.is_under_way()) {
        for host in world.host_ids() {
            let result = visit(world, host);
            record_visit(world, host, result);
        }
    }
    let listed = check_listed(world);
    world.require(listed.map_err(|what| format!("invariant 320: {what}")));
    if world.phase == Phase::Chaos {
        await_recovery(world);
    }
}

fn record_visit(world: &mut World, host: HostId, result: Result<(), VisitError>) {
    let now = world.now;
    let Some(scenario) = &mut world.networks else { return };
    let before = scenario.outages.remove(&host);
    if before.as_ref().map(|outage| outage.last_error) != result.err() {
        world.trace.note(now, &[63, host.number()], || format!("{host} visitor: {result:?}"));
    }
    if let Err(last_error) = result {
        let outage = before.unwrap_or(Outage { since: now, last_error, was_listed: false });
        scenario.outages.insert(host, Outage { last_error, ..outage });
    }
}

fn check_listed(world: &mut World) -> Result<(), String> {
    if world.networks.as_ref().is_none_or(|scenario| scenario.outages.is_empty()) {
        return Ok(());
    }
    // The state cannot list the lack of a leader.
    let is_listed = (world.leader().is_none() && world.alerts.has_open_no_leader())
        || !explanations(world).is_empty();
    let Some(scenario) = &mut world.networks else { return Ok(()) };
    let has_changed = world.now < scenario.script.changed_at + RELISTED_WITHIN;
    for (host, outage) in &mut scenario.outages {
        outage.was_listed |= is_listed;
        let time = world.now - outage.since;
        if time < LISTED_WITHIN || (outage.was_listed && has_changed) {
            continue;
        }
        scenario.tally.n_due += 1;
        if !is_listed {
            let seconds = time / SECOND;
            let error = outage.last_error;
            return Err(format!(
                "no problem after {seconds} s of failed visits at {host}: {error:?}"
            ));
        }
    }
    Ok(())
}

fn explanations(world: &World) -> Vec<Problem> {
    let problems = jaco_why::problems(&world.ledger.newest, WallMs(world.true_time()));
    problems.into_iter().filter(|problem| EXPLANATIONS.contains(&problem.kind)).collect()
}

/// Starts the planned work and then the faults, each once the site serves, and ends the phase once it
/// does so after the last fault.
fn await_recovery(world: &mut World) {
    let Some(scenario) = &world.networks else { return };
    let has_started = scenario.script.started_at.is_some();
    if has_started && !scenario.script.is_over() {
        return;
    }
    let is_late = world.now > scenario.script.changed_at + SERVED_WITHIN;
    match check_recovered(world, scenario) {
        Ok(()) if has_started => world.chaos_ends = world.now,
        Ok(()) => {
            if planned_work::begin_next(world) {
                return;
            }
            let Some(scenario) = &mut world.networks else { return };
            scenario.script.started_at = Some(world.now);
        }
        Err(what) if is_late => {
            let lead = if has_started { "invariant 321: after the last" } else { "before any" };
            world.violate(format!("{lead} fault, {what}"));
        }
        Err(_) => {}
    }
}

fn check_recovered(world: &World, scenario: &Networks) -> Result<(), String> {
    if let Some((host, outage)) = scenario.outages.first_key_value() {
        return Err(format!("visits at {host} fail: {:?}", outage.last_error));
    }
    world.hosts.iter().try_for_each(|host| check_member(world, host))?;
    if let Some((from, to)) = underlay::parted_pair(world) {
        let address = world.host(to).addresses.peer();
        return Err(format!("{from} cannot connect to {to}, which is at {address}"));
    }
    if site::has_loopback_update(world) {
        return Err("the update that listens on loopback is not rolled back".to_owned());
    }
    if site::is_rolled_out(world) { Ok(()) } else { Err("the site is not rolled out".to_owned()) }
}

/// Checks that a daemon has a leader, and is listed at its address on the LAN.
fn check_member(world: &World, host: &Host) -> Result<(), String> {
    let Host { id, addresses, .. } = host;
    let Some(process) = host.running().filter(|process| process.leader.is_some()) else {
        return Err(format!("{id} has no leader"));
    };
    let kept = &addresses.kept;
    if kept.ip != IpAddr::V4(addresses.lan) {
        return Err(format!("{id} stays at {}, although it has {}", kept.ip, addresses.lan));
    }
    let listed = world.ledger.newest.nodes.get(&process.me).map(|node| &node.facts.address);
    if listed != Some(&addresses.peer()) {
        return Err(format!("{id} is at {}, but listed at {listed:?}", kept.ip));
    }
    Ok(())
}

/// Checks that the site still serves, and that the problems of its outages have ended.
pub(crate) fn check_networks_settled(world: &World) -> Result<(), String> {
    let Some(scenario) = &world.networks else { return Ok(()) };
    check_recovered(world, scenario)?;
    // A listed path has its own check and its own time.
    match explanations(world).into_iter().find(|problem| problem.kind != ProblemKind::PathBroken) {
        Some(problem) => Err(format!("a problem stays: {}", problem.summary)),
        None => Ok(()),
    }
}
