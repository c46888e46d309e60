//! The standby's side: attempts without end, each with one stream and one agent. With `sync`, the
//! WAL store runs beside them.

use super::calls::FeedStandby;
use super::node::Node;
use super::wal_stream::WalStream;
use super::{Held, changed, lock, monitor, now};
use crate::agent::{Agent, Session, unexpected};
use crate::copies::note_as_own;
use crate::moves::pipe::{self, Pipe};
use crate::moves::{MoveProgress, naming_this_node};
use crate::volumes::Volumes;
use bytes::Bytes;
use jaco_kit_core::{Backoff, Mono};
use jaco_model::Fault;
use jaco_model::command::{DataReport, StandbyReport};
use jaco_model::entity::{CopyKey, StandbyPlace};
use jaco_state::State;
use jaco_volumes_core::{
    Preparation, has_same_copies, prepare_connection, report_of_end, should_maintain,
    should_stream, standby_at,
};
use jaco_wire::agent::{Answer, Outcome, PassProgress, Request, StandbyNews, StandbyState, Task};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OnceCell, watch};
use tokio::time::timeout;

/// The bounds of the wait after the WAL store has failed. Commits wait for its successor.
const WAL_DELAY_MIN: Duration = Duration::from_millis(100);
const WAL_DELAY_MAX: Duration = Duration::from_secs(30);

/// Returns once the standby is no longer this node's to refresh, and no agent writes to its copies.
pub(crate) async fn maintain(volumes: Volumes, id: u64) -> Result<(), Fault> {
    // A daemon that stops waits for this receiver, and so for the removal of the agent.
    let _closing = volumes.is_closing.subscribe();
    let _turn = volumes.standbys.maintainers.take(id).await;
    let maintenance = Maintenance {
        volumes: &volumes,
        id,
        held: volumes.standbys.held(id),
        prepared: watch::Sender::new(None),
        has_ended: watch::Sender::new(false),
    };
    let both = async { tokio::join!(maintenance.keep_trying(), maintenance.store_wal()) };
    tokio::select! {
        ((), ()) = both => Ok(()),
        never = monitor::run(&volumes, id, &maintenance.held) => match never {},
    }
}

/// The part of the work that outlasts its attempts.
struct Maintenance<'a> {
    volumes: &'a Volumes,
    id: u64,
    held: Arc<Mutex<Held>>,
    /// The place whose work files the WAL store may use.
    prepared: watch::Sender<Option<StandbyPlace>>,
    /// It stays set, so that both agents end even if the standby is wanted again at once.
    has_ended: watch::Sender<bool>,
}

