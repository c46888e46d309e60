//! Numbered lines through the life of a service on two nodes.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Stack, probe, with_cluster};
use jaco_lab::{until_every, until_true};
use serde_json::json;

use super::shop::{
    TIMEOUT, check_free_disk, compose, files_below, has_series, is_whole, kept_directory, numbered,
    parts, print_series, read, series, warns_of,
};

/// Fills more than one of Docker's files.
const LONG: u32 = 120_000;
/// The series of each container. The last two are on the second node.
const ALL: [u32; 7] = [101, 102, 103, 104, LONG, 106, 107];

#[test]
fn each_line_is_read_once_through_deploys_a_kill_and_a_move() -> Result<()> {
    with_cluster("keptlogs", 2, 1, |c| {
        check_free_disk(c.node(0))?;
        let stack = Stack::new("shop", compose(0))?;
        for &length in &ALL[..5] {
            deploy(c.node(0), &stack, length)?;
            print_series(c.node(0), length)?;
        }
        kill_while_saving(c.node_mut(0), &stack).context("a kill")?;
        with_jobs(c.node(0)).context("jobs")?;

        c.join(1, 0)?;
        c.healthy(&[0, 1])?;
        c.node(0).ok(&["--yes", "move", "shop/web", "--to", c.node(1).name()])?;
        print_series(c.node(1), 106)?;
        deploy(c.node(0), &stack, 107)?;
        print_series(c.node(1), 107)?;
        is_whole(&read(c.node(1))?, &ALL)?;

        with_flags(c.node(0)).context("flags")?;
        with_a_node_down(c).context("a node that is down")?;
        with_a_cut_file(c.node(0)).context("a cut file")?;
        after_deletion(c, &stack).context("delete --volumes")
    })
}

fn deploy(node: &Node, stack: &Stack, version: u32) -> Result<()> {
    node.redeploy(stack, compose(version)).map(drop)
}

/// Kills the daemon at the first file of the long log, and again at its first compressed file.
fn kill_while_saving(node: &mut Node, stack: &Stack) -> Result<()> {
    let generation = node.container("shop", "web")?.generation;
    let log = format!("shop-web-0.g{generation}_");
    stack.write(compose(1))?;
    node.ok(&["apply", &stack.path(), "--detach"])?;
    for ending in ["", ".zst"] {
        let is_awaited = |file: &PathBuf| {
            let path = file.to_string_lossy();
            path.contains(&log) && path.ends_with(ending)
        };
        until_every("a file of the log", TIMEOUT, Duration::from_millis(2), || {
            Ok(files_below(&kept_directory(node))?.into_iter().find(is_awaited))
        })?;
        node.daemon().kill_and_restart()?;
    }
    node.wait_until_ready()?;
    node.ok(&["wait", "shop"]).map(drop)
}

/// The series are longer than the end of a run's log that is shown without flags.
fn with_jobs(node: &Node) -> Result<()> {
    for length in ["1201", "1202"] {
        let deploy = json!({ "mode": "replicated-job", "update_config": null });
        let job = probe(json!({ "command": ["log", length], "deploy": deploy }));
        node.deploy("batch", json!({ "services": { "count": job } }))?;
    }
    is_whole(&node.jaco(&["logs", "batch/count", "--since", "1h"])?, &[1201, 1202])
}

fn with_flags(node: &Node) -> Result<()> {
    let logs = |flags: &[&str]| node.jaco(&[&["logs", "shop/web"], flags].concat());
    is_whole(&logs(&[])?, &[107])?;
    is_whole(&logs(&["--grep", "of 10[26] "])?, &[102, 106])?;
    // The daemon refuses this pattern, so the command filters alone.
    is_whole(&logs(&["--grep", "(?-u)of 10[26] ."])?, &[102, 106])?;

    let tail = logs(&["--tail", "300"])?.exits(0)?;
    let last = numbered(&tail.stdout);
    let all = series(&ALL);
    ensure!(tail.stdout.lines().count() == 300, "{tail:?}");
    ensure!(last.len() > 106 + 107 && last == all[all.len() - last.len()..], "{tail:?}");

    let first = node.ok(&["logs", "shop/web", "--grep", "^line 1 of 103 "])?;
    let time = first["ts"].as_str().context("no time")?;
    is_whole(&logs(&["--until", time, "--grep", "of 10[1246] "])?, &[101, 102])?;
    is_whole(&logs(&["--since", time, "--grep", "of 10[1246] "])?, &[104, 106])
}

fn with_a_node_down(c: &mut Cluster) -> Result<()> {
    c.node_mut(1).daemon().kill()?;
    c.await_down(1, 0)?;
    let run = c.node(0).jaco(&["logs", "shop/web", "--grep", "of 10. "])?;
    has_series(&run, &ALL[..4])?;
    warns_of(&run, c.node(1).name())?;
    c.node_mut(1).daemon().start_again()?;
    c.healthy(&[0, 1]).map(drop)
}

fn with_a_cut_file(node: &Node) -> Result<()> {
    let mut sizes = Vec::new();
    for part in parts(node)? {
        sizes.push((fs::metadata(&part)?.len(), part));
    }
    let (size, largest) = sizes.into_iter().max().context("no file")?;
    File::options().write(true).open(largest)?.set_len(size / 2)?;

    let run = read(node)?;
    warns_of(&run, "damaged")?;
    let found = numbered(&run.stdout);
    let all = series(&ALL);
    let before = found.iter().zip(&all).take_while(|(found, all)| **found == all.as_str()).count();
    let lost = all.len() - found.len();
    ensure!(lost > 0 && before > series(&ALL[..4]).len(), "{lost} lines lost after {before}");
    ensure!(before < found.len() && found[before..] == all[before + lost..], "a second gap");
    Ok(())
}

/// A new deployment of the same name inherits no line, and another deployment loses none.
fn after_deletion(c: &Cluster, stack: &Stack) -> Result<()> {
    c.node(0).ok(&["delete", "shop", "--volumes", "--yes"])?;
    for node in c.nodes() {
        until_true("the removal of the logs", TIMEOUT, || {
            Ok(files_below(&kept_directory(node).join("shop"))?.is_empty())
        })?;
    }
    deploy(c.node(0), stack, 0)?;
    is_whole(&read(c.node(0))?, &[])?;
    is_whole(&c.node(0).jaco(&["logs", "batch", "--since", "1h"])?, &[1201, 1202])
}
