//! Follows the records of stored WAL, as in PostgreSQL's `xlogreader.c`, to find and check a cut.
//!
//! A recovery ends at the first record that is not valid, and then opens the database without an
//! error. So a server that lacks a segment starts with old rows, and only this reader can tell.
//!
//! The layout of pages, of record headers and of commits is the same in all supported versions.

use crate::WalSpan;
use crate::geometry::Geometry;
use jaco_model::{ErrorCode, Fault, WallMs};

/// The headers of the first page of a segment, and of any other.
const LONG_PAGE_HEADER_BYTES: u64 = 40;
const PAGE_HEADER_BYTES: u64 = 24;

/// The offsets of `xlp_info` and `xlp_rem_len` in the header of a page.
const PAGE_FLAGS: usize = 2;
const PAGE_REMAINDER: usize = 16;

/// The page begins with the rest of a record.
const CONTINUES: u16 = 0x1;
/// A crash has cut a record short, and the server has begun a new one in place of its rest.
const OVERWRITES: u16 = 0x8;

/// The size of `XLogRecord`, and the offsets of its fields after `xl_tot_len`.
const HEADER_BYTES: usize = 24;
const PREVIOUS: usize = 8;
const INFO: usize = 16;
const RESOURCE_MANAGER: usize = 17;
const CHECKSUM: usize = 20;

/// The start of a record that is kept. It has room for the time of a commit.
const HEAD_BYTES: usize = 64;

/// Each record begins at a multiple of this.
const ALIGNMENT: u64 = 8;

/// Kinds of records, as their resource manager and the bits of `xl_info` that it owns.
const SWITCH: (u8, u8) = (0, 0x40);
const COMMIT: (u8, u8) = (1, 0x00);
const COMMIT_PREPARED: (u8, u8) = (1, 0x30);

/// PostgreSQL counts microseconds from the start of the year 2000.
const EPOCH_MICROS: i64 = 946_684_800_000_000;

/// The segment files of a backup, or of a restored copy.
pub trait Segments {
    /// Fills the buffer and returns true, unless the file is absent or too short.
    fn read(&mut self, name: &str, offset: u64, buffer: &mut [u8]) -> Result<bool, Fault>;
}

/// Returns the WAL with exactly the commits up to `until`. `segments` has the WAL of `later`.
///
/// It ends with the last such commit, and not just before the next. A `DROP DATABASE` removes its files
/// by a record before its commit. It never ends before `earlier`, on whose WAL the data files may depend.
pub fn find_cut(
    segments: &mut dyn Segments,
    earlier: &WalSpan,
    later: &WalSpan,
    until: WallMs,
) -> Result<WalSpan, Fault> {
    let until_micros = until.0.cast_signed().saturating_mul(1_000) - EPOCH_MICROS;
    let mut records = Records::begin(segments, later, earlier.last_segment())?;
    let mut end = earlier.end;
    while let Some(record) = records.next_record()? {
        match record.commit_micros {
            Some(_) if record.end <= earlier.end => {}
            Some(micros) if micros > until_micros => break,
            Some(_) => end = record.end,
            None => {}
        }
    }
    Ok(later.cut_at(end))
}

/// Fails unless a recovery that is at the start of `span` reaches its end.
pub fn check_records(segments: &mut dyn Segments, span: &WalSpan) -> Result<(), Fault> {
    let mut records = Records::begin(segments, span, span.start)?;
    while records.next_record()?.is_some() {}
    Ok(())
}

struct Record {
    /// The LSN after its last byte.
    end: u64,
    commit_micros: Option<i64>,
}

/// The reasons for which no record was read.
enum Stop {
    /// The bytes before this LSN have shown that the record is not valid.
    Invalid(u64),
    /// The next record begins on this page.
    Overwritten(u64),
    Unreadable(Fault),
}

struct Records<'a> {
    segments: &'a mut dyn Segments,
    geometry: Geometry,
    /// The end of the span. A record that is not valid counts as damage only if it is all before this.
    end: u64,
    /// The LSN of the next record, or of the header of its page.
    next: u64,
    /// The LSN of the last record.
    previous: Option<u64>,
    page: Vec<u8>,
    page_lsn: Option<u64>,
}

