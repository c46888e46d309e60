//! Warns about hosts that hide the routes of another deployment's wildcard. The compiler compares
//! the routes within one deployment.

use jaco_endpoints::view::Warning;
use jaco_model::name::is_under_wildcard;
use jaco_model::spec::{DeploymentSpec, RouteSpec, hidden_wildcard};
use jaco_model::{ErrorCode, Fault};

/// Returns one warning for each such host of `spec`.
pub(crate) fn warnings<'s>(
    spec: &'s DeploymentSpec,
    served: &mut dyn Iterator<Item = &'s DeploymentSpec>,
) -> Vec<Warning> {
    let mut foreign: Vec<&RouteSpec> = Vec::new();
    for other in served.filter(|other| other.name != spec.name) {
        foreign.extend(&other.routes);
    }
    let mut warnings = Vec::new();
    // The paths of a deployment that shares nothing with this one stay private.
    if !foreign.iter().any(|route| route.shared_with.contains(&spec.name)) {
        return warnings;
    }
    for routes in spec.routes.chunk_by(|route, next| route.domain == next.domain) {
        let host = &routes[0].domain;
        let mut own: Vec<_> = routes.iter().collect();
        let mut wildcard = Vec::new();
        for &route in &foreign {
            if route.domain == *host {
                own.push(route);
            } else if is_under_wildcard(host, &route.domain) {
                wildcard.push(route);
            }
        }
        if wildcard.iter().any(|route| route.shared_with.contains(&spec.name)) {
            let message = hidden_wildcard(&own, &wildcard);
            warnings.extend(message.map(|text| Fault::new(ErrorCode::Unsupported, text)));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_fixtures as fixtures;
    use jaco_model::spec::TlsMode;

    #[test]
    fn a_guest_is_warned_if_its_host_hides_the_wildcard() {
        let routing = |name, domain, path| DeploymentSpec {
            routes: [fixtures::route(domain, path, TlsMode::Off)].into(),
            ..fixtures::deployment(name, &[])
        };
        let guest = |path| routing("guest", "a.example.com", path);
        let mut owner = routing("owner", "*.example.com", "");
        assert!(warnings(&guest("/api"), &mut [&owner].into_iter()).is_empty());
        owner.routes[0].shared_with.insert(guest("").name);
        let found = warnings(&guest("/api"), &mut [&owner].into_iter());
        assert!(found[0].message.contains("the route *.example.com does not serve it"));
        assert!(warnings(&guest(""), &mut [&owner].into_iter()).is_empty());
    }
}
