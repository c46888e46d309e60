//! Runs a JACO cluster on lab hosts.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::site::PROBE_IMAGE;
use jaco_lab::{Daemon, Engine, Host, until, until_every};
use serde_json::{Value, json};

use crate::measure::{TIMED_POLL, sleep};

/// Timeout for the cluster to become healthy.
const READY_LIMIT: Duration = Duration::from_secs(60);

/// Timeout for the log to stop growing.
const SETTLE_LIMIT: Duration = Duration::from_secs(300);

/// The log has settled after this time without an entry. Status reports are batched for a second.
const QUIET: Duration = Duration::from_secs(3);

/// Timeout for one `jaco` command.
const CALL_LIMIT: Duration = Duration::from_secs(180);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Port of the join API.
const PORT: u16 = 7000;

/// The deployment that clients write to. The number and names of its services make a change about
/// 200 bytes long.
const TARGET: &str = "target";
const SERVICES: usize = 6;

/// A running cluster. Dropping it stops the daemons and deletes their state.
#[derive(Debug)]
pub(crate) struct Jaco {
    members: Vec<Member>,
}

#[derive(Debug)]
struct Member {
    host: Host,
    daemon: Daemon,
}

impl Jaco {
    /// Initialises a cluster on the first host and joins the others.
    pub(crate) fn start(binary: &Path, hosts: &[Host]) -> Result<Jaco> {
        let mut jaco = Jaco { members: Vec::new() };
        for host in hosts {
            reset_host(host)?;
            let daemon = Daemon::start(host, binary)?;
            jaco.members.push(Member { host: host.clone(), daemon });
        }
        jaco.call(0, &["cluster", "init", "--name", "bench"])?;
        let first = format!("{}:{PORT}", jaco.member(0)?.host.address());
        for member in 1..hosts.len() {
            let issued = jaco.call(0, &["node", "issue-join-token"])?;
            let token = issued["token"].as_str().context("no token")?;
            jaco.call(member, &["node", "join", "--peer", &first, "--token", token])?;
        }
        jaco.wait_until_healthy()?;
        Ok(jaco)
    }

    fn member(&self, index: usize) -> Result<&Member> {
        self.members.get(index).context("no such member")
    }

    /// Runs `jaco … -o json` on a member's host.
    pub(crate) fn call(&self, member: usize, args: &[&str]) -> Result<Value> {
        let mut command = self.member(member)?.daemon.jaco(["-o", "json"].iter().chain(args));
        let text = output(&mut command).with_context(|| format!("jaco {}", args.join(" ")))?;
        serde_json::from_str(&text).with_context(|| format!("output of jaco {}", args.join(" ")))
    }

    /// Builds a `jaco` command that runs on a member's host.
    pub(crate) fn command(&self, member: usize, args: &[&str]) -> Result<Command> {
        Ok(self.member(member)?.daemon.jaco(args))
    }

    /// Runs `jaco` on the first host, and discards its output.
    pub(crate) fn run(&self, args: &[&str]) -> Result<()> {
        jaco_lab::site::output(&mut self.command(0, args)?).map(drop)
    }

    /// The API of a member.
    pub(crate) fn api(&self, member: usize) -> Result<Engine> {
        Ok(Engine::new(self.socket(member)?))
    }

    pub(super) fn socket(&self, member: usize) -> Result<std::path::PathBuf> {
        Ok(self.member(member)?.daemon.socket())
    }

    pub(crate) fn daemon_mut(&mut self, member: usize) -> Option<&mut Daemon> {
        self.members.get_mut(member).map(|member| &mut member.daemon)
    }

