//! Opens the log of a stopped container, and copies it in the format of the driver `json-file`.
//!
//! An open file or stream outlives the container, so a slow copy need not delay the removal.

use crate::engine::Engine;
use crate::observe::json_log::{LogFiles, encode_record};
use crate::observe::logs::{LogError, LogItem, LogQuery, LogStream};
use bollard::models::ContainerInspectResponse;
use futures_util::TryStreamExt as _;
use jaco_kit::task;
use jaco_runtime_core::kept_logs::GapCause;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Seek as _, SeekFrom, Write as _};
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncWriteExt as _, BufWriter};
use tokio::time::timeout;

/// The longest time for which a stream of the engine is copied.
const STREAM_WITHIN: Duration = Duration::from_mins(1);

/// An open log.
pub(super) struct Source {
    pub(super) lines: Lines,
    pub(super) is_rotated: bool,
}

pub(super) enum Lines {
    Files(LogFiles),
    Stream(LogStream),
}

impl Source {
    /// Opens the engine's files if this daemon can read them, and else asks the engine.
    pub(super) async fn open(
        engine: &Engine,
        container: &str,
        found: &ContainerInspectResponse,
    ) -> Result<Source, GapCause> {
        if let Some(files) = LogFiles::of(found).await {
            return Ok(Source::of_files(files));
        }
        match engine.logs(container, LogQuery::default()).await {
            Ok(lines) => {
                let is_rotated = engine.has_rotated_log(container).await;
                Ok(Source { lines: Lines::Stream(lines), is_rotated })
            }
            Err(LogError::Unreadable { driver, .. }) => Err(GapCause::Unreadable { driver }),
            Err(LogError::Missing(_)) => Err(GapCause::lost("the container was already removed")),
            Err(error) => Err(GapCause::lost(error)),
        }
    }

    pub(super) fn of_files(files: LogFiles) -> Source {
        Source { is_rotated: files.is_rotated(), lines: Lines::Files(files) }
    }
}

impl Lines {
    /// Writes about `room_bytes` at most. Returns true if the first lines were left out for that.
    pub(super) async fn copy_to(self, path: &Path, room_bytes: u64) -> io::Result<bool> {
        let raw = tokio::fs::File::create(path).await?;
        match self {
            Lines::Files(files) => {
                let raw = raw.into_std().await;
                task::blocking(move || copy_files(files, raw, room_bytes)).await
            }
            Lines::Stream(_) if room_bytes == 0 => Ok(true),
            Lines::Stream(lines) => {
                let mut raw = BufWriter::with_capacity(64 << 10, raw);
                let copied = timeout(STREAM_WITHIN, copy_stream(lines, &mut raw, room_bytes)).await;
                raw.flush().await?;
                copied.map_err(|_| io::Error::other("the Docker Engine was too slow"))??;
                Ok(false)
            }
        }
    }
}

fn copy_files(log: LogFiles, mut raw: File, room_bytes: u64) -> io::Result<bool> {
    let mut excess = log.files.iter().map(|file| file.size).sum::<u64>().saturating_sub(room_bytes);
    let is_cut = excess > 0;
    for opened in log.files {
        let mut file = BufReader::new(opened.file.as_ref());
        let skipped = excess.min(opened.size);
        excess -= skipped;
        if skipped > 0 {
            file.seek(SeekFrom::Start(skipped - 1))?;
            file.skip_until(b'\n')?;
        }
        io::copy(&mut file, &mut raw)?;
        // The file may end within a record.
        raw.write_all(b"\n")?;
    }
    Ok(is_cut)
}

async fn copy_stream(
    mut lines: LogStream,
    raw: &mut BufWriter<tokio::fs::File>,
    mut room_bytes: u64,
) -> io::Result<()> {
    while let Some(item) = lines.try_next().await.map_err(io::Error::other)? {
        let record = match item {
            LogItem::Line(line) => encode_record(line)?,
            // Packing takes half a record as a gap.
            LogItem::Gap(_) => b"{\n".to_vec(),
        };
        let left = room_bytes.checked_sub(record.len() as u64);
        room_bytes = left.ok_or_else(|| io::Error::other("the log was too large for its node"))?;
        raw.write_all(&record).await?;
    }
    Ok(())
}
