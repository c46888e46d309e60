//! A and AAAA records at Route 53. A change is one atomic batch, which deletes the sets as they were
//! read and creates the new ones.

use super::{CHANGE_LOCK, Route53, change, create, element, elements, is_named, request_body};
use crate::publisher::addresses::{FAMILIES, ensure_unchanged, of_family};
use crate::publisher::api_client::encode;
use crate::publisher::{DnsError, TTL};
use hyper::Method;
use jaco_model::address_records::AddressRecords;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Maximum number of pages of one name's sets.
const PAGES_MAX: usize = 20;

impl Route53 {
    pub(in crate::publisher) async fn read_addresses(
        &self,
        name: &str,
    ) -> Result<AddressRecords, DnsError> {
        let _guard = CHANGE_LOCK.lock().await;
        let path = self.sets_path(name).await?;
        Ok(summary(&self.address_sets(&path, name).await?))
    }

    pub(in crate::publisher) async fn change_addresses(
        &self,
        name: &str,
        from: &BTreeSet<IpAddr>,
        to: &BTreeSet<IpAddr>,
    ) -> Result<(), DnsError> {
        let _guard = CHANGE_LOCK.lock().await;
        let path = self.sets_path(name).await?;
        let sets = self.address_sets(&path, name).await?;
        ensure_unchanged(&summary(&sets), from)?;
        let mut changes: String = sets.iter().map(|set| change("DELETE", set)).collect();
        for kind in FAMILIES {
            let values: Vec<String> = of_family(to, kind).iter().map(IpAddr::to_string).collect();
            changes.push_str(&create(name, kind, &values));
        }
        self.call(Method::POST, &format!("{path}/"), request_body(&changes)).await.map(drop)
    }

    /// Returns the sets of type A, AAAA and CNAME that `name` has.
    async fn address_sets(&self, path: &str, name: &str) -> Result<Vec<String>, DnsError> {
        // Route 53 stores and lists the asterisk of a wildcard as an octal escape.
        let stored = name.replace('*', "\\052");
        let first_page = format!("maxitems=20&name={}", encode(&stored));
        let mut query = first_page.clone();
        let mut sets = Vec::new();
        for _ in 0..PAGES_MAX {
            // The listing starts at the name, and goes on with the names after it.
            let page = self.get(&format!("{path}?{query}")).await?;
            let own = elements(&page, "ResourceRecordSet").filter(|set| {
                is_named(set, &stored) && matches!(element(set, "Type"), "A" | "AAAA" | "CNAME")
            });
            sets.extend(own.map(str::to_owned));
            if element(&page, "NextRecordName").trim_end_matches('.') != stored {
                return Ok(sets);
            }
            // The signature requires the parameters in alphabetical order.
            query = format!("{first_page}&type={}", encode(element(&page, "NextRecordType")));
            let identifier = element(&page, "NextRecordIdentifier");
            if !identifier.is_empty() {
                query = format!("identifier={}&{query}", encode(identifier));
            }
        }
        Err(DnsError::Rejected(format!("Route 53 lists too many records for {name}")))
    }
}

fn summary(sets: &[String]) -> AddressRecords {
    let mut summary = AddressRecords::default();
    for set in sets {
        let kind = element(set, "Type");
        let alias = element(set, "DNSName").trim_end_matches('.');
        if !alias.is_empty() {
            summary.foreign.insert(format!("{kind} alias of {alias}"));
        }
        let has_policy = ["SetIdentifier", "HealthCheckId", "TrafficPolicyInstanceId"]
            .iter()
            .any(|tag| !element(set, tag).is_empty());
        for value in elements(set, "Value") {
            if has_policy {
                summary.foreign.insert(format!("{kind} {value} with a routing policy"));
            } else if kind != "CNAME"
                && let Ok(address) = value.parse()
            {
                summary.addresses.insert(address);
                summary.has_other_ttl |= element(set, "TTL").parse() != Ok(TTL);
            } else {
                summary.foreign.insert(format!("{kind} {}", value.trim_end_matches('.')));
            }
        }
    }
    summary
}
