//! Discovers the network topology of a test cluster: containers, bridges and node addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::process::Command;

use anyhow::{Context, Result};
use jaco_lab::output;
use serde_json::Value;

use crate::Cluster;

/// A running container and its addresses.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    pub deployment: String,
    /// Replica ID, which is also a DNS name.
    pub replica: String,
    pub node: usize,
    /// Container ID in the engine.
    pub id: String,
    /// PID of the container's init process.
    pub pid: i64,
    /// Addresses by scope, keyed by the engine's network name.
    pub addresses: BTreeMap<String, Ipv4Addr>,
}

impl Endpoint {
    /// Returns true if UDP replies to `other` come from the address that was dialled. A socket
    /// bound to all addresses replies from the address of the default route, which is wrong for all
    /// but one network of a multi-homed container (ADR 0020).
    #[must_use]
    pub fn replies_to_udp_from(&self, other: &Endpoint) -> bool {
        self.addresses.len() == 1 || self.node == other.node
    }

    /// Returns true if both containers share a scope.
    #[must_use]
    pub fn may_reach(&self, other: &Endpoint) -> bool {
        self.addresses.keys().any(|scope| other.addresses.contains_key(scope))
    }

    /// Returns the address in the first scope.
    #[must_use]
    pub fn address(&self) -> Ipv4Addr {
        *self.addresses.values().next().expect("discovery rejects containers without an address")
    }

    /// Returns a probe command in the container's network namespace, with the host's files and
    /// privileges. It works even while the engine is down.
    #[must_use]
    pub fn probe_in_netns(&self, c: &Cluster, args: &[&str]) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/proc/{}/ns/net", self.pid)).arg("--").arg(c.probe());
        command.args(args);
        command
    }

    /// Returns a probe command in the container's network and mount namespaces, so that it uses the
    /// container's resolver configuration.
    #[must_use]
    pub fn probe_in_container(&self, args: &[&str]) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--target={}", self.pid)).args(["--net", "--mount", "--", "/probe"]);
        command.args(args);
        command
    }
}

/// A bridge of a scope on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bridge {
    pub node: usize,
    /// The node's address on the bridge.
    pub gateway: Ipv4Addr,
    /// Prefix length of the block.
    pub length: u32,
}

impl Bridge {
    /// Returns true if `address` is in the bridge's block.
    #[must_use]
    pub fn contains(&self, address: Ipv4Addr) -> bool {
        let shift = 32 - self.length;
        u32::from(address) >> shift == u32::from(self.gateway) >> shift
    }

    /// Returns the broadcast address of the block.
    #[must_use]
    pub fn broadcast(&self) -> Ipv4Addr {
        Ipv4Addr::from(u32::from(self.gateway) | ((1 << (32 - self.length)) - 1))
    }

    /// Returns true if the container is attached to this bridge.
    #[must_use]
    pub fn has_endpoint(&self, endpoint: &Endpoint) -> bool {
        self.node == endpoint.node
            && endpoint.addresses.values().any(|address| self.contains(*address))
    }
}

/// Addresses of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeAddresses {
    pub node: usize,
    pub name: String,
    /// Address on the lab's bridge.
    pub underlay: Ipv4Addr,
    pub mesh: Ipv4Addr,
}

/// All sources and targets of the reachability tests.
#[derive(Debug, Clone)]
pub struct Topology {
    pub endpoints: Vec<Endpoint>,
    pub nodes: Vec<NodeAddresses>,
    pub bridges: Vec<Bridge>,
    /// Scopes without external connectivity.
    pub internal: BTreeSet<String>,
    /// Name and address of a host outside the cluster.
    pub neighbour: Option<(String, Ipv4Addr)>,
    /// Enables checks by DNS name, which need running daemons.
    pub has_names: bool,
}