impl Maintenance<'_> {
    async fn keep_trying(&self) {
        let id = self.id;
        let mut last_code = None;
        while self.is_wanted(&self.volumes.state()) {
            let was_waiting = self.is_waiting();
            let attempted = self.attempt().await;
            lock(&self.held).progress = None;
            let fault = match attempted {
                Ok(step) => self.report(step).await.err().unwrap_or_else(changed),
                Err(fault) => fault,
            };
            if was_waiting && !self.is_waiting() {
                continue;
            }
            if last_code.replace(fault.code) != Some(fault.code) {
                tracing::info!(id, %fault, "a standby is not refreshed, and is tried again");
            }
            let delay = lock(&self.held).tracker.failed(fault, now());
            // The condition of the loop tells the two apart.
            let _ = timeout(delay, self.until_unwanted()).await;
        }
        self.has_ended.send_replace(true);
    }

    /// Returns a transition after which the copies are others, or no standby.
    async fn attempt(&self) -> Result<StandbyReport, Fault> {
        let from_here = |fault| naming_this_node(self.volumes, fault);
        let state = self.volumes.state();
        let place = standby_at(&state, self.id).ok_or_else(changed)?.1.clone();
        let prepared = tokio::select! {
            biased;
            () = self.until_unwanted() => return Err(changed()),
            prepared = self.prepare(&state) => prepared.map_err(from_here)?,
        };
        drop(state);
        let (agent, pipe) = match prepared {
            Prepared::Started(started) => *started,
            Prepared::Transition(step) => return Ok(step),
        };
        let session =
            &News { maintenance: self, place: &place, began: now(), noted: OnceCell::new() };
        let has_changed = self.volumes.until(|state| !has_same_copies(state, &place));
        let serve = |socket| async move {
            Err(tokio::select! {
                biased;
                () = self.until_unwanted() => changed(),
                () = has_changed => changed(),
                fault = pipe::serve(socket, pipe, session) => from_here(fault),
            })
        };
        match agent.run_with(serve).await? {
            Outcome::Standby(found) => self.ending(found),
            other => Err(unexpected(&other)),
        }
    }

    async fn prepare(&self, state: &State) -> Result<Prepared, Fault> {
        let (standby, place) = standby_at(state, self.id).ok_or_else(changed)?;
        if !place.phase.is_whole() {
            // New copies get new work files, which no agent may mount at their removal.
            self.prepared.send_replace(None);
        }
        let mut node = Node::new(self.volumes, self.volumes.state(), self.id);
        let now = self.volumes.cluster.now();
        match prepare_connection(&mut node, state, (standby, place), now).await? {
            Preparation::Ready => {}
            Preparation::Report(step) => return Ok(Prepared::Transition(step)),
            Preparation::Unusable(found) => return self.ending(found).map(Prepared::Transition),
        }
        let copies = node.copies().await?;
        let (mounts, task) = copies.maintain_task(node.source_shift).await?;
        self.prepared.send_replace(Some(place.clone()));
        let call = FeedStandby { standby: self.id, parts: copies.named_parts() };
        // The source starts no agent for a node that cannot start its own.
        let agent = Agent::start(self.volumes, mounts, Task::Maintain(task)).await?;
        let pipe =
            Pipe::open(|input| self.volumes.cluster.rpc().duplex(&place.source, call, input));
        Ok(Prepared::Started(Box::new((agent, pipe))))
    }

    async fn store_wal(&self) {
        let mut backoff = Backoff::new(WAL_DELAY_MIN, WAL_DELAY_MAX, self.id);
        loop {
            let place = tokio::select! {
                biased;
                () = self.until_unwanted() => return,
                place = self.until_streamed() => place,
            };
            let began = now();
            let fault = self.stream(&place).await.err();
            let fault = fault.map(|fault| naming_this_node(self.volumes, fault));
            lock(&self.held).wal_fault.clone_from(&fault);
            let Some(fault) = fault else { continue };
            tracing::info!(id = self.id, %fault, "a standby takes no WAL, and is tried again");
            if now().since(began) > WAL_DELAY_MAX {
                backoff.reset();
            }
            let _ = timeout(backoff.next_delay(), self.until_unwanted()).await;
            if !self.is_streamed(&self.volumes.state(), &place) {
                lock(&self.held).wal_fault = None;
            }
        }
    }

    async fn until_streamed(&self) -> StandbyPlace {
        let mut prepared = self.prepared.subscribe();
        loop {
            let place = prepared.borrow_and_update().clone();
            // This object has the sender, so the channel stays open.
            let Some(place) = place else {
                let _ = prepared.changed().await;
                continue;
            };
            tokio::select! {
                () = self.volumes.until(|state| self.is_streamed(state, &place)) => {}
                _ = prepared.changed() => continue,
            }
            return place;
        }
    }

    /// Runs one WAL store, for as long as the place wants it.
    async fn stream(&self, place: &StandbyPlace) -> Result<(), Fault> {
        let mut prepared = self.prepared.subscribe();
        let is_withdrawn = async { drop(prepared.wait_for(Option::is_none).await) };
        let ended = async {
            tokio::select! {
                () = self.until_unwanted() => {}
                () = self.volumes.until(|state| !self.is_streamed(state, place)) => {}
                () = is_withdrawn => {}
            }
        };
        let stream = WalStream {
            volumes: self.volumes.clone(),
            place: place.clone(),
            held: Arc::clone(&self.held),
        };
        let Some(found) = stream.run(ended).await? else { return Ok(()) };
        self.report(self.ending(found)?).await?;
        Err(changed())
    }

    fn is_streamed(&self, state: &State, place: &StandbyPlace) -> bool {
        has_same_copies(state, place) && should_stream(state, &place.node, self.id)
    }

    /// Returns the report of copies that cannot be refreshed.
    fn ending(&self, found: StandbyState) -> Result<StandbyReport, Fault> {
        let id = self.id;
        match &found {
            StandbyState::Diverged { reason, .. } => {
                tracing::warn!(id, %reason, "a standby is kept, because its source has other data");
            }
            StandbyState::Damaged(reason) => {
                tracing::warn!(id, %reason, "a standby is damaged, and is filled anew");
            }
            StandbyState::Filling | StandbyState::Whole { .. } => {}
        }
        report_of_end(&found).ok_or_else(changed)
    }

    async fn report(&self, step: StandbyReport) -> Result<(), Fault> {
        tokio::select! {
            reported = self.volumes.report(DataReport::Standby { id: self.id, step }) => reported,
            () = self.until_unwanted() => Ok(()),
        }
    }

    /// Returns true until the state has the copies.
    fn is_waiting(&self) -> bool {
        standby_at(&self.volumes.state(), self.id).is_some_and(|(_, place)| place.copies.is_empty())
    }

    fn is_wanted(&self, state: &State) -> bool {
        !*self.volumes.is_closing.borrow()
            && !*self.has_ended.borrow()
            && self.volumes.cluster.me().is_some_and(|me| should_maintain(state, &me, self.id))
    }

    async fn until_unwanted(&self) {
        let mut closing = self.volumes.is_closing.subscribe();
        let is_closing = async { drop(closing.wait_for(|is_closing| *is_closing).await) };
        let mut ending = self.has_ended.subscribe();
        let has_ended = async { drop(ending.wait_for(|has_ended| *has_ended).await) };
        tokio::select! {
            () = self.volumes.until(|state| !self.is_wanted(state)) => {}
            () = is_closing => {}
            () = has_ended => {}
        }
        self.has_ended.send_replace(true);
    }
}

