//! The agent on the node of a standby's source. It performs the looks that its daemon orders.

use super::directories::Directories;
use super::histories::Histories;
use super::peer::{self, Peer};
use super::quiet::{self, Attempted, Meter};
use super::streamed::{self, Streamed};
use super::wal::SentLog;
use super::{capture, random};
use crate::daemon::Daemon;
use jaco_kit::Stopwatch;
use jaco_model::entity::Part;
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_postgres::files::CONTROL_NAME;
use jaco_refresh::{
    Comparison, Database, Effort, EntryPath, Files, Listing, ListingCost, Pace, QuietPoint, Scope,
    Selection, SourceSide, Timing, largest_entry, rest_after,
};
use jaco_wire::agent::{Answer, BusyFile, FeedTask, Finding, LogMark, Look, Looked, Request};
use std::sync::Arc;
use std::time::Duration;

/// Feeds the standby until the pipe closes.
pub(crate) fn feed(daemon: &Daemon, task: FeedTask) -> Result<(), Fault> {
    peer::converse_as_source(daemon, move |daemon, peer| {
        let mut agent = SourceAgent::start(daemon, peer, &task)?;
        while let (Answer::Look(look), _) = daemon.call(&Request::NextLook, &[])? {
            let looked = agent.look(&look).map_err(|fault| agent.with_largest_entry(fault))?;
            let log = agent.streamed.state.clone().unwrap_or_else(|| agent.log.state());
            daemon.call(&Request::Log(log), &[])?;
            daemon.call(&Request::Looked(looked), &[])?;
        }
        Ok(())
    })
}

/// The agent of a source during one stream.
pub(super) struct SourceAgent<'a> {
    pub(super) daemon: &'a Daemon,
    pub(super) peer: &'a Peer,
    pub(super) task: &'a FeedTask,
    pub(super) source: Directories,
    pub(super) histories: Histories,
    pub(super) side: SourceSide,
    pub(super) log: SentLog,
    pub(super) streamed: Streamed,
    /// It runs since the standby's last answer.
    answered: Stopwatch,
    /// A first point without a live pass would need the room for all data twice.
    pub(super) has_filled: bool,
    /// The time that a full listing is taken to need.
    pub(super) listing_time: Duration,
    listing_cost: ListingCost,
    pace: Pace,
    /// The last look has attempted a quiet point, so the next one probably does too.
    expects_point: bool,
}

/// The facts that one look gathers.
pub(super) struct RunningLook<'a> {
    pub(super) order: &'a Look,
    pub(super) start: Moment,
    meter: Meter,
    /// The directories whose changes the log has.
    logged: Vec<EntryPath>,
    /// The standby has examined its copies in this look.
    pub(super) is_prepared: bool,
    /// The time for which the standby has read the files of an aborted point again.
    rereading: Duration,
    has_attempted: bool,
    /// A point of all files has asked a server, which costs more than the meter shows.
    has_asked_server: bool,
    /// The daemon spaces captures, so they must not delay the next look too.
    effort_before_capture: Option<Effort>,
    busy: Option<EntryPath>,
}

impl RunningLook<'_> {
    /// Keeps the further work of this look from delaying the next one.
    pub(super) fn end_effort(&mut self) {
        self.effort_before_capture.get_or_insert_with(|| self.meter.effort());
    }
}

/// A time, and a stopwatch that was started no later.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    pub(super) time: WallMs,
    pub(super) since: Stopwatch,
}

/// The result of reading a point.
pub(super) enum Read {
    /// The standby has all but its seal. The finding holds once it is applied.
    Point(Moment, Finding),
    /// The standby already has all files.
    Equal,
    /// The files did not rest, and no capture is due.
    Restless,
}

