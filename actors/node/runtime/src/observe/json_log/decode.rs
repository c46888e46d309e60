//! Turns the records of `json-file` into lines. What a full disk or a crash has left between them
//! becomes a gap: half-written records, and runs of zeros.

use crate::kept_logs::format_time;
use crate::observe::log_assembler::Assembler;
use crate::observe::logs::{LogItem, LogLine, LogQuery, LogSource, parse_time_ns};
use jaco_runtime_core::kept_logs::{Gap, GapCause, Span};
use memchr::{memchr, memmem, memrchr};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::io;

/// Holds the longest line with each of its bytes escaped.
const RECORD_MAX_BYTES: usize = 8 << 20;
/// No text has these bytes, because its quotes are escaped.
const RECORD_START: &[u8] = br#"{"log":""#;

/// A line, or a piece of a long one.
#[derive(Serialize, Deserialize)]
struct Record<'a> {
    #[serde(default)]
    log: String,
    stream: &'a str,
    time: &'a str,
}

/// Returns the record of a whole line.
pub(crate) fn encode_record(line: LogLine) -> io::Result<Vec<u8>> {
    let time = format_time(line.ts_ns);
    let record = Record { log: line.line + "\n", stream: line.stream.as_str(), time: &time };
    let mut bytes = serde_json::to_vec(&record)?;
    bytes.push(b'\n');
    Ok(bytes)
}

fn decode_record(bytes: &[u8]) -> Option<(LogSource, u64, String)> {
    let record: Record<'_> = serde_json::from_slice(bytes).ok()?;
    let stream = if record.stream == "stderr" { LogSource::Stderr } else { LogSource::Stdout };
    Some((stream, parse_time_ns(record.time)?, record.log))
}

/// Takes the bytes of a log in any portions, and yields the items within the bounds of a query.
pub(crate) struct Decoder {
    /// The bytes since the last line break.
    record: Vec<u8>,
    lines: Assembler,
    /// The start of a gap that precedes all records.
    start_ns: u64,
    /// The cause of a gap that ends at the next record.
    open_gap: Option<GapCause>,
    ready: VecDeque<LogItem>,
}

impl Decoder {
    pub(crate) fn new(start_ns: u64, query: &LogQuery) -> Decoder {
        let lines = Assembler::new(query);
        Decoder { record: Vec::new(), lines, start_ns, open_gap: None, ready: VecDeque::new() }
    }

    pub(crate) fn push(&mut self, mut bytes: &[u8]) {
        while let Some(end) = memchr(b'\n', bytes) {
            self.extend_record(&bytes[..end]);
            self.end_record();
            bytes = &bytes[end + 1..];
        }
        self.extend_record(bytes);
    }

    pub(crate) fn pop(&mut self) -> Option<LogItem> {
        self.ready.pop_front()
    }

    /// Ends the log. A gap after its last record lasts until `end_ns`.
    pub(crate) fn end(&mut self, end_ns: u64) {
        self.end_record();
        self.end_lines();
        self.end_gap(end_ns);
    }

    pub(super) fn is_past_bounds(&self) -> bool {
        self.lines.is_past_bounds()
    }

    pub(super) fn is_within_record(&self) -> bool {
        !self.record.is_empty()
    }

    /// Forgets the start of a record that the engine is still writing.
    pub(super) fn drop_record(&mut self) {
        self.record.clear();
    }

    /// Notes that lines may be missing before the next record.
    pub(super) fn begin_gap(&mut self, cause: GapCause) {
        self.record.clear();
        self.open_gap = Some(cause);
    }

    fn extend_record(&mut self, mut bytes: &[u8]) {
        if let Some(zero) = memrchr(0, bytes) {
            self.begin_gap(GapCause::Damaged);
            bytes = &bytes[zero + 1..];
        }
        if self.record.len() + bytes.len() > RECORD_MAX_BYTES {
            self.begin_gap(GapCause::Damaged);
        }
        self.record.extend_from_slice(bytes);
    }

    /// Decodes the bytes since the last line break. No record continues in another file.
    pub(super) fn end_record(&mut self) {
        if self.record.is_empty() {
            return;
        }
        let mut decoded = decode_record(&self.record);
        if decoded.is_none() {
            self.open_gap = Some(GapCause::Damaged);
            // The engine appends the next record directly to a half-written one.
            let start = memmem::rfind(&self.record, RECORD_START);
            decoded = start.and_then(|start| decode_record(&self.record[start..]));
        }
        self.record.clear();
        let Some((stream, ts_ns, text)) = decoded else { return };
        self.end_gap(ts_ns);
        self.lines.add(stream, ts_ns, text.as_bytes());
        self.ready.extend(self.lines.ready.drain(..).map(LogItem::Line));
    }

    fn end_gap(&mut self, end_ns: u64) {
        let Some(cause) = self.open_gap.take() else { return };
        // Pieces from both sides of a gap would make a line that was never written.
        self.end_lines();
        let start_ns = self.lines.last_ns.unwrap_or(self.start_ns);
        let span = Span::at(start_ns).union(Span::at(end_ns));
        if span.overlaps(self.lines.bounds) {
            self.ready.push_back(LogItem::Gap(Gap { span, cause }));
        }
    }

    fn end_lines(&mut self) {
        self.lines.end();
        self.ready.extend(self.lines.ready.drain(..).map(LogItem::Line));
    }
}
