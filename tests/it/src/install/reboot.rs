//! The cluster on which `jaco cluster reboot` is tested: three nodes with an entry, and a site whose
//! PostgreSQL is in sync. Lab hosts run Django. Emulated guests run the ledger's site, which is lighter.

use std::fs;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::applications::{Application, User, ledger_load_command};
use jaco_lab::ledger::{Database, Entries};
use jaco_lab::{Lab, until_every};
use serde_json::{Value, json};

use super::site::Site;
use crate::data::sync::is_in_sync;
use crate::traffic::entry;
use crate::traffic::open_load::{OpenLoad, Traffic};
use crate::{Run, Stack, list};

const DOMAIN: &str = "shop.test";

/// Allows for emulated guests.
const SYNC_TIMEOUT: Duration = Duration::from_mins(15);
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Makes a cluster of `hosts`, with its entry at `address`.
pub fn form_cluster(site: &Site<'_>, hosts: &[String], address: IpAddr) -> Result<()> {
    let (first, others) = hosts.split_first().context("no hosts")?;
    site.ok(&format!("cluster init ssh://root@{first} --name home --timeout 10m"))?;
    for host in others {
        site.ok(&format!("node add ssh://root@{host} --timeout 10m"))?;
    }
    site.ok(&format!("cluster set entry.address={address}")).map(drop)
}

/// Deploys Django behind PgBouncer as `site`, and runs `work` under load. Its uploads switch over
/// together with its database.
pub fn with_django(site: &Site<'_>, lab: &Lab, work: impl FnOnce() -> Result<()>) -> Result<()> {
    let django = Application::DjangoWithPgBouncer;
    django.import(lab)?;
    let web = json!({ "x-jaco": { "routes": [route()] } });
    let keys = json!({ "services": { "web": web }, "x-jaco": { "standby": "sync" } });
    let overlay = Stack::new("site", keys)?;
    let usual = overlay.dir().join("usual.yaml");
    fs::write(&usual, django.compose()?)?;
    // A lab has no registry that could resolve the tags.
    let files = format!("-f {} -f {}/compose.yaml", usual.display(), overlay.path());
    site.ok(&format!("apply --resolve-image never {files} --timeout 15m"))?;
    await_sync(site)?;

    let user = User::new(django, lab.add_outsider()?, entry::address(lab)).with_domain(DOMAIN);
    let (traffic, ()) = OpenLoad::during(&user, |_| work())?;
    check(site, &traffic)?;
    user.rows()?.check_all(&traffic.acknowledged())
}

/// Like [`with_django`], on hosts that have the image of [`Database::Postgres`]. The load comes from
/// the laptop.
pub fn with_ledger(
    site: &Site<'_>,
    address: IpAddr,
    work: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let stack = Stack::new("bank", ledger_compose())?;
    site.ok(&format!("apply {} --timeout 15m", stack.path()))?;
    in_database(site, "/ledger fill 1000")?;
    await_sync(site)?;

    let load = ledger_load_command(site.laptop.host(), address, DOMAIN);
    let (traffic, ()) = OpenLoad::of_command(load, |_| work())?;
    check(site, &traffic)?;
    let rows = in_database(site, &query("SELECT n FROM entries"))?;
    let stored: Entries = rows.lines().map(str::parse::<u64>).collect::<Result<_, _>>()?;
    let writes = traffic.acknowledged();
    let n_lost = stored.missing(&writes).len();
    ensure!(n_lost == 0, "{n_lost} of {} acknowledged writes are lost", writes.len());
    Ok(())
}

/// Returns the node of the database.
pub fn primary(site: &Site<'_>) -> Result<String> {
    Ok(standby(site)?["primary"].as_str().context("no primary")?.to_owned())
}

/// Returns the hosts that a report has in `state`.
pub fn hosts_in<'a>(report: &'a Value, state: &str) -> Result<Vec<&'a str>> {
    let rows = list(&report["nodes"])?.iter().filter(|row| row["state"] == state);
    Ok(rows.filter_map(|row| row["host"].as_str()).collect())
}

fn await_sync(site: &Site<'_>) -> Result<()> {
    until_every("the entry into sync", SYNC_TIMEOUT, POLL_INTERVAL, || {
        Ok(is_in_sync(&standby(site)?).then_some(()))
    })
}

/// Checks that no request has failed, and that the cluster is as whole as it was.
fn check(site: &Site<'_>, traffic: &Traffic) -> Result<()> {
    ensure!(traffic.n_failed() == 0, "{traffic}");
    let standby = standby(site)?;
    ensure!(is_in_sync(&standby), "{standby:#}");
    let cluster = site.ok("cluster status")?;
    ensure!(cluster["quorum"]["healthy"] == 3, "{cluster:#}");
    for node in list(&cluster["nodes"])? {
        let has_mark = node["labels"].to_string().contains("jaco.reboot");
        ensure!(node["schedulable"] == true && !has_mark, "{node:#}");
    }
    Ok(())
}

fn route() -> Value {
    json!({ "domain": DOMAIN, "port": 8000, "tls": "off" })
}

fn ledger_compose() -> Value {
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
        "x-jaco": { "routes": [route()] },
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
