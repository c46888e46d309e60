//! Turns the copy of an engine's log into parts, and its damage into gaps.

use super::directory::LogDirectory;
use super::part::PartWriter;
use crate::observe::json_log::Decoder;
use crate::observe::logs::{LogItem, LogQuery};
use jaco_runtime_core::kept_logs::{GapCause, KeptLog};
use std::fs::File;
use std::io::{self, Read as _};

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

fn convert(mut raw: File, mut writer: PartWriter<'_>, log: &mut KeptLog) -> io::Result<()> {
    let mut decoder = Decoder::new(log.life.first_ns, &LogQuery::default());
    let mut chunk = vec![0; 64 << 10];
    loop {
        let length = raw.read(&mut chunk)?;
        match length {
            0 => decoder.end(log.life.last_ns),
            _ => decoder.push(&chunk[..length]),
        }
        while let Some(item) = decoder.pop() {
            match item {
                LogItem::Line(line) => writer.push(&line)?,
                LogItem::Gap(gap) => log.add_gap(gap.span, gap.cause),
            }
        }
        if length == 0 {
            return writer.end_part();
        }
    }
}
