//! The hostnames and addresses that a node's certificate may have.
//!
//! Members and `jaco` identify a node by the id in its certificate. These names are for clients
//! that verify the name they dialled, such as `curl`.

use jaco_model::NodeId;
use jaco_state::State;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Maximum number of names, which keeps a certificate within the size limit of a peer's handshake.
const NAMES_MAX: usize = 32;

/// Returns those of the requested names that `node` gets, in canonical form: IP addresses and
/// hostnames that do not lead to another member.
pub fn certificate_names(
    state: &State,
    node: &NodeId,
    requested: &BTreeSet<String>,
) -> BTreeSet<String> {
    let others = state.nodes.values().filter(|other| other.id != *node);
    let taken: BTreeSet<String> = others
        .flat_map(|other| {
            [other.name.as_str(), host_of(&other.facts.address), host_of(&other.facts.api_address)]
        })
        .filter_map(canonical)
        .filter(|name| !name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()))
        .collect();
    let valid = requested.iter().map(String::as_str).filter_map(canonical);
    valid.filter(|name| !taken.contains(name)).take(NAMES_MAX).collect()
}

/// Returns the host of `host:port`, without the brackets of an IPv6 address.
pub fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

/// Rejects wildcards, and the zone of the name that all nodes share.
fn canonical(name: &str) -> Option<String> {
    if let Ok(ip) = name.parse::<IpAddr>() {
        return (!ip.is_unspecified()).then(|| ip.to_canonical().to_string());
    }
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    let is_valid = name.len() <= 253 && name.split('.').all(is_label);
    (is_valid && !name.ends_with(".jaco.internal")).then_some(name)
}
