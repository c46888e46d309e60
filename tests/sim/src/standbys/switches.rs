//! Invariants 253 and 255: the switches between copies, and the containers on those that were left.

use super::daemon::location_of;
use super::versions::{EMPTY, head};
use super::{Milestone, Site, bank, count, disk_of};
use crate::engine::Mode;
use crate::queue::{MILLI, Micros, SECOND};
use crate::world::World;
use jaco_model::entity::{
    DataOperation, DataPhase, DataWork, GroupKey, Lineage, NodeStatus, PromoteWork, PromotionCause,
};
use jaco_model::{Millis, WallMs};
use jaco_runtime_core::ContainerFacts;
use std::collections::{BTreeMap, BTreeSet};

/// The difference that drifting clocks can make.
const CLOCK_ALLOWANCE: Micros = SECOND;

/// The primaries, as the newest state has had them.
#[derive(Debug, Default)]
pub(super) struct Switches {
    /// The lineage and the index of the last state that was tracked.
    tracked: Option<(Lineage, u64)>,
    primaries: BTreeMap<GroupKey, Site>,
    /// The former primaries, each with the origin of the switch that has left it.
    left: BTreeMap<Site, PromotionCause>,
    /// The last time at which each group ran on a host without any fault.
    served_at: BTreeMap<GroupKey, Micros>,
    failed_promotions: BTreeSet<u64>,
}

impl Switches {
    pub(super) fn primary(&self, group: &GroupKey) -> Option<&Site> {
        self.primaries.get(group)
    }

    pub(super) fn is_primary(&self, site: &Site) -> bool {
        self.primaries.values().any(|primary| primary == site)
    }

    pub(super) fn has_left(&self, site: &Site) -> bool {
        self.left.contains_key(site)
    }
}

/// Tracks the switches that the newest state shows.
pub(crate) fn track_primaries(world: &mut World) {
    let state = world.ledger.newest.clone();
    let Some(switches) = switches_mut(world) else { return };
    let position = (state.lineage(), state.applied_index);
    match switches.tracked.replace(position) {
        Some(earlier) if earlier == position => return,
        // The user who rescues a cluster gives up the switches that it forgets.
        Some((lineage, _)) if lineage != position.0 => {
            switches.primaries.clear();
            switches.left.clear();
        }
        _ => {}
    }
    for group in state.groups_of(&bank::name()) {
        let Some(node) = &group.node else { continue };
        let Some(host) = world.host_of(node) else { continue };
        let Some(volume) = location_of(&state, &group, node) else { continue };
        let new = Site { host, volume };
        // The primary has diverged, or has yet to be created.
        if disk_of(world, &new).is_none() {
            continue;
        }
        let Some(switches) = switches_mut(world) else { return };
        let old = switches.primaries.insert(group.key.clone(), new.clone());
        let Some(old) = old.filter(|old| *old != new) else { continue };
        let has_switched = |operation: &&DataOperation| {
            operation.group == group.key
                && operation.node == *node
                && matches!(operation.phase, DataPhase::Switched | DataPhase::Succeeded)
        };
        let mut operations = state.data_operations.values().map(AsRef::as_ref);
        if let Some(operation) = operations.rfind(has_switched) {
            track_switch(world, operation, old, &new);
        } else if disk_of(world, &old).is_some_and(|disk| head(disk) != EMPTY) {
            world.violate(format!("invariant 254: {new} replaces {old} without a switch"));
        }
    }
    count_failed_promotions(world);
    check_left_copies(world);
}

fn switches_mut(world: &mut World) -> Option<&mut Switches> {
    Some(&mut world.standbys.as_mut()?.switches)
}

fn track_switch(world: &mut World, operation: &DataOperation, old: Site, new: &Site) {
    let milestone = milestone_of(operation);
    world.trace.note(world.now, &[26, operation.id], || {
        format!("{milestone:?} {} switches from {old} to {new}", operation.id)
    });
    count(world, milestone);
    let cause = operation.as_promotion().map_or(PromotionCause::User, |work| work.cause);
    let check = match &operation.work {
        DataWork::Move(_) => check_moved_writes(world, &old, new),
        DataWork::Promote(work) if cause == PromotionCause::Auto => {
            check_auto(world, &operation.group, work, &old)
        }
        _ => Ok(()),
    };
    world.require(check);
    if let Some(switches) = switches_mut(world) {
        switches.left.remove(new);
        switches.left.insert(old, cause);
    }
}

fn count_failed_promotions(world: &mut World) {
    let state = world.ledger.newest.clone();
    for operation in state.data_operations.values() {
        if operation.phase == DataPhase::Failed
            && operation.as_promotion().is_some()
            && let Some(switches) = switches_mut(world)
            && switches.failed_promotions.insert(operation.id)
        {
            world.trace.note(world.now, &[27, operation.id], || {
                format!("promotion {} has failed: {:?}", operation.id, operation.fault)
            });
            count(world, Milestone::FailedPromotion);
        }
    }
}

