//! The agent of a standby's source, as in `src/agent/refresh/source_agent.rs`, with `capture: pause`.
//!
//! A look goes on one [`Stage`] at a time, and anything can happen between two of them.

mod streamed;

use super::feed::{Feed, Frame, Link};
use super::sent_log::SentLog;
use super::since_boot;
use crate::backups;
use crate::bug::Bug;
use crate::parts::PartSet;
use crate::standbys::{Milestone, Site, count, data};
use crate::sync::server_on;
use crate::world::World;
use jaco_kit_core::Mono;
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_refresh::memory::Messages;
use jaco_refresh::{
    Attempt, Comparison, Effort, Files, Listing, Pace, QuietPoint, Scope, SourceSide, Timing,
    rest_after,
};
use jaco_runtime_core::HoldNotice;
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{Circumstances, Round};
use jaco_wire::agent::{Finding, LogMark, Looked};
use std::time::Duration;
use streamed::StreamedLook;

/// The longest wait for the runtime's core to reserve a hold.
const RESERVE_MAX: Duration = Duration::from_secs(10);

/// Per mille of the steps at which a point that has been read is still being sent.
const SENDING_RATE: u64 = 600;

/// Keeps the ids of these holds apart from those of backups.
const HOLD_FLAG: u64 = 1 << 63;

/// The agent of one stream.
#[derive(Debug)]
pub(super) struct SourceAgent {
    pub(super) link: Link,
    /// The id of the hold of a capture.
    pub(super) hold: Option<u64>,
    group: DataGroup,
    source: PartSet,
    copy: Site,
    side: SourceSide,
    log: SentLog,
    /// The messages of the present step.
    pipe: Messages,
    answered_at: Mono,
    has_filled: bool,
    look: Option<(Look, Stage)>,
}

/// A look between its order and its result.
#[derive(Clone, Copy, Debug)]
struct Look {
    round: Round,
    start: Moment,
    is_requested: bool,
}

impl Look {
    fn is_forced(self) -> bool {
        self.round == Round::Capture { is_forced: true }
    }
}

/// One instant by both clocks.
#[derive(Clone, Copy, Debug)]
struct Moment {
    time: WallMs,
    mono: Mono,
}

/// The next step of a look. Each waits until the standby has answered the one before.
#[derive(Debug)]
enum Stage {
    Compare,
    Streamed(StreamedLook),
    Fill,
    /// Sends the log up to the mark of files that have not changed.
    ConfirmFiles(LogMark),
    /// Begins a point of the files outside the data directory.
    ListFiles,
    TryFiles(QuietPoint),
    SealFiles(Option<LogMark>),
    TryQuiet,
    Rehearse,
    /// Waits for the hold that was asked for at this time.
    Pause(Mono),
    /// Reads the files of writers that were paused at this instant.
    Read(Moment),
    Seal(Moment, Finding),
    End(Finding),
}

impl SourceAgent {
    pub(super) fn new(
        group: DataGroup,
        (source, copy): (PartSet, Site),
        side: SourceSide,
        link: Link,
        log: SentLog,
    ) -> SourceAgent {
        SourceAgent {
            link,
            hold: None,
            group,
            source,
            copy,
            side,
            log,
            pipe: Messages::default(),
            answered_at: Mono(0),
            has_filled: false,
            look: None,
        }
    }

    /// Sends the new log, whatever the look is doing.
    pub(super) fn send_round(&mut self, world: &mut World, feed: &mut Feed) -> Result<(), Fault> {
        self.log.send_up_to(world, u64::MAX, &mut self.link)?;
        if self.log.reopen(world) {
            feed.cadence.force_point(since_boot(world));
        }
        Ok(())
    }

