//! The hub's part in backups and rescues: the state, the log, and whether there is a leader.

use super::Hub;
use crate::main_requests::stopping;
use jaco_cluster_backup::Source;
use jaco_membership::Running;
use jaco_membership_core::messages::LogReport;
use jaco_model::Fault;
use std::time::Duration;
use tokio::sync::oneshot;

/// The time that a leader gets to confirm a read. It covers an election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(4);

impl Hub {
    /// Returns true if a leader confirms a read. The state then has all acknowledged writes.
    pub(crate) async fn has_live_leader(&self) -> bool {
        let (reply_tx, outcome) = oneshot::channel();
        self.read(false, reply_tx);
        matches!(tokio::time::timeout(LEADER_TIMEOUT, outcome).await, Ok(Ok(Ok(_))))
    }

    pub(crate) async fn backup_source(&self) -> Source {
        let is_current = self.has_live_leader().await;
        let inner = self.inner.borrow();
        let leader = if is_current { inner.leader.clone() } else { None };
        Source { state: self.state(), term: inner.member.applied_term(), leader }
    }

    /// Returns the parts of this member that a rescue examines.
    pub(crate) async fn running(&self) -> Result<Running, Fault> {
        let has_leader = self.has_live_leader().await;
        let (log_tx, log) = oneshot::channel();
        self.inner.borrow().disk.read(move |log| drop(log_tx.send(log)));
        let log = log.await.map_err(|_| stopping())?.map_err(jaco_membership::Error::from)?;
        Ok(Running { log, has_leader, rpc: self.rpc() })
    }

    /// Describes this member's log to a peer that prepares a rescue.
    pub(crate) async fn describe_log(&self) -> Result<LogReport, Fault> {
        let driver = self.inner.borrow().membership.clone();
        driver.describe_log(self.running().await?).await
    }
}
