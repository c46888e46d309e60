//! Checks that several explanations share: node status, firewall, mesh and bridges.

use crate::chain::{BrokenLink, Chain, Link, broken};
use crate::endpoint::{hostname, is_down};
use crate::facts::{Facts, FirewallFacts, Flow, Observations, TableFacts};
use crate::node::{defect_link, log_defect};
use jaco_model::entity::{Block, Defect, Scope};
use jaco_model::prose::list;
use jaco_model::{DeploymentName, ErrorCode, NodeId, ServiceName};
use jaco_state::State;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

/// A service by its deployment and its name.
pub(crate) type Service<'s> = (&'s DeploymentName, &'s ServiceName);

/// The data that every check reads.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub(crate) state: &'a State,
    pub(crate) observed: &'a Observations,
}

impl<'a> Context<'a> {
    pub(crate) fn host(&self, node: &NodeId) -> String {
        hostname(self.state, node)
    }

    /// Returns the UDP port of a node's tunnel, or the default until the node reports one.
    pub(crate) fn mesh_port(&self, node: &NodeId) -> u16 {
        let mesh = self.state.nodes.get(node).and_then(|node| node.facts.mesh.as_ref());
        mesh.map_or(51820, |mesh| mesh.port)
    }

    /// Returns the facts of a node that was queried and responded.
    pub(crate) fn facts(&self, node: &NodeId) -> Option<&'a Facts> {
        self.observed.facts.get(node)?.as_ref().ok()
    }

    /// Returns the nodes that `node` suspects, or else those that this node does.
    pub(crate) fn suspects_of(&self, node: &NodeId) -> &'a BTreeSet<NodeId> {
        self.facts(node).map_or(&self.observed.suspects, |facts| &facts.suspects)
    }

    pub(crate) fn block(&self, scope: &Scope, node: &NodeId) -> Option<&'a Block> {
        self.state.block(scope, node).map(AsRef::as_ref)
    }

    /// Adds the check that a node is up and responds.
    pub(crate) fn node_link(&self, chain: &mut Chain, step: &str, node: &NodeId) {
        let link = self.node(node);
        let is_queried = self.observed.facts.contains_key(node);
        let source = if is_queried && link.is_ok() { self.host(node) } else { "state".to_owned() };
        chain.add(step, &source, link);
    }

    /// Adds a broken link if the node has the defect.
    pub(crate) fn defect_link(&self, chain: &mut Chain, step: &str, node: &NodeId, defect: Defect) {
        if let Some(node) = self.state.nodes.get(node).filter(|node| node.has_defect(defect)) {
            chain.add(step, "state", defect_link(node, defect));
        }
    }

    /// Adds a broken link for each failing child of a queried node that `matters`. It becomes the
    /// summary, because it is the cause of the others.
    pub(crate) fn children_links(&self, chain: &mut Chain, matters: impl Fn(&str) -> bool) {
        for node in self.observed.facts.keys() {
            let failing = self.facts(node).into_iter().flat_map(|facts| &facts.failing);
            for (child, cause) in failing.filter(|(child, _)| matters(child)) {
                let host = self.host(node);
                let detail = format!("{child} is failing on {host}: {cause}");
                let link = broken("child_failing", detail, daemon_log_fix(&host));
                chain.add_overriding("daemon", &host, link);
            }
        }
    }

    fn node(&self, node: &NodeId) -> Link {
        let host = self.host(node);
        let Some(member) = self.state.nodes.get(node) else {
            let detail = format!("{host} is no longer in the cluster");
            return broken(ErrorCode::NodeLost, detail, "wait: its replicas are rescheduled");
        };
        if let Some(defect) = log_defect(member)
            && is_down(member)
        {
            return defect_link(member, defect);
        }
        if is_down(member) {
            let detail = format!(
                "{host} is down: its daemon does not answer, but its containers may still run"
            );
            let fix = if self.state.is_absent(member) {
                format!(
                    "{host} has not followed the rescue; if it runs, see `jaco cluster status` there"
                )
            } else {
                format!("bring {host} back: check its network, and `systemctl status jaco` there")
            };
            return broken("node_down", detail, fix);
        }
        match self.observed.facts.get(node) {
            Some(Err(why)) => {
                let detail = format!("{host} does not respond: {why}");
                let fix = format!(
                    "check that the daemon is running on {host} and that 7001/tcp is open between \
                     the nodes; its containers may still be running"
                );
                broken(ErrorCode::NodeUnreachable, detail, fix)
            }
            Some(Ok(_)) => Ok(format!("{host} is reachable")),
            None => Ok(format!("{host} is {}", member.status.as_str())),
        }
    }

    /// Adds the check that a node's firewall allows `flow`, the first flow of its request.
    pub(crate) fn flow_allowed_link(
        &self,
        chain: &mut Chain,
        step: &str,
        node: &NodeId,
        flow: Flow,
    ) {
        if let Some(facts) = self.facts(node) {
            let link = self.firewall(node, &facts.filter, flow);
            chain.add(step, &self.host(node), link);
        }
    }

    fn firewall(&self, node: &NodeId, filter: &FirewallFacts, flow: Flow) -> Link {
        let host = self.host(node);
        let (from, to) = (self.range(flow.from), self.range(flow.to));
        let table = firewall_table(&host, filter)?;
        if table.allowed.first() == Some(&false) {
            let detail = format!("the firewall of {host} lacks the entry for {from} to {to}");
            let fix = format!(
                "the node repairs this within a second; if it persists, check the log of {host}"
            );
            return broken("cross_scope", detail, fix);
        }
        match &filter.fault {
            Some(fault) => Err(isolation_unavailable(&host, fault.clone())),
            None => {
                let rules = table.rules;
                Ok(format!("active with {rules} rules, {from} to {to} is allowed"))
            }
        }
    }

    /// Adds the check that a node's firewall drops `flow`, which crosses isolated networks.
    pub(crate) fn flow_dropped_link(
        &self,
        chain: &mut Chain,
        step: &str,
        node: &NodeId,
        flow: Flow,
    ) {
        let Some(facts) = self.facts(node) else { return };
        let host = self.host(node);
        let (from, to) = (self.range(flow.from), self.range(flow.to));
        let link = match firewall_table(&host, &facts.filter) {
            Err(broken) => Err(broken),
            Ok(table) if table.allowed.first() == Some(&true) => Err(isolation_unavailable(
                &host,
                format!("{host} allows {from} to {to}, but should drop it"),
            )),
            Ok(_) => Ok(format!("active, {from} to {to} is dropped as cross_scope")),
        };
        // A gap in the isolation matters more than the denial that is already in the chain.
        chain.add_overriding(step, &host, link);
    }

    /// Adds the check that a node's firewall is installed and verified.
    pub(crate) fn isolation_link(&self, chain: &mut Chain, node: &NodeId) {
        let Some(facts) = self.facts(node) else { return };
        let host = self.host(node);
        // A read error comes first, then the reported error, which explains a missing table.
        let link = match &facts.filter.fault {
            Some(fault) if facts.filter.unread.is_none() => {
                Err(isolation_unavailable(&host, fault.clone()))
            }
            _ => firewall_table(&host, &facts.filter)
                .map(|table| format!("active with {} rules", table.rules)),
        };
        chain.add("filter", &host, link);
    }

    /// Adds the check that the tunnel of `node` carries the first flow to or from `other`.
    pub(crate) fn mesh_link(&self, chain: &mut Chain, step: &str, node: &NodeId, other: &NodeId) {
        if let Some(facts) = self.facts(node) {
            let link = self.mesh(node, facts, other);
            chain.add(step, &self.host(node), link);
        }
    }

    fn mesh(&self, node: &NodeId, facts: &Facts, other: &NodeId) -> Link {
        let host = self.host(node);
        let there = self.host(other);
        let mesh = &facts.mesh;
        let log = daemon_log_fix(&host);
        self.tunnel(node, facts)?;
        let Some(peer) = mesh.peer.as_ref() else {
            let detail = format!("the tunnel of {host} does not have {there} as a peer");
            return broken("mesh_no_peer", detail, log);
        };
        if peer.carries.first() == Some(&false) {
            let detail = format!("the tunnel of {host} does not route this network to {there}");
            return broken("mesh_no_peer", detail, log);
        }
        let at = peer.endpoint.map_or_else(|| "no address".to_owned(), |at| at.to_string());
        let handshake = match peer.handshake_seconds {
            Some(seconds) => format!("last handshake {seconds} s ago"),
            None => "no handshake yet".to_owned(),
        };
        let tunnel =
            format!("{} tunnel with MTU {} to {there} at {at}, {handshake}", mesh.kind, mesh.mtu);
        let port = peer.endpoint.map_or(self.mesh_port(other), |at| at.port());
        let fix = format!(
            "allow UDP {port} between {host} and {there} in both directions; the mesh then \
             recovers automatically"
        );
        match mesh.paths.get(other).map(String::as_str) {
            Some("dead") => {
                let detail = format!("{tunnel}: {host} receives no probes from {there}");
                broken("mesh_dead", detail, fix)
            }
            Some("one_way") => {
                let detail = format!("{tunnel}: probes pass from {there} to {host}, but not back");
                broken("mesh_one_way", detail, fix)
            }
            Some("small_only") => self.small_only(node, other),
            Some(_) => Ok(format!("{tunnel}; probes pass both ways")),
            None => Ok(format!("{tunnel}; not probed yet")),
        }
    }

    /// Returns the broken link for a path that loses packets of the minimum MTU.
    pub(crate) fn small_only(&self, node: &NodeId, other: &NodeId) -> Link {
        let host = self.host(node);
        let there = self.host(other);
        let detail = format!("small packets pass from {host} to {there}, but large ones are lost");
        let fix = format!(
            "raise the MTU of the network or VPN between {host} and {there} to at least 1100"
        );
        broken("mesh_small_only", detail, fix)
    }

    /// Checks that a node's tunnel is up and that the pool is routed into it.
    pub(crate) fn tunnel(&self, node: &NodeId, facts: &Facts) -> Result<(), BrokenLink> {
        let host = self.host(node);
        let mesh = &facts.mesh;
        let log = daemon_log_fix(&host);
        let because = mesh.fault.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
        if mesh.kind.is_empty() {
            return broken("mesh_down", format!("{host} has no mesh{because}"), log);
        }
        if let Some(why) = &mesh.unread {
            return broken("mesh_down", format!("the tunnel of {host} cannot be read: {why}"), log);
        }
        if !mesh.is_up {
            return broken("mesh_down", format!("wg-jaco is not up on {host}{because}"), log);
        }
        if !mesh.has_route {
            let detail = format!("{host} does not route the pool into wg-jaco{because}");
            return broken("mesh_no_route", detail, log);
        }
        Ok(())
    }

    /// Adds the check that the bridge of `scope` exists and is up.
    pub(crate) fn bridge_link(&self, chain: &mut Chain, step: &str, node: &NodeId, scope: &Scope) {
        let (Some(facts), Some(record)) = (self.facts(node), self.state.scope(scope)) else {
            return;
        };
        let host = self.host(node);
        let bridge = &record.bridge;
        let fix = format!(
            "it is recreated for the next container; run `docker network inspect {}` on {host}",
            record.engine_name
        );
        let link = match facts.bridges.get(bridge) {
            None => broken("bridge_down", format!("{host} has no bridge {bridge}"), fix),
            Some(found) if !found.is_up => {
                broken("bridge_down", format!("the bridge {bridge} of {host} is down"), fix)
            }
            Some(found) => Ok(format!("{bridge} of {scope} is up, MTU {}", found.mtu)),
        };
        chain.add(step, &host, link);
    }

    /// Suggests how to put two services into a common network. `scopes` are the networks of
    /// `there`.
    pub(crate) fn shared_network_fix<'s>(
        &self,
        here: &Service<'_>,
        there: &Service<'_>,
        scopes: impl IntoIterator<Item = &'s Scope>,
    ) -> String {
        let (guest, owner) = (here.0, there.0);
        if guest == owner {
            let (here, there) = (here.1, there.1);
            return format!(
                "add a common network to `networks` of both {here} and {there}, and apply"
            );
        }
        match scopes.into_iter().find(|scope| self.admits(scope, guest)) {
            Some(scope) => format!(
                "{scope} is shared with {guest}: give {guest}/{} a network with `external: true` \
                 and `name: {scope}`",
                here.1
            ),
            None => format!(
                "to connect them, put `x-jaco: {{shared: [{guest}]}}` on a network of \
                 {owner}/{}, and join it from {guest} with `external: true` and \
                 `name: {owner}/<network>`",
                there.1
            ),
        }
    }

    /// Returns true if the owner of `scope` shares it with `guest`.
    fn admits(&self, scope: &Scope, guest: &DeploymentName) -> bool {
        let owner = self.state.current(&scope.deployment);
        let network = owner.and_then(|record| record.spec.networks.get(scope.key()));
        network.is_some_and(|network| network.external.is_none() && network.shared.admits(guest))
    }

    /// Formats the block that contains `address`, or else the address itself.
    fn range(&self, address: Ipv4Addr) -> String {
        let blocks = self.state.blocks.values();
        let found = blocks.map(AsRef::as_ref).find(|block: &&Block| block.net.contains(&address));
        found.map_or_else(|| address.to_string(), |block| block.net.to_string())
    }
}

