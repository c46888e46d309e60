//! JACO's side: three nodes, a deployment of databases, and their standbys.

use std::fs::File;
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use jaco_lab::ledger::{Database, PORT};
use jaco_lab::{Daemon, Host, Lab, LabOptions, ensure_tools, until_every};
use serde_json::{Value, json};

use crate::raft::jaco::Jaco;
use crate::volumes::ledgers::{Hosts, pauses_of};

/// The name of PostgreSQL's service and of its volume.
pub(super) const POSTGRES: &str = "postgres";

/// Timeout for the standbys to be filled.
const FILL_LIMIT: Duration = Duration::from_secs(300);

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The highest age of a standby that has caught up. Its source looks at the files every 5 s.
const CAUGHT_UP_MS: u64 = 6000;

/// The index of the client's host, which is never lost.
const CLIENT: usize = 2;

pub(super) struct Cluster<'a> {
    pub(super) jaco: Jaco,
    pub(super) hosts: Hosts<'a>,
    /// The index of the host that has the data in use.
    primary: usize,
}

/// Runs `measure` on a new cluster, whose hosts have the images of these databases.
pub(super) fn on_cluster(
    binary: &Path,
    databases: &[Database],
    measure: impl FnOnce(Cluster<'_>) -> Result<()>,
) -> Result<()> {
    ensure_tools()?;
    let lab = Lab::up(LabOptions::new("bench-standbys", 3))?;
    databases.iter().try_for_each(|database| database.import(&lab))?;
    let jaco = Jaco::start(binary, lab.hosts())?;
    let measured = measure(Cluster { jaco, hosts: Hosts::of(&lab)?, primary: 0 });
    measured.and(lab.down())
}

impl<'a> Cluster<'a> {
    pub(super) fn primary(&self) -> &'a Host {
        self.hosts.servers[self.primary]
    }

    pub(super) fn standby(&self) -> &'a Host {
        self.hosts.servers[1 - self.primary]
    }

    /// Returns the compose service of a PostgreSQL that a replica can reach at its host's address.
    pub(super) fn postgres(&self) -> Value {
        let mut server = self.hosts.server(Database::Postgres, POSTGRES);
        server["ports"] = json!([{ "target": PORT, "published": PORT, "mode": "host" }]);
        server
    }

    /// Writes all changes to the disk that the hosts share, so that no sample waits for them.
    pub(super) fn sync(&self) -> Result<()> {
        Ok(rustix::fs::syncfs(File::open(self.primary().data_dir())?)?)
    }

    /// Waits until each standby has caught up and could take over by itself.
    pub(super) fn await_standbys(&self) -> Result<()> {
        let mut standbys = Vec::new();
        let ready = until_every("the standbys", FILL_LIMIT, POLL_INTERVAL, || {
            standbys = self.standbys()?;
            let are_ready = !standbys.is_empty() && standbys.iter().all(is_ready);
            Ok(are_ready.then_some(()))
        });
        ready.with_context(|| Value::from(standbys).to_string())
    }

    /// Returns the standbys as `status` shows them.
    pub(super) fn standbys(&self) -> Result<Vec<Value>> {
        let status = self.jaco.api(CLIENT)?.get("/v1/status")?;
        Ok(status["deployments"][0]["standbys"].as_array().cloned().unwrap_or_default())
    }

    /// Returns the length of each pause of a service since `since`.
    pub(super) fn pauses(&self, service: &str, since: SystemTime) -> Result<Vec<Duration>> {
        pauses_of(self.primary(), service, since)
    }

    /// Cuts the power of the primary's host, whose link is already down.
    pub(super) fn power_off_primary(&mut self) -> Result<()> {
        self.daemon(self.primary)?.kill()?;
        self.primary().power_off()?;
        self.primary = 1 - self.primary;
        Ok(())
    }

    /// Starts the lost host again, which then gets the new standbys.
    pub(super) fn power_on_standby(&mut self) -> Result<()> {
        self.standby().link_up()?;
        self.standby().power_on()?;
        self.daemon(1 - self.primary)?.start_again()?;
        self.jaco.wait_until_healthy().map(drop)
    }

    fn daemon(&mut self, host: usize) -> Result<&mut Daemon> {
        self.jaco.daemon_mut(host).context("no such member")
    }
}

fn is_ready(standby: &Value) -> bool {
    let has_log = standby["group"] == format!("shop/{POSTGRES}");
    standby["state"] == "current"
        && standby["auto_off"].is_null()
        && standby["age_ms"].as_u64().is_some_and(|age_ms| age_ms <= CAUGHT_UP_MS)
        && (!has_log || standby["follows_log"] == true)
}
