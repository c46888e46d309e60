//! The names of segments and the LSNs of pages, as in PostgreSQL's `xlog_internal.h`.
//!
//! A standby has the architecture of its source, so numbers are in the native byte order.

use crate::archive::SEGMENT_NAME_BYTES;
use jaco_wire::agent::{BaseBackupWal, ServerRun};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The place of `xlp_tli` in the header of each page.
pub(crate) const TIMELINE: Range<usize> = 4..8;

/// The place of `xlp_pageaddr` in the header of each page.
pub(crate) const PAGE_LSN: Range<usize> = 8..16;

/// The place of `xlp_sysid` in the header of a segment's first page.
pub(crate) const SYSTEM: Range<usize> = 24..32;

/// The properties of the WAL that stay during one run of a server in production.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Geometry {
    pub(crate) system: u64,
    pub(crate) timeline: u32,
    pub(crate) page_bytes: u64,
    pub(crate) segment_bytes: u64,
}

impl Geometry {
    pub(crate) fn of_run(run: &ServerRun) -> Geometry {
        let ServerRun { system, timeline, page_bytes, segment_bytes, .. } = *run;
        Geometry { system, timeline, page_bytes, segment_bytes }
    }

    pub(crate) fn is_valid(&self) -> bool {
        let Geometry { page_bytes, segment_bytes, .. } = *self;
        let has_valid_pages = page_bytes.is_power_of_two() && (64..=64 << 10).contains(&page_bytes);
        has_valid_pages
            && segment_bytes.is_power_of_two()
            && (page_bytes..=1 << 30).contains(&segment_bytes)
    }

    /// Returns the offset of an LSN in its segment.
    pub(crate) fn offset(&self, lsn: u64) -> u64 {
        lsn % self.segment_bytes
    }

    /// Returns the first LSN of the segment that has this one.
    pub(crate) fn segment(&self, lsn: u64) -> u64 {
        lsn - self.offset(lsn)
    }

    /// Returns the name of the segment that has this LSN.
    pub(crate) fn name(&self, lsn: u64) -> String {
        let number = (lsn & u64::from(u32::MAX)) / self.segment_bytes;
        format!("{:08X}{:08X}{number:08X}", self.timeline, lsn >> 32)
    }

    /// Returns the timeline and the first LSN of a segment, or `None` for any other name.
    pub(crate) fn parse(&self, name: &str) -> Option<(u32, u64)> {
        if name.len() != 24 || !name.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return None;
        }
        let field = |start: usize| u32::from_str_radix(&name[start..start + 8], 16).ok();
        let low = u32::try_from(u64::from(field(16)?) * self.segment_bytes).ok()?;
        Some((field(0)?, (u64::from(field(8)?) << 32) | u64::from(low)))
    }

    /// Returns the first LSN of the segment of this timeline with whose name that of a file begins.
    pub(crate) fn segment_of_file(&self, name: &str) -> Option<u64> {
        let (timeline, segment) = self.parse(name.get(..SEGMENT_NAME_BYTES)?)?;
        if timeline == self.timeline { Some(segment) } else { None }
    }

    /// Returns true if the bytes begin with the header of this LSN. The pages of a recycled
    /// segment have lower LSNs, and those of a new one have zeros.
    pub(crate) fn has_lsn(&self, page: &[u8], lsn: u64) -> bool {
        let has =
            |field: Range<usize>, number: u64| page.get(field) == Some(&number.to_ne_bytes()[..]);
        has(PAGE_LSN, lsn) && (self.offset(lsn) != 0 || has(SYSTEM, self.system))
    }

    /// Returns each page of the bytes with its LSN.
    pub(crate) fn pages<'a>(
        &self,
        first: u64,
        bytes: &'a [u8],
    ) -> impl Iterator<Item = (u64, &'a [u8])> + use<'a> {
        let size = self.page_bytes as usize;
        (first..).step_by(size).zip(bytes.chunks_exact(size))
    }
}

/// Returns the names of the segments that a base backup needs, or none if such WAL cannot exist.
pub fn segment_names(wal: &BaseBackupWal) -> impl Iterator<Item = String> + use<> {
    let geometry = Geometry::of_run(&wal.run);
    let lsns = if geometry.is_valid() { geometry.segment(wal.start)..wal.end } else { 0..0 };
    let step = geometry.segment_bytes.max(1) as usize;
    lsns.step_by(step).map(move |lsn| geometry.name(lsn))
}

/// Returns the number of bytes before the zeros that the server has yet to write over.
pub(crate) fn written_bytes(pages: &[u8]) -> u64 {
    pages.iter().rposition(|byte| *byte != 0).map_or(0, |last| last as u64 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_the_size_of_a_segment() {
        for (mebibytes, name) in [
            (1, "0000000A00000001000002C3"),
            (16, "0000000A000000010000002C"),
            (1024, "0000000A0000000100000000"),
        ] {
            let segment_bytes = mebibytes << 20;
            let geometry = Geometry { system: 1, timeline: 10, page_bytes: 8192, segment_bytes };
            assert_eq!(geometry.name(0x1_2C3D_4000), name);
            assert_eq!(geometry.parse(name), Some((10, geometry.segment(0x1_2C3D_4000))));
            assert_eq!(geometry.parse(&format!("{name}.partial")), None);
            assert_eq!(geometry.parse("0000000A0000000100001000"), None);
        }
    }
}
