//! The side of a standby that has the copies. It only answers.

use super::ledger::{Inheritance, Ledger, point_dropped};
use super::note::{Note, Scope, Timing};
use crate::message::{Batch, malformed, unpack};
use crate::record::{Decoder, Record};
use crate::{Destination, History, HistoryFiles, Pipe, Receiver, WorkFile};
use jaco_model::Fault;
use jaco_wire::agent::{PassKind, PassProgress, StandbyState, WalCutoff};

/// The index is stored after one recovery point in this many, because a point is often far smaller
/// than it.
const POINTS_PER_INDEX: u64 = 16;

/// The receiving side of a standby. It must not be used after an error.
#[derive(Debug)]
pub struct StandbySide {
    receiver: Receiver,
    /// The source has passed the guard.
    is_greeted: bool,
    n_points: u64,
}

/// The effect of one message of the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// More messages follow before an answer.
    Taken,
    /// The source has an answer, and the standby's time is unchanged.
    Answered,
    /// The source has an answer, and the standby durably has the files of this instant.
    Advanced(Scope, Timing),
    /// The source has other data. The copies are kept as they are, and take no further message.
    Diverged,
}

impl StandbySide {
    /// Settles the copies. The key is as in [`Receiver::open`]. Copies that are diverged or damaged
    /// refuse each message.
    pub fn open(
        copies: &mut dyn Destination,
        key: [u8; 32],
        inheritance: Option<Inheritance>,
    ) -> Result<StandbySide, Fault> {
        let ledger = Ledger::settle(copies, inheritance)?;
        Ok(StandbySide {
            receiver: Receiver::with(Some(ledger), copies, key),
            is_greeted: false,
            n_points: 0,
        })
    }

    pub fn ledger(&self) -> &Ledger {
        self.receiver.ledger.as_ref().expect("a standby's side is opened with a ledger")
    }

    fn ledger_mut(&mut self) -> &mut Ledger {
        self.receiver.ledger.as_mut().expect("a standby's side is opened with a ledger")
    }

    pub fn state(&self) -> StandbyState {
        self.ledger().state()
    }

    /// Fails once after any agent has dropped a damaged journal, so that the failing disk is reported.
    pub fn check_no_point_dropped(&mut self, copies: &mut dyn Destination) -> Result<(), Fault> {
        if !std::mem::take(&mut self.ledger_mut().has_dropped_point) {
            return Ok(());
        }
        self.ledger().store(copies)?;
        Err(point_dropped())
    }

    /// Guards the parts that an earlier standby has [handed over](Ledger::hand_over). No live pass
    /// writes to them, so they stay at that standby's recovery point until the first point of this one.
    pub fn keep(&mut self, parts: &[usize], files: &dyn HistoryFiles) -> Result<(), Fault> {
        for part in parts {
            self.ledger_mut().kept.insert(*part, History::of_part(files, *part)?);
        }
        Ok(())
    }

    /// As [`Receiver::require`].
    pub fn require(&mut self, histories: &[History]) {
        self.receiver.require(histories);
    }

    /// Returns the progress of the pass that is arriving.
    pub fn progress(&self) -> Option<PassProgress> {
        self.receiver.progress()
    }

