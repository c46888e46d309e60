//! `jaco up`: a project's containers for as long as the command runs.

use std::io::{BufRead, BufReader};
use std::process::{ChildStderr, ChildStdout, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Container, Node, Stack, probe, with_cluster};
use jaco_lab::{ChildGuard, until};
use serde_json::json;

const TIMEOUT: Duration = Duration::from_mins(1);

/// A running `jaco up` process.
struct Up {
    child: ChildGuard,
    out: BufReader<ChildStdout>,
    err: BufReader<ChildStderr>,
}

impl Up {
    fn start(c: &Node, stack: &Stack, flags: &[&str]) -> Result<Up> {
        let mut command: Command = c.command(&["up", &stack.path()]);
        let state = stack.dir().join("state").display().to_string();
        command.args(["--data-dir", &state]).args(flags).stdin(Stdio::null());
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let out = BufReader::new(child.stdout.take().context("no stdout")?);
        let err = BufReader::new(child.stderr.take().context("no stderr")?);
        Ok(Up { child: ChildGuard(child), out, err })
    }

    /// Reads stderr until the command starts following logs, and returns the text.
    fn follows(&mut self) -> Result<String> {
        let mut text = String::new();
        while !text.contains("Following the logs") {
            let n = self.err.read_line(&mut text)?;
            ensure!(n > 0, "jaco up ended: {text}");
        }
        Ok(text)
    }

    /// Reads the next container log line.
    fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        self.out.read_line(&mut line)?;
        Ok(line)
    }

    /// Sends SIGINT and returns the exit code.
    fn interrupt(self) -> Result<Option<i32>> {
        self.end_with("-INT")
    }

    fn end_with(mut self, signal: &str) -> Result<Option<i32>> {
        let pid = self.child.id().to_string();
        ensure!(Command::new("kill").args([signal, &pid]).status()?.success());
        let status = until("jaco up to end", TIMEOUT, || Ok(self.child.try_wait()?))?;
        Ok(status.code())
    }
}

#[test]
fn containers_live_as_long_as_the_command() -> Result<()> {
    with_cluster("up", 2, 1, |cluster| {
        let compose = json!({
            "services": { "web": probe(json!({ "volumes": ["data:/data"] })) },
            "volumes": { "data": {} },
        });
        // Host 0 is in a cluster; host 1 is not.
        for (index, first_line) in [(0, "Runs in this host's cluster"), (1, "Socket: ")] {
            let c = cluster.node(index);
            let stack = Stack::new("play", compose.clone())?;
            let containers = || Container::of_deployment(&c.engine(), "play");

            let mut up = Up::start(c, &stack, &[])?;
            let text = up.follows()?;
            ensure!(text.contains(first_line) && text.contains("Applied revision: 1"), "{text}");
            ensure!(up.line()?.starts_with("[play-web-0"), "no log line");
            ensure!(containers()?.len() == 1);
            ensure!(up.interrupt()? == Some(0), "an ended session is not an error");
            ensure!(containers()?.is_empty(), "containers stay after Ctrl-C");
            let volumes = c.engine().get("/volumes")?.to_string();
            ensure!(volumes.contains("jaco_play_data"), "the volume is gone");

            let mut up = Up::start(c, &stack, &["--keep"])?;
            up.follows()?;
            let kept = containers()?;
            ensure!(kept.len() == 1 && up.interrupt()? == Some(0));
            ensure!(containers()? == kept, "--keep did not keep");

            let mut up = Up::start(c, &stack, &[])?;
            up.follows()?;
            ensure!(containers()? == kept, "the containers were not adopted");
            if index == 1 {
                let elsewhere = stack.dir().join("other").display().to_string();
                let second = c.jaco(&["up", &stack.path(), "--data-dir", &elsewhere])?;
                ensure!(second.code == Some(1), "{second:?}");
                ensure!(second.stderr.contains("another JACO daemon"), "{second:?}");
                let refused = c.fails(1, &["cluster", "init"])?;
                ensure!(refused["code"] == "already_exists", "{refused}");
            }
            ensure!(up.end_with("-TERM")? == Some(0));
            ensure!(containers()?.is_empty(), "adopted containers stay");
        }
        cluster.node(1).wait_until_no_proxy_runs()?;
        a_killed_command_leaves_no_proxy(cluster.node(1))?;
        // `jaco up` must not take over an applied deployment, which it would remove on exit.
        let c = cluster.node(0);
        let stack = c.deploy("play", compose)?;
        let running = c.containers("play")?;
        let refused = c.fails(1, &["up", &stack.path()])?;
        ensure!(refused["code"] == "already_exists", "{refused}");
        ensure!(c.containers("play")? == running);
        Ok(())
    })
}

fn a_killed_command_leaves_no_proxy(node: &Node) -> Result<()> {
    let stack = Stack::new("killed", json!({ "services": { "web": probe(json!({})) } }))?;
    let mut up = Up::start(node, &stack, &[])?;
    up.follows()?;
    ensure!(node.host().proxies().len() == 1);
    up.child.kill()?;
    node.wait_until_no_proxy_runs()
}
