//! The three-node demo: joins, networking, leader failover and node removal.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use jaco_lab::site::{Member, Site};
use jaco_lab::{until, until_every};
use serde_json::{Value, json};

use super::ingress;
use crate::workspace::example;

pub(super) const HOSTS: u8 = 3;

/// The example deployment and its replicated service.
const DEPLOYMENT: &str = "hello";
const SERVICE: &str = "hello/web";

/// Lab hosts have no systemd unit to enable.
const NO_SYSTEMD_ENABLE: &str = "--no-systemd-enable";

/// Timeout for each expected cluster state.
const LIMIT: Duration = Duration::from_secs(60);

/// Delay between retries.
const PAUSE: Duration = Duration::from_millis(10);

pub(super) fn run_demo(site: &mut Site) -> Result<()> {
    form_cluster(site)?;
    let path = example(DEPLOYMENT)?;
    apply_through_a_follower(site, &path)?;
    show_service_discovery(site)?;
    show_isolation(site)?;
    let lost = kill_leader(site)?;
    restart_node(site, lost)?;
    leave_and_join(site)?;
    ingress::run_demo(site)?;
    println!("\n==> delete the deployment");
    site.member(0).show(&["delete", DEPLOYMENT, "--volumes", "--yes"])
}

fn form_cluster(site: &Site) -> Result<()> {
    println!("\n==> form a cluster: one node initialises it, the others join with a token each");
    let first = site.member(0);
    first.show(&["cluster", "init", "--name", "demo", NO_SYSTEMD_ENABLE])?;
    first.wait_until_ready()?;
    for joiner in &site.members()[1..] {
        join(first, joiner)?;
    }
    wait_until_healthy(site)?;
    site.member(2).show(&["cluster", "status"])
}

/// Issues a join token and runs the printed command on the new node.
fn join(member: &Member, joiner: &Member) -> Result<()> {
    println!("{}$ jaco node issue-join-token", member.name());
    let issued = member.json(&["node", "issue-join-token"])?;
    let command = issued["command"].as_str().context("no command")?;
    println!("  {command}");
    let args = command.strip_prefix("sudo jaco ").context("unexpected join command")?;
    let args: Vec<&str> = args.split_whitespace().chain([NO_SYSTEMD_ENABLE]).collect();
    joiner.show(&args)
}

fn apply_through_a_follower(site: &Site, path: &str) -> Result<()> {
    let leader = wait_until_healthy(site)?;
    let follower = &site.members()[(leader + 1) % site.members().len()];
    let led = site.member(leader).name();
    println!("\n==> apply through {}, a follower; {led} leads", follower.name());
    follower.show(&["apply", path])?;
    site.member(leader).show(&["status", DEPLOYMENT])?;
    site.member(0).show(&["node", "list"])?;

    println!("\n==> request each container's greeting from its own host");
    let rows = follower.json(&["ps", SERVICE])?;
    for member in site.members() {
        let rows = rows.as_array().map_or(&[][..], Vec::as_slice);
        let row = rows.iter().find(|row| row["host"] == member.name());
        let row = row.with_context(|| format!("no replica on {}", member.name()))?;
        let address = row["ips"].as_object().and_then(|ips| ips.values().next());
        let address = address.and_then(Value::as_str).context("a replica without address")?;
        let page = member.get(&format!("http://{address}:8080/env?name=GREETING"))?;
        println!("{} on {}: {}", row["id"].as_str().unwrap_or("?"), member.name(), page.trim());
    }

    println!("\n==> the logs of all nodes, merged on one");
    site.member(1).show(&["logs", SERVICE, "--tail", "1"])
}

/// Shows that every replica reaches the store by name, on any host.
fn show_service_discovery(site: &Site) -> Result<()> {
    println!("\n==> service discovery: each replica reaches the store by name, on any host");
    let store = container_of(site, "hello", "store")?;
    let webs =
        site.members().iter().map(|member| Ok((member, containers_on(member, "hello", "web")?)));
    for (member, ids) in webs.collect::<Result<Vec<_>>>()? {
        for id in ids {
            let request = ["exec", &id, "/probe", "client", "get", "http://store:8080/"];
            let page =
                until("a response from the store", LIMIT, || Ok(member.docker(&request).ok()))?;
            let name = page.lines().next().unwrap_or_default();
            println!("web on {} reached store on {}: {name}", member.name(), store.0.name());
        }
    }
    Ok(())
}

