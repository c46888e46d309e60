//! Name lookup: decides whether a query gets records, NODATA, NXDOMAIN or REFUSED, or is forwarded.
//!
//! Tested in `tests/dns/lookup.rs`.

use crate::name::QueryName;
use crate::view::{Records, Target, View};
use crate::zones::{Client, Zones};
use ipnet::Ipv4Net;
use std::net::Ipv4Addr;

/// Record types, numbered as in the IANA registry.
pub mod kind {
    pub const A: u16 = 1;
    pub const SOA: u16 = 6;
    pub const PTR: u16 = 12;
    /// Used for the minimal answer to ANY (RFC 8482 §4.2).
    pub const HINFO: u16 = 13;
    pub const SRV: u16 = 33;
    /// EDNS, RFC 6891.
    pub const OPT: u16 = 41;
    /// Incremental zone transfer.
    pub const IXFR: u16 = 251;
    /// Full zone transfer.
    pub const AXFR: u16 = 252;
    pub const ANY: u16 = 255;
}

/// The question section of a query. The class is always IN.
#[derive(Clone, Copy, Debug)]
pub struct Question<'q> {
    pub name: &'q QueryName,
    /// The record type, see [`kind`].
    pub kind: u16,
}

/// The result of a lookup. Records are borrowed from the zones.
#[derive(Debug)]
pub enum Answer<'z> {
    /// Send nothing: the client is not a container of this node.
    Dropped,
    /// A records.
    Addresses(&'z [Ipv4Addr]),
    /// SRV records with their addresses.
    Services(&'z [Target]),
    /// A PTR record. The name is in wire format, without the root label.
    Pointer(&'z [u8]),
    /// The SOA record of the zone itself.
    Soa,
    /// A single HINFO record in response to ANY (RFC 8482).
    MinimalAny,
    /// The name exists but has no record of this type: NOERROR with an SOA record.
    NoData {
        /// Number of trailing labels of the name that form the zone apex.
        apex: usize,
    },
    /// The name does not exist: NXDOMAIN with an SOA record.
    NxDomain {
        /// Number of trailing labels of the name that form the zone apex.
        apex: usize,
    },
    /// REFUSED, for zone transfers and the root.
    Refused,
    /// An external name, to be resolved by an upstream resolver.
    Forward(&'z Client),
}

/// Answers a question from the container at `source`.
pub fn answer<'z>(zones: &'z Zones, source: Ipv4Addr, question: Question<'_>) -> Answer<'z> {
    let Some(source) = zones.source(source) else { return Answer::Dropped };
    let Question { name, kind } = question;
    if matches!(kind, kind::AXFR | kind::IXFR) || name.labels() == 0 {
        return Answer::Refused;
    }
    let apex = apex(name);
    // The view comes first, so that a service or alias shadows an external name.
    if let Some(records) = source.view.find(name.as_key()) {
        return answer_from_records(records, kind, name, apex);
    }
    if let Some(range) = reverse(name) {
        return answer_reverse(zones, source, range, kind);
    }
    if is_internal(zones, &source.view, name) {
        return Answer::NxDomain { apex };
    }
    match kind {
        kind::ANY => Answer::MinimalAny,
        _ => Answer::Forward(source),
    }
}

fn answer_from_records<'z>(
    records: &'z Records,
    kind: u16,
    name: &QueryName,
    apex: usize,
) -> Answer<'z> {
    match kind {
        kind::A if !records.addresses.is_empty() => Answer::Addresses(&records.addresses),
        kind::SRV if !records.services.is_empty() => Answer::Services(&records.services),
        kind::SOA if is_under_zone(name) && name.labels() == 2 => Answer::Soa,
        kind::ANY => Answer::MinimalAny,
        _ => Answer::NoData { apex },
    }
}

/// Returns true if a name that is missing from the view is internal and must not be forwarded.
fn is_internal(zones: &Zones, view: &View, name: &QueryName) -> bool {
    let labels = name.labels();
    if labels == 1 || is_under_zone(name) || zones.internal_suffixes.contains(name.tail(1)) {
        return true;
    }
    // An SRV name for an unknown port of a known service is internal, whatever its last label.
    let is_protocol = matches!(name.label(1), b"_tcp" | b"_udp");
    labels > 2
        && name.label(0).starts_with(b"_")
        && is_protocol
        && view.find(name.tail(labels - 2)).is_some()
}

fn is_under_zone(name: &QueryName) -> bool {
    name.tail(2) == b"\x04jaco\x08internal"
}

/// Returns the number of trailing labels that form the zone apex of an internal name. Stub
/// resolvers only require the apex to be at or above the name.
fn apex(name: &QueryName) -> usize {
    if is_under_zone(name) { 2 } else { 1 }
}

/// A parsed name under `in-addr.arpa`.
struct Reverse {
    range: Ipv4Net,
    octets: usize,
    /// The name has more labels than the four octets.
    below: bool,
}

/// Parses `d.c.b.a.in-addr.arpa`, which may have fewer or more labels.
fn reverse(name: &QueryName) -> Option<Reverse> {
    let labels = name.labels();
    if name.tail(2) != b"\x07in-addr\x04arpa" || labels == 2 {
        return None;
    }
    let octets = (labels - 2).min(4);
    let mut base = [0; 4];
    for (at, octet) in base.iter_mut().enumerate().take(octets) {
        *octet = decimal(name.label(labels - 3 - at))?;
    }
    let range = Ipv4Net::new(Ipv4Addr::from(base), 8 * octets as u8).ok()?;
    Some(Reverse { range, octets, below: labels > 6 })
}

/// Parses a decimal octet without sign or leading zeros.
fn decimal(label: &[u8]) -> Option<u8> {
    let is_plain =
        label.iter().all(u8::is_ascii_digit) && (label.len() == 1 || label.first() != Some(&b'0'));
    if !is_plain {
        return None;
    }
    std::str::from_utf8(label).ok()?.parse().ok()
}

fn answer_reverse<'z>(
    zones: &'z Zones,
    source: &'z Client,
    reverse: Reverse,
    kind: u16,
) -> Answer<'z> {
    let Reverse { range, octets, below } = reverse;
    if !zones.pool.is_some_and(|pool| pool.contains(&range)) {
        return if kind == kind::ANY { Answer::MinimalAny } else { Answer::Forward(source) };
    }
    // The pool need not cover all of `10.in-addr.arpa`, so the apex is at the second octet, or at
    // the name itself if that is shorter.
    let apex = 2 + octets.min(2);
    if octets < 4 {
        // An empty non-terminal: NXDOMAIN would deny every name below it (RFC 8020).
        return Answer::NoData { apex };
    }
    if below {
        return Answer::NxDomain { apex };
    }
    match source.view.reverse(range.addr()) {
        Some(name) if kind == kind::PTR => Answer::Pointer(name),
        Some(_) if kind == kind::ANY => Answer::MinimalAny,
        Some(_) => Answer::NoData { apex },
        None => Answer::NxDomain { apex },
    }
}
