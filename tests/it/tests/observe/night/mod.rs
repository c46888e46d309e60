//! One bad night: a deploy brings a leak, which ends in a kill for memory. An export fills the disk,
//! and the daemon crashes. In the morning, the terminal and the dashboard have each cause and its
//! time. `actors/edge/dashboard/tools/browser/night.js` looks at the page.
//!
//! With `NIGHT_KEEP=1` the lab then stays, so that a reader can try to find all that.

use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use jaco_it::{Node, Requests, import_script, keep_for_trials, list, with_cluster};
use jaco_lab::{Browser, Ui, until, until_true};
use serde_json::{Value, json};

use crate::events::{Period, find, has_event, timed};

const TIMEOUT: Duration = Duration::from_mins(4);
const IMAGE: &str = "site:1";
const DISK_BYTES: u64 = 1_000 << 20;
const LIMIT_BYTES: u64 = 128 << 20;

/// The times at which things have happened.
struct Night {
    deploy: Period,
    leak: Period,
    export: Period,
    restart: Period,
}

#[test]
fn a_night_with_five_causes_is_explained_in_the_morning() -> Result<()> {
    with_cluster("night", 2, 1, |c| {
        c.node(0).host().small_disk_with_containerd(DISK_BYTES)?;
        import_script(c, IMAGE, include_str!("site.py"))?;
        c.healthy(&[0])?;
        let night = stage(c.node_mut(0))?;
        let (node, laptop) = (c.node(0), c.node(1));
        if env::var_os("NIGHT_KEEP").is_some() {
            keep_for_trials(node.host())?;
        }
        explain_in_the_terminal(node, &night)?;

        let mut ui = Ui::start(laptop.command(&[]).env("JACO_SOCKET", node.socket()))?;
        let mut browser = Browser::start(laptop.host(), "night.js")?;
        browser.call("open", json!([ui.address()?]))?;
        for question in ["whyWasTheShopDown", "whatHasFilledTheDisk", "didTheDaemonRestart"] {
            browser.call(question, json!([]))?;
        }
        Ok(())
    })
}

fn shop(page_cache: &str) -> Value {
    let web = json!({
        "image": IMAGE,
        "command": ["web"],
        "environment": { "PAGE_CACHE": page_cache },
        "mem_limit": LIMIT_BYTES,
        "memswap_limit": LIMIT_BYTES,
        "x-jaco": { "routes": [{ "domain": "shop.test", "port": 8080, "tls": "off" }] },
    });
    json!({ "services": { "web": web } })
}

fn stage(node: &mut Node) -> Result<Night> {
    let stack = node.deploy("shop", shop(""))?;
    let exporter = json!({ "image": IMAGE, "command": ["exporter"] });
    node.deploy("reports", json!({ "services": { "exporter": exporter } }))?;
    let requests =
        Requests { per_second: 4, connections: 2, seconds: Some(3_600), ..Requests::STEADY };
    let _visitors = requests.start_on(node.host())?;
    until("a sample of the evening", TIMEOUT, || highest_memory(node, &["--since=1h"]))?;

    let deploy = timed(|| node.redeploy(&stack, shop("on")).map(drop))?;
    let leak = timed(|| await_event(node, "oom_killed"))?;
    await_event(node, "firing")?;
    node.ok(&["rollback", "shop", "--yes"])?;
    let export = timed(|| fill_the_disk(node))?;
    let restart = timed(|| {
        node.daemon().kill_and_restart()?;
        node.wait_until_ready()?;
        await_event(node, "daemon_started")
    })?;
    Ok(Night { deploy, leak, export, restart })
}

fn await_event(node: &Node, to: &str) -> Result<()> {
    until(to, TIMEOUT, || find(node, &[], to)).map(drop)
}

fn fill_the_disk(node: &Node) -> Result<()> {
    let due = node.root_of("reports", "exporter")?.join("due");
    let await_alert = |words: &str| {
        until_true(words, TIMEOUT, || {
            Ok(node.jaco(&["events", "--type=alert"])?.exits(0)?.stdout.contains(words))
        })
    };
    fs::write(&due, "")?;
    await_alert("disk_full began")?;
    fs::remove_file(due)?;
    await_alert("disk_full ended")
}

fn highest_memory(node: &Node, flags: &[&str]) -> Result<Option<f64>> {
    let rows = node.ok(&[&["stats", "shop/web"], flags].concat())?;
    let row = list(&rows)?.iter().find(|row| row["figure"] == "memory");
    Ok(row.and_then(|row| row["highest"].as_f64()))
}

fn explain_in_the_terminal(node: &Node, night: &Night) -> Result<()> {
    has_event(node, &night.deploy, "applied", "revision 2 applied")?;
    has_event(node, &night.leak, "oom_killed", "killed for lack of memory (its limit is 128 MiB)")?;
    has_event(node, &night.export, "firing", "disk_full began")?;
    has_event(node, &night.restart, "daemon_failed", "had crashed")?;

    let memory = |flags: &[&str]| highest_memory(node, flags)?.context("no sample");
    let half_of_limit = (LIMIT_BYTES / 2) as f64;
    ensure!(memory(&["--since=1h", &night.deploy.until])? < half_of_limit, "an early leak");
    ensure!(memory(&night.leak.flags())? > half_of_limit, "the leak does not show");

    let disk = node.jaco(&["why", "disk", node.name()])?.exits(0)?.stdout;
    // The machine's own disk comes first if it is fuller.
    let mount_point = node.host().docker_dir().display().to_string();
    let mut section = disk.lines().skip_while(|line| !line.starts_with(&mount_point));
    let largest = section.nth(1).unwrap_or_default();
    ensure!(largest.ends_with("container reports-exporter-0.g1"), "{disk}");
    let log = node.jaco(&["logs", "reports", &night.export.since])?.exits(0)?;
    ensure!(log.stdout.contains("the export has failed"), "{log:?}");
    ensure!(log.stderr.contains("is damaged"), "no warning: {}", log.stderr);
    Ok(())
}
