//! A builder that composes nftables rules from named matches and actions.

use crate::Prefix;
use crate::expr::{Compare, CtKey, End, Expr, HeaderBase, MetaKey, Slot, Verdict};
use crate::ruleset::{Rule, interface_key};
use jaco_model::name::{BRIDGE_PREFIX, MESH_INTERFACE};
use jaco_model::spec::PortSpec;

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

/// Header fields as (header, offset, length): RFC 791, RFC 9293, RFC 768, RFC 792.
const SOURCE: (HeaderBase, u32, u32) = (HeaderBase::Network, 12, 4);
const DESTINATION: (HeaderBase, u32, u32) = (HeaderBase::Network, 16, 4);
const DESTINATION_PORT: (HeaderBase, u32, u32) = (HeaderBase::Transport, 2, 2);
const ICMP_TYPE: (HeaderBase, u32, u32) = (HeaderBase::Transport, 0, 1);
const TCP_FLAGS: (HeaderBase, u32, u32) = (HeaderBase::Transport, 13, 1);

/// The 16-bit word that contains the DSCP; the header checksum is updated in such words.
const DSCP: (HeaderBase, u32, u32) = (HeaderBase::Network, 0, 2);

/// DSCP 63, from the pool for local use (RFC 2474 §6), tags the first packet to a slot address.
/// Unlike a firewall mark, it crosses the mesh.
const SLOT_TAG: [u8; 2] = [0, 0xfc];

/// First byte of an IPv4 header with eight bytes of options, which are `OPTION` and `CLIENT`.
const WITH_OPTION: u8 = 0x47;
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
pub(crate) enum Part {
    /// Name of the input interface.
    InName,
    /// Name of the output interface.
    OutName,
    /// A whole address.
    Address(End),
    /// An address masked to this prefix length.
    Block(End, u8),
    /// The destination port.
    Port,
}

/// Builds a rule. All matches must hold for its action to run.
#[derive(Debug, Default)]
pub(crate) struct Builder(Vec<Expr>);

/// The register in which most values are compared.
const FIRST: Slot = Slot(0);

/// The register for the result of a map lookup. It lies beyond the longest key.
const MAPPED: Slot = Slot(8);

impl Builder {
    /// Starts a rule that matches every packet.
    pub(crate) fn new() -> Builder {
        Builder::default()
    }

    pub(crate) fn ipv4() -> Builder {
        Builder::new().family(IPV4)
    }

    pub(crate) fn ipv6() -> Builder {
        Builder::new().family(IPV6)
    }

    fn family(self, family: u8) -> Builder {
        self.meta(MetaKey::Family).compare(Compare::Equal, vec![family])
    }

    /// Matches any of our bridges, by name prefix.
    pub(crate) fn bridge(self, side: Side) -> Builder {
        self.interface(side, Compare::Equal, BRIDGE_PREFIX.as_bytes().to_vec())
    }

    /// Matches the mesh interface.
    pub(crate) fn mesh(self, side: Side) -> Builder {
        self.interface(side, Compare::Equal, interface_key(MESH_INTERFACE).to_vec())
    }

    /// Matches interfaces other than our bridges and the mesh.
    pub(crate) fn not_ours(self, side: Side) -> Builder {
        let mesh = interface_key(MESH_INTERFACE).to_vec();
        self.interface(side, Compare::Differ, BRIDGE_PREFIX.as_bytes().to_vec()).interface(
            side,
            Compare::Differ,
            mesh,
        )
    }

    /// Matches interfaces other than loopback.
    pub(crate) fn not_loopback(self, side: Side) -> Builder {
        self.interface(side, Compare::Differ, interface_key("lo").to_vec())
    }

    fn interface(self, side: Side, with: Compare, value: Vec<u8>) -> Builder {
        let key = match side {
            Side::In => MetaKey::InName,
            Side::Out => MetaKey::OutName,
        };
        self.meta(key).compare(with, value)
    }

