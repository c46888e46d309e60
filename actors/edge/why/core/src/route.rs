//! `jaco why route`: explains how the ingress handles a request for a host and path.
//!
//! entry → dns → listener of each node → route → request hold → replicas → upstreams of each node →
//! certificate.

use crate::cert;
use crate::chain::{BrokenLink, Chain, Link, broken};
use crate::checks::Context;
use crate::failing_route;
use crate::fixes::fix_for;
use crate::health;
use crate::ingress::{dns_link, listener_links};
use crate::maintenance;
use crate::planned_stop;
use crate::problems::service_problems;
use crate::replica::stopped;
use crate::route_port;
use crate::subject::domains;
use jaco_model::entity::{Defect, Replica};
use jaco_model::prose::list;
use jaco_model::spec::{DeploymentSpec, ForwardAuth, RouteSpec};
use jaco_model::suggest::closest;
use jaco_model::view::ProblemKind;
use jaco_model::{DeploymentName, ErrorCode, NodeId, ServiceName};
use jaco_state::{
    DeploymentRoute, Verdict, assess, domain_owner, route_of_path, routed_specs, routes_of_host,
    stopped_fault,
};
use jaco_views::{SubjectKind, WhyView};

pub(crate) fn explain(cx: Context<'_>, host: &str, path: &str) -> WhyView {
    let shown = if path == "/" { host.to_owned() } else { format!("{host}{path}") };
    let mut chain = Chain::new(SubjectKind::Route, shown);
    dns_link(cx, &mut chain, host);
    let routes = routes_of_host(cx.state, host);
    let tls = routes.first().map(|(_, route)| &route.tls);
    listener_links(cx, &mut chain, tls);
    if routes.is_empty() && fallbacks(cx, &mut chain) {
        return chain.end("has no route; served by the service that publishes the port");
    }
    let found = route(cx, &mut chain, host, path, &routes);
    let Some((spec, route)) = found else { return chain.end("") };
    if spec.is_dashboard() {
        dashboard_links(cx, &mut chain);
        cert::links(cx, &mut chain, host, &routes);
        return chain.end("served by the dashboard of each node");
    }
    if let Some(auth) = &route.options.forward_auth {
        auth_links(cx, &mut chain, spec, auth);
    }
    let of_maintenance = maintenance::links(&mut chain, std::slice::from_ref(route));
    match &route.target {
        Some(target) => {
            if !route.is_in_maintenance() {
                planned_stop::hold_link(cx.state, &mut chain, spec, &target.service);
            }
            let service = (&spec.name, &target.service);
            let ready = replicas(cx, &mut chain, "replicas", service);
            upstream_links(cx, &mut chain, service, ready);
            failing_route::links(cx.state, &mut chain, &spec.name, |failing| {
                failing.service == target.service
                    && failing.port == target.port
                    && (failing.auth.is_none() || route.options.forward_auth.is_some())
            });
            route_port::links(cx.state, &mut chain, &spec.name, std::slice::from_ref(route));
        }
        None => {
            chain.add("answer", "state", Ok("the ingress responds directly".to_owned()));
        }
    }
    cert::links(cx, &mut chain, host, &routes);
    let to = route.target.as_ref().map_or("the ingress itself".to_owned(), |target| {
        format!("{}/{} port {}", spec.name, target.service, target.port)
    });
    if let Some(target) = &route.target {
        health::add_service_problems(cx, &mut chain, &spec.name, &target.service);
    }
    let caveat = route
        .target
        .as_ref()
        .and_then(|target| warn_of_outages(cx, &mut chain, &spec.name, &target.service));
    chain.end(format!("served by {to}{}{of_maintenance}", caveat.unwrap_or_default()))
}

/// Warns of the deployment's other services that are down, and returns the end of the summary.
/// The links are intact, because the route may not need those services.
fn warn_of_outages(
    cx: Context<'_>,
    chain: &mut Chain,
    deployment: &DeploymentName,
    target: &ServiceName,
) -> Option<String> {
    if !chain.is_intact() {
        return None;
    }
    let own = format!("{deployment}/{target}");
    let mut outages = service_problems(cx.state, deployment, cx.observed.now);
    outages.retain(|problem| problem.kind == ProblemKind::ServiceDown && problem.subject != own);
    if outages.is_empty() {
        return None;
    }
    for problem in &outages {
        health::add_warning(chain, "deployment", problem);
    }
    let services = list(outages.iter().map(|problem| problem.subject.as_str()));
    Some(format!(", which may fail without {services}"))
}

