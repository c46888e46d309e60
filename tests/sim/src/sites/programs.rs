//! The programs in the containers. Each write adds a numbered row to one part, and is synced.
//!
//! The database is the model of `jaco-wal`. Any other part has its rows in one file, and its last row
//! in a second one.

use super::forum::{self, DATABASE};
use super::writes;
use crate::backups::name_of;
use crate::engine::empty_volume;
use crate::event::HostId;
use crate::moves::{self, path};
use crate::parts::PartSet;
use crate::random::Random;
use crate::world::World;
use jaco_model::Fault;
use jaco_refresh::memory::Disk;
use jaco_wal::memory::{Server, recover};
use std::collections::BTreeMap;

const ROWS: &str = "rows";
const LAST_ROW: &str = "last";

/// Per mille of the commits that a checkpoint follows, which recycles a WAL segment.
const CHECKPOINT_RATE: u64 = 100;

/// The load of a seed, and the memory of its database servers.
#[derive(Debug)]
pub(super) struct Programs {
    /// Per mille of the ticks at which a container writes.
    write_rate: u64,
    /// Per mille of the ticks whose writes are still by the time that an agent scans.
    rest_rate: u64,
    /// By host and container. A server has its volume's disk only while it writes.
    servers: BTreeMap<(HostId, String), Server>,
}

impl Programs {
    pub(super) fn draw(random: &mut Random) -> Programs {
        Programs {
            write_rate: [40, 250, 800][random.weighted(&[1, 3, 2])],
            rest_rate: [0, 500][random.weighted(&[1, 1])],
            servers: BTreeMap::new(),
        }
    }
}

/// Returns the rows that a program would find in a part, or `None` if that is corrupt.
pub(crate) fn rows_of(disk: &Disk) -> Option<Vec<u64>> {
    if has_database(disk) {
        return recover(disk);
    }
    let (rows, _) = disk.read(&path(ROWS)).unwrap_or_default().as_chunks::<8>();
    if rows.last().map(<[u8; 8]>::as_slice) != disk.read(&path(LAST_ROW)) {
        return None;
    }
    Some(rows.iter().map(|row| u64::from_le_bytes(*row)).collect())
}

fn has_database(disk: &Disk) -> bool {
    disk.read(&path("global")).is_some()
}

/// Mounts the data of a container that has started, and lets a database recover.
pub(crate) fn start_program(world: &mut World, host: HostId, container: &str) {
    let World { hosts, sites: Some(scenario), now, .. } = world else { return };
    let engine = &mut hosts[host.0].engine;
    engine.bind_directories(container);
    let volume = engine.data_of(container).into_iter().find(|volume| name_of(volume) == DATABASE);
    let Some(disk) = volume.and_then(|volume| engine.files.get_mut(&volume)) else { return };
    let server = if has_database(disk) {
        Server::reopen(disk.clone(), *now)
    } else {
        Server::new(disk.clone()).ok()
    };
    let Some(mut server) = server else {
        return world.violate(format!("invariant 324: the database on {host} does not recover"));
    };
    server.starts = *now;
    *disk = std::mem::replace(&mut server.disk, empty_volume(0));
    scenario.programs.servers.insert((host, container.to_owned()), server);
}

pub(crate) fn running_server<'a>(world: &'a World, parts: &PartSet) -> Option<&'a Server> {
    let servers = &world.sites.as_ref()?.programs.servers;
    let running = world.host(parts.host).engine.containers().filter(|facts| facts.running);
    let mut users =
        running.filter(|facts| parts.volumes.iter().any(|name| facts.volumes.contains(name)));
    users.find_map(|facts| servers.get(&(parts.host, facts.id.clone())))
}

pub(super) fn run_programs(world: &mut World) {
    let Some(scenario) = &world.sites else { return };
    let Programs { write_rate, rest_rate, .. } = scenario.programs;
    moves::age_files(world);
    for host in (0..world.hosts.len()).map(HostId) {
        rest_briefly(world, host);
        for container in world.host(host).engine.running() {
            if world.random.chance(write_rate) {
                write_row(world, host, &container);
            }
        }
        if world.random.chance(rest_rate) {
            rest_briefly(world, host);
        }
    }
}

pub(crate) fn rest_briefly(world: &mut World, host: HostId) {
    world.host_mut(host).engine.files.values_mut().for_each(Disk::tick_briefly);
}

/// Lets a container write to one of its parts, if it can.
pub(crate) fn write_row(world: &mut World, host: HostId, container: &str) {
    let World { hosts, sites: Some(scenario), random, .. } = world else { return };
    let this = &mut hosts[host.0];
    let Some(facts) = this.engine.inspect(container) else { return };
    if !facts.running || facts.paused || this.is_disk_full() {
        return;
    }
    let Some(volume) = random.pick(&this.engine.data_of(container)) else { return };
    let Some(disk) = this.engine.files.get_mut(&volume) else { return };
    let row = scenario.writes.next_row();
    let written = match scenario.programs.servers.get_mut(&(host, container.to_owned())) {
        Some(server) => commit_row(server, disk, row, random),
        None => append_row(disk, row),
    };
    world.trace.note(world.now, &[18, host.number(), row], || {
        format!("{host}   acknowledges write {row} to {volume}")
    });
    world.require(written.map_err(|fault| format!("{host} cannot write to {volume}: {fault}")));
    writes::acknowledge_row(world, &facts, &volume);
}

fn commit_row(
    server: &mut Server,
    disk: &mut Disk,
    row: u64,
    random: &mut Random,
) -> Result<(), Fault> {
    std::mem::swap(&mut server.disk, disk);
    server.write(row)?;
    if random.chance(CHECKPOINT_RATE) {
        server.checkpoint()?;
        server.recycle(0)?;
    }
    std::mem::swap(&mut server.disk, disk);
    Ok(())
}

pub(crate) fn append_row(disk: &mut Disk, row: u64) -> Result<(), Fault> {
    let end = disk.read(&path(ROWS)).unwrap_or_default().len() as u64;
    disk.write(&path(ROWS), end, &row.to_le_bytes())?;
    disk.write(&path(LAST_ROW), 0, &row.to_le_bytes())
}

/// Fails with a service of which no instance has a process.
pub(super) fn check_services_run(world: &World) -> Result<(), String> {
    let state = &world.ledger.newest;
    let revision = state.current(&forum::name()).ok_or("the deployment is gone")?;
    for service in revision.spec.services.keys() {
        let instances = state.instances.values().filter(|instance| instance.service == *service);
        let mut containers = instances.filter_map(|instance| {
            world.host(world.host_of(&instance.node)?).engine.by_instance(&instance.id)
        });
        if !containers.any(|facts| facts.running) {
            return Err(format!("{service} does not run"));
        }
    }
    Ok(())
}
