//! The streamed WAL on a standby: what it confirms, and what a promotion gets of it.

mod damage;
mod format;

use super::server;
use crate::memory::MemoryStream;
use crate::memory::server::{GEOMETRY, segment_path};
use crate::stream::SECTOR_BYTES;
use crate::{Received, StreamStore, StreamedPoint, StreamedWal, WrittenWal, encode_frame};
use jaco_kit_core::hash::{mix, splitmix64};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_refresh::memory::Disk;
use jaco_wire::agent::{ServerRun, WalConfirmation, WalFrame};
use std::ops::Range;

const SEGMENT: u64 = GEOMETRY.segment_bytes;
const PIECE_BYTES: usize = 6 * SECTOR_BYTES;
/// The start of the first stream, and the end of its point.
const START: u64 = 8 * SEGMENT;
const POINT_END: u64 = START + 100;

const RUN: ServerRun = ServerRun {
    id: 1,
    system: GEOMETRY.system,
    timeline: GEOMETRY.timeline,
    page_bytes: GEOMETRY.page_bytes,
    segment_bytes: SEGMENT,
    version: 18,
};

fn wal(range: Range<u64>) -> Vec<u8> {
    range.map(|position| mix(position) as u8 | 1).collect()
}

fn point(run: u64, start: u64, end: u64) -> StreamedPoint {
    let name = StreamedPoint::new(run, start, end, &server().layout().unwrap()).name();
    StreamedPoint::parse(&name).unwrap()
}

#[derive(Clone)]
struct Standby {
    store: StreamStore,
    files: MemoryStream,
    /// The LSN of the source's next byte.
    sent: u64,
    /// The end of the WAL that the source has sent in any stream.
    written: u64,
}

impl Standby {
    fn with_point() -> Standby {
        let mut files = MemoryStream::default();
        let store = StreamStore::open(&mut files, PIECE_BYTES).unwrap();
        let mut standby = Standby { store, files, sent: 0, written: 0 };
        standby.begin(RUN, START);
        standby.send(POINT_END - START);
        assert_eq!(standby.confirm().point, None);
        standby.store.point = Some(point(RUN.id, START + 40, POINT_END));
        standby
    }

    fn receive(&mut self, frame: WalFrame, bytes: &[u8]) -> Result<Received, Fault> {
        self.store.receive(&encode_frame(&frame, bytes), &mut self.files)
    }

    fn begin(&mut self, run: ServerRun, start: u64) -> Received {
        self.store.connect();
        self.sent = start;
        let written = if run == RUN { self.written.max(start) } else { start };
        self.receive(WalFrame::Begin { run, start, written }, &[]).unwrap()
    }

    fn send(&mut self, length: u64) {
        self.try_send(length).unwrap();
    }

    fn try_send(&mut self, length: u64) -> Result<Received, Fault> {
        let start = self.sent;
        self.sent += length;
        self.written = self.written.max(self.sent);
        self.receive(WalFrame::Wal { start }, &wal(start..self.sent))
    }

    fn commit(&mut self, length: u64) -> WalConfirmation {
        self.send(length);
        self.confirm()
    }

    /// Takes WAL until the power goes during a sync. Returns the last confirmed LSN, if any.
    fn lose_power_after(&mut self, n_syncs: u64, seed: u64) -> Option<u64> {
        self.files.n_syncs_max = Some(self.files.n_syncs + n_syncs);
        let mut confirmed = None;
        while self.try_send(seed % PIECE_BYTES as u64 + 1).is_ok()
            && let Ok(Some(confirmation)) = self.store.confirm(&mut self.files)
        {
            confirmed = Some(confirmation.end);
        }
        self.files.n_syncs_max = None;
        self.files.crash(seed);
        confirmed
    }

    fn beat(&mut self, number: u64) {
        self.receive(WalFrame::Beat { number, time: Some(WallMs(number)) }, &[]).unwrap();
    }

    fn confirm(&mut self) -> WalConfirmation {
        self.store.confirm(&mut self.files).unwrap().unwrap()
    }

    fn trim(&mut self) {
        self.store.trim(&mut self.files).unwrap();
    }

    fn resume(&mut self) {
        let resume = self.store.connect().unwrap();
        self.begin(resume.run, resume.from);
    }

    fn restart(&mut self) {
        let point = self.store.point.take();
        self.store = StreamStore::open(&mut self.files, PIECE_BYTES).unwrap();
        self.store.point = point;
        self.resume();
    }

    /// Writes the WAL, and checks that the copy has it durably in segments of the full size.
    fn promote(&self) -> Option<WrittenWal> {
        let point = self.store.point.as_ref().unwrap();
        let mut copy = server().disk;
        let stored = StreamedWal::read(&self.files).unwrap();
        let written = stored.write_wal(point, &self.files, &mut copy).unwrap()?;
        copy.crash(written.end);
        for start in (GEOMETRY.segment(point.start)..written.end).step_by(SEGMENT as usize) {
            let mut expected = wal(start..written.end.min(start + SEGMENT));
            expected.resize(SEGMENT as usize, 0);
            assert_eq!(copy.read(&segment_path(start)), Some(&expected[..]));
        }
        Some(written)
    }
}

