//! Deliberate bugs that the simulator must detect (mutation testing). They take effect only with
//! the `injected-bugs` feature, which no build of the product enables.

use std::cell::Cell;

/// A mistake in the sequencing of a standby or of pauses, here or in `jaco-volumes-core`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedBug {
    /// A recovery point gets the time at which it is sealed, and not that at which it was read.
    LatePointTime,
    /// The files beside a database are sealed before the WAL up to their cut-off LSN is sent.
    SealBeforeWal,
    /// A promotion ignores the cut-off LSN.
    UncutWal,
    /// With `sync`, the standby's time advances although it lacks files beside the database.
    UnsentUploads,
    /// A promoted copy keeps the setting that makes commits wait.
    KeptSyncSetting,
    /// A pause does not wait for the health checks that the last one has suspended.
    StarvedHealthCheck,
    /// The length of a pause does not delay the next one.
    UnlimitedPauses,
    /// The stream of a restarted server does not overlap the WAL that the standby has.
    UncomparedWal,
}

thread_local! {
    static BUG: Cell<Option<InjectedBug>> = const { Cell::new(None) };
}

/// Sets the bug for the current thread.
pub fn inject_bug(bug: Option<InjectedBug>) {
    BUG.set(bug);
}

pub fn is_injected(bug: InjectedBug) -> bool {
    cfg!(feature = "injected-bugs") && BUG.get() == Some(bug)
}