    /// Handles the next message of the source.
    pub fn receive(
        &mut self,
        message: &[u8],
        copies: &mut dyn Destination,
        pipe: &dyn Pipe,
    ) -> Result<Step, Fault> {
        self.ledger().check_writable()?;
        let records = unpack(message)?;
        let step = match Decoder(&records).next().ok_or_else(malformed)?? {
            Record::Failed(fault) => return Err(fault),
            Record::Note(Note::Greeting(histories)) => self.greet(&histories, copies)?,
            _ if !self.is_greeted => return Err(malformed()),
            Record::Note(Note::Prepare { needs_index, is_full }) => {
                self.prepare(needs_index, is_full, copies, pipe)?
            }
            Record::Note(Note::Confirm(scope, timing)) => {
                self.confirm(scope, None, timing, copies)?
            }
            Record::Note(Note::ConfirmWithCutoff(cutoff, timing)) => {
                self.confirm(Scope::OutsideWal, Some(cutoff), timing, copies)?
            }
            Record::Note(Note::Begin(kind)) => self.begin(kind, copies)?,
            Record::Note(Note::Abort) => {
                self.receiver.abandon(copies)?;
                Step::Taken
            }
            _ => self.take(message, &records, copies)?,
        };
        if matches!(step, Step::Answered | Step::Advanced(..)) {
            Note::Ready { read_at: self.ledger().point().map(|point| point.read_at) }.send(pipe)?;
        }
        Ok(step)
    }

    fn greet(&mut self, source: &[History], copies: &mut dyn Destination) -> Result<Step, Fault> {
        if let Err(reason) = self.ledger().check_source(source) {
            self.ledger_mut().divergence = Some(reason);
            self.ledger().store(copies)?;
            return Ok(Step::Diverged);
        }
        if self.is_greeted {
            // The streamed WAL has no histories, so its source greets again with each scan.
            self.ledger_mut().require(source);
            self.ledger().store(copies)?;
        }
        self.is_greeted = true;
        Ok(Step::Answered)
    }

    fn prepare(
        &mut self,
        needs_index: bool,
        is_full: bool,
        copies: &mut dyn Destination,
        pipe: &dyn Pipe,
    ) -> Result<Step, Fault> {
        if needs_index {
            self.receiver.is_shared = false;
        }
        if is_full {
            self.receiver.distrust();
        }
        let mut batch = Batch::new(|message| pipe.send(message));
        self.receiver.share(copies, &mut batch)?;
        batch.flush()?;
        Ok(Step::Answered)
    }

    fn confirm(
        &mut self,
        scope: Scope,
        wal_cutoff: Option<WalCutoff>,
        timing: Timing,
        copies: &mut dyn Destination,
    ) -> Result<Step, Fault> {
        let point = self.ledger_mut().point.as_mut().ok_or_else(malformed)?;
        if scope == Scope::OutsideWal {
            point.wal_cutoff = wal_cutoff;
        }
        // If the clock was set back, a former time would claim writes that are still to come.
        point.outside_wal_time = timing.time;
        point.time = match scope {
            Scope::All => timing.time,
            Scope::OutsideWal => point.time.min(timing.time),
        };
        self.ledger().store(copies)?;
        Ok(Step::Advanced(scope, timing))
    }

    fn begin(&mut self, kind: PassKind, copies: &mut dyn Destination) -> Result<Step, Fault> {
        let is_direct_write = kind == PassKind::Live && self.ledger().point().is_some();
        if is_direct_write || !self.receiver.is_shared {
            return Err(malformed());
        }
        self.receiver.open_pass(kind, copies)?;
        Ok(Step::Taken)
    }

    fn take(
        &mut self,
        message: &[u8],
        records: &[u8],
        copies: &mut dyn Destination,
    ) -> Result<Step, Fault> {
        let passed =
            self.receiver.receive_unpacked(message, records, copies).inspect_err(|_| {
                // The journal of a recovery point that did not fit must not keep the disk full.
                let _ = copies.remove_work(WorkFile::OpenJournal);
            })?;
        if passed.is_none() {
            return Ok(Step::Taken);
        }
        if self.n_points.is_multiple_of(POINTS_PER_INDEX) {
            // Without the index, the next agents only read more.
            let _ = self.receiver.store_index(copies);
        }
        let Some(seal) = self.receiver.seal() else { return Ok(Step::Answered) };
        self.n_points += 1;
        let scope = if seal.is_files_only { Scope::OutsideWal } else { Scope::All };
        Ok(Step::Advanced(scope, seal.timing))
    }
}
