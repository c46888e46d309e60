//! Streams the selected lines of a log's files, and follows them through rotations.

use super::Decoder;
use super::files::{LogFile, LogFiles};
use crate::observe::logs::{LogError, LogItem, LogQuery, LogStream};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, TryFutureExt as _, TryStreamExt as _, stream};
use jaco_kit::task;
use jaco_runtime_core::kept_logs::GapCause;
use std::collections::VecDeque;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::time::Duration;
use std::{fs, io};
use tokio::time::{sleep, timeout};

const CHUNK_BYTES: u64 = 64 << 10;
/// The pause of a follower that has read all. It doubles from the first value to the second.
const PAUSE: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(100));
/// A record that is incomplete for longer is not being written any more.
const WRITE_WITHIN: Duration = Duration::from_millis(100);

impl LogFiles {
    /// Streams the log of a container. A followed one ends after `exit`.
    pub(crate) fn read(
        self,
        created_ns: u64,
        query: LogQuery,
        exit: BoxFuture<'static, ()>,
    ) -> LogStream {
        let opened = async move {
            let (window_bytes, lines_to_skip) = self.find_tail(&query).await?;
            let reader = Reader {
                scan: Scan::new(&self, window_bytes, created_ns, &query),
                path: self.path,
                max_files: self.max_files,
                lines_to_skip,
                exit: query.follow.then_some(exit),
                has_ended: false,
            };
            io::Result::Ok(stream::try_unfold(reader, |mut reader| async move {
                let item = reader.next_item().await?;
                io::Result::Ok(item.map(|item| (item, reader)))
            }))
        };
        let failure = |error| LogError::EndsEarly(format!("its file cannot be read: {error}"));
        opened.try_flatten_stream().map_err(failure).boxed()
    }

    /// Returns a number of last bytes that hold the tail, and the number of their lines before it.
    async fn find_tail(&self, query: &LogQuery) -> io::Result<(u64, u64)> {
        let all_bytes = self.files.iter().map(|file| file.size).sum();
        let Some(tail) = query.tail else { return Ok((all_bytes, 0)) };
        let query = LogQuery { follow: false, ..query.clone() };
        let mut window_bytes = CHUNK_BYTES;
        loop {
            let lines = Scan::new(self, window_bytes, 0, &query).count_lines().await?;
            // The first line must be skipped, because the window may begin within it.
            if lines > tail || window_bytes >= all_bytes {
                return Ok((window_bytes, lines.saturating_sub(tail)));
            }
            window_bytes = window_bytes.saturating_mul(4);
        }
    }
}

/// The unread part of a file.
struct Segment {
    file: LogFile,
    offset: u64,
    end: u64,
    /// The engine may have removed files between the previous one and this one.
    is_after_gap: bool,
}

impl Segment {
    fn followed(file: LogFile) -> Segment {
        Segment { file, offset: 0, end: u64::MAX, is_after_gap: false }
    }

    async fn read(&mut self) -> io::Result<Vec<u8>> {
        let file = self.file.file.clone();
        let offset = self.offset;
        let wanted = (self.end - offset).min(CHUNK_BYTES);
        let chunk = task::blocking(move || {
            let present = file.metadata()?.len().saturating_sub(offset);
            let mut chunk = vec![0; wanted.min(present) as usize];
            let length = file.read_at(&mut chunk, offset)?;
            chunk.truncate(length);
            io::Result::Ok(chunk)
        });
        let chunk = chunk.await?;
        self.offset += chunk.len() as u64;
        Ok(chunk)
    }
}

/// One pass over files.
struct Scan {
    current: Segment,
    newer: VecDeque<Segment>,
    decoder: Decoder,
}

impl Scan {
    /// Begins `window_bytes` before the end of the log.
    fn new(log: &LogFiles, window_bytes: u64, start_ns: u64, query: &LogQuery) -> Scan {
        let segment = |file: &LogFile, bytes: u64| Segment {
            offset: file.size.saturating_sub(bytes),
            end: if query.follow { u64::MAX } else { file.size },
            ..Segment::followed(file.clone())
        };
        let mut first = log.files.len() - 1;
        let mut bytes = window_bytes;
        while first > 0 && bytes > log.files[first].size {
            bytes -= log.files[first].size;
            first -= 1;
        }
        Scan {
            current: segment(&log.files[first], bytes),
            newer: log.files[first + 1..].iter().map(|file| segment(file, u64::MAX)).collect(),
            decoder: Decoder::new(start_ns, query),
        }
    }