    /// Matches if the address is inside `prefix`.
    pub(crate) fn within(self, end: End, prefix: Prefix) -> Builder {
        self.address(place(end), prefix, Compare::Equal)
    }

    /// Matches if the address is outside `prefix`.
    pub(crate) fn outside(self, end: End, prefix: Prefix) -> Builder {
        self.address(place(end), prefix, Compare::Differ)
    }

    fn address(self, field: (HeaderBase, u32, u32), prefix: Prefix, with: Compare) -> Builder {
        let mut rule = self.payload(field, FIRST);
        if prefix.len() < 32 {
            rule.0.push(Expr::Mask { at: FIRST, mask: prefix.mask().octets().to_vec() });
        }
        rule.compare(with, prefix.base().octets().to_vec())
    }

    /// Matches if `set` contains the concatenation of `parts`.
    pub(crate) fn listed(self, parts: &[Part], set: &str) -> Builder {
        self.looked_up(parts, set, false)
    }

    /// Matches if `set` does not contain the concatenation of `parts`.
    pub(crate) fn unlisted(self, parts: &[Part], set: &str) -> Builder {
        self.looked_up(parts, set, true)
    }

    fn looked_up(self, parts: &[Part], set: &str, inverted: bool) -> Builder {
        self.key(parts).with(Expr::Lookup { set: set.to_owned(), at: FIRST, inverted })
    }

    /// Matches if `map` has the key `parts`, and loads its value for [`Builder::translate`].
    pub(crate) fn mapped(self, parts: &[Part], map: &str) -> Builder {
        self.key(parts).with(Expr::Map { set: map.to_owned(), at: FIRST, to: MAPPED })
    }

    /// Applies NAT to the address that [`Builder::map_lookup`] loaded.
    pub(crate) fn translate(self, end: End) -> Rule {
        Rule(self.with(Expr::Nat { end, at: MAPPED }).0)
    }

    /// Applies SNAT to the client address that the port balancer put into an IP option. Clients in
    /// the pool are skipped: on the same bridge, replies would reach them directly and bypass the
    /// NAT.
    pub(crate) fn show_client(self, pool: Prefix) -> Rule {
        let long =
            self.payload(VERSION_AND_LENGTH, FIRST).compare(Compare::Equal, vec![WITH_OPTION]);
        let named =
            long.payload(OPTION, FIRST).compare(Compare::Equal, PortSpec::CLIENT_OPTION.to_vec());
        named.address(CLIENT, pool, Compare::Differ).payload(CLIENT, MAPPED).translate(End::Source)
    }

    /// Tags the packet as sent to a slot address.
    pub(crate) fn tag(self) -> Builder {
        let set = Expr::SetBits { at: FIRST, bits: SLOT_TAG.to_vec() };
        self.payload(DSCP, FIRST).with(set).with(Expr::StoreDscp { at: FIRST })
    }

    /// Matches packets with the [`Builder::tag`]. Any sender can set the tag, so it must not grant
    /// access.
    pub(crate) fn tagged(self) -> Builder {
        let mask = Expr::Mask { at: FIRST, mask: SLOT_TAG.to_vec() };
        self.payload(DSCP, FIRST).with(mask).compare(Compare::Equal, SLOT_TAG.to_vec())
    }

    fn with(mut self, expr: Expr) -> Builder {
        self.0.push(expr);
        self
    }

    fn key(mut self, parts: &[Part]) -> Builder {
        let mut slot = 0;
        for part in parts {
            let at = Slot(slot);
            slot += 1;
            match *part {
                Part::InName => {
                    self.0.push(Expr::Meta { key: MetaKey::InName, to: at });
                    // An interface name occupies four registers.
                    slot += 3;
                }
                Part::OutName => {
                    self.0.push(Expr::Meta { key: MetaKey::OutName, to: at });
                    slot += 3;
                }
                Part::Address(end) => self = self.payload(place(end), at),
                Part::Block(end, len) => {
                    self = self.payload(place(end), at);
                    let mask = Prefix::new(std::net::Ipv4Addr::UNSPECIFIED, len).mask();
                    self.0.push(Expr::Mask { at, mask: mask.octets().to_vec() });
                }
                Part::Port => self = self.payload(DESTINATION_PORT, at),
            }
        }

        self
    }

