//! The endpoints that a browser may call, whatever the rights behind it.
//!
//! A path is compared as it was sent. Escapes, dot segments and empty segments match nothing, so
//! the API's router cannot take an accepted path for another endpoint.

use jaco_endpoints::{self as api, Endpoint, Route};
use jaco_model::{ErrorCode, Fault};

/// The calls of the page. None changes anything, or returns a document or the value of a config.
const READS: &[Route] = &[
    api::GetOverview::ROUTE,
    api::GetHistory::ROUTE,
    api::GetChanges::ROUTE,
    api::ListReplicas::ROUTE,
    api::GetReplica::ROUTE,
    api::GetStats::ROUTE,
    api::GetUsage::ROUTE,
    api::ListAddresses::ROUTE,
    api::ListDataGroups::ROUTE,
    api::GetRecoveryPoints::ROUTE,
    api::Why::ROUTE,
    api::ListEvents::ROUTE,
    api::StreamLogs::ROUTE,
    api::ListRuns::ROUTE,
    api::ListSchedules::ROUTE,
    api::ListNodes::ROUTE,
    api::GetDisk::ROUTE,
    api::ListRoutes::ROUTE,
    api::ListCertificates::ROUTE,
];

/// Returns the route and the parameter of an allowed call. `path` has no query.
pub fn read<'a>(method: &str, path: &'a str) -> Option<(Route, &'a str)> {
    let mut routes = READS.iter().filter(|route| route.method.as_str() == method);
    routes.find_map(|route| Some((*route, parameter(route.path, path)?)))
}

/// Returns true if [`read`] allows the call.
pub fn is_read(method: &str, path: &str) -> bool {
    read(method, path).is_some()
}

/// Returns the error for a call that is not allowed.
pub fn not_a_read(method: &str, path: &str) -> Fault {
    let message = format!("the dashboard only reads, and does not pass on {method} {path}");
    Fault::new(ErrorCode::Forbidden, message).with("hint", "use the command line")
}

/// Matches `path` against a route's pattern. The result is empty if that has no parameter.
fn parameter<'a>(pattern: &str, path: &'a str) -> Option<&'a str> {
    let Some((prefix, rest)) = pattern.split_once('{') else {
        return (pattern == path).then_some("");
    };
    let name = path.strip_prefix(prefix)?.strip_suffix(rest.split_once('}')?.1)?;
    let is_name = name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    is_name.then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::{Access, Visit, visit_all};

    struct Routes(Vec<Route>);

    impl<E: Endpoint> Visit<E> for Routes {
        fn visit(&mut self) {
            self.0.push(E::ROUTE);
        }
    }

    #[test]
    fn no_endpoint_that_needs_more_than_a_read_token_is_allowed() {
        let mut routes = Routes(Vec::new());
        visit_all(&mut routes);
        for route in routes.0 {
            let path = route.path.replace(['{', '}'], "");
            let found = read(route.method.as_str(), &path).map(|(found, _)| found);
            assert_eq!(found, READS.contains(&route).then_some(route));
            let is_harmless =
                matches!(route.access, Access::Public | Access::Read) && !route.is_session;
            assert!(is_harmless || found.is_none(), "{route:?}");
        }
    }

    #[test]
    fn a_path_has_one_spelling() {
        assert_eq!(read("GET", "/v1/replicas/shop-web-0.g1").unwrap().1, "shop-web-0.g1");
        assert_eq!(read("GET", "/v1/deployments/my_shop/history").unwrap().1, "my_shop");
        for path in [
            "/v1/deployments/shop",
            "/v1/deployments/history",
            "/v1/deployments//history",
            "/v1/deployments/../history",
            "/v1/deployments/shop?/history",
            "/v1/deployments/shop#/history",
            "/v1/replicas/",
            "/v1/replicas/..",
            "/v1/replicas/a/../../tokens",
            "/v1/replicas/a%2F..%2F..%2Ftokens",
            "/v1/replicas/a\\b",
            "/v1/replicas/a;b",
            "/v1/nodes/",
            "/v1/%6eodes",
            "/V1/nodes",
            "//v1/nodes",
            "http://example.com/v1/nodes",
        ] {
            assert!(!is_read("GET", path), "{path}");
        }
        for method in ["POST", "DELETE", "HEAD", "OPTIONS", "get"] {
            assert!(!is_read(method, "/v1/nodes"), "{method}");
        }
    }
}
