//! Finds the SSH login of each member, and puts the new binary there.

use super::{Request, find};
use crate::cluster_view::own_node;
use crate::connect::client::Client;
use crate::connect::server::{Server, host_and_port};
use crate::connect::ssh::{Destination, printable};
use crate::output::notice;
use crate::provision::Options;
use crate::provision::host::{Host, HostReport, refuse_too_old};
use crate::provision::system::{INSTALLED, System};
use crate::release::{Binary, packaged_fault};
use crate::{Failure, Globals};
use jaco_endpoints::GetCluster;
use jaco_endpoints::view::{ClusterView, NodeView};
use jaco_model::{ErrorCode, Fault, level};

/// A member on which the new binary is known to run.
pub(super) struct Member<'a> {
    pub(super) name: String,
    pub(super) host: Host<'a>,
    report: HostReport,
}

impl Member<'_> {
    /// Returns the version that ran when the command began.
    pub(super) fn old_version(&self) -> String {
        self.host.present_version(&self.report).unwrap_or_default()
    }

    /// Returns true if the node had the new binary when the command began.
    pub(super) fn is_current(&self) -> bool {
        let program = &self.host.program;
        program.is_installed() && self.report.daemon_version.as_ref() == Some(&program.version)
    }

    pub(super) fn view(&self) -> Result<ClusterView, Failure> {
        self.host.cluster(&self.report)
    }

    /// Returns true if the daemon was restarted. On a current node, this only completes an
    /// installation that was interrupted.
    pub(super) fn install(&self, globals: &Globals) -> Result<bool, Failure> {
        let action = if self.is_current() { "checking the installation of" } else { "installing" };
        notice(
            globals,
            &format!("{}: {action} {}", printable(&self.name), self.host.program.version),
        );
        self.host.run_install(&[]).map_err(|mut failure| {
            if let Failure::Fault(body) = &mut failure
                && body.error.code == ErrorCode::Unreachable
            {
                let hint = "the host finishes or undoes the installation by itself; run this again";
                body.error.details.insert("hint".to_owned(), hint.to_owned());
            }
            failure
        })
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
    globals: &'a Globals,
    client: &Client,
    options: &'a Options,
    request: &Request,
) -> Result<(Vec<Member<'a>>, ClusterView), Failure> {
    let target = globals.target()?;
    let servers = target.servers.iter().filter_map(|server| match server {
        Server::Ssh(destination) => Some(destination),
        Server::Socket(_) | Server::Tls(_) => None,
    });
    let login = Login { globals, options, request };
    let mut members = Vec::<Member<'_>>::new();
    let mut view = None;
    let mut problem = None;
    for server in servers.clone() {
        let has = |name: &String| members.iter().any(|member| member.name == *name);
        if view.is_some() && !request.nodes.is_empty() && request.nodes.iter().all(has) {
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
    for node in wanted(&view, &request.nodes)? {
        let member = match members.iter().position(|member| member.name == node.hostname) {
            Some(at) => members.swap_remove(at),
            None => login.open_by_address(node, servers.clone().next())?,
        };
        if member.report.cluster_id.as_ref() != cluster_id || member.name != node.hostname {
            let at = member.host.destination();
            let message = format!("{at} is not the member {} of this cluster", node.hostname);
            return Err(Fault::new(ErrorCode::Conflict, message).with("hint", NAME_LOGINS).into());
        }
        login.refuse_downgrade(&member)?;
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

const NAME_LOGINS: &str =
    "name each member's login with --server ssh://a,ssh://b, or leave members out with --nodes";

fn wanted<'v>(view: &'v ClusterView, names: &[String]) -> Result<Vec<&'v NodeView>, Fault> {
    if let Some(name) = names.iter().find(|name| find(view, name).is_none()) {
        let fault = Fault::new(ErrorCode::NotFound, format!("there is no node named {name:?}"));
        return Err(fault.suggesting(name, view.nodes.iter().map(|node| node.hostname.as_str())));
    }
    let is_chosen = |node: &&NodeView| names.is_empty() || names.contains(&node.hostname);
    Ok(view.nodes.iter().filter(is_chosen).collect())
}

struct Login<'a, 'b> {
    globals: &'a Globals,
    options: &'a Options,
    request: &'b Request,
}

impl<'a, 'b> Login<'a, 'b> {
    /// Returns the host as a member, and its view of the cluster.
    fn open(
        &self,
        destination: Destination,
    ) -> Result<(Member<'a>, Result<ClusterView, Failure>), Failure> {
        let choose = |name: &str, system: &System| self.choose(name, system).map(Some);
        let host = Host::open(self.globals, self.options, destination, choose)?;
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
                fault.clone().with("node", &node.hostname).with("hint", NAME_LOGINS).into()
            }
            _ => failure,
        })
    }

    /// Returns the binary for a host that `install` can upgrade.
    fn choose(&self, host: &str, system: &System) -> Result<&'b Binary, Fault> {
        if let Some(manager) = system.package_manager() {
            return Err(packaged_fault(host, &manager));
        }
        if !system.has_service() {
            let message = format!("{host} does not run {INSTALLED} under systemd");
            let fault = Fault::new(ErrorCode::Unsupported, message);
            return Err(fault.with("hint", "use `jaco self-upgrade` there"));
        }
        self.request.supply.refuse_empty_upgrade()?;
        let machine = system.processor();
        let binary = self.request.supply.binary(self.globals, host, &machine)?;
        binary.check_processor(host, &machine).map(|()| binary)
    }

    fn refuse_downgrade(&self, member: &Member<'_>) -> Result<(), Fault> {
        if self.request.allow_downgrade {
            return Ok(());
        }
        let binary = self.choose(&member.name, &member.host.system)?;
        let printed = &member.host.program.version;
        binary.refuse_downgrade(Some(printed), &member.name, &member.old_version())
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
}
