//! [`LogReader`]: reads the log of one instance to its end, however often the connection breaks.
//!
//! It needs only plain reads with `tail`, so it works with nodes of every version.
//!
//! | position | read |
//! |---|---|
//! | `Tail` | the last lines, without following, which yields a cursor |
//! | `Start` | the whole log |
//! | `After` | growing tails until one has the cursor, then a followed tail twice as long |

mod read;
#[cfg(test)]
mod tests;

use super::continuity::Continuity;
use super::cursor::{Skip, Verdict, advance, is_anchor};
use super::{LogEntries, LogEntry, MissingLines, Selection, failure, rfc3339};
use jaco_endpoints::view::LogLine;
use jaco_endpoints::{LogCursor, LogEvent, LogPosition};
use jaco_kit::Clock;
use jaco_model::entity::Instance;
use jaco_model::{ErrorCode, Fault, WallMs};
use read::{Read, Run};
use std::fmt;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

/// The tails in which a cursor is sought. Most readers are only a few lines behind.
const TAILS: [Option<u64>; 5] = [Some(64), Some(512), Some(4_096), Some(32_768), None];

/// The pause between attempts, and between checks of a silent read.
pub(super) const RETRY_EVERY: Duration = Duration::from_secs(1);

const ROTATED: &str = "the log was rotated, or removed with its container";
const CUT: &str = "the log no longer has its first lines";

/// The facts about an instance that its reader acts on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSubject {
    pub instance: Instance,
    pub host: String,
    pub reach: Reach,
    /// The instance has left the state, so its log no longer grows.
    pub is_gone: bool,
    /// The next read is the last, and is not tried again.
    pub is_last: bool,
}

/// The reachability of an instance's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    Answers,
    /// The node has reported that its engine does not answer.
    LacksEngine,
    Silent,
    /// The node has left the cluster.
    Removed,
}

impl Reach {
    /// Fails if a request to the node is futile.
    pub(super) fn check(self, host: &str) -> Result<(), Fault> {
        let reason = match self {
            // The engine may be back before the state says so.
            Reach::Answers | Reach::LacksEngine => return Ok(()),
            Reach::Silent => "the node cannot be reached",
            Reach::Removed => "the node has left the cluster",
        };
        Err(Fault::new(ErrorCode::NodeUnreachable, format!("{host}: {reason}")))
    }
}

/// Opens one read of a log.
pub type OpenLog = Box<dyn Fn(&LogSubject, Selection) -> LogEntries>;

/// Sends the lines of one instance, each once and in order, and reports what it cannot read.
pub struct LogReader {
    open: OpenLog,
    wanted: Selection,
    subject: watch::Receiver<LogSubject>,
    position: LogPosition,
    events: mpsc::Sender<LogEvent>,
    /// Lines may have been written between the request and the first read.
    is_delayed: bool,
    /// The number of failed attempts in a row.
    failures: u32,
    /// The gap after the current position has been reported.
    has_gap: bool,
    /// The line that the last read ended at. It is in its place if it comes next again.
    doubted: Option<LogLine>,
    /// The start of the last gap that the node has named, which the next read may name again.
    named_gap: Option<String>,
    /// The position at which the log has ended early, and may do so again.
    early_end: Option<LogPosition>,
}

/// The ways in which a read ends without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ended {
    /// There are no more lines for now.
    Log,
    /// The next read starts at once.
    Early,
    /// The log has passed `until`.
    Selection,
}

impl LogReader {
    /// `is_resumed` says that `position` comes from an earlier request.
    pub fn new(
        open: OpenLog,
        wanted: Selection,
        subject: watch::Receiver<LogSubject>,
        (position, is_resumed): (LogPosition, bool),
        events: mpsc::Sender<LogEvent>,
    ) -> LogReader {
        let is_delayed = is_resumed;
        LogReader {
            open,
            wanted,
            subject,
            position,
            events,
            is_delayed,
            failures: 0,
            has_gap: false,
            doubted: None,
            named_gap: None,
            early_end: None,
        }
    }

