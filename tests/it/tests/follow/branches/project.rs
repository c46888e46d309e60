//! A repository on a real git server, and the followed projects in it.

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Run, list};
use jaco_lab::{GitRepository, GitServer, until_every, until_true};
use serde_json::Value;
use std::time::Duration;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(90);
const POLL_EVERY: Duration = Duration::from_millis(200);

/// The name of the repository on its server.
pub(crate) const REPOSITORY: &str = "ops";

/// A server with TLS and a password, and a checkout of its repository.
pub(crate) struct Git {
    pub(crate) server: GitServer,
    pub(crate) checkout: GitRepository,
}

impl Git {
    /// Starts the server, lets all daemons trust it, and forms a cluster of the first `members`.
    pub(crate) fn start(cluster: &mut Cluster, members: usize) -> Result<Git> {
        let server = cluster.start_git_server()?;
        cluster.form("home", members)?;
        Ok(Git { checkout: server.create(REPOSITORY)?, server })
    }

    pub(crate) fn project<'a>(&'a self, node: &'a Node, name: &'a str) -> Project<'a> {
        Project { git: self, node, name }
    }

    /// Commits and pushes everything, and returns the id of the commit.
    pub(crate) fn push(&self) -> Result<String> {
        self.checkout.publish("a change")
    }

    /// Returns the flags of `follow add` for the server's login.
    pub(crate) fn login(&self) -> String {
        let file = self.server.password_file();
        format!("--user {} --password-file {}", GitServer::USER, file.display())
    }
}

/// A directory of the repository and the deployment of that name, as one node shows it.
pub(crate) struct Project<'a> {
    pub(crate) git: &'a Git,
    pub(crate) node: &'a Node,
    pub(crate) name: &'a str,
}

impl Project<'_> {
    pub(crate) fn write(&self, file: &str, content: impl AsRef<[u8]>) -> Result<()> {
        self.git.checkout.write(format!("{}/{file}", self.name), content)
    }

    /// Pushes this compose file with all other changes, and returns the id of the commit.
    pub(crate) fn push(&self, compose: &Value) -> Result<String> {
        self.write("compose.yaml", compose.to_string())?;
        self.git.push()
    }

    /// Runs `jaco` in the project's directory.
    pub(crate) fn jaco(&self, line: &str) -> Result<Run> {
        let mut command = self.node.command(&Vec::from_iter(line.split_whitespace()));
        Run::of(command.current_dir(self.git.checkout.path().join(self.name)))
    }

    /// Runs a command that must succeed, and returns its output.
    pub(crate) fn ok(&self, line: &str) -> Result<String> {
        Ok(self.jaco(line)?.exits(0)?.stdout)
    }

    /// Runs `follow add` with the login and the shortest interval.
    pub(crate) fn add(&self, flags: &str) -> Result<Run> {
        self.jaco(&format!("follow add --every 10s --timeout 90s {} {flags}", self.git.login()))
    }

    /// Has the head applied without waiting for a poll.
    pub(crate) fn resume(&self) -> Result<Run> {
        self.jaco(&format!("follow resume {} --timeout 90s", self.name))
    }

    /// Approves a commit by its short id, and waits for its rollout.
    pub(crate) fn approve(&self, commit: &str) -> Result<()> {
        self.ok(&format!("follow approve {} {} --timeout 90s", self.name, &commit[..7])).map(drop)
    }

    /// Requires that the head is refused in this way, and that it makes no revision.
    pub(crate) fn is_refused(&self, state: &str, code: &str, words: &str) -> Result<()> {
        let before = self.history()?.len();
        let run = self.resume()?.exits(1)?;
        let row = self.row()?;
        ensure!(
            row["state"] == state && row["reason"]["code"] == code,
            "not {state}, {code}: {row}"
        );
        ensure!(run.stderr.contains(words), "no {words:?} in {run:?}");
        ensure!(self.history()?.len() == before, "a revision was made");
        Ok(())
    }

    /// Returns the row of `follow ls`, or null.
    pub(crate) fn row(&self) -> Result<Value> {
        let rows = self.node.api().get("/v1/follows")?;
        let row = list(&rows)?.iter().find(|row| row["deployment"] == self.name);
        Ok(row.cloned().unwrap_or_default())
    }

    /// Waits until the follow has checked this commit and is in this state.
    pub(crate) fn reaches(&self, state: &str, head: &str) -> Result<Value> {
        let mut last = Value::Null;
        let reached = until_every("the follow", TIMEOUT, POLL_EVERY, || {
            last = self.row()?;
            let is_met = last["state"] == state && last["head"] == head && last["pending"] == false;
            Ok(is_met.then(|| last.clone()))
        });
        reached.with_context(|| format!("not {state} at {head}: {last}"))
    }

    /// Waits until a whole poll has passed, which the start of the next one shows.
    pub(crate) fn is_polled(&self) -> Result<()> {
        let wanted = self.git.server.polls()? + 2;
        until_every("two polls", TIMEOUT, POLL_EVERY, || {
            Ok((self.git.server.polls()? >= wanted).then_some(()))
        })
    }

    /// Returns the revisions, the newest first.
    pub(crate) fn history(&self) -> Result<Vec<Value>> {
        let history = self.node.api().get(&format!("/v1/deployments/{}/history", self.name))?;
        list(&history).cloned()
    }

    /// Returns the ids of the running containers of a service.
    pub(crate) fn running(&self, service: &str) -> Result<Vec<String>> {
        let mut containers = self.node.containers(self.name)?;
        containers.retain(|container| container.service == service && container.state == "running");
        Ok(containers.into_iter().map(|container| container.id).collect())
    }

    /// Waits until the containers of a rollout have drained, and only these services have one.
    pub(crate) fn settles_on(&self, services: &[&str]) -> Result<()> {
        until_every(&format!("containers of only {services:?}"), TIMEOUT, POLL_EVERY, || {
            let containers = self.node.containers(self.name)?;
            let running = containers.iter().filter(|container| container.state == "running");
            Ok(running.map(|container| &container.service).eq(services).then_some(()))
        })
    }

    /// Requires this answer from the newest container of a service.
    pub(crate) fn serves(&self, service: &str, path: &str, wanted: &str) -> Result<()> {
        let id = self.running(service)?.pop().with_context(|| format!("{service} does not run"))?;
        let url = format!("http://127.0.0.1:8080{path}");
        let answer = self.node.exec(&id, &["client", "get", &url])?.stdout;
        ensure!(
            answer.trim() == wanted,
            "{path} of {service} is {answer:?}, not {wanted:?}:\n{}",
            self.ok(&format!("events {}", self.name))?
        );
        Ok(())
    }

    /// Waits until the problem `follow_stuck` is gone, which is listed for as long as its alert fires.
    pub(crate) fn await_end_of_alert(&self) -> Result<()> {
        until_true("the end of follow_stuck", TIMEOUT, || Ok(!self.is_stuck()?))
    }

    /// Returns true if the cluster lists the problem `follow_stuck`.
    pub(crate) fn is_stuck(&self) -> Result<bool> {
        let problems = self.node.problems("follow_stuck")?;
        Ok(problems.iter().any(|problem| problem["subject"] == self.name))
    }
}

/// Returns a project whose one service `web` has these further keys.
pub(crate) fn web(keys: Value) -> Value {
    serde_json::json!({ "services": { "web": jaco_it::probe(keys) } })
}

/// Returns a project whose service has the variable `VERSION`.
pub(crate) fn version(version: &str) -> Value {
    web(serde_json::json!({ "environment": { "VERSION": version } }))
}
