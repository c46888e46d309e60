//! The site on which `jaco cluster reboot` is tested, both on lab hosts and in guests: three nodes with
//! an entry, PostgreSQL in sync, and a visitor whose every request commits.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use jaco_lab::ledger::Database;
use jaco_lab::{Visitor, until_every};
use serde_json::{Value, json};

use super::site::Site;
use crate::data::sync::is_in_sync;
use crate::traffic::entry;
use crate::{Run, Stack, list, now};

/// Allows for emulated guests.
const SYNC_TIMEOUT: Duration = Duration::from_mins(15);
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Exceeds the longest request hold.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(45);

/// The running site and its visitor.
#[derive(Debug)]
pub struct VisitedSite<'a> {
    site: &'a Site<'a>,
    visitor: Visitor,
    began: SystemTime,
}

impl<'a> VisitedSite<'a> {
    /// Makes a cluster of `hosts`, which must have the image of [`Database::Postgres`].
    pub fn open(site: &'a Site<'a>, hosts: &[String], address: IpAddr) -> Result<VisitedSite<'a>> {
        let (first, others) = hosts.split_first().context("no hosts")?;
        site.ok(&format!("cluster init ssh://root@{first} --name home --timeout 10m"))?;
        for host in others {
            site.ok(&format!("node add ssh://root@{host} --timeout 10m"))?;
        }
        let stack = Stack::new("bank", compose())?;
        site.ok(&format!("apply {} --timeout 15m", stack.path()))?;
        in_database(site, "/ledger fill 1000")?;
        site.ok(&format!("cluster set entry.address={address}"))?;
        until_every("the entry into sync", SYNC_TIMEOUT, POLL_INTERVAL, || {
            Ok(is_in_sync(&standby(site)?).then_some(()))
        })?;
        let visitor = Visitor::writing(site.laptop.host(), address, REQUEST_TIMEOUT)?;
        entry::await_answers(&visitor)?;
        Ok(VisitedSite { site, visitor, began: now() })
    }

    /// Returns the node of the database.
    pub fn primary(&self) -> Result<String> {
        Ok(standby(self.site)?["primary"].as_str().context("no primary")?.to_owned())
    }

    /// Checks that the cluster is as whole as it was, that no request has failed, and that the
    /// database has each write.
    pub fn check(&self) -> Result<()> {
        let standby = standby(self.site)?;
        ensure!(is_in_sync(&standby), "{standby:#}");
        let cluster = self.site.ok("cluster status")?;
        ensure!(cluster["quorum"]["healthy"] == 3, "{cluster:#}");
        for node in list(&cluster["nodes"])? {
            let has_mark = node["labels"].to_string().contains("jaco.reboot");
            ensure!(node["schedulable"] == true && !has_mark, "{node:#}");
        }
        entry::has_always_answered(&self.visitor, self.began)?;
        let commits = self.visitor.successes_since(self.began);
        let rows = in_database(self.site, &query("SELECT n FROM entries"))?;
        let stored: BTreeSet<u64> = rows.lines().map(str::parse).collect::<Result<_, _>>()?;
        let n_lost = commits.iter().filter(|commit| !stored.contains(&commit.number)).count();
        ensure!(n_lost == 0, "{n_lost} of {} acknowledged writes are lost", commits.len());
        Ok(())
    }
}

/// Returns the hosts that a report has in `state`.
pub fn hosts_in<'a>(report: &'a Value, state: &str) -> Result<Vec<&'a str>> {
    let rows = list(&report["nodes"])?.iter().filter(|row| row["state"] == state);
    Ok(rows.filter_map(|row| row["host"].as_str()).collect())
}

fn compose() -> Value {
    let database = Database::Postgres;
    let mut db = database.server("data");
    db["healthcheck"] = healthcheck(&json!(["CMD-SHELL", query("SELECT max(n) FROM entries")]));
    db["x-jaco"] = json!({ "standby": "sync" });
    let connect = "import socket; socket.create_connection(('127.0.0.1', 8000))";
    let web = json!({
        "image": database.image(),
        "pull_policy": "never",
        "command": ["python3", "/ledger_site.py", "db"],
        "environment": { "TESTS_CONNECTIONS": "1" },
        "depends_on": ["db"],
        "stop_signal": "SIGKILL",
        "healthcheck": healthcheck(&json!(["CMD", "python3", "-c", connect])),
        "deploy": { "replicas": 2, "update_config": { "monitor": "500ms" } },
        "x-jaco": { "routes": [{ "domain": "shop.test", "port": 8000, "tls": "off" }] },
    });
    json!({ "services": { "db": db, "web": web }, "volumes": { "data": {} } })
}

fn healthcheck(test: &Value) -> Value {
    json!({ "test": test, "interval": "5s", "timeout": "1m", "retries": 100 })
}

fn query(statement: &str) -> String {
    format!("echo '{statement};' | /ledger session 127.0.0.1")
}

fn in_database(site: &Site<'_>, script: &str) -> Result<String> {
    let mut command = site.laptop.command(&site.jaco);
    Ok(Run::of(command.args(["exec", "bank/db", "sh", "-c", script]))?.exits(0)?.stdout)
}

fn standby(site: &Site<'_>) -> Result<Value> {
    Ok(site.jaco("status")?.json()?["deployments"][0]["standbys"][0].clone())
}
