//! A pause ends in time when the agent or the daemon dies during it.

use std::fs::{self, File};
use std::io::{Write, stdout};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::data::moves::await_end;
use jaco_it::{Cluster, Node, Run, unix_ms};
use jaco_lab::{until, until_every, until_true};
use serde_json::json;

use super::bad_days::{GROUP, Shop};
use super::{TIMEOUT, backups, begin_backup};

const MAX_PAUSE_MS: u64 = 4_000;

const POLL: Duration = Duration::from_millis(2);

pub(crate) fn a_killed_agent_ends_the_pause(node: &Node, shop: &Shop) -> Result<()> {
    let max_pause = format!("{MAX_PAUSE_MS}ms");
    let program = ["/probe", "job", "1", "0"];
    let cron =
        json!([{ "name": "tidy", "schedule": "@yearly", "command": program, "in": "replica" }]);
    let backup = json!({ "to": "offsite" });
    shop.apply(node, json!({ "max_pause": max_pause, "backup": backup, "cron": cron }))?;
    let exec = &[["exec", "shop/web"].as_slice(), &program].concat()[..];
    let scheduled = ["cron", "run", "--wait", "shop/web/tidy"].as_slice();
    // An agent that stays frozen is found only by the deadline.
    for (signal, command) in [("KILL", exec), ("STOP", exec), ("STOP", scheduled)] {
        let frozen = FrozenBackup::new(node, shop)?;
        send(node, signal, frozen.agent)?;
        node.jaco(command)?.exits(0).context("a command that meets the pause")?;
        frozen.pause_ends_in_time(node)?;
        _ = send(node, "CONT", frozen.agent);
        frozen.leaves_nothing(node)?;
    }
    Ok(())
}

pub(crate) fn a_killed_daemon_ends_the_pause(c: &mut Cluster, shop: &Shop) -> Result<()> {
    let frozen = FrozenBackup::new(c.node(0), shop)?;
    c.node_mut(0).daemon().kill()?;
    frozen.pause_ends_in_time(c.node(0))?;
    c.node_mut(0).daemon().start_again()?;
    c.healthy(&[0, 1])?;
    frozen.leaves_nothing(c.node(0))?;
    c.node(0).ok(&["volume", "backup", GROUP]).map(drop)
}

/// A backup whose agent got SIGSTOP while the service was paused.
struct FrozenBackup {
    operation: u64,
    agent: u64,
    container: String,
    begun_ms: u64,
    /// The number of backups before it.
    listed: usize,
}

impl FrozenBackup {
    fn new(node: &Node, shop: &Shop) -> Result<FrozenBackup> {
        until("a frozen backup", TIMEOUT * 2, || FrozenBackup::attempt(node, shop))
    }

    /// Returns `None` if the pause has ended before the signal arrived.
    fn attempt(node: &Node, shop: &Shop) -> Result<Option<FrozenBackup>> {
        let (engine, container) = (node.engine(), node.container("shop", "web")?.id);
        let (listed, begun_ms) = (backups(node, GROUP)?.len(), unix_ms());
        // The agent reads a file that is being written under the pause, which lengthens it.
        let mut busy = File::create(shop.data.join("busy"))?;
        busy.write_all(&vec![7; 64 << 20])?;
        let operation = begin_backup(node, GROUP)?;
        let agent = until_every("the agent", TIMEOUT, POLL, || agent_pid(node))?;
        let is_paused = || anyhow::Ok(engine.inspect(&container)?["State"]["Paused"] == true);
        until_every("the pause", TIMEOUT, POLL, || {
            busy.write_all(b".")?;
            let has_ended = !Path::new(&format!("/proc/{agent}")).try_exists()?;
            Ok((has_ended || is_paused()?).then_some(()))
        })?;
        if send(node, "STOP", agent).is_ok() {
            // The agent may have asked for the end of the pause already.
            _ = until_true("its end", Duration::from_millis(500), || Ok(!is_paused()?));
            if is_paused()? {
                let devices = fs::read_to_string(format!("/proc/{agent}/net/dev"))?;
                ensure!(!devices.contains("eth0"), "the agent has a network: {devices}");
                return Ok(Some(FrozenBackup { operation, agent, container, begun_ms, listed }));
            }
            send(node, "CONT", agent)?;
        }
        await_end(node, operation).map(|_| None)
    }

    /// Reads the length of the pause from the engine's events.
    fn pause_ends_in_time(&self, node: &Node) -> Result<()> {
        let filter = format!("container={}", self.container);
        let time_of = |event: &str| {
            let seconds = |ms: u64| format!("{}.{:03}", ms / 1000, ms % 1000);
            let mut events = node.host().docker(["events", "--format", "{{.TimeNano}}"]);
            events.args(["--filter", &filter, "--filter", &format!("event={event}")]);
            events.args(["--since", &seconds(self.begun_ms), "--until", &seconds(unix_ms())]);
            let output = Run::of(&mut events)?.exits(0)?.stdout;
            Ok(output.lines().next().map(str::parse::<u64>).transpose()?)
        };
        let end = until("the end of the pause", TIMEOUT, || time_of("unpause"))?;
        let paused_ms = (end - time_of("pause")?.context("no pause")?) / 1_000_000;
        writeln!(stdout(), "paused for {paused_ms} ms with a limit of {MAX_PAUSE_MS} ms")?;
        ensure!(paused_ms <= MAX_PAUSE_MS + 1_000, "the pause took {paused_ms} ms");
        Ok(())
    }

    fn leaves_nothing(&self, node: &Node) -> Result<()> {
        let operation = await_end(node, self.operation)?;
        ensure!(operation["phase"] == "failed", "{operation:#}");
        ensure!(backups(node, GROUP)?.len() == self.listed, "a half backup is listed");
        let web = node.container("shop", "web")?;
        ensure!(web.id == self.container && web.state == "running", "{web:?}");
        until_true("the end of the agent", TIMEOUT, || Ok(agent_pid(node)?.is_none()))
    }
}

/// Returns the process of the agent that has the volume.
fn agent_pid(node: &Node) -> Result<Option<u64>> {
    let all = node.engine().containers()?;
    let mut agents =
        all.iter().filter(|container| container["Labels"]["jaco.volume_agent"].is_string());
    let Some(agent) = agents.find(|agent| agent["Mounts"].to_string().contains("jaco_shop_data"))
    else {
        return Ok(None);
    };
    let found = node.engine().inspect(agent["Id"].as_str().context("no id")?).ok();
    Ok(found.and_then(|details| details["State"]["Pid"].as_u64()).filter(|pid| *pid != 0))
}

fn send(node: &Node, signal: &str, pid: u64) -> Result<()> {
    let kill = format!("kill -{signal} {pid}");
    Run::of(node.host().command("sh").args(["-c", &kill]))?.exits(0).map(drop)
}
