//! Normalisation of image references, registry addresses and platforms.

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
        .map_or(canonical, |path| path.strip_prefix("library/").unwrap_or(path))
}

/// Returns the first digits of a digest, as Docker shows them.
pub fn short_digest(digest: &str) -> &str {
    let digits = digest.rsplit(':').next().unwrap_or(digest);
    digits.get(..12).unwrap_or(digits)
}

/// Normalises a registry address to `host[:port][/namespace…]`.
pub fn registry_key(address: &str) -> String {
    let address = address.split_once("://").map_or(address, |(_, rest)| rest).to_lowercase();
    let mut parts: Vec<_> = address
        .split('?')
        .next()
        .unwrap_or_default()
        .split('/')
        .filter(|segment| !segment.is_empty())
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

/// Spells `[os/]arch[/variant]` as images do: `linux/x86_64` becomes `linux/amd64`. A variant that
/// every processor of the architecture has is left out.
pub fn canonical_platform(platform: &str) -> String {
    let platform = platform.to_ascii_lowercase();
    let (os, rest) = match platform.split_once('/') {
        None if platform == "linux" => return platform,
        parts => parts.unwrap_or(("linux", &platform)),
    };
    let (arch, variant) = rest.split_once('/').unwrap_or((rest, ""));
    let (arch, variant) = match (arch, variant.trim_start_matches('v').trim_end_matches(".0")) {
        ("x86_64" | "x86-64" | "amd64", "" | "1") => ("amd64", ""),
        ("x86_64" | "x86-64", variant) => ("amd64", variant),
        ("aarch64" | "arm64", "" | "8") => ("arm64", ""),
        ("aarch64", variant) => ("arm64", variant),
        ("i386", _) => ("386", ""),
        ("armhf", _) => ("arm", "7"),
        ("armel", _) => ("arm", "6"),
        other => other,
    };
    if variant.is_empty() { format!("{os}/{arch}") } else { format!("{os}/{arch}/v{variant}") }
}

/// Returns the architecture of a platform as images spell it, if the platform has one.
pub fn platform_arch(platform: &str) -> Option<String> {
    canonical_platform(platform).split('/').nth(1).map(str::to_owned)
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
    fn platforms_are_spelled_as_the_engine_does() {
        for (written, canonical) in [
            ("linux/x86_64", "linux/amd64"),
            ("Linux/X86-64/v1", "linux/amd64"),
            ("linux/x86_64/v3", "linux/amd64/v3"),
            ("linux/aarch64/8", "linux/arm64"),
            ("linux/arm64/v9.0", "linux/arm64/v9"),
            ("linux/armhf", "linux/arm/v7"),
            ("linux/arm/6", "linux/arm/v6"),
            ("i386", "linux/386"),
            ("linux", "linux"),
        ] {
            assert_eq!(canonical_platform(written), canonical);
            assert_eq!(canonical_platform(canonical), canonical);
        }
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
