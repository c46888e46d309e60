//! A follower that begins in the kept logs, and the logs of a deployment that is gone.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::mpsc::{Receiver, sync_channel};

use anyhow::{Context, Result, ensure};
use jaco_it::{Node, Stack, with_node};
use jaco_lab::{ChildGuard, until_true};
use serde_json::json;

use super::shop::{
    TIMEOUT, check_free_disk, compose, files_below, is_whole, kept_directory, print_series, series,
};

/// More than the buffers between the daemon and a reader that pauses.
const LONG: u32 = 20_000;

#[test]
fn a_follower_gets_each_line_once_although_its_daemon_and_containers_go() -> Result<()> {
    with_node("keptfollow", |node| {
        check_free_disk(node)?;
        let mut compose = compose(0);
        let count = json!({ "name": "count", "schedule": "0 0 29 2 *", "command": ["/probe", "log", "105"], "in": "replica" });
        compose["services"]["web"]["x-jaco"] = json!({ "cron": [count] });
        node.ok(&["apply", &Stack::new("shop", compose)?.path()])?;
        print_series(node, LONG)?;
        replace_and_print(node, 101)?;
        let follower = Follower::start(node)?;
        let all = series(&[LONG, 101, 102]);
        follower.receives(&all[..10])?;
        replace_and_print(node, 102)?;
        restart_daemon(node)?;
        follower.receives(&all[10..]).context("a kill within the history")?;

        restart_daemon(node)?;
        replace_and_print(node, 103)?;
        follower.receives(&series(&[103])).context("a kill after the history")?;
        crash_within_a_line(node)?;
        print_series(node, 104)?;
        follower.receives(&series(&[104])).context("a crash")?;
        drop(follower);
        after_deletion(node)
    })
}

fn after_deletion(node: &Node) -> Result<()> {
    node.jaco(&["run", "shop/web", "log", "1203"])?.exits(0)?;
    let whole_run = ["job", "logs", "shop-web.run1", "--tail", "all"];
    is_whole(&node.jaco(&whole_run)?, &[1203])?;
    node.ok(&["cron", "run", "--wait", "shop/web/count"])?;
    node.ok(&["delete", "shop", "--yes"])?;
    is_whole(&node.jaco(&whole_run)?, &[1203])?;
    is_whole(&node.jaco(&["logs", "shop", "--since", "1h"])?, &[LONG, 101, 102, 103, 104, 105])?;
    node.ok(&["delete", "shop", "--volumes", "--yes"])?;
    until_true("the removal of the logs", TIMEOUT, || {
        Ok(files_below(&kept_directory(node))?.is_empty())
    })
}

fn crash_within_a_line(node: &Node) -> Result<()> {
    let container = node.container("shop", "web")?.id;
    std::fs::write(node.process_directory(&container)?.join("fd/2"), "PANIC")?;
    node.host().run_docker(&["kill", &container]).map(drop)
}

fn replace_and_print(node: &Node, length: u32) -> Result<()> {
    node.ok(&["restart", "shop/web"])?;
    print_series(node, length)
}

fn restart_daemon(node: &mut Node) -> Result<()> {
    node.daemon().kill_and_restart()?;
    node.wait_until_ready()
}

/// A command whose output is read only as far as the test has asked for it.
struct Follower {
    _child: ChildGuard,
    lines: Receiver<String>,
}

impl Follower {
    fn start(node: &Node) -> Result<Follower> {
        let args = ["logs", "shop/web", "--follow", "--no-prefix", "--grep", "on stdout"];
        let mut child = node.command(&args).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().context("no output")?);
        let (sender, lines) = sync_channel(0);
        std::thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Ok(Follower { _child: ChildGuard(child), lines })
    }

    fn receives(&self, lines: &[String]) -> Result<()> {
        for wanted in lines {
            let line = self.lines.recv_timeout(TIMEOUT).with_context(|| format!("no {wanted}"))?;
            ensure!(line == *wanted, "{line} instead of {wanted}");
        }
        Ok(())
    }
}