    /// Gives the decoder more bytes. Returns false if there are none for now.
    async fn advance(&mut self) -> io::Result<bool> {
        let chunk = self.current.read().await?;
        if !chunk.is_empty() {
            self.decoder.push(&chunk);
            return Ok(true);
        }
        let Some(next) = self.newer.pop_front() else { return Ok(false) };
        self.decoder.end_record();
        if next.is_after_gap {
            self.decoder.begin_gap(GapCause::Rotated);
        }
        self.current = next;
        Ok(true)
    }

    async fn count_lines(mut self) -> io::Result<u64> {
        let mut lines = 0;
        while !self.decoder.is_past_bounds() && self.advance().await? {
            lines += self.drop_lines();
        }
        self.decoder.end(u64::MAX);
        Ok(lines + self.drop_lines())
    }

    fn drop_lines(&mut self) -> u64 {
        std::iter::from_fn(|| self.decoder.pop()).filter_map(LogItem::into_line).count() as u64
    }

    /// Ends the log. Half a record at its end is damage, unless the engine is just writing it.
    async fn end(&mut self) -> io::Result<()> {
        if self.decoder.is_within_record() {
            if !self.decoder.is_past_bounds() {
                sleep(WRITE_WITHIN).await;
            }
            self.current.end = u64::MAX;
            if !self.current.read().await?.is_empty() {
                self.decoder.drop_record();
            }
        }
        self.decoder.end(u64::MAX);
        Ok(())
    }
}

struct Reader {
    scan: Scan,
    path: String,
    max_files: usize,
    lines_to_skip: u64,
    /// Set as long as the log is followed.
    exit: Option<BoxFuture<'static, ()>>,
    has_ended: bool,
}

impl Reader {
    async fn next_item(&mut self) -> io::Result<Option<LogItem>> {
        loop {
            match self.scan.decoder.pop() {
                Some(item) if self.lines_to_skip == 0 => return Ok(Some(item)),
                Some(LogItem::Line(_)) => self.lines_to_skip -= 1,
                Some(LogItem::Gap(_)) => {}
                None if self.has_ended => return Ok(None),
                None => {
                    if self.scan.decoder.is_past_bounds() || !self.advance().await? {
                        self.has_ended = true;
                        self.scan.end().await?;
                    }
                }
            }
        }
    }

    /// Waits for more bytes. Returns false at the end of the log.
    async fn advance(&mut self) -> io::Result<bool> {
        let mut pause = PAUSE.0;
        while !self.scan.advance().await? {
            let Some(exit) = &mut self.exit else { return Ok(false) };
            if timeout(pause, exit).await.is_ok() {
                self.exit = None;
            }
            self.follow_rotation().await?;
            pause = (pause * 2).min(PAUSE.1);
        }
        Ok(true)
    }

    /// Adds the files that the engine has begun since the current one.
    async fn follow_rotation(&mut self) -> io::Result<()> {
        let Scan { current, newer, decoder } = &mut self.scan;
        let path = self.path.clone();
        let max_files = self.max_files;
        let (inode, offset) = (current.file.inode, current.offset);
        let changed = task::blocking(move || {
            let newest = fs::metadata(&path)?;
            if newest.ino() == inode && newest.len() >= offset {
                return Ok(Vec::new());
            }
            LogFiles::open(&path, max_files).map(|log| log.files)
        });
        let mut files = match changed.await {
            // The engine is rotating the log, or removing the container.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            files => files?,
        };
        let known = files.iter().position(|file| file.inode == inode);
        if let Some(index) = known {
            // Docker 20.10 empties its only file, and so do administrators.
            if files[index].size < offset {
                current.offset = 0;
                decoder.begin_gap(GapCause::Rotated);
            }
            files.drain(..=index);
        }
        newer.extend(files.into_iter().map(Segment::followed));
        if let Some(next) = newer.front_mut() {
            next.is_after_gap = known.is_none() && max_files > 1;
        }
        Ok(())
    }
}
