//! The access log: one line per request, written to the daemon's log or to a rotated file.
//!
//! A line contains the request line and three non-sensitive headers, never passwords or cookies.

use hyper::header::HeaderValue;
use jaco_kit::{Branch, task};
use jaco_kit_core::Mono;
use serde::Serialize;
use serde_json::json;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// Above this rate only every `SAMPLE`th line is written.
const LINES_PER_SECOND: u64 = 10_000;
const SAMPLE: u64 = 100;
/// Capacity of the queue to the writer thread.
const QUEUE_CAPACITY: usize = 4_096;
/// Size at which the file is rotated, and the number of files kept.
const FILE_BYTES: u64 = 64 * 1024 * 1024;
const FILES: u32 = 8;

/// The fields logged for one request.
#[derive(Debug, Default, Serialize)]
pub(crate) struct LogEntry<'a> {
    pub(crate) ts: String,
    pub(crate) request_id: &'a str,
    pub(crate) client: String,
    /// `X-Forwarded-For` as received from a trusted proxy.
    pub(crate) trusted_chain: Option<String>,
    pub(crate) host: &'a str,
    pub(crate) method: &'a str,
    /// Without the query, which may hold secrets.
    pub(crate) path: &'a str,
    pub(crate) protocol: &'static str,
    pub(crate) tls_version: Option<&'static str>,
    pub(crate) tls_suite: Option<&'static str>,
    pub(crate) sni: Option<&'a str>,
    pub(crate) status: u16,
    pub(crate) reason: &'static str,
    /// True if the response was sent completely.
    #[serde(rename = "is_whole")]
    pub(crate) is_complete: bool,
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
    pub(crate) duration_us: u64,
    pub(crate) upstream_us: Option<u64>,
    /// The part of the duration in which the request was held.
    pub(crate) held_us: Option<u64>,
    pub(crate) attempts: u32,
    pub(crate) deployment: Option<String>,
    pub(crate) service: Option<String>,
    pub(crate) replica: Option<String>,
    /// Hostname of this node.
    pub(crate) node: &'a str,
    pub(crate) user_agent: Option<String>,
    pub(crate) referer: Option<String>,
}

impl LogEntry<'_> {
    fn json(&self) -> Vec<u8> {
        let mut line = json!(self);
        if let Some(fields) = line.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        let mut bytes = line.to_string().into_bytes();
        bytes.push(b'\n');
        bytes
    }

    fn trace(&self) {
        tracing::info!(
            target: "access",
            request_id = self.request_id,
            client = self.client,
            trusted_chain = self.trusted_chain,
            host = self.host,
            method = self.method,
            path = self.path,
            protocol = self.protocol,
            tls_version = self.tls_version,
            tls_suite = self.tls_suite,
            sni = self.sni,
            status = self.status,
            reason = self.reason,
            is_whole = self.is_complete,
            bytes_in = self.bytes_in,
            bytes_out = self.bytes_out,
            duration_us = self.duration_us,
            upstream_us = self.upstream_us,
            held_us = self.held_us,
            attempts = self.attempts,
            deployment = self.deployment,
            service = self.service,
            replica = self.replica,
            node = self.node,
            user_agent = self.user_agent,
            referer = self.referer,
            "request"
        );
    }
}

pub(crate) fn text(value: Option<&HeaderValue>) -> Option<String> {
    value.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
}

/// The sink of access log entries.
#[derive(Debug, Default)]
pub(crate) struct AccessLogger {
    file: Option<SyncSender<Vec<u8>>>,
    sampler: Sampler,
    skipped: AtomicU64,
}

impl AccessLogger {
    /// Logs to `path`. Falls back to the daemon's log if there is no path or it cannot be opened.
    pub(crate) fn open(path: Option<&Path>) -> AccessLogger {
        let Some(path) = path else { return AccessLogger::default() };
        AccessLogger::to_file(path).unwrap_or_else(|error| {
            tracing::error!(%error, path = %path.display(), "cannot open the access log file");
            AccessLogger::default()
        })
    }

    fn to_file(path: &Path) -> io::Result<AccessLogger> {
        let rotated = RotatingFile::open(path.to_owned(), FILE_BYTES)?;
        let (sender, lines) = sync_channel(QUEUE_CAPACITY);
        task::thread(Branch::Network, "access-log", move || write_all(rotated, &lines))?;
        Ok(AccessLogger { file: Some(sender), ..AccessLogger::default() })
    }

