//! Serves one call of `StreamWal`: the WAL to the standby, and its confirmations back.
//!
//! Each commit in sync passes here twice, so neither way reads the state or touches a disk.

use super::GroupSync;
use super::group::RunningWalReceiver;
use super::slot::Slot;
use crate::standbys::feed::permit;
use crate::standbys::{changed, interrupted, lock, not_begun, now};
use crate::volumes::Volumes;
use futures_util::StreamExt;
use jaco_kit::Stopwatch;
use jaco_model::{Fault, NodeId};
use jaco_peers::rpc::{Items, Raw};
use jaco_volumes_core::{
    Beats, OpeningStep, Permission, SyncInput, WalEnd, may_feed, opening_steps, standby_at,
};
use jaco_wire::agent::{
    ServerCheck, WalConfirmation, WalFrame, WalReceiverObstacle, WalReply, WalResume,
};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

const BEAT_EVERY: Duration = Duration::from_secs(1);
/// The number of samples over which the delay of commits is smoothed.
const DELAY_SAMPLES: u32 = 32;

/// Relays until the stream, the WAL receiver or the standby ends, and returns the reason as an error.
pub(super) async fn serve(
    volumes: &Volumes,
    caller: &NodeId,
    standby: u64,
    output: mpsc::Sender<Raw>,
    mut input: Items<WalReply>,
) -> Result<(), Fault> {
    let me = permit(volumes, caller, standby).await?;
    let sync = &volumes.standbys.sync;
    let key = standby_at(&volumes.state(), standby).ok_or_else(changed)?.0.group.clone();
    let group = sync.group(&key).ok_or_else(not_begun)?;
    let Some(WalReply::Ready(resume)) = input.next().await.transpose()? else {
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
    beats: Beats,
    /// The end of the chunk whose confirmation is being timed.
    sample: Option<(u64, Stopwatch)>,
}

impl Relay<'_> {
    async fn stream(
        &self,
        resume: Option<WalResume>,
        input: Items<WalReply>,
    ) -> Result<!, WalReceiverObstacle> {
        let check = self.until_admitted().await;
        let relayed = self.group.with_wal_receiver(|wal_receiver| async move {
            let slot = Arc::new(
                self.open(&wal_receiver, &check, resume)
                    .await
                    .inspect_err(|obstacle| self.note_refusal(obstacle))?,
            );
            *lock(&self.group.slot) = Some(slot.clone());
            *lock(&self.group.refused_until) = None;
            let written = check.written.max(wal_receiver.streamed.load(Ordering::Relaxed));
            self.send(&WalFrame::Begin { run: slot.run, start: slot.start, written }, &[]).await?;
            lock(&self.sent).beats.sent_lsn = Some(slot.start);
            tokio::select! {
                biased;
                () = slot.is_given_up.notified() => Err(WalReceiverObstacle::Gap),
                ended = self.receive_confirmations(&slot, input) => ended,
                ended = self.send_wal(&wal_receiver, &slot) => ended,
            }
        });
        relayed.await
    }

    /// Waits for a server that has admitted the WAL receiver, and has not just refused a stream.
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

    async fn open(
        &self,
        wal_receiver: &RunningWalReceiver,
        check: &ServerCheck,
        resume: Option<WalResume>,
    ) -> Result<Slot, WalReceiverObstacle> {
        let GroupSync { volumes, key, .. } = self.group;
        let run = check.run;
        for step in opening_steps(check, resume) {
            match step {
                OpeningStep::StreamFrom(lsn) => {
                    match wal_receiver.handle.stream(run, Some(lsn)).await {
                        Ok((reader, confirmer)) => return Ok(Slot::new(run, reader, confirmer)),
                        Err(WalReceiverObstacle::Gap) => {}
                        Err(obstacle) => return Err(obstacle),
                    }
                }
                OpeningStep::LeaveSync => {
                    self.group.tell(SyncInput::StreamFailed(WalReceiverObstacle::Gap));
                    volumes.until(|state| state.sync_record(key).is_none()).await;
                }
            }
        }
        let (reader, confirmer) = wal_receiver.handle.stream(run, None).await?;
        Ok(Slot::new(run, reader, confirmer))
    }

    fn note_refusal(&self, obstacle: &WalReceiverObstacle) {
        // The slot that was kept may be the last one that the server has.
        if matches!(obstacle, WalReceiverObstacle::Refused { .. })
            && lock(&self.group.slot).take().is_none()
        {
            self.group.refuse_streams(obstacle);
        }
    }

    async fn send_wal(
        &self,
        wal_receiver: &RunningWalReceiver,
        slot: &Slot,
    ) -> Result<!, WalReceiverObstacle> {
        let mut reader = slot.reader.lock().await;
        loop {
            let (chunk, bytes) = reader.next().await?;
            let end = chunk.start.saturating_add(bytes.len() as u64);
            wal_receiver.streamed.fetch_max(end, Ordering::Relaxed);
            lock(&self.sent).sample.get_or_insert_with(|| (end, Stopwatch::start()));
            self.send(&WalFrame::Wal { start: chunk.start }, &bytes).await?;
            lock(&self.sent).beats.sent_lsn = Some(end);
        }
    }

    async fn receive_confirmations(
        &self,
        slot: &Slot,
        mut input: Items<WalReply>,
    ) -> Result<!, WalReceiverObstacle> {
        while let Some(Ok(WalReply::Confirmed(wal))) = input.next().await {
            let beat_sent = lock(&self.sent).beats.answered(&wal);
            let confirmed =
                SyncInput::Confirmed { standby: self.standby, run: slot.run, wal, beat_sent };
            if let Some(position) = self.group.tell(confirmed) {
                slot.acknowledge(position).await;
            }
            self.measure(&wal);
            self.group.confirmed.send_replace(Some((slot.run, wal)));
        }
        Err(disconnected())
    }

    fn measure(&self, wal: &WalConfirmation) {
        let Some((_, stopwatch)) = lock(&self.sent).sample.take_if(|(end, _)| *end <= wal.end)
        else {
            return;
        };
        let sample = stopwatch.elapsed();
        let mut delay = lock(&self.group.commit_delay);
        // The WAL with which a standby catches up delays no commit.
        *delay = if self.group.core().may_commits_wait() {
            Some((delay.unwrap_or(sample) * (DELAY_SAMPLES - 1) + sample) / DELAY_SAMPLES)
        } else {
            None
        };
    }

    async fn send_beats(&self) -> Result<!, WalReceiverObstacle> {
        loop {
            let check = self.group.check.borrow().clone().ok();
            let latest =
                check.map(|check| WalEnd { lsn: check.server.written, time: check.received_at });
            let beat = lock(&self.sent).beats.next(latest, now());
            self.send(&beat, &[]).await?;
            sleep(BEAT_EVERY).await;
        }
    }

    async fn send(&self, frame: &WalFrame, bytes: &[u8]) -> Result<(), WalReceiverObstacle> {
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

fn disconnected() -> WalReceiverObstacle {
    WalReceiverObstacle::Failed("the connection has ended".to_owned())
}
