//! TCP segmentation (TSO): splits a GSO frame from the kernel into packets.

use super::{GSO_TCPV4, Layout, NEEDS_CSUM, VirtioNetHeader, checksum};

/// FIN and PSH, which only the last segment keeps.
const LAST_FLAGS: u8 = 0x09;
/// CWR, which only the first segment keeps (RFC 3168 §6.1.2).
const FIRST_FLAGS: u8 = 0x80;

/// Calls `each` for every packet in `frame`, with the slices to concatenate and a function that
/// completes the headers of the copy. A malformed frame yields no packets.
pub(in crate::helper) fn segment(
    frame: &[u8],
    mut each: impl FnMut(&[&[u8]], &mut dyn FnMut(&mut [u8])),
) {
    let Some((vnet, packet)) = VirtioNetHeader::read(frame) else { return };
    match vnet.gso_type {
        0 => each(&[packet], &mut |packet| finish(vnet, packet)),
        GSO_TCPV4 => {
            if let Some(layout) = Layout::of(packet)
                && vnet.size > 0
            {
                segment_tcp(vnet, packet, layout, &mut each);
            }
        }
        // No other GSO type is enabled on the interface.
        _ => {}
    }
}

/// Completes the partial checksum of a single packet.
fn finish(vnet: VirtioNetHeader, packet: &mut [u8]) {
    if vnet.flags & NEEDS_CSUM == 0 {
        return;
    }
    let start = usize::from(vnet.csum_start);
    let at = usize::from(vnet.csum_offset);
    // The checksum field already contains the sum of the pseudo-header.
    let Some(part) = packet.get(start..) else { return };
    let sum = match !checksum::fold(checksum::add(0, part)) {
        // In UDP, zero means "no checksum" (RFC 768).
        0 => 0xffff,
        sum => sum,
    };
    checksum::put(packet, start + at, sum);
}

fn segment_tcp(
    vnet: VirtioNetHeader,
    packet: &[u8],
    Layout { tcp, data }: Layout,
    each: &mut impl FnMut(&[&[u8]], &mut dyn FnMut(&mut [u8])),
) {
    let (headers, data) = packet.split_at(data);
    let size = usize::from(vnet.size);
    let count = data.len().div_ceil(size).max(1);
    let number = |at: usize| headers.get(at..at + 4).and_then(|b| b.try_into().ok());
    let first = number(tcp + 4).map_or(0, u32::from_be_bytes);
    let id = u16::from_be_bytes([headers[4], headers[5]]);
    for index in 0..count {
        let from = index * size;
        let part = data.get(from..data.len().min(from + size)).unwrap_or_default();
        each(&[headers, part], &mut |packet| {
            // IP total length, IP identification and TCP sequence number differ per segment.
            checksum::put(packet, 2, packet.len() as u16);
            checksum::put(packet, 4, id.wrapping_add(index as u16));
            let sequence = first.wrapping_add(from as u32).to_be_bytes();
            packet[tcp + 4..tcp + 8].copy_from_slice(&sequence);
            if index > 0 {
                packet[tcp + 13] &= !FIRST_FLAGS;
            }
            if index + 1 < count {
                packet[tcp + 13] &= !LAST_FLAGS;
            }
            checksum::finish_ip(packet, tcp);
            checksum::finish_tcp(packet, tcp);
        });
    }
}
