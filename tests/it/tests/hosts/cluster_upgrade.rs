//! `jaco cluster upgrade` takes three hosts of the last release to this version, under load.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::install::release::{CRASH, Publisher};
use jaco_it::install::site::{Site, inventory, is_unchanged, shell};
use jaco_it::{Container, Load, Stack, list, probe, unix_ms};
use jaco_lab::{Lab, LabOptions, Release, until_true};
use serde_json::{Value, json};

const VERSION: &str = concat!("v", env!("CARGO_PKG_VERSION"));
const TIMEOUT: Duration = Duration::from_mins(2);

/// Only the first node is named, so the others are found by their addresses.
const UPGRADE: &str = "--server ssh://root@node-1 cluster upgrade";

struct Trial<'a> {
    site: Site<'a>,
    publisher: Publisher,
}

impl Trial<'_> {
    fn jaco_on(&self, server: usize, line: &str) -> Result<Value> {
        let output = shell(&self.site.servers[server], &format!("jaco -o json {line}"))?;
        serde_json::from_str(&output).context(output)
    }

    /// Returns the ID and start time of every container.
    fn containers(&self) -> Result<Vec<(String, Value)>> {
        let mut all = Vec::new();
        for engine in self.site.servers.iter().map(jaco_lab::Host::engine) {
            for container in Container::of_deployment(&engine, "shop")? {
                ensure!(container.state == "running", "{container:?}");
                let started_at = engine.inspect(&container.id)?["State"]["StartedAt"].take();
                all.push((container.id.clone(), started_at));
            }
        }
        Ok(all)
    }

    /// Waits until `server` counts this many voters as reachable.
    fn until_voters(&self, server: usize, healthy: Value) -> Result<()> {
        until_true("the voters", TIMEOUT, || {
            let view = self.jaco_on(server, "cluster status").unwrap_or_default();
            Ok(view["initialized"] == true && view["quorum"]["healthy"] == healthy)
        })
    }
}

/// Returns each node's state in the order of the upgrade.
fn states(report: &Value) -> Result<Vec<&str>> {
    Ok(list(&report["nodes"])?.iter().filter_map(|node| node["state"].as_str()).collect())
}

fn install_the_release(t: &Trial<'_>, release: &std::path::Path) -> Result<()> {
    let first = &t.site.servers[0];
    for host in t.site.servers {
        shell(host, &format!("{} install", release.display()))?;
    }
    shell(first, "jaco cluster init")?;
    for host in &t.site.servers[1..] {
        let issued = t.jaco_on(0, "node issue-join-token")?;
        let token = issued["token"].as_str().context("no token")?;
        shell(host, &format!("jaco node join --peer {}:7000 --token {token}", first.address()))?;
    }
    t.until_voters(0, json!(3))?;
    let route = json!({ "domain": "shop.test", "port": 8080, "tls": "off" });
    let web = probe(json!({ "deploy": { "mode": "global" }, "x-jaco": { "routes": [route] } }));
    // Both the upgrade that fails and the one that passes begin with this node.
    let placement = json!({ "constraints": ["node.hostname==node-2"] });
    let one =
        probe(json!({ "deploy": { "placement": placement }, "x-jaco": { "singleton": true } }));
    let stack = Stack::new("shop", json!({ "services": { "web": web, "one": one } }))?;
    shell(first, &format!("jaco apply {}", stack.path()))?;
    t.site.servers.iter().try_for_each(|host| Load::until_served(host, TIMEOUT))
}

fn a_crashing_daemon_is_taken_back_and_the_others_are_untouched(t: &Trial<'_>) -> Result<()> {
    let line = format!("{UPGRADE} -y {}", t.publisher.with_daemon(&t.site.jaco, CRASH)?);
    let before = t.site.servers.iter().map(inventory).collect::<Result<Vec<_>>>()?;
    let (run, times) = under_load(t, &line)?;
    let (report, error) = (run.clone().exits(4)?.json()?, run.error()?);
    ensure!(states(&report)? == ["rolled_back", "pending", "pending"], "{report:#}");
    ensure!(error["code"] == "upgrade_failed" && error["details"]["gate"] == "start", "{error:#}");
    println!("the failed installation and the way back took {times:?} ms");
    for (server, host) in t.site.servers.iter().enumerate() {
        ensure!(t.jaco_on(server, "version --full")?["server_version"] == Release::LAST.version);
        if report["nodes"][0]["host"] != host.name() {
            is_unchanged(host, &before[server])?;
        }
    }
    t.until_voters(0, json!(3))
}