    fn compare(&mut self, world: &World, look: Look, parts: &dyn Files) -> Result<Stage, Fault> {
        self.log.look(world);
        let mark = if look.is_forced() { None } else { self.log.mark(world) };
        let comparison = self.side.compare(parts, &self.log.logged())?;
        let is_stuck = comparison == Comparison::Restless && look.round == Round::Look;
        if !self.side.is_whole() && (is_stuck || !self.has_filled) {
            self.side.prepare(look.start.time, &self.pipe)?;
            Ok(Stage::Fill)
        } else if comparison == Comparison::Equal && !look.is_forced() {
            self.confirm(look, since_boot(world))
        } else if let Some(mark) = mark {
            if comparison == Comparison::Logged {
                return Ok(Stage::ConfirmFiles(mark));
            }
            self.side.prepare(look.start.time, &self.pipe)?;
            Ok(Stage::ListFiles)
        } else if is_stuck {
            Ok(Stage::End(Finding::Busy))
        } else {
            self.side.prepare(look.start.time, &self.pipe)?;
            Ok(Stage::TryQuiet)
        }
    }

    fn confirm_files(
        &mut self,
        world: &mut World,
        look: Look,
        mark: LogMark,
    ) -> Result<Stage, Fault> {
        if !self.log.send_up_to(world, mark.address, &mut self.link)? {
            return Ok(Stage::End(Finding::Busy));
        }
        let timing = self.timing(look.start, since_boot(world));
        self.side.confirm_marked(mark, timing, &self.pipe)?;
        Ok(Stage::End(Finding::Logged))
    }

    fn begin_files(&self, listing: Listing) -> Result<Stage, Fault> {
        let point = self.side.begin_quiet(listing, &self.log.logged())?;
        Ok(if point.is_files_only() { Stage::TryFiles(point) } else { Stage::TryQuiet })
    }

    fn try_files(
        &mut self,
        world: &World,
        look: Look,
        point: QuietPoint,
        parts: &dyn Files,
    ) -> Result<Stage, Fault> {
        let mut mark = None;
        let mut take_mark = || mark = self.log.mark(world);
        let attempt = self.side.attempt(&point, parts, &mut take_mark, &self.pipe)?;
        let elapsed = since_boot(world).since(look.start.mono);
        let may_go_on = Effort { elapsed, ..Effort::default() }.allows_attempt(Duration::ZERO);
        Ok(match attempt {
            Attempt::Sent => Stage::SealFiles(mark),
            Attempt::Disturbed(_) if may_go_on => Stage::TryFiles(point),
            Attempt::Outdated(_, listing) if may_go_on => self.begin_files(listing)?,
            _ if look.round == Round::Look => Stage::End(Finding::Busy),
            _ => Stage::TryQuiet,
        })
    }

    fn seal_files(
        &mut self,
        world: &mut World,
        look: Look,
        mark: Option<LogMark>,
    ) -> Result<Stage, Fault> {
        let has_log = match mark {
            Some(mark) => self.log.send_up_to(world, mark.address, &mut self.link)?,
            None => false,
        };
        if !has_log {
            self.side.abort(&self.pipe)?;
            return Ok(Stage::End(Finding::Busy));
        }
        self.seal(world, look.start, None, mark)?;
        count(world, Milestone::MarkedPoint);
        Ok(Stage::End(Finding::Logged))
    }

    fn seal(
        &mut self,
        world: &mut World,
        moment: Moment,
        log_name: Option<String>,
        mark: Option<LogMark>,
    ) -> Result<(), Fault> {
        let now = current_moment(world);
        let moment = if world.plan.bug == Some(Bug::LatePointTime) { now } else { moment };
        let timing = self.timing(moment, now.mono);
        let SourceAgent { side, pipe, source, .. } = self;
        let engine = &mut world.host_mut(source.host).engine;
        engine.write_parts(&source.volumes, |parts| {
            side.seal_marked(timing, log_name, mark, parts, pipe)
        })
    }

    fn try_quiet(&mut self, world: &World, look: Look, parts: &dyn Files) -> Result<Stage, Fault> {
        self.log.before_point(world, &mut self.link);
        if self.side.send_quiet(parts, &self.pipe)? {
            return Ok(Stage::Seal(look.start, Finding::Quiet));
        }
        if look.round == Round::Look {
            return Ok(Stage::End(Finding::Busy));
        }
        self.prepare_if_needed(look)?;
        Ok(Stage::Rehearse)
    }

