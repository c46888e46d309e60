//! The agents on a standby's node: the one that takes the refreshes, and the one that settles the
//! copies for a promotion.

use super::copies::Copies;
use super::histories::Histories;
use super::peer::{self, Peer};
use super::wal::{KeptLog, Laid, streamed_point};
use super::work::WorkDirectory;
use super::{PROGRESS_INTERVAL, random};
use crate::change;
use crate::daemon::Daemon;
use jaco_kit::Stopwatch;
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_refresh::{History, Inheritance, Ledger, Scope, StandbySide, Step};
use jaco_wire::agent::{
    IdShifts, MaintainTask, Outcome, Request, StandbyCopies, StandbyNews, StandbyState,
};
use std::io::ErrorKind;
use std::sync::Arc;

/// The advice for a standby whose disk is too full.
const MAKE_ROOM: &str = "make room on that node, or name another one in `standby.node`";

/// The advice for data that exceeds a limit.
const OMIT_SERVICE: &str = "give that service `data: separate` if the project has `standby`, or else \
                            remove its `standby`; a database can use its own replication";

/// Takes refreshes until the pipe closes, or returns the state of copies that take no refresh.
pub(crate) fn maintain(daemon: &Daemon, task: MaintainTask) -> Result<StandbyState, Fault> {
    peer::converse(daemon, move |daemon, peer| open_and_take(daemon, peer, &task))
        .map_err(with_standby_advice)
}

fn open_and_take(
    daemon: &Daemon,
    peer: &Arc<Peer>,
    task: &MaintainTask,
) -> Result<StandbyState, Fault> {
    let work = WorkDirectory::lock(&task.copies.work)?;
    if task.is_whole && lacks_directory(&task.copies) {
        return Ok(StandbyState::Damaged(copy_gone()));
    }
    change::run(&task.marks)?;
    let mut copies = Copies::open(&task.copies.places, task.copies.id_shifts, work)?;
    let mut side = StandbySide::open(&mut copies, random()?, inheritance(&task.copies)?)?;
    let mut log = KeptLog::open(&task.copies.work)?;
    side.require(&log.histories(side.ledger()));
    if let Some(kept) = &task.copies.kept {
        let files = Histories::of_copies(&task.copies.places, &kept.histories)?;
        side.keep(&files.positions_of(&kept.parts), &files)?;
    }
    match log.state(side.ledger()) {
        StandbyState::Filling if task.is_whole => {
            return Ok(StandbyState::Damaged(time_gone()));
        }
        StandbyState::Diverged { .. } | StandbyState::Damaged(_) => {}
        state @ (StandbyState::Filling | StandbyState::Whole { .. }) => {
            daemon.call(&Request::StandbyNews(StandbyNews { state, age: None }), &[])?;
            side.check_no_point_dropped(&mut copies)?;
            log.receive(daemon, peer)?;
            let taken = take_all(&mut side, &mut copies, &log, daemon, peer);
            if taken == Err(peer::closed()) {
                log.finish();
            }
            taken?;
        }
    }
    // Copies that have diverged outlast the work directory, so they get their log now.
    Ok(log.lay(side.ledger(), &mut copies)?.state)
}

/// Returns once the copies have diverged.
fn take_all(
    side: &mut StandbySide,
    copies: &mut Copies,
    log: &KeptLog,
    daemon: &Daemon,
    peer: &Peer,
) -> Result<(), Fault> {
    let mut answered = Stopwatch::start();
    let mut reported = Stopwatch::start();
    loop {
        let message = peer.receive()?;
        // A mark counts only once the log before it is stored.
        log.await_stored(peer)?;
        match side.receive(&message, copies, peer)? {
            Step::Taken => {
                if let Some(progress) = side.progress()
                    && side.ledger().point().is_none()
                    && reported.elapsed() >= PROGRESS_INTERVAL
                {
                    daemon.call(&Request::Progress(progress), &[])?;
                    reported = Stopwatch::start();
                }
            }
            Step::Answered => {
                answered = Stopwatch::start();
                log.trim(side.ledger())?;
            }
            Step::Advanced(scope, timing) => {
                let age = timing.age_after(Millis::from(answered.elapsed()));
                answered = Stopwatch::start();
                let state = log.state(side.ledger());
                let lag = lag_behind(&state, timing.time);
                let age = Some(Millis(age.0 + lag.0 + Millis::from(answered.elapsed()).0));
                daemon.call(&Request::StandbyNews(StandbyNews { state, age }), &[])?;
                log.announce(side.ledger(), daemon)?;
                log.trim(side.ledger())?;
                if scope == Scope::All {
                    log.remove_former_stream(side.ledger())?;
                }
            }
            Step::Diverged => return Ok(()),
        }
    }
}

