//! `cargo xtask demo`: deploys, updates and deletes an example on lab hosts.

mod cluster;
mod ingress;
mod plug;
mod recording;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use jaco_it::{Client, Cluster, Node, pause, repeat_during};
use jaco_lab::{Lab, LabOptions, Pebble, PebbleOptions};
use serde_json::Value;

use crate::lab_reaper::LabReaper;
use crate::preflight;
use crate::workspace::{example, root};

/// Deploy an example on a lab host, update it without downtime and remove it. With three hosts:
/// form a cluster, serve an HTTPS route on every node, and pull the plug under a site's database.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "demo",
    note = "Needs root, and installs system packages with apt.",
    note = "It starts its own Docker Engines, and does not touch your containers."
)]
pub(crate) struct Demo {
    /// number of hosts, 1 or 3 (default 1)
    #[argh(option, default = "1")]
    nodes: u8,
    /// with --nodes 3: write the loss of the host to this file, as an animated SVG
    #[argh(option)]
    record: Option<PathBuf>,
}

/// The service that the demo changes.
const SERVICE: &str = "web";

impl Demo {
    pub(crate) fn run(self) -> Result<ExitCode> {
        ensure!(
            [1, cluster::HOSTS].contains(&self.nodes),
            "--nodes must be 1 or {}",
            cluster::HOSTS
        );
        if let Some(file) = &self.record {
            ensure!(self.nodes == cluster::HOSTS, "--record needs --nodes {}", cluster::HOSTS);
            recording::record(file)?;
            return Ok(ExitCode::SUCCESS);
        }
        if self.nodes == 1 {
            preflight::check_for_one_host()?;
        } else {
            preflight::check()?;
        }
        println!("==> install missing tools and build");
        jaco_lab::ensure_tools()?;
        let jaco = jaco_it::jaco_binary()?;
        jaco_lab::probe_binary()?;
        let _reaper = LabReaper::start()?;
        if self.nodes == 1 {
            println!("==> start a host with its own Docker Engine, and a daemon on it");
        } else {
            println!(
                "==> start {} hosts, each with its own Docker Engine and a daemon",
                self.nodes
            );
        }
        let lab = Lab::up(LabOptions::new("demo", self.nodes))?;
        let (c, outcome) = if self.nodes == 1 {
            let c = Cluster::start(&jaco, lab, &[])?;
            let outcome = run_demo(c.node(0));
            (c, outcome)
        } else {
            let ca = Pebble::start(&lab.hosts()[0], &PebbleOptions::default())?;
            let mut c = Cluster::start(&jaco, lab, &ca.env())?;
            let outcome = cluster::run_demo(&mut c, &ca).and_then(|()| plug::run_demo(&mut c));
            (c, outcome)
        };
        println!("==> clean up");
        let cleaned = c.down();
        outcome.and(cleaned)?;
        println!("The demo is over, and its hosts are removed.");
        Ok(ExitCode::SUCCESS)
    }
}

/// Applies, updates and deletes the example on one node.
fn run_demo(node: &Node) -> Result<()> {
    node.init("demo")?;
    let path = &example("hello")?;
    show_alone(node, &["cluster", "status"])?;
    println!("==> apply {path}");
    show_alone(node, &["apply", path])?;
    show_alone(node, &["status", "hello"])?;
    println!("==> responses from the containers");
    print_greetings(node)?;

    println!("==> change the greeting while the service `client` sends 20 requests per second");
    show_alone(node, &["plan", path, "--env", "GREETING=goodbye"])?;
    let client = Client::of(node, "hello")?;
    client.wait_for_more_than(0)?;
    let (answered_before, _) = client.counted()?;
    let lowest = watch(node, || show_alone(node, &["apply", path, "--env", "GREETING=goodbye"]))?;
    let (answered_after, failures) = client.counted()?;
    let answered = answered_after - answered_before;
    let failed = failures.len();
    print_greetings(node)?;
    println!("client: {answered} responses, {failed} failures; never fewer than {lowest} ready");
    ensure!(lowest >= 3, "a replica was missing during the replacement: {lowest} of 3");
    ensure!(answered > 0, "the client got no response during the replacement");
    ensure!(failures.is_empty(), "requests failed:\n{}", failures.join("\n"));

    show_alone(node, &["history", "hello"])?;
    show_alone(node, &["logs", "hello/web", "--tail", "1"])?;
    show_alone(node, &["delete", "hello", "--volumes", "--yes"])
}

/// Prints a `jaco` command after the node's name, and runs it with inherited output.
fn show(node: &Node, args: &[&str]) -> Result<()> {
    print!("{}", node.name());
    show_alone(node, args)
}

/// Like [`show`], without the name.
fn show_alone(node: &Node, args: &[&str]) -> Result<()> {
    // A recording must not have the path of the clone.
    let clone = format!("{}/", root()?.display());
    println!("$ jaco {}", args.join(" ").replace(&clone, ""));
    let status = node.command(args).status()?;
    ensure!(status.success(), "jaco {}: {status}", args.join(" "));
    Ok(())
}

/// Prints the greeting of every running replica.
fn print_greetings(node: &Node) -> Result<()> {
    // Old replicas may still be stopping.
    for replica in replicas(node)?.iter().filter(|replica| replica["state"] == "running") {
        let address = replica["ips"].as_object().and_then(|ips| ips.values().next());
        let address = address.and_then(Value::as_str).context("a replica without address")?;
        let page = node.get(&format!("http://{address}:8080/env?name=GREETING"))?;
        println!("{}: {}", replica["id"].as_str().unwrap_or("?"), page.trim());
    }
    Ok(())
}

fn replicas(node: &Node) -> Result<Vec<Value>> {
    let list = node.ok(&["ps", &format!("hello/{SERVICE}")])?;
    Ok(list.as_array().cloned().unwrap_or_default())
}

/// Returns the lowest number of ready replicas observed while `work` ran.
fn watch(node: &Node, work: impl FnOnce() -> Result<()>) -> Result<usize> {
    let mut lowest = usize::MAX;
    let count = || {
        let list = replicas(node)?;
        lowest = lowest.min(list.iter().filter(|replica| replica["state"] == "running").count());
        pause(Duration::from_millis(100));
        Ok(())
    };
    repeat_during(count, work)?;
    Ok(lowest)
}
