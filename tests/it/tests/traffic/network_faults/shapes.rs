//! A site serves large pages, and its database survives a host, on networks other than one LAN.

use std::fs;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::{Bank, GROUP, Storage};
use jaco_it::data::moves::pinned;
use jaco_it::data::standbys;
use jaco_it::install::site::shell;
use jaco_it::{Cluster, Node, Runbook, now, probe, with_cluster};
use jaco_lab::ledger::Database;
use jaco_lab::{Host, ipv6_of, output, until_every};
use serde_json::json;

const FIRST: usize = 0;
const SECOND: usize = 1;
/// The host that is far away or behind the VPN. It has the database's client.
const REMOTE: usize = 2;
const ALL: [usize; 3] = [FIRST, SECOND, REMOTE];

const PAGE: &str = "reference/vpn.md";
const LARGE_BYTES: usize = 100_000;
const TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[test]
fn a_site_on_hosts_with_public_and_private_interfaces() -> Result<()> {
    with_cluster("public", 3, 0, |c| {
        let visitor = c.lab().add_public_network()?;
        // The daemons select their addresses again.
        c.configure(|_| json!({}))?;
        c.form("public", 3)?;
        deploy_pages(c.node(REMOTE))?;
        let visit = |c: &Cluster, node: usize| {
            carries_large_pages(&visitor, c.node(node).host().public_address())
        };
        ALL.into_iter().try_for_each(|node| visit(c, node))?;
        survives_the_first_host(c)?;
        visit(c, SECOND)
    })
}

#[test]
fn a_site_with_a_distant_host_that_loses_packets() -> Result<()> {
    with_cluster("distant", 3, 0, |c| {
        let _relay = c.lab().move_away(c.node(REMOTE).host(), Duration::from_millis(40), 0.01)?;
        c.form("distant", 3)?;
        deploy_pages(c.node(REMOTE))?;
        survives_the_first_host(c)?;
        await_mtu(c, &[SECOND, REMOTE], 1420)
    })
}

#[test]
fn a_site_over_a_vpn_as_the_manual_has_it() -> Result<()> {
    with_cluster("vpn", 3, 0, |c| {
        c.lab().add_vpn(c.node(REMOTE).host())?;
        ALL.into_iter().try_for_each(|node| configure_by_the_manual(c.node_mut(node)))?;
        let manual = Runbook::new()?;
        manual.run(c, &format!("{PAGE}#Create the cluster"), &[FIRST])?;
        c.node(FIRST).wait_until_ready()?;
        for node in [SECOND, REMOTE] {
            manual.run(c, &format!("{PAGE}#Create the cluster#2"), &[FIRST, node])?;
        }
        c.healthy(&ALL)?;
        deploy_pages(c.node(REMOTE))?;
        await_mtu(c, &ALL, 1200)?;
        serve_large_pages(c, &ALL)?;
        let checked = manual.run(c, &format!("{PAGE}#Check the path"), &[FIRST])?;
        ensure!(checked.contains("MTU 1200, probes pass both ways"), "{checked}");
        trusts_a_tunnel(c)?;
        survives_the_first_host(c)
    })
}

#[test]
fn a_host_behind_a_vpn_joins_running_containers_over_ipv6() -> Result<()> {
    with_cluster("routed-vpn", 2, 0, |c| {
        let both = [FIRST, SECOND];
        let remote = c.node(SECOND).host();
        c.lab().add_routed_vpn(remote)?;
        let addresses = [c.node(FIRST).host().address(), remote.vpn_address()].map(ipv6_of);
        let at = |node: usize, port: u16| format!("[{}]:{port}", addresses[node]);
        c.configure(
            |node| json!({ "listen_addr": at(node, 7000), "cluster_addr": at(node, 7001) }),
        )?;
        c.form("routed", 1)?;
        deploy_pages(c.node(FIRST))?;
        await_mtu(c, &[FIRST], 1420)?;
        let before = c.start_times("pages")?;

        let peer = format!("--peer={}", at(FIRST, 7000));
        let token = format!("--token={}", c.token(FIRST)?);
        c.node(SECOND).ok(&["node", "join", &peer, &token, "--no-systemd-enable"])?;
        c.healthy(&both)?;
        await_mtu(c, &both, 1200)?;
        serve_large_pages(c, &both)?;
        ensure!(c.start_times("pages")? == before, "the new MTU has restarted a container");
        Ok(())
    })
}

