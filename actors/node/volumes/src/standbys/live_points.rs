//! Joins the looks at a group with `sync` to its stream (ADR 0101).
//!
//! A look is *streamed* while the log flows. Otherwise the agent asks for a *plain* one, as without
//! `sync`. Its point would end the use of the streamed log, and may pause the server.

use super::sync::{Flow, LivePoint, StreamState};
use super::{Feed, lock, now};
use crate::agent::unexpected;
use crate::capture::HeldWriters;
use crate::parts::Found;
use crate::volumes::{Volumes, cluster_id};
use jaco_kit_core::Mono;
use jaco_model::entity::{GroupKey, Part};
use jaco_model::{ErrorCode, Fault, InstanceId};
use jaco_runtime::{Audit, Breach, Writer};
use jaco_state::DataGroup;
use jaco_volumes_core::LogExtent;
use jaco_wire::agent::{BackupEnd, LivePointLog, LogStream, Request};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The time for which a running server gets no point while its stream is awaited.
const STREAM_WITHIN: Duration = Duration::from_secs(120);

/// The daemon's side of the live points of one agent. It does nothing for a group without `sync`.
pub(super) struct LivePoints<'a> {
    volumes: &'a Volumes,
    key: GroupKey,
    has_sync: bool,
    feed: Arc<Feed>,
    last: Mutex<LastLook>,
    /// The first look that has found a running server without a stream.
    awaited_since: Mutex<Option<Mono>>,
}

/// The look that runs, or else the one before.
#[derive(Default)]
struct LastLook {
    stream: Option<LogStream>,
    /// The answer to [`Request::PlainPoint`], if the agent has asked.
    is_plain: Option<bool>,
    /// The agent needs a live point for another reason than the log.
    demands_point: bool,
    attempt: Option<Attempt>,
}

struct Attempt {
    began: Mono,
    log: LogExtent,
    /// `None` before the start of the server's backup, and after its end.
    point: Option<LivePoint>,
    has_log: bool,
}

