//! A builder that composes nftables rules from named matches and actions.

use crate::Prefix;
use crate::expr::{AddressField, Compare, CtKey, Expr, HeaderBase, MetaKey, Register, Verdict};
use crate::types::{Rule, interface_key};
use ipnet::IpNet;
use jaco_model::client_address::{self, ClientOption};
use jaco_model::name::{BRIDGE_PREFIX, MESH_INTERFACE};
use jaco_model::private_network;

/// IANA protocol numbers.
pub(crate) const ICMP: u8 = 1;
pub(crate) const TCP: u8 = 6;
pub(crate) const UDP: u8 = 17;

/// `NFPROTO_IPV4` and `NFPROTO_IPV6` of linux/netfilter.h.
const IPV4: u8 = 2;
const IPV6: u8 = 10;

/// Bits of `ct state`: 1 << (`enum ip_conntrack_info` + 1), and 1 for invalid.
const CT_INVALID: u32 = 1;
const CT_ESTABLISHED: u32 = 2;
const CT_RELATED: u32 = 4;

/// `IPS_DST_NAT` of linux/netfilter/nf_conntrack_common.h.
const CT_STATUS_DNAT: u32 = 1 << 5;

/// Header fields as (header, offset, length): RFC 791, RFC 8200, RFC 9293, RFC 768, RFC 792.
const SOURCE: (HeaderBase, u32, u32) = (HeaderBase::Network, 12, 4);
const DESTINATION: (HeaderBase, u32, u32) = (HeaderBase::Network, 16, 4);
const SOURCE_IPV6: (HeaderBase, u32, u32) = (HeaderBase::Network, 8, 16);
const DESTINATION_PORT: (HeaderBase, u32, u32) = (HeaderBase::Transport, 2, 2);
const ICMP_TYPE: (HeaderBase, u32, u32) = (HeaderBase::Transport, 0, 1);
const TCP_FLAGS: (HeaderBase, u32, u32) = (HeaderBase::Transport, 13, 1);

/// The 16-bit word that contains the DSCP; the header checksum is updated in such words.
const DSCP: (HeaderBase, u32, u32) = (HeaderBase::Network, 0, 2);

/// DSCP 63, from the pool for local use (RFC 2474 §6), tags the first packet to a slot address.
/// Unlike a firewall mark, it crosses the mesh.
const SLOT_TAG: [u8; 2] = [0, 0xfc];

const VERSION_AND_LENGTH: (HeaderBase, u32, u32) = (HeaderBase::Network, 0, 1);
const OPTION: (HeaderBase, u32, u32) = (HeaderBase::Network, 20, 4);
const CLIENT: (HeaderBase, u32, u32) = (HeaderBase::Network, 24, 4);

const ECHO_REQUEST: u8 = 8;
const TCP_SYN: u8 = 2;
const TCP_RST: u8 = 4;

/// Selects the input or the output interface of a packet.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Side {
    In,
    Out,
}

/// One field of a concatenated set key.
#[derive(Clone, Copy, Debug)]
pub(crate) enum KeyPart {
    /// Name of the input interface.
    InName,
    /// Name of the output interface.
    OutName,
    /// A whole address.
    Address(AddressField),
    /// An address masked to this prefix length.
    Block(AddressField, u8),
    /// The destination port.
    Port,
    /// The destination port before any DNAT.
    OriginalPort,
}

/// Builds a rule. All matches must hold for its action to run.
#[derive(Debug, Default)]
pub(crate) struct RuleBuilder(Vec<Expr>);

/// The register in which most values are compared.
const FIRST: Register = Register(0);

/// The register for the result of a map lookup. It lies beyond the longest key.
const MAPPED: Register = Register(8);

impl RuleBuilder {
    /// Starts a rule that matches every packet.
    pub(crate) fn new() -> RuleBuilder {
        RuleBuilder::default()
    }

    pub(crate) fn ipv4() -> RuleBuilder {
        RuleBuilder::new().family(IPV4)
    }

    pub(crate) fn ipv6() -> RuleBuilder {
        RuleBuilder::new().family(IPV6)
    }

    fn family(self, family: u8) -> RuleBuilder {
        self.meta(MetaKey::Family).compare(Compare::Equal, vec![family])
    }

    /// Matches any of our bridges, by name prefix.
    pub(crate) fn bridge(self, side: Side) -> RuleBuilder {
        self.interface(side, Compare::Equal, BRIDGE_PREFIX.as_bytes().to_vec())
    }

    /// Matches the mesh interface.
    pub(crate) fn mesh(self, side: Side) -> RuleBuilder {
        self.interface(side, Compare::Equal, interface_key(MESH_INTERFACE).to_vec())
    }

    /// Matches interfaces other than our bridges and the mesh.
    pub(crate) fn not_ours(self, side: Side) -> RuleBuilder {
        let mesh = interface_key(MESH_INTERFACE).to_vec();
        let bridges = BRIDGE_PREFIX.as_bytes().to_vec();
        self.interface(side, Compare::NotEqual, bridges).interface(side, Compare::NotEqual, mesh)
    }

