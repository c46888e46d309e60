//! Notices where an engine may have repeated or skipped lines of a followed log.
//!
//! At a rotation, Docker 20.10 sends the start of the new file twice, and it misses a rotation while
//! it sends the tail. Every version skips the files that it rotates while a follower lags. None of
//! this is reported, and a sound log can look the same, so a doubt only makes the reader seek again.

use super::cursor::hash;
use jaco_endpoints::view::LogLine;
use jaco_model::WallMs;
use std::collections::VecDeque;

/// The number of lines to remember. Lines of stdout and stderr overtake each other by fewer.
const REMEMBERED: usize = 64;

/// An engine needs longer than this to fill a log file.
const JUMP_MS: u64 = 250;

/// A follower that has read less cannot have held up its engine.
const BUFFERED_BYTES: usize = 64 * 1024;

/// The recent lines of one followed read.
#[derive(Debug)]
pub(super) struct Continuity {
    /// Earlier lines come from files that the engine has opened at the start.
    opened_at: WallMs,
    /// Hashes and timestamps, oldest first.
    recent: VecDeque<(u32, String)>,
    /// The size of the new lines so far.
    bytes: usize,
}

impl Continuity {
    pub(super) fn new(opened_at: WallMs) -> Continuity {
        Continuity { opened_at, recent: VecDeque::new(), bytes: 0 }
    }

    /// Adds a line. Returns true if it is new, but may not be the one that follows in the log.
    pub(super) fn doubts(&mut self, line: &LogLine, is_new: bool) -> bool {
        let key = (hash(line), line.ts.clone());
        let is_doubted = is_new
            && !self.recent.is_empty()
            && (self.recent.contains(&key)
                || self.recent.iter().all(|(_, ts)| line.ts < *ts)
                || self.is_jump(&line.ts) == Some(true));
        if self.recent.len() == REMEMBERED {
            self.recent.pop_front();
        }
        self.recent.push_back(key);
        self.bytes += if is_new { line.ts.len() + line.line.len() } else { 0 };
        is_doubted
    }

    /// Returns true for a pause in a busy log, into which a file would fit. Each doubt costs a few
    /// requests, so a pause that follows little output must be longer.
    fn is_jump(&self, ts: &str) -> Option<bool> {
        let ms = |ts: &str| WallMs::parse_rfc3339(ts).map(|at| at.0);
        let last = ms(&self.recent.back()?.1)?;
        let next = ms(ts)?;
        let shortest = match (self.bytes, self.recent.len()) {
            (BUFFERED_BYTES.., _) => JUMP_MS,
            (_, REMEMBERED) => last.saturating_sub(ms(&self.recent.front()?.1)?).max(4 * JUMP_MS),
            _ => return None,
        };
        Some(next >= self.opened_at.0 && next.saturating_sub(last) > shortest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logs::rfc3339;

    /// Returns the times of the doubted lines, in a read that was opened at 5 s.
    fn doubted(times_ms: impl IntoIterator<Item = u64>, line_bytes: usize) -> Vec<u64> {
        let mut continuity = Continuity::new(WallMs(5_000));
        let doubts = |ms: &u64| {
            let (ts, line) = (rfc3339(ms * 1_000_000), "x".repeat(line_bytes));
            continuity.doubts(&LogLine { ts, line, ..LogLine::default() }, true)
        };
        times_ms.into_iter().filter(doubts).collect()
    }

    #[test]
    fn a_repetition_is_doubted_and_an_overtaken_line_is_not() {
        assert_eq!(doubted([1, 3, 2, 4, 4, 2], 1), [4, 2]);
        assert_eq!(doubted((100..300).chain(110..120), 1), [110]);
    }

    #[test]
    fn a_pause_is_doubted_only_in_a_busy_log() {
        assert_eq!(doubted((5_000..5_100).chain([5_400, 5_401]), 1_000), [5_400]);
        assert_eq!(doubted((5_000..5_100).chain([5_400, 7_000, 8_500]), 1), [7_000]);
        assert_eq!(doubted((100..200).chain([4_000]), 1_000), [0; 0], "the line is from before");
        assert_eq!(doubted((0..200).map(|line| line * 5_000), 1), [0; 0], "the log is quiet");
    }
}
