//! One hold, from its reservation until its containers run again.

use super::audit::Audit;
use super::frozen_exec::without_deadlock;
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
const START_WITHIN: Duration = Duration::from_mins(1);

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
        let deadline = sleep(self.limit).deadline();
        let stopwatch = Stopwatch::start();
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
        let held = self.keep(&note, &audit, deadline, begin, is_released).await;
        let released_at_ns = Clock::wall_nanos();
        let unpaused = if note.is_stop { Ok(()) } else { self.unpause(&note).await };
        let paused_for = stopwatch.elapsed();
        let is_unpaused = unpaused.is_ok() && !note.is_stop;
        if is_unpaused {
            self.link.holds.watchdog.notes().remove(note.id);
        }
        // The core starts nothing before the release, so the audit finds none of its starts.
        let audited = match held.and(unpaused) {
            Ok(()) => audit.finish(released_at_ns).await.map_err(Fault::from),
            Err(fault) => Err(fault),
        };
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
        self.link.send(HoldRequest::Reserve {
            kind: self.kind,
            replicas: self.replicas.clone(),
            sources: self.sources.clone(),
        });
        let members = match self.link.next().await {
            HoldNotice::Reserved(members) => members,
            other => return Err(interruption(other)),
        };
        let holds = self.link.holds.clone();
        let cluster_id = holds.cluster_id.clone();
        let mut closed_gates = Vec::new();
        let checks = async {
            // A pause would wait for a copy, and use up its time.
            join_all(members.iter().map(|member| self.engine.until_unlocked(member))).await;
            let audit =
                Audit::begin(&self.engine, cluster_id, self.kind, &members, &self.sources).await?;
            let runs = runs_to_hold(&self.engine, &members, self.kind).await?;
            if self.kind == HoldKind::Pause {
                closed_gates = join_all(runs.keys().map(|id| holds.exec_gates.close(id))).await;
            }
            Ok((audit, runs))
        };
        let prepared = tokio::select! {
            checked = checks => checked,
            notice = self.link.next() => Err(interruption(notice)),
        };
        self.link.closed_gates = closed_gates;
        prepared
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

    /// Pauses or stops the containers, and keeps them so until the release or a breach.
    async fn keep(
        &mut self,
        note: &Note,
        audit: &Audit,
        deadline: Instant,
        begin: oneshot::Sender<()>,
        is_released: oneshot::Receiver<()>,
    ) -> Result<(), Fault> {
        let Ok(frozen) = timeout_at(deadline, self.freeze(note)).await else {
            return Err(too_long(self.limit));
        };
        frozen?;
        let _ = begin.send(());
        tokio::select! {
            biased;
            () = sleep_until(deadline) => Err(too_long(self.limit)),
            notice = self.link.next() => Err(interruption(notice)),
            breach = audit.watch() => Err(breach.into()),
            _ = is_released => Ok(()),
        }
    }

    async fn freeze(&mut self, note: &Note) -> Result<(), Fault> {
        if note.is_stop { self.stop(note).await } else { self.pause(note).await }
    }

    async fn stop(&mut self, note: &Note) -> Result<(), Fault> {
        self.link.record_stop(note.runs.clone());
        self.link.send(HoldRequest::Stop);
        match self.link.next().await {
            HoldNotice::Stopped => Ok(()),
            other => Err(interruption(other)),
        }
    }

    async fn pause(&self, note: &Note) -> Result<(), Fault> {
        let docker = self.engine.query_client();
        // All requests are awaited, or an unpause could overtake one.
        let results = join_all(note.runs.keys().map(|id| docker.pause_container(id))).await;
        let paused: Result<(), _> = results.into_iter().collect();
        paused.map_err(|error| broken(&format!("cannot pause: {}", error_message(&error))))
    }

    /// Fails unless each container was still paused, and now runs.
    async fn unpause(&self, note: &Note) -> Result<(), Fault> {
        let docker = self.engine.query_client();
        let requests = note.runs.keys().map(|id| {
            without_deadlock(id, self.engine.cutting_copies(id, docker.unpause_container(id)))
        });
        let unpaused: Result<(), _> = join_all(requests).await.into_iter().collect();
        unpaused.map_err(|error| broken(&error_message(&error)))
    }
}

/// Returns the members that run. A pause leaves out those that a user has paused: they stay so.
async fn runs_to_hold(
    engine: &Engine,
    members: &[String],
    kind: HoldKind,
) -> Result<HeldRuns, Fault> {
    let mut runs = HeldRuns::new();
    for member in members {
        let found = engine.inspect(member).await.map_err(|fault| broken(&fault.reason))?;
        let Some(facts) = found else { continue };
        if facts.running && (kind == HoldKind::Stop || !facts.paused) {
            runs.insert(facts.id, facts.started_at_ms);
        }
    }
    Ok(runs)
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
        "the service could not be paused or stopped within {seconds} s: one of its containers is starting, \
         stopping or being copied, or a job runs that `capture: stop` would cut short"
    );
    Fault::new(ErrorCode::BackupFailed, message).with("hint", "see `jaco ps`, and try again")
}

fn too_long(limit: Duration) -> Fault {
    let limit = Millis::from(limit);
    let message =
        format!("the files were not captured within `max_pause` ({limit}); the service goes on");
    let hint =
        "use `capture: {tar: …}` or a dump, put the data on XFS or btrfs, or raise `max_pause`";
    Fault::new(ErrorCode::PauseTooLong, message).with("max_pause", limit).with("hint", hint)
}