/// The result of the steps before a stream.
enum Prepared {
    Started(Box<(Agent, Pipe)>),
    Transition(StandbyReport),
}

/// The daemon's side of one agent of a standby. It never waits for a leader.
struct News<'a> {
    maintenance: &'a Maintenance<'a>,
    place: &'a StandbyPlace,
    began: Mono,
    /// Set once the notes say that the copies were refreshed here.
    noted: OnceCell<()>,
}

impl News<'_> {
    fn show(&self, progress: PassProgress) {
        let elapsed = now().0.saturating_sub(self.began.0).max(1);
        let mut held = lock(&self.maintenance.held);
        held.progress = Some(MoveProgress {
            pass: 1,
            done_bytes: progress.done,
            total_bytes: progress.total,
            bytes_per_second: progress.done.saturating_mul(1_000) / elapsed,
        });
        held.tracker.progressed(now());
    }

    fn record(&self, news: &StandbyNews) {
        let mut held = lock(&self.maintenance.held);
        held.tracker.record(news, now());
        held.wal_time = match news.state {
            StandbyState::Whole { wal_time, .. } => wal_time,
            _ => None,
        };
        if held.tracker.as_of.is_some() {
            held.progress = None;
        }
    }
}

impl Session for News<'_> {
    async fn answer(&self, request: Request, _: Bytes) -> Result<(Answer, Bytes), Fault> {
        match request {
            Request::Progress(progress) => self.show(progress),
            Request::WalReached(time) => {
                let mut held = lock(&self.maintenance.held);
                held.tracker.wal_reached(time, now());
                held.wal_time = Some(time);
            }
            Request::StandbyNews(news) => {
                self.record(&news);
                if news.age.is_some() {
                    let note = || note_all(self.maintenance.volumes, &self.place.copies);
                    self.noted.get_or_try_init(note).await?;
                }
            }
            other => return Err(unexpected(&other)),
        }
        Ok((Answer::Done, Bytes::new()))
    }
}

/// From now on, the copies that a move has left count as whole only by their work files.
async fn note_all(volumes: &Volumes, copies: &[CopyKey]) -> Result<(), Fault> {
    for key in copies {
        note_as_own(volumes, key).await?;
    }
    Ok(())
}