    /// Reads until the log can have no more lines. Returns true if that is because the instance is
    /// gone. `is_waiting` is true while the reader has nothing to send.
    pub async fn run(mut self, is_waiting: watch::Sender<bool>) -> bool {
        loop {
            let subject = self.subject.borrow_and_update().clone();
            is_waiting.send_replace(self.failures > 1);
            let is_final = subject.is_gone || subject.is_last;
            match self.read(&subject).await {
                Ok(Ended::Early) => continue,
                Ok(Ended::Selection) => return false,
                Ok(Ended::Log) if is_final => {
                    self.note_success().await;
                    return subject.is_gone;
                }
                Ok(Ended::Log) => self.note_success().await,
                Err(fault) => {
                    if let Some(is_gone) = self.note_failure(&subject, fault).await {
                        return is_gone;
                    }
                }
            }
            if self.failures == 1 {
                // A container that is just being removed fails one read.
                sleep(RETRY_EVERY / 4).await;
                continue;
            }
            is_waiting.send_replace(!self.subject.has_changed().unwrap_or(false));
            // Without a leader, a container restarts without a change of the state.
            let may_change = self.failures > 0 || !subject.instance.status.state.has_ended();
            tokio::select! {
                Ok(()) = self.subject.changed() => {}
                () = sleep(RETRY_EVERY), if may_change => {}
                else => return false,
            }
        }
    }

    async fn read(&mut self, subject: &LogSubject) -> Result<Ended, Fault> {
        let may_grow = !(subject.is_gone || subject.is_last);
        let is_followed = self.wanted.query.follow;
        let mut selection = self.wanted.clone();
        selection.query.follow = may_grow;
        let mut skip = Skip::Nothing;
        match self.position.clone() {
            LogPosition::End => return Ok(Ended::Log),
            LogPosition::Tail if is_followed && selection.query.tail.is_some() => {
                return self.read_tail(subject).await;
            }
            LogPosition::Tail => {}
            LogPosition::Start => {
                // Only a read from the very start shows whether that start is still there.
                selection.query.since.take_if(|since| *since <= subject.instance.created_at);
                selection.query.tail = None;
            }
            LogPosition::After(cursor) => {
                // The engine's bounds assume a clock that never goes back.
                selection = Selection::tail(None);
                (selection.query.tail, skip) = self.find(subject, cursor).await?;
                selection.query.follow = may_grow;
                self.note_success().await;
            }
        }
        let read = self.open(subject, selection)?;
        self.send_lines(read, skip).await
    }

    async fn send_lines(&mut self, mut read: Read, mut skip: Skip) -> Result<Ended, Fault> {
        let mut continuity = read.opened.as_ref().map(|_| Continuity::new(now()));
        let mut expected = self.doubted.take();
        let start = self.cursor().map(|cursor| cursor.ts.clone());
        while let Some(entry) = read.next().await? {
            let (line, is_cut) = match entry {
                LogEntry::Line { line, is_cut } => (line, is_cut),
                LogEntry::Missing(missing) => {
                    if missing.to.is_none() || missing.to > start {
                        self.report_missing(missing).await;
                    }
                    continue;
                }
            };
            let verdict = skip.judge(&line);
            let is_new = verdict == Verdict::New;
            let is_doubted =
                continuity.as_mut().is_some_and(|continuity| continuity.doubts(&line, is_new));
            if is_cut && self.cursor().is_none() && self.expects_first_lines() {
                let reason = if self.wanted.reads_kept { ROTATED } else { CUT };
                self.report_gap(reason, Some(&line.ts)).await;
            }
            match verdict {
                Verdict::Old => {}
                Verdict::Missed => return Ok(Ended::Early),
                Verdict::New if is_doubted && expected.as_ref() != Some(&line) => {
                    self.doubted = Some(line);
                    return Ok(Ended::Early);
                }
                Verdict::New if self.is_after_until(&line) => return Ok(Ended::Selection),
                Verdict::New => {
                    expected = None;
                    self.send_line(line).await;
                }
            }
        }
        // The container may have been removed since the cursor was found.
        let is_early = read.is_outdated || matches!(skip, Skip::ToAnchor { .. });
        Ok(if is_early { Ended::Early } else { Ended::Log })
    }

