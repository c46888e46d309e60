//! Keeps an apply that removes Traefik's service from dropping the guards of its entry points.

use super::candidate::guards;
use super::traefik_config::flags_of;
use jaco_model::spec::{DeploymentSpec, RouteSpec};
use jaco_model::{ErrorCode, Fault};

/// Rejects `spec` if it removes a service whose flags add middlewares to routers, and a route
/// loses a guard with it. No label of that route has changed, so nobody would notice.
pub fn check_removed_proxy(deployed: &DeploymentSpec, spec: &DeploymentSpec) -> Result<(), Fault> {
    let adds_middlewares =
        |flag: &String| flag.starts_with("entrypoints.") && flag.contains(".http.middlewares");
    let mut removed =
        deployed.services.values().filter(|service| !spec.services.contains_key(&service.name));
    let Some(proxy) =
        removed.find(|service| flags_of(&service.container).keys().any(adds_middlewares))
    else {
        return Ok(());
    };
    for route in spec.routes.iter().filter(|route| route.target.is_some()) {
        let has_same_address =
            |old: &&RouteSpec| (&old.domain, &old.path) == (&route.domain, &route.path);
        let mut before =
            deployed.routes.iter().filter(has_same_address).flat_map(|old| guards(&old.options));
        if let Some(lost) = before.find(|old| guards(&route.options).all(|new| new != *old)) {
            let domain = &route.domain;
            let path = &route.path;
            let proxy = &proxy.name;
            let message = format!(
                "the route {domain}{path} would lose its {lost} with the service {proxy}, whose \
                 flags add middlewares to entry points; name these in the labels of each router, \
                 or apply without those flags first"
            );
            return Err(Fault::new(ErrorCode::ValidationFailed, message));
        }
    }
    Ok(())
}
