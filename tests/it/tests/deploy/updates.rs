//! Updates of databases, workers and clustered services, and the report of a failed apply.

use std::net::TcpStream;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::{Node, Requests, Stack, probe, with_node};
use jaco_lab::{until, until_true};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn databases_workers_and_members_are_updated() -> Result<()> {
    with_node("updates", |node| {
        members_find_each_other_before_they_are_healthy(node)?;
        a_database_serves_until_its_successor_is_prepared(node)?;
        requests_are_held_while_the_only_replica_is_replaced(node)?;
        a_late_starter_with_data_is_left_running(node)?;
        a_wrong_probe_is_rolled_back_and_the_new_password_stays(node)?;
        a_worker_is_signalled_once_although_the_daemon_restarts(node)?;
        a_failed_revision_keeps_its_reason_and_log_tail(node)
    })
}

/// One service `app` without a health check, and with a volume: it is replaced stop-first.
fn compose(more: Value) -> Value {
    let mut app = probe(more);

    app["volumes"] = json!(["data:/data"]);
    json!({ "services": { "app": app }, "volumes": { "data": {} } })
}

/// Each service is healthy only if it reaches the other. The engine's first check is in an hour.
fn members_find_each_other_before_they_are_healthy(node: &Node) -> Result<()> {
    let member = |other: &str| {
        let test = ["CMD", "/probe", "check", &format!("http://{other}:8080/")];
        probe(json!({ "healthcheck": { "test": test, "interval": "1h" } }))
    };
    let stack = Stack::new("kv", json!({ "services": { "a": member("b"), "b": member("a") } }))?;
    node.ok(&["apply", &stack.path(), "--timeout", "30s"]).map(drop)
}

fn a_database_serves_until_its_successor_is_prepared(node: &Node) -> Result<()> {
    let mut db = compose(
        json!({ "ports": ["5432:8080"], "x-jaco": { "drain_timeout": "1h", "start_limit": "5s" } }),
    );
    let stack = Stack::new("db", db.clone())?;
    let apply = ["apply", &stack.path(), "--no-rollback", "--timeout", "30s"];
    node.ok(&apply)?;
    let old = node.container("db", "app")?;

    db["volumes"]["later"] = json!({ "external": true });
    db["services"]["app"]["volumes"] = json!(["data:/data", "later:/later"]);
    stack.write(db)?;
    node.json(&apply)?.exits(1)?;
    ensure!(
        node.containers("db")?.contains(&old),
        "it was stopped for a successor that cannot start"
    );

    // With the cause fixed, the same file applies. An idle client must not delay the update.
    node.host().run_docker(&["volume", "create", "later"])?;
    let _idle = TcpStream::connect((node.host().address(), 5432))?;
    node.ok(&apply)?;
    ensure!(!node.containers("db")?.contains(&old), "the second apply replaced nothing");
    Ok(())
}

fn requests_are_held_while_the_only_replica_is_replaced(node: &Node) -> Result<()> {
    let route = json!({ "domain": "blog.test", "port": 8080, "tls": "off" });
    node.deploy("blog", compose(json!({ "x-jaco": { "routes": [route] } })))?;
    let uploads = Requests {
        method: "post",
        domain: "blog.test",
        path: "/upload",
        connections: 4,
        per_second: 40,
        seconds: Some(4),
        timeout_ms: Some(20_000),
        ..Requests::STEADY
    };
    let load = uploads.start_on(node.host())?;
    node.ok(&["restart", "blog"])?;
    load.succeeds()
}

