//! Handlers for `/v1/routes`: the HTTP routes of the ingress.

use crate::observe::overview::dashboard_setting;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, not_found};
use crate::server::states::States;
use jaco_endpoints::view::{PathMatch, RouteEntry, RouteRow, RouteView, UpstreamRow};
use jaco_endpoints::{GetRoute, ListRoutes};
use jaco_model::DeploymentName;
use jaco_model::entity::{Desired, Instance, NodeStatus};
use jaco_model::spec::{DeploymentSpec, RouteSpec, TlsMode};
use jaco_reports::lacks_auth_service;
use jaco_state::{DeploymentRoute, State, domain_owner};
use std::sync::Arc;

impl Handle for ListRoutes {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<RouteRow>> {
        let state = api.state()?;
        let mut rows = rows(&state, None);
        if let Some(domain) = self.query.domain {
            rows.retain(|row| row.domain == domain);
        }
        Ok(rows)
    }
}

impl Handle for GetRoute {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<RouteView> {
        let state = api.state()?;
        let domain = self.domain;
        let mut all = routed(&state, None);
        all.retain(|(_, route)| route.domain == domain);
        if all.is_empty() {
            let message = format!("no route has the domain \"{domain}\"");
            let known = routed(&state, None);
            let domains = known.iter().map(|(_, route)| route.domain.as_str());
            return Err(not_found("route", &domain, message).suggesting(&domain, domains).into());
        }
        let owner = owner(&api.states, &domain).unwrap_or_default();
        // The longest path is tried first.
        all.sort_by(|(_, a), (_, b)| (b.path.len(), &a.path).cmp(&(a.path.len(), &b.path)));
        let routes = all.iter().map(|(spec, route)| entry(&state, spec, route, &owner)).collect();
        Ok(RouteView { domain, routes })
    }
}

/// Returns the owner of a domain, if the caller may read that deployment.
fn owner(states: &States, domain: &str) -> Option<String> {
    let state = states.unfiltered();
    let mut routes = routed(&state, None);
    routes.retain(|(_, route)| route.domain == domain);
    let (spec, _) = domain_owner(&routes)?;
    states.shows(&spec.name).then(|| spec.name.to_string())
}

/// All routes, or those of a deployment, by domain and path.
pub(crate) fn rows(state: &State, of: Option<&DeploymentName>) -> Vec<RouteRow> {
    routed(state, of).into_iter().map(|(spec, route)| row(state, spec, route)).collect()
}

fn routed<'a>(state: &'a State, of: Option<&DeploymentName>) -> Vec<DeploymentRoute<'a>> {
    let names = state.deployments.keys().filter(|name| of.is_none_or(|of| of == *name));
    let specs = names.filter_map(|name| state.current(name)).map(|record| &*record.spec);
    let dashboard = if of.is_none() { state.dashboard() } else { None };
    let specs = specs.chain(dashboard);
    let mut all: Vec<_> =
        specs.flat_map(|spec| spec.routes.iter().map(move |route| (spec, route))).collect();
    all.sort_by(|(_, a), (_, b)| (&a.domain, &a.path).cmp(&(&b.domain, &b.path)));
    all
}

/// Counts the nodes that serve the dashboard. Each one serves it itself.
fn dashboard_servers(state: &State) -> usize {
    if dashboard_setting(state) == Some(false) {
        return 0;
    }
    state.nodes.values().filter(|node| node.status != NodeStatus::Down).count()
}

fn row(state: &State, spec: &DeploymentSpec, route: &RouteSpec) -> RouteRow {
    let upstreams = upstreams(state, spec, route);
    let is_ready =
        |instance: &&&Instance| jaco_state::assess_instance(state, instance).0.is_ready();
    let auth = route.options.forward_auth.as_deref();
    let (ready, total) = if spec.is_dashboard() {
        (dashboard_servers(state), state.nodes.len())
    } else if auth.is_some_and(|auth| lacks_auth_service(state, spec, auth)) {
        (0, upstreams.len())
    } else {
        (upstreams.iter().filter(is_ready).count(), upstreams.len())
    };
    let port = route.target.as_ref().map(|target| target.port);
    RouteRow {
        domain: route.domain.clone(),
        path: route.path.clone(),
        path_match: PathMatch::from(&route.options),
        deployment: spec.name.to_string(),
        service: route.target.as_ref().map(|target| target.service.to_string()).unwrap_or_default(),
        port: if spec.is_dashboard() { None } else { port },
        tls: tls(&route.tls).to_owned(),
        strip_path: route.options.strip_path,
        guards: route.options.guards().map(str::to_owned).collect(),
        in_maintenance: route.is_in_maintenance(),
        ready_replicas: ready,
        total_replicas: total,
    }
}

fn entry(state: &State, spec: &DeploymentSpec, route: &RouteSpec, owner: &str) -> RouteEntry {
    let upstreams = upstreams(state, spec, route).into_iter().map(|instance| {
        let ip = instance.status.addresses.values().next().cloned().unwrap_or_default();
        UpstreamRow {
            replica: instance.id.replica.to_string(),
            ip: ip.clone(),
            address: ip,
            state: jaco_state::assess_instance(state, instance).0.into(),
        }
    });
    RouteEntry {
        row: row(state, spec, route),
        catch_all: route.path.is_empty(),
        owner: owner.to_owned(),
        upstreams: upstreams.collect(),
    }
}

/// Instances of the route's service that are meant to run.
fn upstreams<'a>(state: &'a State, spec: &DeploymentSpec, route: &RouteSpec) -> Vec<&'a Instance> {
    let Some(target) = &route.target else { return Vec::new() };
    let instances = state.instances_of_service(&(spec.name.clone(), target.service.clone()));
    instances.map(AsRef::as_ref).filter(|one| one.desired == Desired::Run).collect()
}

fn tls(mode: &TlsMode) -> &str {
    match mode {
        TlsMode::Auto => "auto",
        TlsMode::Off => "off",
        TlsMode::Own(secret) => secret,
    }
}
