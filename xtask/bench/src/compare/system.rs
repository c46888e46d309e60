//! The three systems that run a stack, each driven through its own command line.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use jaco_lab::{Host, Program, output};

use super::stack::{DIRECTORY, Stack};
use crate::measure::{private_mb, rss_mb};
use crate::raft::host_loss::count;
use crate::raft::jaco::Jaco;
use crate::raft::swarm::Swarm;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Jaco,
    Swarm,
    Compose,
}

impl Kind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Kind::Jaco => "JACO",
            Kind::Swarm => "Docker Swarm",
            Kind::Compose => "Docker Compose",
        }
    }

    pub(super) fn hosts(self) -> u8 {
        if self == Kind::Compose { 1 } else { 3 }
    }
}

/// A system that is ready for a stack. Its commands run on the first host.
#[derive(Debug)]
pub(super) struct System<'a> {
    orchestrator: Orchestrator,
    hosts: &'a [Host],
    /// The first host's copy of the stacks.
    stacks: PathBuf,
}

#[derive(Debug)]
enum Orchestrator {
    Jaco(Jaco),
    Swarm(Swarm),
    Compose(Program),
}

impl<'a> System<'a> {
    pub(super) fn start(kind: Kind, jaco: &Path, hosts: &'a [Host]) -> Result<System<'a>> {
        // A host has its own /home, so it may not see the checkout.
        let stacks = hosts[0].data_dir().join("stacks");
        output(Command::new("cp").args(["--recursive", DIRECTORY]).arg(&stacks))?;
        let orchestrator = match kind {
            Kind::Jaco => Orchestrator::Jaco(Jaco::start(jaco, hosts)?),
            Kind::Swarm => Orchestrator::Swarm(Swarm::start(hosts)?),
            Kind::Compose => Orchestrator::Compose(Program::compose()?),
        };
        Ok(System { orchestrator, hosts, stacks })
    }

    /// Creates or updates the stack, without waiting for its health checks.
    pub(super) fn deploy(&self, stack: Stack, version: &str) -> Result<()> {
        let (host, name) = (&self.hosts[0], stack.name());
        let (mut command, line) = match &self.orchestrator {
            Orchestrator::Jaco(jaco) => (
                jaco.node(0).command(&[]),
                "apply --detach --resolve-image never --env VERSION".to_owned(),
            ),
            Orchestrator::Swarm(_) => (
                host.docker(["stack", "deploy"]),
                format!("--detach --resolve-image never -c compose.yaml -c ../front.yaml {name}"),
            ),
            Orchestrator::Compose(compose) => (
                host.command(compose.path()),
                "-f compose.yaml -f ../front.yaml up --detach --pull never".to_owned(),
            ),
        };
        command.args(line.split(' ')).env("VERSION", version).current_dir(self.stacks.join(name));
        output(&mut command).map(drop).context(line)
    }

    /// Returns the kind of tunnel between JACO's nodes, or `None` for the other systems.
    pub(super) fn tunnel(&self) -> Result<Option<String>> {
        let Orchestrator::Jaco(jaco) = &self.orchestrator else { return Ok(None) };
        let nodes = jaco.node(0).ok(&["node", "list"])?;
        // All hosts have the same kernel.
        let kind = nodes["nodes"][0]["wireguard"]["kind"].as_str();
        Ok(Some(kind.context("the first node has no tunnel")?.to_owned()))
    }

    /// Makes Swarm detect a lost host about as quickly as JACO does by default.
    pub(super) fn prepare_for_loss(&self) -> Result<()> {
        match &self.orchestrator {
            Orchestrator::Swarm(swarm) => swarm.shorten_heartbeat(),
            Orchestrator::Jaco(_) | Orchestrator::Compose(_) => Ok(()),
        }
    }

    /// Returns true once the system has declared a host down.
    pub(super) fn has_lost_host(&self) -> Result<bool> {
        let down = match &self.orchestrator {
            Orchestrator::Jaco(jaco) => {
                count(&jaco.node(0).api().get("/v1/cluster")?["nodes"], |node| {
                    node["state"] == "down"
                })
            }
            Orchestrator::Swarm(_) => {
                let nodes = self.hosts[0].engine().get("/nodes")?;
                count(&nodes, |node| node["Status"]["State"] == "down")
            }
            Orchestrator::Compose(_) => 0,
        };
        Ok(down > 0)
    }

    /// Returns the resident memory of dockerd, JACO's daemon and proxy, and HAProxy, as the mean of
    /// the hosts.
    pub(super) fn memory_mb(&self) -> Result<f64> {
        let mut pids = match &self.orchestrator {
            Orchestrator::Jaco(jaco) => jaco.pids(),
            Orchestrator::Swarm(_) | Orchestrator::Compose(_) => {
                self.hosts.iter().map(haproxy_pid).collect::<Result<_>>()?
            }
        };
        for host in self.hosts {
            pids.push(host.engine_pid()?.try_into()?);
        }
        // A proxy's other pages are those of the program, which the daemon's figure has already.
        let proxies = self.hosts.iter().flat_map(Host::proxies).map(private_mb);
        Ok(pids.into_iter().map(rss_mb).chain(proxies).sum::<Result<f64>>()?
            / self.hosts.len() as f64)
    }
}

fn haproxy_pid(host: &Host) -> Result<u32> {
    let id = output(&mut host.docker(["ps", "--quiet", "--filter", "ancestor=haproxy:lts"]))?;
    let pid = host.engine().inspect(id.trim())?["State"]["Pid"].as_u64();
    Ok(pid.context("the front has no process")?.try_into()?)
}