    /// Matches `ct state established,related`.
    pub(crate) fn established(self) -> Builder {
        self.ct(CtKey::State, CT_ESTABLISHED | CT_RELATED)
    }

    /// Matches `ct state invalid`.
    pub(crate) fn invalid(self) -> Builder {
        self.ct(CtKey::State, CT_INVALID)
    }

    /// Matches `ct status dnat`.
    pub(crate) fn redirected(self) -> Builder {
        self.ct(CtKey::Status, CT_STATUS_DNAT)
    }

    fn ct(mut self, key: CtKey, bits: u32) -> Builder {
        self.0.push(Expr::Ct { key, to: FIRST });
        self.0.push(Expr::Mask { at: FIRST, mask: bits.to_ne_bytes().to_vec() });
        self.compare(Compare::Differ, vec![0; 4])
    }

    /// Matches a transport protocol.
    pub(crate) fn protocol(self, number: u8) -> Builder {
        self.meta(MetaKey::Protocol).compare(Compare::Equal, vec![number])
    }

    /// Matches a destination port. Must follow [`Builder::protocol`].
    pub(crate) fn port(self, port: u16) -> Builder {
        self.payload(DESTINATION_PORT, FIRST).compare(Compare::Equal, port.to_be_bytes().to_vec())
    }

    /// Matches an ICMP echo request.
    pub(crate) fn echo_request(self) -> Builder {
        let icmp = self.protocol(ICMP);
        icmp.payload(ICMP_TYPE, FIRST).compare(Compare::Equal, vec![ECHO_REQUEST])
    }

    /// Matches TCP SYN and SYN-ACK packets.
    pub(crate) fn syn(self) -> Builder {
        let mut rule = self.protocol(TCP).payload(TCP_FLAGS, FIRST);
        rule.0.push(Expr::Mask { at: FIRST, mask: vec![TCP_SYN | TCP_RST] });
        rule.compare(Compare::Equal, vec![TCP_SYN])
    }

    fn meta(mut self, key: MetaKey) -> Builder {
        self.0.push(Expr::Meta { key, to: FIRST });
        self
    }

    fn payload(mut self, (base, offset, len): (HeaderBase, u32, u32), to: Slot) -> Builder {
        self.0.push(Expr::Payload { base, offset, len, to });
        self
    }

    fn compare(mut self, with: Compare, value: Vec<u8>) -> Builder {
        self.0.push(Expr::Cmp { at: FIRST, with, value });
        self
    }

    pub(crate) fn accept(mut self) -> Rule {
        self.0.push(Expr::Verdict(Verdict::Accept));
        Rule(self.0)
    }

    /// Drops the packet and increments the counter of `reason`.
    pub(crate) fn drop(mut self, reason: &str) -> Rule {
        self.0.push(Expr::Count(counter(reason)));
        self.0.push(Expr::Verdict(Verdict::Drop));
        Rule(self.0)
    }

    /// Applies SNAT to the address of the output interface. The port is kept if it is free, which
    /// peer-to-peer protocols rely on.
    pub(crate) fn masquerade(mut self) -> Rule {
        self.0.push(Expr::Masquerade { random: false });
        Rule(self.0)
    }

    /// Clamps the TCP MSS to that of the route.
    pub(crate) fn clamp(mut self) -> Rule {
        self.0.push(Expr::RouteSegment { to: FIRST });
        self.0.push(Expr::ToNetworkOrder { at: FIRST });
        self.0.push(Expr::ClampSegment { at: FIRST });
        Rule(self.0)
    }
}

/// Returns the counter name of a drop reason.
pub(crate) fn counter(reason: &str) -> String {
    format!("drop_{reason}")
}

fn place(end: End) -> (HeaderBase, u32, u32) {
    match end {
        End::Source => SOURCE,
        End::Destination => DESTINATION,
    }
}
