//! Opens the log of a stopped container, and copies it in the format of the driver `json-file`.
//!
//! An open file or stream outlives the container, so a slow copy need not delay the removal.

use super::pack::RawRecord;
use crate::engine::Engine;
use crate::observe::logs::{LogError, LogQuery, LogStream};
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
const STREAM_WITHIN: Duration = Duration::from_secs(60);

/// An open log.
pub(super) struct Source {
    pub(super) lines: Lines,
    pub(super) is_rotated: bool,
}

pub(super) enum Lines {
    /// The files of `json-file`, oldest first.
    Files(Vec<File>),
    Stream(LogStream),
}

impl Source {
    /// Opens the engine's files if this daemon can read them, and else asks the engine.
    pub(super) async fn open(
        engine: &Engine,
        container: &str,
        found: &ContainerInspectResponse,
    ) -> Result<Source, GapCause> {
        if let Some((path, max_files)) = json_files(found)
            && let Ok(source) = task::blocking(move || Source::open_files(&path, max_files)).await
        {
            return Ok(source);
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

    pub(super) fn open_files(path: &str, max_files: usize) -> io::Result<Source> {
        let mut files = vec![File::open(path)?];
        for number in 1..max_files {
            match File::open(format!("{path}.{number}")) {
                Ok(file) => files.push(file),
                Err(error) if error.kind() == io::ErrorKind::NotFound => break,
                Err(error) => return Err(error),
            }
        }
        files.reverse();
        let is_rotated = max_files > 1 && files.len() == max_files;
        Ok(Source { lines: Lines::Files(files), is_rotated })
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

/// Returns the path and the greatest number of a container's files, if they are plain JSON.
fn json_files(found: &ContainerInspectResponse) -> Option<(String, usize)> {
    let logging = found.host_config.as_ref()?.log_config.as_ref()?;
    let option = |name: &str| logging.config.as_ref()?.get(name);
    let is_compressed = option("compress").is_some_and(|value| value != "false");
    if logging.typ.as_deref() != Some("json-file") || is_compressed {
        return None;
    }
    let max_files = option("max-file").and_then(|count| count.parse().ok());
    Some((found.log_path.clone()?, max_files.unwrap_or(1)))
}

fn copy_files(files: Vec<File>, mut raw: File, room_bytes: u64) -> io::Result<bool> {
    let sizes = files.iter().map(|file| Ok(file.metadata()?.len()));
    let sizes = sizes.collect::<io::Result<Vec<u64>>>()?;
    let mut excess = sizes.iter().sum::<u64>().saturating_sub(room_bytes);
    let is_cut = excess > 0;
    for (file, size) in files.into_iter().zip(sizes) {
        let mut file = BufReader::new(file);
        let skipped = excess.min(size);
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
    while let Some(line) = lines.try_next().await.map_err(io::Error::other)? {
        let record = RawRecord::encode(line)?;
        let left = room_bytes.checked_sub(record.len() as u64);
        room_bytes = left.ok_or_else(|| io::Error::other("the log was too large for its node"))?;
        raw.write_all(&record).await?;
    }
    Ok(())
}
