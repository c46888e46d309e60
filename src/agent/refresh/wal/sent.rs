//! The source's side of the log. A thread sends the rounds, whatever the looks are doing.

use super::replica::Replica;
use crate::backend::locked;
use crate::daemon::Daemon;
use crate::refresh::histories::Histories;
use crate::refresh::peer::Peer;
use crate::refresh::source_agent::Moment;
use crate::refresh::{random, start_thread};
use jaco_kit::Stopwatch;
use jaco_kit_core::Mono;
use jaco_model::{Fault, Millis, WallMs};
use jaco_refresh::{EntryPath, History};
use jaco_wal::{Layout, Obstacle, ROUND_INTERVAL, Round, Sender, Source};
use jaco_wire::agent::{FeedTask, LogMark, LogState, Request};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The wait between two rounds while pages are waiting, in which a look and a point get their turn.
const BREAK: Duration = Duration::from_millis(10);

/// The time after its last pages for which a server is expected to write more.
const ACTIVE: Duration = Duration::from_secs(10);

/// The log of a source. Its thread ends when it is dropped.
pub(in crate::refresh) struct SentLog {
    shared: Arc<Shared>,
    /// As in [`FeedTask::log_prohibition`]. With it, no server is ever asked.
    prohibition: Option<String>,
    /// True if there is a prohibition, and the last listing had the files of a server.
    has_prohibited_log: bool,
    /// A group without PostgreSQL is listed for the log only after it has changed.
    may_have_changed: bool,
    point: PointLog,
    _running: mpsc::Sender<()>,
}

/// The log of the point that is being made.
enum PointLog {
    /// The server has not been asked since the point's instant.
    Unchecked,
    /// The name of the log, if the point has one.
    Checked(Option<String>),
}

struct Shared {
    replica: Replica,
    peer: Arc<Peer>,
    started: Stopwatch,
    /// As in [`LogMark::cut_within`].
    cut_within: Option<Millis>,
    /// It is held from the making of a message until its sending, which keeps their order.
    state: Mutex<State>,
}

struct State {
    sender: Sender,
    histories: Histories,
    /// The start of the last look, from which the rounds get the cluster's time.
    look: Option<Moment>,
    /// The time until which the server is expected to write.
    active_until: Mono,
}

impl SentLog {
    pub(in crate::refresh) fn start(
        daemon: &Daemon,
        peer: &Arc<Peer>,
        task: &FeedTask,
        histories: Histories,
    ) -> Result<SentLog, Fault> {
        let sender = Sender::new(u64::from_le_bytes(random()?));
        let shared = Arc::new(Shared {
            replica: Replica::open(daemon, &task.places)?,
            peer: Arc::clone(peer),
            started: Stopwatch::start(),
            cut_within: task.cut_log_within,
            state: Mutex::new(State { sender, histories, look: None, active_until: Mono(0) }),
        });
        let (running, dropped) = mpsc::channel();
        if task.log_prohibition.is_none() {
            let shared = Arc::clone(&shared);
            let daemon = daemon.clone();
            start_thread("wal", move || shared.send_rounds(&daemon, &dropped))?;
        }
        Ok(SentLog {
            shared,
            prohibition: task.log_prohibition.clone(),
            has_prohibited_log: false,
            may_have_changed: true,
            point: PointLog::Unchecked,
            _running: running,
        })
    }

    /// Seeks the server if that is due. Returns the directories whose changes the log has.
    pub(in crate::refresh) fn look(&mut self, start: Moment) -> Vec<EntryPath> {
        let Shared { replica, state, .. } = &*self.shared;
        if self.prohibition.is_some() {
            if std::mem::take(&mut self.may_have_changed) {
                self.has_prohibited_log =
                    !matches!(replica.layout(), Err(Obstacle::NoDatabase | Obstacle::Failed(_)));
            }
            return Vec::new();
        }
        let State { sender, look, .. } = &mut *locked(state);
        *look = Some(start);
        let now = self.shared.now();
        sender.check_run(replica, now);
        let may_have_server =
            self.may_have_changed || sender.shipped() != Err(Obstacle::NoDatabase);
        if may_have_server && sender.wants_listing(now) {
            self.may_have_changed = false;
            sender.examine(replica, replica.layout(), now);
        }
        sender.shipped().map(|layout| layout.directories().cloned().collect()).unwrap_or_default()
    }

    /// Ends the log. No server is sought until the next [`SentLog::look`].
    pub(in crate::refresh) fn suspend(&mut self) -> Result<(), Fault> {
        locked(&self.shared.state).sender = Sender::new(u64::from_le_bytes(random()?));
        self.may_have_changed = true;
        Ok(())
    }

    pub(in crate::refresh) fn find_layout(&self) -> Result<Layout, Obstacle> {
        self.shared.replica.layout()
    }

    pub(in crate::refresh) fn state(&self) -> LogState {
        if self.has_prohibited_log {
            return LogState { is_point_due: false, obstacle: self.prohibition.clone() };
        }
        self.shared.log_state()
    }

    /// Returns the present end of the log, or `None` if none is shipped.
    pub(in crate::refresh) fn mark(&self) -> Option<LogMark> {
        let Shared { replica, state, .. } = &*self.shared;
        let address = locked(state).sender.mark(replica, self.shared.now())?;
        Some(LogMark { address, cut_within: self.shared.cut_within() })
    }

    /// Returns the mark of a point that has the data directory too.
    pub(in crate::refresh) fn whole_mark(&self) -> Option<LogMark> {
        Some(LogMark { address: 0, cut_within: Some(self.shared.cut_within()?) })
    }

