//! Fatal errors of a member: stops raft and fences the node if its state is wrong.

use super::{Hub, Inner};
use jaco_kit::DriverFailed;
use jaco_model::Fault;
use jaco_raft_core::Error as RaftError;
use jaco_wiring::Error;

impl Inner {
    /// Records a fatal error. If the local state is wrong, the node is fenced until it rejoins.
    pub(super) fn fail(&mut self, error: Error) {
        if let Some(fence) = error.fence() {
            self.membership.fence(&fence);
        }
        self.has_write_failed = matches!(error, Error::Raft(RaftError::StorageFailed(_)));
        self.fatal = Some(error);
    }
}

impl Hub {
    /// Takes the pending fatal error, if any.
    pub(super) fn take_fatal_error(&self) -> Result<(), DriverFailed> {
        match self.inner.borrow_mut().fatal.take() {
            Some(error) => Err(DriverFailed(crate::logging::chain(&error))),
            None => Ok(()),
        }
    }

    /// Returns the error for writes and consistent reads while this node applies no entries.
    pub(super) fn storage_error(&self) -> Option<Fault> {
        let stall = self.inner.borrow().channels.health.borrow().stall.clone()?;
        let message = format!("{}; it accepts no changes, so use another node", stall.message);
        Some(Fault { message, ..stall })
    }

    /// Returns true if raft stopped only because a disk write failed.
    pub(crate) fn has_write_failed(&self) -> bool {
        self.inner.borrow().has_write_failed
    }
}
