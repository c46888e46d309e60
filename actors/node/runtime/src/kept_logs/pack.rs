//! Turns the copy of an engine's log into parts. It skips what a crash or a full disk has left in
//! the engine's files: runs of zeros, and half-written records.

use super::directory::LogDirectory;
use super::part::{PartWriter, format_time};
use crate::observe::logs::{Assembler, LogLine, LogQuery, LogSource, parse_time_ns};
use jaco_runtime_core::kept_logs::{GapCause, KeptLog, Span};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};

/// Holds the longest line with each of its bytes escaped.
const RECORD_MAX_BYTES: u64 = 8 << 20;
/// No text has these bytes, because its quotes are escaped.
const RECORD_START: &[u8] = br#"{"log":""#;

/// A record of the driver `json-file`: a line, or a piece of a long one.
#[derive(Serialize, Deserialize)]
pub(super) struct RawRecord<'a> {
    #[serde(default)]
    log: String,
    stream: &'a str,
    time: &'a str,
}

impl RawRecord<'_> {
    pub(super) fn encode(line: LogLine) -> io::Result<Vec<u8>> {
        let time = format_time(line.ts_ns);
        let record = RawRecord { log: line.line + "\n", stream: line.stream.as_str(), time: &time };
        let mut bytes = serde_json::to_vec(&record)?;
        bytes.push(b'\n');
        Ok(bytes)
    }

    fn decode(bytes: &[u8]) -> Option<(LogSource, u64, String)> {
        let record: RawRecord<'_> = serde_json::from_slice(bytes).ok()?;
        let stream = if record.stream == "stderr" { LogSource::Stderr } else { LogSource::Stdout };
        Some((stream, parse_time_ns(record.time)?, record.log))
    }
}

/// Writes the parts of a log, and returns the record that names them.
pub(super) fn pack(directory: &LogDirectory, mut log: KeptLog) -> KeptLog {
    let mut parts = Vec::new();
    let written = PartWriter::new(directory, &mut parts)
        .and_then(|writer| convert(File::open(directory.raw())?, writer, &mut log));
    if let Err(error) = written {
        let is_explained = log.gaps.iter().any(|gap| gap.cause != GapCause::Rotated);
        if error.kind() != io::ErrorKind::NotFound || !is_explained {
            tracing::warn!(%error, instance = %log.instance, "cannot compress a log");
            log.add_gap(log.life, GapCause::lost(error));
        }
    }
    log.packed(parts)
}

fn convert(raw: File, mut writer: PartWriter<'_>, log: &mut KeptLog) -> io::Result<()> {
    let mut raw = BufReader::with_capacity(64 << 10, raw);
    let mut lines = Assembler::new(&LogQuery::default());
    let mut bytes = Vec::new();
    let mut last_ns = log.life.first_ns;
    let mut is_after_damage = false;
    while raw.by_ref().take(RECORD_MAX_BYTES).read_until(b'\n', &mut bytes)? > 0 {
        let mut record = RawRecord::decode(&bytes);
        if record.is_none() && bytes != b"\n" {
            is_after_damage = true;
            let start = memchr::memmem::rfind(&bytes, RECORD_START);
            record = start.and_then(|start| RawRecord::decode(&bytes[start..]));
        }
        bytes.clear();
        let Some((stream, ts_ns, text)) = record else { continue };
        if std::mem::take(&mut is_after_damage) {
            log.add_gap(Span::at(last_ns).union(Span::at(ts_ns)), GapCause::Damaged);
        }
        last_ns = ts_ns;
        lines.add(stream, ts_ns, text.as_bytes());
        lines.drain().try_for_each(|line| writer.push(&line))?;
    }
    if is_after_damage {
        log.add_gap(Span::at(last_ns).union(Span::at(log.life.last_ns)), GapCause::Damaged);
    }
    lines.end();
    lines.drain().try_for_each(|line| writer.push(&line))?;
    writer.end_part()
}
