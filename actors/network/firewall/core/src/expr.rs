//! nftables rule expressions: the bytecode of the kernel's nf_tables VM.
//!
//! A rule evaluates its expressions in order until one fails to match or yields a verdict. Only the
//! expressions that our rules use are modelled. Any other is read back as [`Expr::Foreign`], which
//! our rulesets never contain, so it always counts as a difference.

/// One of the sixteen 32-bit registers. A longer value continues in the following registers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Register(pub u8);

/// The packet property that a `meta` expression loads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetaKey {
    /// Name of the input interface, 16 bytes.
    InName,
    /// Name of the output interface, 16 bytes.
    OutName,
    /// IPv4 or IPv6, 1 byte: 2 or 10.
    Family,
    /// Transport protocol number, 1 byte.
    Protocol,
}

/// The header that a payload offset is relative to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeaderBase {
    /// The IP header.
    Network,
    /// The TCP, UDP or ICMP header.
    Transport,
}

/// The value that a `ct` expression loads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CtKey {
    /// The state bit of the packet, 4 bytes in host byte order.
    State,
    /// The status bits of its connection, in the same form.
    Status,
    /// The port to which the client has connected, before any DNAT, 2 bytes in network byte order.
    OriginalPort,
}

/// A comparison operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compare {
    Equal,
    NotEqual,
}

/// The result of a chain for a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Continue with the next chain.
    Accept,
    Drop,
}

/// Selects the source or the destination address of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressField {
    Source,
    Destination,
}

/// One expression of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expr {
    /// Loads a property of the packet.
    Meta { key: MetaKey, to: Register },
    /// Loads `len` bytes of the packet. The rule does not match if the packet is too short.
    Payload { base: HeaderBase, offset: u32, len: u32, to: Register },
    /// Loads conntrack information.
    Ct { key: CtKey, to: Register },
    /// Bitwise AND of a register with `mask`.
    Mask { at: Register, mask: Vec<u8> },
    /// Compares `value.len()` bytes, starting at register `at`, with `value`.
    Cmp { at: Register, with: Compare, value: Vec<u8> },
    /// Matches if `set` contains the key that starts at register `at`. `inverted` negates the
    /// result.
    Lookup { set: String, at: Register, inverted: bool },
    /// Looks up the key at `at` and loads its address into `to`. Does not match if the key is
    /// absent.
    Map { set: String, at: Register, to: Register },
    /// Applies SNAT or DNAT to the address in register `at`, and ends the chain.
    Nat { end: AddressField, at: Register },
    /// Bitwise OR of a register with `bits`.
    SetBits { at: Register, bits: Vec<u8> },
    /// Overwrites the first two bytes of the IPv4 header, which hold the DSCP, and updates the
    /// checksum.
    StoreDscp { at: Register },
    /// Counts the packet in a named counter.
    Count(String),
    /// Replaces the source address by that of the outgoing interface.
    Masquerade {
        /// Picks a random source port instead of keeping the original one.
        random: bool,
    },
    /// Loads the TCP MSS of the packet's route, in host byte order.
    RouteMss { to: Register },
    /// Turns a 16-bit number into network byte order.
    ToNetworkOrder { at: Register },
    /// Lowers the MSS option of a TCP packet to the register's value.
    ClampMss { at: Register },
    /// Ends the chain.
    Verdict(Verdict),
    /// An expression that our rules never contain.
    Foreign(String),
}
