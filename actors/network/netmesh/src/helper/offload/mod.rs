//! TCP segmentation offload (TSO) and receive coalescing (GRO) for the TUN interface.
//!
//! With `IFF_VNET_HDR`, each packet is preceded by a `struct virtio_net_hdr` (virtio 1.2 §5.1.6).
//! The kernel then reads and writes up to 64 KiB of a TCP stream in one frame, which saves most of
//! its per-packet cost. [`segment()`] splits outgoing frames, and [`coalesce`] merges incoming
//! packets.
//!
//! This module only transforms bytes. The I/O is in `tun.rs`.

mod checksum;
mod coalesce;
mod segment;

#[cfg(test)]
mod tests;

pub(super) use coalesce::Coalescer;
pub(super) use segment::segment;

/// Size of the virtio-net header.
pub(super) const HEADER: usize = 10;
/// Longest packet with its header.
pub(super) const FRAME_MAX: usize = HEADER + 65_535;

/// `VIRTIO_NET_HDR_F_NEEDS_CSUM`: the checksum is partial.
const NEEDS_CSUM: u8 = 1;
/// `VIRTIO_NET_HDR_GSO_TCPV4`.
const GSO_TCPV4: u8 = 1;
/// Protocol number of TCP.
const TCP: u8 = 6;
/// Offset of the checksum in the TCP header.
const TCP_CHECKSUM_OFFSET: usize = 16;

/// `struct virtio_net_hdr`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct VirtioNetHeader {
    /// [`NEEDS_CSUM`] or 0.
    flags: u8,
    /// [`GSO_TCPV4`], or 0 for a single packet. No other type is enabled.
    gso_type: u8,
    /// Size of the IP and TCP headers.
    headers: u16,
    /// Payload size of each segment (`gso_size`).
    size: u16,
    /// Offset at which checksumming starts.
    csum_start: u16,
    /// Offset of the checksum field from `csum_start`.
    csum_offset: u16,
}

impl VirtioNetHeader {
    /// Splits a frame into the header and the packet.
    fn read(frame: &[u8]) -> Option<(VirtioNetHeader, &[u8])> {
        let (header, packet) = frame.split_first_chunk::<HEADER>()?;
        let [flags, gso_type, numbers @ ..] = *header;
        let number = |at: usize| u16::from_ne_bytes([numbers[at], numbers[at + 1]]);
        let headers = number(0);
        let size = number(2);
        let csum_start = number(4);
        let csum_offset = number(6);
        Some((VirtioNetHeader { flags, gso_type, headers, size, csum_start, csum_offset }, packet))
    }

    fn write(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&[self.flags, self.gso_type]);
        for number in [self.headers, self.size, self.csum_start, self.csum_offset] {
            out.extend_from_slice(&number.to_ne_bytes());
        }
    }
}

/// Offsets within a TCP/IPv4 packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Layout {
    /// Start of the TCP header.
    tcp: usize,
    /// Start of the payload.
    data: usize,
}

impl Layout {
    /// Returns `None` for other protocols, fragments and truncated packets.
    fn of(packet: &[u8]) -> Option<Layout> {
        let first = *packet.first()?;
        let protocol = *packet.get(9)?;
        let fragment = u16::from_be_bytes([*packet.get(6)?, *packet.get(7)?]);
        let tcp = usize::from(first & 0x0f) * 4;
        let is_tcp = first >> 4 == 4 && tcp >= 20 && protocol == TCP && fragment & 0x3fff == 0;
        let data = tcp + usize::from(packet.get(tcp + 12)? >> 4) * 4;
        (is_tcp && data >= tcp + 20 && data <= packet.len()).then_some(Layout { tcp, data })
    }
}
