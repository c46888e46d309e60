//! Interrupted clients, and daemons that restart or crash, cause no outage.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Run, probe, row_of, with_cluster};
use jaco_lab::{ChildGuard, until, until_true};
use serde_json::json;

const TIMEOUT: Duration = Duration::from_mins(1);

/// Clients of each kind of stream.
const FOLLOWERS: usize = 10;

#[test]
fn interruptions_cause_no_outage() -> Result<()> {
    with_cluster("interrupt", 2, 2, |c| {
        let web = probe(json!({
            "ports": ["8081:8080"],
            "deploy": { "placement": c.node(0).placement() },
            "x-jaco": { "routes": [{ "domain": "shop.test", "port": 8080, "tls": "off" }] },
        }));
        c.node(0).deploy("shop", json!({ "services": { "web": web } }))?;
        until_true("the route and the port", TIMEOUT, || is_served(c.node(1)))?;
        silent_streams_end_with_their_clients(c).context("streams")?;
        an_idle_connection_does_not_delay_a_stop(c.node_mut(1)).context("stop")?;
        the_only_replica_serves_while_its_daemon_is_gone(c).context("crash")
    })
}

/// Returns true if the node reaches the replica through both the route and the published port.
fn is_served(node: &Node) -> Result<bool> {
    let mut curl = node.host().command("curl");
    curl.args(["--silent", "--fail", "--fail-early", "--max-time", "20"]);
    curl.args(["--header", "Host: shop.test", "http://127.0.0.1/", "http://127.0.0.1:8081/"]);
    Ok(Run::of(&mut curl)?.code == Some(0))
}

fn open_files(node: &Node) -> Result<usize> {
    let pid = node.process().pid().context("the daemon does not run")?;
    Ok(std::fs::read_dir(format!("/proc/{pid}/fd"))?.count())
}

fn silent_streams_end_with_their_clients(c: &Cluster) -> Result<()> {
    // The replica's node has a connection to its engine for each log, and the clients' node has
    // their connections.
    let (engine_side, client_side) = (c.node(0), c.node(1));
    let before = (open_files(engine_side)?, open_files(client_side)?);
    let follow =
        [&["logs", "--follow", "shop"][..], &["audit", "--follow"], &["status", "--watch"]];
    let commands = follow.repeat(FOLLOWERS).into_iter().map(|args| client_side.command(args));
    let mut clients = commands.map(start_client).collect::<Result<Vec<_>>>()?;
    for client in &mut clients {
        ensure!(!first_line(client)?.is_empty(), "a client has ended");
    }
    // The margin is for pooled connections, which come and go.
    let margin = FOLLOWERS / 2;
    ensure!(open_files(engine_side)? > before.0 + margin, "the logs are not followed");
    drop(clients);
    until_true("the end of the streams", TIMEOUT, || {
        let now = (open_files(engine_side)?, open_files(client_side)?);
        Ok(now.0 <= before.0 + margin && now.1 <= before.1 + margin)
    })
}

fn start_client(mut command: Command) -> Result<ChildGuard> {
    Ok(ChildGuard(command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?))
}

fn first_line(client: &mut ChildGuard) -> Result<String> {
    let mut line = String::new();
    BufReader::new(client.0.stdout.as_mut().context("no output")?).read_line(&mut line)?;
    Ok(line)
}

fn an_idle_connection_does_not_delay_a_stop(node: &mut Node) -> Result<()> {
    node.daemon().restart_with(&[("JACO_INGRESS_STOP_TIMEOUT", "20s")])?;
    until_true("the restart", TIMEOUT, || is_served(node))?;
    let mut bash = node.host().command("bash");
    bash.args(["-ec", "exec 3<>/dev/tcp/127.0.0.1/8081; echo connected; exec cat <&3"]);
    let mut idle = start_client(bash)?;
    ensure!(first_line(&mut idle)? == "connected\n");
    node.daemon().interrupt()?;
    until("the end before the stop timeout", Duration::from_secs(19), || {
        node.daemon().exit_code()
    })?;
    node.wait_until_no_proxy_runs()?;
    node.daemon().start_again()?;
    until_true("the restart", TIMEOUT, || is_served(node))
}

fn the_only_replica_serves_while_its_daemon_is_gone(c: &mut Cluster) -> Result<()> {
    // This is the only voter, so it stays suspect: no leader can declare it down.
    c.node_mut(0).daemon().kill()?;
    until_true("the suspicion", TIMEOUT, || {
        let conditions = row_of(&c.node(1).view()?, c.node(0).name())["conditions"].to_string();
        Ok(conditions.contains("suspect"))
    })?;
    for _ in 0..10 {
        ensure!(is_served(c.node(1))?, "the replica is out of the route or the port");
    }
    c.node_mut(0).daemon().start_again()
}
