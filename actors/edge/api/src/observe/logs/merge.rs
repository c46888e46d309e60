//! Runs a reader for each instance of a [`Roster`], and keeps the readers informed of the state.
//!
//! With a history, the readers wait until it has been sent. They only follow, so a request that does
//! not follow then has none.

use super::roster::{Roster, find, has_earlier_run, is_present};
use super::run_logs;
use crate::server::backend::PeerReachability;
use crate::server::context::Api;
use crate::server::stream::{LineStream, POLL_EVERY};
use futures_util::future::LocalBoxFuture;
use futures_util::stream::{self, FuturesUnordered};
use futures_util::{FutureExt, StreamExt};
use jaco_endpoints::{LogEvent, LogPosition, LogPositions, LogsRequest};
use jaco_inspect::{
    HistoryReader, LineSelection, LogQuery, LogReader, LogSubject, OpenLog, Reach, Selection,
    Sources,
};
use jaco_model::entity::Instance;
use jaco_model::{InstanceId, NodeId, WallMs};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout};

/// The events that wait for a slow client. A line has up to 1 MiB.
const QUEUED_MAX: usize = 16;

/// The interval of the event that shows a client that its connection is alive.
const HEARTBEAT: Duration = Duration::from_secs(2);

/// An election takes less, and is not worth a warning.
const LEADERLESS_MAX: Duration = Duration::from_secs(5);

/// Streams the events of all logs. Dropping the stream ends all reads.
pub(super) fn merge(
    api: Arc<Api>,
    request: LogsRequest,
    roster: Roster,
    sources: Option<Sources>,
    is_current: bool,
) -> LineStream<LogEvent> {
    let (events, mut queue) = mpsc::channel(QUEUED_MAX);
    let (history, readers, running, gone) = Default::default();
    let merge = Merge { api, request, roster, history, is_current, events, readers, running, gone };
    let work = merge.run(sources).into_stream().filter_map(|()| ready(None));
    stream::select(stream::poll_fn(move |cx| queue.poll_recv(cx)), work).boxed_local()
}

/// Waits briefly until the state has every acknowledged change. Returns true if it has.
pub(super) async fn catch_up(api: &Api) -> bool {
    api.missing_leader().is_none()
        && matches!(timeout(HEARTBEAT, api.backend.read()).await, Ok(Ok(_)))
}

fn has_passed(api: &Api, until: Option<u64>) -> bool {
    until.is_some_and(|until| api.backend.cluster_time().0 > until)
}

struct Merge {
    api: Arc<Api>,
    request: LogsRequest,
    roster: Roster,
    /// Changes once, to the result of [`HistoryReader::run`].
    history: Option<watch::Receiver<BTreeSet<InstanceId>>>,
    /// The state is at least as new as the roster.
    is_current: bool,
    events: mpsc::Sender<LogEvent>,
    readers: BTreeMap<InstanceId, Reader>,
    /// Each reader ends with its instance's id if that instance is gone.
    running: FuturesUnordered<LocalBoxFuture<'static, Option<InstanceId>>>,
    /// The ids from ended readers that are still to be processed.
    gone: Vec<InstanceId>,
}

/// The two channels of a [`LogReader`]. Both close when it ends.
struct Reader {
    subject: watch::Sender<LogSubject>,
    is_waiting: watch::Receiver<bool>,
}

impl Merge {
    async fn run(mut self, sources: Option<Sources>) {
        let mut states = self.api.states.clone();
        if self.request.follow {
            self.send(LogEvent::Positions(self.roster.positions())).await;
        }
        let has_readers = self.request.follow || sources.is_none();
        if let Some(sources) = sources {
            self.start_history(sources);
        }
        let mut beat = Instant::now();
        let mut leader_seen = Some(Instant::now());
        let mut is_last = false;
        loop {
            self.is_current = self.is_current || catch_up(&self.api).await;
            let state = states.take_current();
            let was_last = is_last;
            is_last |= !self.request.follow || has_passed(&self.api, self.request.until);
            is_last |= self.is_current && self.roster.has_only_ended_runs(&state);
            if has_readers && !was_last {
                self.add_readers(&state, is_last).await;
            }
            self.inform_readers(&state, is_last);
            let is_unreadable = self.is_unreadable(&state);
            drop(state);
            if beat.elapsed() >= HEARTBEAT {
                beat = Instant::now();
                self.send(LogEvent::Positions(LogPositions::new())).await;
            }
            let missing_leader = if is_last { None } else { self.api.missing_leader() };
            match missing_leader {
                None => leader_seen = Some(Instant::now()),
                Some(fault)
                    if leader_seen.take_if(|at| at.elapsed() > LEADERLESS_MAX).is_some() =>
                {
                    self.send(LogEvent::Stale(fault)).await;
                }
                Some(_) => {}
            }
            let mut changed = pin!(states.settled_within(POLL_EVERY));
            loop {
                self.remove_readers().await;
                if self.running.is_empty()
                    && (is_last || is_unreadable || self.roster.is_exhausted())
                {
                    return self.send(LogEvent::End).await;
                }
                tokio::select! {
                    changed = &mut changed => match changed {
                        Some(()) => break,
                        // The daemon stops, and the client resumes elsewhere.
                        None => return,
                    },
                    Some(ended) = self.running.next() => self.gone.extend(ended),
                }
            }
        }
    }

