//! A DNS provider in memory. It asserts the rules that hold for each change.

use jaco_entry_core::{ProviderCall, RecordAction};
use jaco_model::address_records::AddressRecords;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

#[derive(Debug, Default)]
pub(crate) struct Zone {
    pub(crate) records: BTreeMap<String, AddressRecords>,
    /// Names whose calls fail, and whether a change is made all the same.
    pub(crate) failing: BTreeMap<String, bool>,
}

impl Zone {
    /// Replaces the records of a name. A word is an address, `slow` for a long TTL, or a CNAME.
    pub(crate) fn put(&mut self, name: &str, words: &[&str]) {
        let mut records = AddressRecords::default();
        for word in words {
            match word.parse() {
                Ok(address) => _ = records.addresses.insert(address),
                Err(_) if *word == "slow" => records.has_other_ttl = true,
                Err(_) => _ = records.foreign.insert(format!("CNAME {word}")),
            }
        }
        self.records.insert(name.to_owned(), records);
    }

    pub(crate) fn answer(&mut self, call: &ProviderCall) -> Result<AddressRecords, String> {
        let failing = self.failing.get(&call.name).copied();
        if failing == Some(false) {
            return Err("429 Too Many Requests".to_owned());
        }
        let records = self.records.entry(call.name.clone()).or_default();
        let RecordAction::Change { from, to } = &call.action else { return Ok(records.clone()) };
        assert!(!to.is_empty(), "{call:?} leaves the name empty");
        assert!(to.is_superset(from) || to.is_subset(from), "{call:?} removes while it adds");
        assert!(!from.iter().any(is_strangers), "{call:?} touches a foreign name");
        if records.addresses != *from || !records.foreign.is_empty() {
            return Err("the records have changed".to_owned());
        }
        *records = AddressRecords { addresses: to.clone(), ..AddressRecords::default() };
        if failing.is_some() { Err("timed out".to_owned()) } else { Ok(records.clone()) }
    }
}

/// No node of a test has an address in 198.51.100.0/24.
pub(crate) fn is_strangers(address: &IpAddr) -> bool {
    address.to_string().starts_with("198.51.100.")
}

pub(crate) fn show(addresses: &BTreeSet<IpAddr>) -> String {
    format!("[{}]", Vec::from_iter(addresses.iter().map(IpAddr::to_string)).join(" "))
}
