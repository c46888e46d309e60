//! Reassembles lines, which the engine splits into pieces of 16 KiB.

use super::logs::{LogLine, LogQuery, LogSource, parse_time_ns};
use bollard::container::LogOutput;
use jaco_runtime_core::kept_logs::Span;
use memchr::memmem;
use std::collections::VecDeque;

/// A line is emitted unfinished once it reaches this many bytes.
const LINE_MAX: usize = 1024 * 1024;
/// The size at which the engine splits lines.
pub(super) const PIECE: usize = 16 * 1024;
/// Lines of stdout and stderr overtake each other by less.
const DISORDER_NS: u64 = 100_000_000;

/// Takes pieces, and yields the lines within the bounds of a query.
pub(super) struct Assembler {
    pub(super) bounds: Span,
    /// The time of the last piece, also if that was outside the bounds.
    pub(super) last_ns: Option<u64>,
    /// The latest time of any piece. The last one may be earlier.
    pub(super) latest_ns: Option<u64>,
    pub(super) piece_count: u64,
    /// The unfinished line of standard output and of standard error.
    open: [Option<(u64, Vec<u8>)>; 2],
    pub(super) ready: VecDeque<LogLine>,
}

impl Assembler {
    pub(super) fn new(query: &LogQuery) -> Assembler {
        Assembler {
            bounds: Span::between(query.since, query.until),
            last_ns: None,
            latest_ns: None,
            piece_count: 0,
            open: [None, None],
            ready: VecDeque::new(),
        }
    }

    /// Returns true if no later piece can be within the bounds, unless the clock was set back.
    pub(super) fn is_past_bounds(&self) -> bool {
        self.last_ns > Some(self.bounds.last_ns.saturating_add(DISORDER_NS))
    }

    pub(super) fn take(&mut self, frame: &LogOutput) {
        match frame {
            LogOutput::StdErr { message } => self.piece(LogSource::Stderr, message),
            LogOutput::StdOut { message } | LogOutput::StdIn { message } => {
                self.piece(LogSource::Stdout, message);
            }
            LogOutput::Console { message } => self.console(message),
        }
    }

    /// Adds a piece: a timestamp, a space and text. A trailing newline completes the line.
    fn piece(&mut self, source: LogSource, piece: &[u8]) {
        let Some((ts_ns, text)) = split_time(piece) else { return };
        self.add(source, ts_ns, text);
    }

    pub(super) fn add(&mut self, source: LogSource, ts_ns: u64, text: &[u8]) {
        self.last_ns = Some(ts_ns);
        self.latest_ns = self.latest_ns.max(Some(ts_ns));
        self.piece_count += 1;
        // All pieces of a line have the same timestamp. A different one means that the process
        // exited in the middle of the line.
        if self.open[source as usize].as_ref().is_some_and(|(open_ns, _)| *open_ns != ts_ns) {
            self.flush(source);
        }
        let (_, open) = self.open[source as usize].get_or_insert((ts_ns, Vec::new()));
        open.extend_from_slice(text);
        // The engine sends a short piece only at the end of a line or of a process. If that waited for
        // a newline, the line would change its place as the log grows, and followers would lose theirs.
        if text.len() < PIECE || open.ends_with(b"\n") || open.len() >= LINE_MAX {
            self.flush(source);
        }
    }

    /// A terminal's output has no frames: the pieces of a long line follow each other directly,
    /// each with the same time in front.
    fn console(&mut self, text: &[u8]) {
        let Some((_, rest)) = split_time(text) else { return };
        let time = &text[..text.len() - rest.len()];
        // A piece is longer where the engine has replaced bytes, as those of a split character.
        let shortest = time.len() + PIECE;
        let mut text = text;
        while let Some(more) = text.get(shortest..).and_then(|after| memmem::find(after, time)) {
            let (piece, after) = text.split_at(shortest + more);
            self.piece(LogSource::Stdout, piece);
            text = after;
        }
        self.piece(LogSource::Stdout, text);
    }

