//! Types that represent our nftables table: [`Ruleset`], [`Chain`], [`Rule`] and [`Set`].
//!
//! Tables built from a policy and tables read back from the kernel use the same types, so an
//! equality check verifies the firewall.

use crate::expr::Expr;
use crate::prefix::Prefix;
use crate::rule_builder::counter;
use crate::sets::{HOST_PORTS, PUBLISHED_TCP, PUBLISHED_UDP, allow_len};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// Name of our table. It is in the `inet` family, which covers IPv4 and IPv6.
pub const TABLE: &str = "jaco";

/// The contents of the table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ruleset {
    /// Chains by name.
    pub chains: BTreeMap<String, Chain>,
    /// Named counters; their values are not part of the ruleset.
    pub counters: BTreeSet<String>,
    /// Sets by name.
    pub sets: BTreeMap<String, Set>,
    /// Descriptions of unexpected parts that a read-back found, such as table flags. Empty in a
    /// ruleset built from a policy.
    pub foreign: BTreeSet<String>,
}

/// A base chain. Its default policy is accept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain {
    pub kind: ChainKind,
    pub hook: Hook,
    /// Chains with lower values run first.
    pub priority: i32,
    pub rules: Vec<Rule>,
}

/// The nftables chain type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChainKind {
    /// Evaluated for every packet.
    Filter,
    /// Evaluated for the first packet of a connection; may translate its addresses.
    Nat,
}

/// The netfilter hook that a chain is attached to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hook {
    Prerouting,
    Input,
    Forward,
    Output,
    Postrouting,
}

/// A rule: expressions in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rule(pub Vec<Expr>);

/// An nftables set or map.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Set {
    /// The fields of the key, in order.
    pub fields: Vec<Field>,
    /// The elements as bytes, each of [`Set::key_len`] bytes, and 4 more in a [map](crate::is_map).
    pub elements: BTreeSet<Element>,
}

/// A set element in register layout.
pub type Element = Vec<u8>;

/// The type of one field of a set key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    /// An IPv4 address, 4 bytes.
    Address,
    /// An interface name, zero-padded to 16 bytes.
    Interface,
    /// A port, 2 bytes in network byte order.
    Port,
}

impl Field {
    /// Returns the size in bytes.
    pub fn width(self) -> usize {
        match self {
            Field::Address => 4,
            Field::Interface => 16,
            Field::Port => 2,
        }
    }
}

impl Set {
    /// Returns the key size in bytes. In a concatenation each field is padded to four bytes.
    pub fn key_len(&self) -> usize {
        match self.fields.as_slice() {
            [only] => only.width(),
            many => many.iter().map(|field| field.width().next_multiple_of(4)).sum(),
        }
    }
}

impl Ruleset {
    pub fn rule_count(&self) -> usize {
        self.chains.values().map(|chain| chain.rules.len()).sum()
    }

    /// Returns true if the blocks of `from` and `to` are an allowed pair. Earlier rules may still
    /// drop the packets, for example those with a forged source.
    pub fn allows(&self, from: Ipv4Addr, to: Ipv4Addr) -> bool {
        self.sets.iter().any(|(name, set)| {
            let Some(len) = allow_len(name) else { return false };
            let from = Prefix::new(from, len);
            let to = Prefix::new(to, len);
            set.elements.contains(&pair(from.base(), to.base()))
        })
    }

    /// Returns true if a rule denies containers access to the cloud metadata address.
    pub fn blocks_metadata(&self) -> bool {
        let count = Expr::Count(counter("metadata"));
        self.chains.values().flat_map(|chain| &chain.rules).any(|rule| rule.0.contains(&count))
    }

    /// Returns the host ports that containers may reach: configured, published TCP, published UDP.
    pub fn open_ports(&self) -> [BTreeSet<u16>; 3] {
        [HOST_PORTS, PUBLISHED_TCP, PUBLISHED_UDP].map(|name| {
            let elements = self.sets.get(name).into_iter().flat_map(|set| &set.elements);
            elements.filter_map(|port| Some(u16::from_be_bytes(*port.first_chunk()?))).collect()
        })
    }
}

/// Returns an interface name in register layout, truncated to 15 bytes.
pub fn interface_key(name: &str) -> [u8; 16] {
    let mut key = [0; 16];
    for (to, from) in key.iter_mut().take(15).zip(name.bytes()) {
        *to = from;
    }
    key
}

/// An element of two addresses.
pub(crate) fn pair(a: Ipv4Addr, b: Ipv4Addr) -> Element {
    [a.octets(), b.octets()].concat()
}

/// An element of an interface and an address.
pub(crate) fn at_interface(name: &str, address: Ipv4Addr) -> Element {
    let mut key = interface_key(name).to_vec();
    key.extend(address.octets());
    key
}