/// With a new command the replica may be migrating its data, so the rollout pauses and later resumes automatically.
fn a_late_starter_with_data_is_left_running(node: &Node) -> Result<()> {
    let stack = node.deploy("late", compose(json!({})))?;
    let ready = json!({ "http": { "port": 8080, "path": "/ready" } });
    stack.write(compose(json!({
        "command": ["serve"],
        "environment": { "PROBE_READY_AFTER_MS": "5000" },
        "x-jaco": { "probe": ready, "start_limit": "2s" },
    })))?;
    let text = node.jaco(&["apply", &stack.path()])?.exits(1)?.stderr;
    ensure!(text.contains("left running"), "{text}");
    let status = until("the end of the pause", TIMEOUT, || {
        Ok(Some(node.api().get("/v1/status?target=late")?)
            .filter(|status| status["deployments"][0]["state"] == "active"))
    })?;
    ensure!(
        status["deployments"][0]["revision"] == 2 && status["replicas"][0]["restart_count"] == 0,
        "{status:#}"
    );
    Ok(())
}

/// The probe asks for a page that quotes its headers, and expects another status.
fn a_wrong_probe_is_rolled_back_and_the_new_password_stays(node: &Node) -> Result<()> {
    let mut route = json!({ "domain": "wiki.test", "port": 8080, "tls": "off" });
    let stack = node.deploy("wiki", compose(json!({ "x-jaco": { "routes": [route] } })))?;
    route["basic_auth"] = json!({ "users": { "ann": "{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M=" } });
    let wrong = json!({ "http": { "port": 8080, "path": "/headers", "status": 204 } });
    let options = json!({ "routes": [route], "probe": wrong, "start_limit": "3s" });
    stack.write(compose(json!({ "x-jaco": options })))?;
    let text = node.jaco(&["apply", &stack.path()])?.exits(4)?.stderr;
    ensure!(text.contains("keeps the failed revision's basic_auth of wiki.test"), "{text}");
    ensure!(text.contains("host: wiki.test"), "{text}");

    let status = node.status_over_http("wiki.test")?;
    ensure!(status == "401", "a visitor without a password gets {status}");
    Ok(())
}

/// The waiting `jaco apply` also survives the restart.
fn a_worker_is_signalled_once_although_the_daemon_restarts(node: &mut Node) -> Result<()> {
    let worker = |on_signal: &str| {
        compose(
            json!({ "command": ["worker"], "stop_grace_period": "6s", "environment": { "PROBE_SIGTERM": on_signal } }),
        )
    };
    let stack = node.deploy("jobs", worker("ignore"))?;
    stack.write(worker("exit"))?;
    let apply = node
        .command(&["apply", &stack.path()])
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    let signals = |node: &Node| {
        anyhow::Ok(
            node.jaco(&["logs", "jobs-app-0.g1"])?.exits(0)?.stdout.matches("probe: got").count(),
        )
    };
    until_true("the stop signal", TIMEOUT, || Ok(signals(node)? > 0))?;
    let running = node.containers("jobs")?.iter().filter(|one| one.state == "running").count();
    ensure!(running == 1, "{running} writers on one volume");
    node.daemon().kill_and_restart()?;
    let applied = apply.wait_with_output()?;
    ensure!(applied.status.success(), "{}", String::from_utf8_lossy(&applied.stderr));
    ensure!(signals(node)? == 1, "it was signalled again");
    Ok(())
}

fn a_failed_revision_keeps_its_reason_and_log_tail(node: &Node) -> Result<()> {
    let stack = node.deploy("crash", compose(json!({})))?;
    stack.write(compose(json!({ "command": ["job", "0", "3"] })))?;
    let text = node.jaco(&["apply", &stack.path()])?.exits(4)?.stderr;
    let mut texts = vec![text];
    for (words, path) in [
        (["history", "crash"], "/1/failure"),
        (["status", "crash"], "/deployments/0/failure"),
        (["why", "crash-app-0"], "/failure"),
    ] {
        texts.push(node.jaco(&words)?.exits(0)?.stdout);
        let failure = node.ok(&words)?.pointer(path).cloned().unwrap_or_default();
        ensure!(
            failure["exit_code"] == "3" && failure["host"] == node.name(),
            "{words:?}: {failure:#}"
        );
        texts.push(failure.to_string());
    }
    for part in ["crash-app-0.g2", "process ended with code 3", "probe: job done"] {
        ensure!(texts.iter().all(|text| text.contains(part)), "{part}: {texts:#?}");
    }
    Ok(())
}
