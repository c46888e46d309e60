//! Runs the commands of the manual as they are written. Pages are named relative to `docs`.
//!
//! A comment such as `# on a node` selects the host of the next lines. The harness stands in for
//! systemd, answers each question with yes, and fills in the peer and the token that were printed.

use std::fs::{self, File};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::{Program, until};
use tempfile::TempDir;

use crate::cluster::builder::{Cluster, jaco_binary};
use crate::run::Run;

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs");

const TIMEOUT: Duration = Duration::from_mins(3);

/// Exit code of a daemon that asks for a restart.
const EXIT_RESTART: i32 = 75;

/// An operator, with one working directory on all hosts.
#[derive(Debug)]
pub struct Runbook {
    directory: TempDir,
    /// The working directory on the hosts; by default `directory`, which they share.
    project: String,
    /// The value of the word `URL`.
    url: String,
}

impl Runbook {
    pub fn new() -> Result<Runbook> {
        let directory = tempfile::tempdir()?;
        fs::create_dir(directory.path().join("bin"))?;
        let manual = Runbook { directory, project: ".".to_owned(), url: String::new() };
        manual.set_client(&jaco_binary()?)?;
        manual.write_program("sudo", "exec \"$@\"")?;
        manual.write_program("systemctl", "")?;
        Ok(manual)
    }

    /// Sets the binary that the command `jaco` runs.
    pub fn set_client(&self, binary: &Path) -> Result<()> {
        self.write_program("jaco", &format!("exec '{}' --yes \"$@\"", binary.display()))
    }

    fn write_program(&self, name: &str, script: &str) -> Result<()> {
        let path = self.dir().join("bin").join(name);
        fs::write(&path, format!("#!/bin/sh\n{script}\n"))?;
        Ok(fs::set_permissions(path, fs::Permissions::from_mode(0o755))?)
    }

    /// Returns an operator whose backup target is at `url`.
    pub fn with_target(url: &str) -> Result<Runbook> {
        Ok(Runbook { url: format!("'{url}'"), ..Runbook::new()? })
    }

    /// Returns an operator who has `docker compose`, and works in each host's own `project`.
    pub fn in_project(c: &Cluster, project: &str) -> Result<Runbook> {
        let manual = Runbook { project: project.to_owned(), ..Runbook::new()? };
        let plug_ins = manual.dir().join("bin/cli-plugins");
        fs::create_dir(&plug_ins)?;
        symlink(Program::compose()?.path(), plug_ins.join("docker-compose"))?;
        c.nodes().iter().try_for_each(|node| fs::create_dir_all(node.host().path(project)))?;
        Ok(manual)
    }

    /// Returns the YAML block of a page whose first line is the comment `# name`.
    pub fn file(page: &str, name: &str) -> Result<String> {
        let text = fs::read_to_string(Path::new(DOCS).join(page))?;
        let rest = text.split_once(&format!("```yaml\n# {name}\n"));
        let block = rest.and_then(|(_, rest)| rest.split_once("```"));
        Ok(block.with_context(|| format!("{page} has no {name}"))?.0.to_owned())
    }

    #[must_use]
    pub fn dir(&self) -> &Path {
        self.directory.path()
    }

