//! Reads a point of a standby's source whose files do not rest, as its `capture` says.

use super::source_agent::{Moment, Read, SourceAgent};
use super::spool::Spool;
use super::tar::WithTar;
use crate::entry::defect;
use crate::point::ScratchDirectory;
use jaco_kit::Stopwatch;
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_refresh::{Files, History, Listing, Rehearsal, Selection, data_directory_of};
use jaco_wire::agent::{Answer, Finding, Look, Request};
use std::sync::mpsc;
use std::time::Duration;

pub(super) fn read(
    agent: &mut SourceAgent<'_>,
    capture: &Capture,
    look: &Look,
    start: Moment,
) -> Result<Read, Fault> {
    match capture {
        Capture::Pause { max_pause } | Capture::Stop { max_pause } => held(agent, *max_pause, look),
        Capture::Postgres => held(agent, Capture::MAX_PAUSE, look),
        Capture::Live => {
            check_no_postgres(&agent.source)?;
            agent.side.send_live(&agent.source, agent.peer)?;
            Ok(Read::Point(start, Finding::Captured { held: Millis(0) }))
        }
        Capture::Tar { into, .. } => {
            let since = Stopwatch::start();
            let directory = scratch_directory(agent)?;
            let source =
                WithTar::read(agent.daemon, &agent.source, &agent.task.places, into, directory)?;
            let held = Millis::from(since.elapsed());
            agent.side.send_live(&source, agent.peer)?;
            Ok(Read::Point(start, Finding::Captured { held }))
        }
    }
}

/// Replaces the code and the advice of a fault that a capture shares with a backup.
pub(super) fn for_standby(fault: Fault) -> Fault {
    match fault.code {
        ErrorCode::NoSpace => fault.with("hint", super::spool::MAKE_ROOM),
        ErrorCode::BackupFailed => Fault { code: ErrorCode::StorageFailed, ..fault },
        _ => fault,
    }
}

/// Nothing waits for the standby between `Pause` and `Resume`.
fn held(agent: &mut SourceAgent<'_>, limit: Millis, look: &Look) -> Result<Read, Fault> {
    let mut spool = Spool::create(&scratch_directory(agent)?)?;
    let first = rehearse(agent, false)?;
    // Where no stamp is trusted, only this reading shows that a group is unchanged.
    let has_all_files = agent.streamed.aside.is_none();
    if first.work.is_equal && has_all_files && look.is_quiet_allowed && !look.is_forced {
        return Ok(Read::Equal);
    }
    let defers = must_defer(agent, &first, limit, &spool)?;
    let source = Selection::outside(&agent.source, agent.streamed.aside.as_ref());
    let pause = if has_all_files {
        Request::Pause
    } else {
        Request::PauseForFiles(agent.parts_at(agent.side.changed_parts(&Listing::of(&source)?)?))
    };
    let since = Stopwatch::start();
    let (answer, _) = agent.daemon.call(&pause, &[])?;
    spool.limit_to(limit);
    let spooled = agent.side.read_held(&source, defers, &spool);
    let resumed = agent.daemon.call(&Request::Resume, &[]);
    // This fault has the remedies. Any other may only follow from a broken pause.
    if let Err(fault) = &spooled
        && fault.code == ErrorCode::PauseTooLong
    {
        return Err(fault.clone());
    }
    let held = if let (Answer::Held(length), _) = resumed? { length } else { Millis(0) };
    spooled?;
    let Answer::Time(time) = answer else { return Err(defect("its daemon has sent no time")) };
    agent.log.after_point();
    spool.drain(agent.peer)?;
    agent.side.send_deferred(&source, agent.peer).map_err(changed_after_pause)?;
    Ok(Read::Point(Moment { time, since }, Finding::Captured { held }))
}

/// The work that a pause would have, and the time that it took without one.
struct Prediction {
    work: Rehearsal,
    time: Duration,
}

fn rehearse(agent: &mut SourceAgent<'_>, defers: bool) -> Result<Prediction, Fault> {
    let since = Stopwatch::start();
    let source = Selection::outside(&agent.source, agent.streamed.aside.as_ref());
    let work = agent.side.rehearse(&source, defers)?;
    Ok(Prediction { work, time: since.elapsed() })
}

/// Rehearses with the weight that the agent has in a pause, because a busy host slows it down at its
/// usual one. The services yield to it for at most `limit`, after which the result is certain.
fn rehearse_as_paused(
    agent: &mut SourceAgent<'_>,
    defers: bool,
    limit: Millis,
) -> Result<Prediction, Fault> {
    let daemon = agent.daemon;
    daemon.call(&Request::RaiseWeight, &[])?;
    std::thread::scope(|scope| {
        let (_running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            let _ = ended.recv_timeout(limit.std());
            // Only a lost daemon fails this call, and then also the next one.
            let _ = daemon.call(&Request::LowerWeight, &[]);
        });
        rehearse(agent, defers)
    })
}

/// Returns true if the pause is short enough only without the changed files that rest. Fails if it is
/// too long even then.
fn must_defer(
    agent: &mut SourceAgent<'_>,
    first: &Prediction,
    limit: Millis,
    spool: &Spool,
) -> Result<bool, Fault> {
    if spool.check_room(first.work.bytes).is_ok() {
        // The first reading has filled the cache and flushed files. Only the second is like the pause.
        let is_short = first.time <= limit.std() / 20
            || rehearse_as_paused(agent, false, limit)?.time <= limit.std().mul_f64(0.75);
        if is_short {
            return Ok(false);
        }
    }
    let Prediction { work, time } = rehearse_as_paused(agent, true, limit)?;
    if time > limit.std() {
        return Err(would_be_too_long(Millis::from(time), limit).with("bytes", work.bytes));
    }
    spool.check_room(work.bytes).map(|()| true)
}

fn would_be_too_long(predicted: Millis, limit: Millis) -> Fault {
    let message = format!(
        "the pause would take longer than `max_pause`, {limit}: a trial without a pause took \
         {predicted} to list all files and read those that change"
    );
    Fault::new(ErrorCode::PauseTooLong, message)
        .with("predicted", predicted)
        .with("hint", super::spool::SHORTEN)
}

/// Returns a new directory on the source's disk, and removes any that a killed agent has left.
fn scratch_directory(agent: &SourceAgent<'_>) -> Result<ScratchDirectory, Fault> {
    let place = agent.task.places.first().ok_or_else(|| defect("its task has no volume"))?;
    let id = History::stored(&agent.histories)?.first().map_or(0, |history| history.id);
    let owner = format!("standby-{id:x}");
    ScratchDirectory::remove_stale(&place.work, &owner)?;
    ScratchDirectory::create(&place.work, &owner)
}

fn check_no_postgres(source: &dyn Files) -> Result<(), Fault> {
    source.list(&mut |listed| match data_directory_of(&listed.path) {
        Some(_) => Err(postgres_read_live()),
        None => Ok(()),
    })
}

/// The services run again, so the writer is not foreign.
fn changed_after_pause(fault: Fault) -> Fault {
    if fault.code != ErrorCode::ForeignWriter {
        return fault;
    }
    let message = "a file that there was no time to read in the pause has changed right after it";
    Fault::new(ErrorCode::PauseTooLong, message).with("hint", super::spool::SHORTEN)
}

fn postgres_read_live() -> Fault {
    let message = "the volume has the files of PostgreSQL, which `capture: live` would copy in a \
                   state that is corrupt";
    Fault::new(ErrorCode::ValidationFailed, message).with("hint", "use `capture: pause`")
}