/// Shows that another deployment can reach the store neither by name nor by address.
fn show_isolation(site: &Site) -> Result<()> {
    println!("\n==> isolation: another deployment cannot reach the store by name or address");
    let path = example("stranger")?;
    site.member(0).show(&["apply", &path])?;
    let (member, id) = container_of(site, "stranger", "visitor")?;
    let rows = site.member(0).json(&["ps", "hello/store"])?;
    let address = rows[0]["ips"].as_object().and_then(|ips| ips.values().next());
    let address = address.and_then(Value::as_str).context("the store has no address")?;
    for host in ["store", "store.hello.jaco.internal", address] {
        let url = format!("http://{host}:8080/");
        let answer = member.docker(&["exec", &id, "/probe", "client", "get", &url]);
        ensure!(answer.is_err(), "another deployment reached {url}");
        println!("visitor on {} cannot reach {url}", member.name());
    }
    site.member(0).show(&["delete", "stranger", "--yes"])
}

/// The containers of a service on one host.
fn containers_on(member: &Member, deployment: &str, service: &str) -> Result<Vec<String>> {
    let of = |one: &&Value| {
        let labels = &one["Labels"];
        labels["jaco.deployment"] == deployment && labels["jaco.service"] == service
    };
    let all = member.engine().containers()?;
    Ok(all.iter().filter(of).filter_map(|one| one["Id"].as_str().map(str::to_owned)).collect())
}

/// Returns the node and id of a service's only container.
fn container_of<'a>(
    site: &'a Site,
    deployment: &str,
    service: &str,
) -> Result<(&'a Member, String)> {
    for member in site.members() {
        if let Some(id) = containers_on(member, deployment, service)?.pop() {
            return Ok((member, id));
        }
    }
    bail!("no container of {deployment}/{service}")
}

/// Kills the leader's daemon and returns its index.
#[expect(clippy::disallowed_methods, reason = "the demo shows how long a loss takes")]
fn kill_leader(site: &mut Site) -> Result<usize> {
    let lost = wait_until_healthy(site)?;
    let before = containers(site)?;
    println!("\n==> kill -9 the daemon of {}, the leader", site.member(lost).name());
    site.member_mut(lost).daemon().kill()?;
    let since = Instant::now();
    let survivor = first_write(site, lost)?;
    println!(
        "the next write was accepted after {:.2} s, through {}",
        since.elapsed().as_secs_f64(),
        site.member(survivor).name()
    );
    ensure!(containers(site)? == before, "a container was touched by the loss of the leader");
    println!("all {} containers keep running, including those on the lost node", before.len());

    println!("\n==> failover: the lost node's replicas start elsewhere, unless they have a volume");
    let (survivor, lost_name) = (site.member(survivor), site.member(lost).name());
    until("the loss to be noticed", LIMIT, || {
        let view = survivor.api().get("/v1/cluster")?;
        let rows = view["nodes"].as_array().map_or(&[][..], Vec::as_slice);
        let is_down = |row: &Value| row["hostname"] == lost_name && row["status"] == "down";
        Ok(rows.iter().any(is_down).then_some(()))
    })?;
    println!("{lost_name} was declared down after {:.1} s", since.elapsed().as_secs_f64());
    let (_, service) = SERVICE.split_once('/').context("no service")?;
    until("three replicas", LIMIT, || {
        let rows = survivor.api().get(&format!("/v1/replicas?deployment={DEPLOYMENT}"))?;
        let rows = rows.as_array().map_or(&[][..], Vec::as_slice);
        let runs = |row: &&Value| row["service"] == service && row["state"] == "running";
        Ok((rows.iter().filter(runs).count() == 3).then_some(()))
    })?;
    println!("three replicas run after {:.1} s", since.elapsed().as_secs_f64());
    survivor.show(&["status", DEPLOYMENT])?;
    let after = containers(site)?;
    let untouched = before.iter().all(|(id, start)| after.get(id) == Some(start));
    ensure!(untouched, "{before:?} became {after:?}");
    Ok(lost)
}

