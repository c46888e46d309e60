//! Route lookup by host and path, and domain ownership.

use crate::State;
use jaco_model::name::{ANY_HOST, is_under_wildcard, wildcard_above};
use jaco_model::spec::{DeploymentSpec, RouteSpec};
use std::collections::BTreeSet;

/// A route with its deployment.
pub type DeploymentRoute<'a> = (&'a DeploymentSpec, &'a RouteSpec);

/// Returns the current specs of the deployments that receive traffic, after [`State::dashboard`]. A
/// deployment loses its routes as soon as its deletion starts.
pub fn routed_specs(state: &State) -> impl Iterator<Item = &DeploymentSpec> {
    let live = state.deployments.values().filter(|deployment| deployment.deleting.is_none());
    let live = live.filter_map(|deployment| Some(state.current(&deployment.name)?.spec.as_ref()));
    state.dashboard().into_iter().chain(live)
}

/// Returns the owner's route among all routes of one domain. The owner is the deployment that
/// shares the domain; an unshared domain has only one deployment.
pub fn domain_owner<'a>(routes: &[DeploymentRoute<'a>]) -> Option<DeploymentRoute<'a>> {
    let shares = |(_, route): &&DeploymentRoute<'a>| !route.shared_with.is_empty();
    routes.iter().find(shares).or_else(|| routes.first()).copied()
}

/// Returns the routes for a host: exact matches, else its wildcard, else the catch-all routes.
pub fn routes_of_host<'a>(state: &'a State, host: &str) -> Vec<DeploymentRoute<'a>> {
    let all = routed_specs(state).flat_map(|spec| spec.routes.iter().map(move |r| (spec, r)));
    select_by_host(&all.collect::<Vec<_>>(), host)
}

pub fn select_by_host<'a>(routes: &[DeploymentRoute<'a>], host: &str) -> Vec<DeploymentRoute<'a>> {
    let all = || routes.iter().copied();
    let own: Vec<_> = all().filter(|(_, route)| route.domain == host).collect();
    if !own.is_empty() {
        return own;
    }
    let wild: Vec<_> = all().filter(|(_, route)| is_under_wildcard(host, &route.domain)).collect();
    if !wild.is_empty() {
        return wild;
    }
    all().filter(|(_, route)| route.domain == ANY_HOST).collect()
}

/// Returns the matching route with the longest path prefix.
pub fn route_of_path<'a>(
    routes: &[DeploymentRoute<'a>],
    path: &str,
) -> Option<DeploymentRoute<'a>> {
    let fitting = routes.iter().filter(|(_, route)| route.matches(path));
    fitting.max_by_key(|(_, route)| route.path.len()).copied()
}

/// Returns the route of one deployment that takes a request.
pub fn route_for<'a>(spec: &'a DeploymentSpec, host: &str, path: &str) -> Option<&'a RouteSpec> {
    route_of_path(&own_routes_of_host(spec, host), path).map(|(_, route)| route)
}

/// Like [`routes_of_host`], within one deployment.
pub(crate) fn own_routes_of_host<'a>(
    spec: &'a DeploymentSpec,
    host: &str,
) -> Vec<DeploymentRoute<'a>> {
    let wildcard = wildcard_above(host);
    let domains = BTreeSet::from_iter([host, ANY_HOST].into_iter().chain(wildcard.as_deref()));
    let candidates = domains.into_iter().flat_map(|domain| spec.routes.of_domain(domain));
    select_by_host(&Vec::from_iter(candidates.map(|route| (spec, route))), host)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_fixtures as fixtures;
    use jaco_model::spec::TlsMode;

    fn spec(paths: &[&str]) -> DeploymentSpec {
        let routes = paths.iter().map(|path| fixtures::route("shop.test", path, TlsMode::Auto));
        DeploymentSpec { routes: routes.collect(), ..fixtures::deployment("shop", &[]) }
    }

    #[test]
    fn the_longest_prefix_at_a_segment_boundary_wins() {
        let spec = spec(&["", "/api", "/api/v2"]);
        let routes: Vec<DeploymentRoute<'_>> =
            spec.routes.iter().map(|route| (&spec, route)).collect();
        let path = |asked| route_of_path(&routes, asked).map(|(_, route)| route.path.as_str());
        assert_eq!(path("/"), Some(""));
        assert_eq!(path("/apix"), Some(""));
        assert_eq!(path("/api"), Some("/api"));
        assert_eq!(path("/api/v2/x"), Some("/api/v2"));
        assert_eq!(route_of_path(&routes[1..], "/x"), None);
    }
}
