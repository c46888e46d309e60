//! The programs in the containers. Each syncs a change to its files, and then acknowledges it.

use super::promises;
use crate::activity::{self, finish_activity};
use crate::event::HostId;
use crate::queue::{Micros, SECOND};
use crate::random::Random;
use crate::world::World;
use crate::{sites, standbys};
use jaco_model::Fault;
use jaco_model::work::WorkKind;
use jaco_refresh::memory::Disk;
use jaco_refresh::{BLOCK_BYTES, Change, EntryPath};
use jaco_runtime_core::ContainerFacts;

/// The changes to a file within this time get the same stamp.
const STAMP_RESOLUTION: Micros = 2 * SECOND;

/// Per mille of the ticks at which a run ends.
const RUN_END_RATE: u64 = 100;

const TABLE_BLOCKS: u64 = 3;

const WRITES: [(Write, u64); 5] = [
    (Write::Append, 4),
    (Write::Overwrite, 6),
    (Write::Rotate, 1),
    (Write::Prune, 1),
    (Write::Truncate, 1),
];

/// A change as a database makes it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Write {
    /// Adds a row to the log.
    Append,
    /// Replaces a row of the table, which usually keeps its size.
    Overwrite,
    /// Renames the log.
    Rotate,
    /// Removes the renamed log.
    Prune,
    /// Shortens the table.
    Truncate,
}

/// Returns `None` in the scenarios whose containers write nothing.
fn write_rate(world: &World) -> Option<u64> {
    let of_moves = world.moves.as_ref().map(|scenario| scenario.write_rate);
    of_moves.or(world.standbys.as_ref().map(|scenario| scenario.write_rate))
}

pub(crate) fn let_containers_write(world: &mut World) {
    let Some(write_rate) = write_rate(world) else { return };
    age_files(world);
    for host in (0..world.hosts.len()).map(HostId) {
        for container in world.host(host).engine.running() {
            write_as(world, host, &container, write_rate);
        }
    }
}

/// Advances the clocks of the disks, so that files which rest get trusted stamps.
pub(crate) fn age_files(world: &mut World) {
    if world.now.is_multiple_of(STAMP_RESOLUTION) {
        let disks = world.hosts.iter_mut().flat_map(|host| host.engine.files.values_mut());
        disks.for_each(Disk::tick);
    }
}

/// Lets each run of the job exit after a few seconds.
pub(super) fn end_some_runs(world: &mut World) {
    for activity in activity::activities(world) {
        if activity.kind == WorkKind::ScheduledRun && world.random.chance(RUN_END_RATE) {
            finish_activity(world, &activity);
        }
    }
}

/// Lets a program flush its buffers before it exits.
pub(crate) fn write_at_shutdown(world: &mut World, host: HostId, container: &str) {
    sites::write_row(world, host, container);
    if write_rate(world).is_some() {
        write_as(world, host, container, 500);
    }
}

/// Writes to each volume of a container with this chance, in per mille.
fn write_as(world: &mut World, host: HostId, container: &str, rate: u64) {
    let this = world.host(host);
    let can_write = |facts: &ContainerFacts| facts.running && !facts.paused;
    let Some(facts) = this.engine.inspect(container).filter(can_write) else { return };
    if this.is_disk_full() {
        return;
    }
    for volume in facts.volumes.iter() {
        if world.random.chance(rate) {
            promises::check_use(world, host, &facts, volume);
            write_to(world, host, volume);
            standbys::write_version(world, host, volume);
        }
    }
}

fn write_to(world: &mut World, host: HostId, volume: &str) {
    let World { hosts, moves: Some(scenario), random, .. } = world else { return };
    let Some(disk) = hosts[host.0].engine.files.get_mut(volume) else { return };
    scenario.tally.n_writes += 1;
    let number = scenario.tally.n_writes;
    let (write, written) = write_randomly(disk, number, random);
    world.trace.note(world.now, &[18, host.number(), number], || {
        format!("{host}   acknowledges write {number} to {volume}: {write:?}")
    });
    world.require(written.map_err(|fault| format!("{host} cannot write to {volume}: {fault}")));
    promises::acknowledge(world, host, volume);
}

/// Cuts the power of a host.
pub(crate) fn lose_unsynced_files(world: &mut World, host: HostId) {
    if write_rate(world).is_none() && world.sites.is_none() && world.sync.is_none() {
        return;
    }
    let World { hosts, random, .. } = world;
    for disk in hosts[host.0].engine.files.values_mut() {
        disk.crash(random.next());
    }
    world.hosts[host.0].engine.notes.lose_unsynced_wal(world.now);
}

/// Makes a change of a random kind, whose row is `number`.
pub(crate) fn write_randomly(
    disk: &mut Disk,
    number: u64,
    random: &mut Random,
) -> (Write, Result<(), Fault>) {
    let (write, _) = WRITES[random.weighted(&WRITES.map(|(_, weight)| weight))];
    (write, write.perform(disk, &number.to_le_bytes(), random))
}

impl Write {
    fn perform(self, disk: &mut Disk, row: &[u8], random: &mut Random) -> Result<(), Fault> {
        let length = |path: &EntryPath| disk.read(path).map_or(0, |bytes| bytes.len() as u64);
        let log = path("log");
        let table = path("table");
        match self {
            Write::Append => {
                let end = length(&log);
                disk.write(&log, end, row)
            }
            Write::Overwrite => {
                disk.write(&table, random.below(TABLE_BLOCKS) * BLOCK_BYTES as u64, row)
            }
            Write::Rotate => disk.change(&path("log.old"), &Change::RenameFrom(log)),
            Write::Prune => disk.change(&path("log.old"), &Change::Remove),
            Write::Truncate => match length(&table) {
                0 => Ok(()),
                size => disk.change(&table, &Change::Resize(random.below(size))),
            },
        }
    }
}

pub(crate) fn path(name: &str) -> EntryPath {
    EntryPath::new(0, name.as_bytes()).expect("the name is plain")
}