    fn prepare_if_needed(&mut self, look: Look) -> Result<(), Fault> {
        if self.side.is_unprepared(look.start.time) {
            self.side.prepare(look.start.time, &self.pipe)?;
        }
        Ok(())
    }

    fn confirm(&mut self, look: Look, now: Mono) -> Result<Stage, Fault> {
        let timing = self.timing(look.start, now);
        self.side.confirm(Scope::All, timing, &self.pipe)?;
        Ok(Stage::End(Finding::Unchanged))
    }

    fn timing(&self, moment: Moment, now: Mono) -> Timing {
        Timing {
            time: moment.time,
            age: Millis::from(now.since(moment.mono)),
            since_answer: Millis::from(now.since(self.answered_at)),
        }
    }
}

pub(super) fn step_source_agent(
    world: &mut World,
    state: &State,
    feed: &mut Feed,
    agent: &mut SourceAgent,
) -> Result<(), Fault> {
    while let Some(answer) = agent.link.to_source.pop_front() {
        agent.side.receive(&answer)?;
        agent.answered_at = since_boot(world);
    }
    if agent.side.is_waiting() {
        return Ok(());
    }
    agent.look = match agent.look.take() {
        None => begin_look(world, state, feed, agent)?.map(|look| (look, Stage::Compare)),
        Some((look, stage)) => {
            take_stage(world, state, feed, agent, (look, stage))?.map(|next| (look, next))
        }
    };
    agent.link.to_standby.extend(agent.pipe.take().into_iter().map(Frame::Refresh));
    Ok(())
}

fn current_moment(world: &World) -> Moment {
    Moment { time: WallMs(world.true_time()), mono: since_boot(world) }
}

fn begin_look(
    world: &World,
    state: &State,
    feed: &Feed,
    agent: &mut SourceAgent,
) -> Result<Option<Look>, Fault> {
    let every = agent.group.standby.as_ref().and_then(|spec| spec.every).map(Millis::std);
    let is_whole = state.whole_standby(&agent.group.key).is_some();
    let is_streamed = agent.group.wants_sync();
    let may_capture = !is_streamed || server_on(world, agent.source.host).is_none();
    let around = Circumstances { every, is_whole, may_capture, is_pause: true };
    let round = match feed.cadence.next(around, since_boot(world)) {
        _ if feed.is_requested => Round::Capture { is_forced: false },
        Round::Wait(_) => return Ok(None),
        round => round,
    };
    let look = Look { round, start: current_moment(world), is_requested: feed.is_requested };
    agent.prepare_if_needed(look)?;
    Ok(Some(look))
}

/// Returns the next stage, or `None` at the end of the look.
fn take_stage(
    world: &mut World,
    state: &State,
    feed: &mut Feed,
    agent: &mut SourceAgent,
    (look, stage): (Look, Stage),
) -> Result<Option<Stage>, Fault> {
    let now = since_boot(world);
    if matches!(stage, Stage::Compare)
        && let Some(next) = streamed::begin(world, feed, agent, look)?
    {
        return Ok(Some(next));
    }
    let parts = &world.host(agent.source.host).engine.parts(&agent.source.volumes)?;
    let next = match stage {
        Stage::Compare => agent.compare(world, look, parts)?,
        Stage::Streamed(streamed) => streamed.advance(world, feed, agent, look)?,
        Stage::Fill => {
            agent.side.fill(parts, &agent.pipe)?;
            agent.has_filled = true;
            Stage::End(Finding::Filled)
        }
        Stage::ConfirmFiles(mark) => agent.confirm_files(world, look, mark)?,
        Stage::ListFiles => agent.begin_files(Listing::of(parts)?)?,
        Stage::TryFiles(point) => agent.try_files(world, look, point, parts)?,
        Stage::SealFiles(mark) => agent.seal_files(world, look, mark)?,
        Stage::TryQuiet => agent.try_quiet(world, look, parts)?,
        Stage::Rehearse => {
            if agent.side.rehearse(parts, false)?.is_equal && !look.is_forced() {
                return agent.confirm(look, now).map(Some);
            }
            feed.cadence.capturing(now.since(look.start.mono), now);
            ask_for_pause(world, state, agent);
            Stage::Pause(now)
        }
        Stage::Pause(asked_at) => pause_writers(world, agent, asked_at)?,
        // The simulated engine keeps the order of two events only if they are apart.
        Stage::Read(paused_at) if paused_at.mono == now => Stage::Read(paused_at),
        Stage::Read(paused_at) => {
            agent.side.read_held(parts, false, &agent.pipe)?;
            agent.side.send_deferred(parts, &agent.pipe)?;
            resume_writers(world, agent);
            feed.cadence.capturing(now.since(look.start.mono), now);
            let held = Millis::from(now.since(paused_at.mono));
            Stage::Seal(paused_at, Finding::Captured { held })
        }
        Stage::Seal(moment, finding) => {
            if world.random.chance(SENDING_RATE) {
                return Ok(Some(Stage::Seal(moment, finding)));
            }
            let log_name = agent.log.after_point(world);
            agent.seal(world, moment, log_name, agent.log.whole_mark())?;
            Stage::End(finding)
        }
        Stage::End(finding) => {
            end_look(world, feed, agent, look, finding);
            return Ok(None);
        }
    };
    Ok(Some(next))
}

