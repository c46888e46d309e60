//! Generic receive offload (GRO): coalesces TCP segments into large frames for the kernel.
//!
//! Only consecutive segments of a flow are merged, and only if segmenting the frame again yields
//! the same packets. Coalescing is therefore invisible to the receiver.

use super::{
    GSO_TCPV4, HEADER, Layout, NEEDS_CSUM, TCP_CHECKSUM_OFFSET, VirtioNetHeader, checksum,
};

/// Maximum number of segments in a frame.
const PACKETS_MAX: usize = 64;
/// Maximum size of an IPv4 packet.
const BYTES_MAX: usize = 65_535;
/// TCP flags. A segment with PSH ends its frame.
const ACK: u8 = 0x10;
const PSH: u8 = 0x08;

/// Buffers packets for the kernel and merges consecutive TCP segments.
#[derive(Debug, Default)]
pub(in crate::helper) struct Coalescer {
    groups: Vec<Group>,
    /// Buffers of earlier groups, kept for reuse.
    spare: Vec<Vec<u8>>,
}

/// One or more packets that are written as one frame.
#[derive(Debug)]
struct Group {
    /// The virtio-net header followed by the packet.
    frame: Vec<u8>,
    /// Addresses and ports; `None` unless the packet is TCP.
    flow: Option<[u8; 12]>,
    layout: Layout,
    /// Payload size of the first segment.
    size: usize,
    count: usize,
    /// Expected sequence number of the next segment; `None` if the group is closed.
    next: Option<u32>,
}

impl Coalescer {
    /// Adds a packet. Returns true if a following segment could be merged with it.
    pub(in crate::helper) fn add(&mut self, packet: &[u8]) -> bool {
        let found = Layout::of(packet);
        let flow = found.and_then(|layout| flow(packet, layout));
        // Only the newest group of a flow may grow; otherwise its segments would be reordered.
        if let (Some(layout), Some(flow)) = (found, flow)
            && let Some(last) = self.groups.iter_mut().rev().find(|group| group.flow == Some(flow))
            && last.can_append(packet, layout)
        {
            last.push(packet, layout);
            return last.next.is_some();
        }
        let mut frame = self.spare.pop().unwrap_or_default();
        frame.clear();
        VirtioNetHeader::default().write(&mut frame);
        frame.extend_from_slice(packet);
        let layout = found.unwrap_or(Layout { tcp: 0, data: 0 });
        let size = packet.len() - layout.data;
        let next = found.filter(|layout| size > 0 && may_begin(packet, *layout));
        let next = next.map(|layout| sequence(packet, layout).wrapping_add(size as u32));
        self.groups.push(Group { frame, flow, layout, size, count: 1, next });
        next.is_some()
    }

    /// Returns the number of buffered frames.
    pub(in crate::helper) fn len(&self) -> usize {
        self.groups.len()
    }

    /// Removes and returns all frames in order.
    pub(in crate::helper) fn take(&mut self) -> impl Iterator<Item = &[u8]> {
        for group in &mut self.groups {
            group.finish();
        }
        let groups = &mut self.groups;
        let spare = &mut self.spare;
        let from = spare.len();
        spare.extend(groups.drain(..).map(|group| group.frame));
        // Buffers are reused last in, first out, which keeps their number small.
        spare.iter().skip(from).map(Vec::as_slice)
    }
}

impl Group {
    fn packet(&self) -> &[u8] {
        self.frame.get(HEADER..).unwrap_or_default()
    }

    /// Returns true if `packet`, which belongs to the same flow, can be appended.
    fn can_append(&self, packet: &[u8], layout: Layout) -> bool {
        let own = self.packet();
        let data = packet.len() - layout.data;
        let same = |range: std::ops::Range<usize>| own.get(range.clone()) == packet.get(range);
        let Layout { tcp, data: end } = layout;
        self.layout == layout
            && self.next == Some(sequence(packet, layout))
            && data > 0
            && data <= self.size
            && self.count < PACKETS_MAX
            && own.len() + data <= BYTES_MAX
            // IP version and TOS; fragment field and TTL; IP options.
            && same(0..2)
            && same(6..9)
            && same(20..tcp)
            // TCP acknowledgement number, data offset, window, urgent pointer and options.
            && same(tcp + 8..tcp + 13)
            && same(tcp + 14..tcp + 16)
            && same(tcp + 18..end)
            && is_mergeable(packet, layout)
    }

    fn push(&mut self, packet: &[u8], layout: Layout) {
        let data = packet.get(layout.data..).unwrap_or_default();
        self.frame.extend_from_slice(data);
        self.count += 1;
        let flags = packet[layout.tcp + 13];
        self.frame[HEADER + layout.tcp + 13] |= flags;
        let is_last = data.len() < self.size || flags & PSH != 0;
        self.next =
            if is_last { None } else { self.next.map(|at| at.wrapping_add(data.len() as u32)) };
    }

    /// Writes the GSO header, the length and the checksums of a frame with several segments.
    fn finish(&mut self) {
        if self.count < 2 {
            return;
        }
        let Layout { tcp, data } = self.layout;
        let vnet = VirtioNetHeader {
            flags: NEEDS_CSUM,
            gso_type: GSO_TCPV4,
            headers: data as u16,
            size: self.size as u16,
            csum_start: tcp as u16,
            csum_offset: TCP_CHECKSUM_OFFSET as u16,
        };
        let mut header = Vec::with_capacity(HEADER);
        vnet.write(&mut header);
        let (before, packet) = self.frame.split_at_mut(HEADER);
        before.copy_from_slice(&header);
        checksum::put(packet, 2, packet.len() as u16);
        checksum::finish_ip(packet, tcp);
        // With `NEEDS_CSUM`, the kernel expects only the sum of the pseudo-header here.
        let part = checksum::fold(checksum::pseudo_header(packet, packet.len() - tcp));
        checksum::put(packet, tcp + TCP_CHECKSUM_OFFSET, part);
    }
}

/// Returns the addresses and ports that identify the flow.
fn flow(packet: &[u8], layout: Layout) -> Option<[u8; 12]> {
    let mut flow = [0; 12];
    flow[..8].copy_from_slice(packet.get(12..20)?);
    flow[8..].copy_from_slice(packet.get(layout.tcp..layout.tcp + 4)?);
    Some(flow)
}

fn sequence(packet: &[u8], layout: Layout) -> u32 {
    let bytes = packet.get(layout.tcp + 4..layout.tcp + 8);
    bytes.and_then(|bytes| bytes.try_into().ok()).map_or(0, u32::from_be_bytes)
}

/// Returns true if further segments may be appended to this first one.
fn may_begin(packet: &[u8], layout: Layout) -> bool {
    packet[layout.tcp + 13] & PSH == 0 && is_mergeable(packet, layout)
}

/// Returns true if the segment has DF set, no flags but ACK and PSH, the right length and valid
/// checksums. Merging recomputes the checksums and would otherwise hide corruption.
fn is_mergeable(packet: &[u8], layout: Layout) -> bool {
    let length = usize::from(u16::from_be_bytes([packet[2], packet[3]]));
    let has_df = packet[6] & 0x40 != 0;
    let flags = packet[layout.tcp + 13];
    has_df
        && length == packet.len()
        && flags & !PSH == ACK
        && checksum::fold(checksum::add(0, &packet[..layout.tcp])) == 0xffff
        && checksum::is_valid(packet, layout.tcp)
}