#[test]
fn no_confirmed_byte_is_lost_in_any_order_of_crashes_streams_and_points() {
    for seed in 0..200 {
        let mut state = seed;
        let mut random = |bound: u64| splitmix64(&mut state) % bound;
        let mut standby = Standby::with_point();
        let mut confirmed = POINT_END;
        for step in 0..60 {
            match random(12) {
                0 => {
                    let last = standby.lose_power_after(random(4), random(10_000));
                    confirmed = confirmed.max(last.unwrap_or(0));
                    let written = standby.promote().unwrap();
                    assert!(written.is_complete && written.end >= confirmed, "{seed}");
                    standby.restart();
                }
                1 => standby.restart(),
                2 => standby.resume(),
                3 => {
                    standby.store.point = Some(point(RUN.id, confirmed - 50, confirmed));
                    standby.trim();
                }
                4 => standby.beat(step),
                5..=7 => {
                    let confirmation = standby.confirm();
                    assert!(confirmation.point.is_some(), "{seed}");
                    confirmed = confirmed.max(confirmation.end);
                }
                8 => standby.send(random(8)),
                _ => standby.send(random(2 * SEGMENT)),
            }
        }
        standby.files.crash(seed);
        let written = standby.promote().unwrap();
        assert!(written.is_complete && written.end >= confirmed, "{seed}");
    }
}

/// Barman (issues 134 and 393) and PGHoard (147) have left the last, partial segment out.
#[test]
fn the_commits_in_a_partial_segment_are_written() {
    let mut standby = Standby::with_point();
    standby.send(SEGMENT + 3);
    standby.beat(7);
    assert_eq!(standby.confirm().beat, Some(7));
    let expected = WrittenWal { end: standby.sent, time: Some(WallMs(7)), is_complete: true };
    assert_eq!(standby.promote(), Some(expected));
}

/// A file that was left half-written has halted `pg_receivewal` (PGHoard, pull request 363).
#[test]
fn a_piece_that_a_crash_has_left_without_a_record_stops_no_stream() {
    for leftover in [vec![], vec![0; 300], vec![7; 20]] {
        let mut standby = Standby::with_point();
        standby.files.pieces.files.insert(1, leftover);
        standby.restart();
        standby.send(SEGMENT);
        assert_eq!(standby.confirm().end, standby.promote().unwrap().end);
        assert!(!standby.files.pieces.files.contains_key(&1));
    }
}

/// The case of pgrwl's issue 234.
#[test]
fn the_stream_continues_without_a_gap_after_a_full_disk() {
    let mut standby = Standby::with_point();
    standby.files.capacity = Some(0);
    let fault = standby.receive(WalFrame::Wal { start: POINT_END }, &[1]).unwrap_err();
    assert_eq!(fault.code, ErrorCode::NoSpace);
    standby.files.capacity = None;
    standby.restart();
    standby.send(SEGMENT);
    assert_eq!(standby.confirm().end, standby.promote().unwrap().end);
}

#[test]
fn waiting_frames_share_one_sync_and_idle_streams_add_no_wal() {
    let mut standby = Standby::with_point();
    standby.files.n_syncs = 0;
    (0..3).for_each(|_| standby.send(5));
    standby.confirm();
    assert_eq!(standby.files.n_syncs, 1);
    let pieces = standby.files.pieces.files.clone();
    standby.resume();
    standby.beat(1);
    standby.confirm();
    assert_eq!(standby.files.pieces.files, pieces);
}

#[test]
fn wal_without_points_leaves_room_and_takes_the_next_point() {
    let capacity = 600 * PIECE_BYTES as u64;
    let mut standby = Standby::with_point();
    standby.files.capacity = Some(capacity);
    let mut released = 0;
    while standby.sent < 2 * capacity {
        // With its header, this fills a piece.
        let confirmation = standby.commit(2_400);
        standby.trim();
        assert!(standby.files.used_bytes() < capacity * 3 / 4);
        assert_eq!(confirmation.is_point_overdue, confirmation.point.is_none());
        if confirmation.point.is_some() {
            released = confirmation.end;
        }
    }
    assert!((capacity / 4..capacity / 3).contains(&released));
    assert_eq!(standby.promote().unwrap().end, released);

    standby.store.point = Some(point(RUN.id, standby.sent - 1, standby.sent));
    standby.trim();
    assert!(!standby.confirm().is_point_overdue);
    assert!(standby.promote().unwrap().is_complete && standby.files.pieces.files.len() <= 2);
}

