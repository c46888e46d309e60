//! JACO's side: a deployment with the database and its client, and `jaco move`.

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use jaco_lab::Host;
use jaco_lab::ledger::Ledger;
use jaco_lab::site::output;
use serde_json::{Value, json};

use super::{DATABASE, Hosts, Round};
use crate::raft::jaco::Jaco;
use crate::volumes::agents;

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

    /// Starts a database of this size on the first host.
    pub(super) fn deploy(&mut self, gigabytes: u64) -> Result<()> {
        let [first, second] = self.hosts.servers;
        let client = self.hosts.client.name();
        let mut server = DATABASE.server("data");
        server["deploy"]["placement"] =
            json!({ "constraints": [format!("node.hostname != {client}")] });
        let services = json!({ "db": server, "client": DATABASE.client(client) });
        let compose = json!({ "services": services, "volumes": { "data": {} } });
        self.run(&["node", "cordon", second.name()])?;
        self.jaco.apply_compose("shop", compose, true)?;
        self.run(&["node", "uncordon", second.name()])?;
        self.home = first;
        ledger_of(first, "db")?.fill(gigabytes * 1000)
    }

    /// Moves the database to the other host, checks it, and removes the old copy.
    pub(super) fn move_once(&mut self) -> Result<Round> {
        let [first, second] = self.hosts.servers;
        let old = self.home;
        let new = if old.name() == first.name() { second } else { first };
        rustix::fs::syncfs(File::open(old.data_dir())?)?;
        let writer = ledger_of(self.hosts.client, "client")?.write_to("db")?;
        let command = self.jaco.command(0, &["move", "shop/db", "--to", new.name(), "--yes"])?;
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

    pub(super) fn delete(&self) -> Result<()> {
        self.run(&["delete", "shop", "--volumes", "--yes"])
    }

    /// Ends the cluster, and returns the directory of the stopped database on its host.
    pub(super) fn stop(self) -> Result<PathBuf> {
        let server = container_of(self.home, "db")?;
        let volume = server["Mounts"][0]["Name"].as_str().context("no volume")?;
        self.run(&["stop", "shop", "--yes"])?;
        Ok(self.home.data_dir().join("docker/volumes").join(volume).join("_data"))
    }

    fn remove_retired_copy(&self) -> Result<()> {
        let volumes = self.jaco.api(0)?.get("/v1/volumes")?;
        let mut volumes = volumes.as_array().into_iter().flatten();
        let retired = volumes.find(|volume| volume["role"] == "retired").context("no old copy")?;
        let name = retired["name"].as_str().context("no name")?;
        self.run(&["volume", "rm", name, "--copy", &retired["copy"].to_string(), "--yes"])
    }

    fn run(&self, args: &[&str]) -> Result<()> {
        output(&mut self.jaco.command(0, args)?).map(drop)
    }
}

fn ledger_of(host: &Host, service: &str) -> Result<Ledger> {
    let container = container_of(host, service)?;
    Ok(Ledger::in_container(host, container["Id"].as_str().context("no id")?))
}

fn container_of(host: &Host, service: &str) -> Result<Value> {
    let running = host.engine().get("/containers/json")?;
    let mut running = running.as_array().into_iter().flatten();
    let found = running.find(|container| container["Labels"]["jaco.service"] == service);
    found.cloned().with_context(|| format!("{service} does not run on {}", host.name()))
}
