//! Hosts that answer their peers but cannot do their work are seen, avoided, and taken back.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Run, Stack, probe, row_of, with_cluster};
use jaco_lab::{SmallDisk, until, until_true};
use serde_json::{Value, json};

use super::ALL;

const TIMEOUT: Duration = Duration::from_mins(2);
const DOMAIN: &str = "shop.test";

/// The first leader, whose data directory is on a small disk.
const SMALL: usize = 0;
/// The host of the routed service, whose firewall is flushed.
const FLUSHED: usize = 1;
/// The host to which nothing happens.
const WELL: usize = 2;

#[test]
fn an_unfit_host_is_named_gets_no_work_and_returns() -> Result<()> {
    with_cluster("unfit", 3, 0, |c| {
        let disk = c.node_mut(SMALL).restart_on_small_disk(64 << 20)?;
        c.form("prod", ALL.len())?;
        deploy(c, 1)?;
        with_a_frozen_disk(c, &disk).context("a frozen disk")?;
        with_a_full_disk(c, &disk).context("a full disk")?;
        after_iptables_flush(c).context("iptables -F")?;
        with_a_foreign_drop(c).context("a rule that drops")?;
        after_nft_flush(c).context("nft flush ruleset")
    })
}

fn with_a_frozen_disk(c: &Cluster, disk: &SmallDisk) -> Result<()> {
    let frozen = disk.freeze()?;
    // The rollout begins before anyone knows of the disk.
    deploy(c, 2)?;
    is_unfit(c, SMALL, "disk_failing", "fsfreeze -u")?;
    ensure!(c.node(WELL).view()?["leader"] != c.node(SMALL).name(), "it still leads");
    // The only replica of the route is one that this node's log has never heard of.
    is_routed_by(c, SMALL)?;
    let refusal = c.node(SMALL).fails(1, &["scale", "shop/web=4"])?;
    ensure!(refusal["code"] == "storage_failed", "{refusal:#}");
    drop(frozen);
    c.healthy(&ALL).map(drop)
}

fn with_a_full_disk(c: &mut Cluster, disk: &SmallDisk) -> Result<()> {
    // Nothing is written meanwhile, so no write fails.
    disk.fill()?;
    is_unfit(c, SMALL, "disk_failing", "free space")?;
    deploy(c, 3)?;
    let placed = c.node(WELL).ok(&["ps", "--node", c.node(SMALL).name()])?;
    let mut rows = placed.as_array().into_iter().flatten();
    ensure!(rows.all(|row| row["revision"] != 3), "it has got a replica: {placed:#}");
    is_routed_by(c, SMALL)?;
    disk.free()?;
    until("the node to return", TIMEOUT, || {
        // After a failed write the daemon exits for a restart.
        let daemon = c.node_mut(SMALL).daemon();
        if daemon.exit_code()?.is_some() {
            daemon.start_again()?;
        }
        Ok((c.node(WELL).view()?["quorum"]["can_lose"] == 1).then_some(()))
    })?;
    c.healthy(&ALL).map(drop)
}

fn after_iptables_flush(c: &Cluster) -> Result<()> {
    on_flushed(c, "iptables", "-P FORWARD DROP")?;
    on_flushed(c, "iptables", "-F")?;
    is_routed_by(c, WELL)
}

fn with_a_foreign_drop(c: &Cluster) -> Result<()> {
    on_flushed(c, "nft", "add table inet admin")?;
    let chain = "{ type filter hook forward priority 10 ; policy drop ; }";
    on_flushed(c, "nft", &format!("add chain inet admin forward {chain}"))?;
    is_unfit(c, FLUSHED, "packets_dropped", "nft list ruleset")?;
    let path = c.node(WELL).jaco(&["why", "path", "shop-web-0", "shop-front-0:8080"])?;
    ensure!(path.stdout.contains("does not pass the packets"), "{path:?}");
    Ok(())
}

