//! The Internet checksum (RFC 1071) for IPv4 and TCP.

use super::{TCP, TCP_CHECKSUM_OFFSET};

/// Adds `bytes` to a running ones' complement sum, without folding it.
pub(super) fn add(sum: u64, bytes: &[u8]) -> u64 {
    let (words, left) = bytes.as_chunks();
    let mut total = u128::from(sum);
    for word in words {
        total += u128::from(u64::from_be_bytes(*word));
    }
    let mut rest = [0; 8];
    rest[..left.len()].copy_from_slice(left);
    total += u128::from(u64::from_be_bytes(rest));
    // End-around carry. The first addition can carry again, hence the second.
    let total = (total >> 64) + (total & u128::from(u64::MAX));
    ((total >> 64) + (total & u128::from(u64::MAX))) as u64
}

/// Folds a sum to 16 bits.
pub(super) fn fold(sum: u64) -> u16 {
    let sum = (sum >> 32) + (sum & 0xffff_ffff);
    let sum = (sum >> 16) + (sum & 0xffff);
    let sum = (sum >> 16) + (sum & 0xffff);
    ((sum >> 16) + (sum & 0xffff)) as u16
}

/// Returns the sum of the TCP pseudo-header. `length` covers the TCP header and payload.
pub(super) fn pseudo_header(packet: &[u8], length: usize) -> u64 {
    let addresses = packet.get(12..20).unwrap_or_default();
    add(u64::from(TCP) + length as u64, addresses)
}

/// Writes the checksum of the IPv4 header, which ends at `end`.
pub(super) fn finish_ip(packet: &mut [u8], end: usize) {
    put(packet, 10, 0);
    let sum = !fold(add(0, packet.get(..end).unwrap_or_default()));
    put(packet, 10, sum);
}

/// Writes the checksum of the TCP segment that begins at `start`.
pub(super) fn finish_tcp(packet: &mut [u8], start: usize) {
    put(packet, start + TCP_CHECKSUM_OFFSET, 0);
    let part = packet.get(start..).unwrap_or_default();
    let sum = !fold(add(pseudo_header(packet, part.len()), part));
    put(packet, start + TCP_CHECKSUM_OFFSET, sum);
}

/// Returns true if the TCP checksum is valid.
pub(super) fn is_valid(packet: &[u8], start: usize) -> bool {
    let part = packet.get(start..).unwrap_or_default();
    fold(add(pseudo_header(packet, part.len()), part)) == 0xffff
}

/// Writes a big-endian `u16`. Does nothing if `at` is out of bounds.
pub(super) fn put(packet: &mut [u8], at: usize, value: u16) {
    if let Some(place) = packet.get_mut(at..at + 2) {
        place.copy_from_slice(&value.to_be_bytes());
    }
}