    /// Ends the unfinished lines.
    pub(super) fn end(&mut self) {
        self.flush(LogSource::Stdout);
        self.flush(LogSource::Stderr);
    }

    /// Ends the unfinished line of a stream, and emits it if it is within the time bounds.
    fn flush(&mut self, stream: LogSource) {
        if let Some((ts_ns, text)) = self.open[stream as usize].take()
            && self.bounds.contains(Span::at(ts_ns))
        {
            let line = String::from_utf8_lossy(&text).trim_end_matches(['\n', '\r']).to_owned();
            self.ready.push_back(LogLine { ts_ns, stream, line });
        }
    }
}

/// Takes `2026-11-23T09:09:19.123456789Z ` off the front.
pub(super) fn split_time(piece: &[u8]) -> Option<(u64, &[u8])> {
    let blank = piece.iter().take(40).position(|byte| *byte == b' ')?;
    let time = std::str::from_utf8(&piece[..blank]).ok()?;
    Some((parse_time_ns(time)?, &piece[blank + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::WallMs;

    const T0: &str = "1970-01-01T00:00:01.000000002Z ";
    const T1: &str = "1970-01-01T00:00:02.000000000Z ";

    fn read(frames: &[(LogSource, String)], query: &LogQuery) -> Vec<(u64, LogSource, String)> {
        let mut lines = Assembler::new(query);
        for (source, text) in frames {
            lines.piece(*source, text.as_bytes());
        }
        lines.end();
        lines.ready.into_iter().map(|line| (line.ts_ns, line.stream, line.line)).collect()
    }

    #[test]
    fn pieces_of_one_line_are_joined_across_streams() {
        let first = "a".repeat(PIECE);
        let frames = [
            (LogSource::Stdout, format!("{T0}{first}")),
            (LogSource::Stderr, format!("{T1}oops\n")),
            (LogSource::Stdout, format!("{T0}half\n")),
            (LogSource::Stdout, format!("{T1}no end")),
        ];
        let expected = [
            (2_000_000_000, LogSource::Stderr, "oops".to_owned()),
            (1_000_000_002, LogSource::Stdout, first + "half"),
            (2_000_000_000, LogSource::Stdout, "no end".to_owned()),
        ];
        assert_eq!(read(&frames, &LogQuery::default()), expected);
    }

    #[test]
    fn a_line_that_its_process_did_not_end_stands_alone_before_those_of_the_next_run() {
        let whole_piece = "a".repeat(PIECE);
        for (source, cut) in [
            (LogSource::Stderr, "cut"),
            (LogSource::Stdout, "cut"),
            (LogSource::Stdout, whole_piece.as_str()),
        ] {
            let frames =
                [(source, format!("{T0}{cut}")), (LogSource::Stdout, format!("{T1}next\n"))];
            let texts: Vec<String> =
                read(&frames, &LogQuery::default()).into_iter().map(|(_, _, text)| text).collect();
            assert_eq!(texts, [cut, "next"]);
        }
    }

    #[test]
    fn since_is_exact_to_the_millisecond() {
        let frames = [
            (LogSource::Stdout, format!("{T0}old\n")),
            (LogSource::Stdout, format!("{T0}unfinished")),
            (LogSource::Stdout, format!("{T1}new\n")),
        ];
        let query = LogQuery { since: Some(WallMs(1_500)), ..LogQuery::default() };
        let texts: Vec<String> =
            read(&frames, &query).into_iter().map(|(_, _, text)| text).collect();
        assert_eq!(texts, ["new"]);
    }

    #[test]
    fn a_long_line_of_a_terminal_loses_the_times_inside() {
        let whole = "a".repeat(PIECE);
        let with_split_character = format!("{}\u{fffd}", &whole[1..]);
        for long in [whole, with_split_character] {
            let mut lines = Assembler::new(&LogQuery::default());
            lines.console(format!("{T0}{long}{T0}{long}{T0}end\r\n").as_bytes());
            let line = lines.ready.pop_front().unwrap();
            assert!(line.line == format!("{long}{long}end") && lines.ready.is_empty());
        }
    }
}
