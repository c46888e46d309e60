//! One hold, from its reservation until its containers run again.

use super::audit::Audit;
use super::note::Note;
use super::{Link, broken};
use crate::engine::Engine;
use crate::error::error_message;
use futures_util::future::join_all;
use jaco_kit::{Clock, Stopwatch};
use jaco_model::{ErrorCode, Fault, Millis, ReplicaId};
use jaco_runtime_core::{HeldRuns, HoldKind, HoldNotice, HoldRequest};
use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

/// The time for starts, stops, jobs and copies of the group to finish before a hold.
const BEGIN_WITHIN: Duration = Duration::from_secs(30);
/// The longest time for which a release waits for stopped containers to start.
const START_WITHIN: Duration = Duration::from_secs(60);

pub(super) struct Holder {
    pub(super) engine: Engine,
    pub(super) link: Link,
    pub(super) replicas: BTreeSet<ReplicaId>,
    pub(super) sources: Vec<String>,
    pub(super) kind: HoldKind,
    pub(super) limit: Duration,
}

impl Holder {
    /// Drops `begin` unless the hold has begun. Sends the outcome once the containers are released.
    pub(super) async fn run(
        mut self,
        begin: oneshot::Sender<()>,
        mut is_released: oneshot::Receiver<()>,
        end: oneshot::Sender<Result<Duration, Fault>>,
    ) {
        let prepared = tokio::select! {
            prepared = timeout(BEGIN_WITHIN, self.prepare()) => prepared.unwrap_or(Err(busy())),
            _ = &mut is_released => Err(broken("it was cancelled")),
        };
        let (deadline, stopwatch) = (sleep(self.limit).deadline(), Stopwatch::start());
        let noted = prepared.and_then(|(audit, runs)| Ok((audit, self.write_note(runs)?)));
        let (audit, note) = match noted {
            Ok(noted) => noted,
            Err(fault) => {
                self.link.send(HoldRequest::Release);
                // The caller may be gone.
                let _ = end.send(Err(fault));
                return;
            }
        };
        let mut held = self.freeze(&note, deadline).await;
        if held.is_ok() {
            let _ = begin.send(());
            held = tokio::select! {
                biased;
                () = sleep_until(deadline) => Err(too_long(self.limit)),
                notice = self.link.next() => Err(interruption(notice)),
                fault = audit.watch() => Err(fault),
                _ = is_released => Ok(()),
            };
        } else {
            drop(begin);
        }
        let released_at_ns = Clock::wall_nanos();
        let unpaused = if note.is_stop { Ok(()) } else { self.unpause(&note).await };
        let (paused_for, is_unpaused) = (stopwatch.elapsed(), unpaused.is_ok() && !note.is_stop);
        if is_unpaused {
            self.link.holds.watchdog.notes().remove(note.id);
        }
        // The core starts nothing before the release, so the audit finds none of its starts.
        let audited = async {
            held.and(unpaused)?;
            audit.finish(released_at_ns).await
        }
        .await;
        self.link.send(HoldRequest::Release);
        if is_unpaused {
            let _ = end.send(audited.map(|()| paused_for));
            return;
        }
        // A hook may follow, which needs a running container.
        let mut finish = pin!(self.link.finish(&note));
        let is_finished = timeout(START_WITHIN, &mut finish).await.is_ok();
        let _ = end.send(audited.map(|()| stopwatch.elapsed()));
        if !is_finished {
            finish.await;
        }
    }