fn firewall_table<'f>(host: &str, filter: &'f FirewallFacts) -> Result<&'f TableFacts, BrokenLink> {
    let detail = match (&filter.unread, &filter.table) {
        (None, Some(table)) => return Ok(table),
        (None, None) => format!("the firewall is not installed on {host}"),
        (Some(why), _) => format!("the firewall of {host} cannot be read: {why}"),
    };
    Err(isolation_unavailable(host, detail))
}

fn isolation_unavailable(host: &str, detail: String) -> BrokenLink {
    let fix = format!(
        "the node restores its firewall automatically; if this persists, check the log of {host} \
         and run `jaco doctor` there"
    );
    BrokenLink::new(ErrorCode::IsolationUnavailable, detail, fix)
}

pub(crate) fn daemon_log_fix(host: &str) -> String {
    format!("check the daemon's log on {host}: `journalctl -u jaco`")
}

/// Checks that the DNS responder of `host` is running and listens on all `gateways`.
pub(crate) fn check_responder(
    host: &str,
    facts: &Facts,
    gateways: &[Ipv4Addr],
) -> Result<(), BrokenLink> {
    let missing: Vec<_> =
        gateways.iter().filter(|at| !facts.names.listening.contains(*at)).collect();
    let detail = if !facts.names.is_there {
        format!("the DNS responder of {host} is not running")
    } else if !missing.is_empty() {
        format!("the DNS responder of {host} is not listening on {}", list(missing))
    } else {
        return Ok(());
    };
    let fix = format!("another process may be using port 53; {}", daemon_log_fix(host));
    broken("dns_down", detail, fix)
}