impl<'a> Records<'a> {
    /// Begins at the first record that starts in `segment` or later.
    fn begin(segments: &'a mut dyn Segments, span: &WalSpan, segment: u64) -> Result<Self, Fault> {
        let geometry = span.geometry;
        if !geometry.is_valid() {
            return Err(broken(segment));
        }
        let page = vec![0; geometry.page_bytes as usize];
        let end = span.end;
        let mut records = Records {
            segments,
            geometry,
            end,
            next: segment,
            previous: None,
            page,
            page_lsn: None,
        };
        match records.skip_remainder() {
            Err(Stop::Unreadable(fault)) => Err(fault),
            // The first reading meets any other stop again, and judges it.
            Ok(()) | Err(Stop::Invalid(_) | Stop::Overwritten(_)) => Ok(records),
        }
    }

    fn skip_remainder(&mut self) -> Result<(), Stop> {
        loop {
            self.load(self.next)?;
            let remainder = self.remainder().next_multiple_of(ALIGNMENT);
            let first = self.after_header(self.next) + remainder;
            if first >= self.next + self.geometry.page_bytes {
                self.next += self.geometry.page_bytes;
                continue;
            }
            // Only the rest of a switch to the next segment is this short and has zeros after it.
            let is_padding = self.number_at(first) == 0;
            let is_switch = (1..HEADER_BYTES as u64).contains(&remainder) && is_padding;
            self.next = if is_switch { self.next_segment(first) } else { first };
            return Ok(());
        }
    }

    /// Returns `None` at the end of the span.
    fn next_record(&mut self) -> Result<Option<Record>, Fault> {
        loop {
            match self.read() {
                Ok(record) => return Ok(Some(record)),
                Err(Stop::Overwritten(page)) => self.next = page,
                Err(Stop::Invalid(lsn)) if lsn > self.end => return Ok(None),
                Err(Stop::Invalid(_)) => return Err(broken(self.next)),
                Err(Stop::Unreadable(fault)) => return Err(fault),
            }
        }
    }

    fn read(&mut self) -> Result<Record, Stop> {
        self.load(self.next)?;
        let is_new_page = self.next.is_multiple_of(self.geometry.page_bytes);
        let start = if is_new_page { self.after_header(self.next) } else { self.next };
        let length = self.number_at(start) as usize;
        if length < HEADER_BYTES || (is_new_page && self.remainder() > 0) {
            return Err(Stop::Invalid(start + size_of::<u32>() as u64));
        }
        let (head, checksum, end) = self.gather(start, length)?;
        let follows = self.previous.is_none_or(|lsn| head[PREVIOUS..INFO] == lsn.to_ne_bytes());
        if !follows || head[CHECKSUM..HEADER_BYTES] != checksum.to_ne_bytes() {
            return Err(Stop::Invalid(end));
        }
        let manager = head[RESOURCE_MANAGER];
        let is_switch = (manager, head[INFO] & 0xF0) == SWITCH;
        // The highest bit of a commit's kind only says that it has further fields.
        let is_commit = [COMMIT, COMMIT_PREPARED].contains(&(manager, head[INFO] & 0x70));
        let commit_micros = if is_commit {
            Some(commit_time(&head[HEADER_BYTES..]).ok_or(Stop::Invalid(start))?)
        } else {
            None
        };
        self.previous = Some(start);
        self.next =
            if is_switch { self.next_segment(end) } else { end.next_multiple_of(ALIGNMENT) };
        Ok(Record { end, commit_micros })
    }

