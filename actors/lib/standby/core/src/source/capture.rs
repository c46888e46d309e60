//! Reads a recovery point of files that keep changing, in the way that the group's `capture` names.
//!
//! By default the daemon pauses the containers that write, which makes the files crash-consistent.
//! Users feel that pause, so it is kept short:
//!
//! 1. A **rehearsal** does the same reading without a pause. It fills the page cache, and shows
//!    whether the pause would exceed `max_pause`.
//! 2. In the pause, the changed blocks go to a local **spool**. Nothing waits for the standby.
//! 3. If time is short, files that have stopped changing are **deferred** until after the pause. One
//!    that has changed by then fails the point.

use super::connection::Moment;
use super::host::{missing_answer, parts_at};
use super::quiescent::{self, Attempted, Omitted};
use super::{Scan, SourceAgent, SourceHost, Spool};
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_refresh::{
    Database, Files, Listing, QuiescentPoint, Rehearsal, Selection, data_directory_of,
};
use jaco_wire::agent::{Answer, Finding, Request};
use std::time::Duration;

/// The advice for a pause that is too long.
pub const SHORTEN_PAUSE: &str =
    "raise `max_pause`, use `capture: {tar: …}`, or lower the load on the service's node";

/// The advice for a disk that is too full for a spool.
pub const MAKE_ROOM_ON_SOURCE: &str = "make room on the service's node";

/// The result of reading a recovery point.
pub(super) enum Reading {
    /// The standby has all but the seal. The finding holds once it has applied the point.
    Sent { instant: Moment, finding: Finding },
    /// The standby already has all files.
    Equal,
    /// The files keep changing, and no capture is allowed.
    Changing,
}

/// Sends the quiescent candidate, or else captures the files. Both omit a `streamed` database.
pub(super) async fn read_point(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    scan: &mut Scan<'_>,
    candidate: Option<QuiescentPoint>,
    streamed: Option<&Database>,
) -> Result<Reading, Fault> {
    let omitted = streamed.map_or(Omitted::Nothing, Omitted::Streamed);
    if let Some(point) = candidate
        && let Attempted::Sent { .. } = quiescent::attempt(agent, scan, point, omitted).await?
    {
        return Ok(Reading::Sent { instant: scan.start, finding: Finding::Quiescent });
    }
    let Some(capture) = &scan.order.capture else { return Ok(Reading::Changing) };
    scan.stop_meter(agent.host);
    // An attempt that had sent much was aborted, and the index with it.
    if agent.standby.side.is_unprepared(scan.order.now) {
        agent.standby.prepare(scan.order.now).await?;
        if let Some(database) = streamed {
            agent.standby.side.set_aside(database)?;
        }
    }
    let reading = match capture {
        Capture::Pause { max_pause } | Capture::Stop { max_pause } => {
            read_paused(agent, scan, *max_pause, streamed).await
        }
        Capture::Postgres => read_paused(agent, scan, Capture::MAX_PAUSE, streamed).await,
        Capture::Live => read_live(agent, scan.start),
        Capture::Tar { into, .. } => read_tar(agent, scan.start, into),
    };
    agent.host.yield_now().await;
    reading.map_err(for_standby)
}

fn read_live(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    start: Moment,
) -> Result<Reading, Fault> {
    let files = agent.host.files();
    files.list(&mut |listed| match data_directory_of(&listed.path) {
        Some(_) => Err(postgres_read_live()),
        None => Ok(()),
    })?;
    agent.standby.side.send_live(files, agent.host.pipe())?;
    Ok(Reading::Sent { instant: start, finding: Finding::Captured { held: Millis(0) } })
}

fn read_tar(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    start: Moment,
    into: &str,
) -> Result<Reading, Fault> {
    let began = agent.host.uptime();
    let files = agent.host.read_tar(into)?;
    let held = Millis::from(agent.host.uptime() - began);
    agent.standby.side.send_live(&*files, agent.host.pipe())?;
    Ok(Reading::Sent { instant: start, finding: Finding::Captured { held } })
}

