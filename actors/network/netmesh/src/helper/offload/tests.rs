//! Tests of segmentation, coalescing and checksums, including malformed input.

use super::*;
use proptest::prelude::*;

/// Builds a TCP packet with valid checksums.
fn tcp(port: u16, sequence: u32, flags: u8, data: &[u8]) -> Vec<u8> {
    let mut packet = vec![0x45, 0, 0, 0, 0, 7, 0x40, 0, 64, TCP, 0, 0, 10, 80, 0, 1, 10, 80, 0, 2];
    packet.extend_from_slice(&port.to_be_bytes());
    packet.extend_from_slice(&80_u16.to_be_bytes());
    packet.extend_from_slice(&sequence.to_be_bytes());
    // Acknowledgement, data offset (with a timestamp option), flags, window, checksum, urgent
    // pointer.
    packet.extend_from_slice(&[0, 0, 0, 9, 0x80, flags, 1, 0, 0, 0, 0, 0]);
    packet.extend_from_slice(&[1, 1, 8, 10, 0, 0, 0, 1, 0, 0, 0, 2]);
    packet.extend_from_slice(data);
    let length = packet.len() as u16;
    checksum::put(&mut packet, 2, length);
    checksum::finish_ip(&mut packet, 20);
    checksum::finish_tcp(&mut packet, 20);
    packet
}

fn bytes(count: usize, first: usize) -> Vec<u8> {
    (first..first + count).map(|at| (at % 251) as u8).collect()
}

fn segment_all(frame: &[u8]) -> Vec<Vec<u8>> {
    let mut packets = Vec::new();
    segment(frame, |parts, finish| {
        let mut packet = parts.concat();
        finish(&mut packet);
        packets.push(packet);
    });
    packets
}

fn coalesce_all(packets: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let mut coalescer = Coalescer::default();
    for packet in packets {
        let _ = coalescer.add(packet);
    }
    let frames: Vec<Vec<u8>> = coalescer.take().map(<[u8]>::to_vec).collect();
    assert_eq!(coalescer.take().count(), 0);
    frames
}

/// Sets the IP identification, which segmentation assigns consecutively.
fn with_id(mut packet: Vec<u8>, id: u16) -> Vec<u8> {
    checksum::put(&mut packet, 4, id);
    checksum::finish_ip(&mut packet, 20);
    packet
}

#[test]
fn the_checksum_matches_the_rfc_example() {
    // RFC 1071, 3.
    let example = [0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7];
    assert_eq!(checksum::fold(checksum::add(0, &example)), 0xddf2);
    assert_eq!(checksum::fold(checksum::add(0, &[0xff; 4_096])), 0xffff);
    assert_eq!(checksum::fold(checksum::add(0, &[1])), 0x0100);
}

#[test]
fn segmenting_a_coalesced_frame_yields_the_same_packets() {
    let mut packets: Vec<Vec<u8>> = (0..9_u16)
        .map(|at| with_id(tcp(1, u32::from(at) * 1_000, 0x10, &bytes(1_000, at.into())), 7 + at))
        .collect();
    packets.push(with_id(tcp(1, 9_000, 0x18, &bytes(300, 5)), 16));
    let frames = coalesce_all(&packets);
    assert_eq!(frames.len(), 1);
    let (vnet, whole) = VirtioNetHeader::read(&frames[0]).unwrap();
    assert_eq!((vnet.gso_type, vnet.size, vnet.headers), (GSO_TCPV4, 1_000, 52));
    assert_eq!((vnet.flags, vnet.csum_start, vnet.csum_offset), (NEEDS_CSUM, 20, 16));
    assert_eq!(whole.len(), 52 + 9_300);
    assert_eq!(segment_all(&frames[0]), packets);
}

#[test]
fn mismatched_segments_are_not_coalesced() {
    let first = tcp(1, 0, 0x10, &bytes(100, 0));
    let good = tcp(1, 100, 0x10, &bytes(100, 0));
    assert_eq!(coalesce_all(&[first.clone(), good.clone()]).len(), 1);
    let damaged = |at: usize, bit: u8| {
        let mut packet = good.clone();
        packet[at] ^= bit;
        packet
    };
    let mut service = damaged(1, 4);
    checksum::finish_ip(&mut service, 20);
    let mut fragment = damaged(6, 0x20);
    checksum::finish_ip(&mut fragment, 20);
    let mut window = damaged(34, 1);
    checksum::finish_tcp(&mut window, 20);
    let mut stamp = damaged(51, 1);
    checksum::finish_tcp(&mut stamp, 20);
    for other in [
        tcp(1, 101, 0x10, &bytes(100, 0)),
        tcp(2, 100, 0x10, &bytes(100, 0)),
        tcp(1, 100, 0x10, &bytes(101, 0)),
        tcp(1, 100, 0x10, &[]),
        tcp(1, 100, 0x11, &bytes(100, 0)),
        tcp(1, 100, 0x14, &bytes(100, 0)),
        tcp(1, 100, 0x30, &bytes(100, 0)),
        tcp(1, 100, 0xd0, &bytes(100, 0)),
        service,
        fragment,
        window,
        stamp,
        // Invalid checksums.
        damaged(100, 1),
        damaged(8, 0),
        damaged(11, 1),
    ]
    .into_iter()
    .filter(|other| *other != good)
    {
        let frames = coalesce_all(&[first.clone(), other.clone()]);
        let packets: Vec<&[u8]> = frames.iter().map(|frame| &frame[HEADER..]).collect();
        assert_eq!(packets, [&first, &other]);
    }
}