impl<'a> SourceAgent<'a> {
    fn start(
        daemon: &'a Daemon,
        peer: &'a Arc<Peer>,
        task: &'a FeedTask,
    ) -> Result<SourceAgent<'a>, Fault> {
        let source = Directories::of_source(&task.places, &task.exclude)?;
        let mut histories = Histories::of_source(&task.places, &task.histories)?;
        let side = SourceSide::greet(&mut histories, u64::from_le_bytes(random()?), &**peer)?;
        let log = SentLog::start(daemon, peer, task, histories.clone())?;
        let mut agent = SourceAgent {
            daemon,
            peer,
            task,
            source,
            histories,
            side,
            log,
            streamed: Streamed::default(),
            answered: Stopwatch::start(),
            has_filled: false,
            listing_time: Duration::ZERO,
            listing_cost: ListingCost::default(),
            pace: Pace::default(),
            expects_point: false,
        };
        agent.await_answer()?;
        Ok(agent)
    }

    fn look(&mut self, order: &Look) -> Result<Looked, Fault> {
        let start = Moment { time: order.now, since: Stopwatch::start() };
        let meter = Meter::start();
        let follows_abort = self.side.has_aborted();
        // After the listing, the idle files would have to rest during this wait too.
        let is_prepared = self.expects_point || self.side.is_unprepared(order.now);
        if is_prepared {
            self.prepare(order.now)?;
        }
        let rereading = if follows_abort { start.since.elapsed() } else { Duration::ZERO };
        let mut look = RunningLook {
            order,
            start,
            meter,
            logged: Vec::new(),
            is_prepared,
            rereading,
            has_attempted: false,
            has_asked_server: false,
            effort_before_capture: None,
            busy: None,
        };
        let finding = match streamed::look(self, &mut look)? {
            Some(finding) => finding,
            None => self.refresh(&mut look)?,
        };
        self.expects_point = look.has_attempted;
        let is_held_back =
            !matches!(finding, Finding::Unchanged | Finding::Logged | Finding::Quiet);
        let held_back_by = match &look.busy {
            Some(path) if is_held_back => self.busy_file(path),
            _ => None,
        };
        Ok(Looked { rest: self.rest(&look, &finding), finding, held_back_by })
    }

    fn rest(&mut self, look: &RunningLook<'_>, finding: &Finding) -> Millis {
        let unpaced = rest_after(finding, self.listing_time);
        let is_cut_behind = self.log.is_cut_behind();
        if !look.has_attempted && !is_cut_behind {
            return unpaced;
        }
        let effort = look.effort_before_capture.unwrap_or_else(|| look.meter.effort());
        let paced = self.pace.rest_after(effort.with_rereading(look.rereading, finding));
        let is_costly =
            (look.has_asked_server && !is_cut_behind) || matches!(finding, Finding::Failed(_));
        if is_costly { paced.max(unpaced) } else { paced }
    }

    fn refresh(&mut self, look: &mut RunningLook<'_>) -> Result<Finding, Fault> {
        let order = look.order;
        look.logged = self.log.look(look.start);
        // Files that the listing finds unchanged were the same at this instant.
        let mark = if self.task.has_file_points { self.log.mark() } else { None };
        let since = Stopwatch::start();
        let listing = order.is_quiet_allowed.then(|| Listing::of(&self.source)).transpose()?;
        let comparison = match &listing {
            Some(listing) => self.side.compare_listed(listing, &look.logged)?,
            None => Comparison::Restless,
        };
        self.note_listing(since.elapsed());
        let is_point_unlikely = comparison == Comparison::Restless && order.capture.is_none();
        if !self.side.is_whole() && (is_point_unlikely || !self.has_filled) {
            drop(listing);
            return self.fill(order.now, None);
        }
        match comparison {
            Comparison::Equal if !order.is_forced => self.confirm(Scope::All, look.start),
            Comparison::Logged if !order.is_forced => self.confirm_unlogged(mark, look.start),
            _ if is_point_unlikely && listing.is_none() => Ok(Finding::Busy),
            _ => self.point(listing, is_point_unlikely, look),
        }
    }

    pub(super) fn note_listing(&mut self, took: Duration) {
        self.listing_time = self.listing_cost.after(took);
    }

    pub(super) fn fill(
        &mut self,
        now: WallMs,
        streamed: Option<&Database>,
    ) -> Result<Finding, Fault> {
        self.prepare(now)?;
        match streamed {
            Some(database) => {
                self.side.fill(&Selection::lasting(&self.source, database), self.peer)?
            }
            None => self.side.fill(&self.source, self.peer)?,
        }
        self.await_answer()?;
        self.has_filled = true;
        Ok(Finding::Filled)
    }

    pub(super) fn confirm(&mut self, scope: Scope, start: Moment) -> Result<Finding, Fault> {
        let timing = self.timing(start);
        self.side.confirm(scope, timing, self.peer)?;
        self.await_answer()?;
        Ok(match scope {
            Scope::All => Finding::Unchanged,
            Scope::Unlogged => Finding::Logged,
        })
    }

    fn confirm_unlogged(&mut self, mark: Option<LogMark>, start: Moment) -> Result<Finding, Fault> {
        if !self.task.has_file_points {
            return self.confirm(Scope::Unlogged, start);
        }
        let Some(mark) = self.send_log_up_to(mark)? else { return Ok(Finding::Busy) };
        let timing = self.timing(start);
        self.side.confirm_marked(mark, timing, self.peer)?;
        self.await_answer()?;
        Ok(Finding::Logged)
    }

    /// Returns the mark, unless the log has ended before it.
    fn send_log_up_to(&self, mark: Option<LogMark>) -> Result<Option<LogMark>, Fault> {
        let Some(mark) = mark else { return Ok(None) };
        Ok(self.log.send_up_to(mark)?.then_some(mark))
    }

    /// Makes a point of any kind. Its failure ends the stream only if the standby is not reached.
    fn point(
        &mut self,
        listing: Option<Listing>,
        is_unlikely: bool,
        look: &mut RunningLook<'_>,
    ) -> Result<Finding, Fault> {
        let order = look.order;
        if !look.is_prepared {
            self.prepare(order.now)?;
        }
        let has_control_file =
            listing.as_ref().is_none_or(|listing| listing.has_name(CONTROL_NAME));
        let may_leave_log = self.task.has_file_points && !order.is_forced;
        let logged: &[EntryPath] = if may_leave_log { &look.logged } else { &[] };
        let mut quiet =
            listing.map(|listing| self.side.begin_quiet(listing, logged)).transpose()?;
        if let Some(point) = quiet.take_if(|point| point.is_files_only()) {
            match self.send_files(point, look) {
                Ok(true) => return self.await_answer().map(|()| Finding::Logged),
                Ok(false) if order.capture.is_none() => return Ok(Finding::Busy),
                Ok(false) => {}
                Err(fault) => return self.side.abort(self.peer).map(|()| Finding::Failed(fault)),
            }
        }
        let log = self.log.state();
        let has_server = !look.logged.is_empty() || log.is_point_due;
        if has_server && is_unlikely {
            return Ok(Finding::Busy);
        }
        look.has_asked_server = has_server;
        let finding = self.whole_point(quiet, look)?;
        if log.is_point_due && matches!(finding, Finding::Busy) {
            // A new log ends with its failed point. Only another one makes the daemon order a pause.
            self.log.look(look.start);
        }
        // The log answers a point with a listing of its own, which only PostgreSQL is worth.
        let concerns_log = has_control_file || has_server || log.obstacle.is_some();
        if concerns_log && matches!(finding, Finding::Quiet | Finding::Captured { .. }) {
            self.log.point_arrived();
        }
        Ok(finding)
    }

    /// Returns true if it has sealed a point of the files outside the directories of the log.
    fn send_files(&mut self, point: QuietPoint, look: &mut RunningLook<'_>) -> Result<bool, Fault> {
        look.has_attempted = true;
        let mark = match quiet::attempt(self, point, &look.logged, look.order)? {
            Attempted::Sent(mark) => self.send_log_up_to(mark)?,
            Attempted::Busy(path) => {
                look.busy = Some(path);
                return Ok(false);
            }
        };
        if mark.is_none() {
            return self.side.abort(self.peer).map(|()| false);
        }
        let timing = self.timing(look.start);
        let SourceAgent { log, side, histories, peer, .. } = self;
        log.seal_files(|| side.seal_marked(timing, None, mark, histories, *peer))?;
        Ok(true)
    }

    fn whole_point(
        &mut self,
        quiet: Option<QuietPoint>,
        look: &mut RunningLook<'_>,
    ) -> Result<Finding, Fault> {
        self.log.before_point()?;
        let read = self.read(quiet, look);
        if !matches!(read, Ok(Read::Point(..))) {
            self.log.point_failed();
        }
        let sealed = match read {
            Ok(Read::Point(moment, finding)) => self.seal(moment).map(|()| finding),
            Ok(Read::Equal) => return self.confirm(Scope::All, look.start),
            Ok(Read::Restless) => return Ok(Finding::Busy),
            Err(fault) => Err(fault),
        };
        match sealed {
            Ok(finding) => self.await_answer().map(|()| finding),
            Err(fault) => self.side.abort(self.peer).map(|()| Finding::Failed(fault)),
        }
    }

    pub(super) fn read(
        &mut self,
        quiet: Option<QuietPoint>,
        look: &mut RunningLook<'_>,
    ) -> Result<Read, Fault> {
        let order = look.order;
        if let Some(point) = quiet {
            look.has_attempted = true;
            match quiet::attempt(self, point, &[], order)? {
                Attempted::Sent(_) => return Ok(Read::Point(look.start, Finding::Quiet)),
                Attempted::Busy(path) => look.busy = Some(path),
            }
        }
        let Some(kind) = &order.capture else { return Ok(Read::Restless) };
        look.end_effort();
        if self.side.is_unprepared(order.now) {
            self.prepare(order.now)?;
        }
        capture::read(self, kind, order, look.start).map_err(capture::for_standby)
    }

    fn seal(&mut self, moment: Moment) -> Result<(), Fault> {
        let timing = self.timing(moment);
        let SourceAgent { log, side, histories, peer, .. } = self;
        let mark = log.whole_mark();
        let sealed = log.seal(|name| side.seal_marked(timing, name, mark, histories, *peer));
        sealed.inspect_err(|_| log.point_failed())
    }

    fn busy_file(&self, path: &EntryPath) -> Option<BusyFile> {
        let part = self.parts_at([path.part()]).pop()?;
        let path = String::from_utf8_lossy(&path.relative()).into_owned();
        Some(BusyFile { part, path })
    }

    pub(super) fn parts_at(&self, positions: impl IntoIterator<Item = usize>) -> Vec<Part> {
        let names = positions.into_iter().filter_map(|position| self.source.parts().get(position));
        let parts = || self.task.places.iter().map(|place| &place.part);
        names.filter_map(|name| parts().find(|part| part.directory() == *name)).cloned().collect()
    }

    /// Adds to the fault of a limit the service and the entry that have the most data.
    fn with_largest_entry(&self, fault: Fault) -> Fault {
        if fault.code != ErrorCode::LimitExceeded {
            return fault;
        }
        let largest = largest_entry(&self.source).and_then(|path| self.busy_file(&path));
        let Some(BusyFile { part, path }) = largest else { return fault };
        let message = format!(
            "{}; the largest share is {path:?} in {} of the service {}",
            fault.message, part.target, part.service
        );
        Fault { message, ..fault }
    }

    pub(super) fn timing(&self, moment: Moment) -> Timing {
        Timing {
            time: moment.time,
            age: Millis::from(moment.since.elapsed()),
            since_answer: Millis::from(self.answered.elapsed()),
        }
    }

    pub(super) fn prepare(&mut self, now: WallMs) -> Result<(), Fault> {
        self.side.take_back();
        self.side.prepare(now, self.peer)?;
        self.await_answer()?;
        self.streamed.aside.as_ref().map_or(Ok(()), |database| self.side.set_aside(database))
    }

    pub(super) fn await_answer(&mut self) -> Result<(), Fault> {
        while self.side.is_waiting() {
            self.side.receive(&self.peer.receive()?)?;
        }
        self.answered = Stopwatch::start();
        Ok(())
    }
}
