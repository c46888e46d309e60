//! Logs in to the members of a cluster, and orders them, for the commands that take them in turn.

use super::Options;
use super::host::{Host, HostReport, refuse_too_old};
use super::system::System;
use crate::cluster_view::{own_node, restart_costs_majority};
use crate::connect::client::Client;
use crate::connect::server::{Server, host_and_port};
use crate::connect::ssh::Destination;
use crate::output::notice;
use crate::release::Binary;
use crate::{Failure, Globals};
use jaco_endpoints::GetCluster;
use jaco_endpoints::view::{ClusterView, NodeState, NodeView, Suffrage};
use jaco_model::{ErrorCode, Fault, level};

/// A member on which commands run as root.
pub(super) struct Member<'a> {
    pub(super) name: String,
    pub(super) host: Host<'a>,
    pub(super) report: HostReport,
}

/// The way in which a command logs in to members.
pub(super) struct Login<'a, 'b> {
    pub(super) globals: &'a Globals,
    pub(super) options: &'a Options,
    /// Empty for all members.
    pub(super) nodes: &'b [String],
    pub(super) choose: &'b ChooseBinary<'b>,
    /// The hint for a member whose login is not found.
    pub(super) hint: &'static str,
}

/// Returns the binary for a host's name and system, or `None` for the installed one.
pub(super) type ChooseBinary<'b> = dyn Fn(&str, &System) -> Result<Option<&'b Binary>, Fault> + 'b;

impl Member<'_> {
    pub(super) fn view(&self) -> Result<ClusterView, Failure> {
        self.host.cluster(&self.report)
    }
}

/// Returns the view of a member that has a leader, or else of any that responds.
pub(super) fn best_view(members: &[Member<'_>]) -> Option<ClusterView> {
    let mut found = None;
    for view in members.iter().filter_map(|member| member.view().ok()) {
        if view.leader.is_some() {
            return Some(view);
        }
        found = Some(view);
    }
    found
}

/// Logs in to the requested members. The selected SSH servers come first. Other members are
/// reached at their addresses, with the user and port of the first of those servers.
pub(super) fn connect<'a>(
    client: &Client,
    login: &Login<'a, '_>,
) -> Result<(Vec<Member<'a>>, ClusterView), Failure> {
    let globals = login.globals;
    let target = globals.target()?;
    let servers = target.servers.iter().filter_map(|server| match server {
        Server::Ssh(destination) => Some(destination),
        Server::Socket(_) | Server::Tls(_) => None,
    });
    let mut members = Vec::<Member<'_>>::new();
    let mut view = None;
    let mut problem = None;
    for server in servers.clone() {
        let has = |name: &String| members.iter().any(|member| member.name == *name);
        if view.is_some() && !login.nodes.is_empty() && login.nodes.iter().all(has) {
            break;
        }
        match login.open(server.clone()) {
            Ok((member, seen)) => {
                view = view.or(seen.map_err(|failure| problem = Some(failure)).ok());
                members.push(member);
            }
            Err(failure) if is_host_unreachable(&failure) => {
                if let Some(fault) = failure.fault() {
                    notice(globals, &format!("warning: {}", fault.message));
                }
                problem = Some(failure);
            }
            Err(failure) => return Err(failure),
        }
    }
    let view = match (view, problem) {
        (Some(view), _) => view,
        (None, Some(problem)) => return Err(problem),
        (None, None) => client.call(GetCluster {})?,
    };
    if !view.initialized {
        let fault = Fault::new(ErrorCode::ClusterUninitialized, "the server is not in a cluster");
        return Err(fault.with("hint", "`jaco self-upgrade` upgrades a single host").into());
    }
    refuse_old_nodes(&view)?;
    let cluster_id = target.cluster_id.as_ref().or(view.cluster_id.as_ref());
    let mut chosen = Vec::new();
    for node in wanted(&view, login.nodes)? {
        let member = match members.iter().position(|member| member.name == node.hostname) {
            Some(at) => members.swap_remove(at),
            None => login.open_by_address(node, servers.clone().next())?,
        };
        if member.report.cluster_id.as_ref() != cluster_id || member.name != node.hostname {
            let at = member.host.destination();
            let message = format!("{at} is not the member {} of this cluster", node.hostname);
            return Err(Fault::new(ErrorCode::Conflict, message).with("hint", login.hint).into());
        }
        chosen.push(member);
    }
    let view = best_view(&chosen).unwrap_or(view);
    Ok((chosen, view))
}

