//! Invariants of stateful services: a singleton never runs twice, and a replica never starts on a
//! node without its data.

use crate::event::HostId;
use crate::host::Host;
use crate::world::World;

const DATABASE: &str = "stateful-db-0";

impl World {
    /// The members that run the singleton, once for each container.
    pub(crate) fn singleton_hosts(&self) -> Vec<HostId> {
        self.hosts_running("stateful-singleton-0")
    }

    /// Checked whenever a container starts.
    pub(crate) fn check_stateful(&mut self) {
        let singletons = self.singleton_hosts();
        if singletons.len() > 1 {
            self.violate(format!("invariant 19: the singleton runs on {singletons:?}"));
        }
        for host in self.hosts_running(DATABASE) {
            let home = *self.data_home.get_or_insert(host);
            if home != host {
                self.violate(format!(
                    "invariant 29: the database runs on {host}, its data is on {home}"
                ));
            }
        }
    }

    /// Returns true if the host has a container of the database, which has not run anywhere yet.
    pub(crate) fn awaits_first_data(&self, host: HostId) -> bool {
        let containers = self.host(host).engine.containers();
        let mut instances = containers.filter_map(|facts| facts.instance.as_ref());
        self.data_home.is_none() && instances.any(|id| id.replica.as_str() == DATABASE)
    }

    /// Ignores removed hosts, because a forced removal asserts that the host is powered off.
    fn hosts_running(&self, replica: &str) -> Vec<HostId> {
        let members = &self.ledger.newest.nodes;
        let is_member =
            |host: &&Host| host.node.as_ref().is_some_and(|id| members.contains_key(id));
        let mut found = Vec::new();
        for host in self.hosts.iter().filter(is_member) {
            let running = host.engine.containers().filter(|facts| facts.running);
            let instances = running.filter_map(|facts| facts.instance.as_ref());
            found.extend(instances.filter(|id| id.replica.as_str() == replica).map(|_| host.id));
        }
        found
    }
}
