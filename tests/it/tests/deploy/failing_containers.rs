//! Failing containers: rollbacks, missing images, restart policies and health checks.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{IMAGE, Node, Run, Stack, checked, list, quick_update, with_node};
use jaco_lab::{until, until_true};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a service that exits with `code` after `ms` milliseconds.
fn job(ms: u32, code: u8, more: Value) -> Value {
    let mut job = json!({
        "image": IMAGE,
        "pull_policy": "never",
        "command": ["job", ms.to_string(), code.to_string()],
        "deploy": { "update_config": quick_update() },
    });
    for (key, value) in more.as_object().into_iter().flatten() {
        job[key] = value.clone();
    }
    job
}

fn web(color: &str, more: Value) -> Value {
    let mut web =
        checked(json!({ "environment": { "COLOR": color }, "deploy": { "replicas": 2 } }));
    for (key, value) in more.as_object().into_iter().flatten() {
        web[key] = value.clone();
    }
    json!({ "services": { "web": web } })
}

fn ids(c: &Node) -> Result<Vec<String>> {
    Ok(c.containers("shop")?.into_iter().map(|container| container.id).collect())
}

#[test]
fn a_revision_that_does_not_work_is_rolled_back() -> Result<()> {
    with_node("rollback", |c| {
        let stack = c.deploy("shop", web("blue", json!({})))?;
        an_image_that_is_not_there_is_named(c, &stack).context("a missing image")?;
        let before = ids(c)?;
        let sick = json!({
            "test": ["CMD", "/probe", "check", "http://127.0.0.1:8080/status/500"],
            "interval": "200ms", "timeout": "2s", "retries": 2,
        });
        let broken = [
            json!({ "command": ["job", "100", "3"] }),
            json!({ "healthcheck": sick, "x-jaco": { "start_limit": "3s" } }),
        ];
        for (n, change) in broken.into_iter().enumerate() {
            stack.write(web(&format!("broken-{n}"), change))?;
            let run = c.json(&["apply", &stack.path()])?.exits(4)?;
            ensure!(run.error()?["code"] == "rolled_back", "{run:?}");
            let answer = run.json()?;
            let back = &answer["rollback"];
            ensure!(back["restored_revision"].as_u64().is_some(), "{answer:#}");
            ensure!(back["reason"]["code"].is_string(), "{answer:#}");
            c.ok(&["wait", "shop"])?;
            until_true("the failed revision's containers to go", TIMEOUT, || {
                let now = ids(c)?;
                ensure!(before.iter().all(|id| now.contains(id)), "what worked was touched");
                Ok(now == before)
            })?;
        }
        let history = c.ok(&["history", "shop"])?;
        let statuses = list(&history)?.iter().map(|row| row["status"].as_str().unwrap_or(""));
        let statuses: Vec<_> = statuses.collect();
        ensure!(
            statuses == ["active", "rolled_back", "superseded", "rolled_back", "superseded"],
            "{history:#}"
        );
        Ok(())
    })
}

fn an_image_that_is_not_there_is_named(c: &Node, stack: &Stack) -> Result<()> {
    let (before, index) = (ids(c)?, c.raft_index()?);
    for policy in ["never", "always", "missing"] {
        let image = json!({ "image": "jaco-nowhere:1", "pull_policy": policy });
        stack.write(web("green", image))?;
        let error = c.fails(1, &["apply", &stack.path()])?;
        ensure!(error["code"] == "image_pull_failed", "{policy}: {error}");
        let image = error["details"]["image"].as_str().unwrap_or_default();
        ensure!(image.contains("jaco-nowhere:1"), "{policy}: {error}");
        ensure!(error["details"]["reason"].is_string(), "{policy}: {error}");
    }
    ensure!(ids(c)? == before && c.raft_index()? == index, "a refused apply left something");
    Ok(())
}

#[test]
fn processes_that_end_are_treated_by_their_policy() -> Result<()> {
    with_node("policy", |c| {
        let services = json!({
            "loop": job(100, 3, json!({})),
            "once": job(100, 7, json!({ "restart": "no" })),
            "thrice": job(100, 5, json!({ "restart": "on-failure:2" })),
        });
        let stack = Stack::new("shop", json!({ "services": services }))?;
        c.ok(&["apply", &stack.path(), "--detach"])?;

        let once = c.replica_until("shop-once-0", TIMEOUT, |row| row["state"] == "failed")?;
        ensure!(once["code"] == "container_exited", "{once:#}");
        ensure!(once["details"]["exit_code"] == "7" && once["restart_count"] == 0, "{once:#}");

        let thrice = c.replica_until("shop-thrice-0", TIMEOUT, |row| row["state"] == "failed")?;
        ensure!(thrice["code"] == "restart_exhausted", "{thrice:#}");
        ensure!(thrice["restart_count"] == 2, "{thrice:#}");

        let waits = |row: &Value| {
            row["code"] == "container_exited"
                && row["restart_count"].as_u64() >= Some(2)
                && row["state"] == "pending"
        };
        let endless = c.replica_until("shop-loop-0", TIMEOUT, waits)?;
        ensure!(endless["details"]["exit_code"] == "3", "{endless:#}");
        ensure!(endless["details"]["next_attempt_at"].is_string(), "{endless:#}");
        let container = c.container("shop", "loop")?;
        ensure!(container.generation == 1, "a restart in place took a new generation");
        a_kill_for_memory_names_the_limit(c).context("a kill for memory")
    })
}

