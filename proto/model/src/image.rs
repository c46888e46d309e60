//! Normalisation of image references and registry addresses.

use crate::name::repository;

/// The canonical name of Docker Hub.
pub const HUB: &str = "docker.io";
/// The name of Docker Hub in Docker's `config.json` and in credential helpers.
pub const HUB_INDEX: &str = "https://index.docker.io/v1/";

/// Returns the fully qualified repository: `nginx:1` becomes `docker.io/library/nginx`.
pub fn canonical_repository(reference: &str) -> String {
    let name = repository(reference);
    // Docker's rule: the first segment is a registry only if it looks like a host.
    let with_host =
        name.split_once('/').filter(|(host, _)| host.contains(['.', ':']) || *host == "localhost");
    let (host, path) = with_host.unwrap_or((HUB, name));
    match registry_key(host) {
        host if host == HUB && !path.contains('/') => format!("{HUB}/library/{path}"),
        host => format!("{host}/{path}"),
    }
}

/// Returns the fully qualified reference: `nginx` becomes `docker.io/library/nginx:latest`.
pub fn canonical_reference(reference: &str) -> String {
    let version = &reference[repository(reference).len()..];
    canonical_repository(reference) + if version.is_empty() { ":latest" } else { version }
}

/// Shortens a canonical reference to the form that Docker displays.
pub fn familiar(canonical: &str) -> &str {
    canonical
        .strip_prefix("docker.io/")
        .map_or(canonical, |it| it.strip_prefix("library/").unwrap_or(it))
}

/// Normalises a registry address to `host[:port][/namespace…]`.
pub fn registry_key(address: &str) -> String {
    let address = address.split_once("://").map_or(address, |(_, rest)| rest).to_lowercase();
    let mut parts: Vec<_> = address
        .split('?')
        .next()
        .unwrap_or_default()
        .split('/')
        .filter(|it| !it.is_empty())
        .collect();
    // A lone `/v1` or `/v2` is the API version, not a namespace.
    if let [_, "v1" | "v2"] = parts[..] {
        parts.pop();
    }
    if let Some(
        host @ &mut ("index.docker.io" | "registry-1.docker.io" | "registry.hub.docker.com"),
    ) = parts.first_mut()
    {
        *host = HUB;
    }
    parts.join("/")
}

/// Returns Docker's login address for a registry key or canonical repository.
pub fn server_address(key: &str) -> &str {
    key.split('/').next().filter(|host| *host != HUB).unwrap_or(HUB_INDEX)
}

/// Returns true if a [`registry_key`] is a prefix of the image, comparing whole path segments.
pub fn is_under(reference: &str, key: &str) -> bool {
    (canonical_repository(reference) + "/").starts_with(&format!("{key}/"))
}

/// Converts a `uname` architecture to the name that images use.
pub fn docker_arch(arch: &str) -> &str {
    match arch {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_has_one_form() {
        for (written, canonical) in [
            ("nginx", "docker.io/library/nginx:latest"),
            ("index.docker.io/nginx:1", "docker.io/library/nginx:1"),
            ("team/app@sha256:aa", "docker.io/team/app@sha256:aa"),
            ("localhost/app", "localhost/app:latest"),
            ("Host:5000/a/b:V1", "host:5000/a/b:V1"),
        ] {
            assert_eq!(canonical_reference(written), canonical);
            assert_eq!(canonical_reference(familiar(canonical)), canonical);
        }
        assert_eq!(registry_key(HUB_INDEX), HUB);
        assert_eq!(registry_key("https://GHCR.io/team/?x=1"), "ghcr.io/team");
    }

    #[test]
    fn a_credential_goes_to_no_other_host_or_namespace() {
        assert!(is_under("ghcr.io/team/app:1", "ghcr.io/team") && is_under("nginx", HUB));
        assert!(!is_under("ghcr.io/teams/app", "ghcr.io/team"));
        for other in ["ghcr.io.example/app", "ghcr.io:444/app", "ghcr.io", "x/ghcr.io/app"] {
            assert!(!is_under(other, "ghcr.io"), "{other}");
        }
    }
}
