//! Deliberate bugs that the simulator must detect (mutation testing). They take effect only with
//! the `injected-bugs` feature, which no build of the product enables.

use std::cell::Cell;

/// A typical bug of replicated state machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedBug {
    /// A join token can be used more than once.
    ReusableJoinToken,
    /// Stored results are ignored, so a retry is applied again.
    NoDeduplication,
    /// A server that exited with code 0 counts as a finished job.
    CompletedServers,
    /// Every replica that has not started counts as making progress.
    AlwaysInProgress,
    /// A container starts on data that another service is still leaving.
    DataAlwaysShared,
    /// A clock that is set back forgets the times that schedules have started.
    ForgottenStarts,
    /// A container starts before the state records its data.
    DataAlwaysRecorded,
    /// A wait for health ends whatever the replicas do.
    AlwaysHealthy,
    /// The backups of a service's replicas do not take turns.
    SimultaneousHolds,
    /// The switch of a restore keeps the instances of a node that is down.
    LostInstancesKept,
    /// The work on a node lacks its runs.
    DrainedBesideRuns,
    /// A service without replicas counts as stopped, although it has a schedule.
    StoppedBesideSchedules,
    /// A report confirms or withdraws whichever record of sync the group has.
    SyncReportWithoutNumber,
    /// A promotion in sync switches although its record has ended.
    SwitchIgnoresSyncRecord,
    /// The clones from before an unclean boot expire at once.
    EarlyCloneExpiry,
    /// The report of a backup counts although new code no longer waits for it.
    LateBackupReport,
    /// An undo stops only the services that mount its data.
    UnlockedCode,
}

thread_local! {
    static BUG: Cell<Option<InjectedBug>> = const { Cell::new(None) };
}

/// Sets the bug for the current thread. It is a thread-local because `apply` deliberately takes no
/// settings, which could differ between nodes.
pub fn inject_bug(bug: Option<InjectedBug>) {
    BUG.with(|cell| cell.set(bug));
}

pub fn is_injected(bug: InjectedBug) -> bool {
    cfg!(feature = "injected-bugs") && BUG.with(Cell::get) == Some(bug)
}
