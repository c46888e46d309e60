//! [`Connection`]: the source's requests to its standby, and the waits for their answers.

use super::SourceHost;
use crate::{InjectedBug, is_injected};
use jaco_model::{Fault, Millis, WallMs};
use jaco_refresh::{Files, Scope, SourceSide, Timing};
use jaco_wire::agent::{Finding, WalCutoff};
use std::time::Duration;

/// The source's end of the connection to its standby.
#[derive(Debug)]
pub(super) struct Connection<'a, Host> {
    host: &'a Host,
    pub(super) side: SourceSide,
    /// The uptime at the standby's last answer.
    answered_at: Duration,
    has_filled: bool,
}

/// One instant, by the cluster's clock and by [`SourceHost::uptime`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub(super) time: WallMs,
    pub(super) uptime: Duration,
}

impl Moment {
    /// Returns the cluster's time at a later uptime. An agent cannot read that clock itself.
    pub(super) fn time_at(self, uptime: Duration) -> WallMs {
        WallMs(self.time.0 + Millis::from(uptime - self.uptime).0)
    }
}

impl<'a, Host: SourceHost> Connection<'a, Host> {
    /// Sends the histories of the data. A standby of other or of newer data ends the connection.
    pub(super) async fn greet(host: &'a Host) -> Result<Self, Fault> {
        let seed = host.random()?;
        let side = host.with_histories(|files| SourceSide::greet(files, seed, host.pipe()))?;
        let mut connection =
            Connection { host, side, answered_at: host.uptime(), has_filled: false };
        connection.await_answer().await?;
        Ok(connection)
    }

    /// As in [`SourceSide::greet_again`].
    pub(super) async fn greet_again(&mut self) -> Result<(), Fault> {
        self.host.with_histories(|files| self.side.greet_again(files, self.host.pipe()))?;
        self.await_answer().await
    }

    pub(super) async fn prepare(&mut self, now: WallMs) -> Result<(), Fault> {
        self.side.take_back();
        self.side.prepare(now, self.host.pipe())?;
        self.await_answer().await
    }

    /// Returns true if a first recovery point would pass all data through the journal, and so would
    /// need the room for it twice.
    pub(super) fn needs_filling(&self) -> bool {
        !self.side.is_whole() && !self.has_filled
    }

    /// Copies the files as they are to a standby that has no recovery point yet.
    pub(super) async fn fill(&mut self, files: &dyn Files, now: WallMs) -> Result<Finding, Fault> {
        self.prepare(now).await?;
        self.side.fill(files, self.host.pipe())?;
        self.await_answer().await?;
        self.has_filled = true;
        Ok(Finding::Filled)
    }

    /// Tells the standby that it has the files as they were at this instant.
    pub(super) async fn confirm(
        &mut self,
        scope: Scope,
        instant: Moment,
    ) -> Result<Finding, Fault> {
        self.side.confirm(scope, self.timing(instant), self.host.pipe())?;
        self.await_answer().await?;
        Ok(match scope {
            Scope::All => Finding::Unchanged,
            Scope::OutsideWal => Finding::CoveredByWal,
        })
    }

    /// Confirms the files beside a database, and the LSN that its WAL had reached at that instant.
    pub(super) async fn confirm_with_cutoff(
        &mut self,
        cutoff: WalCutoff,
        instant: Moment,
    ) -> Result<Finding, Fault> {
        self.side.confirm_with_cutoff(cutoff, self.timing(instant), self.host.pipe())?;
        self.await_answer().await?;
        Ok(Finding::CoveredByWal)
    }

    /// Lets the standby apply what was sent. `wal_name` names the WAL that may continue it.
    pub(super) fn seal(
        &mut self,
        instant: Moment,
        wal_name: Option<String>,
        cutoff: Option<WalCutoff>,
    ) -> Result<(), Fault> {
        let mut timing = self.timing(instant);
        if is_injected(InjectedBug::LatePointTime) {
            timing.time = instant.time_at(self.host.uptime());
        }
        self.host.with_histories(|files| {
            self.side.seal_with_cutoff(timing, wal_name, cutoff, files, self.host.pipe())
        })
    }

    pub(super) fn abort(&mut self) -> Result<(), Fault> {
        self.side.abort(self.host.pipe())
    }

    /// Waits until a sealed recovery point is durable on the standby, or aborts one that has failed.
    /// Such a failure ends only the scan. An error of this method ends the connection.
    pub(super) async fn finish_point(
        &mut self,
        outcome: Result<Finding, Fault>,
    ) -> Result<Finding, Fault> {
        match outcome {
            Ok(finding) => self.await_answer().await.map(|()| finding),
            Err(fault) => self.abort().map(|()| Finding::Failed(fault)),
        }
    }

    async fn await_answer(&mut self) -> Result<(), Fault> {
        while self.side.is_waiting() {
            self.side.receive(&self.host.receive().await?)?;
            self.answered_at = self.host.uptime();
        }
        Ok(())
    }

    fn timing(&self, instant: Moment) -> Timing {
        let uptime = self.host.uptime();
        Timing {
            time: instant.time,
            age: Millis::from(uptime - instant.uptime),
            since_answer: Millis::from(uptime - self.answered_at),
        }
    }
}
