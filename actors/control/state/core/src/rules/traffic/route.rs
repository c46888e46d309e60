//! Route lookup by host, and domain ownership.

use crate::State;
use jaco_model::name::{ANY_HOST, is_under_wildcard};
use jaco_model::spec::{DeploymentSpec, RouteSpec};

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
