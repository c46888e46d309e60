//! Crash loops in the terminal, in the alerts and in Chromium.
//! `actors/edge/dashboard/tools/browser/crash-loop.js` looks at the page.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, IMAGE, Node, list, pause, with_cluster};
use jaco_lab::{Browser, Ui, until};
use serde_json::{Value, json};

use super::print_in;

/// Longer than a restart delay of the tests, and than any recovery.
const TIMEOUT: Duration = Duration::from_mins(15);

const PORT: u16 = 18_080;

/// The host of the browser and of `jaco ui`. It is no member.
const LAPTOP: usize = 1;

#[test]
fn a_crash_loop_is_one_problem_through_a_replacement_and_a_restart() -> Result<()> {
    with_cluster("loop", 2, 1, |c| {
        let stack = c.node(0).deploy("shop", compose("shop", "1", "1s"))?;
        let (_ui, mut browser) = open_dashboard(c)?;
        browser.call("showsVerdict", json!(["All is well"]))?;
        crash(c, "shop", "panic: the first")?;
        browser.call("showsVerdict", json!(["shop-web-0 has crashed recently"]))?;
        crash(c, "shop", "panic: the second")?;
        // The recovery takes three times this uptime, which leaves time to look at it.
        await_running(c.node(0), "shop")?;
        pause(Duration::from_mins(1));
        crash(c, "shop", "panic: the third")?;
        await_running(c.node(0), "shop")?;
        print(c, "shop", "listening again")?;
        is_down_in_the_terminal(c.node(0), "shop")?;
        let outage = |summary, line, picture| json!([{ "name": "shop", "summary": summary, "line": line, "picture": picture }]);
        browser.call("showsOutage", outage("has crashed 3 times", "panic: the third", "loop"))?;

        // This deploy does not mend it.
        c.node(0).redeploy(&stack, compose("shop", "2", "1s"))?;
        crash(c, "shop", "panic: the fourth")?;
        await_running(c.node(0), "shop")?;
        let applied = c.node(0).redeploy(&stack, compose("shop", "3", "1s"))?;
        ensure!(applied["state"] == "degraded", "{applied}");
        c.node_mut(0).daemon().kill_and_restart()?;
        c.healthy(&[0])?;
        is_down_in_the_terminal(c.node(0), "shop")?;
        let (_ui, mut browser) = open_dashboard(c)?;
        let summary = "has crashed 4 times, and its replacement has yet to stay up";
        browser.call("showsOutage", outage(summary, "panic: the fourth", "replaced"))?;
        ensure!(alerts(c.node(0))? == ["firing"], "the alert has not fired once, or has ended");

        until(
            "the end of the alert",
            TIMEOUT,
            || Ok((alerts(c.node(0))?.len() > 1).then_some(())),
        )?;
        browser.call("showsRecovery", json!(["shop"]))?;
        browser.call("showsVerdict", json!(["All is well"])).map(drop)
    })
}

#[test]
fn a_crash_loop_with_a_restart_delay_of_minutes_is_one_problem() -> Result<()> {
    with_cluster("delay", 2, 1, |c| {
        c.node(0).deploy("mail", compose("mail", "1", "2m"))?;
        let (_ui, mut browser) = open_dashboard(c)?;
        let outage = |summary, line, picture| json!([{ "name": "mail", "summary": summary, "line": line, "picture": picture }]);
        crash(c, "mail", "panic: the first")?;
        browser.call("showsOutage", outage("ended with code 3", "panic: the first", "delay"))?;
        await_running(c.node(0), "mail")?;
        is_down_in_the_terminal(c.node(0), "mail")?;
        // An alert would have ended by then if a running container were enough.
        pause(Duration::from_secs(40));
        crash(c, "mail", "panic: the second")?;
        await_running(c.node(0), "mail")?;
        crash(c, "mail", "panic: the third")?;
        await_running(c.node(0), "mail")?;
        is_down_in_the_terminal(c.node(0), "mail")?;
        browser
            .call("showsOutage", outage("has crashed 3 times", "panic: the third", "delayed"))?;
        ensure!(alerts(c.node(0))? == ["firing"], "the alert has not fired once, or has ended");
        Ok(())
    })
}

fn compose(name: &str, version: &str, restart_delay: &str) -> Value {
    let web = json!({
        "image": IMAGE,
        "environment": { "PROBE_VERSION": version },
        "ports": [format!("{PORT}:8080")],
        "deploy": { "restart_policy": { "condition": "any", "delay": restart_delay } },
        "x-jaco": { "routes": [{ "domain": format!("{name}.test"), "port": 8080, "tls": "off" }] },
    });
    json!({ "services": { "web": web } })
}

fn open_dashboard(c: &Cluster) -> Result<(Ui, Browser)> {
    let mut ui = Ui::start(c.node(LAPTOP).command(&[]).env("JACO_SOCKET", c.node(0).socket()))?;
    let mut browser = Browser::start(c.node(LAPTOP).host(), "crash-loop.js")?;
    browser.call("open", json!([ui.address()?]))?;
    Ok((ui, browser))
}

fn replica(node: &Node, name: &str) -> Result<Value> {
    node.ok(&["get", "replica", &format!("{name}-web-0")])
}

fn await_running(node: &Node, name: &str) -> Result<()> {
    until("a running replica", TIMEOUT, || {
        Ok((replica(node, name)?["state"] == "running").then_some(()))
    })
}

/// Writes a line to the log of the replica.
fn print(c: &Cluster, name: &str, line: &str) -> Result<()> {
    let replica = replica(c.node(0), name)?;
    let container = replica["container_id"].as_str().context("no container")?;
    print_in(c, 0, container, line)?;
    until("the line in the log", TIMEOUT, || {
        let log = c.node(0).jaco(&["logs", &format!("{name}/web")])?.exits(0)?.stdout;
        Ok(log.contains(line).then_some(()))
    })
}

/// Makes the process exit after a last line, and waits until the crash is recorded.
fn crash(c: &Cluster, name: &str, last_line: &str) -> Result<()> {
    await_running(c.node(0), name)?;
    print(c, name, last_line)?;
    let before = replica(c.node(0), name)?["crashes"].take();
    until("the port to lead to the replica", TIMEOUT, || {
        Ok(c.node(0).post(PORT, "/exit?code=3").ok())
    })?;
    until("the record of the crash", TIMEOUT, || {
        let crashes = replica(c.node(0), name)?["crashes"].take();
        Ok((!crashes.is_null() && crashes != before).then_some(()))
    })
}

fn is_down_in_the_terminal(node: &Node, name: &str) -> Result<()> {
    let status = node.ok(&["status", name])?;
    ensure!(status["deployments"][0]["state"] == "degraded", "{status}");
    ensure!(status["problems"][0]["kind"] == "service_down", "{status}");
    for subject in [name.to_owned(), format!("{name}/web")] {
        let why = node.json(&["why", &subject])?.json()?;
        ensure!(why["ok"] == false && why.to_string().contains("has crashed"), "{why}");
    }
    Ok(())
}

/// Returns `firing` or `resolved` for each event of `service_down`.
fn alerts(node: &Node) -> Result<Vec<Value>> {
    let events = node.ok(&["events", "--type", "alert"])?;
    let own = list(&events)?.iter().filter(|event| event["alert"] == "service_down");
    Ok(own.map(|event| event["to"].clone()).collect())
}
