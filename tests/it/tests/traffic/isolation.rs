//! Connectivity across nodes and isolation between deployments, also during faults.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::traffic::network_matrix::{Matrix, echo};
use jaco_it::traffic::topology::Endpoint;
use jaco_it::{ALL, Cluster, Run, pause, with_cluster};
use jaco_lab::{output, until_true};
use serde_json::{Value, json};

const DEPLOYMENTS: [&str; 2] = ["alpha", "beta"];

const RECOVERY_TIMEOUT: Duration = Duration::from_mins(1);

/// The most replies that a flow may miss and still count as uninterrupted.
const MISSED_MAX: u64 = 50;

/// Duration of the partition.
const CUT: Duration = Duration::from_secs(8);

#[test]
fn containers_reach_their_own_network_on_every_host_and_nothing_else() -> Result<()> {
    // The fourth host is a neighbour outside the cluster.
    with_cluster("network", 4, 3, |c| {
        for name in DEPLOYMENTS {
            // A replica on every node.
            let web = echo(&json!({ "deploy": { "replicas": 3 } }));
            c.node(0).deploy(name, json!({ "services": { "web": web } }))?;
        }
        let mut matrix = Matrix::new(c, &ALL, &DEPLOYMENTS)?;
        ensure!(matrix.topology.endpoints.len() == 6, "{:#?}", matrix.topology);
        watch_the_wire(matrix.cluster)?;
        let outcome = all_faults(&mut matrix);
        eprintln!("{}", matrix.summary());
        outcome
    })
}

fn all_faults(m: &mut Matrix<'_>) -> Result<()> {
    names_are_those_of_the_own_deployment(m)?;
    m.check_leak_detection()?;
    m.watch_idle()?;
    m.under_watch("daemons killed", daemons_killed)?;
    m.under_watch("routes flushed", routes_flushed)?;
    m.under_watch("tunnel deleted", tunnel_deleted)?;
    m.under_watch("partition", partition)?;
    m.under_watch("engine restarted", engine_restarted)?;
    m.under_watch("engine killed", engine_killed)?;
    // An engine cannot create networks after its chains were flushed, so this step is earlier.
    the_pool_grows_downwards(m)?;
    nothing_went_in_clear(m.cluster)?;
    // These come last because, without the table, outgoing packets are not masqueraded.
    m.watched("table deleted", table_deleted)?;
    m.watched("ruleset flushed", ruleset_flushed)?;
    leaks_are_detected_without_a_firewall(m)
}

fn names_are_those_of_the_own_deployment(m: &Matrix<'_>) -> Result<()> {
    for from in &m.topology.endpoints {
        let own: BTreeSet<Ipv4Addr> = m
            .topology
            .endpoints
            .iter()
            .filter(|to| to.deployment == from.deployment)
            .map(Endpoint::address)
            .collect();
        let deployment = &from.deployment;
        for name in ["web".to_owned(), format!("web.{deployment}.jaco.internal")] {
            let found = resolve(from, &name)?.exits(0)?.stdout;
            let found: BTreeSet<Ipv4Addr> =
                found.lines().filter_map(|line| line.trim().parse().ok()).collect();
            ensure!(found == own, "{} finds {name} at {found:?}, not {own:?}", from.replica);
        }
        let other = if deployment == "alpha" { "beta" } else { "alpha" };
        let stranger = resolve(from, &format!("web.{other}.jaco.internal"))?;
        ensure!(stranger.code != Some(0), "{} finds {other}: {}", from.replica, stranger.stdout);
        let page = format!("http://web.{deployment}.jaco.internal:8080/");
        m.cluster.node(from.node).exec(&from.id, &["client", "get", &page])?.exits(0)?;
    }
    Ok(())
}

fn resolve(from: &Endpoint, name: &str) -> Result<Run> {
    Run::of(&mut from.probe_in_container(&["client", "resolve", name]))
}

/// Installs a counter for unencrypted packets with pool addresses on the underlay.
fn watch_the_wire(c: &Cluster) -> Result<()> {
    let outside = "oifname != { \"wg-jaco\", \"lo\" } oifname != \"jaco-*\"";
    let rules = format!(
        "table inet wire {{\n counter bare {{ }}\n chain out {{\n \
         type filter hook postrouting priority 400; policy accept;\n \
         {outside} ip saddr 10.64.0.0/11 counter name bare\n \
         {outside} ip daddr 10.64.0.0/11 counter name bare\n }}\n}}"
    );
    for node in ALL {
        output(c.node(node).host().command("nft").arg(&rules))?;
    }
    Ok(())
}

fn nothing_went_in_clear(c: &Cluster) -> Result<()> {
    for node in ALL.map(|node| c.node(node)) {
        let shown = Run::of(
            node.host().command("nft").args(["-j", "list", "counter", "inet", "wire", "bare"]),
        )?;
        let shown: Value = serde_json::from_str(&shown.exits(0)?.stdout)?;
        let all = shown["nftables"].as_array().cloned().unwrap_or_default();
        let counter = all.iter().find_map(|one| one["counter"]["packets"].as_u64());
        ensure!(counter == Some(0), "{}: {shown:#}", node.name());
    }
    Ok(())
}

