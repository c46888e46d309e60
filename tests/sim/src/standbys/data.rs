//! Invariants 251, 252 and 254, and the second half of 257: the writes that each copy has.

use super::versions::{EMPTY, Versions, head};
use super::{Milestone, Site, count, crashes, disk_of};
use crate::event::HostId;
use crate::moves::write_randomly;
use crate::world::World;
use jaco_model::WallMs;
use jaco_model::entity::{CopyKey, Role};
use jaco_refresh::Ledger;
use jaco_refresh::memory::Disk;
use jaco_runtime_core::copy_at;
use jaco_wire::agent::StandbyState;
use std::collections::BTreeSet;

/// The acknowledged writes, and those of them that must not be lost.
#[derive(Debug, Default)]
pub(super) struct Writes {
    pub(super) versions: Versions,
    /// The last version of each branch that some copy must have.
    owed: BTreeSet<u64>,
    /// The copies whose removal the operator has asked for.
    pub(super) removable: BTreeSet<CopyKey>,
}

/// The data of a standby after a power cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Point {
    version: u64,
    time: WallMs,
}

/// Lets a container write to a volume. It must find the files of one instant there.
pub(crate) fn write_version(world: &mut World, host: HostId, volume: &str) {
    let now = WallMs(world.true_time());
    let World { hosts, standbys: Some(scenario), random, .. } = world else { return };
    let Some(disk) = hosts[host.0].engine.files.get_mut(volume) else { return };
    let Writes { versions, owed, .. } = &mut scenario.writes;
    let number = versions.next_number();
    let found = versions.of_whole(disk);
    let (_, written) = write_randomly(disk, number, random);
    let written = written.and_then(|()| versions.acknowledge(disk, now));
    owed.retain(|tip| !versions.includes(number, *tip));
    owed.insert(number);
    let site = Site { host, volume: volume.to_owned() };
    if scenario.switches.has_left(&site) {
        count(world, Milestone::WriteAfterSwitch);
    }
    world.trace.note(world.now, &[18, host.number(), number], || {
        format!("{host}   acknowledges write {number} to {volume}, after {found:?}")
    });
    world.require(found.map(drop).map_err(|what| format!("invariant 251: {site} {what}")));
    world.require(written.map_err(|fault| format!("cannot write to {site}: {fault}")));
}

/// Runs a step of the agent that writes to a standby, and checks what a power cut would leave.
pub(crate) fn checking_refresh<T>(
    world: &mut World,
    source: &Site,
    copy: &Site,
    step: impl FnOnce(&mut World) -> T,
) -> T {
    let role = world.host(copy.host).engine.marked_role(&copy.volume);
    if let Some(role @ (Role::Primary | Role::Retired | Role::Diverged)) = role {
        world.violate(format!("invariant 252: a refresh writes to {copy}, which is {role:?}"));
    }
    let before = point_after_crash(world, copy);
    let result = step(world);
    let check = before.and_then(|before| check_point(world, source, copy, before));
    world.require(check);
    if disk_of(world, copy).is_some_and(|disk| disk.steps_left == Some(0)) {
        count(world, Milestone::TornRefresh);
    }
    result
}

/// Returns `None` for a copy that is filling.
fn point_after_crash(world: &World, copy: &Site) -> Result<Option<Point>, String> {
    let Some(scenario) = &world.standbys else { return Ok(None) };
    let Some(mut disk) = disk_of(world, copy).cloned() else { return Ok(None) };
    let broken = |what: String| format!("invariant 251: after a power cut, {copy} {what}");
    disk.crash(world.now);
    let ledger = Ledger::settle(&mut disk, None).map_err(|fault| broken(fault.to_string()))?;
    let role = world.host(copy.host).engine.marked_role(&copy.volume);
    let time = match ledger.state() {
        StandbyState::Whole { time, .. } | StandbyState::Diverged { time, .. } => time,
        // The copy that a move has left is whole without a ledger.
        StandbyState::Filling if role == Some(Role::Standby) => WallMs(0),
        StandbyState::Filling => return Ok(None),
        StandbyState::Damaged(fault) => return Err(broken(format!("is damaged: {fault}"))),
    };
    let version = scenario.writes.versions.of_whole(&disk).map_err(broken)?;
    Ok(Some(Point { version, time }))
}

