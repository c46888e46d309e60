//! Reads from `/proc` what the programs of a container are doing.

use crate::engine::Engine;
use crate::named_processes::{Status, all_statuses_in};
use jaco_postgres::container::{PROCESS_NAMES, follows_recovery};
use jaco_runtime_core::{Activity, EngineFault};
use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;

impl Engine {
    /// Returns `None` for a container that does not run. That includes a paused one, whose processes
    /// seem to sleep whatever they were doing.
    ///
    /// If `/proc` hides other users' processes, no container has a port or a busy process.
    pub async fn activity(&self, container: &str) -> Result<Option<Activity>, EngineFault> {
        let facts = self.inspect(container).await?;
        let Some(facts) = facts.filter(|facts| facts.running && !facts.paused) else {
            return Ok(None);
        };
        // The ports come first, so that the program which has opened one is among the processes.
        let n_ports = self.count_ports(&facts.id).await.unwrap_or_default();
        let processes = all_statuses_in(facts.id).await.unwrap_or_default();
        let busy = processes.iter().filter(|process| process.is_busy);
        Ok(Some(Activity {
            started_at_ms: facts.started_at_ms.unwrap_or_default(),
            busy_processes: busy.map(|process| process.pid).collect(),
            is_postgres_recovering: is_postgres_recovering(&processes),
            n_ports,
        }))
    }

    /// Counts the TCP ports on which anything listens in a container's network namespace.
    pub async fn count_ports(&self, container: &str) -> Result<usize, EngineFault> {
        let listeners = self.listeners(container).await?;
        Ok(BTreeSet::from_iter(listeners.iter().map(SocketAddr::port)).len())
    }
}

fn is_postgres_recovering(processes: &[Status]) -> bool {
    let is_postgres = |process: &&Status| process.has_name_in(&PROCESS_NAMES);
    let title_of = |process: &Status| fs::read(format!("/proc/{}/cmdline", process.pid)).ok();
    let titles = Vec::from_iter(processes.iter().filter(is_postgres).filter_map(title_of));
    !titles.is_empty() && !titles.iter().any(|title| follows_recovery(title))
}