fn table_deleted(m: &mut Matrix<'_>) -> Result<()> {
    for node in ALL {
        let host = m.cluster.node(node).host();
        output(host.command("nft").args(["delete", "table", "inet", "jaco"]))?;
    }
    wait_for_firewalls(m)
}

fn ruleset_flushed(m: &mut Matrix<'_>) -> Result<()> {
    for node in ALL {
        m.cluster.node(node).host().flush_ruleset()?;
    }
    wait_for_firewalls(m)
}

fn wait_for_firewalls(m: &Matrix<'_>) -> Result<()> {
    for node in ALL {
        let host = m.cluster.node(node).host();
        until_true("the firewall to be restored", RECOVERY_TIMEOUT, || {
            let shown = Run::of(host.command("nft").args(["list", "table", "inet", "jaco"]))?;
            Ok(shown.code == Some(0))
        })?;
    }
    Ok(())
}

/// The mesh, the firewall and the bridges survive a killed daemon.
fn daemons_killed(m: &mut Matrix<'_>) -> Result<()> {
    for node in ALL {
        m.cluster.node_mut(node).daemon().kill()?;
    }
    m.holds_without_names()?;
    daemons_start(m)
}

fn daemons_start(m: &mut Matrix<'_>) -> Result<()> {
    for node in ALL {
        m.cluster.node_mut(node).daemon().start_again()?;
    }
    m.cluster.healthy(&ALL).map(drop)
}

fn routes_flushed(m: &mut Matrix<'_>) -> Result<()> {
    let host = m.cluster.node(1).host();
    Run::of(host.command("ip").args(["route", "flush", "dev", "wg-jaco"]))?.exits(0).map(drop)
}

fn tunnel_deleted(m: &mut Matrix<'_>) -> Result<()> {
    let host = m.cluster.node(2).host();
    Run::of(host.command("ip").args(["link", "del", "wg-jaco"]))?.exits(0).map(drop)
}

fn partition(m: &mut Matrix<'_>) -> Result<()> {
    m.cluster.lab().isolate(m.cluster.node(2).name())?;
    pause(CUT);
    m.cluster.lab().heal()?;
    m.cluster.healthy(&ALL).map(drop)
}

/// Without live-restore the engine stops its containers. The daemon restarts them, possibly with
/// other addresses.
fn engine_restarted(m: &mut Matrix<'_>) -> Result<()> {
    m.cluster.node(0).host().restart_engine()
}

fn engine_killed(m: &mut Matrix<'_>) -> Result<()> {
    let host = m.cluster.node(1).host();
    host.kill_engine()?;
    host.start_engine()
}

/// Checks that the watch detects real leaks while no daemon restores the firewall, and that flows
/// opened in that period end once the firewall is back.
fn leaks_are_detected_without_a_firewall(m: &mut Matrix<'_>) -> Result<()> {
    for node in ALL {
        m.cluster.node_mut(node).daemon().kill()?;
    }
    let report = m.watched("ruleset flushed without daemons", |m| {
        m.cluster.node(0).host().flush_ruleset()?;
        pause(Duration::from_secs(1));
        daemons_start(m)?;
        wait_for_firewalls(m)
    })?;
    ensure!(!report.leaks.is_empty(), "without a filter nothing arrives: {report:?}");
    Ok(())
}

fn the_pool_grows_downwards(m: &mut Matrix<'_>) -> Result<()> {
    let grow = |pool| ["cluster", "set", "ipam_pool", pool];
    let host = m.cluster.node(2).host();
    output(host.command("ip").args(["route", "add", "10.100.0.0/24", "dev", "lo"]))?;
    let error = m.cluster.node(0).fails(1, &grow("10.64.0.0/10"))?;
    ensure!(error["code"] == "pool_conflict" && error["details"]["host"] == host.name(), "{error}");

    let before = (m.cluster.start_times("alpha")?, m.topology.nodes.clone());
    let report =
        m.under_watch("pool grown", |m| m.cluster.node(0).ok(&grow("10.64.0.0/11")).map(drop))?;
    ensure!(report.outage.as_ref().is_none_or(|(missed, _)| *missed < MISSED_MAX), "{report:?}");

    m.cluster.node_mut(1).daemon().restart_with(&[("JACO_IPAM_POOL", "10.80.0.0/12")])?;
    m.cluster.healthy(&ALL)?;
    let web = echo(&json!({ "deploy": { "replicas": 3 } }));
    m.cluster.node(1).deploy("gamma", json!({ "services": { "web": web } }))?;
    let added = m.cluster.containers("gamma")?;
    ensure!(
        added.iter().all(|(_, container)| container.address.starts_with("10.64.")),
        "{added:?}"
    );
    let nodes = Matrix::new(m.cluster, &ALL, &["alpha", "gamma"])?.topology.nodes;
    ensure!(before == (m.cluster.start_times("alpha")?, nodes), "changed: {before:?}");
    m.cluster.node(1).ok(&["delete", "gamma", "--yes"])?;
    m.settle()
}
