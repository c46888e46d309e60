//! The search for a cut, in WAL that a model writes. The agent's tests have that of real servers.

use crate::geometry::{Geometry, written_bytes};
use crate::{CutSearch, Segments, WalSpan, check_cut, find_cut};
use jaco_kit_core::hash::splitmix64;
use jaco_model::{Fault, WallMs};
use std::ops::Range;

const GEOMETRY: Geometry = Geometry { system: 7, timeline: 1, page_bytes: 128, segment_bytes: 512 };
const PAGE: usize = GEOMETRY.page_bytes as usize;
const SEGMENT: usize = GEOMETRY.segment_bytes as usize;

/// The first instant that PostgreSQL counts, in milliseconds since 1970.
const EPOCH_MS: u64 = 946_684_800_000;

/// A time after all commits.
const NEVER: WallMs = WallMs(2 * EPOCH_MS);

/// All WAL from the LSN 0 on.
#[derive(Clone, Default)]
struct Wal {
    bytes: Vec<u8>,
    previous: u64,
    /// The LSNs of each commit. Its position is its time in seconds.
    commits: Vec<Range<u64>>,
    /// The LSN of a byte in the data of each whole record.
    payloads: Vec<usize>,
    lost_segment: Option<u64>,
    has_crashed: bool,
    is_of_version_19: bool,
}

fn below(seed: &mut u64, limit: u64) -> u64 {
    splitmix64(seed) % limit
}

fn at(second: u64) -> WallMs {
    WallMs(EPOCH_MS + second * 1_000)
}

impl Wal {
    fn begin_page(&mut self, remainder: usize) {
        let lsn = self.bytes.len();
        // These are the values in `xlog_internal.h` of 19 and of 18.
        let (magic, usual, overwrites): (u16, u16, u16) =
            if self.is_of_version_19 { (0xD122, 0, 0x4) } else { (0xD118, 0x4, 0x8) };
        let flags =
            u16::from(remainder > 0) | usual | if self.has_crashed { overwrites } else { 0 };
        self.has_crashed = false;
        self.bytes.extend(magic.to_ne_bytes().into_iter().chain(flags.to_ne_bytes()));
        self.bytes.extend(GEOMETRY.timeline.to_ne_bytes());
        self.bytes.extend((lsn as u64).to_ne_bytes());
        self.bytes.extend((remainder as u32).to_ne_bytes().into_iter().chain([0; 4]));
        if lsn.is_multiple_of(SEGMENT) {
            self.bytes.extend(GEOMETRY.system.to_ne_bytes().into_iter().chain([1; 8]));
        }
    }

    fn append(&mut self, manager: u8, info: u8, data: &[u8]) {
        self.bytes.resize(self.bytes.len().next_multiple_of(8), 0);
        if self.bytes.len().is_multiple_of(PAGE) {
            self.begin_page(0);
        }
        let mut record = Vec::from((24 + data.len() as u32).to_ne_bytes());
        record.extend([1; 4].into_iter().chain(self.previous.to_ne_bytes()));
        record.extend([info, manager, 0, 0]);
        record.extend(crc32c::crc32c_append(crc32c::crc32c(data), &record).to_ne_bytes());
        record.extend(data);
        self.previous = self.bytes.len() as u64;
        for (position, byte) in record.iter().enumerate() {
            if self.bytes.len().is_multiple_of(PAGE) {
                self.begin_page(record.len() - position);
            }
            self.bytes.push(*byte);
        }
        self.payloads.push(self.bytes.len() - 1);
    }

    fn commit(&mut self, seed: &mut u64) {
        self.commit_at(self.commits.len() as i64, seed);
    }

    /// Writes a commit, a prepare, or the end of a prepared transaction.
    fn commit_at(&mut self, second: i64, seed: &mut u64) {
        let headers: [&[u8]; 3] = [&[255, 8], &[254, 8, 0, 0, 0], &[253, 1, 0, 255, 8]];
        let info = [0x00, 0x80, 0x10, 0x30, 0x40][below(seed, 5) as usize];
        let before_time: &[u8] = if info == 0x10 { &[7; 16] } else { &[] };
        let time = (second * 1_000_000).to_ne_bytes();
        self.append(1, info, &[headers[below(seed, 3) as usize], before_time, &time].concat());
        self.commits.push(self.previous..self.bytes.len() as u64);
    }

    /// Writes the first pages of a record, as a server does that then crashes and goes on.
    fn crash(&mut self) {
        let before = self.clone();
        self.append(10, 0, &[9; 3 * PAGE]);
        self.bytes.truncate((self.previous as usize + 1).next_multiple_of(PAGE));
        *self = Wal { bytes: std::mem::take(&mut self.bytes), has_crashed: true, ..before };
    }

    fn write_any(&mut self, seed: &mut u64) {
        match below(seed, 12) {
            0 => {
                self.append(0, 0x40, &[]);
                self.bytes.resize(self.bytes.len().next_multiple_of(SEGMENT), 0);
            }
            1 => self.crash(),
            2 => self.append(10, 0, &vec![3; below(seed, 1_200) as usize]),
            3..=6 => self.append(10, 0, &vec![5; below(seed, 40) as usize]),
            _ => self.commit(seed),
        }
    }

