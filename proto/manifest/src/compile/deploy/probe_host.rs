//! The default `Host` header of HTTP probes.
//!
//! Django, Rails and others answer 400 or 403 for a host that they are not configured for. A probe
//! therefore sends the host that the service gets from its visitors. It is part of the spec, so that
//! a rollout tries each new host before a replica depends on it.

use crate::compile::ClusterContext;
use jaco_model::level;
use jaco_model::name::ANY_HOST;
use jaco_model::spec::{DeploymentSpec, HostHeader, Probe, ProbeCheck, RouteSpec, ServiceSpec};

/// Gives a host to each HTTP probe that has none: that of a route, or else the service's name.
pub(crate) fn fill_in(cluster: &ClusterContext<'_>, spec: &mut DeploymentSpec) {
    let routes: &[RouteSpec] = if cluster.level >= level::PROBE_HOSTS { &spec.routes } else { &[] };
    for (name, service) in &mut *spec.services {
        let Some(probes) = &mut service.probe else { continue };
        let deployed = cluster.current.and_then(|current| current.services.get(name));
        let own_routes =
            Vec::from_iter(routes.iter().filter(|route| route.service() == Some(name)));
        for probe in probes.readiness.iter_mut().chain(&mut probes.liveness) {
            if let ProbeCheck::Http(http) = &mut probe.check
                && http.host.is_empty()
            {
                let host = choose_host(&own_routes, http.port, deployed);
                http.host = host.unwrap_or_else(|| name.to_string());
            }
        }
    }
}

fn choose_host(routes: &[&RouteSpec], port: u16, deployed: Option<&ServiceSpec>) -> Option<String> {
    let candidates = routes.iter().filter_map(|route| Some((route, host_of(route)?)));
    let best = candidates.min_by_key(|(route, host)| {
        let has_other_port = route.target.as_ref().is_some_and(|target| target.port != port);
        // A further domain must not replace the containers.
        let is_new = !deployed.is_some_and(|service| probes_with(service, host));
        (has_other_port, is_new, route.domain.starts_with('*'))
    });
    best.map(|(_, host)| host)
}

/// Returns a `Host` that the service gets through the route, unless it can be any name or address.
fn host_of(route: &RouteSpec) -> Option<String> {
    if route.options.redirect.is_some() {
        return None;
    }
    match &route.options.host_header {
        HostHeader::Literal(host) => Some(host.clone()),
        HostHeader::Upstream => None,
        HostHeader::Client if route.domain == ANY_HOST => None,
        HostHeader::Client => Some(route.domain.replacen('*', "www", 1)),
    }
}

fn probes_with(service: &ServiceSpec, host: &str) -> bool {
    let sends_host =
        |probe: &Probe| matches!(&probe.check, ProbeCheck::Http(http) if http.host == host);
    let mut all = service.probe.iter().flat_map(|own| own.readiness.iter().chain(&own.liveness));
    all.any(sends_host)
}