    /// Sends the last lines. A followed read could not tell an empty log from a slow one, and its
    /// repetition would skip the lines that were written in between.
    async fn read_tail(&mut self, subject: &LogSubject) -> Result<Ended, Fault> {
        let mut selection = self.wanted.clone();
        selection.query.follow = false;
        let wanted = selection.query.tail.unwrap_or(0);
        let mut count = 0;
        // The last line is not sent then, but marks the place.
        let mut read =
            self.open(subject, if wanted == 0 { Selection::tail(Some(1)) } else { selection })?;
        let mut first = None;
        let mut position = LogPosition::Start;
        while let Some(entry) = read.next().await? {
            let line = match entry {
                LogEntry::Line { line, .. } => line,
                LogEntry::Missing(missing) => {
                    if wanted > 0 {
                        self.report_missing(missing).await;
                    }
                    continue;
                }
            };
            first.get_or_insert_with(|| line.ts.clone());
            count += 1;
            match wanted {
                0 => position = LogPosition::After(advance(None, &line)),
                _ => self.send_line(line).await,
            }
        }
        if self.is_delayed && count >= wanted.max(1) {
            let fault = self.gap("--tail was applied only now", None, first.as_deref());
            self.send(LogEvent::Gap(fault)).await;
        }
        if self.position == LogPosition::Tail {
            self.position = position.clone();
            let positions = [(subject.instance.id.to_string(), position)].into();
            self.send(LogEvent::Positions(positions)).await;
        }
        Ok(Ended::Early)
    }

    /// Returns the tail to read and the lines to skip in it, and reports a gap after the cursor.
    async fn find(
        &mut self,
        subject: &LogSubject,
        cursor: LogCursor,
    ) -> Result<(Option<u64>, Skip), Fault> {
        let mut next = None;
        let mut is_short = false;
        for tail in TAILS {
            if is_short && tail.is_some() {
                continue;
            }
            let mut read = self.open(subject, Selection::tail(tail))?;
            let mut seen = 0;
            let mut has_other_time = false;
            next = None;
            while let Some(entry) = read.next().await? {
                let LogEntry::Line { line, .. } = entry else { continue };
                seen += 1;
                has_other_time |= line.ts != cursor.ts;
                // A tail may start among the lines that the cursor counts.
                if is_anchor(&cursor, &line) && (has_other_time || tail.is_none()) {
                    let tail = tail.map(|lines| 2 * lines);
                    return Ok((tail, Skip::ToAnchor { cursor, within: tail.unwrap_or(seen) }));
                }
                if next.is_none() && line.ts > cursor.ts {
                    next = Some(line.ts);
                }
            }
            is_short = Some(seen) < tail;
        }
        self.report_gap(ROTATED, next.as_deref()).await;
        Ok((None, Skip::Through { ts: cursor.ts }))
    }

    fn open(&self, subject: &LogSubject, selection: Selection) -> Result<Read, Fault> {
        subject.reach.check(&subject.host)?;
        let selection = Selection { reads_kept: self.wanted.reads_kept, ..selection };
        Ok(Read {
            opened: selection.query.follow.then(|| Run::of(subject)),
            entries: (self.open)(subject, selection),
            subject: self.subject.clone(),
            is_outdated: false,
        })
    }

    fn cursor(&self) -> Option<&LogCursor> {
        match &self.position {
            LogPosition::After(cursor) => Some(cursor),
            LogPosition::Tail | LogPosition::Start | LogPosition::End => None,
        }
    }

    /// Returns false for the earlier lines of a present container, whose rotation is no surprise.
    fn expects_first_lines(&self) -> bool {
        self.position == LogPosition::Start || self.is_delayed || self.subject.borrow().is_gone
    }

    fn is_after_until(&self, line: &LogLine) -> bool {
        self.wanted.query.until.is_some_and(|until| line.ts > timestamp(until))
    }

    async fn send_line(&mut self, line: LogLine) {
        self.note_success().await;
        let cursor = advance(self.cursor(), &line);
        self.position = LogPosition::After(cursor.clone());
        self.has_gap = false;
        if self.wanted.query.since.is_none_or(|since| line.ts >= timestamp(since)) {
            let instance = self.subject.borrow().instance.id.to_string();
            self.send(LogEvent::Line { line, instance, cursor }).await;
        }
    }

    async fn note_success(&mut self) {
        if std::mem::take(&mut self.failures) > 1 {
            let message = format!("logs of {} resumed at {}", self.name(), now());
            self.send(LogEvent::Resumed(message)).await;
        }
    }

