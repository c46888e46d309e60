//! The three-node demo: joins, networking, leader failover and node removal.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use jaco_it::{Cluster, Node};
use jaco_lab::{Pebble, until, until_every, until_true};
use serde_json::{Value, json};

use super::{ingress, show};
use crate::workspace::example;

pub(super) const HOSTS: u8 = 3;

/// The example deployment and its replicated service.
const DEPLOYMENT: &str = "hello";
const SERVICE: &str = "hello/web";

/// Lab hosts have no systemd unit to enable.
const NO_SYSTEMD_ENABLE: &str = "--no-systemd-enable";

/// Timeout for each expected cluster state.
const LIMIT: Duration = Duration::from_mins(1);

/// Delay between retries.
const PAUSE: Duration = Duration::from_millis(10);

pub(super) fn run_demo(c: &mut Cluster, ca: &Pebble) -> Result<()> {
    form_cluster(c)?;
    let path = example(DEPLOYMENT)?;
    apply_through_a_follower(c, &path)?;
    show_service_discovery(c)?;
    show_isolation(c)?;
    let lost = kill_leader(c)?;
    restart_node(c, lost)?;
    leave_and_join(c)?;
    ingress::run_demo(c, ca)?;
    println!("\n==> delete the deployment");
    show(c.node(0), &["delete", DEPLOYMENT, "--volumes", "--yes"])
}

fn form_cluster(c: &Cluster) -> Result<()> {
    println!("\n==> form a cluster: one node initialises it, the others join with a token each");
    let first = c.node(0);
    show(first, &["cluster", "init", "--name", "demo", NO_SYSTEMD_ENABLE])?;
    first.wait_until_ready()?;
    for joiner in &c.nodes()[1..] {
        join(first, joiner)?;
    }
    c.ready()?;
    show(c.node(2), &["cluster", "status"])
}

/// Issues a join token and runs the printed command on the new node.
fn join(member: &Node, joiner: &Node) -> Result<()> {
    println!("{}$ jaco node issue-join-token", member.name());
    let issued = member.ok(&["node", "issue-join-token"])?;
    let command = issued["command"].as_str().context("no command")?;
    println!("  {command}");
    let args = command.strip_prefix("sudo jaco ").context("unexpected join command")?;
    let args: Vec<&str> = args.split_whitespace().chain([NO_SYSTEMD_ENABLE]).collect();
    show(joiner, &args)
}

fn apply_through_a_follower(c: &Cluster, path: &str) -> Result<()> {
    let leader = c.ready()?;
    let follower = &c.nodes()[(leader + 1) % c.nodes().len()];
    let led = c.node(leader).name();
    println!("\n==> apply through {}, a follower; {led} leads", follower.name());
    show(follower, &["apply", path])?;
    show(c.node(leader), &["status", DEPLOYMENT])?;
    show(c.node(0), &["node", "list"])?;

    println!("\n==> request each container's greeting from its own host");
    let rows = follower.ok(&["ps", SERVICE])?;
    for member in c.nodes() {
        let rows = rows.as_array().map_or(&[][..], Vec::as_slice);
        let row = rows.iter().find(|row| row["host"] == member.name());
        let row = row.with_context(|| format!("no replica on {}", member.name()))?;
        let address = row["ips"].as_object().and_then(|ips| ips.values().next());
        let address = address.and_then(Value::as_str).context("a replica without address")?;
        let page = member.get(&format!("http://{address}:8080/env?name=GREETING"))?;
        println!("{} on {}: {}", row["id"].as_str().unwrap_or("?"), member.name(), page.trim());
    }

    println!("\n==> the logs of all nodes, merged on one");
    show(c.node(1), &["logs", SERVICE, "--tail", "1"])
}

/// Shows that every replica reaches the store by name, on any host.
fn show_service_discovery(c: &Cluster) -> Result<()> {
    println!("\n==> service discovery: each replica reaches the store by name, on any host");
    let store = container_of(c, "hello", "store")?;
    for (node, container) in c.containers(DEPLOYMENT)? {
        if container.service == "web" {
            let member = c.node(node);
            let request = ["exec", &container.id, "/probe", "client", "get", "http://store:8080/"];
            let page = until("a response from the store", LIMIT, || {
                Ok(member.host().docker_output(&request).ok())
            })?;
            let name = page.lines().next().unwrap_or_default();
            println!("web on {} reached store on {}: {name}", member.name(), store.0.name());
        }
    }
    Ok(())
}

/// Shows that another deployment can reach the store neither by name nor by address.
fn show_isolation(c: &Cluster) -> Result<()> {
    println!("\n==> isolation: another deployment cannot reach the store by name or address");
    let path = example("stranger")?;
    show(c.node(0), &["apply", &path])?;
    let (member, id) = container_of(c, "stranger", "visitor")?;
    let rows = c.node(0).ok(&["ps", "hello/store"])?;
    let address = rows[0]["ips"].as_object().and_then(|ips| ips.values().next());
    let address = address.and_then(Value::as_str).context("the store has no address")?;
    for host in ["store", "store.hello.jaco.internal", address] {
        let url = format!("http://{host}:8080/");
        let answer = member.host().docker_output(&["exec", &id, "/probe", "client", "get", &url]);
        ensure!(answer.is_err(), "another deployment reached {url}");
        println!("visitor on {} cannot reach {url}", member.name());
    }
    show(c.node(0), &["delete", "stranger", "--yes"])
}

