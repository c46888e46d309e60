//! Naming rules for replicas, networks, volumes and domains. Users' scripts depend on these names.

use crate::entity::Slot;
use crate::{DeploymentName, Generation, InstanceId, NodeName, ReplicaId, ServiceName};

/// Name of the WireGuard interface, shared by the mesh, the firewall and the engine's networks.
pub const MESH_INTERFACE: &str = "wg-jaco";

/// Name prefix reserved for the Linux bridges of JACO networks.
pub const BRIDGE_PREFIX: &str = "jaco-";

/// End of the label of the entry's IPv4 address, as in `eth0:jaco`. The label tells it from the host's
/// own addresses, and is the interface's name in `getifaddrs`.
pub const ENTRY_LABEL_SUFFIX: &str = ":jaco";

/// `<deployment>-<service>-<index>`.
pub fn replica_id(deployment: &DeploymentName, service: &ServiceName, index: u32) -> ReplicaId {
    ReplicaId::new(format!("{deployment}-{service}-{index}"))
}

/// `<deployment>-<service>-<hostname>`: a replica of a global service.
pub fn global_replica_id(
    deployment: &DeploymentName,
    service: &ServiceName,
    node: &NodeName,
) -> ReplicaId {
    ReplicaId::new(format!("{deployment}-{service}-{node}"))
}

/// Returns the id of the replica in a slot.
pub fn replica_in(deployment: &DeploymentName, service: &ServiceName, slot: &Slot) -> ReplicaId {
    match slot {
        Slot::Index(index) => replica_id(deployment, service, *index),
        Slot::Node(host) => global_replica_id(deployment, service, host),
    }
}

/// Returns the name under which users see all anonymous volumes of a replica. Only their node has the
/// full name of each.
pub fn anonymous_volumes(replica: &ReplicaId) -> String {
    format!("jaco_{replica}_*")
}

/// Returns the id of an instance, which is also the name of its container.
pub fn instance_id(replica: &ReplicaId, generation: Generation) -> InstanceId {
    InstanceId { replica: replica.clone(), generation }
}

/// Returns the engine's name for a network of a deployment.
pub fn network_name(deployment: &DeploymentName, network: &str) -> String {
    format!("jaco_{deployment}_{network}")
}

/// Returns the engine's name for a volume of a deployment.
pub fn volume_name(deployment: &DeploymentName, key: &str) -> String {
    format!("jaco_{deployment}_{key}")
}

/// Strips the tag and digest from an image reference.
pub fn repository(reference: &str) -> &str {
    let name = reference.split('@').next().unwrap_or_default();
    // A colon before the last slash belongs to the registry's port.
    name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(name, |(name, _)| name)
}

/// The route domain that matches every host without a route of its own.
pub const ANY_HOST: &str = "*";

/// Returns true for a name that can have a certificate (RFC 1123, 2.1), as browsers send it.
pub fn is_hostname(name: &str) -> bool {
    let is_word = |(_, last): (&str, &str)| !last.bytes().all(|byte| byte.is_ascii_digit());
    name.len() <= 253
        && name.split('.').all(is_dns_label)
        && name.rsplit_once('.').is_some_and(is_word)
}

/// Returns true for one label of a hostname (RFC 1123, 2.1) in lower case. Such a label is valid in
/// every field of a certificate.
pub fn is_dns_label(label: &str) -> bool {
    let is_legal = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=63).contains(&label.len())
        && label.bytes().all(is_legal)
        && label.trim_matches('-') == label
}

/// Returns true if a wildcard such as `*.example.com` covers `name`. The `*` matches exactly one
/// label, which must not be `*` itself (RFC 9525, 6.3).
pub fn is_under_wildcard(name: &str, wildcard: &str) -> bool {
    let parent = name.split_once('.').filter(|(label, _)| *label != "*").map(|(_, parent)| parent);
    parent.is_some_and(|parent| wildcard.strip_prefix("*.") == Some(parent))
}

/// Returns the one wildcard that `name` can be [under](is_under_wildcard).
pub fn wildcard_above(name: &str) -> Option<String> {
    let wildcard = format!("*.{}", name.split_once('.')?.1);
    is_under_wildcard(name, &wildcard).then_some(wildcard)
}

