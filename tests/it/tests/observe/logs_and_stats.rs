//! `logs -f` repeats no line and hides no gap, whatever fails, and `stats` agrees with the engine.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Stack, resident, with_cluster};
use jaco_lab::{ChildGuard, until, until_true};
use serde_json::{Value, json};
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_mins(2);

/// The replica that prints a greeting and then numbered lines.
const WEB: &str = "shop-web-0";

/// More lines than a node keeps of a removed container.
const BEYOND_KEPT: u64 = 60;

#[test]
fn logs_and_stats_hold_through_failures() -> Result<()> {
    with_cluster("watching", 3, 3, |c| {
        let stack = c.node(0).deploy("shop", compose(1))?;
        c.caught_up(&[0, 1, 2])?;
        let mut followers = start_followers(c, &stack)?;
        wait_for_run(&followers, 1)?;
        stats_agree_with_the_engine(c)?;

        // Docker 20.10 repeats lines at each rotation.
        c.node(2).post(8081, "/log?n=300&ms=5")?;
        crash(c, &followers).context("a crash")?;
        selections(c.node(0)).context("selections")?;
        roll_out(c, &stack, &followers).context("a rollout")?;
        restart_daemon(c, &followers).context("a restart of the daemon")?;
        lose_host(c, &followers).context("a lost host")?;
        c.node(2).host().restart_engine()?;
        wait_for_run(&followers, 6).context("a restart of the engine")?;
        followers.iter().try_for_each(Follower::check)?;

        c.node(1).ok(&["token", "revoke", "reader", "--yes"])?;
        let remote = &mut followers[1];
        let status = until("the end of the logs", TIMEOUT, || Ok(remote.child.try_wait()?))?;
        ensure!(status.code() == Some(1), "{status}");
        remote.wait_for_warning(&["token_revoked"])
    })
}

fn compose(version: u32) -> Value {
    let on = |node: &str| json!({ "constraints": [format!("node.hostname == {node}")] });
    let web = json!({
        "command": ["worker"],
        "environment": { "PROBE_EVERY_MS": "20", "VERSION": version.to_string() },
        "deploy": { "placement": on("node-3"), "update_config": { "order": "stop-first" } },
    });
    let loud = json!({
        "ports": ["8081:8080"],
        "logging": { "driver": "json-file", "options": { "max-size": "8k", "max-file": "2" } },
        "deploy": { "placement": on("node-3"), "resources": { "limits": { "memory": "64M" } } },
    });
    let mute = json!({ "logging": { "driver": "none" }, "deploy": { "placement": on("node-2") } });
    json!({ "services": { "web": resident(web), "loud": resident(loud), "mute": resident(mute) } })
}

/// One follows the project through the socket of node-1. The other names its targets, and has all
/// nodes as servers, in the order in which they will fail.
fn start_followers(c: &Cluster, stack: &Stack) -> Result<[Follower; 2]> {
    let mut local = c.node(0).command(&["logs", "-f", "-o", "json"]);
    local.current_dir(stack.dir());
    let token = c.node(0).issue_token("reader", &["--scope", "read"])?;
    c.caught_up(&[0, 1, 2])?;
    let args = ["logs", "-f", "shop/web", "shop/loud", WEB, "--request-timeout", "10s"];
    let mut remote = c.node(1).command_with_token(&token, &args);
    let servers = [0, 2, 1].map(|node| c.node(node).host().address().to_string());
    remote.env("JACO_SERVER", servers.join(","));
    let followers = [Follower::start(local)?, Follower::start(remote)?];
    followers[0].wait_for_warning(&["no logs of shop-mute-0", "cannot be read back"])?;
    Ok(followers)
}

fn stats_agree_with_the_engine(c: &Cluster) -> Result<()> {
    let (engine, id) = (c.node(2).engine(), c.node(2).container("shop", "loud")?.id);
    until("the port", TIMEOUT, || Ok(c.node(2).get("http://127.0.0.1:8081/").ok()))?;
    until_true("equal readings", TIMEOUT, || {
        let rows = c.node(0).ok(&["stats", "--no-stream"])?;
        let docker = engine.get(&format!("/containers/{id}/stats?stream=false&one-shot=true"))?;
        let replicas = Vec::from_iter((0..3).map(|row| &rows[row]["replica"]));
        ensure!(replicas == ["shop-loud-0", "shop-mute-0", WEB], "{rows:#}");
        let (loud, memory) = (&rows[0], &docker["memory_stats"]);
        let number = |value: &Value| value.as_u64().unwrap_or(0);
        let cache = &memory["stats"];
        let cache = number(&cache["total_inactive_file"]).max(number(&cache["inactive_file"]));
        let sent = docker["networks"].as_object().context("no networks")?.values();
        let is_equal = number(&loud["memory_bytes"]) == number(&memory["usage"]) - cache
            && number(&loud["net_tx_bytes"])
                == sent.map(|network| number(&network["tx_bytes"])).sum::<u64>()
            && loud["pids"] == docker["pids_stats"]["current"];
        ensure!(loud["memory_limit_bytes"] == 64 << 20 && loud["host"] == "node-3", "{loud:#}");
        Ok(is_equal && rows[2]["cpu_percent"].as_f64() > Some(0.0))
    })
}