#[test]
fn a_short_segment_ends_its_frame_and_flows_keep_their_order() {
    let packets = [
        tcp(1, 0, 0x10, &bytes(100, 0)),
        tcp(2, 0, 0x10, &bytes(100, 0)),
        tcp(1, 100, 0x10, &bytes(40, 0)),
        tcp(1, 140, 0x10, &bytes(40, 0)),
        tcp(2, 100, 0x18, &bytes(100, 0)),
        tcp(2, 200, 0x10, &bytes(100, 0)),
        tcp(1, 180, 0x10, &bytes(40, 0)),
    ];
    let sizes: Vec<usize> =
        coalesce_all(&packets).iter().map(|frame| frame.len() - HEADER - 52).collect();
    assert_eq!(sizes, [140, 200, 80, 100]);
}

#[test]
fn only_mergeable_segments_are_buffered() {
    let mut coalescer = Coalescer::default();
    assert!(coalescer.add(&tcp(1, 0, 0x10, &bytes(100, 0))));
    assert!(coalescer.add(&tcp(1, 100, 0x10, &bytes(100, 0))));
    assert!(!coalescer.add(&tcp(1, 200, 0x18, &bytes(100, 0))));
    assert!(!coalescer.add(&tcp(2, 0, 0x18, &bytes(100, 0))));
    assert!(!coalescer.add(&tcp(3, 0, 0x10, &[])));
    assert!(!coalescer.add(&[0x45; 40]));
    assert_eq!(coalescer.len(), 4);
}

#[test]
fn a_partial_checksum_is_completed() {
    let whole = tcp(1, 5, 0x18, &bytes(77, 1));
    let mut unfinished = whole.clone();
    let part = checksum::fold(checksum::pseudo_header(&whole, whole.len() - 20));
    checksum::put(&mut unfinished, 36, part);
    let vnet = VirtioNetHeader {
        flags: NEEDS_CSUM,
        csum_start: 20,
        csum_offset: 16,
        ..VirtioNetHeader::default()
    };
    let mut frame = Vec::new();
    vnet.write(&mut frame);
    frame.extend_from_slice(&unfinished);
    assert_eq!(segment_all(&frame), [whole]);
}

proptest! {
    #[test]
    fn streams_survive(parts in prop::collection::vec((1_u16..4, 1_usize..1_400, any::<bool>()), 1..200)) {
        let mut at = [0_u32; 4];
        let packets: Vec<Vec<u8>> = parts
            .iter()
            .map(|(port, length, push)| {
                let sequence = at[usize::from(*port)];
                at[usize::from(*port)] += *length as u32;
                let flags = if *push { 0x18 } else { 0x10 };
                tcp(*port, sequence, flags, &bytes(*length, sequence as usize))
            })
            .collect();
        let out: Vec<Vec<u8>> = coalesce_all(&packets).iter().flat_map(|frame| segment_all(frame)).collect();
        let of = |packets: &[Vec<u8>], port: u16| -> Vec<Vec<u8>> {
            let own = packets.iter().filter(|packet| packet[20..22] == port.to_be_bytes());
            own.map(|packet| with_id(packet.clone(), 0)).collect()
        };
        for port in 1..4 {
            prop_assert_eq!(of(&out, port), of(&packets, port));
        }
        for packet in &out {
            prop_assert!(checksum::is_valid(packet, 20));
        }
    }

    #[test]
    fn malformed_frames_do_not_panic(
        mut frame in prop::collection::vec(any::<u8>(), 0..200),
        gso_type in 0_u8..4,
        is_ip in any::<bool>(),
    ) {
        if frame.len() > 24 && is_ip {
            frame[1] = gso_type;
            frame[10] = 0x45;
            frame[19] = TCP;
            frame[16] = 0x40;
            frame[17] = 0;
        }
        let packets = segment_all(&frame);
        prop_assert!(packets.len() <= 200);
        coalesce_all(&packets);
        coalesce_all(&[frame.clone(), frame.split_off(frame.len() / 2)]);
    }
}