    /// Returns the span that a backup has if it reads the WAL when that has `length` bytes.
    fn span(&self, length: usize) -> WalSpan {
        WalSpan::for_test(GEOMETRY, written_bytes(&self.bytes[..length]))
    }

    fn random(seed: &mut u64) -> Wal {
        let mut wal = Wal { is_of_version_19: below(seed, 2) == 0, ..Wal::default() };
        wal.commit(seed);
        (0..40).for_each(|_| wal.write_any(seed));
        wal.append(10, 0, &[5; 8]);
        wal
    }
}

impl Segments for Wal {
    fn read(&mut self, name: &str, offset: u64, buffer: &mut [u8]) -> Result<bool, Fault> {
        let (_, segment) = GEOMETRY.parse(name).unwrap();
        let written =
            self.bytes.iter().skip((segment + offset) as usize).chain(std::iter::repeat(&0));
        buffer.iter_mut().zip(written).for_each(|(byte, stored)| *byte = *stored);
        Ok(self.lost_segment != Some(segment) && segment < self.bytes.len() as u64)
    }
}

#[test]
fn a_cut_has_exactly_the_commits_up_to_its_time_unless_the_backup_has_later_ones() {
    let mut n_found = 0;
    for case in 0..800 {
        let seed = &mut { case };
        let mut wal = Wal::random(seed);
        // Each backup may end within a record.
        let length = 100 + below(seed, wal.bytes.len() as u64 - 99) as usize;
        let earlier = wal.span(100 + below(seed, length as u64 - 99) as usize);
        let later = wal.span(length);
        let whole = wal.clone();
        wal.bytes.truncate(length);
        let second = below(seed, wal.commits.len() as u64);

        let is_stored =
            |lsns: &&Range<u64>| written_bytes(&whole.bytes[..lsns.end as usize]) <= length as u64;
        let stored = Vec::from_iter(whole.commits.iter().take_while(is_stored));
        let last_of_earlier = stored.iter().rposition(|lsns| lsns.start < earlier.end).unwrap();
        let search = find_cut(&mut wal, &earlier, &later, at(second)).unwrap();
        if last_of_earlier as u64 > second {
            assert_eq!(search, CutSearch::Passed(at(last_of_earlier as u64)), "seed {case}");
            continue;
        }
        let last_commit = stored.iter().take(second as usize + 1).next_back().unwrap();
        let cut = later.cut_at(earlier.end.max(last_commit.end));
        assert_eq!(search, CutSearch::Found(cut.clone()), "seed {case}");
        assert_eq!(check_cut(&mut wal, &cut, at(second)), Ok(()), "seed {case}");
        wal.bytes.truncate(cut.end as usize);
        assert_eq!(check_cut(&mut wal, &cut, at(second)), Ok(()), "seed {case}");
        n_found += 1;
    }
    assert!((200..700).contains(&n_found), "{n_found}");
}

#[test]
fn a_second_that_the_clock_has_shown_twice_is_refused_and_no_other() {
    // The step may be in the last segment of the backup, or long before.
    for n_bytes_between in [0, 5 * SEGMENT] {
        let seed = &mut 1;
        let mut wal = Wal::default();
        wal.commit_at(10, seed);
        wal.commit_at(100, seed);
        wal.append(10, 0, &vec![3; n_bytes_between]);
        wal.commit_at(20, seed);
        let earlier = wal.span(wal.bytes.len());
        wal.commit_at(200, seed);
        let later = wal.span(wal.bytes.len());
        let mut restore = |second| match find_cut(&mut wal, &earlier, &later, at(second))? {
            CutSearch::Found(cut) => check_cut(&mut wal, &cut, at(second)),
            CutSearch::Passed(_) => Ok(()),
        };
        assert!(restore(50).unwrap_err().message.contains("clock was set back"));
        assert_eq!(restore(150), Ok(()));
    }
}

#[test]
fn a_missing_segment_or_a_changed_byte_fails_the_check() {
    for case in 0..400 {
        let seed = &mut { case };
        let sound = Wal::random(seed);
        let span = sound.span(sound.bytes.len());
        let lost_segment = Some(GEOMETRY.segment(below(seed, span.end)));
        let mut changed = sound.clone();
        changed.bytes[sound.payloads[below(seed, sound.payloads.len() as u64) as usize]] ^= 1;
        for mut damaged in [Wal { lost_segment, ..sound }, changed] {
            assert!(check_cut(&mut damaged, &span, NEVER).is_err(), "seed {case}");
        }
    }
}

#[test]
fn a_valid_record_of_another_past_fails_the_check() {
    let mut wal = Wal::default();
    wal.append(10, 0, &[5; 8]);
    wal.previous += 8;
    wal.append(10, 0, &[5; 8]);
    let span = wal.span(wal.bytes.len());
    assert!(check_cut(&mut wal, &span, NEVER).unwrap_err().message.contains("at 0/48"));
}
