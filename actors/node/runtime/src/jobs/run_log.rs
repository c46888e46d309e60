//! The end of a run's output, within the bounds of its history.

use std::collections::VecDeque;

pub(crate) const LINES: usize = 1_000;
const BYTES: usize = 256 << 10;
/// The rest of a longer line is dropped.
const LINE_BYTES: usize = 16 << 10;

/// A line as it is stored: nanoseconds, whether it went to stderr, and the text.
pub(crate) type Stored = (u64, bool, String);

/// The last lines of a run.
#[derive(Debug, Default)]
pub(crate) struct RunLog {
    lines: VecDeque<Stored>,
    bytes: usize,
    is_cut: bool,
    /// The unfinished line of standard output and of standard error.
    open: [Vec<u8>; 2],
}

impl RunLog {
    /// Adds a line, and drops the oldest ones that no longer fit.
    pub(crate) fn push(&mut self, (ts_ns, is_stderr, line): Stored) {
        let line = shortened(line, LINE_BYTES);
        self.bytes += line.len();
        self.lines.push_back((ts_ns, is_stderr, line));
        while self.lines.len() > LINES || self.bytes > BYTES {
            self.bytes -= self.lines.pop_front().map_or(0, |(.., line)| line.len());
            self.is_cut = true;
        }
    }

    /// Adds output that need not end with a line.
    pub(crate) fn write(&mut self, ts_ns: u64, is_stderr: bool, bytes: &[u8]) {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            let open = &mut self.open[usize::from(is_stderr)];
            if open.len() <= LINE_BYTES {
                open.extend_from_slice(piece);
            }
            if piece.ends_with(b"\n") {
                self.end_line(ts_ns, is_stderr);
            }
        }
    }

    /// Adds the unfinished lines.
    pub(crate) fn finish(&mut self, ts_ns: u64) {
        self.end_line(ts_ns, false);
        self.end_line(ts_ns, true);
    }

    fn end_line(&mut self, ts_ns: u64, is_stderr: bool) {
        let bytes = std::mem::take(&mut self.open[usize::from(is_stderr)]);
        if !bytes.is_empty() {
            let line = String::from_utf8_lossy(&bytes).trim_end_matches(['\n', '\r']).to_owned();
            // Readers find their place by time, so the lines of one write get different times.
            let next = self.lines.back().map_or(0, |(last, ..)| last + 1);
            self.push((ts_ns.max(next), is_stderr, line));
        }
    }

    /// Returns the lines. A first one with the time zero stands for those that were dropped.
    pub(crate) fn stored(&self) -> Vec<Stored> {
        let mark = if self.is_cut { Some(Stored::default()) } else { None };
        mark.into_iter().chain(self.lines.iter().cloned()).collect()
    }
}

/// Cuts a line after `limit` bytes, and marks the cut.
pub(crate) fn shortened(mut line: String, limit: usize) -> String {
    if line.len() > limit {
        line.truncate(line.floor_char_boundary(limit));
        line.push('…');
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_joined_and_split_into_lines_by_stream() {
        let mut log = RunLog::default();
        log.write(10, false, b"a");
        log.write(20, true, b"x\r\n\ny");
        log.write(30, false, b"b\n");
        log.finish(40);
        let lines = [(20, true, "x"), (21, true, ""), (30, false, "ab"), (40, true, "y")];
        assert_eq!(
            log.stored(),
            lines.map(|(at, is_stderr, text)| (at, is_stderr, text.to_owned()))
        );
    }

    #[test]
    fn lines_and_bytes_are_bounded_and_a_cut_is_marked() {
        let mut log = RunLog::default();
        log.write(1, false, &b"x\n".repeat(LINES));
        assert_eq!((log.stored().len(), log.stored()[0].0), (LINES, 1));
        log.write(1, false, b"x\n");
        assert_eq!((log.stored().len(), log.stored()[0].0), (LINES + 1, 0));
        for _ in 0..40 {
            log.write(1, false, &[b'y'; LINE_BYTES * 2]);
            log.write(1, false, b"\n");
        }
        let bytes: usize = log.stored().iter().map(|(.., line)| line.len()).sum();
        assert!((BYTES - 2 * LINE_BYTES..=BYTES).contains(&bytes), "{bytes}");
    }
}
