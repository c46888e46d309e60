//! The kinds of planned work that stop the application or its database.

use jaco_lab::applications::Application;

/// One command of a site's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// A new image of the application, which has a volume and so stops first.
    Update,
    /// The same, with a request of 25 s in flight.
    SlowUpdate,
    /// A changed setting of the database.
    Setting,
    /// A new container of the database.
    Restart,
    RestartInPlace,
    /// A backup of the database with `capture: stop`.
    StoppedBackup,
    /// This and the next three take the database and the uploads together.
    Move,
    Switchover,
    Drain,
    Restore,
    /// A new major version of PostgreSQL. It can be done only once.
    Upgrade,
}

impl Operation {
    pub const ALL: [Operation; 11] = [
        Operation::Update,
        Operation::SlowUpdate,
        Operation::Setting,
        Operation::Restart,
        Operation::RestartInPlace,
        Operation::StoppedBackup,
        Operation::Move,
        Operation::Switchover,
        Operation::Drain,
        Operation::Restore,
        Operation::Upgrade,
    ];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Operation::Update => "update",
            Operation::SlowUpdate => "slow-update",
            Operation::Setting => "setting",
            Operation::Restart => "restart",
            Operation::RestartInPlace => "restart-in-place",
            Operation::StoppedBackup => "stopped-backup",
            Operation::Move => "move",
            Operation::Switchover => "switchover",
            Operation::Drain => "drain",
            Operation::Restore => "restore",
            Operation::Upgrade => "upgrade",
        }
    }

    /// Returns true if it replaces the application. All others stop the database.
    #[must_use]
    pub fn is_update(self) -> bool {
        matches!(self, Operation::Update | Operation::SlowUpdate)
    }

    #[must_use]
    pub fn applies_to(self, application: Application) -> bool {
        self != Operation::Upgrade || application.has_postgres()
    }
}
