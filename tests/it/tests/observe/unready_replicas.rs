//! `status`, `ps`, `wait`, `apply`, `plan` and `why` on replicas that do not serve.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Node, Stack, probe, with_cluster, with_node};
use jaco_lab::{until, until_true};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(90);

fn compose(web: Value) -> Value {
    json!({ "services": { "web": probe(web) } })
}

/// Checks that a command prints all of `words`, on either stream.
fn says(node: &Node, args: &[&str], words: &[&str]) -> Result<()> {
    let run = node.jaco(args)?;
    let text = format!("{}{}", run.stdout, run.stderr);
    ensure!(words.iter().all(|word| text.contains(word)), "{args:?} lacks {words:?}:\n{text}");
    Ok(())
}

#[test]
fn every_command_names_the_cause() -> Result<()> {
    with_node("truth", |c| {
        a_failing_healthcheck_is_named(c)?;
        a_rollout_without_a_place_says_so(c)?;
        a_port_that_another_program_holds_is_no_success(c)?;
        a_server_that_is_off_ends_every_wait(c)
    })
}

fn a_failing_healthcheck_is_named(c: &Node) -> Result<()> {
    let check = json!({ "test": ["CMD", "/curl"], "interval": "1s", "retries": 2 });
    let web = json!({ "healthcheck": check, "x-jaco": { "start_limit": "10s" } });
    let stack = Stack::new("sick", compose(web))?;
    c.ok(&["apply", &stack.path(), "--detach"])?;
    // The firewall cannot be read back while a new engine writes its own rules.
    let has_cause = |row: &Value| row["code"].is_string() && row["code"] != "isolation_unavailable";
    let row = c.replica_until("sick-web-0", TIMEOUT, has_cause)?;
    ensure!(row["message"].to_string().contains("/curl"), "{row:#}");
    let words = ["healthcheck", "/curl"];
    for args in [["why", "sick-web-0"], ["why", "sick"], ["status", "sick"], ["wait", "sick"]] {
        says(c, &args, &words)?;
    }
    says(c, &["why", "sick-web-0"], &["broken at health"])?;
    c.ok(&["delete", "sick"]).map(drop)
}

fn a_rollout_without_a_place_says_so(c: &Node) -> Result<()> {
    let stack = c.deploy("full", compose(json!({})))?;
    let deploy = json!({ "resources": { "reservations": { "memory": "4000G" } } });
    stack.write(compose(json!({ "environment": { "A": "1" }, "deploy": deploy })))?;
    says(c, &["plan", &stack.path()], &["cannot be placed", "1 to recreate", "0 unchanged"])?;
    c.ok(&["apply", &stack.path(), "--detach"])?;
    c.replica_until("full-web-0", TIMEOUT, |row| row["code"] == "unschedulable")?;
    says(c, &["apply", &stack.path(), "--timeout", "1s"], &["is stuck", "insufficient_memory"])?;
    for args in [["why", "full-web-0"], ["why", "full"], ["status", "full"]] {
        says(c, &args, &["insufficient_memory"])?;
    }
    Ok(())
}

fn a_port_that_another_program_holds_is_no_success(c: &Node) -> Result<()> {
    let stack = Stack::new("held", compose(json!({ "ports": ["18081:8080", "18082:8080/udp"] })))?;
    let mut stranger = c.host().command(c.probe());
    stranger.env("PROBE_HTTP_PORT", "18081").env("PROBE_UDP_PORT", "18082");
    let mut stranger = stranger.stdout(Stdio::null()).spawn()?;
    let checked = every_command_names_the_holder(c, &stack);
    stranger.kill()?;
    stranger.wait()?;
    checked?;

    let healed = c.jaco(&["apply", &stack.path()])?.exits(0)?;
    ensure!(healed.stderr.contains(":18081 ") && !healed.stderr.contains("warning"), "{healed:?}");
    ensure!(c.ok(&["status", "held"])?["deployments"][0]["state"] == "active");
    c.get("http://127.0.0.1:18081/")?;
    c.ok(&["delete", "held"]).map(drop)
}