    /// Returns true if the sampler accepts another line in this second.
    pub(crate) fn admits(&self, now: Mono) -> bool {
        let admitted = self.sampler.admits(now);
        if !admitted {
            self.skipped.fetch_add(1, Ordering::Relaxed);
        }
        admitted
    }

    /// Writes a line without blocking. If the queue is full, the line is dropped and counted.
    pub(crate) fn write(&self, line: &LogEntry<'_>) {
        match &self.file {
            None => line.trace(),
            Some(file) => {
                if file.try_send(line.json()).is_err() {
                    self.skipped.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    }

    /// Returns the number of lines dropped by sampling or a full queue.
    pub(crate) fn skipped(&self) -> u64 {
        self.skipped.load(Ordering::Relaxed)
    }
}

/// Accepts a fixed number of lines per second and samples the rest.
#[derive(Debug, Default)]
struct Sampler {
    /// The current second in the upper 32 bits, its line count in the lower.
    seen: AtomicU64,
}

impl Sampler {
    fn admits(&self, now: Mono) -> bool {
        let second = now.since(Mono::default()).as_secs() & u64::from(u32::MAX);
        let seen = self.seen.load(Ordering::Relaxed);
        if seen >> 32 != second {
            // Racing threads may lose a few counts here, which is harmless.
            self.seen.store(second << 32 | 1, Ordering::Relaxed);
            return true;
        }
        let count = self.seen.fetch_add(1, Ordering::Relaxed) & u64::from(u32::MAX);
        count < LINES_PER_SECOND || count.is_multiple_of(SAMPLE)
    }
}

/// Writes queued lines in batches until all senders are dropped.
fn write_all(mut file: RotatingFile, lines: &Receiver<Vec<u8>>) {
    let mut was_ok = true;
    while let Ok(mut batch) = lines.recv() {
        while let Ok(line) = lines.try_recv() {
            batch.extend(line);
            if batch.len() > 256 * 1024 {
                break;
            }
        }
        let written = file.write(&batch);
        // Warn once per outage, not once per batch.
        if let (Err(error), true) = (&written, was_ok) {
            tracing::warn!(%error, "cannot write the access log");
        }
        was_ok = written.is_ok();
    }
}

/// A log file with size-based rotation: `x` becomes `x.1`, `x.1` becomes `x.2`, and the oldest is
/// deleted.
#[derive(Debug)]
struct RotatingFile {
    path: PathBuf,
    file: File,
    bytes: u64,
    max: u64,
}

impl RotatingFile {
    fn open(path: PathBuf, max: u64) -> io::Result<RotatingFile> {
        let file = OpenOptions::new().create(true).append(true).open(&path)?;
        let bytes = file.metadata()?.len();
        Ok(RotatingFile { path, file, bytes, max })
    }

    fn write(&mut self, batch: &[u8]) -> io::Result<()> {
        if self.bytes > 0 && self.bytes + batch.len() as u64 > self.max {
            self.rotate()?;
        }
        self.file.write_all(batch)?;
        self.bytes += batch.len() as u64;
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<()> {
        let name = |number: u32| {
            let mut name = self.path.clone().into_os_string();
            if number > 0 {
                name.push(format!(".{number}"));
            }
            PathBuf::from(name)
        };
        for number in (0..FILES - 1).rev() {
            match std::fs::rename(name(number), name(number + 1)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        *self = RotatingFile::open(self.path.clone(), self.max)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_full_file_is_rotated_and_the_oldest_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("access.log");
        let mut file = RotatingFile::open(path.clone(), 10).unwrap();
        for number in 0..12 {
            file.write(format!("line {number:03}\n").as_bytes()).unwrap();
        }
        let read = |name: &str| std::fs::read_to_string(dir.path().join(name)).unwrap();
        assert_eq!(read("access.log"), "line 011\n");
        assert_eq!(
            (read("access.log.1"), read("access.log.7")),
            ("line 010\n".into(), "line 004\n".into())
        );
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 8);
        let mut again = RotatingFile::open(path, 20).unwrap();
        again.write(b"line 012\n").unwrap();
        assert_eq!(read("access.log"), "line 011\nline 012\n", "what is there stays");
    }

    #[test]
    fn a_flood_of_lines_is_sampled_second_by_second() {
        let sampler = Sampler::default();
        let second = Mono::default().plus(Duration::from_secs(7));
        let mut admitted = 0;
        for _ in 0..20_000 {
            if sampler.admits(second) {
                admitted += 1;
            }
        }
        assert_eq!(admitted, 10_000 + 100);
        assert!(sampler.admits(second.plus(Duration::from_secs(1))));
    }
}
