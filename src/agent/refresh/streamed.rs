//! The looks at a group with `sync`, whose PostgreSQL is not paused for its own files (ADR 0101).

use super::source_agent::{Moment, Read, RunningLook, SourceAgent};
use crate::daemon::Daemon;
use crate::entry::defect;
use jaco_kit::Stopwatch;
use jaco_model::Fault;
use jaco_postgres::files::{PID, VERSION};
use jaco_refresh::{Database, DatabaseStamps, Files, Listing, Need, Scope, Selection};
use jaco_wal::{Layout, Obstacle, StreamedPoint};
use jaco_wire::agent::{Answer, Finding, LivePointLog, LogState, LogStream, Request};

/// The memory of an agent about a streamed server.
#[derive(Default)]
pub(super) struct Streamed {
    /// The id of a run, and its directories. A change in `pg_tblspc` begins another run.
    layout: Option<(u64, Layout)>,
    /// The database that is left out while the other files are read.
    pub(super) aside: Option<Database>,
    /// It is `None` after a plain look, whose log is followed by its files.
    pub(super) state: Option<LogState>,
}

/// Performs a look. Returns `None` if it must be a plain one, as without `sync`.
pub(super) fn look(
    agent: &mut SourceAgent<'_>,
    look: &mut RunningLook<'_>,
) -> Result<Option<Finding>, Fault> {
    agent.streamed.state = None;
    let Some(stream) = look.order.stream else { return Ok(None) };
    if let LogStream::Flowing { run, has_point, is_live_point_due } = stream
        && let Some(layout) = running_layout(agent, run)?
    {
        agent.log.suspend()?;
        let mut flowing = FlowingLook { agent, look, run, database: layout.database(), layout };
        return flowing.perform(has_point, is_live_point_due).map(Some);
    }
    // `initdb` writes this file first.
    let parts = agent.parts_at(Listing::of(&agent.source)?.parts_with_name(VERSION));
    if matches!(agent.daemon.call(&Request::PlainPoint(parts), &[])?, (Answer::Done, _)) {
        return Ok(None);
    }
    agent.log.suspend()?;
    let obstacle = Some("its stream has not begun".to_owned());
    agent.streamed.state = Some(LogState { is_point_due: false, obstacle });
    Ok(Some(Finding::Busy))
}

/// Returns `None` for a server that has stopped, or has files outside the group.
fn running_layout(agent: &mut SourceAgent<'_>, run: u64) -> Result<Option<Layout>, Fault> {
    let known = &mut agent.streamed.layout;
    if known.as_ref().is_none_or(|(of_run, _)| *of_run != run) {
        *known = agent.log.find_layout().ok().map(|layout| (run, layout));
    }
    let Some((_, layout)) = known else { return Ok(None) };
    let is_running = agent.source.open(&layout.database().entry(PID))?.is_some();
    Ok(is_running.then(|| layout.clone()))
}

/// One look while the log is streamed.
struct FlowingLook<'a, 'agent, 'order> {
    agent: &'a mut SourceAgent<'agent>,
    look: &'a mut RunningLook<'order>,
    run: u64,
    layout: Layout,
    database: Database,
}

