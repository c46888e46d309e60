//! [`Series`]: reads the logs of one replica as if they were one.

use super::{HistoryReader, Role, Source};
use crate::logs::cursor::{Skip, Verdict, advance};
use crate::logs::{Found, MissingLines, failure};
use futures_util::{StreamExt, stream};
use jaco_endpoints::view::LogLine;
use jaco_endpoints::{HistoryLine, HistoryPosition, LogEvent};
use jaco_model::{ErrorCode, Fault, InstanceId, WallMs};
use jaco_peers::rpc::Items;
use std::collections::VecDeque;

pub(super) struct Series<'a> {
    reader: &'a HistoryReader,
    name: String,
    /// Oldest first.
    unread: VecDeque<(Source, Share)>,
    open: Option<Box<(Source, Items<Found>)>>,
    /// The last line that was sent, by this request or by the one that it resumes.
    position: Option<HistoryPosition>,
    skip: Skip,
}

/// The lines that a log contributes.
#[derive(Debug, PartialEq, Eq)]
enum Share {
    All,
    Last(u64),
    /// The lines could not be counted, and a second attempt would only double the wait.
    Unreadable(Fault),
}

impl<'a> Series<'a> {
    /// Decides which lines of which logs are read.
    pub(super) async fn plan(
        reader: &'a HistoryReader,
        name: String,
        mut logs: Vec<Source>,
        position: Option<HistoryPosition>,
    ) -> Series<'a> {
        logs.sort_by_key(|log| (log.key.placed_at, log.key.instance.generation));
        let mut skip = Skip::Nothing;
        if let Some(HistoryPosition { placed_at, cursor }) = &position {
            logs.retain(|log| log.key.placed_at.0 >= *placed_at);
            skip = Skip::ToAnchor { cursor: cursor.clone(), within: u64::MAX };
        }
        let unread = match (reader.selection.tail, &position) {
            (Some(tail), None) => share_tail(reader, logs, tail).await,
            _ => logs.into_iter().map(|log| (log, Share::All)).collect(),
        };
        Series { reader, name, unread, open: None, position, skip }
    }

    /// Returns true if no earlier log could add a line.
    pub(super) fn is_tail_of_current_log(&self) -> bool {
        self.unread
            .front()
            .is_none_or(|(log, share)| log.role != Role::Earlier && *share != Share::All)
    }

    pub(super) fn followed_from_start(&self) -> impl Iterator<Item = &InstanceId> {
        let whole = self.unread.iter().filter(|(_, share)| *share == Share::All);
        whole.filter(|(log, _)| log.role == Role::Followed).map(|(log, _)| &log.key.instance)
    }

    pub(super) fn placed_at(&self) -> Option<WallMs> {
        self.unread.front().map(|(log, _)| log.key.placed_at)
    }

    /// Returns the next line, and reports the gaps before it.
    pub(super) async fn next(&mut self) -> Option<HistoryLine> {
        loop {
            let mut open = self.open.take().or_else(|| self.open_next())?;
            let (source, items) = &mut *open;
            let line = match self.reader.receive(source, items).await {
                Ok(Some(Found::Line(line))) => self.accept(source, line),
                Ok(Some(Found::Missing(missing))) => {
                    self.report_gap(source, missing).await;
                    None
                }
                Ok(Some(Found::Count(_)) | None) => continue,
                Err(fault) => {
                    self.report_failure(source, fault).await;
                    continue;
                }
            };
            self.open = Some(open);
            if line.is_some() {
                return line;
            }
        }
    }

    fn open_next(&mut self) -> Option<Box<(Source, Items<Found>)>> {
        let mut unread = std::iter::from_fn(|| self.unread.pop_front());
        let (source, share) = unread.find(|(log, _)| log.role != Role::Followed)?;
        let placed_at = source.key.placed_at.0;
        if self.position.take_if(|position| position.placed_at != placed_at).is_some() {
            self.skip = Skip::Nothing;
        }
        let read = |tail| self.reader.open(&source, self.reader.request(&source, tail));
        let items = match share {
            Share::All => read(None),
            Share::Last(lines) => read(Some(lines)),
            Share::Unreadable(fault) => stream::iter([Err(fault)]).boxed(),
        };
        Some(Box::new((source, items)))
    }

    /// Returns the line with its position, unless the client has it.
    fn accept(&mut self, source: &Source, line: LogLine) -> Option<HistoryLine> {
        if self.skip.judge(&line) != Verdict::New {
            return None;
        }
        let cursor = advance(self.position.as_ref().map(|position| &position.cursor), &line);
        let position = HistoryPosition { placed_at: source.key.placed_at.0, cursor };
        self.position = Some(position.clone());
        let instance = source.key.instance.to_string();
        Some(HistoryLine { line, instance, series: self.name.clone(), position })
    }

    async fn report_gap(&mut self, source: &Source, missing: MissingLines) {
        // The client's last line may have gone since it was sent.
        if let Skip::ToAnchor { cursor, .. } = &self.skip
            && missing.to.as_ref().is_some_and(|to| cursor.ts <= *to)
        {
            self.skip = Skip::Through { ts: cursor.ts.clone() };
        }
        if let Some(warning) = self.reader.gaps.add(source, missing) {
            self.reader.send(LogEvent::Gap(warning)).await;
        }
    }

    async fn report_failure(&mut self, source: &Source, fault: Fault) {
        if source.role != Role::Earlier && !fault.is_before_kept_log() {
            let failure = source.about(failure(&source.key.instance.replica, fault));
            return self.reader.send(LogEvent::Failed(failure)).await;
        }
        let from = match &self.position {
            Some(position) => position.cursor.ts.clone(),
            None => source.key.placed_at.to_string(),
        };
        // The engine's message names the container, which would keep equal reasons apart.
        let reason = match fault.code {
            ErrorCode::NotFound => "its container was removed, and they are not kept".to_owned(),
            _ => fault.message,
        };
        let missing = MissingLines { from: Some(from), to: None, reason, is_dropped: false };
        self.report_gap(source, missing).await;
    }
}

/// Goes back from the newest log until `tail` lines are found. Only the oldest of these logs is
/// read by its tail, so a log that grows after it was counted leaves no hole.
async fn share_tail(
    reader: &HistoryReader,
    logs: Vec<Source>,
    tail: u64,
) -> VecDeque<(Source, Share)> {
    let mut shares = VecDeque::new();
    let mut lacking = tail;
    for log in logs.into_iter().rev() {
        if lacking == 0 {
            break;
        }
        let (share, lines) = match reader.count(&log, lacking).await {
            Ok(lines) if lines < lacking => (Share::All, lines),
            Ok(_) => (Share::Last(lacking), lacking),
            Err(fault) if log.role == Role::Earlier => (Share::Unreadable(fault), 0),
            // Older lines would look like the latest ones.
            Err(fault) => (Share::Unreadable(fault), lacking),
        };
        lacking -= lines;
        shares.push_front((log, share));
    }
    shares
}
