//! Checks that the simulator finds each injected bug within a few seeds.

use jaco_sim::{Bug, Detail, run};
use jaco_standby::InjectedBug;

/// A run with a bug favours the faults that expose it, so the first few seeds usually find it.
const SEEDS_MAX: u64 = 30;

/// The seed at which the search for a bug starts, if not at 1. A run that finds nothing is the longest.
///
/// Most outdated entries only cost time. The test prints the seeds that have found the bugs.
const FIRST_SEEDS: &[(Bug, u64)] = &[
    (Bug::AckBeforeFsync, 9),
    (Bug::MessagesEarly, 10),
    (Bug::TokenTwice, 3),
    (Bug::UnrecordedData, 5),
    // With seed 1, it keeps the group out of sync before a commit can be lost.
    (Bug::UnnumberedReports, 2),
    (Bug::LateBackupReport, 3),
];

/// Returns a seed that finds the bug, and the violation.
fn first_failure(bug: Bug) -> Option<(u64, String)> {
    let entry = FIRST_SEEDS.iter().find(|(of, _)| *of == bug);
    let first = entry.map_or(1, |(_, seed)| *seed);
    let mut seeds = (first..=SEEDS_MAX).chain(1..first);
    seeds.find_map(|seed| Some((seed, run(seed, Some(bug), Detail::Hash).failure?.what)))
}

/// Another check could find these bugs first, and so hide that the one of the invariant never fails.
const INVARIANTS: [(Bug, &str); 44] = [
    (Bug::AlwaysHealthy, "invariant 141"),
    (Bug::UnrecordedData, "invariant 29"),
    (Bug::ForgottenStarts, "invariant 211"),
    (Bug::SimultaneousHolds, "invariant 244"),
    (Bug::UncheckedBackups, "invariant 257"),
    (Bug::Standby(InjectedBug::UnlimitedPauses), "invariant 345"),
    (Bug::LostInstancesKept, "invariant 246"),
    (Bug::DrainedBesideRuns, "invariant 290"),
    (Bug::StoppedBesideSchedules, "invariant 291"),
    (Bug::NoLastPass, "invariant 250"),
    (Bug::EarlyRekey, "invariant 299"),
    (Bug::Standby(InjectedBug::LatePointTime), "invariant 251"),
    (Bug::Standby(InjectedBug::SealBeforeWal), "invariant 324"),
    (Bug::Standby(InjectedBug::UncutWal), "invariant 324"),
    (Bug::Standby(InjectedBug::UnsentUploads), "invariant 251"),
    (Bug::Standby(InjectedBug::KeptSyncSetting), "invariant 332"),
    (Bug::Standby(InjectedBug::StarvedHealthCheck), "invariant 257"),
    (Bug::Standby(InjectedBug::UncomparedWal), "invariant 252"),
    (Bug::NoHistoryGuard, "invariant 252"),
    (Bug::EarlyCloneExpiry, "invariant 340"),
    (Bug::UnwatchedData, "invariant 253"),
    (Bug::EarlyHandover, "invariant 127"),
    (Bug::EndlessProxy, "invariant 125"),
    (Bug::UnretiredProxy, "invariant 126"),
    (Bug::EarlyTable, "invariant 128"),
    (Bug::UnaskedAddress, "invariant 296"),
    (Bug::DeafHolder, "invariant 296"),
    (Bug::EndlessAddress, "invariant 297"),
    (Bug::LeaderlessCommand, "invariant 298"),
    (Bug::BlindRecords, "invariant 298"),
    (Bug::UnreportedRoutes, "invariant 320"),
    (Bug::UnprovenAddress, "invariant 321"),
    (Bug::UntriedPorts, "invariant 321"),
    (Bug::ManualSurvival, "invariant 325"),
    (Bug::ForgottenRepositories, "invariant 326"),
    (Bug::NoFence, "invariant 328"),
    (Bug::EarlyHeld, "invariant 328"),
    (Bug::ReleaseByTimeout, "invariant 328"),
    (Bug::UnnumberedReports, "invariant 328"),
    (Bug::SwitchWithoutRecord, "invariant 329"),
    (Bug::SwitchAsWithdrawal, "invariant 328"),
    (Bug::NeverSilent, "invariant 370"),
    (Bug::LateBackupReport, "invariant 373"),
    (Bug::UnlockedCode, "invariant 374"),
];

#[test]
fn finds_every_injected_bug() {
    let mut missed = Vec::new();
    for bug in Bug::all() {
        let found = INVARIANTS.iter().find(|(of, _)| *of == bug);
        let expected = found.map_or("", |(_, invariant)| *invariant);
        match first_failure(bug) {
            Some((seed, what)) if what.contains(expected) => {
                println!("{} {seed}: {what}", bug.name());
            }
            found => missed.push((bug.name(), found)),
        }
    }
    assert!(Bug::all().count() >= 10);
    assert!(missed.is_empty(), "not found by their checks within {SEEDS_MAX} seeds: {missed:?}");
}