    fn start_history(&mut self, sources: Sources) {
        let LogsRequest { grep, context, .. } = &self.request;
        let selection = LineSelection {
            since: self.request.since.map(WallMs),
            until: self.request.until.map(WallMs),
            tail: self.request.tail,
            grep: if context.is_some() { None } else { grep.clone() },
            grep_with_context: grep.clone().zip(*context),
        };
        let api = self.api.clone();
        let reach = move |node: &NodeId| {
            reach(&api.states.current(), &api.backend.peer_reachability(), node)
        };
        let reader =
            HistoryReader::new(self.api.backend.logs(), reach, selection, self.events.clone());
        let received = self.request.history.clone().unwrap_or_default();
        let (result, history) = watch::channel(BTreeSet::new());
        self.history = Some(history);
        self.running.push(Box::pin(async move {
            result.send_replace(reader.run(sources, received).await);
            None
        }));
    }

    async fn add_readers(&mut self, state: &State, is_last: bool) {
        let is_resumed = self.roster.is_resumed;
        if self.request.follow && self.is_current {
            // A reader that has failed for good is kept while its instance would get another.
            self.readers
                .retain(|id, reader| !reader.subject.is_closed() || find(state, id).is_some());
            let (changed, gaps) = self.roster.update(state, |id| self.readers.contains_key(id));
            for gap in gaps {
                self.send(LogEvent::Gap(gap)).await;
            }
            if !changed.is_empty() {
                self.send(LogEvent::Positions(changed)).await;
            }
        }
        let unread = self
            .roster
            .unread(state)
            .filter(|(instance, _)| !self.readers.contains_key(&instance.id));
        let mut unread =
            Vec::from_iter(unread.map(|(instance, position)| (instance, position.clone())));
        // The id of the tenth run sorts before that of the ninth.
        unread.sort_by_key(|(instance, _)| {
            run_logs::beside_replicas(state, &instance.id).map(|run| run.number)
        });
        for (instance, position) in unread {
            self.start_reader(state, &instance, (position, is_resumed), is_last);
        }
    }

    fn start_reader(
        &mut self,
        state: &State,
        instance: &Instance,
        (mut position, is_resumed): (LogPosition, bool),
        is_last: bool,
    ) {
        let LogsRequest { follow, since, until, tail, previous, .. } = self.request;
        let query = LogQuery { follow, since: since.map(WallMs), until: until.map(WallMs), tail };
        let is_ended_run = previous && is_present(state, &instance.id) && has_earlier_run(instance);
        let host = jaco_state::host_of(state, &instance.node);
        // `inform_readers` completes it before the reader runs.
        let reach = Reach::Answers;
        let instance = instance.clone();
        let id = instance.id.clone();
        let (subject, facts) =
            watch::channel(LogSubject { instance, host, reach, is_gone: false, is_last });
        let nodes = self.api.backend.logs();
        let open: OpenLog =
            Box::new(move |subject, wanted| nodes.read(&subject.instance, &subject.host, wanted));
        let wanted = Selection { query, is_ended_run, reads_kept: self.request.history.is_some() };
        let events = self.events.clone();
        let history = self.history.clone();
        // An older instance goes first, unless the two run side by side.
        let runs = |id| {
            state.instances.get(id).is_some_and(|instance| instance.status.state.has_process())
        };
        let is_older = |other: &InstanceId| {
            if other.replica == id.replica {
                *other < id
            } else {
                run_logs::precedes(state, other, &id)
            }
        };
        let older = self.readers.iter().filter(|(other, _)| is_older(other));
        let older = older.filter(|(other, _)| is_last || !runs(*other));
        let older: Vec<_> = older.map(|(_, reader)| reader.is_waiting.clone()).collect();
        let (waiting, is_waiting) = watch::channel(false);
        self.readers.insert(id.clone(), Reader { subject, is_waiting });
        self.running.push(Box::pin(async move {
            if let Some(mut history) = history
                && history.changed().await.is_ok()
                && position == LogPosition::Tail
                && history.borrow().contains(&id)
            {
                position = LogPosition::Start;
            }
            for mut is_waiting in older {
                // An error means that its reader has ended.
                let _ = is_waiting.wait_for(|is_waiting| *is_waiting).await;
            }
            let reader = LogReader::new(open, wanted, facts, (position, is_resumed), events);
            reader.run(waiting).await.then_some(id)
        }));
    }

    fn inform_readers(&self, state: &State, is_last: bool) {
        let peers = self.api.backend.peer_reachability();
        for (id, reader) in &self.readers {
            reader.subject.send_if_modified(|old| {
                let instance = find(state, id).as_deref().unwrap_or(&old.instance).clone();
                let reach = reach(state, &peers, &instance.node);
                let is_gone = !is_present(state, id);
                let host = jaco_state::host_of(state, &instance.node);
                let new = LogSubject { instance, host, reach, is_gone, is_last };
                std::mem::replace(old, new) != *old
            });
        }
    }

    /// Returns true if all readers have ended for good, although their instances are not gone.
    fn is_unreadable(&self, state: &State) -> bool {
        self.running.is_empty()
            && self.gone.is_empty()
            && self.roster.is_unreadable(state, |id| self.readers.contains_key(id))
    }

    async fn remove_readers(&mut self) {
        while let Some(id) = self.gone.pop() {
            self.readers.remove(&id);
            let changed = self.roster.end(id);
            self.send(LogEvent::Positions(changed)).await;
        }
    }

    /// Keeps the readers running meanwhile, because the queue serves those first that waited first.
    async fn send(&mut self, event: LogEvent) {
        let mut sent = pin!(self.events.send(event));
        loop {
            tokio::select! {
                biased;
                _ = &mut sent => return,
                Some(ended) = self.running.next() => self.gone.extend(ended),
            }
        }
    }
}

fn reach(state: &State, peers: &PeerReachability, id: &NodeId) -> Reach {
    match state.nodes.get(id) {
        None => Reach::Removed,
        Some(_) if peers.is_silent(id) => Reach::Silent,
        Some(node) if node.lacks_engine() => Reach::LacksEngine,
        Some(_) => Reach::Answers,
    }
}
