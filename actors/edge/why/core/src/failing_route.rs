//! Selects the proxies' reports of failing routes that still apply, and words them.

use crate::chain::{BrokenLink, Chain};
use crate::endpoint::is_down;
use crate::route_port::closed_everywhere;
use jaco_model::entity::{FailingRoute, Instance, Node, RouteCause};
use jaco_model::prose::list;
use jaco_model::view::ProblemKind;
use jaco_model::{DeploymentName, ServiceName};
use jaco_state::{State, Verdict, assess};
use std::collections::BTreeMap;

/// Further nodes are only counted, so that the sentence keeps its cause.
const NAMED_NODES_MAX: usize = 5;

/// Returns the failing routes of a deployment, each with the nodes whose proxies report it.
pub(crate) fn reports<'a>(
    state: &'a State,
    name: &DeploymentName,
) -> BTreeMap<&'a FailingRoute, Vec<&'a Node>> {
    let mut reports: BTreeMap<&FailingRoute, Vec<&Node>> = BTreeMap::new();
    for node in state.nodes.values().filter(|node| !is_down(node)) {
        for route in node.failing_routes.iter().filter(|route| route.deployment == *name) {
            reports.entry(route).or_default().push(node);
        }
    }
    reports.retain(|route, _| is_wanted(state, route) && !has_replica_again(state, route));
    reports
}

fn is_wanted(state: &State, route: &FailingRoute) -> bool {
    let name = &route.deployment;
    let Some(deployment) = state.deployments.get(name) else { return false };
    let service = state.current(name).and_then(|record| record.spec.services.get(&route.service));
    service.is_some_and(|service| state.wanted_replicas(deployment, service) != Some(0))
        && !state.is_stopped(name, &route.service)
}

/// The state has a new replica some seconds before the proxies withdraw their reports.
fn has_replica_again(state: &State, route: &FailingRoute) -> bool {
    let service = culprit(route);
    let mut replicas = state.replicas_of(&service);
    route.cause == RouteCause::NoReplica
        && replicas.any(|replica| assess(state, replica).verdict == Verdict::Serving)
}

/// Returns the service that does not respond.
pub(crate) fn culprit(route: &FailingRoute) -> (DeploymentName, ServiceName) {
    route.auth.clone().unwrap_or_else(|| (route.deployment.clone(), route.service.clone()))
}

/// Adds the selected routes of a deployment. Other links explain why a service has no replica.
pub(crate) fn links(
    state: &State,
    chain: &mut Chain,
    name: &DeploymentName,
    is_selected: impl Fn(&FailingRoute) -> bool,
) {
    for (route, nodes) in reports(state, name) {
        if route.cause != RouteCause::NoReplica && is_selected(route) {
            chain.add_urgent("proxy", "state", link(state, route, &nodes));
        }
    }
}

/// Adds the routes that fail at a replica's service, which may be the auth service of any deployment.
pub(crate) fn replica_links(state: &State, chain: &mut Chain, instance: &Instance) {
    if !instance.status.state.is_ready() {
        return;
    }
    let service = (instance.deployment.clone(), instance.service.clone());
    for name in state.deployments.keys() {
        links(state, chain, name, |route| culprit(route) == service);
    }
}

pub(crate) fn link(state: &State, route: &FailingRoute, nodes: &[&Node]) -> BrokenLink {
    let (deployment, service) = culprit(route);
    let upstream = if route.auth.is_some() {
        format!("its auth service {deployment}/{service}")
    } else {
        format!("{deployment}/{service} port {}", route.port)
    };
    let (status, finding) = match route.cause {
        RouteCause::Refused => (502, "refuses connections"),
        RouteCause::Closed => (502, "closes connections without a response"),
        RouteCause::Protocol => (502, "speaks another protocol, or its TLS handshake fails"),
        RouteCause::Timeout => (504, "does not respond in time"),
        RouteCause::Unreachable => (502, "cannot be reached"),
        RouteCause::Overload => (503, "gets more requests at once than the proxy may pass on"),
        RouteCause::NoReplica => (503, "has no ready replica"),
    };
    // Without visitors, only one node notices a fault that all have.
    let seen_from = names(nodes);
    let listens = listeners(state, route).map(|all| format!("; the program listens on {all}"));
    let listens = listens.unwrap_or_default();
    let name = &route.name;
    let detail =
        format!("{name} gets {status}: {upstream} {finding}, seen from {seen_from}{listens}");
    BrokenLink::new(ProblemKind::RouteFailing.as_str(), detail, fix(route, nodes))
}

/// Lists the addresses on which the program listens instead of the route's port.
fn listeners(state: &State, route: &FailingRoute) -> Option<String> {
    if route.cause != RouteCause::Refused || route.auth.is_some() {
        return None;
    }
    let addresses = closed_everywhere(state, &culprit(route), route.port)?.listeners.as_ref()?;
    Some(if addresses.is_empty() { "no TCP port".to_owned() } else { list(addresses) })
}

fn names(nodes: &[&Node]) -> String {
    let mut names = Vec::from_iter(nodes.iter().map(|node| node.name.to_string()));
    names.sort();
    if names.len() > NAMED_NODES_MAX {
        names.truncate(NAMED_NODES_MAX);
        names.push(format!("{} more", nodes.len() - NAMED_NODES_MAX));
    }
    list(names)
}

fn fix(route: &FailingRoute, nodes: &[&Node]) -> String {
    let (deployment, service) = culprit(route);
    let logs = format!("see `jaco logs {deployment}/{service}`");
    let host = nodes.first().map_or("", |node| node.name.as_str());
    match route.cause {
        RouteCause::Refused => {
            format!("the program must listen on 0.0.0.0 at the route's port; {logs}")
        }
        RouteCause::Closed | RouteCause::Protocol => {
            format!("check the port and the protocol of the route, and {logs}")
        }
        RouteCause::Timeout => {
            format!("{logs}; `jaco restart {deployment}/{service}` replaces a program that hangs")
        }
        RouteCause::Unreachable => {
            format!("check the network between the nodes with `jaco why node {host}`, and {logs}")
        }
        RouteCause::Overload => {
            "add replicas, or raise the route's `max_concurrent` or the node's limit of open files"
                .to_owned()
        }
        RouteCause::NoReplica => format!("`jaco why {deployment}` shows what it waits for"),
    }
}
