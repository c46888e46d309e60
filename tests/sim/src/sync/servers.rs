//! Runs a [`Postgres`] in each container, for as long as that has a process.

use super::postgres::{Postgres, Start, open_database};
use super::till::UPLOADS;
use super::{Trouble, commits, has_trouble};
use crate::backups::name_of;
use crate::engine::empty_volume;
use crate::event::HostId;
use crate::standbys::{Site, disk_of};
use crate::world::World;
use jaco_model::Fault;
use jaco_wal::memory::Server;

/// Per mille of the ticks with a checkpoint, which recycles a WAL segment.
const CHECKPOINT_RATE: u64 = 80;

/// Lets the database of a container that has started recover.
pub(crate) fn start_server(world: &mut World, host: HostId, container: &str) {
    let Some(scenario) = &mut world.sync else { return };
    scenario.servers.retain(|_, server| server.site.host != host || server.container != container);
    let Some(facts) = world.host(host).engine.inspect(container) else { return };
    let (Some(volume), Some(instance)) = (facts.volumes.first().cloned(), facts.instance) else {
        return;
    };
    if name_of(&volume) == UPLOADS {
        return;
    }
    let site = Site { host, volume };
    let Some(files) = open_volume(world, &site, Start::Ordinary) else { return };
    let mut server = Postgres::new(site, facts.id, instance, files);
    server.files.disk = empty_volume(0);
    if let Some(scenario) = &mut world.sync {
        scenario.servers.insert(server.files.run().id, server);
    }
}

/// Changes a volume as the start of a server does.
pub(super) fn open_volume(world: &mut World, site: &Site, start: Start) -> Option<Server> {
    match open_database(disk_of(world, site)?.clone(), start, world.now) {
        Ok(files) => {
            world.host_mut(site.host).engine.files.insert(site.volume.clone(), files.disk.clone());
            commits::note_start(world, site, &files.writes);
            Some(files)
        }
        Err(fault) => {
            world.violate(format!("invariant 251: no server starts on {site}: {fault}"));
            None
        }
    }
}

/// Returns the latest server of a host that has a process.
pub(crate) fn server_on(world: &World, host: HostId) -> Option<&Postgres> {
    let running = world.host(host).engine.running();
    let mut servers = world.sync.as_ref()?.servers.values();
    servers.rfind(|server| server.site.host == host && running.contains(&server.container))
}

/// Lets the server of a run take a step. Returns `None` if it has ended or is paused.
pub(crate) fn with_server<T>(
    world: &mut World,
    run: u64,
    step: impl FnOnce(&mut Postgres) -> Result<T, Fault>,
) -> Option<T> {
    let server = world.sync.as_mut()?.servers.get_mut(&run)?;
    let engine = &mut world.hosts[server.site.host.0].engine;
    engine
        .containers()
        .find(|facts| facts.id == server.container && facts.running && !facts.paused)?;
    let disk = engine.files.get_mut(&server.site.volume)?;
    std::mem::swap(&mut server.files.disk, disk);
    let result = step(server);
    std::mem::swap(&mut server.files.disk, disk);
    result.map_err(|fault| world.violate(format!("a server fails: {fault}"))).ok()
}

/// Lets clients send commits to each server, also to one that is cut off or replaced.
pub(super) fn take_commits(world: &mut World) {
    let Some(scenario) = &world.sync else { return };
    let commit_rate = scenario.commit_rate;
    let now = world.now;
    for (run, site) in runs(world) {
        if world.host(site.host).is_disk_full() {
            continue;
        }
        // A real server keeps the segment of its crash until a checkpoint some minutes later.
        if world.random.chance(CHECKPOINT_RATE) && !commits::has_lost_writes(world) {
            with_server(world, run, Postgres::checkpoint);
        }
        if world.random.chance(commit_rate) {
            let row = commits::next_row(world);
            with_server(world, run, |server| server.commit(row, now));
        }
    }
}

pub(super) fn alter_systems(world: &mut World) {
    for (run, site) in runs(world) {
        if has_trouble(world, site.host, Trouble::AlterSystem) {
            with_server(world, run, Postgres::alter_system);
        }
    }
}

pub(super) fn answer_clients(world: &mut World) {
    for (run, site) in runs(world) {
        for row in with_server(world, run, |server| Ok(server.take_answered())).unwrap_or_default()
        {
            commits::acknowledge_commit(world, &site, row);
        }
    }
}

fn runs(world: &World) -> Vec<(u64, Site)> {
    let servers = world.sync.iter().flat_map(|scenario| &scenario.servers);
    servers.map(|(run, server)| (*run, server.site.clone())).collect()
}
