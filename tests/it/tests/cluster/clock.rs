//! Cluster time stays correct when the leader's clock is off by an hour or by ten years.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{ALL, Cluster, Run, Stack, jaco_binary, pause, resident, unix_ms, with_cluster};
use jaco_lab::Program;
use serde_json::json;

/// Clock offsets in seconds: an hour and ten years, ahead and behind.
const OFFSETS: [i64; 4] = [3_600, -3_600, 315_360_000, -315_360_000];

/// Tolerance in seconds, generous for a busy machine.
const TOLERANCE: i64 = 60;

/// Per-daemon wall clocks. Lab hosts share one clock, so each daemon preloads libfaketime, which
/// reads its offset from a file.
struct Clocks {
    directory: tempfile::TempDir,
}

impl Clocks {
    /// Restarts all daemons under libfaketime with an offset of zero.
    fn install(c: &mut Cluster) -> Result<Clocks> {
        let library = Program::fetch("faketime", "faketime")?.plug_ins("faketime");
        let clocks = Clocks { directory: tempfile::tempdir()? };
        let program = clocks.under_libfaketime(&library.join("libfaketime.so.1"))?;
        for node in ALL {
            clocks.set(node, 0)?;
            let file = clocks.file(node);
            let daemon = c.node_mut(node).daemon();
            daemon.set_binary(&program);
            daemon.set_env("FAKETIME_TIMESTAMP_FILE", text(&file)?);
            daemon.set_env("FAKETIME_CACHE_DURATION", "1");
            daemon.set_env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
            daemon.stop()?;
        }
        ALL.iter().try_for_each(|node| c.node_mut(*node).daemon().start_again())?;
        c.healthy(&ALL)?;
        Ok(clocks)
    }

    /// Returns a script that runs `jaco` with the library. The library must not be loaded while the
    /// lab's command is still root, because it would share its state with root alone.
    fn under_libfaketime(&self, library: &Path) -> Result<PathBuf> {
        // The daemons' user may be unable to read the directory of the sources.
        let directory = self.directory.path();
        fs::copy(library, directory.join("faketime.so"))?;
        fs::copy(jaco_binary()?, directory.join("jaco"))?;
        let (script, at) = (directory.join("start"), text(directory)?);
        fs::write(
            &script,
            format!("#!/bin/sh\nLD_PRELOAD={at}/faketime.so exec {at}/jaco \"$@\"\n"),
        )?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
        Ok(script)
    }

    fn file(&self, node: usize) -> PathBuf {
        self.directory.path().join(node.to_string())
    }

    fn set(&self, node: usize, seconds: i64) -> Result<()> {
        // Replace atomically, because a daemon may read the file at any time.
        let new = self.directory.path().join("new");
        fs::write(&new, format!("{seconds:+}\n"))?;
        fs::rename(&new, self.file(node)).context("set a clock")
    }
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().context("the path is not UTF-8")
}

/// Returns the offset of cluster time in seconds, derived from the expiry of a one-hour token.
fn ahead(c: &Cluster, node: usize) -> Result<i64> {
    let token = c.node(node).ok(&["node", "issue-join-token", "--ttl", "1h"])?;
    let end = token["expires_at"].as_str().context("a token without an end")?;
    Ok(from_now(end)? - 3_600)
}

/// Returns the offset of a node's clock in seconds, derived from its newest log line.
fn off(c: &mut Cluster, node: usize) -> Result<i64> {
    let log = fs::read_to_string(c.node_mut(node).daemon().log())?;
    let newest = log.lines().last().and_then(|line| line.split(' ').next());
    from_now(newest.context("an empty log")?)
}

/// Returns the seconds from now until a timestamp.
fn from_now(time: &str) -> Result<i64> {
    let seconds = Run::of(Command::new("date").args(["+%s", "--date", time]))?.exits(0)?;
    let seconds: i64 = seconds.stdout.trim().parse()?;
    Ok(seconds - i64::try_from(unix_ms() / 1_000)?)
}

/// Checks that each member accepts writes and has the correct cluster time.
fn check_cluster_time(c: &Cluster, members: &[usize], what: &str) -> Result<()> {
    for node in members {
        let ahead = ahead(c, *node).with_context(|| format!("{what}, through node {node}"))?;
        ensure!(ahead.abs() < TOLERANCE, "{what}: cluster time is {ahead} s ahead on node {node}");
    }
    Ok(())
}

#[test]
fn cluster_time_ignores_a_leaders_wrong_clock() -> Result<()> {
    with_cluster("clock", 3, 3, |c| {
        // The killed leader stays away for an election, and may be declared down meanwhile.
        let web =
            json!({ "services": { "web": resident(json!({ "deploy": { "replicas": 3 } })) } });
        c.node(0).ok(&["apply", &Stack::new("steady", web)?.path()])?;
        let before = c.containers("steady")?;
        let clocks = Clocks::install(c)?;
        let list_downs = |c: &Cluster| c.node(0).ok(&["audit", "--type", "node_down"]);
        let downs_at_start = list_downs(c)?;
        for seconds in OFFSETS {
            let leader = c.leader(&ALL)?;
            clocks.set(leader, seconds)?;
            // Wait for a few heartbeats, which carry each node's clock.
            pause(Duration::from_secs(5));
            check_cluster_time(c, &ALL, &format!("the leader's clock is {seconds} s off"))?;
            let off = off(c, leader)?;
            ensure!((off - seconds).abs() < TOLERANCE, "the clock is {off} s off, not {seconds}");
            clocks.set(leader, 0)?;
            c.healthy(&ALL)?;
        }
        let downs = list_downs(c)?;
        ensure!(downs == downs_at_start, "a wrong clock got a node declared down: {downs}");

        let leader = c.leader(&ALL)?;
        clocks.set(leader, OFFSETS[2])?;
        c.node_mut(leader).daemon().kill()?;
        let others: Vec<usize> = ALL.into_iter().filter(|node| *node != leader).collect();
        // Elect a new leader first, because a quickly restarted daemon could win again.
        c.leader(&others)?;
        c.node_mut(leader).daemon().start_again()?;
        check_cluster_time(c, &others, "a host came back ten years ahead")?;
        clocks.set(leader, 0)?;
        c.healthy(&ALL)?;
        check_cluster_time(c, &ALL, "all clocks are right again")?;
        ensure!(c.containers("steady")? == before, "containers were touched");
        Ok(())
    })
}
