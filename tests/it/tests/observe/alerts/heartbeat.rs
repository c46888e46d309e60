//! The heartbeat of real daemons, and the single host that it makes ready for production.
//!
//! A new URL and a new leader call at once, so nothing here waits for a minute. The core's
//! `heartbeat.txt` has the times.

use std::fs;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Run, list, probe, unix_ms, with_cluster};
use jaco_lab::{SftpServer, until, until_true};
use serde_json::json;

use super::cluster_settings::{no_file_has, no_reply_has, path_on, run_as_host};
use super::{ALL, Receivers, SECRET, TIMEOUT};

#[test]
fn the_heartbeat_follows_the_leader_and_no_restored_cluster_sends_it() -> Result<()> {
    with_cluster("heartbeat", 3, 1, |c| {
        let monitor = Receivers::start(c)?;
        a_wrong_url_is_refused_or_shown(c.node(0), &monitor)?;
        let url =
            format!("https://{}:8443/api/push/hush-good?status=up&msg=OK&ping=", monitor.address);
        let setting = json!({ "url": url, "ca_file": monitor.directory.join("tls.crt") });
        c.node(0).ok(&["cluster", "set", &format!("heartbeat={setting}")])?;
        await_call(&monitor, c.node(0))?;
        a_single_host_becomes_ready(c, &monitor)?;
        maintenance_is_shown(c.node(0))?;

        let backup = path_on(c.node(0), "backup");
        c.node(0).ok(&["backup", "--plaintext", "--images", "none", "--output", &backup])?;
        the_next_leader_calls(c, &monitor)?;
        c.nodes().iter().try_for_each(|node| no_file_has(node, "hush-", "heartbeat"))?;
        a_drill_has_no_heartbeat(c, &backup)
    })
}

fn a_wrong_url_is_refused_or_shown(node: &Node, monitor: &Receivers) -> Result<()> {
    let address = &monitor.address;
    ensure!(advice(node, "heartbeat")? == "to_do");
    for url in [format!("{address}/hush-good"), format!("http://{address}:80800/hush-good")] {
        let error = node.json(&["cluster", "set", &format!("heartbeat={url}")])?.error()?;
        ensure!(error["details"]["field"] == "heartbeat", "{error}");
        ensure!(!error.to_string().contains(SECRET), "{error}");
    }
    node.ok(&["cluster", "set", &format!("heartbeat=http://{address}:8080/hush-gone")])?;
    let line =
        "heartbeat_failing: the last call of the heartbeat has failed: the server returned 404";
    until_true("the failure", TIMEOUT, || Ok(node.jaco(&["status"])?.stdout.contains(line)))?;
    ensure!(advice(node, "heartbeat")? == "to_do");
    no_reply_has(node, SECRET)
}

fn a_single_host_becomes_ready(c: &Cluster, receivers: &Receivers) -> Result<()> {
    let node = c.node(0);
    let server = SftpServer::start(c.lab().address())?;
    let identity = server.identity().display().to_string();
    let (url, host_key) = (server.url(), server.host_key()?);
    let login = ["--identity", &identity, "--host-key", &host_key];
    node.ok(&[&["volume", "target", "add", "offsite", &url], &login[..]].concat())?;
    node.ok(&["cluster", "recovery-key", "create", "--key-file", &path_on(node, "recovery.key")])?;
    let schedule = format!("backup.schedule={} * * * * *", (unix_ms() / 1_000 + 3) % 60);
    let channel = format!("notify.ops={}", receivers.hook(&json!({})));
    node.ok(&["cluster", "set", &schedule, "backup.to=offsite", &channel])?;
    until_true("the backup", TIMEOUT, || Ok(advice(node, "cluster_backup")? == "fine"))?;

    let report = run_as_host(node, &["-o", "json", "doctor"])?.json()?;
    ensure!(report["production"]["ready"] == true, "{report:#}");
    let text = run_as_host(node, &["doctor"])?.exits(0)?.stdout;
    ensure!(text.contains("Note: The cluster has a single node, so nothing takes over."), "{text}");
    ensure!(text.contains("Fine: The cluster calls the URL of its heartbeat"), "{text}");
    node.ok(&["cluster", "set", "backup.schedule-", "backup.to-"]).map(drop)
}

