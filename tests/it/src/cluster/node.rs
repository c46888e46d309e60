//! A node under test, with helpers for its CLI, API and engine.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use jaco_lab::{Daemon, Engine, Host, output, probe_binary, until, until_true};
use serde_json::Value;

use crate::deploy::container::Container;
use crate::http::{self, Request};
use crate::pause::pause;
use crate::run::Run;

/// The image that every test service runs.
pub const IMAGE: &str = "jaco-probe:dev";

const READY_TIMEOUT: Duration = Duration::from_mins(1);

/// Timeout for a removed node to stop its containers and exit.
const EXIT_TIMEOUT: Duration = Duration::from_mins(1);

/// Timeout for stopped proxies to exit. A proxy without a daemon retires after 30 s.
const PROXY_TIMEOUT: Duration = Duration::from_secs(15);

/// Exit code of a daemon whose node was removed.
const EXIT_REMOVED: i32 = 75;

/// The raft log counts as settled after this long without writes. Reports are batched for 1 s.
const QUIET: Duration = Duration::from_millis(1_500);

/// Number of [`QUIET`] periods to wait for the log to settle.
const QUIET_TRIES: usize = 10;

/// Lines of the daemon's log shown on failure.
const LOG_LINES: usize = 60;

/// Lines of the mesh helper's log shown on failure.
const HELPER_LINES: usize = 20;

/// A daemon on its own lab host. It need not be a cluster member.
#[derive(Debug)]
pub struct Node {
    daemon: Daemon,
    host: Host,
    jaco: PathBuf,
    /// The static test workload.
    probe: PathBuf,
}

/// Builds `jaco` commands for one host.
#[derive(Debug, Clone)]
pub struct Caller {
    host: Host,
    jaco: PathBuf,
    socket: PathBuf,
}

impl Caller {
    #[must_use]
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = self.host.command(&self.jaco);
        command.args(args).env("JACO_SOCKET", &self.socket).env_remove("JACO_OUTPUT");
        command
    }

    /// Like [`Caller::command`], in a directory that only the host has.
    #[must_use]
    pub fn command_in(&self, directory: &str, args: &[&str]) -> Command {
        let mut command = self.host.command("env");
        command.args(["--chdir", directory]).arg(&self.jaco).args(args);
        command.env("JACO_SOCKET", &self.socket).env_remove("JACO_OUTPUT");
        command
    }
}

impl Node {
    /// Starts a daemon on a host that has the image.
    pub(crate) fn start(host: &Host, jaco: &Path, env: &[(String, String)]) -> Result<Node> {
        let probe = probe_binary()?;
        let daemon = Daemon::start_with(host, jaco, env)?;
        Ok(Node { daemon, host: host.clone(), jaco: jaco.to_owned(), probe })
    }

    /// Creates a cluster with this node as its first member.
    pub fn init(&self, name: &str) -> Result<()> {
        self.ok(&["cluster", "init", "--name", name, crate::cluster::builder::NO_SYSTEMD_ENABLE])?;
        self.wait_until_ready()
    }

    #[must_use]
    pub fn name(&self) -> &str {
        self.host.name()
    }

    /// Returns this node's response to `GET /v1/cluster`.
    pub fn view(&self) -> Result<Value> {
        self.api().get("/v1/cluster")
    }

    /// Spawns the daemon unless it is running. Does not wait for its socket.
    pub fn start_if_stopped(&mut self) -> Result<()> {
        if self.daemon.pid().is_some() { Ok(()) } else { self.daemon.spawn() }
    }

    /// Waits for a removed node's daemon to exit, restarts it, and checks that it is uninitialized.
    pub fn restart_after_removal(&mut self) -> Result<()> {
        let code = until("the end of a removed daemon", EXIT_TIMEOUT, || self.daemon.exit_code())?;
        ensure!(code == EXIT_REMOVED, "the removed daemon ended with {code}");
        self.wait_until_no_proxy_runs()?;
        self.daemon.start_again()?;
        let view = self.view()?;
        ensure!(view["initialized"] == false, "removed, and still a member: {view:#}");
        Ok(())
    }

    /// Fails before a proxy that was left behind would retire by itself.
    pub fn wait_until_no_proxy_runs(&self) -> Result<()> {
        until_true(&format!("the end of the proxies of {}", self.name()), PROXY_TIMEOUT, || {
            Ok(self.host.proxies().is_empty())
        })
    }

