//! Serves one call of `StreamLog`: the tap's log to the standby, and its confirmations to the tap.
//!
//! Each commit in sync passes here twice, so neither way reads the state or touches a disk.

use super::GroupSync;
use super::group::{Check, RunningTap};
use super::slot::Slot;
use crate::standbys::feed::permit;
use crate::standbys::{changed, interrupted, lock, not_begun, now};
use crate::volumes::Volumes;
use futures_util::StreamExt;
use jaco_kit::Stopwatch;
use jaco_kit_core::Mono;
use jaco_model::{Fault, NodeId, WallMs};
use jaco_peers::rpc::{Items, Raw};
use jaco_volumes_core::{Permission, SyncInput, may_feed, must_give_up_slot, standby_at};
use jaco_wire::agent::{LogConfirmation, LogFrame, LogReply, LogResume, ServerCheck, TapObstacle};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

const BEAT_EVERY: Duration = Duration::from_secs(1);
/// An answer to an older beat would renew no lease.
const OPEN_BEATS_MAX: usize = 16;
/// The number of samples over which the delay of commits is smoothed.
const DELAY_SAMPLES: u32 = 32;

/// Relays until the stream, the tap or the standby ends, and returns the reason as an error.
pub(super) async fn serve(
    volumes: &Volumes,
    caller: &NodeId,
    standby: u64,
    output: mpsc::Sender<Raw>,
    mut input: Items<LogReply>,
) -> Result<(), Fault> {
    let me = permit(volumes, caller, standby).await?;
    let sync = &volumes.standbys.sync;
    let key = standby_at(&volumes.state(), standby).ok_or_else(changed)?.0.group.clone();
    let group = sync.group(&key).ok_or_else(not_begun)?;
    let Some(LogReply::Ready(resume)) = input.next().await.transpose()? else {
        return Err(interrupted(&disconnected().to_string()));
    };
    let mut turn = sync.turns.take(standby).await;
    let relay = Relay { group: &group, standby, output, sent: Mutex::default() };
    let has_changed = volumes.until(|state| {
        may_feed(state, &me, caller, standby) != Permission::Granted
            || !state.standbys.contains_key(&key)
    });
    let obstacle = tokio::select! {
        () = has_changed => return Err(changed()),
        _ = turn.changed() => return Err(interrupted("a later connection has taken over")),
        Err(obstacle) = relay.send_beats() => obstacle,
        Err(obstacle) = relay.stream(resume, input) => obstacle,
    };
    Err(interrupted(&obstacle.to_string()))
}

struct Relay<'a> {
    group: &'a GroupSync,
    standby: u64,
    output: mpsc::Sender<Raw>,
    sent: Mutex<Sent>,
}

/// The frames that are on their way.
#[derive(Default)]
struct Sent {
    /// The end of the log.
    end: Option<u64>,
    /// The number and the time of each beat without an answer.
    beats: VecDeque<(u64, Mono)>,
    /// The end of the chunk whose confirmation is being timed.
    sample: Option<(u64, Stopwatch)>,
    /// The earliest check since the last beat with a time.
    awaited: Option<Check>,
}