    /// Reports a failed read. Returns the result of [`LogReader::run`] if there is no retry.
    async fn note_failure(&mut self, subject: &LogSubject, fault: Fault) -> Option<bool> {
        let is_followed = self.wanted.query.follow;
        let is_lost = fault.code == ErrorCode::NotFound || subject.reach == Reach::Removed;
        if (is_followed && is_lost) || fault.is_before_kept_log() {
            if self.wanted.query.until.is_none_or(|until| until >= subject.instance.created_at) {
                self.report_gap(&fault.message, None).await;
            }
            // The node creates a missing container again, unless the instance is gone.
            return (subject.is_gone || subject.is_last).then_some(subject.is_gone);
        }
        // An engine may also fail one read when it rotates the log.
        let is_stuck = fault.has_early_end()
            && self.early_end.replace(self.position.clone()).as_ref() == Some(&self.position);
        if subject.is_last || is_stuck || fault.code == ErrorCode::Unsupported {
            let failure = failure(&subject.instance.id.replica, fault);
            self.send(LogEvent::Failed(self.about(failure))).await;
            return Some(false);
        }
        // One failure is not worth a warning, unless it has taken long.
        let earlier = self.failures;
        let is_stalled = fault.has_stalled_log();
        self.failures = earlier.saturating_add(if is_stalled { 2 } else { 1 });
        self.is_delayed = true;
        if earlier < 2 && self.failures >= 2 {
            let last = self.cursor().map(|cursor| format!(" after its line of {}", cursor.ts));
            let last = last.unwrap_or_default();
            let name = self.name();
            let reason = &fault.message;
            let message =
                format!("logs of {name} interrupted at {}{last}: {reason}; retrying", now());
            self.send(LogEvent::Interrupted(self.about(Fault { message, ..fault }))).await;
        }
        None
    }

    async fn report_gap(&mut self, reason: &str, to: Option<&str>) {
        if !std::mem::replace(&mut self.has_gap, true) {
            let placed = self.subject.borrow().instance.created_at.to_string();
            let from = self.cursor().map_or(&placed, |cursor| &cursor.ts);
            self.send(LogEvent::Gap(self.gap(reason, Some(from), to))).await;
        }
    }

    async fn report_missing(&mut self, MissingLines { from, to, reason, .. }: MissingLines) {
        if std::mem::replace(&mut self.named_gap, from.clone()) != from {
            self.send(LogEvent::Gap(self.gap(&reason, from.as_deref(), to.as_deref()))).await;
        }
    }

    fn gap(&self, reason: &str, from: Option<&str>, to: Option<&str>) -> Fault {
        self.about(gap(&self.name(), from, to, reason))
    }

    fn name(&self) -> String {
        let subject = self.subject.borrow();
        format!("{} on {}", subject.instance.id, subject.host)
    }

    fn about(&self, fault: Fault) -> Fault {
        let subject = self.subject.borrow();
        let id = &subject.instance.id;
        fault.with("replica", &id.replica).with_instance(id).with_host(&subject.host)
    }

    async fn send(&self, event: LogEvent) {
        // The receiver and this reader are dropped together.
        let _ = self.events.send(event).await;
    }
}

impl fmt::Debug for LogReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogReader").field("position", &self.position).finish_non_exhaustive()
    }
}

/// Describes lines of `name` that cannot be read, between two times if those are known.
pub fn gap(name: &str, from: Option<&str>, to: Option<&str>, reason: &str) -> Fault {
    describe_gap(&format!("lines of {name} may be missing"), from, to, reason)
}

pub(super) fn describe_gap(
    claim: &str,
    from: Option<&str>,
    to: Option<&str>,
    reason: &str,
) -> Fault {
    let span = match (from, to) {
        (Some(from), Some(to)) => format!(" between {from} and {to}"),
        (Some(from), None) => format!(" after {from}"),
        (None, Some(to)) => format!(" before {to}"),
        (None, None) => String::new(),
    };
    let fault = Fault::new(ErrorCode::NotFound, format!("{claim}{span}: {reason}"));
    let times = [("from", from), ("to", to)].into_iter().filter_map(|(key, at)| Some((key, at?)));
    times.fold(fault, |fault, (key, at)| fault.with(key, at))
}

fn timestamp(at: WallMs) -> String {
    rfc3339(at.0.saturating_mul(1_000_000))
}

fn now() -> WallMs {
    WallMs(Clock::new().wall().0)
}
