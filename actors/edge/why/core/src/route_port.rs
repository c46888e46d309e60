//! The links of replicas whose checks pass, but that accept no connections on a route's port.

use crate::chain::{BrokenLink, Chain};
use crate::checks::Context;
use crate::replica::{broken_by, in_progress};
use jaco_model::entity::{Desired, Instance, RoutePorts};
use jaco_model::spec::RouteSpec;
use jaco_model::{DeploymentName, ServiceName};
use jaco_queries::{closed_route_fault, may_listen_later, unreachable_by_routes};
use jaco_state::{State, Verdict, assess_instance};
use std::collections::BTreeSet;

/// Returns the link for a closed port, unless the verdict has a cause of its own.
pub(crate) fn closed_link(
    cx: Context<'_>,
    instance: &Instance,
    verdict: &Verdict,
) -> Option<BrokenLink> {
    let is_running = instance.desired == Desired::Run && instance.status.state.has_process();
    if !is_running || !matches!(verdict, Verdict::Serving | Verdict::Progressing(None)) {
        return None;
    }
    let fault = unreachable_by_routes(cx.state, instance)?;
    if *verdict == Verdict::Serving {
        return Some(broken_by(&fault, fault.message.clone(), &instance.id.replica));
    }
    Some(in_progress(instance.status.state.as_str(), fault.message, &instance.deployment))
}

/// Names a starting replica of the service that has yet to open a port.
pub(crate) fn awaited(cx: Context<'_>, service: &(DeploymentName, ServiceName)) -> Option<String> {
    cx.state.instances_of_service(service).find_map(|instance| {
        let (_, verdict) = assess_instance(cx.state, instance);
        let link = closed_link(cx, instance, &verdict)?;
        link.is_in_progress.then(|| format!("{}: {}", instance.id, link.detail))
    })
}

/// Adds each port of the routes that no ready replica has opened.
pub(crate) fn links(state: &State, chain: &mut Chain, name: &DeploymentName, routes: &[RouteSpec]) {
    let mut upstreams = BTreeSet::new();
    for route in routes {
        let options = &route.options;
        if options.maintenance.is_some() || options.redirect.is_some() {
            continue;
        }
        upstreams.extend(route.upstreams().into_iter().flatten());
    }
    for (service, port) in upstreams {
        let key = (name.clone(), service.clone());
        let Some(found) = closed_everywhere(state, &key, port) else { continue };
        let fault = closed_route_fault(&BTreeSet::from([port]), found);
        let detail = format!("{name}/{service}: {}", fault.message);
        let link = if may_listen_later(found) && !found.is_overdue {
            in_progress("starting", detail, name)
        } else {
            BrokenLink::of(&fault, detail, "")
        };
        chain.add_urgent("port", "state", link);
    }
}

/// Returns the ports of one ready replica if `port` is closed in all. Otherwise the proxy finds an
/// open one.
pub(crate) fn closed_everywhere<'a>(
    state: &'a State,
    service: &(DeploymentName, ServiceName),
    port: u16,
) -> Option<&'a RoutePorts> {
    let mut first = None;
    for instance in state.instances_of_service(service) {
        let (_, verdict) = assess_instance(state, instance);
        if instance.desired != Desired::Run || verdict != Verdict::Serving {
            continue;
        }
        let found = instance.status.route_ports.as_deref()?;
        if !found.closed.contains(&port) {
            return None;
        }
        first = first.or(Some(found));
    }
    first
}