/// Adds the auth service of a route, and the readiness of its replicas.
pub(crate) fn auth_links(
    cx: Context<'_>,
    chain: &mut Chain,
    spec: &DeploymentSpec,
    auth: &ForwardAuth,
) {
    let owner = auth.deployment.as_ref().unwrap_or(&spec.name);
    let asks = format!("asks {owner}/{} port {}", auth.service, auth.port);
    if cx.state.hides_auth_service(auth) {
        let detail = format!("{asks}, which this token may not read");
        chain.add("auth", "state", Ok(detail));
        return;
    }
    let link = cx.state.check_auth_service(spec, auth).map(|()| asks);
    let link = link.map_err(|fault| BrokenLink::of(&fault, &fault.message, ""));
    if chain.add("auth", "state", link) {
        replicas(cx, chain, "auth", (owner, &auth.service));
    }
}

/// Adds each node whose ingress has the dashboard's route, but no server behind it.
fn dashboard_links(cx: Context<'_>, chain: &mut Chain) {
    for id in cx.state.nodes.keys() {
        let Some(ingress) = cx.facts(id).and_then(|facts| facts.door.as_ref()) else { continue };
        if ingress.upstreams.values().any(|count| *count == 0) {
            let host = cx.host(id);
            let detail = format!("{host} does not serve the dashboard");
            let fix = "it starts within seconds unless a setting or the node's jacod.yaml turns it \
                       off; `jaco cluster set dashboard.enabled=true` turns it on everywhere";
            chain.add("upstreams", &host, broken("no_upstream", detail, fix));
        }
    }
}

/// Adds the services that publish port 80 or 443. Returns true if there is any.
fn fallbacks(cx: Context<'_>, chain: &mut Chain) -> bool {
    let mut is_found = false;
    for spec in routed_specs(cx.state) {
        for (name, service) in &spec.services {
            let ports = service.ports.iter().filter(|port| port.is_fallback());
            let ports: Vec<u16> = ports.filter_map(|port| port.published).collect();
            if !ports.is_empty() {
                let detail = format!("{}/{name} publishes {}", spec.name, list(ports));
                is_found = chain.add("fallback", "state", Ok(detail));
                replicas(cx, chain, "replicas", (&spec.name, name));
            }
        }
    }
    is_found
}

/// Adds the route that matches, and returns it if it is served.
fn route<'a>(
    cx: Context<'_>,
    chain: &mut Chain,
    host: &str,
    path: &str,
    routes: &[DeploymentRoute<'a>],
) -> Option<DeploymentRoute<'a>> {
    let Some((owner, first)) = domain_owner(routes) else {
        chain.add("route", "state", Err(unknown(cx, host)));
        return None;
    };
    let via = if first.domain == host { String::new() } else { format!(" under {}", first.domain) };
    let Some((spec, route)) = route_of_path(routes, path) else {
        let paths = list(routes.iter().map(|(_, route)| route.path.as_str()));
        let detail = format!("no route of {host}{via} matches {path}; its routes cover {paths}");
        let fix = format!("add a route without a path, or with this one, to {}", owner.name);
        chain.add("route", "state", broken("no_route", detail, fix));
        return None;
    };
    let shares = |name: &DeploymentName| {
        let mut own = routes.iter().filter(|(spec, _)| spec.name == owner.name);
        own.any(|(_, route)| route.shared_with.contains(name))
    };
    let link = if spec.name == owner.name || shares(&spec.name) {
        Ok(describe_route(spec, route, &via, routes.len()))
    } else {
        let owner = &owner.name;
        let name = &spec.name;
        let detail = format!("{host} belongs to {owner}, so the route of {name} is not served");
        let fix = format!("list {name} under `shared_with` of a route of {owner}, and apply");
        broken(ErrorCode::HostClaimed, detail, fix)
    };
    chain.add("route", "state", link).then_some((spec, route))
}

fn describe_route(spec: &DeploymentSpec, route: &RouteSpec, via: &str, routes: usize) -> String {
    let path = match route.path.as_str() {
        "" if routes > 1 => "every other path",
        "" => "every path",
        path => path,
    };
    let guards = if route.options.has_guards() {
        format!(", behind {}", list(route.options.guards()))
    } else {
        String::new()
    };
    let way = match &route.target {
        Some(_) if spec.is_dashboard() => format!("{path} goes to the dashboard"),
        Some(target) => {
            format!("{path}{via} goes to {}/{} port {}", spec.name, target.service, target.port)
        }
        None => format!("{path}{via} of {} is handled without a service", spec.name),
    };
    way + &guards
}

fn unknown(cx: Context<'_>, host: &str) -> BrokenLink {
    let known: Vec<String> = domains(cx.state).collect();
    let near = closest(host, known.iter().map(String::as_str));
    let fix = match near {
        Some(near) => format!("did you mean {near}? `jaco get routes` lists all routes"),
        None => "add a route to jaco.yaml and apply; `jaco get routes` lists all routes".to_owned(),
    };
    BrokenLink::new("no_route", format!("no deployment has a route for {host}"), fix)
}