impl FlowingLook<'_, '_, '_> {
    fn perform(&mut self, has_point: bool, is_live_point_due: bool) -> Result<Finding, Fault> {
        self.set_log_state(has_point, false);
        self.agent.source.reset_flush_counts();
        if !self.agent.side.is_whole() && !self.agent.has_filled {
            return self.agent.fill(self.look.order.now, Some(&self.database));
        }
        if has_point {
            let SourceAgent { side, histories, peer, .. } = &mut *self.agent;
            side.greet_again(histories, *peer)?;
            self.agent.await_answer()?;
        }
        let since = Stopwatch::start();
        let listing = Listing::of(&Selection::lasting(&self.agent.source, &self.database))?;
        let need = self.agent.side.need(&listing, &self.database)?;
        self.agent.note_listing(since.elapsed());
        self.set_log_state(has_point, need >= Need::Database);
        if !is_live_point_due && (!has_point || need >= Need::Database) {
            return Ok(Finding::Busy);
        }
        if !is_live_point_due && need == Need::Nothing {
            return self.agent.confirm(Scope::Unlogged, self.look.start);
        }
        if !self.look.is_prepared {
            self.agent.prepare(self.look.order.now)?;
        }
        let sent = if is_live_point_due {
            self.live_point(&listing, need)
        } else {
            self.files_point(&listing)
        };
        match sent {
            Ok(finding) => self.agent.await_answer().map(|()| finding),
            Err(fault) => self.agent.side.abort(self.agent.peer).map(|()| Finding::Failed(fault)),
        }
    }

    fn set_log_state(&mut self, has_point: bool, is_point_due: bool) {
        let obstacle = if has_point { None } else { Some(Obstacle::AwaitsPoint.to_string()) };
        self.agent.streamed.state = Some(LogState { is_point_due, obstacle });
    }

    fn files_point(&mut self, listing: &Listing) -> Result<Finding, Fault> {
        let Some((moment, finding)) = self.send_other_files(listing)? else {
            return Ok(Finding::Busy);
        };
        let SourceAgent { side, source, peer, .. } = &mut *self.agent;
        side.send_configuration(listing, &self.database, source, *peer)?;
        self.seal(moment, None).map(|()| finding)
    }

    /// Returns the finding about the other files, which only some live points need.
    fn live_point(&mut self, listing: &Listing, need: Need) -> Result<Finding, Fault> {
        let (moment, finding) = match self.send_other_files(listing) {
            Ok(Some(sent)) => sent,
            unsent if need == Need::All => return unsent.map(|_| Finding::Busy),
            Ok(None) => (self.look.start, Finding::Busy),
            Err(fault) => {
                self.agent.side.abort(self.agent.peer)?;
                (self.look.start, Finding::Failed(fault))
            }
        };
        if self.agent.side.has_aborted() {
            self.agent.prepare(self.look.order.now)?;
        }
        self.look.end_effort();
        let SourceAgent { side, source, peer, daemon, .. } = &mut *self.agent;
        let stamps = DatabaseStamps::of(source, &self.database)?;
        daemon.call(&Request::BeginLivePoint, &[])?;
        let mut name = None;
        let mut stop = || {
            stamps.check_unmoved(source, &self.database)?;
            let LivePointLog { start, end, label, .. } = end_live_point(daemon)?;
            name = Some(StreamedPoint::new(self.run, start, end, &self.layout).name());
            Ok(label.into_bytes())
        };
        side.send_database(&self.database, source, &mut stop, *peer)?;
        self.seal(moment, name)?;
        self.set_log_state(true, false);
        Ok(finding)
    }

    /// Returns `None` if they do not rest, and no capture is due.
    fn send_other_files(&mut self, listing: &Listing) -> Result<Option<(Moment, Finding)>, Fault> {
        let others = listing.only(|path| !self.database.contains(path));
        self.agent.side.set_aside(&self.database)?;
        let quiet = self.agent.side.begin_quiet(others, &[])?;
        self.agent.streamed.aside = Some(self.database.clone());
        let read = self.agent.read(Some(quiet), self.look);
        self.agent.streamed.aside = None;
        self.agent.side.take_back();
        Ok(match read? {
            // The standby lacks some files of the server, so this is no last point.
            Read::Point(moment, Finding::Quiet) => Some((moment, Finding::Logged)),
            Read::Point(moment, finding) => Some((moment, finding)),
            Read::Equal | Read::Restless => None,
        })
    }

    fn seal(&mut self, moment: Moment, log: Option<String>) -> Result<(), Fault> {
        let timing = self.agent.timing(moment);
        let SourceAgent { side, histories, peer, .. } = &mut *self.agent;
        side.seal(timing, log, histories, *peer)
    }
}

pub(crate) fn end_live_point(daemon: &Daemon) -> Result<LivePointLog, Fault> {
    match daemon.call(&Request::EndLivePoint, &[])? {
        (Answer::LivePoint(log), _) => Ok(log),
        _ => Err(defect("its daemon has sent no label")),
    }
}
