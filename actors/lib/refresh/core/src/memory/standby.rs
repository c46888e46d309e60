//! The two agents of a standby on disks in memory, with nothing between them.

use super::{Disk, Messages};
use crate::{Comparison, Listing, Scope, SourceSide, StandbySide, Step, Timing};
use jaco_model::{Fault, WallMs};
use jaco_wire::agent::{Finding, StandbyState};

/// The two sides of a standby. Both are useless after an error.
#[derive(Debug)]
pub struct Standby {
    pub source_side: SourceSide,
    pub standby_side: StandbySide,
    /// The source's messages that the standby has not had yet.
    pub pipe: Messages,
}

impl Standby {
    /// Starts both agents, and passes the guard. Fails if the copies are diverged or damaged.
    pub fn connect(source: &mut Disk, copy: &mut Disk, seed: u64) -> Result<Standby, Fault> {
        let pipe = Messages::default();
        let standby_side =
            StandbySide::open(copy, *blake3::hash(&seed.to_le_bytes()).as_bytes(), None)?;
        let source_side = SourceSide::greet(source, seed, &pipe)?;
        let mut standby = Standby { source_side, standby_side, pipe };
        standby.exchange(copy)?;
        Ok(standby)
    }

    /// Delivers the source's messages, and then the answers.
    pub fn exchange(&mut self, copy: &mut Disk) -> Result<(), Fault> {
        let answers = Messages::default();
        for message in self.pipe.take() {
            if self.standby_side.receive(&message, copy, &answers)? == Step::Diverged
                && let StandbyState::Diverged { reason, .. } = self.standby_side.state()
            {
                return Err(reason);
            }
        }
        answers.take().iter().try_for_each(|answer| self.source_side.receive(answer))
    }

    pub fn prepare(&mut self, copy: &mut Disk, now: WallMs) -> Result<(), Fault> {
        self.source_side.prepare(now, &self.pipe)?;
        self.exchange(copy)
    }

    /// Confirms the standby's time, makes a quiescent recovery point, or fills the copies.
    pub fn scan(
        &mut self,
        source: &mut Disk,
        copy: &mut Disk,
        now: WallMs,
    ) -> Result<Finding, Fault> {
        if self.source_side.is_unprepared(now) {
            self.prepare(copy, now)?;
        }
        let finding = match self.source_side.compare(source, &[])? {
            Comparison::Equal => {
                self.source_side.confirm(Scope::All, Timing::at(now), &self.pipe)?;
                Finding::Unchanged
            }
            Comparison::Quiescent => {
                self.prepare(copy, now)?;
                if !self.source_side.send_quiescent(source, &self.pipe)? {
                    return self.exchange(copy).map(|()| Finding::Busy);
                }
                self.source_side.seal(Timing::at(now), None, source, &self.pipe)?;
                Finding::Quiescent
            }
            Comparison::CoveredByWal | Comparison::Changing if self.source_side.is_whole() => {
                Finding::Busy
            }
            Comparison::CoveredByWal | Comparison::Changing => {
                self.prepare(copy, now)?;
                self.source_side.fill(source, &self.pipe)?;
                Finding::Filled
            }
        };
        self.exchange(copy).map(|()| finding)
    }

    /// Makes a recovery point as under a pause.
    pub fn hold(&mut self, source: &mut Disk, copy: &mut Disk, now: WallMs) -> Result<(), Fault> {
        self.prepare(copy, now)?;
        let mut point = self.source_side.begin_paused(Listing::of(source)?, 0)?;
        self.source_side.rehearse(&mut point, source, false)?;
        let spooled = self.source_side.read_paused(point, source, false, &self.pipe)?;
        let verified = spooled.verify(source)?.expect("nothing else can change the source");
        self.source_side.send_deferred(verified, source, &self.pipe)?;
        self.source_side.seal(Timing::at(now), None, source, &self.pipe)?;
        self.exchange(copy)
    }
}
