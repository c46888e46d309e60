//! [`Ledger`]: records which recovery point the volume copies have, and applies the next one atomically.
//!
//! A point changes many files in place, and the host may crash half-way. So the journal is synced
//! first, and its replay is idempotent ([`crate::plan`]). Meanwhile the ledger says that the copies
//! are **torn**. Torn copies whose journal is lost count as damaged, and are never promoted.
//!
//! | step | after a crash |
//! |---|---|
//! | read the complete journal through, and drop it if it is damaged | the copies have the last point |
//! | store that the copies are torn | the journal is applied again, or the copies are damaged |
//! | apply the journal, and sync the copies | the same |
//! | store the new point | the journal is applied again, or dropped if it is damaged |
//! | remove the journal | the copies have the new point |

use super::note::{Note, Seal};
use crate::message::unpack;
use crate::receiver::{Apply, replay};
use crate::record::{Decoder, Record};
use crate::work::Reader;
use crate::{Destination, History, HistoryFiles, WorkFile};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_wire::agent::{StandbyState, WalCutoff};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The durable state of a standby, which is one file that is replaced atomically.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ledger {
    pub(crate) point: Option<Point>,
    /// A journal is being applied.
    is_torn: bool,
    damage: Option<Fault>,
    /// A complete journal was damaged, and no daemon has been told.
    pub(crate) has_dropped_point: bool,
    pub(crate) divergence: Option<Fault>,
    /// The parts that have the recovery point of an earlier standby, each with its history.
    #[serde(skip)]
    pub(crate) kept: BTreeMap<usize, Option<History>>,
}

/// The recovery point that a standby has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    /// The volume copies contain every write that was acknowledged before this time.
    pub time: WallMs,
    /// Like `time`, for the files that the shipped WAL does not cover.
    #[serde(rename = "unlogged_time")]
    pub outside_wal_time: WallMs,
    pub histories: Vec<History>,
    /// As in [`Seal::wal_name`].
    #[serde(rename = "run")]
    pub wal_name: Option<String>,
    /// The end of the WAL at the instant of those files.
    #[serde(rename = "log_mark", default, skip_serializing_if = "Option::is_none")]
    pub wal_cutoff: Option<WalCutoff>,
    /// The time of the last recovery point for which all files were read.
    pub(crate) read_at: WallMs,
    /// The number of parts that are not empty.
    n_filled: usize,
}

impl Point {
    /// Returns the standby's time with WAL of the recovery point's run that is gapless up to `wal_time`.
    pub fn time_with_wal(&self, wal_time: WallMs) -> WallMs {
        self.time.max(self.outside_wal_time.min(wal_time))
    }
}

/// The facts about copies that were the source of a move.
#[derive(Clone, Debug)]
pub struct Inheritance {
    /// A time at which their services had stopped.
    pub time: WallMs,
    pub histories: Vec<History>,
}

impl Ledger {
    /// Recovers from a crash: drops an unfinished journal, applies a complete one, and records damage.
    pub fn settle(
        copies: &mut dyn Destination,
        inheritance: Option<Inheritance>,
    ) -> Result<Ledger, Fault> {
        copies.remove_work(WorkFile::OpenJournal)?;
        let mut ledger = Ledger::decode(copies.read_ledger()?);
        if let Some(inheritance) = inheritance {
            ledger.inherit(inheritance, copies)?;
        }
        if ledger.damage.is_some() {
            return Ok(ledger);
        }
        let has_journal = copies.read_work(WorkFile::CompleteJournal, 0, &mut [0])?;
        match ledger.commit(copies, &mut |copies, path, change| copies.apply(path, change)) {
            Ok(false) if has_journal => {
                ledger.has_dropped_point = true;
                ledger.store(copies)?;
            }
            Ok(_) => {}
            Err(fault) if fault.code == ErrorCode::Conflict => ledger.damage = Some(fault),
            Err(fault) => return Err(fault),
        }
        if ledger.damage.is_none() {
            ledger.damage = ledger.find_damage(copies)?;
        }
        if ledger.damage.is_some() {
            ledger.store(copies)?;
        }
        Ok(ledger)
    }

    pub fn state(&self) -> StandbyState {
        if let Some(damage) = &self.damage {
            return StandbyState::Damaged(damage.clone());
        }
        match (&self.divergence, self.point.as_ref().map(|point| point.time)) {
            // Kept parts can diverge before the first recovery point. Only the cluster has their time.
            (Some(reason), time) => {
                let time = time.unwrap_or_default();
                StandbyState::Diverged { time, wal_time: None, reason: reason.clone() }
            }
            (None, Some(time)) => {
                StandbyState::Whole { time, is_covered_by_wal: false, wal_time: None }
            }
            (None, None) => StandbyState::Filling,
        }
    }

    pub fn point(&self) -> Option<&Point> {
        self.point.as_ref()
    }

    /// Stores the histories of the parts that the next standby [keeps](crate::StandbySide::keep).
    /// `covered_by_wal` are the histories of the WAL that continues the recovery point.
    pub fn hand_over(
        &mut self,
        parts: &[usize],
        covered_by_wal: &[History],
        files: &mut dyn HistoryFiles,
    ) -> Result<(), Fault> {
        self.require(covered_by_wal);
        let Some(point) = &self.point else { return Ok(()) };
        // Only an inherited recovery point can lack some, and its copies have the files already.
        if point.histories.len() != files.roots()?.len() {
            return Ok(());
        }
        parts.iter().try_for_each(|part| point.histories[*part].store_for(files, *part))
    }

    /// Fails if nothing may be written to the copies.
    pub(crate) fn check_writable(&self) -> Result<(), Fault> {
        let refusal = self.damage.as_ref().or(self.divergence.as_ref());
        refusal.cloned().map_or(Ok(()), Err)
    }

