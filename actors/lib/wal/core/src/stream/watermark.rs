//! [`Watermark`]: the end of the WAL that a standby has confirmed.
//!
//! The pieces alone cannot show that their end is missing. The watermark is written before each
//! confirmation, and synced after each beat and around the start of a piece.

use super::StreamFiles;
use super::frame::take_record;
use super::span::Span;
use crate::message::pack;
use jaco_model::{Fault, WallMs};
use serde::{Deserialize, Serialize};

/// It fits into one sector, which a disk writes whole or not at all.
const WATERMARK_BYTES: usize = 256;

/// The claims that a standby has made about its WAL.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Watermark {
    /// The standby has confirmed no WAL after it. `None` if damage has left that unknown.
    pub(super) confirmed: Option<RunPosition>,
    /// The WAL of the copies' recovery point up to this LSN has each commit before this time.
    pub(super) reached: Option<(RunPosition, WallMs)>,
}

/// An LSN in the WAL of one run.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct RunPosition {
    pub(super) run: u64,
    pub(super) position: u64,
}

impl Watermark {
    /// Reads the watermark. If it is absent or damaged, the confirmed LSN is unknown.
    pub fn read(files: &dyn StreamFiles) -> Result<Watermark, Fault> {
        let record = take_record::<Watermark>(&mut files.read_watermark()?.as_slice());
        Ok(record.map(|(watermark, _)| watermark).unwrap_or_default())
    }

    /// Returns the time that the WAL of the copies' recovery point has reached. It may be before that
    /// point.
    pub fn time(&self) -> Option<WallMs> {
        self.reached.map(|(_, time)| time)
    }

    /// A stream that repeats earlier WAL takes no confirmation back.
    pub(super) fn confirm(&mut self, end: RunPosition) {
        if self.confirmed.is_none_or(|last| last.run != end.run || last.position < end.position) {
            self.confirmed = Some(end);
        }
    }

    pub(super) fn write(&self, files: &mut dyn StreamFiles) -> Result<(), Fault> {
        let mut bytes = pack(self, &[]);
        bytes.resize(WATERMARK_BYTES, 0);
        files.write_watermark(&bytes)
    }

    pub(super) fn write_durably(&self, files: &mut dyn StreamFiles) -> Result<(), Fault> {
        self.write(files)?;
        files.sync_watermark()
    }
}

impl RunPosition {
    pub(super) fn is_reached_by(self, span: &Span) -> bool {
        span.run.id == self.run && span.end >= self.position
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_watermark_fits() {
        let end = RunPosition { run: u64::MAX, position: u64::MAX };
        let watermark = Watermark { confirmed: Some(end), reached: Some((end, WallMs(u64::MAX))) };
        assert!(pack(&watermark, &[]).len() <= WATERMARK_BYTES);
    }
}
