//! A database in sync on hosts where JACO is installed as a service, for upgrades and its removal.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::ledger::{Database, Ledger, Writer};
use jaco_lab::{Host, Lab, LabOptions};
use serde_json::json;

use super::{ENTRY_TIMEOUT, HOLDER, PRIMARY, THIRD, await_entry_by, longest_wait};
use crate::data::bank::{self, Storage};
use crate::data::moves;
use crate::install::release::Publisher;
use crate::install::site::{Site, shell};
use crate::{Container, Stack, list};

/// Three servers, with the database on the first and its client on the last.
#[derive(Debug)]
pub struct Installation<'a> {
    pub site: &'a Site<'a>,
    server: Ledger,
    pub writer: Writer,
}

/// Runs a test once the database is in sync.
pub fn with_installation<T>(
    binary: &Path,
    name: &str,
    test: impl FnOnce(&Installation<'_>) -> Result<T>,
) -> Result<T> {
    let lab = Lab::up(LabOptions::new(name, 4))?;
    let site = Site::with_binary(&lab, binary)?;
    Database::Postgres.import(&lab)?;
    let outcome = Installation::set_up(&site).and_then(|installation| test(&installation));
    let outcome = outcome.with_context(|| site.logs())?;
    lab.down()?;
    Ok(outcome)
}

impl<'a> Installation<'a> {
    fn set_up(site: &'a Site<'a>) -> Result<Installation<'a>> {
        let [primary, holder, third] = [PRIMARY, HOLDER, THIRD].map(|node| &site.servers[node]);
        site.ok(&format!("cluster init ssh://root@{} --name home", primary.name()))?;
        site.ok(&format!("node add ssh://root@{}", third.name()))?;
        let mut compose = bank::compose(Database::Postgres, Storage::Volume, third.name());
        let constraint = format!("node.hostname != {}", third.name());
        compose["services"]["db"]["deploy"]["placement"] = json!({ "constraints": [constraint] });
        compose["services"]["db"]["x-jaco"] = json!({ "standby": "sync" });
        let stack = Stack::new("bank", compose)?;
        site.ok(&format!("apply {}", stack.path()))?;
        let server = ledger_on(primary)?;
        server.fill(2)?;
        let writer = ledger_on(third)?.write_to("db")?;
        site.ok(&format!("node add ssh://root@{}", holder.name()))?;
        let installation = Installation { site, server, writer };
        installation.await_entry()?;
        Ok(installation)
    }

    /// Upgrades the cluster to another build, and returns the longest time between two commits. Fails
    /// unless the same server has all commits, and is in sync again.
    pub fn upgrade(&self) -> Result<Duration> {
        let site = self.site;
        let server = moves::server(&site.servers[PRIMARY])?;
        // One more byte makes another build.
        let publisher = Publisher::new()?;
        let next = publisher.dir().join("next");
        let copy = format!("(cat {}; echo) >{}", site.jaco.display(), next.display());
        shell(site.laptop.host(), &copy)?;
        let wait = longest_wait(&self.writer, || {
            let report = site.ok(&format!("cluster upgrade -y {}", publisher.bare(&next)?))?;
            let nodes = list(&report["nodes"])?;
            let n_upgraded = nodes.iter().filter(|node| node["state"] == "upgraded").count();
            ensure!(n_upgraded == site.servers.len(), "{report:#}");
            self.await_entry()
        })?;
        ensure!(moves::server(&site.servers[PRIMARY])? == server, "the server was restarted");
        self.server.verify(&self.writer.commits())?;
        Ok(wait)
    }

    fn await_entry(&self) -> Result<()> {
        await_entry_by(ENTRY_TIMEOUT, || self.site.jaco("status")?.json()).map(drop)
    }
}

/// Returns the only container of the deployment on a host.
pub fn ledger_on(host: &Host) -> Result<Ledger> {
    let container = Container::of_deployment(&host.engine(), "bank")?.pop();
    Ok(Ledger::in_container(host, &container.context("no container")?.id))
}