    /// Waits until the node is ready and has a leader.
    pub fn wait_until_ready(&self) -> Result<()> {
        until_true("the node to be ready", READY_TIMEOUT, || {
            let view = self.view().unwrap_or_default();
            let own = row_of(&view, self.name());
            Ok(own["status"] == "ready" && view["leader"].is_string())
        })
        .with_context(|| format!("{}: {:?}", self.name(), self.view()))
    }

    #[must_use]
    pub fn host(&self) -> &Host {
        &self.host
    }

    /// Returns the daemon's data directory.
    #[must_use]
    pub fn daemon_dir(&self) -> PathBuf {
        self.daemon.data_dir()
    }

    /// Reads the marker file, which identifies the member and its cluster.
    pub fn marker(&self) -> Result<Value> {
        let path = self.daemon_dir().join("node/id");
        let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        Ok(serde_json::from_str(&text)?)
    }

    /// Returns the path of the test workload's binary.
    #[must_use]
    pub fn probe(&self) -> &Path {
        &self.probe
    }

    pub fn daemon(&mut self) -> &mut Daemon {
        &mut self.daemon
    }

    /// Borrows the daemon immutably, which suffices to pause and resume it.
    #[must_use]
    pub fn process(&self) -> &Daemon {
        &self.daemon
    }

    #[must_use]
    pub fn engine(&self) -> Engine {
        self.host().engine()
    }

    /// Returns the path of the API socket.
    #[must_use]
    pub fn socket(&self) -> PathBuf {
        self.daemon.socket()
    }

    /// Returns a client for the daemon's API.
    #[must_use]
    pub fn api(&self) -> Engine {
        Engine::new(self.daemon.socket())
    }

    /// Sets the binary of later commands, which is otherwise that of the first daemon.
    pub fn set_client(&mut self, binary: &Path) {
        self.jaco = binary.to_owned();
    }

    /// Returns a CLI handle that does not borrow the node and survives daemon restarts.
    #[must_use]
    pub fn caller(&self) -> Caller {
        let (host, jaco) = (self.host.clone(), self.jaco.clone());
        Caller { host, jaco, socket: self.daemon.socket() }
    }

    /// Builds a `jaco` command on the host.
    #[must_use]
    pub fn command(&self, args: &[&str]) -> Command {
        self.caller().command(args)
    }

    /// Runs `jaco` without checking the exit code.
    pub fn jaco(&self, args: &[&str]) -> Result<Run> {
        Run::of(&mut self.command(args))
    }

    /// Runs `jaco -o json` without checking the exit code.
    pub fn json(&self, args: &[&str]) -> Result<Run> {
        self.jaco(&[&["-o", "json"], args].concat())
    }

    /// Runs `jaco -o json`, requires success, and returns the output.
    pub fn ok(&self, args: &[&str]) -> Result<Value> {
        self.json(args)?.exits(0)?.json()
    }

    /// Runs `jaco -o json`, requires exit code `code` and an empty stdout, and returns the error.
    pub fn fails(&self, code: i32, args: &[&str]) -> Result<Value> {
        let run = self.json(args)?.exits(code)?;
        ensure!(run.stdout.is_empty(), "{} printed data: {}", run.args, run.stdout);
        run.error()
    }

    /// Sends one API request that must fail, and returns the error. The CLI would retry.
    pub fn api_error(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        let call = Request { method, path, key: None, body: &body.to_string() };
        let response = http::call(&self.socket(), call)?;
        ensure!(!response.code().is_empty(), "{method} {path} was not refused: {response:?}");
        Ok(response.body["error"].clone())
    }

    pub fn containers(&self, deployment: &str) -> Result<Vec<Container>> {
        Container::of_deployment(&self.engine(), deployment)
    }

    /// Waits until Docker has passed the first health check of each container, which may be after
    /// the node's own. Returns the containers.
    pub fn healthy_containers(&self, deployment: &str) -> Result<Vec<Container>> {
        until("healthy containers", READY_TIMEOUT, || {
            let containers = self.containers(deployment)?;
            Ok(containers.iter().all(|container| container.healthy).then_some(containers))
        })
    }