/// Refuses a cluster with a node that is too old for the new daemons, also if the request leaves that
/// node out. At the level of the last release, such a node has been cut off already.
fn refuse_old_nodes(view: &ClusterView) -> Result<(), Fault> {
    if view.features.as_ref().is_some_and(|features| features.level >= level::FLOOR) {
        return Ok(());
    }
    for node in view.nodes.iter().filter(|node| !node.version.is_empty()) {
        refuse_too_old(&format!("node {}", node.hostname), &node.version)?;
    }
    Ok(())
}

/// A failed download has the same code, but names no server.
fn is_host_unreachable(failure: &Failure) -> bool {
    let names_server = failure.fault().is_some_and(|fault| fault.server().is_some());
    names_server && failure.is(ErrorCode::Unreachable)
}

/// Returns the nodes of these names, or all nodes for no name.
pub(super) fn wanted<'v>(
    view: &'v ClusterView,
    names: &[String],
) -> Result<Vec<&'v NodeView>, Fault> {
    if let Some(name) = names.iter().find(|name| find(view, name).is_none()) {
        let fault = Fault::new(ErrorCode::NotFound, format!("there is no node named {name:?}"));
        return Err(fault.suggesting(name, view.nodes.iter().map(|node| node.hostname.as_str())));
    }
    let is_chosen = |node: &&NodeView| names.is_empty() || names.contains(&node.hostname);
    Ok(view.nodes.iter().filter(is_chosen).collect())
}

pub(super) fn find<'a>(view: &'a ClusterView, name: &str) -> Option<&'a NodeView> {
    view.nodes.iter().find(|node| node.hostname == name)
}

pub(super) fn costs_majority(view: &ClusterView, name: &str) -> bool {
    find(view, name).is_some_and(|node| restart_costs_majority(view, node))
}

/// Orders the nodes by what their restart costs: those that are down, learners, followers, leader.
pub(super) fn rank(view: &ClusterView, name: &str) -> u8 {
    match find(view, name) {
        _ if view.leader.as_deref() == Some(name) => 3,
        Some(node) if node.state == NodeState::Down => 0,
        Some(node) if node.suffrage == Suffrage::Voter => 2,
        _ => 1,
    }
}

impl<'a> Login<'a, '_> {
    /// Returns the host as a member, and its view of the cluster.
    fn open(
        &self,
        destination: Destination,
    ) -> Result<(Member<'a>, Result<ClusterView, Failure>), Failure> {
        let host = Host::open(self.globals, self.options, destination, self.choose)?;
        let report = host.report(&[])?;
        host.refuse_old_member(&report)?;
        let mut member = Member { name: report.node.clone(), host, report };
        let view = member.view();
        if let Some(own) = view.as_ref().ok().and_then(|view| own_node(view, &member.name)) {
            member.name.clone_from(&own.hostname);
        }
        Ok((member, view))
    }

    fn open_by_address(
        &self,
        node: &NodeView,
        like: Option<&Destination>,
    ) -> Result<Member<'a>, Failure> {
        let host = host_and_port(&node.address).map_or(node.hostname.clone(), |(host, _)| host);
        let (user, port) = like
            .map(|destination| (destination.user.clone(), destination.port))
            .unwrap_or_default();
        let opened = self.open(Destination { user, host, port });
        opened.map(|(member, _)| member).map_err(|failure| match failure.fault() {
            Some(fault) if fault.server().is_some() => {
                fault.clone().with("node", &node.hostname).with("hint", self.hint).into()
            }
            _ => failure,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::FeatureView;

    #[test]
    fn a_cluster_with_a_node_before_the_last_release_is_not_upgraded() {
        let refusal = |level, version: &str| {
            let node =
                NodeView { hostname: "a".into(), version: version.into(), ..NodeView::default() };
            let features = Some(FeatureView { level, ..FeatureView::default() });
            refuse_old_nodes(&ClusterView { nodes: vec![node], features, ..ClusterView::default() })
                .err()
        };
        assert_eq!(refusal(8, "v0.8.0"), Some(level::too_old("node a", "v0.8.0")));
        assert_eq!(refusal(8, "v0.9.0"), None);
        assert_eq!(refusal(level::FLOOR, "v0.8.0"), None);
    }

    #[test]
    fn the_leader_comes_last_and_a_node_that_is_down_first() {
        let nodes = [
            ("a", "voter", "ready"),
            ("b", "voter", "ready"),
            ("c", "nonvoter", "ready"),
            ("d", "voter", "down"),
        ];
        let nodes = nodes.map(|(name, suffrage, state)| NodeView {
            hostname: name.to_owned(),
            suffrage: suffrage.into(),
            state: state.into(),
            ..NodeView::default()
        });
        let leader = Some("a".to_owned());
        let view = ClusterView { leader, nodes: nodes.into(), ..ClusterView::default() };
        assert!(["d", "c", "b", "a"].map(|name| rank(&view, name)).is_sorted_by(|a, b| a < b));
    }
}