/// Kills the container twice, so that the previous run has a neighbour on each side.
fn crash(c: &Cluster, followers: &[Follower]) -> Result<()> {
    for run in [2, 3] {
        let id = c.node(2).container("shop", "web")?.id;
        c.node(2).host().run_docker(&["kill", &id])?;
        wait_for_run(followers, run)?;
    }
    let followed = followers[0].runs()?;
    until_true("the previous run", TIMEOUT, || {
        Ok(logs(c.node(0), &["--previous", WEB]).ok().as_ref() == Some(&followed[1]))
    })?;
    let last = logs(c.node(0), &["--previous", "--tail", "2", WEB])?;
    ensure!(last.len() == 2 && followed[1].ends_with(&last), "{last:?}");
    Ok(())
}

fn selections(node: &Node) -> Result<()> {
    let all = logs(node, &[WEB])?;
    // A bound is exact to the millisecond.
    let (until, before) = (all[4].ts.as_str(), |line: &&Line| line.ts[..23] < all[4].ts[..23]);
    let earlier = Vec::from_iter(all.iter().filter(before).cloned());
    let last = logs(node, &[WEB, "--until", until, "--tail", "1"])?;
    ensure!(last.len() == 1 && earlier.ends_with(&last), "{last:?}");
    ensure!(logs(node, &[WEB, "--until", until, "-f"])? == earlier);
    let found = logs(node, &[WEB, "--grep", "^tick [23]$"])?;
    ensure!(Vec::from_iter(found.iter().filter_map(Line::number)) == [2, 3, 2, 3, 2, 3]);
    Ok(())
}

fn roll_out(c: &Cluster, stack: &Stack, followers: &[Follower]) -> Result<()> {
    c.node(0).redeploy(stack, compose(2))?;
    wait_for_run(followers, 4)?;
    let kept = logs(c.node(0), &["--previous", "--tail", "3", WEB])?;
    for follower in followers {
        ensure!(kept.len() == 3 && follower.runs()?[2].ends_with(&kept), "{kept:?} are missing");
        // The small log of `loud` may have been rotated past a slow reader.
        let warnings = follower.warnings()?;
        ensure!(!warnings.contains(&format!("lines of {WEB}")), "{warnings}");
    }
    Ok(())
}

/// While node-1 is away, the instance that its follower was reading is replaced.
fn restart_daemon(c: &mut Cluster, followers: &[Follower; 2]) -> Result<()> {
    let [local, remote] = followers;
    c.node_mut(0).daemon().kill()?;
    local.wait_for_warning(&["logs interrupted at", "reconnecting"])?;
    remote.wait_for_warning(&["logs resumed at", &c.node(2).host().address().to_string()])?;
    let seen = local.runs()?[3].len() as u64;
    remote.wait_for_line(4, seen + BEYOND_KEPT)?;
    c.leader(&[1, 2])?;
    c.node(1).ok(&["restart", "shop/web"])?;
    c.node_mut(0).daemon().start_again()?;
    local.wait_for_warning(&["lines of shop-web-0.g2 on node-3 may be missing between"])?;
    wait_for_run(followers, 5)?;
    c.healthy(&[0, 1, 2]).map(drop)
}

/// While node-3 is cut off, one of its logs is rotated away.
fn lose_host(c: &Cluster, followers: &[Follower; 2]) -> Result<()> {
    let [local, _] = followers;
    let on_the_lost_host = follow_through(c, [2, 1])?;
    c.lab().isolate("node-3")?;
    local.wait_for_warning(&["logs of shop-loud-0.g1 on node-3 interrupted at"])?;
    c.node(2).post(8081, "/log?n=500")?;
    let stats = c.node(0).jaco(&["stats", "shop"])?.exits(1)?;
    ensure!(stats.stdout.contains("shop-mute-0") && stats.stderr.contains("2 replicas on node-3"));
    on_the_lost_host.wait_for_warning(&["has sent nothing"])?;
    c.lab().heal()?;
    for follower in followers {
        follower.wait_for_warning(&["lines of shop-loud-0.g1 on node-3 may be missing between"])?;
        let has_last =
            |lines: Vec<Line>| lines.iter().any(|line| line.text.starts_with("line 500 of"));
        until_true("the last line", TIMEOUT, || Ok(has_last(follower.lines()?)))?;
    }
    local.wait_for_warning(&["logs of shop-web-0.g3 on node-3 resumed at"])?;
    c.healthy(&[0, 1, 2]).map(drop)
}