    /// Returns true if the server writes, and its commits count only with the next mark.
    pub(in crate::refresh) fn is_cut_behind(&self) -> bool {
        self.shared.is_cut_behind()
    }

    /// Sends the log up to a mark. Returns false if the log has ended before that.
    pub(in crate::refresh) fn send_up_to(&self, mark: LogMark) -> Result<bool, Fault> {
        let state = &mut *locked(&self.shared.state);
        while let Some(round) = self.shared.read_round(state) {
            let is_last = round.reaches(mark.address);
            self.shared.send(round, state)?;
            if is_last {
                return Ok(state.sender.shipped().is_ok());
            }
        }
        Ok(false)
    }

    /// Calls `seal` for a point of the other files. No round advances the histories meanwhile.
    pub(in crate::refresh) fn seal_files(
        &self,
        seal: impl FnOnce() -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let _state = locked(&self.shared.state);
        seal()
    }

    pub(in crate::refresh) fn before_point(&mut self) -> Result<(), Fault> {
        self.point = PointLog::Unchecked;
        let mut state = locked(&self.shared.state);
        let message = state.sender.before_point(&self.shared.replica, self.shared.now());
        message.map_or(Ok(()), |message| self.shared.peer.send_log(&message))
    }

    /// Asks the server once the point's instant has passed. The point then keeps the log that has been
    /// sent, even if that log ends before the point has arrived.
    pub(in crate::refresh) fn after_point(&mut self) {
        let Shared { replica, state, .. } = &*self.shared;
        let name = locked(state).sender.after_point(replica, self.shared.now());
        self.point = PointLog::Checked(name);
    }

    /// Calls `seal` with the name of the point's log. No round advances the histories meanwhile.
    pub(in crate::refresh) fn seal(
        &self,
        seal: impl FnOnce(Option<String>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let mut state = locked(&self.shared.state);
        seal(match &self.point {
            PointLog::Checked(name) => name.clone(),
            PointLog::Unchecked => {
                state.sender.after_point(&self.shared.replica, self.shared.now())
            }
        })
    }

    pub(in crate::refresh) fn point_arrived(&mut self) {
        self.may_have_changed = true;
        locked(&self.shared.state).sender.point_arrived();
    }

    pub(in crate::refresh) fn point_failed(&self) {
        locked(&self.shared.state).sender.point_failed(self.shared.now());
    }
}

impl Shared {
    fn send_rounds(&self, daemon: &Daemon, dropped: &mpsc::Receiver<()>) {
        let mut wait = ROUND_INTERVAL;
        while dropped.recv_timeout(wait) == Err(RecvTimeoutError::Timeout) {
            let since = Stopwatch::start();
            let was_cut_behind = self.is_cut_behind();
            // The looks fail on the same closed pipe.
            let Ok(has_more) = self.send_round() else { return };
            // The next look may be many seconds away. A new log needs a point before that, and the
            // first commit after a rest needs a mark.
            let needs_mark =
                !was_cut_behind && self.is_cut_behind() && !self.log_state().is_point_due;
            let needs_look = self.reopen() || needs_mark;
            if needs_look && daemon.call(&Request::Log(self.log_state()), &[]).is_err() {
                return;
            }
            let rest =
                if has_more { BREAK } else { ROUND_INTERVAL.saturating_sub(since.elapsed()) };
            wait = rest.max(BREAK);
        }
    }

    /// Returns true if more pages are waiting.
    fn send_round(&self) -> Result<bool, Fault> {
        let state = &mut *locked(&self.state);
        let Some(round) = self.read_round(state) else { return Ok(false) };
        let has_more = round.has_more();
        self.send(round, state)?;
        Ok(has_more)
    }

    fn read_round(&self, state: &mut State) -> Option<Round> {
        let look = state.look?;
        let time = WallMs(look.time.0 + Millis::from(look.since.elapsed()).0);
        state.sender.round(&self.replica, time, self.now())
    }

    fn send(&self, round: Round, state: &mut State) -> Result<(), Fault> {
        if !round.has_pages() {
            return self.peer.send_log(&round.into_message(Vec::new()));
        }
        state.active_until = self.now().plus(ACTIVE);
        match History::advance(&mut state.histories) {
            Ok(advanced) => self.peer.send_log(&round.into_message(advanced))?,
            Err(fault) => state.sender.end(Obstacle::from(fault), self.now()),
        }
        Ok(())
    }

    /// Returns true if the server of a log that has ended is ready, and was examined.
    fn reopen(&self) -> bool {
        let sender = &mut locked(&self.state).sender;
        let is_ready = sender.seek_server(&self.replica, self.now());
        if is_ready {
            sender.examine(&self.replica, self.replica.layout(), self.now());
        }
        is_ready
    }

    fn is_cut_behind(&self) -> bool {
        let active_until = locked(&self.state).active_until;
        self.now() < active_until && self.cut_within().is_some()
    }

    /// A database that has all parts to itself is one instant with all its log.
    fn cut_within(&self) -> Option<Millis> {
        let state = locked(&self.state);
        let files = self.replica.files();
        if state.sender.layout().is_some_and(|layout| layout.covers_all_parts(files)) {
            return None;
        }
        self.cut_within
    }

    fn log_state(&self) -> LogState {
        let state = locked(&self.state);
        let obstacle = match state.sender.shipped() {
            Ok(_) | Err(Obstacle::NoDatabase) => None,
            Err(obstacle) => Some(obstacle.to_string()),
        };
        LogState { is_point_due: state.sender.is_point_due(self.now()), obstacle }
    }

    fn now(&self) -> Mono {
        Mono(0).plus(self.started.elapsed())
    }
}