fn check_point(
    world: &World,
    source: &Site,
    copy: &Site,
    before: Option<Point>,
) -> Result<(), String> {
    let Some(scenario) = &world.standbys else { return Ok(()) };
    let versions = &scenario.writes.versions;
    let after = point_after_crash(world, copy)?;
    if after == before {
        return Ok(());
    }
    let Point { version, time } =
        after.ok_or_else(|| format!("invariant 251: {copy} is no longer a point"))?;
    let former = before.map_or(EMPTY, |point| point.version);
    if !versions.includes(version, former) {
        return Err(format!("invariant 252: {source} has replaced write {former} in {copy}"));
    }
    let newest = disk_of(world, source).map_or(EMPTY, head);
    if !versions.includes(newest, version) {
        return Err(format!("invariant 251: {copy} has write {version}, and {source} has not"));
    }
    match versions.missing_before(newest, version, time) {
        Some(write) => Err(format!("invariant 251: {copy} as of {time} lacks write {write}")),
        None => Ok(()),
    }
}

/// Invariant 257: a group is paused only for writes that its standby lacks.
pub(crate) fn check_pause_is_needed(world: &mut World, source: &Site, copy: &Site) {
    if disk_of(world, source).map(head) == disk_of(world, copy).map(head) {
        world.violate(format!("invariant 257: {source} is paused, but has not changed"));
    }
}

/// Returns each copy that is not being filled.
fn whole_sites(world: &World) -> Vec<Site> {
    let mut sites = Vec::new();
    for host in &world.hosts {
        let volumes = host.engine.volume_names();
        let whole = volumes.filter(|volume| host.engine.marked_role(volume) != Some(Role::Filling));
        sites.extend(whole.map(|volume| Site { host: host.id, volume: volume.clone() }));
    }
    sites
}

/// Returns the version that a copy has once its journal is applied, if it is whole.
pub(super) fn settled_version(world: &World, site: &Site) -> Option<u64> {
    let mut disk: Disk = disk_of(world, site)?.clone();
    if world.host(site.host).engine.notes.standby_volumes().any(|name| *name == site.volume) {
        disk.steps_left = None;
        Ledger::settle(&mut disk, None).ok()?;
    }
    world.standbys.as_ref()?.writes.versions.of_whole(&disk).ok()
}

/// Gives up the writes that went with a disk or a removed copy. All others must stay.
pub(crate) fn forgive_loss(world: &mut World) {
    if world.standbys.is_none() {
        return;
    }
    let sites = whole_sites(world);
    let kept = sites.iter().filter_map(|site| settled_version(world, site)).collect();
    if let Some(scenario) = &mut world.standbys {
        scenario.writes.owed = kept;
    }
}

/// Tracks the removal of a copy by its node.
pub(crate) fn note_copy_removal(world: &mut World, key: &CopyKey) {
    let node = world.ledger.newest.nodes.get(&key.node);
    let goes_with_node = node.is_none_or(|node| node.leaving.is_some());
    let Some(scenario) = &mut world.standbys else { return };
    if scenario.writes.removable.remove(key) || goes_with_node {
        forgive_loss(world);
        // The copy that was removed may be the clone, whose standby has yet to be refreshed.
        crashes::release(world);
    }
}

/// Invariant 254.
pub(super) fn check_writes_kept(world: &World) -> Result<(), String> {
    check_writes_in(world, &whole_sites(world)).map_err(|write| {
        format!("invariant 254: no copy has the acknowledged write {write} any more")
    })
}

/// Invariant 254: a user can find each write, and it is intact.
pub(crate) fn check_writes_listed(world: &mut World) {
    let Some(scenario) = &world.standbys else { return };
    let is_listed = |site: &Site| {
        let node = world.host(site.host).node.as_ref();
        let record = node.and_then(|node| copy_at(&world.ledger.newest, &site.volume, node));
        record.is_some() || scenario.switches.is_primary(site)
    };
    let mut sites = whole_sites(world);
    sites.retain(|site| is_listed(site) && settled_version(world, site).is_some());
    if let Err(write) = check_writes_in(world, &sites) {
        world.violate(format!("invariant 254: no listed and whole copy has the write {write}"));
    }
}

/// Fails with a write that none of these copies has.
fn check_writes_in(world: &World, sites: &[Site]) -> Result<(), u64> {
    let Some(scenario) = &world.standbys else { return Ok(()) };
    let Writes { versions, owed, .. } = &scenario.writes;
    for tip in owed.iter().copied().filter(|tip| *tip != EMPTY) {
        let heads = sites.iter().filter_map(|site| disk_of(world, site).map(head));
        let settled = sites.iter().filter_map(|site| settled_version(world, site));
        if !heads.chain(settled).any(|version| versions.includes(version, tip)) {
            return Err(tip);
        }
    }
    Ok(())
}