    /// Process ids of the daemons.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.members.iter().filter_map(|member| member.daemon.pid()).collect()
    }

    /// Waits until all members are ready, caught up and agree on the leader, with the expected
    /// number of voters. Returns the leader.
    pub(crate) fn wait_until_healthy(&self) -> Result<usize> {
        until_every("a healthy cluster", READY_LIMIT, POLL_INTERVAL, || Ok(self.healthy_leader()))
            .with_context(|| format!("{:?}", self.api(0).and_then(|api| api.get("/v1/cluster"))))
    }

    /// Returns the leader if all members are healthy.
    pub(super) fn healthy_leader(&self) -> Option<usize> {
        let (mut leader, mut applied) = (None, None);
        for index in 0..self.members.len() {
            let view = self.api(index).and_then(|api| api.get("/v1/cluster")).ok()?;
            let nodes = view["nodes"].as_array()?;
            let ready = nodes.iter().filter(|node| node["status"] == "ready").count();
            let voters = nodes.iter().filter(|node| node["suffrage"] == "voter").count();
            if ready != self.members.len() || voters != voters_of(ready) {
                return None;
            }
            let name = view["leader"].as_str()?;
            let named = self.members.iter().position(|member| member.host.name() == name)?;
            let at = view["raft_index"].as_u64()?;
            let differs = leader.replace(named).is_some_and(|earlier| earlier != named)
                || applied.replace(at).is_some_and(|earlier| earlier != at);
            if differs {
                return None;
            }
        }
        leader
    }

    /// The index of the last applied entry at the first member.
    pub(crate) fn index(&self) -> Result<u64> {
        self.api(0)?.get("/v1/cluster")?["raft_index"].as_u64().context("no raft_index")
    }

    /// Waits until the log stops growing.
    pub(crate) fn settle(&self) -> Result<()> {
        until("a log that settles", SETTLE_LIMIT, || {
            let before = self.index()?;
            sleep(QUIET);
            Ok((self.index()? == before).then_some(()))
        })
    }

    /// Applies the `services` section of a compose file, optionally waiting for the rollout.
    pub(crate) fn apply(&self, name: &str, services: Value, waits: bool) -> Result<()> {
        self.apply_compose(name, json!({ "services": services }), waits)
    }

    /// Like [`Jaco::apply`], but takes a whole compose file.
    pub(crate) fn apply_compose(&self, name: &str, mut compose: Value, waits: bool) -> Result<()> {
        let directory = self.member(0)?.host.data_dir().join(name);
        fs::create_dir_all(&directory)?;
        compose["name"] = json!(name);
        // JSON is YAML.
        fs::write(directory.join("compose.yaml"), compose.to_string())?;
        let path = directory.to_str().context("the lab's path is not UTF-8")?;
        let detach = if waits { &[][..] } else { &["--detach"] };
        self.call(0, &[&["apply", path], detach].concat()).map(drop)
    }

    /// Applies the deployment that [`change`] is for.
    pub(super) fn apply_target(&self) -> Result<()> {
        let service = json!({ "image": PROBE_IMAGE, "pull_policy": "never", "scale": 0 });
        let services = service_names().map(|name| (name, service.clone()));
        self.apply(TARGET, Value::Object(services.collect()), true)
    }
}

impl Drop for Jaco {
    fn drop(&mut self) {
        for Member { host, mut daemon } in self.members.drain(..) {
            // Errors are ignored because the lab's teardown removes any leftovers.
            let _ended = daemon.stop().and(host.kill_proxies());
            let _removed = reset_host(&host);
        }
    }
}

/// Returns the expected number of voters for a cluster size.
fn voters_of(members: usize) -> usize {
    match members {
        0..=2 => 1,
        3..=4 => 3,
        5..=6 => 5,
        _ => 7,
    }
}

fn service_names() -> impl Iterator<Item = String> {
    (1..=SERVICES).map(|number| format!("a-service-with-a-long-name-{number}"))
}

pub(super) fn path() -> String {
    format!("/v1/deployments/{TARGET}/scale")
}

/// Returns a request body that commits a log entry but causes no work on any node.
pub(super) fn change() -> String {
    let services: Value = service_names().map(|name| (name, json!(0))).collect();
    json!({ "services": services }).to_string()
}

/// Removes the containers, networks and daemon state of a host.
fn reset_host(host: &Host) -> Result<()> {
    // The next cluster allocates the same addresses.
    for id in output(&mut host.docker(["ps", "--all", "--quiet"]))?.lines() {
        output(&mut host.docker(["rm", "--force", id]))?;
    }
    output(&mut host.docker(["network", "prune", "--force"]))?;
    match fs::remove_dir_all(host.daemon_data_dir()) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}

/// Runs a command with a timeout and returns its standard output, which must fit a pipe buffer.
fn output(command: &mut Command) -> Result<String> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().context("cannot start")?;
    let ended =
        until_every("the command to exit", CALL_LIMIT, TIMED_POLL, || Ok(child.try_wait()?));
    if ended.is_err() {
        child.kill()?;
    }
    let output = child.wait_with_output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    let status = ended.with_context(|| stderr.trim().to_owned())?;
    ensure!(status.success(), "{status}: {}", stderr.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_has_about_200_bytes() {
        let bytes = change().len();
        assert!((150..=250).contains(&bytes), "{bytes}");
    }
}
