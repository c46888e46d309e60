//! A and AAAA records at Cloudflare. Each address is a record of its own, so a change takes several
//! requests. It creates before it deletes.

use super::{Cloudflare, items, text};
use crate::publisher::addresses::{ensure_unchanged, family};
use crate::publisher::api_client::encode;
use crate::publisher::{DnsError, TTL};
use hyper::Method;
use jaco_model::address_records::AddressRecords;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The TTL "automatic", which is the only one that a proxied record can have.
const AUTOMATIC_TTL: u32 = 1;
/// Maximum number of pages of one name's records.
const PAGES_MAX: u64 = 20;

impl Cloudflare {
    pub(in crate::publisher) async fn read_addresses(
        &self,
        name: &str,
    ) -> Result<AddressRecords, DnsError> {
        let path = self.records_path(name).await?;
        Ok(summary(&self.list(&path, name).await?))
    }

    pub(in crate::publisher) async fn change_addresses(
        &self,
        name: &str,
        from: &BTreeSet<IpAddr>,
        to: &BTreeSet<IpAddr>,
    ) -> Result<(), DnsError> {
        let path = self.records_path(name).await?;
        let records = self.list(&path, name).await?;
        ensure_unchanged(&summary(&records), from)?;
        // Cloudflare proxies a name if one of its addresses is proxied.
        let proxied = records.iter().any(is_proxied);
        let ttl = if proxied { AUTOMATIC_TTL } else { TTL };
        for address in to.difference(from) {
            let kind = family(*address).to_string();
            let content = address.to_string();
            let record = json!({
                "type": kind, "name": name, "content": content, "ttl": ttl, "proxied": proxied
            });
            self.call(Method::POST, &path, record.to_string()).await?;
        }
        let (kept, dropped): (Vec<_>, Vec<_>) = records
            .iter()
            .filter_map(|record| Some((record, address(record)?)))
            .partition(|(_, address)| to.contains(address));
        let path_of = |record: &Value| format!("{path}/{}", text(&record["id"]));
        for (record, _) in kept {
            // The name stays proxied also if its only proxied record goes.
            if is_proxied(record) != proxied || has_other_ttl(record) {
                let fields = json!({"ttl": ttl, "proxied": proxied});
                self.call(Method::PATCH, &path_of(record), fields.to_string()).await?;
            }
        }
        for (record, _) in dropped {
            self.call(Method::DELETE, &path_of(record), String::new()).await?;
        }
        Ok(())
    }

    /// Returns the records of all types that `name` has.
    async fn list(&self, path: &str, name: &str) -> Result<Vec<Value>, DnsError> {
        let mut records = Vec::new();
        for page in 1..=PAGES_MAX {
            let query = format!("{path}?name={}&per_page=100&page={page}", encode(name));
            let response = self.call(Method::GET, &query, String::new()).await?;
            let listed = items(&response["result"]);
            records.extend(listed.filter(|record| record["name"] == name).cloned());
            if response["result_info"]["total_pages"].as_u64().is_none_or(|last| page >= last) {
                return Ok(records);
            }
        }
        Err(DnsError::Rejected(format!("Cloudflare lists too many records for {name}")))
    }
}

fn summary(records: &[Value]) -> AddressRecords {
    let mut summary = AddressRecords::default();
    for record in records {
        let kind = text(&record["type"]);
        if let Some(address) = address(record) {
            summary.addresses.insert(address);
            summary.has_other_ttl |= has_other_ttl(record);
        } else if matches!(kind, "A" | "AAAA" | "CNAME") {
            summary.foreign.insert(format!("{kind} {}", text(&record["content"])));
        }
    }
    summary
}

fn address(record: &Value) -> Option<IpAddr> {
    match text(&record["type"]) {
        "A" | "AAAA" => text(&record["content"]).parse().ok(),
        _ => None,
    }
}

fn is_proxied(record: &Value) -> bool {
    record["proxied"] == true
}

fn has_other_ttl(record: &Value) -> bool {
    !is_proxied(record) && record["ttl"] != TTL
}