fn after_nft_flush(c: &Cluster) -> Result<()> {
    on_flushed(c, "nft", "flush ruleset")?;
    is_routed_by(c, WELL)?;
    is_unfit(c, FLUSHED, "starts_failing", "systemctl restart docker")?;
    let web = probe(json!({ "deploy": { "replicas": 3 } }));
    c.node(WELL).deploy("new", json!({ "services": { "web": web } }))?;
    ensure!(!c.nodes_running("new", "web")?.contains(&FLUSHED), "it has got a replica");
    c.node(FLUSHED).host().restart_engine()?;
    c.healthy(&ALL)?;
    for kind in ["container", "network", "image"] {
        let listed = c.node(FLUSHED).host().docker_output(&[kind, "ls"])?;
        ensure!(!listed.contains("jaco-trial"), "the trial has left a {kind}");
    }
    Ok(())
}

/// Replaces every replica, and waits for the end of the rollout.
fn deploy(c: &Cluster, version: u32) -> Result<()> {
    let environment = json!({ "VERSION": version.to_string() });
    let front = probe(json!({
        "environment": environment,
        "deploy": { "placement": c.node(FLUSHED).placement() },
        "x-jaco": { "routes": [{ "domain": DOMAIN, "port": 8080, "tls": "off" }] },
    }));
    let web = probe(json!({ "environment": environment, "deploy": { "replicas": 3 } }));
    let stack = Stack::new("shop", json!({ "services": { "front": front, "web": web } }))?;
    // The first attempt may go to a leader that cannot write.
    until_true("a rollout", TIMEOUT, || {
        let applied = c.node(WELL).jaco(&["apply", &stack.path(), "--timeout", "90s"])?;
        Ok(applied.code == Some(0))
    })
}

/// Waits until the node has the condition, and checks that every command shows it.
fn is_unfit(c: &Cluster, node: usize, condition: &str, remedy: &str) -> Result<()> {
    let (name, observer) = (c.node(node).name(), c.node(WELL));
    let has_condition = |defect: &&Value| defect["condition"] == condition;
    let (view, defect) = until(condition, TIMEOUT, || {
        let view = observer.view()?;
        let mut defects = row_of(&view, name)["defects"].as_array().into_iter().flatten();
        let defect = defects.find(has_condition).cloned();
        // A leader that gives way leaves a moment without one.
        let has_leader = view["leader"].is_string();
        Ok(if has_leader { defect.map(|defect| (view, defect)) } else { None })
    })?;
    ensure!(defect["hint"].to_string().contains(remedy), "{defect:#}");
    ensure!(view["quorum"] == json!({ "voters": 3, "healthy": 2, "can_lose": 0 }), "{view:#}");
    let listed = observer.jaco(&["node", "ls"])?.stdout;
    ensure!(listed.contains(&condition.to_uppercase()), "{listed}");
    for command in [&["status"][..], &["cluster", "status"], &["doctor"], &["why", "node", name]] {
        let shown = observer.jaco(command)?.stdout;
        let words = shown.split_whitespace().collect::<Vec<_>>().join(" ");
        ensure!(words.contains(remedy), "{command:?} lacks the remedy: {shown}");
    }
    // The problems of an earlier step are listed until their alerts have ended.
    let problems = observer.problems("node_unfit")?;
    ensure!(problems.iter().any(|problem| problem["subject"] == name), "{problems:#?}");
    Ok(())
}

/// Waits until a request to the ingress of a node succeeds.
fn is_routed_by(c: &Cluster, node: usize) -> Result<()> {
    until_true("a response", TIMEOUT, || {
        let mut stream = TcpStream::connect((c.node(node).host().address(), 80))?;
        stream.set_read_timeout(Some(Duration::from_secs(2)))?;
        write!(stream, "GET / HTTP/1.1\r\nHost: {DOMAIN}\r\nConnection: close\r\n\r\n")?;
        let status = BufReader::new(stream).lines().next();
        Ok(matches!(status, Some(Ok(line)) if line.contains("200")))
    })
}

fn on_flushed(c: &Cluster, program: &str, arguments: &str) -> Result<()> {
    let mut command = c.node(FLUSHED).host().command(program);
    Run::of(command.args(arguments.split(' ')))?.exits(0).map(drop)
}
