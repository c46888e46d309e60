//! Streams the selected lines of a kept log. It opens only the parts that have such lines, and
//! holds neither a thread nor a file while its consumer waits.

use super::part::{PartReader, StoredLine};
use super::{LineFilter, LogStore};
use crate::observe::logs::{LogItem, LogQuery};
use futures_util::stream::{self, BoxStream, StreamExt as _};
use jaco_kit::task;
use jaco_runtime_core::kept_logs::{Gap, GapCause, KeptLog, Part, Span};
use std::collections::VecDeque;
use std::sync::Arc;
use std::{io, iter};

/// The size of the selected lines at which a batch ends.
const BATCH_BYTES: usize = 64 << 10;

/// The lines of a kept log in the order of the engine, with its gaps.
pub type KeptStream = BoxStream<'static, LogItem>;

pub(super) fn stream(selection: Selection, filter: Option<LineFilter>) -> KeptStream {
    let next_batch = |mut reader: Reader| {
        task::blocking(move || Some((stream::iter(reader.next_batch()?), reader)))
    };
    stream::once(task::blocking(move || Reader::new(selection, filter)))
        .flat_map(move |reader| stream::unfold(reader, next_batch))
        .flatten()
        .boxed()
}

/// The lines of a log that a query selects.
pub(super) struct Selection {
    store: LogStore,
    log: Arc<KeptLog>,
    span: Span,
    tail: Option<u64>,
}

/// The last lines of a selection.
#[derive(Default)]
pub(super) struct Tail {
    pub(super) lines: u64,
    parts: VecDeque<Part>,
    /// The lines of the first part that are within the bounds, but before the tail.
    skipped: u64,
}

impl Selection {
    pub(super) fn new(store: &LogStore, log: &Arc<KeptLog>, query: &LogQuery) -> Selection {
        let span = Span::between(query.since, query.until);
        Selection { store: store.clone(), log: log.clone(), span, tail: query.tail }
    }

    /// Counts from the end. Reads only the parts in which a bound lies or the tail begins.
    pub(super) fn find_tail(&self) -> Tail {
        let mut tail = Tail::default();
        for part in self.parts().rev() {
            let wanted = self.tail.unwrap_or(u64::MAX) - tail.lines;
            if wanted == 0 {
                break;
            }
            let is_whole = self.span.contains(part.span) && part.lines <= wanted;
            let lines = if is_whole { part.lines } else { self.count_lines(&part) };
            tail.parts.push_front(part);
            tail.lines += lines.min(wanted);
            tail.skipped = lines.saturating_sub(wanted);
        }
        tail
    }

    fn parts(&self) -> impl DoubleEndedIterator<Item = Part> {
        self.log.parts.iter().copied().filter(|part| part.span.overlaps(self.span))
    }

    fn count_lines(&self, part: &Part) -> u64 {
        // The read of this part reports the failure.
        let Ok(mut frames) = self.open(part) else { return 0 };
        let mut text = Vec::new();
        let mut count = 0;
        while frames.next_frame(&mut text) {
            let mut rest = text.as_slice();
            let lines = iter::from_fn(|| StoredLine::take(&mut rest));
            count += lines.filter(|line| self.includes(part, *line)).count() as u64;
        }
        count
    }

    fn includes(&self, part: &Part, line: StoredLine<'_>) -> bool {
        self.span.contains(part.span)
            || line.time_ns().is_some_and(|time_ns| self.span.contains(Span::at(time_ns)))
    }

    fn open(&self, part: &Part) -> Result<PartReader, GapCause> {
        PartReader::open(&self.store.directory(&self.log), part).map_err(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                return GapCause::lost(format!("its file cannot be read: {error}"));
            }
            // Retention may have dropped the part since the log was listed.
            let Some(log) = self.store.current(&self.log) else { return GapCause::Expired };
            let mut dropped = log.gaps.iter().filter(|gap| gap.cause.is_retention());
            let gap = dropped.find(|gap| gap.span.contains(part.span));
            gap.map_or(GapCause::Damaged, |gap| gap.cause.clone())
        })
    }
}

struct Reader {
    selection: Selection,
    filter: Option<LineFilter>,
    /// The parts that are not read to their end.
    parts: VecDeque<Part>,
    /// The rest of the first of them, once it is open.
    frames: Option<PartReader>,
    lines_to_skip: u64,
    gaps: Vec<Gap>,
}

impl Reader {
    fn new(selection: Selection, filter: Option<LineFilter>) -> Reader {
        let tail = match selection.tail {
            Some(_) => selection.find_tail(),
            None => Tail { parts: selection.parts().collect(), ..Tail::default() },
        };
        let mut gaps = selection.log.gaps.clone();
        gaps.retain(|gap| gap.span.overlaps(selection.span));
        if selection.tail == Some(tail.lines) {
            let start_ns = tail.parts.front().map_or(u64::MAX, |part| part.span.first_ns);
            gaps.retain(|gap| gap.span.last_ns > start_ns);
        }
        gaps.sort_by_key(|gap| gap.span.first_ns);
        let Tail { parts, skipped, .. } = tail;
        Reader { selection, filter, parts, frames: None, lines_to_skip: skipped, gaps }
    }

    /// Reads one part at most, so that a search ends soon after its consumer.
    fn next_batch(&mut self) -> Option<Vec<LogItem>> {
        let next = self.parts.front().copied();
        let next_ns = next.map_or(u64::MAX, |part| part.span.first_ns);
        let passed = self.gaps.extract_if(.., |gap| gap.span.last_ns <= next_ns);
        let mut batch: Vec<LogItem> = passed.map(LogItem::Gap).collect();
        let Some(part) = next else {
            return if batch.is_empty() { None } else { Some(batch) };
        };
        if let Err(cause) = self.read_part(&part, &mut batch) {
            batch.push(LogItem::Gap(Gap { span: part.span, cause }));
        }
        if self.frames.is_none() {
            self.parts.pop_front();
            self.lines_to_skip = 0;
        }
        Some(batch)
    }

    fn read_part(&mut self, part: &Part, batch: &mut Vec<LogItem>) -> Result<(), GapCause> {
        let mut frames = match self.frames.take() {
            Some(frames) => frames,
            None => self.selection.open(part)?,
        };
        let mut text = Vec::new();
        let mut batch_bytes = 0;
        while frames.next_frame(&mut text) {
            let mut rest = text.as_slice();
            while let Some(line) = self.next_line(part, &mut rest) {
                batch_bytes += size_of::<LogItem>() + line.text().len();
                match line.decode() {
                    Some(line) => batch.push(LogItem::Line(line)),
                    None => frames.is_damaged = true,
                }
            }
            if batch_bytes >= BATCH_BYTES {
                self.frames = Some(frames);
                return Ok(());
            }
        }
        if frames.is_damaged { Err(GapCause::Damaged) } else { Ok(()) }
    }

    /// Takes lines off `text` up to the next selected one.
    fn next_line<'a>(&mut self, part: &Part, text: &mut &'a [u8]) -> Option<StoredLine<'a>> {
        while self.lines_to_skip > 0 {
            let line = StoredLine::take(text)?;
            self.lines_to_skip -= u64::from(self.selection.includes(part, line));
        }
        let filter = self.filter.as_ref();
        loop {
            if let Some(filter) = filter {
                *text = filter.skip_to_candidate(text);
            }
            let line = StoredLine::take(text)?;
            let is_match = filter.is_none_or(|filter| filter.matches_bytes(line.text()));
            if is_match && self.selection.includes(part, line) {
                return Some(line);
            }
        }
    }
}
