//! Reads and changes the A and AAAA records of a name or wildcard, for `entry.names`.
//!
//! A change names the addresses that its caller has read, and fails if the name has others by now.
//! So it leaves a concurrent writer's records alone, and no CNAME is followed.

use super::{DnsError, Method, Publisher};
use crate::dns_client;
use hickory_proto::rr::RecordType;
use jaco_model::address_records::AddressRecords;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The types of address records.
pub(super) const FAMILIES: [RecordType; 2] = [RecordType::A, RecordType::AAAA];

impl Publisher {
    /// Returns the records that the provider stores for `name`.
    ///
    /// # Errors
    /// Fails if the provider does not answer, lacks the zone, or knows only TXT records.
    pub async fn read_addresses(&self, name: &str) -> Result<AddressRecords, DnsError> {
        let name = dns_client::name(name)?;
        let text = dns_client::text(&name);
        match &self.method {
            Method::Rfc2136(updates) => updates.read_addresses(&self.resolvers, &name).await,
            Method::Cloudflare(api) => api.read_addresses(&text).await,
            Method::Route53(api) => api.read_addresses(&text).await,
            Method::Webhook(_) | Method::Exec(_) => Err(only_text()),
        }
    }

    /// Replaces the addresses `from` of a name by `to`, and gives all of them JACO's TTL.
    ///
    /// # Errors
    /// Fails if the name has other records than `from`, or if the provider does not confirm the
    /// change, which may still have been made.
    pub async fn change_addresses(
        &self,
        name: &str,
        from: &BTreeSet<IpAddr>,
        to: &BTreeSet<IpAddr>,
    ) -> Result<(), DnsError> {
        let name = dns_client::name(name)?;
        let text = dns_client::text(&name);
        match &self.method {
            Method::Rfc2136(updates) => {
                updates.change_addresses(&self.resolvers, &name, from, to).await
            }
            Method::Cloudflare(api) => api.change_addresses(&text, from, to).await,
            Method::Route53(api) => api.change_addresses(&text, from, to).await,
            Method::Webhook(_) | Method::Exec(_) => Err(only_text()),
        }
    }
}

fn only_text() -> DnsError {
    let message = "only providers of type cloudflare, route53 or rfc2136 can keep addresses";
    DnsError::Settings(message.to_owned())
}

/// Fails unless `records` are exactly the addresses `from`.
pub(super) fn ensure_unchanged(
    records: &AddressRecords,
    from: &BTreeSet<IpAddr>,
) -> Result<(), DnsError> {
    if records.addresses == *from && records.foreign.is_empty() {
        return Ok(());
    }
    Err(changed_meanwhile())
}

pub(super) fn changed_meanwhile() -> DnsError {
    DnsError::Rejected("the records have changed since they were read".to_owned())
}

pub(super) fn family(address: IpAddr) -> RecordType {
    if address.is_ipv4() { RecordType::A } else { RecordType::AAAA }
}

pub(super) fn of_family(addresses: &BTreeSet<IpAddr>, kind: RecordType) -> Vec<IpAddr> {
    addresses.iter().copied().filter(|address| family(*address) == kind).collect()
}
