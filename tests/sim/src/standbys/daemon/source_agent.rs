//! The agent of a standby's source, as in `src/agent/refresh/source_agent.rs`, with `capture: pause`.
//!
//! A look goes on one [`Stage`] at a time, and anything can happen between two of them.

use super::feed::{Feed, Link};
use super::since_boot;
use crate::backups;
use crate::bug::Bug;
use crate::moves::{gone, write_to_copy};
use crate::standbys::{Milestone, Site, count, data, disk_of};
use crate::world::World;
use jaco_kit_core::Mono;
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_refresh::memory::{Disk, Messages};
use jaco_refresh::{Comparison, Effort, Pace, Scope, SourceSide, Timing, rest_after};
use jaco_runtime_core::HoldNotice;
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{Circumstances, Round};
use jaco_wire::agent::{Finding, Looked};
use std::time::Duration;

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
    source: Site,
    copy: Site,
    side: SourceSide,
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
    Fill,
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
        (source, copy): (Site, Site),
        side: SourceSide,
        link: Link,
    ) -> SourceAgent {
        SourceAgent {
            link,
            hold: None,
            group,
            source,
            copy,
            side,
            pipe: Messages::default(),
            answered_at: Mono(0),
            has_filled: false,
            look: None,
        }
    }

    fn compare(&mut self, look: Look, disk: &Disk, now: Mono) -> Result<Stage, Fault> {
        let comparison = self.side.compare(disk, &[])?;
        let is_stuck = comparison == Comparison::Restless && look.round == Round::Look;
        if !self.side.is_whole() && (is_stuck || !self.has_filled) {
            self.side.prepare(look.start.time, &self.pipe)?;
            Ok(Stage::Fill)
        } else if comparison == Comparison::Equal {
            self.confirm(look, now)
        } else if is_stuck {
            Ok(Stage::End(Finding::Busy))
        } else {
            self.side.prepare(look.start.time, &self.pipe)?;
            Ok(Stage::TryQuiet)
        }
    }

    fn try_quiet(&mut self, look: Look, disk: &Disk) -> Result<Stage, Fault> {
        if self.side.send_quiet(disk, &self.pipe)? {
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
    agent.link.to_standby.extend(agent.pipe.take());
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
    let around = Circumstances { every, is_whole, may_capture: true, is_pause: true };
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
    let disk = disk_of(world, &agent.source).ok_or_else(|| gone(&agent.source.volume))?;
    let next = match stage {
        Stage::Compare => agent.compare(look, disk, now)?,
        Stage::Fill => {
            agent.side.fill(disk, &agent.pipe)?;
            agent.has_filled = true;
            Stage::End(Finding::Filled)
        }
        Stage::TryQuiet => agent.try_quiet(look, disk)?,
        Stage::Rehearse => {
            if agent.side.rehearse(disk, false)?.is_equal {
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
            agent.side.read_held(disk, false, &agent.pipe)?;
            agent.side.send_deferred(disk, &agent.pipe)?;
            resume_writers(world, agent);
            feed.cadence.capturing(now.since(look.start.mono), now);
            let held = Millis::from(now.since(paused_at.mono));
            Stage::Seal(paused_at, Finding::Captured { held })
        }
        Stage::Seal(moment, finding) => {
            if world.random.chance(SENDING_RATE) {
                return Ok(Some(Stage::Seal(moment, finding)));
            }
            seal_point(world, agent, moment)?;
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
    if agent.side.is_whole() {
        data::check_pause_is_needed(world, &agent.source, &agent.copy);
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

fn seal_point(world: &mut World, agent: &mut SourceAgent, moment: Moment) -> Result<(), Fault> {
    let now = current_moment(world);
    let moment = if world.plan.bug == Some(Bug::LatePointTime) { now } else { moment };
    let timing = agent.timing(moment, now.mono);
    let SourceAgent { side, pipe, source, .. } = agent;
    let engine = &mut world.host_mut(source.host).engine;
    write_to_copy(engine, &source.volume, |disk| side.seal(timing, None, disk, pipe))
}

fn end_look(world: &mut World, feed: &mut Feed, agent: &SourceAgent, look: Look, finding: Finding) {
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
    }
    let is_current = point.is_some() || finding == Finding::Unchanged;
    if is_current && world.leader().is_none() {
        count(world, Milestone::RefreshWithoutLeader);
    }
    if is_current && look.is_requested {
        feed.is_requested = false;
    }
    let rest = if point.is_some() || finding == Finding::Busy {
        Pace::default().rest_after(Effort::default())
    } else {
        rest_after(&finding, Duration::ZERO)
    };
    let looked = Looked { rest, finding, held_back_by: None };
    feed.cadence.looked(look.round, &looked, look.start.mono, since_boot(world));
}