#[test]
fn a_gap_another_run_or_another_last_page_needs_a_point() {
    let breaks: [fn(&mut Standby); 3] = [
        |standby| _ = standby.begin(RUN, START + SEGMENT),
        |standby| _ = standby.begin(ServerRun { id: 2, ..RUN }, POINT_END),
        |standby| {
            standby.resume();
            standby.receive(WalFrame::Wal { start: standby.sent }, &[0]).unwrap();
            standby.sent += 1;
        },
    ];
    for break_wal in breaks {
        let mut standby = Standby::with_point();
        break_wal(&mut standby);
        standby.send(SEGMENT);
        standby.beat(1);
        assert_eq!(standby.confirm().point, None);
        let expected = WrittenWal { end: POINT_END, time: None, is_complete: false };
        assert_eq!(standby.promote(), Some(expected));
    }
}

#[test]
fn trimming_keeps_the_wal_of_the_point_and_of_one_that_may_arrive() {
    let mut standby = Standby::with_point();
    for id in 2..=5 {
        standby.begin(ServerRun { id, ..RUN }, id * START);
        standby.send(100);
        standby.trim();
    }
    assert_eq!(Vec::from_iter(standby.files.pieces.files.keys().copied()), [0, 3, 4]);
    (0..160).for_each(|_| standby.send(100));
    standby.store.point = Some(point(5, standby.sent - 1, standby.sent));
    standby.trim();
    assert!(standby.files.pieces.files.len() <= 3);
    standby.confirm();
    assert!(standby.promote().unwrap().is_complete);
}

#[test]
fn a_source_that_has_lost_confirmed_wal_is_refused() {
    let mut standby = Standby::with_point();
    let restarted = ServerRun { id: 2, ..RUN };
    assert_eq!(standby.begin(restarted, POINT_END - 1), Received::OlderSource);
    assert_eq!(standby.store.confirm(&mut standby.files), Ok(None));
    assert!(standby.promote().unwrap().is_complete);
    // The user has initialised or recovered these on purpose.
    for run in [ServerRun { system: 9, ..restarted }, ServerRun { timeline: 2, ..restarted }] {
        assert_eq!(standby.begin(run, 0), Received::Begun);
    }
}

#[test]
fn a_malformed_frame_leaves_the_wal_as_it_is() {
    let next = encode_frame(&WalFrame::Wal { start: POINT_END }, &[1]);
    let without_pages = ServerRun { page_bytes: 0, ..RUN };
    for frame in [
        next[..next.len() - 1].to_vec(),
        [&next[..], &[0]].concat(),
        encode_frame(&WalFrame::Wal { start: POINT_END + 1 }, &[1]),
        encode_frame(&WalFrame::Wal { start: POINT_END }, &vec![0; 5 << 20]),
        encode_frame(&WalFrame::Begin { run: without_pages, start: 0, written: 0 }, &[]),
    ] {
        let mut standby = Standby::with_point();
        standby.store.receive(&frame, &mut standby.files).unwrap_err();
        assert_eq!(standby.promote().unwrap().end, POINT_END);
    }
}

#[test]
fn a_point_with_its_own_wal_must_have_the_last_confirmed_byte() {
    let stored = StreamedWal::read(&Standby::with_point().files).unwrap();
    let copy_with = |segment: u64, bytes: &[u8]| -> Disk {
        let mut copy = server().disk;
        copy.write(&segment_path(segment), 0, bytes).unwrap();
        copy
    };
    let header = |lsn: u64| [0, lsn, 0, RUN.system].map(u64::to_ne_bytes).concat();
    let next = START + SEGMENT;
    for (copy, expected) in [
        (copy_with(START, &wal(START..POINT_END)), true),
        (copy_with(START, &wal(START..POINT_END - 1)), false),
        (copy_with(next, &header(next)), true),
        // The segment is recycled, and not yet in use.
        (copy_with(next, &header(SEGMENT)), false),
    ] {
        assert_eq!(stored.is_within(&copy), Ok(expected));
    }
}

#[test]
fn a_source_that_has_written_other_wal_over_the_confirmed_one_is_refused() {
    for (last_byte_differs, expected) in [(false, Received::Taken), (true, Received::OlderSource)] {
        let mut standby = Standby::with_point();
        let end = standby.commit(300).end;
        standby.store.connect();
        let restarted = ServerRun { id: 2, ..RUN };
        let begin = WalFrame::Begin { run: restarted, start: START, written: end + 500 };
        assert_eq!(standby.receive(begin, &[]), Ok(Received::Begun));

        let mut bytes = wal(START..end + 500);
        bytes[(end - START) as usize - 1] ^= u8::from(last_byte_differs);
        assert_eq!(standby.receive(WalFrame::Wal { start: START }, &bytes), Ok(expected));
        assert_eq!(standby.promote().unwrap().end, end);
    }
}