    /// Reads a record across its pages. Returns its first bytes, its true checksum and its end.
    fn gather(&mut self, start: u64, length: usize) -> Result<(Vec<u8>, u32, u64), Stop> {
        let mut head = Vec::with_capacity(HEAD_BYTES);
        let mut checksum = 0;
        let mut n_read = 0;
        let mut lsn = start;
        loop {
            let rest_of_page = &self.page[(lsn % self.geometry.page_bytes) as usize..];
            let bytes = &rest_of_page[..rest_of_page.len().min(length - n_read)];
            head.extend(bytes.iter().take(HEAD_BYTES - head.len()));
            let n_of_header = HEADER_BYTES.saturating_sub(n_read).min(bytes.len());
            checksum = crc32c::crc32c_append(checksum, &bytes[n_of_header..]);
            n_read += bytes.len();
            lsn += bytes.len() as u64;
            if n_read == length {
                // The header counts last, because the server fills it in last.
                let checksum = crc32c::crc32c_append(checksum, &head[..CHECKSUM]);
                return Ok((head, checksum, lsn));
            }
            self.load(lsn)?;
            if self.flags() & OVERWRITES != 0 {
                return Err(Stop::Overwritten(lsn));
            }
            lsn = self.after_header(lsn);
            if self.remainder() != (length - n_read) as u64 {
                return Err(Stop::Invalid(lsn));
            }
        }
    }

    /// Reads the page that has this LSN.
    fn load(&mut self, lsn: u64) -> Result<(), Stop> {
        let page_lsn = lsn - lsn % self.geometry.page_bytes;
        if self.page_lsn == Some(page_lsn) {
            return Ok(());
        }
        self.page_lsn = None;
        let name = self.geometry.name(page_lsn);
        let is_read = self.segments.read(&name, self.geometry.offset(page_lsn), &mut self.page);
        if !is_read.map_err(Stop::Unreadable)? || !self.geometry.has_lsn(&self.page, page_lsn) {
            return Err(Stop::Invalid(self.after_header(page_lsn)));
        }
        self.page_lsn = Some(page_lsn);
        Ok(())
    }

    fn after_header(&self, page_lsn: u64) -> u64 {
        let is_first = self.geometry.offset(page_lsn) == 0;
        page_lsn + if is_first { LONG_PAGE_HEADER_BYTES } else { PAGE_HEADER_BYTES }
    }

    fn next_segment(&self, lsn: u64) -> u64 {
        lsn.next_multiple_of(self.geometry.segment_bytes)
    }

    fn flags(&self) -> u16 {
        u16::from_ne_bytes([self.page[PAGE_FLAGS], self.page[PAGE_FLAGS + 1]])
    }

    /// Returns the bytes that a record of an earlier page has from this page on.
    fn remainder(&self) -> u64 {
        if self.flags() & CONTINUES == 0 { 0 } else { self.number_at(PAGE_REMAINDER as u64).into() }
    }

    /// Returns the four aligned bytes of the present page at an LSN or an offset.
    fn number_at(&self, lsn: u64) -> u32 {
        let bytes = self.page[(lsn % self.geometry.page_bytes) as usize..].first_chunk();
        u32::from_ne_bytes(*bytes.expect("a page is a multiple of the alignment"))
    }
}

/// Returns the first field of a commit's main data, which follows some tagged headers.
fn commit_time(mut headers: &[u8]) -> Option<i64> {
    const SHORT_DATA: u8 = 255;
    const LONG_DATA: u8 = 254;
    const ORIGIN: u8 = 253;
    const TOP_LEVEL_XID: u8 = 252;
    let time = |data: Option<&[u8]>| data?.first_chunk().copied().map(i64::from_ne_bytes);
    loop {
        let (tag, rest) = headers.split_first()?;
        headers = match *tag {
            SHORT_DATA => return time(rest.get(size_of::<u8>()..)),
            LONG_DATA => return time(rest.get(size_of::<u32>()..)),
            ORIGIN => rest.get(size_of::<u16>()..)?,
            TOP_LEVEL_XID => rest.get(size_of::<u32>()..)?,
            _ => return None,
        };
    }
}

fn broken(lsn: u64) -> Fault {
    let message = format!(
        "the backup's WAL has no valid record at {:X}/{:X}, so PostgreSQL would start with other rows",
        lsn >> 32,
        lsn & u64::from(u32::MAX)
    );
    Fault::new(ErrorCode::BackupInvalid, message).with("hint", "choose another time with `--at`")
}
