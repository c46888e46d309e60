//! Forward authentication: a service that the ingress asks before it forwards a request.

use super::{DeploymentSpec, NetworkMode, ServiceSpec};
use crate::{DeploymentName, Millis, ServiceName};
use serde::{Deserialize, Serialize};

/// The auth service of a route. It is always a service of the cluster, never an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardAuth {
    /// `None` is the route's own deployment.
    pub deployment: Option<DeploymentName>,
    pub service: ServiceName,
    /// Port in the container.
    pub port: u16,
    /// Absolute and percent-encoded; may have a query.
    pub path: String,
    /// [Patterns](matches_header) of the response headers that are set on an allowed request.
    pub copy_headers: Vec<String>,
    /// Patterns of the client's headers that the auth service receives; empty sends all.
    pub send_headers: Vec<String>,
    /// Maximum wait for the decision, including retries.
    pub timeout: Millis,
}

impl ForwardAuth {
    /// Returns the patterns of `copy_headers` whose values a service cannot verify. Credentials are
    /// left out, because clients have to send their own.
    pub fn vouched_headers(&self) -> impl Iterator<Item = &String> {
        self.copy_headers
            .iter()
            .filter(|header| !matches!(header.as_str(), "authorization" | "cookie"))
    }
}

/// Returns true if the lower-case header `name` equals `pattern`, or starts with the part before a
/// final `*`. All punctuation counts as equal, because CGI and its heirs turn it into `_`.
pub fn matches_header(pattern: &str, name: &str) -> bool {
    let (start, fits) = match pattern.strip_suffix('*') {
        Some(start) => (start, name.len() >= start.len()),
        None => (pattern, name.len() == pattern.len()),
    };
    let fold = |byte: u8| if byte.is_ascii_alphanumeric() { byte } else { b'-' };
    fits && start.bytes().map(fold).eq(name.bytes().take(start.len()).map(fold))
}

impl DeploymentSpec {
    /// Returns true if `service` is on a network that `guest` may join, so that the containers of
    /// `guest` could reach it too.
    pub fn opens_to(&self, service: &ServiceSpec, guest: &DeploymentName) -> bool {
        let is_open = |key: &String| {
            self.networks.get(key).is_some_and(|network| match network.external {
                None => network.shared.admits(guest),
                Some(_) => {
                    let scope = self.scope_of(key);
                    scope.is_of_cluster() || scope.deployment == *guest
                }
            })
        };
        service.container.network_mode == NetworkMode::Networks
            && service.container.networks.iter().any(|attachment| is_open(&attachment.network))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_every_punctuation_and_nothing_else() {
        for (pattern, name, wanted) in [
            ("remote-user", "remote-user", true),
            ("remote-user", "remote_user", true),
            ("remote_user", "remote.user", true),
            ("remote-user", "remote-users", false),
            ("remote-user", "remote-use", false),
            ("remote-user", "remotexuser", false),
            ("x-authentik-*", "x_authentik_uid", true),
            ("x-authentik-*", "x-authentik", false),
        ] {
            assert_eq!(matches_header(pattern, name), wanted, "{pattern} {name}");
        }
    }
}