impl<'a> LivePoints<'a> {
    pub(super) fn new(volumes: &'a Volumes, group: &DataGroup, feed: Arc<Feed>) -> LivePoints<'a> {
        LivePoints {
            volumes,
            key: group.key.clone(),
            has_sync: group.standby.as_ref().is_some_and(|spec| spec.is_sync()),
            feed,
            last: Mutex::default(),
            awaited_since: Mutex::default(),
        }
    }

    /// Returns true if a live point has come due since the last look began.
    pub(super) fn has_come_due(&self) -> bool {
        let stream = self.stream();
        let is_due = matches!(stream, Some(LogStream::Flowing { is_live_point_due: true, .. }));
        is_due && stream != lock(&self.last).stream
    }

    /// Returns false if the next look would only wait for the stream or for a live point.
    pub(super) fn may_capture(&self) -> bool {
        let stream = self.stream();
        let last = lock(&self.last);
        match (stream, last.is_plain) {
            (None, _) => true,
            (_, Some(is_plain)) => is_plain,
            (Some(LogStream::Absent), None) => false,
            (Some(LogStream::Flowing { has_point, is_live_point_due, .. }), None) => {
                is_live_point_due || (has_point && !last.demands_point)
            }
        }
    }

    pub(super) fn begin_look(&self) -> Option<LogStream> {
        let stream = self.stream();
        *lock(&self.last) = LastLook { stream, ..LastLook::default() };
        stream
    }

    /// Takes the agent's demand for a point. Returns false if that is one for a plain point.
    pub(super) fn take_demand(&self, is_point_due: bool) -> bool {
        let mut last = lock(&self.last);
        let is_streamed = self.has_sync && last.is_plain != Some(true);
        last.demands_point = is_streamed && is_point_due;
        is_streamed
    }

    /// Returns true if the look has only waited for the stream.
    pub(super) fn end_look(&self) -> bool {
        let mut last = lock(&self.last);
        if let Some(Attempt { began, log, has_log, .. }) = last.attempt.take() {
            lock(&self.feed.live_cadence).attempted(log, has_log, began, now());
        }
        if last.is_plain.is_none() {
            *lock(&self.awaited_since) = None;
        }
        last.is_plain == Some(false)
    }

    /// Answers [`Request::BeginLivePoint`].
    pub(super) async fn begin(&self) -> Result<(), Fault> {
        let Some(LogStream::Flowing { run, .. }) = lock(&self.last).stream else {
            return Err(unexpected(&Request::BeginLivePoint));
        };
        let began = now();
        let log = LogExtent { run, point: None, end: 0 };
        lock(&self.last).attempt = Some(Attempt { began, log, point: None, has_log: false });
        let sync = self.volumes.standbys.sync.group(&self.key).ok_or_else(stream_ended)?;
        let point = sync.begin_point().await?;
        // The agent has the directories of the run in its order.
        if point.run.id != run {
            return Err(stream_ended());
        }
        lock(&self.last).attempt = Some(Attempt { began, log, point: Some(point), has_log: false });
        Ok(())
    }

    /// Answers [`Request::EndLivePoint`].
    pub(super) async fn end(&self) -> Result<LivePointLog, Fault> {
        let point = lock(&self.last).attempt.as_mut().and_then(|attempt| attempt.point.take());
        let point = point.ok_or_else(|| unexpected(&Request::EndLivePoint))?;
        let LivePoint { run, start, .. } = point;
        let BackupEnd { end, label } = point.finish().await?;
        if let Some(attempt) = &mut lock(&self.last).attempt {
            attempt.log.end = end;
            attempt.has_log = true;
        }
        Ok(LivePointLog { run, start, end, label })
    }

    /// Answers [`Request::PlainPoint`]. The parts `of_server` have files of PostgreSQL.
    pub(super) async fn allows_plain(
        &self,
        parts: &[Found],
        of_server: &[Part],
    ) -> Result<bool, Fault> {
        let state = self.volumes.state();
        let recorded = state.sync_record(&self.key).map(|record| &record.server);
        let with_server = parts.iter().filter(|found| of_server.contains(&found.part));
        let sources = Vec::from_iter(with_server.map(|found| found.source.clone()));
        let is_allowed = if self.has_writer(&sources, recorded).await? {
            recorded.is_none() && !self.awaits_stream() && self.give_up_point()
        } else {
            *lock(&self.awaited_since) = None;
            true
        };
        lock(&self.last).is_plain = Some(is_allowed);
        Ok(is_allowed)
    }

    fn awaits_stream(&self) -> bool {
        let since = *lock(&self.awaited_since).get_or_insert_with(now);
        !matches!(self.stream_state(), StreamState::Refused) && now().since(since) < STREAM_WITHIN
    }

    fn give_up_point(&self) -> bool {
        let sync = self.volumes.standbys.sync.group(&self.key);
        let is_given_up = sync.is_none_or(|sync| sync.give_up_point());
        if is_given_up {
            lock(&self.feed.live_cadence).give_up_point();
        }
        is_given_up
    }

    /// Answers [`Request::PauseForFiles`].
    pub(super) async fn hold(
        &self,
        group: &DataGroup,
        parts: &[Found],
        changed: &[Part],
    ) -> Result<HeldWriters, Fault> {
        let StreamState::Flowing(Flow { server, .. }) = self.stream_state() else {
            return Err(stream_ended());
        };
        let server = Some(&server.instance.id);
        let mut sources = Vec::new();
        for Found { part, source, .. } in parts {
            if !self.has_writer(std::slice::from_ref(source), server).await? {
                sources.push(source.clone());
            } else if changed.contains(part) {
                return HeldWriters::hold(self.volumes, group, parts).await;
            }
        }
        HeldWriters::hold_except(self.volumes, group, parts, server, &sources).await
    }

    /// Returns true if this instance, or else any container, runs and can write to one of the sources.
    async fn has_writer(
        &self,
        sources: &[String],
        instance: Option<&InstanceId>,
    ) -> Result<bool, Fault> {
        if sources.is_empty() {
            return Ok(false);
        }
        let engine = self.volumes.engine().await?;
        let cluster = cluster_id(&self.volumes.state());
        let is_other = |writer: &Writer| instance.is_some() && writer.instance.as_ref() != instance;
        match Audit::forecast(&engine, cluster, sources, is_other).await {
            Ok(()) => Ok(false),
            Err(Breach::Writer { .. }) => Ok(true),
            Err(Breach::Other(reason)) => Err(Fault::new(ErrorCode::Conflict, reason)),
        }
    }

    fn stream(&self) -> Option<LogStream> {
        if !self.has_sync {
            return None;
        }
        let StreamState::Flowing(Flow { run, confirmed, .. }) = self.stream_state() else {
            return Some(LogStream::Absent);
        };
        let log = LogExtent { run: run.id, point: confirmed.point, end: confirmed.end };
        let is_demanded = lock(&self.last).demands_point;
        let mut cadence = lock(&self.feed.live_cadence);
        Some(LogStream::Flowing {
            run: run.id,
            has_point: cadence.has_point(log),
            is_live_point_due: cadence.is_due(log, is_demanded, now()),
        })
    }

    fn stream_state(&self) -> StreamState {
        let sync = self.volumes.standbys.sync.group(&self.key);
        sync.map_or(StreamState::Awaited, |sync| sync.stream_state())
    }
}

impl Drop for LivePoints<'_> {
    /// A standby that ends each feed, as a full one does, must not cause one checkpoint after another.
    fn drop(&mut self) {
        if let Some(Attempt { began, log, .. }) = lock(&self.last).attempt.take() {
            lock(&self.feed.live_cadence).attempted(log, false, began, now());
        }
    }
}

fn stream_ended() -> Fault {
    Fault::new(ErrorCode::Conflict, "the stream of PostgreSQL's log has ended during a refresh")
}