    /// Returns a service's container. Fails unless there is exactly one.
    pub fn container(&self, deployment: &str, service: &str) -> Result<Container> {
        let mut found = self.containers(deployment)?;
        found.retain(|container| container.service == service);
        match <[Container; 1]>::try_from(found) {
            Ok([container]) => Ok(container),
            Err(found) => bail!("{deployment}/{service}: {found:?}"),
        }
    }

    /// Returns the newest generation of a replica from `GET /v1/replicas`.
    pub fn replica(&self, id: &str) -> Result<Option<Value>> {
        let rows = self.api().get("/v1/replicas")?;
        let rows = rows.as_array().cloned().unwrap_or_default();
        let rows = rows.into_iter().filter(|row| row["id"] == id);
        Ok(rows.max_by_key(|row| row["generation"].as_u64()))
    }

    /// Waits until a replica's row satisfies `is_met`. On timeout, the error includes the last row.
    pub fn replica_until(
        &self,
        id: &str,
        limit: Duration,
        is_met: impl Fn(&Value) -> bool,
    ) -> Result<Value> {
        let mut last = None;
        until("a replica's state", limit, || {
            last = self.replica(id)?;
            Ok(last.clone().filter(&is_met))
        })
        .with_context(|| format!("{id}: {last:?}"))
    }

    /// Returns the index of the last log entry.
    pub fn raft_index(&self) -> Result<u64> {
        self.view()?["raft_index"].as_u64().context("no raft_index")
    }

    /// Waits until the raft log stops growing, and returns its last index.
    pub fn settled_index(&self) -> Result<u64> {
        let mut index = self.raft_index()?;
        for _ in 0..QUIET_TRIES {
            pause(QUIET);
            let now = self.raft_index()?;
            if now == index {
                return Ok(index);
            }
            index = now;
        }
        bail!("entries are written all the time; the last index is {index}")
    }

    /// Sends a GET from inside the host and returns the body. Fails unless the status is 2xx.
    pub fn get(&self, url: &str) -> Result<String> {
        let mut command = self.host().command(&self.probe);
        output(command.args(["client", "get", url]))
    }

    /// Returns the status with which the proxy answers a visitor of `domain` over plain HTTP.
    pub fn status_over_http(&self, domain: &str) -> Result<String> {
        let mut visitor = TcpStream::connect((self.host().address(), 80))?;
        write!(visitor, "GET / HTTP/1.0\r\nHost: {domain}\r\n\r\n")?;
        let response = std::io::read_to_string(visitor)?;
        Ok(response.split(' ').nth(1).context("no status")?.to_owned())
    }

    /// Dials an echo server from inside the host. A missing echo shows only in the exit code.
    pub fn dial(&self, protocol: &str, address: &str) -> Result<Run> {
        let mut command = self.host().command(&self.probe);
        Run::of(command.args(["client", "dial", protocol, address, "hello"]))
    }

    /// Sends a POST to a published port from outside the host, ignoring the response.
    pub fn post(&self, port: u16, path: &str) -> Result<()> {
        let mut stream = TcpStream::connect((self.host().address(), port))?;
        stream.set_read_timeout(Some(Duration::from_secs(5)))?;
        let head = "HTTP/1.1\r\nHost: probe\r\nConnection: close\r\nContent-Length: 0";
        write!(stream, "POST {path} {head}\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(())
    }

    /// Runs the probe inside a container.
    pub fn exec(&self, container: &str, args: &[&str]) -> Result<Run> {
        Run::of(&mut self.host().docker([&["exec", container, "/probe"], args].concat()))
    }

    /// Returns the last lines of the daemon's and the mesh helper's logs.
    #[must_use]
    pub fn log_tail(&self) -> String {
        let tail = |path: &Path, count: usize| {
            let log = fs::read_to_string(path).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            lines[lines.len().saturating_sub(count)..].join("\n")
        };
        let (daemon, helper) = (self.daemon.log(), self.daemon.data_dir().join("mesh/helper.log"));
        let (daemon, helper) = (tail(&daemon, LOG_LINES), tail(&helper, HELPER_LINES));
        format!("the log of {0} ended with:\n{daemon}\nthat of its mesh:\n{helper}\n", self.name())
    }
}

/// Returns a member's row in a cluster view, or null.
#[must_use]
pub fn row_of<'a>(view: &'a Value, name: &str) -> &'a Value {
    let rows = view["nodes"].as_array();
    let row = rows.and_then(|rows| rows.iter().find(|row| row["hostname"] == name));
    row.unwrap_or(&Value::Null)
}
