//! A night on a single host without an alert channel, and what `jaco events` says of it afterwards.

use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use jaco_it::{IMAGE, Node, list, with_cluster};
use jaco_lab::{SmallDisk, until, until_true};
use serde_json::{Value, json};

/// A daemon raises no alert in its first 30 seconds.
const TIMEOUT: Duration = Duration::from_secs(90);

#[test]
fn the_events_of_a_night_have_their_times() -> Result<()> {
    with_cluster("night", 1, 0, |c| {
        let node = c.node_mut(0);
        let disk = node.restart_on_small_disk(64 << 20)?;
        node.init("night")?;

        let web = json!({
            "image": IMAGE, "pull_policy": "never", "mem_limit": "48m", "memswap_limit": "48m",
        });
        let deploy =
            timed(|| node.deploy("shop", json!({ "services": { "web": web } })).map(drop))?;
        let kill = timed(|| exhaust_memory(node))?;
        until("the alert", TIMEOUT, || find(node, &["--type=alert"], "firing"))?;
        let full = timed(|| fill(node, &disk))?;
        let restart = timed(|| {
            disk.free()?;
            until("the end of the daemon", TIMEOUT, || node.daemon().exit_code())?;
            node.daemon().start_again()?;
            node.wait_until_ready()?;
            until("the restart", TIMEOUT, || find(node, &[], "daemon_started")).map(drop)
        })?;

        has_event(node, &deploy, "applied", "revision 1 applied")?;
        has_event(node, &kill, "oom_killed", "killed for lack of memory (its limit is 48 MiB)")?;
        has_event(node, &kill, "firing", "oom_killed began: in shop-web-0")?;
        has_event(node, &full, "disk_full", "could store nothing")?;
        has_event(node, &restart, "daemon_started", "its disk has space again")?;
        ensure!(find(node, &[&kill.until], "daemon_started")?.is_none(), "--until is ignored");
        Ok(())
    })
}

/// The flags that select the time of a step.
#[derive(Debug)]
pub(crate) struct Period {
    pub(crate) since: String,
    pub(crate) until: String,
}

impl Period {
    pub(crate) fn flags(&self) -> [&str; 2] {
        [&self.since, &self.until]
    }
}

/// Runs a step, and returns its time.
pub(crate) fn timed(step: impl FnOnce() -> Result<()>) -> Result<Period> {
    let now = || UNIX_EPOCH.elapsed().map(|time| time.as_secs());
    let since = now()?;
    step()?;
    Ok(Period { since: format!("--since={since}"), until: format!("--until={}", now()?) })
}

/// Fails unless the period has an event, and the table shows that with its time and with `words`.
pub(crate) fn has_event(node: &Node, period: &Period, to: &str, words: &str) -> Result<()> {
    let all = node.jaco(&["events", "--since=1d"])?.exits(0)?.stdout;
    let event = find(node, &period.flags(), to)?;
    let event = event.with_context(|| format!("no {to} in {period:?}:\n{all}"))?;
    let time = event["ts"].as_str().context("no time")?;
    let is_shown = |line: &str| line.starts_with(time) && line.contains(words);
    ensure!(all.lines().any(is_shown), "{event}:\n{all}");
    Ok(())
}

pub(crate) fn find(node: &Node, flags: &[&str], to: &str) -> Result<Option<Value>> {
    let events = node.ok(&[&["events"], flags].concat())?;
    Ok(list(&events)?.iter().find(|event| event["to"] == to).cloned())
}

/// The probe reads a file whole before it sends it, and `/dev/zero` has no end.
fn exhaust_memory(node: &Node) -> Result<()> {
    // An engine that cannot enforce the limit drops it, and the host's memory would be next.
    let inspected = node.engine().inspect(&node.container("shop", "web")?.id)?;
    ensure!(inspected["HostConfig"]["Memory"] == 48 << 20, "this host enforces no memory limit");
    let url = "http://127.0.0.1:8080/file?path=/dev/zero";
    node.jaco(&["exec", "shop-web-0", "/probe", "client", "get", url])?;
    let is_back = |row: &Value| row["state"] == "running" && row["restart_count"] == 1;
    node.replica_until("shop-web-0", TIMEOUT, is_back).map(drop)
}

/// Writes until the Raft log has used up the room in its file.
fn fill(node: &Node, disk: &SmallDisk) -> Result<()> {
    disk.fill()?;
    let mut n_writes = 0;
    until_true("the failure of the Raft log", TIMEOUT, || {
        n_writes += 1;
        let label = format!("filler={n_writes:060}");
        node.jaco(&["--request-timeout", "1s", "node", "label", node.name(), &label])?;
        // The daemon's check of the disk also logs that it is full, and may do so earlier.
        Ok(node.log_tail().contains("nothing is written until space is free"))
    })
}
