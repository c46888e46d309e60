//! Invariants of stateful services: a singleton never runs twice, and a replica never starts on a
//! node without its data.

use crate::event::HostId;
use crate::host::Host;
use crate::world::World;

const DATABASE: &str = "stateful-db-0";

/// The members that run the singleton, once for each container.
pub(crate) fn singleton_hosts(world: &World) -> Vec<HostId> {
    hosts_running(world, "stateful-singleton-0")
}

/// Checked whenever a container starts.
pub(crate) fn check_stateful(world: &mut World) {
    let singletons = singleton_hosts(world);
    if singletons.len() > 1 {
        world.violate(format!("invariant 19: the singleton runs on {singletons:?}"));
    }
    for host in hosts_running(world, DATABASE) {
        let home = *world.data_home.get_or_insert(host);
        if home != host {
            world.violate(format!(
                "invariant 29: the database runs on {host}, its data is on {home}"
            ));
        }
    }
}

/// Returns true if the host has a container of the database, which has not run anywhere yet.
pub(crate) fn awaits_first_data(world: &World, host: HostId) -> bool {
    let containers = world.host(host).engine.containers();
    let mut instances = containers.filter_map(|facts| facts.instance.as_ref());
    world.data_home.is_none() && instances.any(|id| id.replica.as_str() == DATABASE)
}

/// Ignores removed hosts, because a forced removal asserts that the host is powered off.
fn hosts_running(world: &World, replica: &str) -> Vec<HostId> {
    let members = &world.ledger.newest.nodes;
    let is_member = |host: &&Host| host.node.as_ref().is_some_and(|id| members.contains_key(id));
    let mut found = Vec::new();
    for host in world.hosts.iter().filter(is_member) {
        let running = host.engine.containers().filter(|facts| facts.running);
        let instances = running.filter_map(|facts| facts.instance.as_ref());
        found.extend(instances.filter(|id| id.replica.as_str() == replica).map(|_| host.id));
    }
    found
}