/// Retries a write on the survivors in turn, and returns the index of the one that accepts it.
fn first_write(site: &Site, lost: usize) -> Result<usize> {
    let survivors: Vec<usize> = (0..site.members().len()).filter(|one| *one != lost).collect();
    let mut turns = survivors.iter().cycle();
    until_every("an accepted write", LIMIT, PAUSE, || {
        let Some(&turn) = turns.next() else { bail!("no node is left") };
        let change = json!({ "services": { "web": 3 } });
        let path = format!("/v1/deployments/{DEPLOYMENT}/scale");
        let written = site.member(turn).api().post(&path, &change);
        Ok(written.is_ok().then_some(turn))
    })
}

fn restart_node(site: &mut Site, lost: usize) -> Result<()> {
    println!("\n==> {} comes back and catches up", site.member(lost).name());
    site.member_mut(lost).daemon().start_again()?;
    wait_until_healthy(site)?;
    for member in site.members() {
        let view = member.api().get("/v1/cluster")?;
        println!(
            "{}: leader {}, applied index {}",
            member.name(),
            view["leader"],
            view["raft_index"]
        );
    }
    site.member(lost).show(&["status", DEPLOYMENT, "--consistent"])
}

/// Removes a node that holds no volume, and joins it again.
fn leave_and_join(site: &mut Site) -> Result<()> {
    let rows = site.member(0).json(&["ps", "hello/store"])?;
    let holder = rows[0]["host"].as_str().context("the store has no host")?.to_owned();
    let leaving = site.members().iter().rposition(|member| member.name() != holder);
    let leaving = leaving.context("every node holds the volume")?;
    let other = (leaving + 1) % site.members().len();
    let name = site.member(leaving).name().to_owned();
    println!("\n==> remove {name}: its replicas move away first");
    site.member(other).show(&["node", "remove", &name])?;
    let daemon = site.member_mut(leaving).daemon();
    let code = until("the end of the removed daemon", LIMIT, || daemon.exit_code())?;
    println!("its daemon exited with {code}; restarting it, as systemd would");
    daemon.start_again()?;
    site.member(leaving).show(&["cluster", "status"])?;
    site.member(other).show(&["status", DEPLOYMENT])?;

    println!("\n==> and join it again");
    join(site.member(other), site.member(leaving))?;
    wait_until_healthy(site)?;
    site.member(leaving).show(&["node", "list"])
}

/// Waits until all members are ready and agree on the leader and the applied index. Returns the
/// leader.
pub(super) fn wait_until_healthy(site: &Site) -> Result<usize> {
    let seen = || -> Option<usize> {
        let views = site.members().iter().map(|member| member.api().get("/v1/cluster").ok());
        let views = views.collect::<Option<Vec<Value>>>()?;
        let rows: Vec<&Value> =
            views.iter().filter_map(|v| v["nodes"].as_array()).flatten().collect();
        let is_healthy = |row: &&Value| row["status"] == "ready" && row["suffrage"] == "voter";
        let wanted = views.len() * views.len();
        let is_healthy = rows.len() == wanted && rows.iter().all(is_healthy);
        let agree = |key: &str| views.iter().all(|view| view[key] == views[0][key]);
        if !(is_healthy && agree("leader") && agree("raft_index")) {
            return None;
        }
        let leader = views[0]["leader"].as_str()?;
        site.members().iter().position(|member| member.name() == leader)
    };
    until_every("a healthy cluster", LIMIT, PAUSE, || Ok(seen()))
}

/// Returns the start time of each of the deployment's containers, by id.
fn containers(site: &Site) -> Result<BTreeMap<String, String>> {
    let mut found = BTreeMap::new();
    for member in site.members() {
        let engine = member.engine();
        let all = engine.containers()?;
        for one in all.iter().filter(|one| one["Labels"]["jaco.deployment"] == DEPLOYMENT) {
            let id = one["Id"].as_str().context("no id")?;
            let start = engine.inspect(id)?["State"]["StartedAt"].to_string();
            found.insert(id.to_owned(), start);
        }
    }
    Ok(found)
}