    /// Matches interfaces other than loopback.
    pub(crate) fn not_loopback(self, side: Side) -> RuleBuilder {
        self.interface(side, Compare::NotEqual, interface_key("lo").to_vec())
    }

    fn interface(self, side: Side, with: Compare, value: Vec<u8>) -> RuleBuilder {
        let key = match side {
            Side::In => MetaKey::InName,
            Side::Out => MetaKey::OutName,
        };
        self.meta(key).compare(with, value)
    }

    /// Matches if the address is inside `prefix`.
    pub(crate) fn within(self, end: AddressField, prefix: Prefix) -> RuleBuilder {
        self.address(address_field(end), prefix, Compare::Equal)
    }

    /// Matches if the address is outside `prefix`.
    pub(crate) fn outside(self, end: AddressField, prefix: Prefix) -> RuleBuilder {
        self.address(address_field(end), prefix, Compare::NotEqual)
    }

    /// Matches an IPv4 packet whose source is in no private network.
    pub(crate) fn public_ipv4(self) -> RuleBuilder {
        private_network::NETWORKS.into_iter().fold(self, |rule, network| match network {
            IpNet::V4(network) => rule.outside(AddressField::Source, network.into()),
            IpNet::V6(_) => rule,
        })
    }

    /// Matches an IPv6 packet whose source is in no private network.
    pub(crate) fn public_ipv6(self) -> RuleBuilder {
        private_network::NETWORKS.into_iter().fold(self, |rule, network| match network {
            IpNet::V4(_) => rule,
            IpNet::V6(network) => rule
                .payload(SOURCE_IPV6, FIRST)
                .with(Expr::Mask { at: FIRST, mask: network.netmask().octets().to_vec() })
                .compare(Compare::NotEqual, network.network().octets().to_vec()),
        })
    }

    fn address(self, field: (HeaderBase, u32, u32), prefix: Prefix, with: Compare) -> RuleBuilder {
        let mut rule = self.payload(field, FIRST);
        if prefix.len() < 32 {
            rule.0.push(Expr::Mask { at: FIRST, mask: prefix.mask().octets().to_vec() });
        }
        rule.compare(with, prefix.base().octets().to_vec())
    }

    /// Matches if `set` contains the concatenation of `parts`.
    pub(crate) fn in_set(self, parts: &[KeyPart], set: &str) -> RuleBuilder {
        self.lookup(parts, set, false)
    }

    /// Matches if `set` does not contain the concatenation of `parts`.
    pub(crate) fn not_in_set(self, parts: &[KeyPart], set: &str) -> RuleBuilder {
        self.lookup(parts, set, true)
    }

    fn lookup(self, parts: &[KeyPart], set: &str, inverted: bool) -> RuleBuilder {
        self.key(parts).with(Expr::Lookup { set: set.to_owned(), at: FIRST, inverted })
    }

    /// Matches if `map` has the key `parts`, and loads its value for [`RuleBuilder::translate`].
    pub(crate) fn map_lookup(self, parts: &[KeyPart], map: &str) -> RuleBuilder {
        self.key(parts).with(Expr::Map { set: map.to_owned(), at: FIRST, to: MAPPED })
    }

    /// Applies NAT to the address that [`RuleBuilder::map_lookup`] loaded.
    pub(crate) fn translate(self, end: AddressField) -> Rule {
        Rule(self.with(Expr::Nat { end, at: MAPPED }).0)
    }

    /// Applies SNAT to the client address that the port balancer put into an IP option. Clients in
    /// the pool are skipped: on the same bridge, replies would reach them directly and bypass the
    /// NAT.
    pub(crate) fn restore_client_address(self, pool: Prefix) -> Rule {
        self.payload(VERSION_AND_LENGTH, FIRST)
            .compare(Compare::Equal, vec![client_address::VERSION_AND_LENGTH])
            .payload(OPTION, FIRST)
            .with(Expr::Mask { at: FIRST, mask: ClientOption::PREFIX_MASK.to_vec() })
            .compare(Compare::Equal, ClientOption::Plain.prefix().to_vec())
            .address(CLIENT, pool, Compare::NotEqual)
            .payload(CLIENT, MAPPED)
            .translate(AddressField::Source)
    }

    /// Tags the packet as sent to a slot address.
    pub(crate) fn tag(self) -> RuleBuilder {
        let set = Expr::SetBits { at: FIRST, bits: SLOT_TAG.to_vec() };
        self.payload(DSCP, FIRST).with(set).with(Expr::StoreDscp { at: FIRST })
    }

    /// Matches packets with the [`RuleBuilder::tag`]. Any sender can set the tag, so it must not
    /// grant access.
    pub(crate) fn tagged(self) -> RuleBuilder {
        let mask = Expr::Mask { at: FIRST, mask: SLOT_TAG.to_vec() };
        self.payload(DSCP, FIRST).with(mask).compare(Compare::Equal, SLOT_TAG.to_vec())
    }

