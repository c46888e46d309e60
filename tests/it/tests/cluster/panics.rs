//! A core that panics costs itself a restart, and nobody else anything.
//!
//! A daemon with debug assertions makes a core panic on request: at each step while its data
//! directory has the file `panic-CORE`, and once for `panic-once-CORE`.

use std::fs;
use std::process::Child;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::deploy::image_builds::publish;
use jaco_it::{
    Cluster, Node, Run, Stack, import_client, pause, probe, served_stack, with_cluster, with_node,
    without_failed_requests,
};
use jaco_lab::{FdStore, Server, until, until_true};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_mins(1);

/// Longer than the watchdog lets a singleton run without a renewal of its lease.
const LEASE: Duration = Duration::from_secs(17);

#[test]
fn cores_panic_under_load_and_no_request_fails() -> Result<()> {
    with_cluster("panics", 3, 3, |c| {
        import_client(c)?;
        c.node(0).ok(&["cluster", "set", "rebalance=off"])?;
        let mut compose = served_stack(3);
        compose["services"]["one"] = probe(json!({ "x-jaco": { "singleton": true } }));
        c.node(0).deploy("shop", compose)?;
        let _registry = follow_an_image(c)?;
        let pids =
            |c: &Cluster| c.nodes().iter().map(|node| node.process().pid()).collect::<Vec<_>>();
        let (containers, daemons) = (c.start_times("shop")?, pids(c));

        without_failed_requests(c, 0, "a broken scheduler", |c| the_scheduler_keeps_panicking(c))?;
        without_failed_requests(c, 0, "a panic in each core", |c| each_core_panics_once(c))?;
        ensure!(c.start_times("shop")? == containers, "a container was restarted or replaced");
        ensure!(pids(c) == daemons, "a daemon has ended");
        let alarms = c.node(0).ok(&["audit", "--type", "node_down"])?;
        ensure!(alarms == json!([]), "{alarms:#}");
        a_failing_runtime_is_not_trusted(c)?;
        the_new_cores_work(c)
    })
}

#[test]
fn the_watchdog_is_pinged_while_a_core_keeps_panicking() -> Result<()> {
    with_node("watchdog", |node| {
        let systemd = FdStore::open(&node.host().run_dir().join("notify.sock"))?;
        node.daemon().stop()?;
        fs::write(node.daemon_dir().join("panic-scheduler"), "")?;
        node.daemon().set_store(&systemd);
        node.daemon().set_env("WATCHDOG_USEC", "4000000");
        node.daemon().start_again()?;
        until_true("pings during seven restarts", TIMEOUT, || {
            systemd.take_ping()?;
            // The request fails while the daemon replays its log.
            Ok(restarts(node, "scheduler").is_ok_and(|count| count >= 7))
        })?;
        systemd.take_ping()
    })
}

/// The core that follows images takes no step before a service asks for it.
fn follow_an_image(c: &Cluster) -> Result<Server> {
    let node = c.node(0);
    let registry = Server::registry(node.host())?;
    let image = publish(c, "app:1", "one")?;
    let app = probe(json!({
        "image": image,
        "pull_policy": null,
        "deploy": { "placement": node.placement() },
        "x-jaco": { "follow_image": true },
    }));
    node.deploy("followed", json!({ "services": { "app": app } }))?;
    Ok(registry)
}

fn the_scheduler_keeps_panicking(c: &Cluster) -> Result<()> {
    let causes = || c.nodes().iter().map(|node| node.daemon_dir().join("panic-scheduler"));
    causes().try_for_each(|cause| fs::write(cause, ""))?;
    let late = Stack::new("late", json!({ "services": { "web": probe(json!({})) } }))?;
    c.node(0).ok(&["apply", &late.path(), "--detach"])?;
    for node in c.nodes() {
        until_true("several restarts", TIMEOUT, || Ok(restarts(node, "scheduler")? >= 4))?;
    }
    until_true("doctor to name the scheduler", TIMEOUT, || {
        let report = c.node(0).json(&["doctor"])?.json()?;
        let mut checks = report["checks"].as_array().into_iter().flatten();
        let failed = checks.find(|check| check["id"] == "children" && check["result"] == "fail");
        let message = failed.and_then(|check| check["message"].as_str()).unwrap_or_default();
        let is_named = message.contains("scheduler") && message.contains("requested this panic");
        Ok(is_named)
    })?;
    until_true("why to name the scheduler", TIMEOUT, || {
        let view = c.node(0).json(&["why", "late"])?.json()?;
        let summary = view["summary"].as_str().unwrap_or_default();
        Ok(summary.contains("scheduler is failing"))
    })?;
    ensure!(c.containers("late")?.is_empty(), "something was scheduled without a scheduler");
    causes().try_for_each(fs::remove_file)?;
    c.node(0).ok(&["wait", "late", "--timeout", "60s"]).map(drop)
}

