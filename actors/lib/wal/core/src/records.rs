//! Follows the records of stored WAL, as in PostgreSQL's `xlogreader.c`, and reads the times of transactions.
//!
//! A recovery ends at the first record that is not valid, and then opens the database without an
//! error. So a server that lacks a segment starts with old rows, and only this reader can tell.
//!
//! The layout of pages, of record headers and of transactions is the same in all supported versions. Only
//! one flag of a page has changed its value.

use crate::WalSpan;
use crate::geometry::Geometry;
use jaco_model::{ErrorCode, Fault};
use jaco_postgres::version::overwrite_flag;

/// The headers of the first page of a segment, and of any other.
const LONG_PAGE_HEADER_BYTES: u64 = 40;
const PAGE_HEADER_BYTES: u64 = 24;

/// The offsets of `xlp_magic`, `xlp_info` and `xlp_rem_len` in the header of a page.
const PAGE_MAGIC: usize = 0;
const PAGE_FLAGS: usize = 2;
const PAGE_REMAINDER: usize = 16;

/// The page begins with the rest of a record.
const CONTINUES: u16 = 0x1;

/// The size of `XLogRecord`, and the offsets of its fields after `xl_tot_len`.
const HEADER_BYTES: usize = 24;
const PREVIOUS: usize = 8;
const INFO: usize = 16;
const RESOURCE_MANAGER: usize = 17;
const CHECKSUM: usize = 20;

/// The start of a record that is kept. It has room for the time of a transaction.
const HEAD_BYTES: usize = 64;

/// Each record begins at a multiple of this.
const ALIGNMENT: u64 = 8;

/// Kinds of records, as their resource manager and the bits of `xl_info` that it owns.
const SWITCH: (u8, u8) = (0, 0x40);
const COMMIT: (u8, u8) = (1, 0x00);
const PREPARE: (u8, u8) = (1, 0x10);
const COMMIT_PREPARED: (u8, u8) = (1, 0x30);
const ABORT_PREPARED: (u8, u8) = (1, 0x40);

/// The offset of `prepared_at` in `xl_xact_prepare`. The other records begin with their time.
const PREPARED_AT: usize = 16;

/// PostgreSQL counts microseconds from the start of the year 2000.
const EPOCH_MICROS: i64 = 946_684_800_000_000;

/// The segment files of a backup, or of a restored copy.
pub trait Segments {
    /// Fills the buffer and returns true, unless the file is absent or too short.
    fn read(&mut self, name: &str, offset: u64, buffer: &mut [u8]) -> Result<bool, Fault>;
}

/// A record by which a transaction changes what a restored server shows: a commit, a prepare, or the
/// rollback of a prepared transaction.
#[derive(Clone, Copy)]
pub(crate) struct Outcome {
    /// The LSN of its first byte, and that after its last one.
    pub(crate) start: u64,
    pub(crate) end: u64,
    /// Its time by the server's clock, in microseconds since 1970.
    pub(crate) micros: i64,
}

/// The reasons for which no record was read.
enum Stop {
    /// The bytes before this LSN have shown that the record is not valid.
    Invalid(u64),
    /// The next record begins on this page.
    Overwritten(u64),
    Unreadable(Fault),
}

/// A reader of the records of a span.
pub(crate) struct Records<'a> {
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
    pub(crate) fn begin(
        segments: &'a mut dyn Segments,
        span: &WalSpan,
        segment: u64,
    ) -> Result<Self, Fault> {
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

    /// Checks the records up to the next outcome. Returns `None` at the end of the span.
    pub(crate) fn next_outcome(&mut self) -> Result<Option<Outcome>, Fault> {
        loop {
            match self.read() {
                Ok(Some(outcome)) => return Ok(Some(outcome)),
                Ok(None) => {}
                Err(Stop::Overwritten(page)) => self.next = page,
                Err(Stop::Invalid(lsn)) if lsn > self.end => return Ok(None),
                Err(Stop::Invalid(_)) => return Err(broken(self.next)),
                Err(Stop::Unreadable(fault)) => return Err(fault),
            }
        }
    }

    /// Reads one record of any kind.
    fn read(&mut self) -> Result<Option<Outcome>, Stop> {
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
        self.previous = Some(start);
        self.next =
            if is_switch { self.next_segment(end) } else { end.next_multiple_of(ALIGNMENT) };
        // The highest bit of a transaction's kind only says that it has further fields.
        let offset = match (manager, head[INFO] & 0x70) {
            COMMIT | COMMIT_PREPARED | ABORT_PREPARED => 0,
            PREPARE => PREPARED_AT,
            _ => return Ok(None),
        };
        let time =
            main_data(&head[HEADER_BYTES..]).and_then(|data| data.get(offset..)?.first_chunk());
        let since_2000 = i64::from_ne_bytes(*time.ok_or(Stop::Invalid(start))?);
        Ok(Some(Outcome { start, end, micros: since_2000.saturating_add(EPOCH_MICROS) }))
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
            if self.is_overwritten() {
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

    /// Returns true if a crash has cut a record short, and the present page has a new one in place of
    /// its rest.
    fn is_overwritten(&self) -> bool {
        self.page_field(PAGE_FLAGS) & overwrite_flag(self.page_field(PAGE_MAGIC)) != 0
    }

    fn page_field(&self, offset: usize) -> u16 {
        u16::from_ne_bytes([self.page[offset], self.page[offset + 1]])
    }

    /// Returns the bytes that a record of an earlier page has from this page on.
    fn remainder(&self) -> u64 {
        if self.page_field(PAGE_FLAGS) & CONTINUES == 0 {
            0
        } else {
            self.number_at(PAGE_REMAINDER as u64).into()
        }
    }

    /// Returns the four aligned bytes of the present page at an LSN or an offset.
    fn number_at(&self, lsn: u64) -> u32 {
        let bytes = self.page[(lsn % self.geometry.page_bytes) as usize..].first_chunk();
        u32::from_ne_bytes(*bytes.expect("a page is a multiple of the alignment"))
    }
}

/// Returns the main data of a record without blocks, which follows some tagged headers.
fn main_data(mut headers: &[u8]) -> Option<&[u8]> {
    const SHORT_DATA: u8 = 255;
    const LONG_DATA: u8 = 254;
    const ORIGIN: u8 = 253;
    const TOP_LEVEL_XID: u8 = 252;
    loop {
        let (tag, rest) = headers.split_first()?;
        headers = match *tag {
            SHORT_DATA => return rest.get(size_of::<u8>()..),
            LONG_DATA => return rest.get(size_of::<u32>()..),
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