    fn with(mut self, expr: Expr) -> RuleBuilder {
        self.0.push(expr);
        self
    }

    fn key(mut self, parts: &[KeyPart]) -> RuleBuilder {
        let mut register = 0;
        for part in parts {
            let at = Register(register);
            register += 1;
            match *part {
                KeyPart::InName => {
                    self.0.push(Expr::Meta { key: MetaKey::InName, to: at });
                    // An interface name occupies four registers.
                    register += 3;
                }
                KeyPart::OutName => {
                    self.0.push(Expr::Meta { key: MetaKey::OutName, to: at });
                    register += 3;
                }
                KeyPart::Address(end) => self = self.payload(address_field(end), at),
                KeyPart::Block(end, len) => {
                    self = self.payload(address_field(end), at);
                    let mask = Prefix::new(std::net::Ipv4Addr::UNSPECIFIED, len).mask();
                    self.0.push(Expr::Mask { at, mask: mask.octets().to_vec() });
                }
                KeyPart::Port => self = self.payload(DESTINATION_PORT, at),
                KeyPart::OriginalPort => self.0.push(Expr::Ct { key: CtKey::OriginalPort, to: at }),
            }
        }

        self
    }

    /// Matches `ct state established,related`.
    pub(crate) fn established(self) -> RuleBuilder {
        self.ct(CtKey::State, CT_ESTABLISHED | CT_RELATED)
    }

    /// Matches `ct state invalid`.
    pub(crate) fn invalid(self) -> RuleBuilder {
        self.ct(CtKey::State, CT_INVALID)
    }

    /// Matches `ct status dnat`.
    pub(crate) fn redirected(self) -> RuleBuilder {
        self.ct(CtKey::Status, CT_STATUS_DNAT)
    }

    fn ct(mut self, key: CtKey, bits: u32) -> RuleBuilder {
        self.0.push(Expr::Ct { key, to: FIRST });
        self.0.push(Expr::Mask { at: FIRST, mask: bits.to_ne_bytes().to_vec() });
        self.compare(Compare::NotEqual, vec![0; 4])
    }

    /// Matches a transport protocol.
    pub(crate) fn protocol(self, number: u8) -> RuleBuilder {
        self.meta(MetaKey::Protocol).compare(Compare::Equal, vec![number])
    }

    /// Matches a destination port. Must follow [`RuleBuilder::protocol`].
    pub(crate) fn port(self, port: u16) -> RuleBuilder {
        self.payload(DESTINATION_PORT, FIRST).compare(Compare::Equal, port.to_be_bytes().to_vec())
    }

    /// Matches an ICMP echo request.
    pub(crate) fn echo_request(self) -> RuleBuilder {
        let icmp = self.protocol(ICMP);
        icmp.payload(ICMP_TYPE, FIRST).compare(Compare::Equal, vec![ECHO_REQUEST])
    }

    /// Matches TCP SYN and SYN-ACK packets.
    pub(crate) fn syn(self) -> RuleBuilder {
        let mut rule = self.protocol(TCP).payload(TCP_FLAGS, FIRST);
        rule.0.push(Expr::Mask { at: FIRST, mask: vec![TCP_SYN | TCP_RST] });
        rule.compare(Compare::Equal, vec![TCP_SYN])
    }

    fn meta(self, key: MetaKey) -> RuleBuilder {
        self.with(Expr::Meta { key, to: FIRST })
    }

    fn payload(self, (base, offset, len): (HeaderBase, u32, u32), to: Register) -> RuleBuilder {
        self.with(Expr::Payload { base, offset, len, to })
    }

    fn compare(self, with: Compare, value: Vec<u8>) -> RuleBuilder {
        self.with(Expr::Cmp { at: FIRST, with, value })
    }

    pub(crate) fn accept(self) -> Rule {
        Rule(self.with(Expr::Verdict(Verdict::Accept)).0)
    }

    /// Drops the packet and increments the counter of `reason`.
    pub(crate) fn drop(self, reason: &str) -> Rule {
        Rule(self.with(Expr::Count(counter(reason))).with(Expr::Verdict(Verdict::Drop)).0)
    }

    /// Applies SNAT to the address of the output interface. The port is kept if it is free, which
    /// peer-to-peer protocols rely on.
    pub(crate) fn masquerade(self) -> Rule {
        Rule(self.with(Expr::Masquerade { random: false }).0)
    }

    /// Clamps the TCP MSS to that of the route.
    pub(crate) fn clamp(mut self) -> Rule {
        self.0.push(Expr::RouteMss { to: FIRST });
        self.0.push(Expr::ToNetworkOrder { at: FIRST });
        self.0.push(Expr::ClampMss { at: FIRST });
        Rule(self.0)
    }
}

/// Returns the counter name of a drop reason.
pub(crate) fn counter(reason: &str) -> String {
    format!("drop_{reason}")
}

fn address_field(end: AddressField) -> (HeaderBase, u32, u32) {
    match end {
        AddressField::Source => SOURCE,
        AddressField::Destination => DESTINATION,
    }
}
