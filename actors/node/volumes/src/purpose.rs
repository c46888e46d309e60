//! [`Purpose`]: the kind of operation that a shared step serves, and that its errors name.

use jaco_model::entity::DataWork;
use jaco_model::{ErrorCode, Fault};

/// The kind of an operation, which need not have begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Backup,
    Restore,
    Promotion,
    Move,
    Standby,
    Upgrade,
}

impl Purpose {
    pub(crate) fn of(work: &DataWork) -> Purpose {
        match work {
            DataWork::Backup(_) => Purpose::Backup,
            DataWork::Restore(_) => Purpose::Restore,
            DataWork::Promote(_) => Purpose::Promotion,
            DataWork::Move(_) => Purpose::Move,
            DataWork::Upgrade(_) => Purpose::Upgrade,
        }
    }

    pub(crate) fn noun(self) -> &'static str {
        match self {
            Purpose::Backup => "backup",
            Purpose::Restore => "restore",
            Purpose::Promotion => "promotion",
            Purpose::Move => "move",
            Purpose::Standby => "standby",
            Purpose::Upgrade => "upgrade",
        }
    }

    /// Returns true if it copies the parts to another node, and so needs every one of them.
    pub(crate) fn is_refresh(self) -> bool {
        matches!(self, Purpose::Move | Purpose::Standby)
    }

    /// Returns the error for a failure that has no code of its own.
    pub(crate) fn failure(self, message: impl Into<String>) -> Fault {
        let code = match self {
            Purpose::Backup => ErrorCode::BackupFailed,
            Purpose::Restore | Purpose::Promotion => ErrorCode::RestoreFailed,
            Purpose::Move => ErrorCode::MoveFailed,
            Purpose::Standby => ErrorCode::VolumeWaiting,
            Purpose::Upgrade => ErrorCode::DataUpgradeFailed,
        };
        Fault::new(code, message)
    }
}
