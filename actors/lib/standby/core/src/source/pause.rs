//! Reads a recovery point while the daemon pauses or stops the containers that write.
//!
//! [`jaco_refresh::ShortPause`] and [`PausedPoint`] have the steps and their proof. This module decides how much of the work the pause
//! itself does:
//!
//! - A rehearsal shows whether the pause would exceed `max_pause`. If time is short, files that have
//!   stopped changing are deferred until after the pause. One that has changed by then fails the point.
//! - A pause watches only the files that were written last. If another file has changed around it, the
//!   point is void, and a second pause follows at once, which watches all files.

use super::capture::Reading;
use super::connection::Moment;
use super::host::{missing_answer, parts_at};
use super::{Scan, SourceAgent, SourceHost, Spool};
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_refresh::{
    ALL_FILES, Database, Files, Listing, PausedPoint, Rehearsal, Selection, files_to_watch,
};
use jaco_wire::agent::{Answer, Finding, Request};
use std::time::Duration;

/// The advice for a pause that is too long.
pub const SHORTEN_PAUSE: &str =
    "raise `max_pause`, use `capture: {tar: …}`, or lower the load on the service's node";

/// The advice for a disk that is too full for a spool.
pub const MAKE_ROOM_ON_SOURCE: &str = "make room on the service's node";

/// A service that has changed an old file is likely to do so again. So this many pauses watch all
/// files, and void pauses stay rare.
const PAUSES_AFTER_VOID: u32 = 20;

pub(super) async fn read(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    scan: &Scan<'_>,
    limit: Millis,
    streamed: Option<&Database>,
) -> Result<Reading, Fault> {
    if agent.earlier.n_full_pauses_due == 0 {
        let n_watched_files = scan.order.capture.as_ref().map_or(ALL_FILES, files_to_watch);
        if let Some(reading) = attempt(agent, scan, limit, streamed, n_watched_files).await? {
            return Ok(reading);
        }
        agent.earlier.n_full_pauses_due = PAUSES_AFTER_VOID;
    }
    agent.earlier.n_full_pauses_due = agent.earlier.n_full_pauses_due.saturating_sub(1);
    let reading = attempt(agent, scan, limit, streamed, ALL_FILES).await?;
    Ok(reading.expect("no pause that watches all files is void"))
}

/// Returns `None` if the pause was void.
async fn attempt(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    scan: &Scan<'_>,
    limit: Millis,
    streamed: Option<&Database>,
    n_watched_files: usize,
) -> Result<Option<Reading>, Fault> {
    let host = agent.host;
    let files = Selection::outside(host.files(), streamed);
    let mut spool = host.create_spool()?;
    let mut point = agent.standby.side.begin_paused(Listing::of(&files)?, n_watched_files)?;
    let first = rehearse(agent, &mut point, &files, false)?;
    // Where no timestamp is trusted, only this reading shows that a group is unchanged.
    let may_confirm =
        streamed.is_none() && scan.order.is_quiescent_allowed && !scan.order.is_forced;
    if first.work.is_equal && may_confirm {
        return Ok(Some(Reading::Equal));
    }
    let defers = must_defer(agent, &mut point, &files, &first, limit, &*spool)?;
    let side = &mut agent.standby.side;
    let pause = match streamed {
        Some(_) => Request::PauseForFiles(parts_at(host, side.changed_parts(&point)?)),
        None => Request::Pause,
    };

    let uptime = host.uptime();
    let paused = host.call(pause).await?;
    spool.limit_to(limit);
    let spooled = side.read_paused(point, &files, defers, &*spool);
    // This fails if a writer has run meanwhile, which voids the point.
    let resumed = host.call(Request::Resume).await;

    // This fault has the remedies. Any other may only follow from a broken pause.
    if let Err(fault) = &spooled
        && fault.code == ErrorCode::PauseTooLong
    {
        return Err(fault.clone());
    }
    let held = if let Answer::Held(length) = resumed? { length } else { Millis(0) };
    let Some(verified) = spooled?.verify(&files)? else { return Ok(None) };
    let Answer::Time(time) = paused else { return Err(missing_answer("time")) };
    agent.shipper.after_point();
    spool.drain(host.pipe())?;
    side.send_deferred(verified, &files, host.pipe()).map_err(changed_after_pause)?;
    let finding = Finding::Captured { held };
    Ok(Some(Reading::Sent { instant: Moment { time, uptime }, finding }))
}

/// The work that a pause would have, and the time that it took without one.
struct Prediction {
    work: Rehearsal,
    time: Duration,
}

fn rehearse(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    point: &mut PausedPoint,
    files: &dyn Files,
    defers: bool,
) -> Result<Prediction, Fault> {
    agent.host.reset_flush_counts();
    let began = agent.host.uptime();
    let work = agent.standby.side.rehearse(point, files, defers)?;
    Ok(Prediction { work, time: agent.host.uptime() - began })
}

/// Returns true if the pause is short enough only with deferred files. Fails if it is too long even
/// then.
fn must_defer(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    point: &mut PausedPoint,
    files: &dyn Files,
    first: &Prediction,
    limit: Millis,
    spool: &dyn Spool,
) -> Result<bool, Fault> {
    // The first rehearsal has filled the cache, at a low priority. Only a second is like the pause.
    let host = agent.host;
    let mut rehearse_again =
        |defers| host.with_priority(limit, || rehearse(agent, point, files, defers))?;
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

fn would_be_too_long(predicted: Millis, limit: Millis) -> Fault {
    let message = format!(
        "the pause would take longer than `max_pause`, {limit}: a trial without a pause took \
         {predicted} to find and read the files that change"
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