/// Returns the node and id of a service's only container.
fn container_of<'a>(c: &'a Cluster, deployment: &str, service: &str) -> Result<(&'a Node, String)> {
    let mut all = c.containers(deployment)?.into_iter();
    let found = all.find(|(_, container)| container.service == service);
    let (node, container) = found.with_context(|| format!("no {deployment}/{service}"))?;
    Ok((c.node(node), container.id))
}

/// Kills the leader's daemon and returns its index.
#[expect(clippy::disallowed_methods, reason = "the demo shows how long a loss takes")]
fn kill_leader(c: &mut Cluster) -> Result<usize> {
    let lost = c.ready()?;
    let before = c.start_times(DEPLOYMENT)?;
    println!("\n==> kill -9 the daemon of {}, the leader", c.node(lost).name());
    c.node_mut(lost).daemon().kill()?;
    let since = Instant::now();
    let survivor = first_write(c, lost)?;
    println!(
        "the next write was accepted after {:.2} s, through {}",
        since.elapsed().as_secs_f64(),
        c.node(survivor).name()
    );
    ensure!(
        c.start_times(DEPLOYMENT)? == before,
        "a container was touched by the loss of the leader"
    );
    println!("all {} containers keep running, including those on the lost node", before.len());

    println!("\n==> failover: the lost node's replicas start elsewhere, unless they have a volume");
    c.await_down(lost, survivor)?;
    let (survivor, lost_name) = (c.node(survivor), c.node(lost).name());
    println!("{lost_name} was declared down after {:.1} s", since.elapsed().as_secs_f64());
    let (_, service) = SERVICE.split_once('/').context("no service")?;
    until_true("three replicas", LIMIT, || {
        let rows = survivor.api().get(&format!("/v1/replicas?deployment={DEPLOYMENT}"))?;
        let rows = rows.as_array().map_or(&[][..], Vec::as_slice);
        let runs = |row: &&Value| row["service"] == service && row["state"] == "running";
        Ok(rows.iter().filter(runs).count() == 3)
    })?;
    println!("three replicas run after {:.1} s", since.elapsed().as_secs_f64());
    show(survivor, &["status", DEPLOYMENT])?;
    let after = c.start_times(DEPLOYMENT)?;
    let untouched = before.iter().all(|container| after.contains(container));
    ensure!(untouched, "{before:?} became {after:?}");
    Ok(lost)
}

/// Retries a write on the survivors in turn, and returns the index of the one that accepts it.
fn first_write(c: &Cluster, lost: usize) -> Result<usize> {
    let survivors: Vec<usize> = (0..c.nodes().len()).filter(|one| *one != lost).collect();
    let mut turns = survivors.iter().cycle();
    until_every("an accepted write", LIMIT, PAUSE, || {
        let Some(&turn) = turns.next() else { bail!("no node is left") };
        let change = json!({ "services": { "web": 3 } });
        let path = format!("/v1/deployments/{DEPLOYMENT}/scale");
        let written = c.node(turn).api().post(&path, &change);
        Ok(written.is_ok().then_some(turn))
    })
}

fn restart_node(c: &mut Cluster, lost: usize) -> Result<()> {
    println!("\n==> {} comes back and catches up", c.node(lost).name());
    c.node_mut(lost).daemon().start_again()?;
    c.ready()?;
    for member in c.nodes() {
        let view = member.api().get("/v1/cluster")?;
        println!(
            "{}: leader {}, applied index {}",
            member.name(),
            view["leader"],
            view["raft_index"]
        );
    }
    show(c.node(lost), &["status", DEPLOYMENT, "--consistent"])
}

/// Removes a node that holds no volume, and joins it again.
fn leave_and_join(c: &mut Cluster) -> Result<()> {
    let rows = c.node(0).ok(&["ps", "hello/store"])?;
    let holder = rows[0]["host"].as_str().context("the store has no host")?.to_owned();
    let leaving = c.nodes().iter().rposition(|member| member.name() != holder);
    let leaving = leaving.context("every node holds the volume")?;
    let other = (leaving + 1) % c.nodes().len();
    let name = c.node(leaving).name().to_owned();
    println!("\n==> remove {name}: its replicas move away first");
    show(c.node(other), &["node", "remove", &name])?;
    let daemon = c.node_mut(leaving).daemon();
    let code = until("the end of the removed daemon", LIMIT, || daemon.exit_code())?;
    println!("its daemon exited with {code}; restarting it, as systemd would");
    daemon.start_again()?;
    show(c.node(leaving), &["cluster", "status"])?;
    show(c.node(other), &["status", DEPLOYMENT])?;

    println!("\n==> and join it again");
    join(c.node(other), c.node(leaving))?;
    c.ready()?;
    show(c.node(leaving), &["node", "list"])
}