    /// Runs a block of commands, such as `reference/failures.md#Drill#2`. `hosts` has a node for
    /// each comment in it, except for `# on each node`, which selects all, the first one last.
    /// Returns all output.
    pub fn run(&self, c: &mut Cluster, block: &str, hosts: &[usize]) -> Result<String> {
        let (mut hosts, mut nodes, mut output) = (hosts.iter(), Vec::new(), String::new());
        for line in commands(block).with_context(|| format!("the manual has no {block}"))?.lines() {
            if let Some(place) = line.strip_prefix("# on ") {
                nodes = match place {
                    "each node" => (0..c.nodes().len()).rev().collect(),
                    _ => Vec::from_iter(hosts.next().copied()),
                };
                continue;
            }
            ensure!(!nodes.is_empty(), "{block}: no host for {line}");
            for &node in &nodes {
                match line {
                    "sudo systemctl stop jaco" => c.node_mut(node).daemon().stop_for_good()?,
                    "sudo systemctl start jaco" => c.node_mut(node).daemon().start_again()?,
                    _ => {
                        let line = fill(&line.replace("URL", &self.url), &output);
                        let Run { stdout, stderr, .. } = self.shell(c, node, &line)?.exits(0)?;
                        output += &(stdout + &stderr);
                    }
                }
            }
        }
        ensure!(hosts.next().is_none(), "{block} has fewer hosts");
        Ok(output)
    }

    /// Runs one line on a host, and restarts the daemons that ask for it meanwhile.
    pub fn shell(&self, c: &mut Cluster, node: usize, line: &str) -> Result<Run> {
        let [stdout, stderr] = ["stdout", "stderr"].map(|name| self.dir().join("bin").join(name));
        let mut command = self.command(c, node)?;
        command.args(["-c", &format!("cd {} || exit\n{line}", self.project)]);
        command.stdout(File::create(&stdout)?).stderr(File::create(&stderr)?);
        let mut child = command.stdin(Stdio::null()).spawn()?;
        let status = c.supervise(line, |_| Ok(child.try_wait()?));
        let code = status.inspect_err(|_| _ = child.kill())?.code();
        let (stdout, stderr) = (fs::read_to_string(stdout)?, fs::read_to_string(stderr)?);
        Ok(Run { args: line.to_owned(), code, stdout, stderr })
    }

    fn command(&self, c: &Cluster, node: usize) -> Result<Command> {
        let (node, path) = (c.node(node), std::env::var("PATH")?);
        let mut command = node.host().command("sh");
        command.current_dir(self.dir()).env("PATH", format!("{}/bin:{path}", self.dir().display()));
        command.env("JACO_SOCKET", node.socket()).env("JACO_DATA_DIR", node.daemon_dir());
        command.env("DOCKER_CONFIG", self.dir().join("bin")).env_remove("JACO_OUTPUT");
        Ok(command)
    }
}

impl Cluster {
    /// Polls until there is a value, and restarts the daemons that ask for it, as systemd does.
    pub fn supervise<T>(
        &mut self,
        what: &str,
        mut poll: impl FnMut(&Cluster) -> Result<Option<T>>,
    ) -> Result<T> {
        until(what, TIMEOUT, || {
            for node in 0..self.nodes().len() {
                let daemon = self.node_mut(node).daemon();
                if let Some(code) = daemon.pid().and_then(|_| daemon.exit_code().ok()?) {
                    ensure!(code == EXIT_RESTART, "the daemon of node {node} ended with {code}");
                    daemon.spawn()?;
                }
            }
            poll(self)
        })
    }
}

fn commands(block: &str) -> Option<String> {
    let mut parts = block.split('#');
    let (page, heading) = (parts.next()?, parts.next()?);
    let number = parts.next().map_or(Some(1), |digits| digits.parse().ok())?;
    let page = fs::read_to_string(Path::new(DOCS).join(page)).ok()?;
    let section = page.split_once(&format!("\n## {heading}\n"))?.1.split("\n## ").next()?;
    Some(section.split("```sh\n").nth(number)?.split_once("```")?.0.to_owned())
}

/// Replaces `PEER` and `TOKEN` by their values in the output of `node issue-join-token`.
fn fill(line: &str, output: &str) -> String {
    [("--peer=", "PEER"), ("--token=", "TOKEN")].iter().fold(
        line.to_owned(),
        |line, (flag, word)| {
            let printed = output.split_whitespace().find(|argument| argument.starts_with(flag));
            line.replace(&format!("{flag}{word}"), printed.unwrap_or_default())
        },
    )
}