fn maintenance_is_shown(node: &Node) -> Result<()> {
    let compose = |is_on: bool| {
        let route =
            json!({ "domain": "shop.test", "port": 8080, "tls": "off", "maintenance": is_on });
        json!({ "services": { "web": probe(json!({ "x-jaco": { "routes": [route] } })) } })
    };
    let says = |args: &[&str], part: &str| -> Result<()> {
        let run = node.jaco(args)?.exits(0)?;
        ensure!(run.stdout.contains(part) || run.stderr.contains(part), "{run:?}");
        Ok(())
    };
    let shown = "visitors of shop.test get the maintenance page";
    let stack = node.deploy("shop", compose(true))?;
    says(&["status"], &format!("Maintenance:\nshop: {shown}\n"))?;
    says(&["why", "shop"], shown)?;
    stack.write(compose(false))?;
    says(&["plan", "--strict", &stack.path()], "~ shop.test  maintenance ends")?;
    says(
        &["apply", "--strict", &stack.path()],
        "notice: the apply ends the maintenance of shop.test",
    )?;
    ensure!(!node.jaco(&["status"])?.stdout.contains(shown));
    says(
        &["rollback", "shop"],
        "warning: the rollback turns the maintenance page of shop.test on",
    )?;
    says(&["status"], shown)
}

fn the_next_leader_calls(c: &mut Cluster, monitor: &Receivers) -> Result<()> {
    c.join(1, 0)?;
    c.join(2, 0)?;
    let first = c.healthy(&ALL)?;
    await_call(monitor, c.node(first))?;
    c.node_mut(first).daemon().kill()?;
    let others = Vec::from_iter(ALL.into_iter().filter(|node| *node != first));
    let caller = until("a call of another node", TIMEOUT, || {
        let last = callers(monitor)?.pop();
        Ok(others.iter().copied().find(|node| Some(address_of(c.node(*node))) == last))
    })?;
    let view = c.node(caller).view()?;
    ensure!(view["leader"] == c.node(caller).name(), "{view:#}");
    others.iter().try_for_each(|node| c.node_mut(*node).daemon().kill())
}

fn a_drill_has_no_heartbeat(c: &mut Cluster, backup: &str) -> Result<()> {
    for directory in ["node", "raft"] {
        fs::remove_dir_all(c.node(1).daemon_dir().join(directory))?;
    }
    let mut restore = c.node(1).command(&["restore", "--input", backup]);
    let report = Run::of(restore.env("JACO_DATA_DIR", c.node(1).daemon_dir()))?.exits(0)?.stdout;
    ensure!(report.contains("jaco cluster set heartbeat=URL"), "{report}");
    c.node_mut(1).daemon().start_again()?;
    c.node(1).wait_until_ready()?;
    let settings = c.node(1).ok(&["cluster", "get"])?;
    ensure!(settings["settings"]["notify.ops"]["source"] == "cluster", "{settings}");
    ensure!(settings["settings"]["heartbeat"]["source"] == "default", "{settings}");
    Ok(())
}

/// Returns the result that `doctor` gives a topic.
fn advice(node: &Node, topic: &str) -> Result<String> {
    let report = run_as_host(node, &["-o", "json", "doctor"])?.json()?;
    let found = list(&report["production"]["advice"])?.iter().find(|one| one["topic"] == topic);
    Ok(found.and_then(|one| one["result"].as_str()).context("no advice")?.to_owned())
}

/// Waits until the last call is from `node`.
fn await_call(monitor: &Receivers, node: &Node) -> Result<()> {
    until_true(&format!("a call of {}", node.name()), TIMEOUT, || {
        Ok(callers(monitor)?.pop() == Some(address_of(node)))
    })
}

fn callers(monitor: &Receivers) -> Result<Vec<String>> {
    let text = fs::read_to_string(monitor.directory.join("heartbeats"))?;
    Ok(text.lines().map(str::to_owned).collect())
}

fn address_of(node: &Node) -> String {
    node.host().address().to_string()
}
