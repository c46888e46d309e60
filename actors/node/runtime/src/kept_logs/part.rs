//! The format of a part: zstd frames (RFC 8878) of whole lines, each frame with a checksum.
//!
//! A line is `2026-11-23T09:09:19.123456789Z stdout text`. Damage costs only the frames that it
//! touches, and never yields a changed line.

use super::directory::LogDirectory;
use crate::observe::logs::{LogLine, LogSource, parse_time_ns};
use jaco_model::WallMs;
use jaco_runtime_core::kept_logs::{Part, Span};
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use zstd::bulk::{Compressor, Decompressor};
use zstd::zstd_safe::{self, CParameter};

/// The compressed size at which a part ends. Retention drops whole parts, and a reader holds one.
const PART_BYTES: usize = 256 << 10;
/// The text at which a frame ends. It doubles from the first value to the second, so that a short
/// log that is cut has whole frames too.
const FRAME_BYTES: (usize, usize) = (1 << 10, 128 << 10);
/// No frame or part is larger, even with the longest line.
const MAX_BYTES: u64 = 8 << 20;
const FRAME_START: [u8; 4] = [0x28, 0xB5, 0x2F, 0xFD];
const LEVEL: i32 = 1;
const TIME_BYTES: usize = "2026-11-23T09:09:19.123456789Z".len();
const PREFIX_BYTES: usize = TIME_BYTES + " stdout ".len();

/// Writes lines as parts.
pub(super) struct PartWriter<'a> {
    directory: &'a LogDirectory,
    /// The parts that are on the disk.
    written: &'a mut Vec<Part>,
    compressor: Compressor<'static>,
    frame_bytes: usize,
    text: Vec<u8>,
    frames: Vec<u8>,
    open: Option<Part>,
}

impl<'a> PartWriter<'a> {
    pub(super) fn new(directory: &'a LogDirectory, written: &'a mut Vec<Part>) -> io::Result<Self> {
        let mut compressor = Compressor::new(LEVEL)?;
        compressor.set_parameter(CParameter::ChecksumFlag(true))?;
        Ok(PartWriter {
            directory,
            written,
            compressor,
            frame_bytes: FRAME_BYTES.0,
            text: Vec::new(),
            frames: Vec::new(),
            open: None,
        })
    }

    pub(super) fn push(&mut self, line: &LogLine) -> io::Result<()> {
        let time = format_time(line.ts_ns);
        let span = Span::at(line.ts_ns);
        // Some drivers return several lines as one message.
        for text in line.line.split('\n') {
            writeln!(self.text, "{time} {} {text}", line.stream.as_str())?;
            let number = self.written.len() as u32;
            let part = self.open.get_or_insert(Part { number, span, lines: 0, bytes: 0 });
            part.span = part.span.union(span);
            part.lines += 1;
            if self.text.len() >= self.frame_bytes {
                self.end_frame()?;
            }
            if self.frames.len() >= PART_BYTES {
                self.end_part()?;
            }
        }
        Ok(())
    }

    pub(super) fn end_part(&mut self) -> io::Result<()> {
        let Some(part) = self.open.take() else { return Ok(()) };
        if !self.text.is_empty() {
            self.end_frame()?;
        }
        let mut file = File::create(self.directory.part(&part))?;
        file.write_all(&self.frames)?;
        file.sync_data()?;
        self.written.push(Part { bytes: self.frames.len() as u64, ..part });
        self.frames.clear();
        Ok(())
    }

    fn end_frame(&mut self) -> io::Result<()> {
        self.frames.extend(self.compressor.compress(&self.text)?);
        self.text.clear();
        self.frame_bytes = (self.frame_bytes * 2).min(FRAME_BYTES.1);
        Ok(())
    }
}

/// Yields the text of the intact frames of a part.
pub(super) struct PartReader {
    frames: Vec<u8>,
    offset: usize,
    decompressor: Decompressor<'static>,
    pub(super) is_damaged: bool,
}

impl PartReader {
    pub(super) fn open(directory: &LogDirectory, part: &Part) -> io::Result<PartReader> {
        let mut frames = Vec::with_capacity(part.bytes.min(MAX_BYTES) as usize);
        File::open(directory.part(part))?.take(MAX_BYTES).read_to_end(&mut frames)?;
        let is_damaged = frames.len() as u64 != part.bytes;
        Ok(PartReader { frames, offset: 0, decompressor: Decompressor::new()?, is_damaged })
    }

    /// Replaces `text` with that of the next frame. Returns false at the end.
    pub(super) fn next_frame(&mut self, text: &mut Vec<u8>) -> bool {
        while self.offset < self.frames.len() {
            if let Some(length) = self.decompress(text) {
                self.offset += length;
                return true;
            }
            self.is_damaged = true;
            let rest = &self.frames[self.offset + 1..];
            self.offset += 1 + memchr::memmem::find(rest, &FRAME_START).unwrap_or(rest.len());
        }
        false
    }

    /// Returns the compressed length of the frame at the offset, if it is intact.
    fn decompress(&mut self, text: &mut Vec<u8>) -> Option<usize> {
        let rest = &self.frames[self.offset..];
        // The library also accepts older formats, which have no checksum.
        if !rest.starts_with(&FRAME_START) {
            return None;
        }
        let frame = rest.get(..zstd_safe::find_frame_compressed_size(rest).ok()?)?;
        let text_bytes = zstd_safe::get_frame_content_size(frame).ok()??;
        text.clear();
        text.reserve(text_bytes.min(MAX_BYTES) as usize);
        self.decompressor.decompress_to_buffer(frame, text).ok()?;
        Some(frame.len())
    }
}

/// A line of a frame, without its line ending.
#[derive(Clone, Copy)]
pub(super) struct StoredLine<'a>(&'a [u8]);

impl<'a> StoredLine<'a> {
    /// Takes the first line off `text`.
    pub(super) fn take(text: &mut &'a [u8]) -> Option<StoredLine<'a>> {
        let (line, rest) = text.split_at(memchr::memchr(b'\n', text)?);
        *text = &rest[1..];
        Some(StoredLine(line))
    }

    pub(super) fn time_ns(self) -> Option<u64> {
        parse_time_ns(str::from_utf8(self.0.get(..TIME_BYTES)?).ok()?)
    }

    pub(super) fn text(self) -> &'a [u8] {
        self.0.get(PREFIX_BYTES..).unwrap_or_default()
    }

    pub(super) fn decode(self) -> Option<LogLine> {
        let is_stderr = self.0.get(TIME_BYTES..PREFIX_BYTES)? == b" stderr ";
        Some(LogLine {
            ts_ns: self.time_ns()?,
            stream: if is_stderr { LogSource::Stderr } else { LogSource::Stdout },
            line: String::from_utf8_lossy(self.text()).into_owned(),
        })
    }
}

/// Formats RFC 3339 with nanoseconds, as Docker does.
pub fn format_time(time_ns: u64) -> String {
    let seconds = WallMs(time_ns / 1_000_000).to_string();
    format!("{}.{:09}Z", seconds.trim_end_matches('Z'), time_ns % 1_000_000_000)
}
