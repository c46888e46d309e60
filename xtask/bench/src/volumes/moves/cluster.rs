//! JACO's side: a deployment with the database and its client, and `jaco move`.

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use jaco_lab::Host;
use serde_json::json;

use super::{DATABASE, Hosts, Round};
use crate::raft::jaco::Jaco;
use crate::volumes::agents;
use crate::volumes::ledgers::{container_of, ledger_of};

pub(super) struct Cluster<'a> {
    jaco: Jaco,
    hosts: &'a Hosts<'a>,
    /// The host that has the data.
    home: &'a Host,
    /// The highest peak of any agent so far.
    agent_mib: f64,
}

impl<'a> Cluster<'a> {
    pub(super) fn start(binary: &Path, all: &[Host], hosts: &'a Hosts<'a>) -> Result<Cluster<'a>> {
        let jaco = Jaco::start(binary, all)?;
        Ok(Cluster { jaco, hosts, home: hosts.servers[0], agent_mib: 0.0 })
    }

    /// Starts a database of 1 GB on the first host.
    pub(super) fn deploy(&self) -> Result<()> {
        let server = self.hosts.server(DATABASE, "data");
        let services = json!({ "db": server, "client": DATABASE.client(self.hosts.client.name()) });
        let mut compose = json!({ "services": services, "volumes": { "data": {} } });
        // The agent of a local backup would count as one of a move.
        compose["x-jaco"] = json!({ "backup": false });
        self.hosts.deploy_on_first(&self.jaco, compose)?;
        ledger_of(self.home, "db")?.fill(1000)
    }

    /// Moves the database to the other host, checks it, and removes the old copy.
    pub(super) fn move_once(&mut self) -> Result<Round> {
        let [first, second] = self.hosts.servers;
        let old = self.home;
        let new = if old.name() == first.name() { second } else { first };
        rustix::fs::syncfs(File::open(old.data_dir())?)?;
        let writer = ledger_of(self.hosts.client, "client")?.write_to("db")?;
        let command = self.jaco.node(0).command(&["move", "shop/db", "--to", new.name(), "--yes"]);
        let (round, commits) = Round::of(&writer, || {
            self.agent_mib = self.agent_mib.max(agents::watch(command)?.agent_mib);
            Ok(())
        })?;
        drop(writer);
        self.home = new;
        ledger_of(new, "db")?.verify(&commits)?;
        self.remove_retired_copy()?;
        Ok(round)
    }

    pub(super) fn agent_mib(&self) -> f64 {
        self.agent_mib
    }

    /// Ends the cluster, and returns the directory of the stopped database on its host.
    pub(super) fn stop(self) -> Result<PathBuf> {
        let server = container_of(self.home, "db")?;
        let mut mounts = server["Mounts"].as_array().into_iter().flatten();
        let volume = mounts.find_map(|mount| mount["Name"].as_str()).context("no volume")?;
        self.jaco.run(&["stop", "shop", "--yes"])?;
        Ok(self.home.volume_files(volume))
    }

    fn remove_retired_copy(&self) -> Result<()> {
        let volumes = self.jaco.node(0).api().get("/v1/volumes")?;
        let mut volumes = volumes.as_array().into_iter().flatten();
        let retired = volumes.find(|volume| volume["role"] == "retired").context("no old copy")?;
        let name = retired["name"].as_str().context("no name")?;
        self.jaco.run(&["volume", "rm", name, "--copy", &retired["copy"].to_string(), "--yes"])
    }
}
