//! The A and AAAA records of one name, as a DNS provider stores them.

use std::collections::BTreeSet;
use std::net::IpAddr;

/// The records that a name has itself. The records of a wildcard above it do not count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressRecords {
    pub addresses: BTreeSet<IpAddr>,
    /// One of the addresses has another TTL than those that JACO writes.
    pub has_other_ttl: bool,
    /// Records that direct the name and are no plain address, such as `CNAME lb.example.net`.
    pub foreign: BTreeSet<String>,
}
