//! Ethernet frames with ARP packets for IPv4 (RFC 826), as RFC 5227 uses them.

use crate::{Mac, Packet, PacketKind};
use std::net::Ipv4Addr;

/// The EtherType of ARP.
pub const PROTOCOL: u16 = 0x0806;

/// The length of a frame without its padding.
pub const FRAME_LEN: usize = 42;

/// The EtherType, then Ethernet and IPv4 with the lengths of their addresses.
const FORMAT: [u8; 8] = [0x08, 0x06, 0x00, 0x01, 0x08, 0x00, 6, 4];
const REQUEST: [u8; 2] = [0, 1];
const BROADCAST: [u8; 6] = [0xff; 6];

/// Returns a request for `target`. Without a `sender` it is a probe, which changes no host's cache.
pub fn request(from: Mac, sender: Option<Ipv4Addr>, target: Ipv4Addr) -> Vec<u8> {
    let sender = sender.unwrap_or(Ipv4Addr::UNSPECIFIED).octets();
    let target = target.octets();
    let fields: [&[u8]; 8] =
        [&BROADCAST, &from.0, &FORMAT, &REQUEST, &from.0, &sender, &[0; 6], &target];
    fields.concat()
}

/// Returns the request that makes the hosts on the link send the packets for `address` to `from`.
pub fn announcement(from: Mac, address: Ipv4Addr) -> Vec<u8> {
    request(from, Some(address), address)
}

/// Returns the claim that a frame makes to `address`, if it makes one.
pub fn parse(frame: &[u8], address: Ipv4Addr) -> Option<Packet> {
    let frame: &[u8; FRAME_LEN] = frame.first_chunk()?;
    if frame[12..20] != FORMAT {
        return None;
    }
    let from = Mac(frame[22..28].try_into().ok()?);
    let sender = &frame[28..32];
    let target = &frame[38..42];
    let kind = if sender == address.octets() {
        PacketKind::Answer
    } else if frame[20..22] == REQUEST && sender == [0; 4] && target == address.octets() {
        PacketKind::Probe
    } else {
        return None;
    };
    Some(Packet { kind, address: address.into(), from })
}

#[cfg(test)]
mod tests {
    use super::*;

    const FROM: Mac = Mac([2, 0, 0, 0, 0, 7]);
    const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 168, 1, 50);
    const OTHER: Ipv4Addr = Ipv4Addr::new(192, 168, 1, 7);

    #[test]
    fn only_probes_and_packets_from_the_address_are_claims() {
        let kind = |frame: Vec<u8>| parse(&frame, ADDRESS).map(|packet| packet.kind);
        assert_eq!(kind(request(FROM, None, ADDRESS)), Some(PacketKind::Probe));
        assert_eq!(kind(announcement(FROM, ADDRESS)), Some(PacketKind::Answer));
        assert_eq!(kind(request(FROM, Some(ADDRESS), OTHER)), Some(PacketKind::Answer));
        assert_eq!(kind(request(FROM, Some(OTHER), ADDRESS)), None, "a client asks");
        assert_eq!(kind(request(FROM, None, OTHER)), None);
    }

    #[test]
    fn a_padded_frame_is_read_and_a_short_one_is_not() {
        let mut frame = announcement(FROM, ADDRESS);
        assert_eq!(parse(&frame[..FRAME_LEN - 1], ADDRESS), None);
        frame.resize(60, 0);
        assert_eq!(parse(&frame, ADDRESS).unwrap().from.to_string(), "02:00:00:00:00:07");
    }
}