fn a_signed_release_reaches_all_nodes_and_the_leader_last(t: &Trial<'_>) -> Result<()> {
    let name = format!("jaco-{VERSION}-linux-amd64");
    let line = format!("{UPGRADE} --file {}", t.publisher.publish(&name, &t.site.jaco, "", "")?);
    t.site.refuses(&t.site.servers[1], &line, "upgrade_verification_failed", "not trusted")?;
    let key = t.publisher.dir().join("minisign.pub");
    let trust = format!("install -D -m 644 {} /etc/jaco/release-keys/test.pub", key.display());
    shell(t.site.laptop.host(), &trust)?;

    let leader = t.jaco_on(0, "cluster status")?["leader"].take();
    let report = under_load(t, &format!("{line} -y"))?.0.exits(0)?.json()?;
    ensure!(
        states(&report)? == ["upgraded"; 3] && report["nodes"][2]["host"] == leader,
        "{report:#}"
    );
    ensure!(report["from"] == Release::LAST.version && report["to"] == VERSION, "{report:#}");
    ensure!(report["way_back"].to_string().contains("can go back"), "{report:#}");

    // One node goes back with the old version's own `install`, and the next run repeats only it.
    shell(&t.site.servers[2], "jaco.prev install")?;
    t.until_voters(2, json!(3))?;
    let before = inventory(&t.site.servers[1])?;
    let report = t.site.ok(&format!("{UPGRADE} -y"))?;
    for node in list(&report["nodes"])? {
        let wanted = if node["host"] == "node-3" { "upgraded" } else { "current" };
        ensure!(node["state"] == wanted && node["version"] == VERSION, "{report:#}");
    }
    is_unchanged(&t.site.servers[1], &before)
}

fn a_majority_is_given_up_only_on_request_and_is_not_needed(t: &Trial<'_>) -> Result<()> {
    let (first, other) = (&t.site.servers[0], t.publisher.dir().join("other"));
    shell(first, &format!("(cat {}; echo) >{}", t.site.jaco.display(), other.display()))?;
    let line = format!("{UPGRADE} --nodes node-1 {}", t.publisher.bare(&other)?);
    shell(&t.site.servers[2], "systemctl stop jaco")?;
    t.until_voters(0, json!(2))?;
    t.site.refuses(first, &line, "would_lose_quorum", "node-1")?;
    shell(&t.site.servers[1], "systemctl stop jaco")?;
    t.until_voters(0, Value::Null)?;
    let report = t.site.ok(&format!("{line} -y"))?;
    ensure!(states(&report)? == ["upgraded"], "{report:#}");
    shell(first, &format!("cmp {} /usr/local/bin/jaco", other.display())).map(drop)
}

/// Runs an upgrade while each node gets requests, except during its own turn: the lab's `systemctl`
/// keeps no sockets. Returns the run, and the milliseconds of each turn.
fn under_load(t: &Trial<'_>, line: &str) -> Result<(jaco_it::Run, Vec<u64>)> {
    let servers = t.site.servers;
    let mut loads =
        servers.iter().map(|server| Load::start(server).map(Some)).collect::<Result<Vec<_>>>()?;
    let mut command = t.site.command(line);
    let mut upgrade = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let (mut stderr, mut times) = (String::new(), Vec::new());
    for step in BufReader::new(upgrade.stderr.take().context("no stderr")?).lines() {
        let step = step?;
        stderr += &format!("{step}\n");
        let Some((name, _)) = step.split_once(": installing") else { continue };
        times.push(unix_ms());
        for (host, load) in servers.iter().zip(&mut loads) {
            if name == host.name() {
                load.take().map(Load::finish).transpose().with_context(|| stderr.clone())?;
            } else if load.is_none() {
                *load = Some(Load::start(host)?);
            }
        }
    }
    let output = upgrade.wait_with_output()?;
    times.push(unix_ms());
    loads.into_iter().flatten().try_for_each(Load::finish).with_context(|| stderr.clone())?;
    let (code, stdout) = (output.status.code(), String::from_utf8(output.stdout)?);
    let turns = times.iter().zip(times.iter().skip(1)).map(|(start, end)| end - start).collect();
    Ok((jaco_it::Run { args: line.to_owned(), code, stdout, stderr }, turns))
}

#[test]
fn three_nodes_of_release_0_9_are_upgraded_under_load_or_not_at_all() -> Result<()> {
    let binary = Release::LAST.binary()?;
    let lab = Lab::up(LabOptions::new("rolling-up", 4))?;
    let t = Trial { site: Site::of(&lab)?, publisher: Publisher::new()? };
    let run = || {
        let old = t.publisher.dir().join("old");
        std::fs::copy(binary, &old)?;
        install_the_release(&t, &old)?;
        upgrades_touch_no_container(&t)?;
        a_majority_is_given_up_only_on_request_and_is_not_needed(&t)
    };
    run().with_context(|| t.site.logs())?;
    lab.down()
}

fn upgrades_touch_no_container(t: &Trial<'_>) -> Result<()> {
    let containers = t.containers()?;
    ensure!(containers.len() == 4, "{containers:?}");
    a_crashing_daemon_is_taken_back_and_the_others_are_untouched(t)?;
    a_signed_release_reaches_all_nodes_and_the_leader_last(t)?;
    ensure!(t.containers()? == containers, "a container was restarted or replaced");
    Ok(())
}