    /// Reserves the group, and returns the runs to pause or stop.
    async fn prepare(&mut self) -> Result<(Audit, HeldRuns), Fault> {
        let (kind, replicas, sources) = (self.kind, self.replicas.clone(), self.sources.clone());
        self.link.send(HoldRequest::Reserve { kind, replicas, sources });
        let members = match self.link.next().await {
            HoldNotice::Reserved(members) => members,
            other => return Err(interruption(other)),
        };
        let (engine, cluster_id) = (&self.engine, self.link.holds.cluster_id.clone());
        let checks = async {
            // A pause would wait for a copy, and use up its time.
            join_all(members.iter().map(|it| engine.until_unlocked(it))).await;
            let audit = Audit::begin(engine, cluster_id, kind, &members, &self.sources).await?;
            let mut runs = HeldRuns::new();
            for member in &members {
                let found = engine.inspect(member).await.map_err(|it| broken(&it.reason))?;
                // A container that a user has paused stays so.
                let found = found.filter(|it| it.running && (kind == HoldKind::Stop || !it.paused));
                runs.extend(found.map(|it| (it.id, it.started_at_ms)));
            }
            Ok((audit, runs))
        };
        tokio::select! {
            checked = checks => checked,
            notice = self.link.next() => Err(interruption(notice)),
        }
    }

    fn write_note(&self, runs: HeldRuns) -> Result<Note, Fault> {
        let deadline = Clock::since_boot().saturating_add(Millis::from(self.limit).0);
        let note = Note { id: self.link.id, is_stop: self.kind == HoldKind::Stop, deadline, runs };
        let watchdog = &self.link.holds.watchdog;
        if let Err(error) = watchdog.notes().write(&note).and_then(|()| watchdog.resume()) {
            watchdog.notes().remove(note.id);
            let message = format!("nothing was paused, because the watchdog cannot start: {error}");
            return Err(Fault::new(ErrorCode::BackupFailed, message));
        }
        Ok(note)
    }

    async fn freeze(&mut self, note: &Note, deadline: Instant) -> Result<(), Fault> {
        let (limit, docker) = (self.limit, self.engine.query_client());
        let frozen = async {
            if note.is_stop {
                self.link.record_stop(note.runs.clone());
                self.link.send(HoldRequest::Stop);
                return match self.link.next().await {
                    HoldNotice::Stopped => Ok(()),
                    other => Err(interruption(other)),
                };
            }
            // All requests are awaited, or an unpause could overtake one.
            let paused = join_all(note.runs.keys().map(|it| docker.pause_container(it))).await;
            let paused: Result<(), _> = paused.into_iter().collect();
            paused.map_err(|it| broken(&format!("cannot pause: {}", error_message(&it))))
        };
        timeout_at(deadline, frozen).await.unwrap_or_else(|_| Err(too_long(limit)))
    }

    /// Fails unless each container was still paused, and now runs.
    async fn unpause(&self, note: &Note) -> Result<(), Fault> {
        let docker = self.engine.query_client();
        let requests =
            note.runs.keys().map(|it| self.engine.cutting_copies(it, docker.unpause_container(it)));
        let unpaused: Result<(), _> = join_all(requests).await.into_iter().collect();
        unpaused.map_err(|it| broken(&error_message(&it)))
    }
}

fn interruption(notice: HoldNotice) -> Fault {
    match notice {
        HoldNotice::Broken(reason) => broken(&reason),
        HoldNotice::Reserved(_) | HoldNotice::Stopped | HoldNotice::Ended => {
            broken("the node's runtime has restarted")
        }
    }
}

fn busy() -> Fault {
    let seconds = BEGIN_WITHIN.as_secs();
    let message = format!(
        "the service could not be held within {seconds} s: one of its containers is starting, \
         stopping or being copied, or a job runs that `capture: stop` would cut short"
    );
    Fault::new(ErrorCode::BackupFailed, message).with("hint", "see `jaco ps`, and try again")
}

fn too_long(limit: Duration) -> Fault {
    let limit = Millis::from(limit);
    let message =
        format!("the point was not made within `max_pause` ({limit}); the service goes on");
    let hint =
        "use `capture: {tar: …}` or a dump, put the data on XFS or btrfs, or raise `max_pause`";
    Fault::new(ErrorCode::PauseTooLong, message).with("max_pause", limit).with("hint", hint)
}