/// Returns the time by which the log ends before the instant that was confirmed.
fn lag_behind(state: &StandbyState, confirmed: WallMs) -> Millis {
    let StandbyState::Whole { time, .. } = state else { return Millis(0) };
    Millis(confirmed.0.saturating_sub(time.0))
}

/// Makes the copies one whole point if they can be, lays their log in, and returns their state.
pub(crate) fn settle(standby: &StandbyCopies) -> Result<Outcome, Fault> {
    open_and_lay(standby).map_err(with_standby_advice)
}

fn open_and_lay(standby: &StandbyCopies) -> Result<Outcome, Fault> {
    let work = WorkDirectory::lock(&standby.work)?;
    if lacks_directory(standby) {
        return Ok(Outcome::Standby(StandbyState::Damaged(copy_gone())));
    }
    let mut copies = Copies::open(&standby.places, standby.id_shifts, work)?;
    let mut ledger = Ledger::settle(&mut copies, inheritance(standby)?)?;
    let log = KeptLog::open(&standby.work)?;
    let Laid { state, is_short } = log.lay(&ledger, &mut copies)?;
    if let Some(kept) = &standby.kept {
        let mut files = Histories::of_copies(&standby.places, &kept.histories)?;
        let parts = files.positions_of(&kept.parts);
        let logged = log.histories(&ledger);
        ledger.hand_over(&parts, &logged, &mut files)?;
    }
    let is_whole = matches!(state, StandbyState::Whole { .. } | StandbyState::Diverged { .. });
    copies.set_id_shifts(IdShifts::default());
    if is_whole && log.was_streamed()? {
        jaco_wal::remove_sync_setting(&mut copies)?;
    }
    if is_whole && standby.wants_new_timeline {
        match streamed_point(&ledger) {
            Some(point) => jaco_wal::prepare_live_point(&mut copies, &point)?,
            None => jaco_wal::request_new_timeline(&mut copies)?,
        }
    }
    Ok(if is_short { Outcome::ShortLog(state) } else { Outcome::Standby(state) })
}

fn inheritance(standby: &StandbyCopies) -> Result<Option<Inheritance>, Fault> {
    let Some(former) = &standby.former else { return Ok(None) };
    let histories = History::stored(&Histories::of_copies(&standby.places, &former.histories)?)?;
    Ok(Some(Inheritance { time: former.time, histories }))
}

fn lacks_directory(standby: &StandbyCopies) -> bool {
    let mut examined = standby.places.iter().map(|place| place.directory.symlink_metadata());
    examined.any(|result| result.is_err_and(|error| error.kind() == ErrorKind::NotFound))
}

/// Replaces the advice of a fault, which is that for a move.
pub(super) fn with_standby_advice(fault: Fault) -> Fault {
    // The faults of the source arrive here too, and its disk may be the one that is full.
    let hint = match fault.code {
        ErrorCode::NoSpace if fault.is_on_receiving_node() => MAKE_ROOM,
        ErrorCode::LimitExceeded => OMIT_SERVICE,
        _ => return fault,
    };
    fault.with("hint", hint)
}

fn copy_gone() -> Fault {
    Fault::new(ErrorCode::NotFound, "a volume of the standby has been removed")
}

fn time_gone() -> Fault {
    Fault::new(ErrorCode::NotFound, "the file with the time of the standby has been removed")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::refresh::unwritable;

    #[test]
    fn only_the_full_disk_of_the_standby_gets_the_advice_to_name_another_node() {
        let own = with_standby_advice(unwritable("write", "the journal", ErrorKind::StorageFull));
        assert!(own.message.starts_with("cannot write the journal on the receiving node"));
        assert_eq!(own.detail("hint"), Some(MAKE_ROOM));
        let of_source = Fault::new(ErrorCode::NoSpace, "cannot store the count of the refreshes");
        assert_eq!(with_standby_advice(of_source.clone()), of_source);
    }
}