fn each_core_panics_once(c: &Cluster) -> Result<()> {
    let children = children(c.node(0))?;
    let cores = children.iter().filter(|child| child["mailbox_peak"].is_number());
    let cores = cores.filter_map(|child| child["name"].as_str());
    let cores: Vec<_> = cores.filter(|core| !["raft", "scheduler"].contains(core)).collect();
    ensure!(cores.len() >= 7, "{cores:?}");
    let everywhere =
        || c.nodes().iter().flat_map(|node| cores.iter().map(move |core| (node, *core)));
    let slow = slow_requests(c)?;
    for (node, core) in everywhere() {
        fs::write(node.daemon_dir().join(format!("panic-once-{core}")), "")?;
    }
    // An idle core takes no step, and a new setting reaches them all.
    c.node(0).ok(&["cluster", "set", "reschedule_grace=1h"])?;
    for (node, core) in everywhere() {
        until_true("a restart", TIMEOUT, || Ok(restarts(node, core)? > 0))
            .with_context(|| format!("{core} on {}", node.name()))?;
    }
    pause(LEASE);
    for mut request in slow {
        ensure!(request.wait()?.success(), "a slow request was cut off");
    }
    for (node, core) in everywhere() {
        ensure!(restarts(node, core)? == 1, "the new {core} on {} failed too", node.name());
    }
    Ok(())
}

/// Nothing watches the containers of its node, so no command may call them healthy.
fn a_failing_runtime_is_not_trusted(c: &Cluster) -> Result<()> {
    let (node, cause) = (c.node(1), c.node(1).daemon_dir().join("panic-runtime"));
    let web = probe(json!({ "deploy": { "placement": node.placement() } }));
    c.node(0).deploy("blind", json!({ "services": { "web": web } }))?;
    fs::write(&cause, "")?;
    c.node(0).ok(&["cluster", "set", "reschedule_grace=2h"])?;
    until_true("why to name the runtime", TIMEOUT, || {
        let view = c.node(0).json(&["why", "blind"])?.json()?;
        let summary = view["summary"].as_str().unwrap_or_default();
        Ok(summary.contains("keeps failing"))
    })?;
    let wait = |timeout| ["wait", "blind", "--for", "healthy", "--timeout", timeout];
    ensure!(c.node(0).ok(&wait("2s")).is_err(), "an unwatched replica counts as healthy");
    fs::remove_file(cause)?;
    until("the replica to be healthy again", TIMEOUT, || Ok(c.node(0).ok(&wait("2s")).ok()))
        .map(drop)
}

/// Starts requests that outlast the panics: to the published port, and by name.
fn slow_requests(c: &Cluster) -> Result<[Child; 2]> {
    let (host, client) = (c.node(0).host(), c.node(0).container("shop", "client")?);
    let timeout = "PROBE_TIMEOUT_MS=40000";
    let mut port = host.command("env");
    port.arg(timeout).arg(c.probe()).args(["check", "http://127.0.0.1:8000/delay?ms=12000"]);
    let url = "http://web:8080/delay?ms=12000";
    let mut name = host.docker(["exec", "-e", timeout, &client.id, "/probe", "check", url]);
    Ok([port.spawn()?, name.spawn()?])
}

/// A new deployment needs the runtime, the firewall, the mesh, DNS and the ingress; the loss of a
/// daemon needs liveness.
fn the_new_cores_work(c: &mut Cluster) -> Result<()> {
    let on = |node: usize| json!({ "placement": c.node(node).placement() });
    let api = probe(json!({ "ports": ["8001:8080"], "deploy": on(1) }));
    let services = json!({ "api": api, "user": probe(json!({ "deploy": on(0) })) });
    c.node(0).deploy("new", json!({ "services": services }))?;
    let user = c.node(0).container("new", "user")?;
    until("a reply by name and on the new port", TIMEOUT, || {
        let by_name = ["exec", &user.id, "/probe", "check", "http://api:8080/"];
        let by_name = Run::of(&mut c.node(0).host().docker(by_name))?.exits(0);
        Ok(by_name.and(c.node(2).get("http://127.0.0.1:8001/")).ok())
    })?;
    c.node_mut(2).daemon().kill()?;
    c.await_down(2, 0)
}

fn children(node: &Node) -> Result<Vec<Value>> {
    node.view()?["children"].as_array().cloned().context("the daemon lists no children")
}

fn restarts(node: &Node, name: &str) -> Result<u64> {
    let child = children(node)?.into_iter().find(|child| child["name"] == name);
    child.and_then(|child| child["restarts"].as_u64()).with_context(|| format!("no child {name}"))
}