async fn read_paused(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    scan: &Scan<'_>,
    limit: Millis,
    streamed: Option<&Database>,
) -> Result<Reading, Fault> {
    let host = agent.host;
    let files = Selection::outside(host.files(), streamed);
    let mut spool = host.create_spool()?;
    let first = rehearse(agent, &files, false)?;
    // Where no timestamp is trusted, only this reading shows that a group is unchanged.
    let may_confirm =
        streamed.is_none() && scan.order.is_quiescent_allowed && !scan.order.is_forced;
    if first.work.is_equal && may_confirm {
        return Ok(Reading::Equal);
    }
    let defers = must_defer(agent, &files, &first, limit, &*spool)?;
    let side = &mut agent.standby.side;
    let pause = match streamed {
        Some(_) => {
            Request::PauseForFiles(parts_at(host, side.changed_parts(&Listing::of(&files)?)?))
        }
        None => Request::Pause,
    };

    let uptime = host.uptime();
    let paused = host.call(pause).await?;
    spool.limit_to(limit);
    let spooled = side.read_paused(&files, defers, &*spool);
    // This fails if a writer has run meanwhile, which voids the point.
    let resumed = host.call(Request::Resume).await;

    // This fault has the remedies. Any other may only follow from a broken pause.
    if let Err(fault) = &spooled
        && fault.code == ErrorCode::PauseTooLong
    {
        return Err(fault.clone());
    }
    let held = if let Answer::Held(length) = resumed? { length } else { Millis(0) };
    spooled?;
    let Answer::Time(time) = paused else { return Err(missing_answer("time")) };
    agent.shipper.after_point();
    spool.drain(host.pipe())?;
    side.send_deferred(&files, host.pipe()).map_err(changed_after_pause)?;
    Ok(Reading::Sent { instant: Moment { time, uptime }, finding: Finding::Captured { held } })
}

/// The work that a pause would have, and the time that it took without one.
struct Prediction {
    work: Rehearsal,
    time: Duration,
}

fn rehearse(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    files: &dyn Files,
    defers: bool,
) -> Result<Prediction, Fault> {
    let began = agent.host.uptime();
    let work = agent.standby.side.rehearse(files, defers)?;
    Ok(Prediction { work, time: agent.host.uptime() - began })
}

/// Returns true if the pause is short enough only with deferred files. Fails if it is too long even
/// then.
fn must_defer(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    files: &dyn Files,
    first: &Prediction,
    limit: Millis,
    spool: &dyn Spool,
) -> Result<bool, Fault> {
    // The first rehearsal has filled the cache, at a low priority. Only a second is like the pause.
    let host = agent.host;
    let mut rehearse_again =
        |defers| host.with_priority(limit, || rehearse(agent, files, defers))?;
    if spool.check_room(first.work.bytes).is_ok() {
        let is_short = first.time <= limit.std() / 20
            || rehearse_again(false)?.time <= limit.std().mul_f64(0.75);
        if is_short {
            return Ok(false);
        }
    }
    let Prediction { work, time } = rehearse_again(true)?;
    if time > limit.std() {
        return Err(would_be_too_long(Millis::from(time), limit).with("bytes", work.bytes));
    }
    spool.check_room(work.bytes).map(|()| true)
}

/// Replaces the code and the advice of a fault that a capture shares with a backup.
fn for_standby(fault: Fault) -> Fault {
    match fault.code {
        ErrorCode::NoSpace => fault.with("hint", MAKE_ROOM_ON_SOURCE),
        ErrorCode::BackupFailed => Fault { code: ErrorCode::StorageFailed, ..fault },
        _ => fault,
    }
}

fn would_be_too_long(predicted: Millis, limit: Millis) -> Fault {
    let message = format!(
        "the pause would take longer than `max_pause`, {limit}: a trial without a pause took \
         {predicted} to list all files and read those that change"
    );
    Fault::new(ErrorCode::PauseTooLong, message)
        .with("predicted", predicted)
        .with("hint", SHORTEN_PAUSE)
}

/// The services run again, so the writer is not foreign.
fn changed_after_pause(fault: Fault) -> Fault {
    if fault.code != ErrorCode::ForeignWriter {
        return fault;
    }
    let message = "a file that there was no time to read in the pause has changed right after it";
    Fault::new(ErrorCode::PauseTooLong, message).with("hint", SHORTEN_PAUSE)
}

fn postgres_read_live() -> Fault {
    let message = "the volume has the files of PostgreSQL, which `capture: live` would copy in a \
                   state that is corrupt";
    Fault::new(ErrorCode::ValidationFailed, message).with("hint", "use `capture: pause`")
}
