//! Follows CNAMEs and finds the zone and the authoritative servers of a record.

use super::DnsError;
use crate::dns_client::{self, LookupError, PORT, Resolvers};
use hickory_proto::op::Message;
use hickory_proto::rr::{Name, RData, RecordType};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

/// Maximum length of a CNAME chain.
const ALIASES_MAX: usize = 8;

/// Follows CNAMEs and returns the final name.
pub(super) async fn follow_cnames(resolvers: &Resolvers, name: Name) -> Result<Name, DnsError> {
    let mut at = name.clone();
    for _ in 0..ALIASES_MAX {
        let answer = resolvers.query(&at, RecordType::CNAME).await?;
        match alias(&answer, &at) {
            Some(next) => at = next,
            None => return Ok(at),
        }
    }
    let name = dns_client::text(&name);
    Err(DnsError::Settings(format!("{name} has a chain of more than {ALIASES_MAX} aliases")))
}

/// Returns true if a wildcard above `name` has the same CNAME as `name`, and so probably is its
/// source (RFC 4592). All levels are queried, because a record at `name` hides the wildcard from
/// names beside it while resolvers still cache the CNAME.
pub(super) async fn is_wildcard_alias(resolvers: &Resolvers, name: &Name) -> bool {
    let target =
        async |name: &Name| alias(&resolvers.query(name, RecordType::CNAME).await.ok()?, name);
    let Some(own) = target(name).await else { return false };
    let mut at = name.clone();
    while at.num_labels() > 2 {
        if target(&at.clone().into_wildcard()).await.as_ref() == Some(&own) {
            return true;
        }
        at = at.base_name();
    }
    false
}

fn alias(answer: &Message, name: &Name) -> Option<Name> {
    answer.answers.iter().find_map(|record| match &record.data {
        RData::CNAME(target) if record.name == *name => Some(target.0.to_lowercase()),
        _ => None,
    })
}

/// Queries `server` for the zone that contains `name`. Returns `None` if it serves no such zone.
pub(super) async fn zone_at(server: SocketAddr, name: &Name) -> Result<Option<Name>, LookupError> {
    let mut at = name.clone();
    while !at.is_root() {
        match dns_client::query(server, &at, RecordType::SOA, false).await {
            Ok(answer) => {
                if let Some(zone) = soa_owner(&answer, name) {
                    return Ok(Some(zone));
                }
            }
            // Servers answer REFUSED for names outside their zones.
            Err(LookupError::Refused { .. }) => {}
            Err(error) => return Err(error),
        }
        at = at.base_name();
    }
    Ok(None)
}

/// Returns the authoritative servers for a name; empty if no zone or no server is found.
pub(super) async fn authoritative_servers(
    resolvers: &Resolvers,
    name: &Name,
) -> Result<Vec<SocketAddr>, LookupError> {
    let mut at = name.clone();
    let mut zone = None;
    while !at.is_root() && zone.is_none() {
        zone = match resolvers.query(&at, RecordType::SOA).await {
            Ok(answer) => soa_owner(&answer, name),
            // Minimal resolvers may not implement SOA queries.
            Err(LookupError::Refused { code, .. }) if code == dns_client::NOT_IMPLEMENTED => None,
            Err(error) => return Err(error),
        };
        at = at.base_name();
    }
    let Some(zone) = zone else { return Ok(Vec::new()) };
    let answer = resolvers.query(&zone, RecordType::NS).await?;
    let mut lookups = Vec::new();
    for record in &answer.answers {
        if let RData::NS(host) = &record.data {
            lookups.push(resolvers.addresses(&host.0).await);
        }
    }
    resolved_servers(lookups)
}

/// Skips servers whose name does not resolve, as the CA's resolver does, unless none is left.
fn resolved_servers(
    lookups: Vec<Result<Vec<IpAddr>, LookupError>>,
) -> Result<Vec<SocketAddr>, LookupError> {
    let addresses: BTreeSet<IpAddr> = lookups.iter().flatten().flatten().copied().collect();
    match lookups.into_iter().find_map(Result::err) {
        Some(error) if addresses.is_empty() => Err(error),
        _ => Ok(addresses.into_iter().map(|address| SocketAddr::new(address, PORT)).collect()),
    }
}

/// Returns the owner of an SOA record above `name` from the answer or authority section. The root
/// zone is ignored.
fn soa_owner(answer: &Message, name: &Name) -> Option<Name> {
    let mut records = answer.answers.iter().chain(&answer.authorities);
    let found = records.find(|record| {
        let is_start = matches!(record.data, RData::SOA(_));
        is_start && !record.name.is_root() && record.name.zone_of(name)
    });
    found.map(|record| record.name.to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_lookup_counts_only_if_no_server_is_left() {
        let server = SocketAddr::from(([192, 0, 2, 1], PORT));
        let failed = || Err(LookupError::NoServer);
        assert_eq!(resolved_servers(vec![failed(), Ok(vec![server.ip()])]), Ok(vec![server]));
        assert_eq!(resolved_servers(vec![failed(), Ok(vec![])]), Err(LookupError::NoServer));
    }
}