/// Adds the readiness of the service's replicas and returns the number that are ready.
fn replicas(
    cx: Context<'_>,
    chain: &mut Chain,
    name: &'static str,
    (deployment, service): (&DeploymentName, &ServiceName),
) -> usize {
    let slots = cx.state.replicas.values().map(AsRef::as_ref);
    let slots: Vec<&Replica> =
        slots.filter(|slot| slot.deployment == *deployment && slot.service == *service).collect();
    let serving = |slot: &&&Replica| assess(cx.state, slot).verdict == Verdict::Serving;
    let ready = slots.iter().filter(serving).count();
    let total = slots.len();
    let first = slots.iter().find(|slot| !serving(slot));
    let link: Link = match (first, ready) {
        _ if cx.state.is_stopped(deployment, service) => {
            Err(stopped(&stopped_fault(deployment, Some(service))))
        }
        (None, 0) => {
            let detail = format!("{deployment}/{service} has no replica");
            let fix = format!("`jaco scale {deployment}/{service}=1`");
            broken("no_upstream", detail, fix)
        }
        (None, _) => Ok(format!("{ready} of {total} ready")),
        (Some(slot), 0) => Err(no_ready_replica(cx, slot, total)),
        (Some(slot), _) => {
            let (description, _) = describe_not_ready(cx, slot);
            Ok(format!("{ready} of {total} ready; {description}"))
        }
    };
    chain.add(name, "state", link);
    chain.warn_if(ready < total);
    let instances = slots.iter().filter(serving).filter_map(|slot| assess(cx.state, slot).instance);
    forwarding_link(cx, chain, instances.map(|instance| &instance.node).collect());
    ready
}

/// Adds a broken link if all nodes with a ready replica drop packets. Otherwise traffic avoids them.
fn forwarding_link(cx: Context<'_>, chain: &mut Chain, nodes: Vec<&NodeId>) {
    let drops_packets = |id: &&NodeId| {
        cx.state.nodes.get(*id).is_some_and(|node| node.has_defect(Defect::PacketsDropped))
    };
    if let Some(first) = nodes.first()
        && nodes.iter().all(drops_packets)
    {
        cx.defect_link(chain, "forwarding", first, Defect::PacketsDropped);
    }
}

fn no_ready_replica(cx: Context<'_>, slot: &Replica, total: usize) -> BrokenLink {
    let (description, code) = describe_not_ready(cx, slot);
    let detail = format!("none of {total} is ready: {description}");
    let fix = match code {
        Some(code) => fix_for(code, &slot.id),
        None => format!("run `jaco why {}` for details", slot.id),
    };
    BrokenLink::new("no_upstream", detail, fix)
}

/// Describes a replica that is not ready, and returns its error code.
fn describe_not_ready(cx: Context<'_>, slot: &Replica) -> (String, Option<ErrorCode>) {
    let assessed = assess(cx.state, slot);
    let instance = assessed.instance;
    let fault = assessed.verdict.reason();
    let state = assessed.state.as_str();
    let at = instance.map(|one| format!(" on {}", cx.host(&one.node))).unwrap_or_default();
    let because = fault.map(|fault| format!(" ({}: {})", fault.code, fault.message));
    let description = format!("{} is {state}{at}{}", slot.id, because.unwrap_or_default());
    (description, fault.map(|fault| fault.code))
}

/// Adds each node whose ingress has fewer upstreams than there are ready replicas.
fn upstream_links(
    cx: Context<'_>,
    chain: &mut Chain,
    (deployment, service): (&DeploymentName, &ServiceName),
    ready: usize,
) {
    let key = format!("{deployment}/{service}");
    for id in cx.state.nodes.keys() {
        let Some(ingress) = cx.facts(id).and_then(|facts| facts.door.as_ref()) else { continue };
        if ready == 0 || (ingress.http.is_empty() && ingress.https.is_empty()) {
            continue;
        }
        let host = cx.host(id);
        match ingress.upstreams.get(&key).copied().unwrap_or_default() {
            0 => {
                let detail = format!(
                    "{host} uses none of the {ready} ready replicas: it considers their nodes \
                     down, or its state is stale"
                );
                let fix = format!("`jaco why node {host}`");
                chain.add("upstreams", &host, broken("no_upstream", detail, fix));
            }
            some if some < ready => {
                let detail = format!("{host} uses {some} of the {ready} ready replicas");
                chain.add("upstreams", &host, Ok(detail));
            }
            _ => {}
        }
    }
}