impl Topology {
    /// Inspects the given members and deployments. The first lab host that is not a member becomes
    /// the neighbour.
    pub fn discover(c: &Cluster, members: &[usize], deployments: &[&str]) -> Result<Topology> {
        let mut nodes = Vec::new();
        let mut bridges = Vec::new();
        for node in members.iter().copied() {
            let (host, name) = (c.node(node).host(), c.node(node).name().to_owned());
            let addresses = addresses_of(host.command("ip"))?;
            let mesh = addresses.iter().find(|(link, ..)| link == "wg-jaco");
            let (_, mesh, _) = *mesh.with_context(|| format!("{name} has no mesh address"))?;
            let own = addresses.iter().filter(|(link, ..)| link.starts_with("jaco-"));
            bridges.extend(own.map(|&(_, gateway, length)| Bridge { node, gateway, length }));
            nodes.push(NodeAddresses { node, name, underlay: host.address(), mesh });
        }
        let outsider = (0..c.nodes().len()).find(|node| !members.contains(node));
        let neighbour = outsider.map(|node| {
            let host = c.node(node).host();
            (host.name().to_owned(), host.address())
        });
        let endpoints = endpoints(c, deployments)?;
        let internal = BTreeSet::new();
        Ok(Topology { endpoints, nodes, bridges, internal, neighbour, has_names: true })
    }

    /// Discovers the same members and deployments again.
    pub fn refresh(&self, c: &Cluster) -> Result<Topology> {
        let members: Vec<usize> = self.nodes.iter().map(|member| member.node).collect();
        let deployments: BTreeSet<&str> =
            self.endpoints.iter().map(|endpoint| endpoint.deployment.as_str()).collect();
        let deployments: Vec<&str> = deployments.into_iter().collect();
        let internal = self.internal.clone();
        Ok(Topology { internal, ..Topology::discover(c, &members, &deployments)? })
    }

    /// Returns true if at least one of the container's networks is not internal.
    #[must_use]
    pub fn has_egress(&self, endpoint: &Endpoint) -> bool {
        endpoint.addresses.keys().any(|scope| !self.internal.contains(scope))
    }
}

/// Lists the running containers of these deployments. Fails if one has no address.
pub fn endpoints(c: &Cluster, deployments: &[&str]) -> Result<Vec<Endpoint>> {
    let mut all = Vec::new();
    for deployment in deployments {
        for (node, one) in c.containers(deployment)? {
            let inspected = c.node(node).engine().inspect(&one.id)?;
            if inspected["State"]["Running"] != true {
                continue;
            }
            let networks = inspected["NetworkSettings"]["Networks"].as_object();
            let networks = networks.into_iter().flatten();
            let address = |(scope, shown): (&String, &Value)| {
                let address = shown["IPAddress"].as_str().unwrap_or_default().parse();
                Ok((scope.clone(), address.with_context(|| format!("{one:?}"))?))
            };
            let addresses: BTreeMap<_, _> = networks.map(address).collect::<Result<_>>()?;
            let pid = inspected["State"]["Pid"].as_i64().context("no process id")?;
            anyhow::ensure!(!addresses.is_empty(), "{} is in no network", one.replica);
            all.push(Endpoint {
                deployment: (*deployment).to_owned(),
                replica: one.replica,
                node,
                id: one.id,
                pid,
                addresses,
            });
        }
    }
    all.sort();
    Ok(all)
}

/// Lists IPv4 addresses as (link, address, prefix length).
fn addresses_of(mut ip: Command) -> Result<Vec<(String, Ipv4Addr, u32)>> {
    let shown = output(ip.args(["-4", "-o", "addr", "show"]))?;
    let row = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let (address, length) = words.get(3)?.split_once('/')?;
        Some(((*words.get(1)?).to_owned(), address.parse().ok()?, length.parse().ok()?))
    };
    Ok(shown.lines().filter_map(row).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bridge_has_the_addresses_of_its_block() {
        let gateway = Ipv4Addr::new(10, 80, 32, 65);
        let bridge = Bridge { node: 0, gateway, length: 26 };
        assert!(bridge.contains(Ipv4Addr::new(10, 80, 32, 127)));
        assert!(!bridge.contains(Ipv4Addr::new(10, 80, 32, 128)));
        assert!(!bridge.contains(Ipv4Addr::new(10, 80, 32, 63)));
    }
}