/// Starts a follower with these servers, and waits until the first one has sent a line.
fn follow_through(c: &Cluster, servers: [usize; 2]) -> Result<Follower> {
    let token = c.node(0).issue_token("late-reader", &["--scope", "read"])?;
    c.caught_up(&[0, 1, 2])?;
    let args = ["logs", "-f", "--tail", "1", WEB, "--request-timeout", "10s"];
    let mut command = c.node(1).command_with_token(&token, &args);
    let servers = servers.map(|node| c.node(node).host().address().to_string());
    command.env("JACO_SERVER", servers.join(","));
    let follower = Follower::start(command)?;
    until("a line", TIMEOUT, || Ok(follower.lines()?.pop()))?;
    Ok(follower)
}

fn wait_for_run(followers: &[Follower], run: usize) -> Result<()> {
    followers.iter().try_for_each(|follower| follower.wait_for_line(run, 5))
}

fn logs(node: &Node, args: &[&str]) -> Result<Vec<Line>> {
    Line::parse_all(&node.json(&[&["logs"], args].concat())?.exits(0)?.stdout)
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Line {
    replica: String,
    ts: String,
    text: String,
}

impl Line {
    /// Leaves out a last line that is still being written.
    fn parse_all(output: &str) -> Result<Vec<Line>> {
        let parse = |line: &str| {
            let line: Value = serde_json::from_str(line)?;
            let field = |name| line[name].as_str().map(str::to_owned).context("a field is missing");
            Ok(Line { replica: field("replica")?, ts: field("ts")?, text: field("line")? })
        };
        output.split_inclusive('\n').filter(|line| line.ends_with('\n')).map(parse).collect()
    }

    fn number(&self) -> Option<u64> {
        self.text.strip_prefix("tick ")?.parse().ok()
    }
}

/// A running `jaco logs -f`, which writes to files.
struct Follower {
    child: ChildGuard,
    directory: TempDir,
}

impl Follower {
    fn start(mut command: Command) -> Result<Follower> {
        let directory = tempfile::tempdir()?;
        let file = |name| File::create(directory.path().join(name));
        let child = command.stdout(file("out")?).stderr(file("err")?).spawn()?;
        Ok(Follower { child: ChildGuard(child), directory })
    }

    fn lines(&self) -> Result<Vec<Line>> {
        Line::parse_all(&fs::read_to_string(self.directory.path().join("out"))?)
    }

    fn warnings(&self) -> Result<String> {
        Ok(fs::read_to_string(self.directory.path().join("err"))?)
    }

    /// Returns the lines of each run of [`WEB`].
    fn runs(&self) -> Result<Vec<Vec<Line>>> {
        let lines = Vec::from_iter(self.lines()?.into_iter().filter(|line| line.replica == WEB));
        let runs = lines.chunk_by(|_, next| !next.text.starts_with("probe: worker"));
        Ok(runs.map(<[Line]>::to_vec).collect())
    }

    /// Waits for a line of a run. Both count from 1.
    fn wait_for_line(&self, run: usize, number: u64) -> Result<()> {
        let has_it = |run: &Vec<Line>| run.iter().any(|line| line.number() >= Some(number));
        let poll = || Ok(self.runs()?.get(run - 1).is_some_and(has_it).then_some(()));
        until(&format!("line {number} of run {run}"), TIMEOUT, poll)
            .with_context(|| self.warnings().unwrap_or_default())
    }

    fn wait_for_warning(&self, parts: &[&str]) -> Result<()> {
        let has_all = |line: &str| parts.iter().all(|part| line.contains(part));
        let poll = || Ok(self.warnings()?.lines().any(has_all).then_some(()));
        until(&format!("a warning with {parts:?}"), TIMEOUT, poll)
            .with_context(|| self.warnings().unwrap_or_default())
    }

    /// Checks that no line is repeated or out of order, and that each gap has its warning.
    fn check(&self) -> Result<()> {
        let (lines, warnings, runs) = (self.lines()?, self.warnings()?, self.runs()?);
        ensure!(BTreeSet::from_iter(&lines).len() == lines.len(), "a line is repeated");
        ensure!(runs.concat().is_sorted(), "the runs are mixed");
        for run in runs {
            let numbered = Vec::from_iter(run.iter().filter(|line| line.number().is_some()));
            ensure!(numbered[0].number() == Some(1), "{:?} starts a run", numbered[0]);
            for (last, next) in numbered.iter().zip(&numbered[1..]) {
                let is_next = next.number() == last.number().map(|number| number + 1);
                let gap = format!("may be missing between {} and {}", last.ts, next.ts);
                ensure!(
                    is_next || warnings.contains(&gap),
                    "{next:?} follows {last:?}: {warnings}"
                );
            }
        }
        Ok(())
    }
}
