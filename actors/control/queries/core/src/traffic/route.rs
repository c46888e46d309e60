//! The route that a path takes.

use jaco_model::spec::RouteSpec;
use jaco_state::DeploymentRoute;

/// Returns the matching route with the longest path prefix.
pub fn route_of_path<'a>(
    routes: &[DeploymentRoute<'a>],
    path: &str,
) -> Option<DeploymentRoute<'a>> {
    let holds =
        |route: &RouteSpec| route.path.is_empty() || route.options.covers(&route.path, path);
    let fitting = routes.iter().filter(|(_, route)| holds(route));
    fitting.max_by_key(|(_, route)| route.path.len()).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_fixtures as fixtures;
    use jaco_model::spec::{DeploymentSpec, TlsMode};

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