fn ask_for_pause(world: &mut World, state: &State, agent: &mut SourceAgent) {
    // A new log needs its point even of files that have not changed.
    if agent.side.is_whole() && world.sites.is_none() && world.sync.is_none() {
        data::check_pause_is_needed(world, &agent.source.first(), &agent.copy);
    }
    let hold = world.random.next() | HOLD_FLAG;
    agent.hold = Some(hold);
    backups::reserve_hold(world, agent.source.host, state, hold, &agent.group);
}

fn pause_writers(
    world: &mut World,
    agent: &mut SourceAgent,
    asked_at: Mono,
) -> Result<Stage, Fault> {
    let host = agent.source.host;
    let hold = agent.hold.unwrap_or_default();
    match backups::take_hold_notice(world, host, hold) {
        Some(HoldNotice::Reserved(members)) => {
            backups::begin_hold(world, host, hold, &agent.group, &members);
            Ok(Stage::Read(current_moment(world)))
        }
        None if since_boot(world).since(asked_at) < RESERVE_MAX => Ok(Stage::Pause(asked_at)),
        _ => {
            resume_writers(world, agent);
            agent.side.abort(&agent.pipe)?;
            let fault = Fault::new(ErrorCode::PauseTooLong, "the hold was broken");
            Ok(Stage::End(Finding::Failed(fault)))
        }
    }
}

fn resume_writers(world: &mut World, agent: &mut SourceAgent) {
    if let Some(hold) = agent.hold.take() {
        backups::release_hold(world, agent.source.host, hold);
    }
}

fn end_look(
    world: &mut World,
    feed: &mut Feed,
    agent: &mut SourceAgent,
    look: Look,
    finding: Finding,
) {
    let host = agent.source.host;
    world.trace.note(world.now, &[25, host.number()], || {
        format!("{host}   standbys: {:?} at {} ends as {finding:?}", look.round, agent.group.key)
    });
    let point = match finding {
        Finding::Quiet => Some(Milestone::QuietPoint),
        Finding::Captured { .. } => Some(Milestone::PausedPoint),
        _ => None,
    };
    if let Some(point) = point {
        count(world, point);
        agent.log.sender.point_arrived();
    } else {
        agent.log.sender.point_failed(since_boot(world));
    }
    if agent.log.sender.is_point_due(since_boot(world)) {
        feed.cadence.force_point(since_boot(world));
    }
    let is_current = point.is_some() || matches!(finding, Finding::Unchanged | Finding::Logged);
    if is_current && world.leader().is_none() {
        count(world, Milestone::RefreshWithoutLeader);
    }
    if is_current && look.is_requested {
        feed.is_requested = false;
    }
    let rest = if point.is_some() || matches!(finding, Finding::Busy | Finding::Logged) {
        Pace::default().rest_after(Effort::default())
    } else {
        rest_after(&finding, Duration::ZERO)
    };
    let looked = Looked { rest, finding, held_back_by: None };
    feed.cadence.looked(look.round, &looked, look.start.mono, since_boot(world));
}
