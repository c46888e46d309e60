//! Runs [`StandbyAgent`], and settles and clones a standby, on the real disks of a standby's node.

use super::copies::Copies;
use super::histories::Histories;
use super::peer::{self, Peer};
use super::wal::{WalDirectories, WalThread};
use super::work::WorkDirectory;
use super::{PROGRESS_INTERVAL, random};
use crate::change;
use crate::daemon::Daemon;
use jaco_kit::Stopwatch;
use jaco_model::{ErrorCode, Fault};
use jaco_refresh::{Destination, History, HistoryFiles, Inheritance, Step};
use jaco_standby::{Opened, Settled, StandbyAgent, StandbyDisk, StoredWal};
use jaco_wire::agent::{
    CloneTask, IdShifts, MaintainTask, Outcome, Request, StandbyCopies, StandbyState,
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
    let mut disk = Disk::open(&task.copies, work)?;
    let mut files = WalDirectories::open(&task.copies.work)?;
    let mut wal = StoredWal::open(&mut files)?;
    let tell = &mut |request| daemon.call(&request, &[]).map(drop);
    let opened =
        StandbyAgent::open(&mut disk, &mut wal, &mut files, random()?, task.is_whole, tell);
    let mut agent = match opened? {
        Opened::Ready(agent) => agent,
        Opened::Refused(state) => return Ok(state),
    };
    let mut wal_thread = WalThread::start(wal, files, daemon, peer)?;
    let taken = take_all(&mut agent, &mut disk.copies, &mut wal_thread, peer, tell);
    if taken == Err(peer::closed()) {
        wal_thread.finish();
    }
    taken
}

/// Returns once the copies have diverged.
fn take_all(
    agent: &mut StandbyAgent,
    copies: &mut Copies,
    wal_thread: &mut WalThread,
    peer: &Peer,
    tell: &mut dyn FnMut(Request) -> Result<(), Fault>,
) -> Result<StandbyState, Fault> {
    let clock = Stopwatch::start();
    let mut since_progress = Stopwatch::start();
    loop {
        let message = peer.receive()?;
        wal_thread.await_earlier_batches(peer)?;
        let step = agent.receive(&message, copies, peer, || clock.elapsed())?;
        if step != Step::Taken {
            let (wal, files) = &mut *wal_thread.lock();
            if let Some(state) = agent.follow_up(step, copies, wal, files, clock.elapsed(), tell)? {
                return Ok(state);
            }
        } else if let Some(progress) = agent.filling_progress()
            && since_progress.elapsed() >= PROGRESS_INTERVAL
        {
            tell(Request::Progress(progress))?;
            since_progress = Stopwatch::start();
        }
    }
}

pub(crate) fn settle(standby: &StandbyCopies) -> Result<Outcome, Fault> {
    open_and_settle(standby).map_err(with_standby_advice)
}

fn open_and_settle(standby: &StandbyCopies) -> Result<Outcome, Fault> {
    let work = WorkDirectory::lock(&standby.work)?;
    if lacks_directory(standby) {
        return Ok(Outcome::Standby(StandbyState::Damaged(copy_gone())));
    }
    let mut disk = Disk::open(standby, work)?;
    let mut files = WalDirectories::open(&standby.work)?;
    let Settled { state, has_short_wal } =
        jaco_standby::settle(&mut disk, &mut files, standby.wants_new_timeline)?;
    Ok(if has_short_wal { Outcome::ShortWal(state) } else { Outcome::Standby(state) })
}

pub(crate) fn clone_standby(task: &CloneTask) -> Result<StandbyState, Fault> {
    let CloneTask { marks, standby, clones } = task;
    let work = WorkDirectory::lock(&standby.work)?;
    if lacks_directory(standby) {
        return Ok(StandbyState::Damaged(copy_gone()));
    }
    change::run(marks)?;
    let mut disk = Disk::open(standby, work)?;
    let mut files = WalDirectories::open(&standby.work)?;
    // A receiver clears the work files that it finds, so it must not be given the standby's.
    let empty_work = WorkDirectory::lock(&standby.work.join("clone"))?;
    let mut clones = Copies::open(clones, IdShifts::default(), empty_work)?;
    let wants_new_timeline = standby.wants_new_timeline;
    jaco_standby::clone_standby(&mut disk, &mut files, &mut clones, random()?, wants_new_timeline)
}

struct Disk<'a> {
    standby: &'a StandbyCopies,
    copies: Copies,
    kept: Option<(Vec<usize>, Histories)>,
}

impl Disk<'_> {
    fn open(standby: &StandbyCopies, work: WorkDirectory) -> Result<Disk<'_>, Fault> {
        let copies = Copies::open(&standby.places, standby.id_shifts, work)?;
        let mut disk = Disk { standby, copies, kept: None };
        if let Some(kept) = &standby.kept {
            let histories = Histories::of_copies(&standby.places, &kept.histories)?;
            disk.kept = Some((histories.positions_of(&kept.parts), histories));
        }
        Ok(disk)
    }
}

impl StandbyDisk for Disk<'_> {
    fn copies(&mut self) -> &mut dyn Destination {
        &mut self.copies
    }

    fn unshifted_copies(&mut self) -> &mut dyn Destination {
        self.copies.set_id_shifts(IdShifts::default());
        &mut self.copies
    }

    fn inheritance(&self) -> Result<Option<Inheritance>, Fault> {
        let Some(former) = &self.standby.former else { return Ok(None) };
        let files = Histories::of_copies(&self.standby.places, &former.histories)?;
        Ok(Some(Inheritance { time: former.time, histories: History::stored(&files)? }))
    }

    fn kept_parts(&mut self) -> Option<(&[usize], &mut dyn HistoryFiles)> {
        let (positions, histories) = self.kept.as_mut()?;
        Some((positions, histories))
    }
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