fn every_command_names_the_holder(c: &Node, stack: &Stack) -> Result<()> {
    until("the other program", TIMEOUT, || Ok(c.get("http://127.0.0.1:18081/").ok()))?;
    let refused = c.jaco(&["apply", &stack.path()])?.exits(1)?;
    ensure!(!refused.stderr.contains("Addresses"), "{refused:?}");
    // The daemon may not see the open files of root.
    let holder = format!("another program holds it on {}", c.name());
    let words = ["no node can listen on port 18081/tcp", "port 18082/udp", &holder];
    for args in [["wait", "held"], ["status", "held"], ["why", "held"], ["restart", "held"]] {
        says(c, &args, &words)?;
    }
    ensure!(c.ok(&["status", "held"])?["deployments"][0]["state"] == "degraded");
    Ok(())
}

fn a_server_that_is_off_ends_every_wait(c: &Node) -> Result<()> {
    let web = json!({ "ports": ["18080:8080"], "restart": "on-failure:1" });
    let stack = c.deploy("shop", compose(web))?;
    c.host().run_docker(&["pause", "shop-web-0.g1"])?;
    c.replica_until("shop-web-0", TIMEOUT, |row| row["state"] == "degraded")?;
    says(c, &["why", "shop"], &["paused"])?;
    c.host().run_docker(&["unpause", "shop-web-0.g1"])?;
    c.ok(&["wait", "shop", "--for", "healthy"])?;

    let first = c.replica("shop-web-0")?.context("no replica")?;
    c.post(18_080, "/exit?code=3")?;
    let is_back = |row: &Value| row["state"] == "running" && row["restart_count"] == 1;
    let second = c.replica_until("shop-web-0", TIMEOUT, is_back)?;
    ensure!(second["started_at"].as_str() > first["started_at"].as_str(), "{second:#}");

    until("the port to lead to the replica", TIMEOUT, || Ok(c.post(18_080, "/exit?code=0").ok()))?;
    c.replica_until("shop-web-0", TIMEOUT, |row| row["state"] == "completed")?;
    let status = &c.ok(&["status", "shop"])?["deployments"][0];
    ensure!(status["state"] == "degraded" && status["running"] == 0, "{status:#}");
    // Exit code 3 would be a timeout.
    let error = c.json(&["apply", &stack.path(), "--timeout", "60s"])?.exits(1)?.error()?;
    ensure!(error["code"] == "container_exited", "{error:#}");
    c.json(&["wait", "shop", "--for", "healthy", "--timeout", "60s"])?.exits(1)?;
    c.ok(&["restart", "shop"]).map(drop)
}

#[test]
fn a_node_without_a_majority_says_so() -> Result<()> {
    with_cluster("minority", 3, 3, |c| {
        c.healthy(&[0, 1, 2])?;
        let stack = Stack::new("shop", compose(json!({ "x-jaco": { "singleton": true } })))?;
        std::fs::write(stack.dir().join("a.txt"), "a")?;
        c.node(0).apply(&stack)?;
        let home = *c.nodes_running("shop", "web")?.first().context("no singleton")?;
        let node = c.node(home);
        c.lab().isolate(node.name())?;
        until_true("the singleton to stop", TIMEOUT, || {
            Ok(!c.nodes_running("shop", "web")?.contains(&home))
        })?;
        let row = node.replica("shop-web-0")?.context("no replica")?;
        ensure!(row["state"] == "lost" && row["code"] == "quorum_lost", "{row:#}");
        for args in [["status", "shop"], ["ps", "shop"], ["why", "shop-web-0"]] {
            says(node, &args, &["quorum_lost"])?;
        }
        node.json(&["wait", "shop", "--for", "healthy", "--timeout", "1s"])?.exits(3)?;
        // An uploaded file is copied to a second node before the apply is proposed.
        stack.write(compose(json!({ "volumes": ["./a.txt:/a.txt:ro"] })))?;
        let error = node.fails(1, &["apply", &stack.path()])?;
        ensure!(error["code"] == "quorum_lost", "{error:#}");
        c.lab().heal()?;
        node.ok(&["wait", "shop", "--for", "healthy", "--timeout", "90s"]).map(drop)
    })
}