    /// Makes the guard require these counts too.
    pub(crate) fn require(&mut self, histories: &[History]) {
        let Some(point) = &mut self.point else { return };
        for held in &mut point.histories {
            if let Some(later) = histories.iter().find(|later| later.id == held.id) {
                held.count = held.count.max(later.count);
            }
        }
    }

    /// Fails unless a source with these histories has all that the copies have.
    pub(crate) fn check_source(&self, source: &[History]) -> Result<(), Fault> {
        match &self.point {
            Some(point) => History::check(&point.histories, source),
            None => History::check(&Vec::from_iter(self.kept.values().flatten().copied()), source),
        }
    }

    /// Applies the complete journal. Returns false, with no change applied, if there is no sound one.
    pub(crate) fn commit(
        &mut self,
        copies: &mut dyn Destination,
        apply: &mut Apply<'_>,
    ) -> Result<bool, Fault> {
        let Some(seal) = sound_seal(copies)? else {
            copies.remove_work(WorkFile::CompleteJournal)?;
            return Ok(false);
        };
        if !self.is_torn {
            self.is_torn = true;
            self.store(copies)?;
        }
        if !replay(copies, apply)? {
            return Err(journal_lost());
        }
        copies.sync()?;
        self.point = Some(self.point_of(seal, count_filled(copies)?));
        self.is_torn = false;
        self.store(copies)?;
        copies.remove_work(WorkFile::CompleteJournal)?;
        Ok(true)
    }

    pub(crate) fn store(&self, copies: &mut dyn Destination) -> Result<(), Fault> {
        copies.replace_ledger(&serde_json::to_vec(self).expect("it consists of numbers and texts"))
    }

    /// Reads the contents of [`WorkFile::Ledger`], which may be absent.
    pub fn decode(stored: Option<Vec<u8>>) -> Ledger {
        let Some(bytes) = stored else { return Ledger::default() };
        let damaged = |_| Ledger { damage: Some(ledger_damaged()), ..Ledger::default() };
        serde_json::from_slice(&bytes).unwrap_or_else(damaged)
    }

    /// A ledger from before the move is of a time at which the copies were a standby earlier.
    fn inherit(
        &mut self,
        Inheritance { time, histories }: Inheritance,
        copies: &mut dyn Destination,
    ) -> Result<(), Fault> {
        let is_later = self.point.as_ref().is_some_and(|point| point.time >= time);
        if is_later || self.is_torn || self.damage.is_some() {
            return Ok(());
        }
        copies.remove_work(WorkFile::CompleteJournal)?;
        // The last writes of the services may still be only in memory.
        copies.sync()?;
        let n_filled = count_filled(copies)?;
        let point = Point {
            time,
            outside_wal_time: time,
            histories,
            wal_name: None,
            wal_cutoff: None,
            read_at: time,
            n_filled,
        };
        *self = Ledger { point: Some(point), ..Ledger::default() };
        self.store(copies)
    }

    fn point_of(&self, seal: Seal, n_filled: usize) -> Point {
        let time = seal.timing.time;
        let read_at = match &self.point {
            Some(point) if !seal.is_full => point.read_at,
            _ => time,
        };
        let Seal { histories, wal_name, wal_cutoff, is_files_only, is_database_only, .. } = seal;
        let point = Point {
            time,
            outside_wal_time: time,
            histories,
            wal_name,
            wal_cutoff,
            read_at,
            n_filled,
        };
        match &self.point {
            Some(former) if is_files_only => {
                Point { time: former.time.min(time), wal_name: former.wal_name.clone(), ..point }
            }
            Some(former) if is_database_only => {
                let time = former.outside_wal_time.min(time);
                Point { time, outside_wal_time: time, ..point }
            }
            _ => point,
        }
    }

    fn find_damage(&self, copies: &dyn Destination) -> Result<Option<Fault>, Fault> {
        if self.is_torn {
            return Ok(Some(journal_lost()));
        }
        match &self.point {
            Some(point) if count_filled(copies)? < point.n_filled.min(copies.parts().len()) => {
                Ok(Some(emptied()))
            }
            _ => Ok(None),
        }
    }
}

/// Returns the seal of the complete journal, unless that is absent, damaged or of other parts.
fn sound_seal(copies: &dyn Destination) -> Result<Option<Seal>, Fault> {
    let mut reader = Reader::new(WorkFile::CompleteJournal);
    let mut seal = None;
    while let Some(message) = reader.next(copies)? {
        for record in Decoder(&unpack(&message)?) {
            match record? {
                Record::Start { parts, .. } if parts != copies.parts() => return Ok(None),
                Record::Note(Note::Seal(found)) => seal = Some(found),
                _ => {}
            }
        }
    }
    Ok(if reader.is_whole { seal } else { None })
}

fn count_filled(copies: &dyn Destination) -> Result<usize, Fault> {
    let mut filled = BTreeSet::new();
    copies.list_except(&|path| path.names().count() > 1, &mut |listed| {
        if listed.path.name().is_some() {
            filled.insert(listed.path.part());
        }
        Ok(())
    })?;
    Ok(filled.len())
}

fn damage(message: &str) -> Fault {
    Fault::new(ErrorCode::StorageFailed, message)
        .with("hint", "check the disk of the standby's node")
}

fn journal_lost() -> Fault {
    damage("the standby has only a part of its last refresh, and the rest is damaged or gone")
}

pub(super) fn point_dropped() -> Fault {
    damage("a refresh of the standby was damaged on its disk, and was dropped")
}

fn ledger_damaged() -> Fault {
    damage("the file with the time of the standby is damaged")
}

fn emptied() -> Fault {
    damage("a volume of the standby has been emptied")
}