/// The probe reads a file whole before it sends it, and `/dev/zero` has no end.
fn a_kill_for_memory_names_the_limit(c: &Node) -> Result<()> {
    const KILL: &str = "killed for lack of memory";
    const LIMIT: &str = "its limit is 48 MiB";
    let overfill = |port: u16| {
        let url = format!("http://127.0.0.1:{port}/file?path=/dev/zero");
        c.jaco(&["exec", "hog-web-0", "/probe", "client", "get", &url])
    };
    let web = json!({
        "image": IMAGE, "pull_policy": "never", "restart": "no",
        "mem_limit": "48m", "memswap_limit": "48m",
    });
    let stack = Stack::new("hog", json!({ "services": { "web": web } }))?;
    c.ok(&["apply", &stack.path(), "--detach"])?;
    c.replica_until("hog-web-0", TIMEOUT, |row| row["state"] == "running")?;
    // An engine that cannot enforce the limit drops it, and the host's memory would be next.
    let inspected = c.engine().inspect(&c.container("hog", "web")?.id)?;
    ensure!(inspected["HostConfig"]["Memory"] == 48 << 20, "this host enforces no memory limit");

    let second_server = ["exec", "-e", "PROBE_HTTP_PORT=9090", "hog-web-0", "/probe", "serve"];
    let mut command = c.command(&second_server);
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    until("the kill of the command", TIMEOUT, || {
        overfill(9090)?;
        Ok(child.try_wait()?)
    })?;
    let told = String::from_utf8(child.wait_with_output()?.stderr)?;
    ensure!(told.contains(KILL) && told.contains(LIMIT), "exec said: {told}");
    let is_told = |row: &Value| row["message"].as_str().is_some_and(|text| text.contains(LIMIT));
    let survivor = c.replica_until("hog-web-0", TIMEOUT, is_told)?;
    ensure!(survivor["state"] == "running", "{survivor:#}");

    overfill(8080)?;
    let killed = c.replica_until("hog-web-0", TIMEOUT, |row| row["state"] == "failed")?;
    ensure!(killed["details"]["oom_killed"] == "true", "{killed:#}");
    for args in [["status", "hog"], ["ps", "hog"], ["why", "hog-web-0"], ["events", "hog"]] {
        let run = c.jaco(&args)?;
        let text = run.stdout + &run.stderr;
        let words = format!("process was {KILL} (code 137; {LIMIT})");
        ensure!(text.contains(&words), "{args:?}: {text}");
    }
    Ok(())
}

/// Posts to the container itself. A published port follows the state some milliseconds later,
/// because the proxy is another process.
fn post_to_web(c: &Node, path: &str) -> Result<()> {
    let url = format!("http://{}:8080{path}", c.container("shop", "web")?.address);
    let mut curl = c.host().command("curl");
    curl.args(["--fail", "--noproxy", "*", "--max-time", "5", "--data", "", &url]);
    Run::of(&mut curl)?.exits(0).map(drop)
}

#[test]
fn a_replica_that_turns_unhealthy_is_restarted() -> Result<()> {
    with_node("sick", |c| {
        let web = checked(json!({ "ports": ["18080:8080"] }));
        c.deploy("shop", json!({ "services": { "web": web } }))?;
        let before = c.container("shop", "web")?;
        c.post(18_080, "/health/fail")?;
        let sick = c.replica_until("shop-web-0", TIMEOUT, |row| row["state"] == "degraded")?;
        ensure!(sick["code"] == "unhealthy", "{sick:#}");
        let status = c.ok(&["status", "shop"])?;
        let details = &status["deployments"][0]["status_details"];
        ensure!(details["reason"] == "unhealthy", "{status:#}");
        let limit = Duration::from_secs(60);
        let well = |row: &Value| row["state"] == "running" && row["restart_count"] == 1;
        c.replica_until("shop-web-0", limit, well)?;
        ensure!(c.container("shop", "web")?.id == before.id, "it was replaced, not restarted");

        // A process that exits is restarted in the same container.
        post_to_web(c, "/exit?code=9")?;
        let again = |row: &Value| row["state"] == "running" && row["restart_count"] == 2;
        c.replica_until("shop-web-0", limit, again)?;
        ensure!(c.container("shop", "web")?.id == before.id, "it was replaced, not restarted");
        Ok(())
    })
}