/// Returns the name of a domain's DNS-01 record (RFC 8555 §8.4). A wildcard uses the same name as
/// its parent domain.
pub fn challenge_name(domain: &str) -> String {
    format!("_acme-challenge.{}", domain.strip_prefix("*.").unwrap_or(domain))
}

/// Second-level labels that act as public suffixes under country domains (`co.uk`).
const SECOND_LEVELS: [&str; 19] = [
    "ac", "co", "com", "edu", "gob", "gov", "gv", "ltd", "me", "mil", "ne", "net", "nhs", "nom",
    "or", "org", "plc", "sch", "school",
];

/// Approximates the registered domain (eTLD+1), by which CA rate limits are keyed.
///
/// Without the public suffix list the result may be too short. It is too long only if the
/// registered name is itself a common second-level label.
pub fn registered_domain(domain: &str) -> &str {
    let dots: Vec<usize> = domain.match_indices('.').map(|(at, _)| at).collect();
    let from = |nth: usize| dots.len().checked_sub(nth).and_then(|at| dots.get(at));
    let tail = |nth: usize| from(nth).map_or(domain, |at| domain.get(at + 1..).unwrap_or(domain));
    let two = tail(2);
    let is_shared = two
        .split_once('.')
        .is_some_and(|(second, country)| country.len() == 2 && SECOND_LEVELS.contains(&second));
    if is_shared { tail(3) } else { two }
}

/// Names that cannot be used for deployments.
pub const RESERVED_DEPLOYMENTS: [&str; 4] = ["jaco", "internal", "tasks", "localhost"];

/// Returns true if `name` matches `[a-z0-9][a-z0-9_-]{0,39}`, does not end in `-` or `_`, and is
/// not reserved.
pub fn is_deployment_name(name: &str) -> bool {
    let bytes = name.as_bytes();
    let legal = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-' || b == b'_';
    let edge = |b: Option<&u8>| b.is_some_and(|b| *b != b'-' && *b != b'_');
    bytes.len() <= 40
        && bytes.iter().all(|b| legal(*b))
        && edge(bytes.first())
        && edge(bytes.last())
        && !RESERVED_DEPLOYMENTS.contains(&name)
}

/// Converts `text` to a deployment name: lower case, each run of illegal characters replaced by
/// `-`, at most 40 characters. Returns `None` if the result is not valid.
pub fn normalise_deployment_name(text: &str) -> Option<DeploymentName> {
    let mut name = String::new();
    for c in text.chars().flat_map(char::to_lowercase) {
        if c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_' {
            name.push(c);
        } else if !name.ends_with('-') {
            name.push('-');
        }
    }
    let trim = |c: char| c == '-' || c == '_';
    let mut name = name.trim_matches(trim).to_owned();
    name.truncate(40);
    let name = name.trim_end_matches(trim);
    is_deployment_name(name).then(|| DeploymentName::new(name))
}

/// Removes `.`, `..` and repeated slashes from an absolute path. Docker does the same before it
/// follows symlinks.
pub fn normalise_path(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => _ = parts.pop(),
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_names_become_deployment_names() {
        for (text, name) in [
            ("My Shop", Some("my-shop")),
            ("..weird..", Some("weird")),
            ("a__b", Some("a__b")),
            ("日本", None),
            ("jaco", None),
        ] {
            assert_eq!(normalise_deployment_name(text).as_ref().map(DeploymentName::as_str), name);
        }
    }

    #[test]
    fn the_registered_domain_is_found() {
        for (domain, registered) in [
            ("example.com", "example.com"),
            ("a.b.example.com", "example.com"),
            ("*.example.com", "example.com"),
            ("shop.example.co.uk", "example.co.uk"),
            ("example.co.uk", "example.co.uk"),
            ("www.bmw.de", "bmw.de"),
            ("localhost", "localhost"),
        ] {
            assert_eq!(registered_domain(domain), registered);
        }
        assert_eq!(challenge_name("*.example.com"), challenge_name("example.com"));
    }
}