fn configure_by_the_manual(node: &mut Node) -> Result<()> {
    let settings = Runbook::file(PAGE, "/etc/jaco/jacod.yaml")?
        + &Runbook::file(PAGE, "/etc/jaco/jacod.yaml, on each host with a connector")?;
    node.configure(&settings.replace("100.64.0.1", &node.host().vpn_address().to_string()))
}

/// Deploys one web server on `server`, so that the other nodes reach it through the mesh.
fn deploy_pages(server: &Node) -> Result<()> {
    let route = json!({ "domain": "pages.test", "port": 8080, "tls": "off" });
    let compose =
        json!({ "services": { "web": probe(json!({ "x-jaco": { "routes": [route] } })) } });
    server.deploy("pages", pinned(compose, "web", server)).map(drop)
}

fn survives_the_first_host(c: &mut Cluster) -> Result<()> {
    let mut bank = Bank::open(c, Database::Postgres, Storage::Volume, 2)?;
    bank.keep_standby(c, &json!({ "node": c.node(SECOND).name() }))?;
    standbys::await_refresh(c.node(SECOND), &bank)?;
    serve_large_pages(c, &ALL)?;
    let nodes = c.node(FIRST).jaco(&["node", "list"])?.exits(0)?.stdout;
    ensure!(!nodes.contains("PATH_BROKEN") && !nodes.contains("SMALL_ONLY"), "{nodes}");

    c.lose(FIRST)?;
    c.await_down(FIRST, REMOTE)?;
    bank.accept_loss(standbys::time(c.node(SECOND), &bank)?..now());
    c.node(REMOTE).ok(&["--yes", "promote", GROUP])?;
    standbys::await_start(c.node(SECOND), &bank)?;
    bank.has_commits_on(c.node(SECOND))?;
    serve_large_pages(c, &[SECOND, REMOTE]).context("after the loss")
}

fn await_mtu(c: &Cluster, nodes: &[usize], mtu: u16) -> Result<()> {
    for node in nodes.iter().map(|node| c.node(*node)) {
        until_every(&format!("MTU {mtu} on {}", node.name()), TIMEOUT, POLL_INTERVAL, || {
            let link = shell(node.host(), "ip link show wg-jaco")?;
            Ok(link.contains(&format!(" mtu {mtu} ")).then_some(()))
        })?;
    }
    Ok(())
}

fn serve_large_pages(c: &Cluster, nodes: &[usize]) -> Result<()> {
    for node in nodes.iter().map(|node| c.node(*node)) {
        carries_large_pages(node.host(), Ipv4Addr::LOCALHOST)
            .with_context(|| format!("through {}", node.name()))?;
    }
    Ok(())
}

/// Waits until a small page arrives. A large one must then pass both ways at the first attempt.
fn carries_large_pages(visitor: &Host, entry: Ipv4Addr) -> Result<()> {
    until_every("a small page", TIMEOUT, POLL_INTERVAL, || {
        Ok(curl(visitor, &[&format!("http://{entry}/")]).ok())
    })?;
    let page = "x".repeat(LARGE_BYTES);
    let file = visitor.data_dir().join("page");
    fs::write(&file, &page)?;
    let url = format!("http://{entry}/file?path=/page");
    curl(visitor, &["--data-binary", &format!("@{}", file.display()), &url])?;
    let received = curl(visitor, &[&url])?;
    ensure!(received == page, "another page of {} bytes has arrived", received.len());
    Ok(())
}

/// Sends what the connector of a tunnel sends.
fn trusts_a_tunnel(c: &Cluster) -> Result<()> {
    let args = [
        "-HX-Forwarded-Proto: https",
        "-HX-Forwarded-For: 198.51.100.7",
        "http://127.0.0.1/headers",
    ];
    let seen = curl(c.node(FIRST).host(), &args)?.to_lowercase();
    ensure!(seen.contains("x-forwarded-proto: https") && seen.contains("198.51.100.7"), "{seen}");
    Ok(())
}

fn curl(visitor: &Host, args: &[&str]) -> Result<String> {
    let mut command = visitor.command("curl");
    command.args(["-fsS", "--noproxy", "*", "--max-time", "30", "-H", "Host: pages.test"]);
    output(command.args(args))
}