impl Relay<'_> {
    async fn stream(
        &self,
        resume: Option<LogResume>,
        input: Items<LogReply>,
    ) -> Result<Infallible, TapObstacle> {
        let check = self.until_admitted().await;
        let relayed = self.group.with_tap(|tap| async move {
            let slot = Arc::new(
                self.open(&tap, &check, resume)
                    .await
                    .inspect_err(|obstacle| self.note_refusal(obstacle))?,
            );
            *lock(&self.group.slot) = Some(slot.clone());
            *lock(&self.group.refused_until) = None;
            let written = check.written.max(tap.streamed.load(Ordering::Relaxed));
            self.send(&LogFrame::Begin { run: slot.run, start: slot.start, written }, &[]).await?;
            lock(&self.sent).end = Some(slot.start);
            tokio::select! {
                biased;
                () = slot.is_given_up.notified() => Err(TapObstacle::Gap),
                ended = self.receive_confirmations(&slot, input) => ended,
                ended = self.send_log(&tap, &slot) => ended,
            }
        });
        relayed.await
    }

    /// Waits for a server that has admitted the tap, and has not just refused a stream.
    async fn until_admitted(&self) -> ServerCheck {
        let mut checks = self.group.check.subscribe();
        loop {
            let is_refused = lock(&self.group.refused_until).is_some_and(|until| now() < until);
            let check = checks.borrow_and_update().clone();
            match check {
                Ok(check) if !is_refused => return check.server,
                // The group has the sender.
                _ => _ = checks.changed().await,
            }
        }
    }

    /// Continues the standby's log if it can. Other log follows only once the group has left sync.
    async fn open(
        &self,
        tap: &RunningTap,
        check: &ServerCheck,
        resume: Option<LogResume>,
    ) -> Result<Slot, TapObstacle> {
        let GroupSync { volumes, key, .. } = self.group;
        let run = check.run;
        if let Some(resume) = resume
            && resume.run == run
            && !must_give_up_slot(check, resume.from)
        {
            match tap.handle.stream(run, Some(resume.from)).await {
                Ok((reader, confirmer)) => return Ok(Slot::new(run, reader, confirmer)),
                Err(TapObstacle::Gap) => {}
                Err(obstacle) => return Err(obstacle),
            }
        }
        self.group.tell(SyncInput::StreamFailed(TapObstacle::Gap));
        volumes.until(|state| state.sync_record(key).is_none()).await;
        // The standby compares the end of its log with that of the new run, which a power cut may
        // have shortened. So the stream begins in that segment, if the server still has it.
        if let Some(resume) = resume
            && resume.run.id != run.id
            && (resume.run.system, resume.run.timeline) == (run.system, run.timeline)
            && !must_give_up_slot(check, resume.from)
        {
            let segment = resume.from - resume.from % run.segment_bytes;
            match tap.handle.stream(run, Some(segment)).await {
                Ok((reader, confirmer)) => return Ok(Slot::new(run, reader, confirmer)),
                Err(TapObstacle::Gap) => {}
                Err(obstacle) => return Err(obstacle),
            }
        }
        let (reader, confirmer) = tap.handle.stream(run, None).await?;
        Ok(Slot::new(run, reader, confirmer))
    }

    fn note_refusal(&self, obstacle: &TapObstacle) {
        // The slot that was kept may be the last one that the server has.
        if matches!(obstacle, TapObstacle::Refused { .. })
            && lock(&self.group.slot).take().is_none()
        {
            self.group.refuse_streams(obstacle);
        }
    }

    async fn send_log(&self, tap: &RunningTap, slot: &Slot) -> Result<Infallible, TapObstacle> {
        let mut reader = slot.reader.lock().await;
        loop {
            let (chunk, bytes) = reader.next().await?;
            let end = chunk.start.saturating_add(bytes.len() as u64);
            tap.streamed.fetch_max(end, Ordering::Relaxed);
            lock(&self.sent).sample.get_or_insert_with(|| (end, Stopwatch::start()));
            self.send(&LogFrame::Log { start: chunk.start }, &bytes).await?;
            lock(&self.sent).end = Some(end);
        }
    }

    async fn receive_confirmations(
        &self,
        slot: &Slot,
        mut input: Items<LogReply>,
    ) -> Result<Infallible, TapObstacle> {
        while let Some(Ok(LogReply::Confirmed(log))) = input.next().await {
            let beat_sent = lock(&self.sent).take_beat(log.beat);
            let confirmed =
                SyncInput::Confirmed { standby: self.standby, run: slot.run, log, beat_sent };
            if let Some(position) = self.group.tell(confirmed) {
                slot.acknowledge(position).await;
            }
            self.measure(&log);
            self.group.confirmed.send_replace(Some((slot.run, log)));
        }
        Err(disconnected())
    }

    fn measure(&self, log: &LogConfirmation) {
        let Some((_, stopwatch)) = lock(&self.sent).sample.take_if(|(end, _)| *end <= log.end)
        else {
            return;
        };
        let sample = stopwatch.elapsed();
        let mut delay = lock(&self.group.commit_delay);
        // The log with which a standby catches up delays no commit.
        *delay = if self.group.core().may_commits_wait() {
            Some((delay.unwrap_or(sample) * (DELAY_SAMPLES - 1) + sample) / DELAY_SAMPLES)
        } else {
            None
        };
    }

    async fn send_beats(&self) -> Result<Infallible, TapObstacle> {
        let mut number = 0;
        loop {
            number += 1;
            let check = self.group.check.borrow().clone().ok();
            let time = lock(&self.sent).time_reached(check);
            lock(&self.sent).add_beat(number);
            self.send(&LogFrame::Beat { number, time }, &[]).await?;
            sleep(BEAT_EVERY).await;
        }
    }

    async fn send(&self, frame: &LogFrame, bytes: &[u8]) -> Result<(), TapObstacle> {
        self.output
            .send(Raw(jaco_wal::encode_frame(frame, bytes)))
            .await
            .map_err(|_| disconnected())
    }
}

impl Drop for Relay<'_> {
    fn drop(&mut self) {
        self.group.confirmed.send_replace(None);
    }
}

impl Sent {
    fn add_beat(&mut self, number: u64) {
        if self.beats.len() == OPEN_BEATS_MAX {
            self.beats.pop_front();
        }
        self.beats.push_back((number, now()));
    }

    /// Returns the time at which a beat was sent, at its first answer.
    fn take_beat(&mut self, answered: Option<u64>) -> Option<Mono> {
        let index = self.beats.iter().position(|(number, _)| Some(*number) == answered)?;
        self.beats.drain(..=index).next_back().map(|(_, sent_at)| sent_at)
    }

    /// Returns the time of a check whose log has all been sent. A stream that lags never reaches
    /// the latest one, so it gets the time of an earlier one.
    fn time_reached(&mut self, latest: Option<Check>) -> Option<WallMs> {
        let end = self.end?;
        let mut checks = latest.iter().chain(&self.awaited);
        let time = checks.find(|check| check.server.written <= end).map(|check| check.received_at);
        if time.is_some() || self.awaited.is_none() {
            self.awaited = latest;
        }
        time
    }
}

fn disconnected() -> TapObstacle {
    TapObstacle::Failed("the connection has ended".to_owned())
}
