//! Neighbour solicitations and advertisements for IPv6 (RFC 4861). The kernel adds the checksum.

use crate::{Mac, Packet, PacketKind};
use std::net::Ipv6Addr;

/// The ICMPv6 type of an advertisement.
pub const ADVERTISEMENT: u8 = 136;
const SOLICITATION: u8 = 135;

/// Receivers drop a message with another hop limit.
pub const HOP_LIMIT: u32 = 255;

/// The flag that makes a receiver replace the link address that it has.
const OVERRIDE: u8 = 0x20;

/// The options with the link address of the sender and of the target.
const SOURCE_OPTION: u8 = 1;
const TARGET_OPTION: u8 = 2;
/// The unit of an option's length.
const OPTION_UNIT: usize = 8;

const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
const SOLICITED_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00, 0);

/// Returns the destination and the bytes of a request for `target`.
pub fn solicitation(from: Mac, target: Ipv6Addr) -> (Ipv6Addr, Vec<u8>) {
    let group = Ipv6Addr::from_bits(SOLICITED_NODES.to_bits() | (target.to_bits() & 0xff_ffff));
    (group, message([SOLICITATION, 0, SOURCE_OPTION], target, from))
}

/// Returns those of the message that makes the link send the packets for `address` to `from`.
pub fn announcement(from: Mac, address: Ipv6Addr) -> (Ipv6Addr, Vec<u8>) {
    (ALL_NODES, message([ADVERTISEMENT, OVERRIDE, TARGET_OPTION], address, from))
}

fn message([kind, flags, option]: [u8; 3], target: Ipv6Addr, mac: Mac) -> Vec<u8> {
    let target = target.octets();
    let fields: [&[u8]; 4] = [&[kind, 0, 0, 0, flags, 0, 0, 0], &target, &[option, 1], &mac.0];
    fields.concat()
}

/// Returns the claim that a message makes to `address`, if it makes one.
pub fn parse(message: &[u8], address: Ipv6Addr) -> Option<Packet> {
    let (header, mut options) = message.split_first_chunk::<24>()?;
    if header[0] != ADVERTISEMENT || header[8..] != address.octets() {
        return None;
    }
    loop {
        let [kind, length, mac @ ..] = *options.first_chunk::<OPTION_UNIT>()?;
        if kind == TARGET_OPTION {
            return Some(Packet {
                kind: PacketKind::Answer,
                address: address.into(),
                from: Mac(mac),
            });
        }
        if length == 0 {
            return None;
        }
        options = options.get(usize::from(length) * OPTION_UNIT..)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FROM: Mac = Mac([2, 0, 0, 0, 0, 7]);
    const ADDRESS: Ipv6Addr = Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0x1234, 0x5678);

    #[test]
    fn only_an_advertisement_of_the_address_is_a_claim() {
        let (group, request) = solicitation(FROM, ADDRESS);
        assert_eq!(group.to_string(), "ff02::1:ff34:5678");
        assert_eq!(parse(&request, ADDRESS), None);
        let (_, advertisement) = announcement(FROM, ADDRESS);
        assert_eq!(parse(&advertisement, ADDRESS).unwrap().from, FROM);
        assert_eq!(parse(&advertisement, Ipv6Addr::LOCALHOST), None);
    }

    #[test]
    fn other_options_are_skipped_unless_their_length_is_wrong() {
        for (length, is_read) in [(1, true), (0, false), (9, false)] {
            let (_, mut message) = announcement(FROM, ADDRESS);
            let target = message.split_off(24);
            message.extend([14, length, 0, 0, 0, 0, 0, 0]);
            message.extend(target);
            assert_eq!(parse(&message, ADDRESS).is_some(), is_read, "{length}");
        }
    }
}