/// Invariant 250.
fn check_moved_writes(world: &World, old: &Site, new: &Site) -> Result<(), String> {
    let Some(scenario) = &world.standbys else { return Ok(()) };
    let Some(left) = disk_of(world, old).map(head) else { return Ok(()) };
    let moved = disk_of(world, new).map(head);
    if moved.is_some_and(|moved| scenario.writes.versions.includes(moved, left)) {
        return Ok(());
    }
    Err(format!("invariant 250: at the switch, {new} lacks write {left}"))
}

/// Invariant 255.
fn check_auto(
    world: &World,
    group: &GroupKey,
    work: &PromoteWork,
    old: &Site,
) -> Result<(), String> {
    let Some(scenario) = &world.standbys else { return Ok(()) };
    let served_at = scenario.switches.served_at.get(group).copied().unwrap_or_default();
    let waited = world.now - served_at;
    if waited + CLOCK_ALLOWANCE < scenario.bank.after.0 * MILLI {
        let waited = Millis(waited / MILLI);
        return Err(format!("invariant 255: `auto` switches {waited} after {old} has served"));
    }
    let last_service = WallMs(world.true_time() - waited / MILLI);
    let age = Millis(last_service.0.saturating_sub(work.data_as_of.0));
    if age.0 > bank::MAX_AGE.0 + CLOCK_ALLOWANCE / MILLI {
        return Err(format!("invariant 255: `auto` takes a standby that was {age} old"));
    }
    if is_shown_up(world, old) && containers_on(world, old).next().is_some() {
        return Err(format!("invariant 255: `auto` leaves {old}, which is up and runs"));
    }
    Ok(())
}

fn is_shown_up(world: &World, site: &Site) -> bool {
    let node = world.host(site.host).node.as_ref();
    let node = node.and_then(|node| world.ledger.newest.nodes.get(node));
    node.is_some_and(|node| node.status == NodeStatus::Ready)
}

/// Returns the containers that have a process and mount a copy.
pub(super) fn containers_on<'a>(
    world: &'a World,
    site: &Site,
) -> impl Iterator<Item = &'a ContainerFacts> {
    let containers = world.host(site.host).engine.containers();
    containers.filter(|facts| facts.running && facts.volumes.contains(&site.volume))
}

pub(super) fn note_service(world: &mut World) {
    let Some(scenario) = &world.standbys else { return };
    let serves = |site: &Site| {
        let host = world.host(site.host);
        host.process.is_some()
            && host.paused_until.is_none()
            && host.engine.mode == Mode::Up
            && world.cuts.iter().all(|(from, to)| *from != host.id && *to != host.id)
            && is_shown_up(world, site)
            && containers_on(world, site).next().is_some()
    };
    let serving = scenario.switches.primaries.iter().filter(|(_, site)| serves(site));
    let served = Vec::from_iter(serving.map(|(group, _)| (group.clone(), world.now)));
    if let Some(switches) = switches_mut(world) {
        switches.served_at.extend(served);
    }
}

/// Invariant 253, checked at each change of the state and each start of a container.
pub(crate) fn check_left_copies(world: &mut World) {
    let Some(scenario) = &world.standbys else { return };
    let is_in_routes = |site: &Site, facts: &ContainerFacts| {
        let instance = facts.instance.as_ref();
        let instance = instance.and_then(|id| world.ledger.newest.instances.get(id));
        let node = world.host(site.host).node.as_ref();
        instance.is_some_and(|instance| Some(&instance.node) == node)
    };
    let violation = scenario.switches.left.iter().find_map(|(site, cause)| {
        let mut running = containers_on(world, site);
        let facts =
            running.find(|facts| *cause == PromotionCause::Auto || is_in_routes(site, facts))?;
        Some(format!("invariant 253: {} runs on {site}, which {cause:?} has left", facts.id))
    });
    world.require(violation.map_or(Ok(()), Err));
}

pub(crate) fn milestone_of(operation: &DataOperation) -> Milestone {
    match &operation.work {
        DataWork::Promote(work) if work.cause == PromotionCause::Auto => Milestone::AutoPromotion,
        DataWork::Promote(work) if work.lost.is_some() => Milestone::ManualPromotion,
        DataWork::Promote(_) => Milestone::CopyPromotion,
        DataWork::Move(work) if work.takes_standby => Milestone::MoveToStandby,
        DataWork::Move(_) => Milestone::MoveElsewhere,
        DataWork::Restore(_) | DataWork::Upgrade(_) | DataWork::Backup(_) => Milestone::Restore,
    }
}
