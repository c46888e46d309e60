//! Compares the records of one name with the wanted addresses.

use jaco_model::address_records::AddressRecords;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The next step for a name.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Right,
    /// The name has these records of somebody else, and is not touched.
    Foreign(Vec<String>),
    /// Give it these addresses, then compare again. They include all wanted ones.
    Change(BTreeSet<IpAddr>),
}

/// `wanted` is not empty, and `own` has the addresses that JACO may remove.
pub(super) fn compare(
    found: &AddressRecords,
    wanted: &BTreeSet<IpAddr>,
    own: &BTreeSet<IpAddr>,
) -> Verdict {
    let strangers = found.addresses.difference(own).map(|address| match address {
        IpAddr::V4(_) => format!("A {address}"),
        IpAddr::V6(_) => format!("AAAA {address}"),
    });
    let foreign = Vec::from_iter(strangers.chain(found.foreign.iter().cloned()));
    if !foreign.is_empty() {
        return Verdict::Foreign(foreign);
    }
    // Nothing is removed before all wanted addresses are there.
    if !wanted.is_subset(&found.addresses) {
        return Verdict::Change(wanted | &found.addresses);
    }
    if found.addresses != *wanted || found.has_other_ttl {
        return Verdict::Change(wanted.clone());
    }
    Verdict::Right
}
