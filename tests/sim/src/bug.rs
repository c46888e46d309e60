//! Injected bugs, which prove that the simulator can find real ones.
//!
//! A core's bugs are implemented in that core behind the `injected-bugs` feature, the others in
//! this crate.

use crate::plan::{FAULTS, Fault, NetworkConditions, Plan};
use crate::queue::{MILLI, SECOND};
use jaco_standby::InjectedBug;

/// An injectable bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Applies and replies before the batch is durable.
    AckBeforeFsync,
    /// The batch that installs a snapshot carries the commit index from before it.
    CommitNotRaised,
    /// Votes and acknowledgements are sent before the state behind them is durable.
    MessagesEarly,
    /// An empty entry is dropped without checking its type.
    SkipEmptyConf,
    /// The leader serves reads without confirming its leadership.
    LeaseReads,
    /// A wiped node keeps its old raft ID.
    RaftIdReused,
    /// A join token can be used twice.
    TokenTwice,
    /// Request IDs are not deduplicated.
    ForgetfulApply,
    /// Containers start without waiting for the firewall.
    UnfilteredStarts,
    /// The DNS responder misses most table updates. Only the last ones count for the check.
    LostTables,
    /// Only the daemon stops a singleton whose lease has expired.
    NoWatchdog,
    /// A container starts on data that another service is still leaving.
    TwoWriters,
    /// A server that exited with code 0 counts as healthy.
    CompletedServers,
    /// `why` calls every replica that has not started "in progress".
    AlwaysInProgress,
    /// A wait for health ends whatever the replicas do.
    AlwaysHealthy,
    /// A container starts before the state records its data.
    UnrecordedData,
    /// A time of a schedule is started again after the clock was set back.
    ForgottenStarts,
    /// The backups of a service's replicas do not take turns.
    SimultaneousHolds,
    /// A backup does not run the health checks that pauses have suspended.
    UncheckedBackups,
    /// The switch of a restore keeps the instances of a node that is down.
    LostInstancesKept,
    /// A node counts as drained while a run goes on there.
    DrainedBesideRuns,
    /// A deployment counts as stopped while one of its schedules starts runs.
    StoppedBesideSchedules,
    /// A move switches without a last pass if its copies were close.
    NoLastPass,
    /// A rekey is sent while the stolen host is still a member.
    EarlyRekey,
    /// A mistake in the shipped sequencing of standbys.
    Standby(InjectedBug),
    /// A standby takes refreshes from a source that has other data.
    NoHistoryGuard,
    /// The clone of a standby from before a power cut expires at once.
    EarlyCloneExpiry,
    /// Only the daemon stops a data group whose lease has expired.
    UnwatchedData,
    /// An old instance is no endpoint any more as soon as its successor is placed.
    EarlyHandover,
    /// A proxy does not retire when its daemon is silent.
    EndlessProxy,
    /// A daemon does not retire the proxy of another build.
    UnretiredProxy,
    /// A new daemon waits neither for a leader nor until it has reached the table of its proxy.
    EarlyTable,
    /// A node adds the entry's address although its requests never reached the link.
    UnaskedAddress,
    /// A node that has the entry's address ignores the announcements of another.
    DeafHolder,
    /// The entry's address has no lifetime.
    EndlessAddress,
    /// A node runs `entry.command` on the strength of its last leader.
    LeaderlessCommand,
    /// The client of the DNS provider overlooks foreign records.
    BlindRecords,
    /// The failing routes that a proxy finds do not reach its daemon.
    UnreportedRoutes,
    /// A node adopts an address at which no peer has reached it, and forgets its former one.
    UnprovenAddress,
    /// Each port of a route counts as open.
    UntriedPorts,
    /// A standby that waits for `jaco promote` counts as a survival.
    ManualSurvival,
    /// A restore looks only into the repository that its group has now.
    ForgottenRepositories,
    /// A standby goes on confirming WAL during its promotion.
    NoFence,
    /// A source reports its record as held before the standby has caught up.
    EarlyHeld,
    /// A source releases its commits when its withdrawal gets no answer in time.
    ReleaseByTimeout,
    /// A report about an earlier record of sync changes the present one.
    UnnumberedReports,
    /// A promotion in sync switches although its record has ended.
    SwitchWithoutRecord,
    /// A source takes the switch for the withdrawal of its record.
    SwitchAsWithdrawal,
    /// No peer counts as silent, so only observers that have not stalled can declare a node down.
    NeverSilent,
    /// The report of a backup counts although new code no longer waits for it.
    LateBackupReport,
    /// An undo stops only the services that mount its data.
    UnlockedCode,
}

const ALL: [(Bug, &str); 58] = [
    (Bug::NoWatchdog, "no-watchdog"),
    (Bug::AckBeforeFsync, "ack-before-fsync"),
    (Bug::CommitNotRaised, "commit-not-raised"),
    (Bug::MessagesEarly, "messages-early"),
    (Bug::SkipEmptyConf, "skip-empty-conf"),
    (Bug::LeaseReads, "lease-reads"),
    (Bug::RaftIdReused, "raft-id-reused"),
    (Bug::TokenTwice, "token-twice"),
    (Bug::ForgetfulApply, "forgetful-apply"),
    (Bug::UnfilteredStarts, "unfiltered-starts"),
    (Bug::LostTables, "lost-tables"),
    (Bug::TwoWriters, "two-writers"),
    (Bug::CompletedServers, "completed-servers"),
    (Bug::AlwaysInProgress, "always-in-progress"),
    (Bug::AlwaysHealthy, "always-healthy"),
    (Bug::UnrecordedData, "unrecorded-data"),
    (Bug::ForgottenStarts, "forgotten-starts"),
    (Bug::SimultaneousHolds, "simultaneous-holds"),
    (Bug::UncheckedBackups, "unchecked-backups"),
    (Bug::Standby(InjectedBug::UnlimitedPauses), "unlimited-pauses"),
    (Bug::LostInstancesKept, "lost-instances-kept"),
    (Bug::DrainedBesideRuns, "drained-beside-runs"),
    (Bug::StoppedBesideSchedules, "stopped-beside-schedules"),
    (Bug::NoLastPass, "no-last-pass"),
    (Bug::EarlyRekey, "early-rekey"),
    (Bug::Standby(InjectedBug::LatePointTime), "late-point-time"),
    (Bug::Standby(InjectedBug::SealBeforeWal), "seal-before-wal"),
    (Bug::Standby(InjectedBug::UncutWal), "uncut-wal"),
    (Bug::Standby(InjectedBug::UnsentUploads), "unsent-uploads"),
    (Bug::Standby(InjectedBug::KeptSyncSetting), "kept-sync-setting"),
    (Bug::Standby(InjectedBug::StarvedHealthCheck), "starved-health-check"),
    (Bug::Standby(InjectedBug::UncomparedWal), "uncompared-wal"),
    (Bug::NoHistoryGuard, "no-history-guard"),
    (Bug::EarlyCloneExpiry, "early-clone-expiry"),
    (Bug::UnwatchedData, "unwatched-data"),
    (Bug::EarlyHandover, "early-handover"),
    (Bug::EndlessProxy, "endless-proxy"),
    (Bug::UnretiredProxy, "unretired-proxy"),
    (Bug::EarlyTable, "early-table"),
    (Bug::UnaskedAddress, "unasked-address"),
    (Bug::DeafHolder, "deaf-holder"),
    (Bug::EndlessAddress, "endless-address"),
    (Bug::LeaderlessCommand, "leaderless-command"),
    (Bug::BlindRecords, "blind-records"),
    (Bug::UnreportedRoutes, "unreported-routes"),
    (Bug::UnprovenAddress, "unproven-address"),
    (Bug::UntriedPorts, "untried-ports"),
    (Bug::ManualSurvival, "manual-survival"),
    (Bug::ForgottenRepositories, "forgotten-repositories"),
    (Bug::NoFence, "no-fence"),
    (Bug::EarlyHeld, "early-held"),
    (Bug::ReleaseByTimeout, "release-by-timeout"),
    (Bug::UnnumberedReports, "unnumbered-reports"),
    (Bug::SwitchWithoutRecord, "switch-without-record"),
    (Bug::SwitchAsWithdrawal, "switch-as-withdrawal"),
    (Bug::NeverSilent, "never-silent"),
    (Bug::LateBackupReport, "late-backup-report"),
    (Bug::UnlockedCode, "unlocked-code"),
];

impl Bug {
    pub fn all() -> impl Iterator<Item = Bug> {
        ALL.iter().map(|(bug, _)| *bug)
    }

    pub fn from_name(name: &str) -> Option<Bug> {
        ALL.iter().find(|(_, of)| *of == name).map(|(bug, _)| *bug)
    }

    pub(crate) fn is_of_entry(self) -> bool {
        matches!(
            self,
            Bug::UnaskedAddress
                | Bug::DeafHolder
                | Bug::EndlessAddress
                | Bug::LeaderlessCommand
                | Bug::BlindRecords
        )
    }

    pub(crate) fn is_of_work(self) -> bool {
        matches!(self, Bug::DrainedBesideRuns | Bug::StoppedBesideSchedules)
    }

    pub(crate) fn is_of_backups(self) -> bool {
        matches!(self, Bug::SimultaneousHolds | Bug::LostInstancesKept)
            || self.is_of_frequent_backups()
    }

    pub(crate) fn is_of_frequent_backups(self) -> bool {
        matches!(self, Bug::UncheckedBackups | Bug::Standby(InjectedBug::UnlimitedPauses))
    }

    pub(crate) fn is_of_standbys(self) -> bool {
        matches!(
            self,
            Bug::Standby(InjectedBug::LatePointTime)
                | Bug::NoHistoryGuard
                | Bug::EarlyCloneExpiry
                | Bug::UnwatchedData
        )
    }

    pub(crate) fn is_of_networks(self) -> bool {
        matches!(self, Bug::UnreportedRoutes | Bug::UnprovenAddress | Bug::UntriedPorts)
    }

    pub(crate) fn is_of_undos(self) -> bool {
        matches!(self, Bug::LateBackupReport | Bug::UnlockedCode)
    }

    /// Narrows a plan to the faults and the cluster that expose the bug, so that a few seeds find it.
    pub(crate) fn favour(self, plan: Plan) -> Plan {
        let faults =
            FAULTS.map(|(fault, weight)| weight * u64::from(self.faults().contains(&fault)));
        let mut plan = Plan {
            faults: faults.into(),
            hosts: 3,
            founders: 3,
            grows_first: false,
            level: jaco_model::level::NEWEST,
            loses_data_host: false,
            chaos: 30 * SECOND,
            fault_every: 2 * SECOND,
            ..plan
        };
        match self {
            Bug::AckBeforeFsync | Bug::MessagesEarly => {
                // A crash must meet writes that are answered but not yet on any disk.
                (plan.disk, plan.network) =
                    ((60 * MILLI, 120 * MILLI), NetworkConditions::healthy());
                (plan.chaos, plan.fault_every) = (60 * SECOND, 6 * SECOND);
                (plan.clients, plan.has_readers, plan.think) = (5, false, (MILLI, 50 * MILLI));
            }
            Bug::CommitNotRaised => {
                (plan.hosts, plan.snapshots.every_entries, plan.snapshots.trailing_entries) =
                    (5, 10, 0);
            }
            Bug::LeaseReads => {
                (plan.clients, plan.has_readers, plan.think) = (5, true, (MILLI, 50 * MILLI));
                plan.fault_every = 3 * SECOND;
            }
            Bug::SkipEmptyConf | Bug::TokenTwice => plan.hosts = 7,
            Bug::ForgetfulApply => plan.network.loss = 120,
            Bug::UnfilteredStarts => plan.slow_kernel = 1_000,
            // The singleton must be running when the first fault comes.
            Bug::NoWatchdog => (plan.first_fault, plan.chaos) = (10 * SECOND, 15 * SECOND),
            Bug::CompletedServers | Bug::AlwaysInProgress | Bug::AlwaysHealthy => {
                plan.has_hopeless = true
            }
            Bug::UnrecordedData => plan.loses_data_host = true,
            Bug::EndlessProxy => plan.first_fault = 5 * SECOND,
            Bug::EarlyTable => (plan.clients, plan.think) = (5, (MILLI, 50 * MILLI)),
            _ => {}
        }
        plan
    }

    fn faults(self) -> &'static [Fault] {
        match self {
            Bug::AckBeforeFsync | Bug::MessagesEarly => &[Fault::CrashAll],
            Bug::CommitNotRaised => &[Fault::Crash, Fault::Join],
            Bug::SkipEmptyConf | Bug::TokenTwice => &[Fault::Join, Fault::Remove],
            Bug::LeaseReads => &[Fault::Pause, Fault::Suspend],
            Bug::RaftIdReused => &[Fault::Wipe],
            Bug::ForgetfulApply | Bug::UnretiredProxy | Bug::EarlyTable => &[Fault::Crash],
            Bug::UnfilteredStarts => &[Fault::Reboot],
            Bug::LostTables
            | Bug::TwoWriters
            | Bug::CompletedServers
            | Bug::AlwaysInProgress
            | Bug::AlwaysHealthy
            | Bug::ForgottenStarts
            | Bug::SimultaneousHolds
            | Bug::UncheckedBackups
            | Bug::DrainedBesideRuns
            | Bug::StoppedBesideSchedules
            | Bug::NoLastPass
            | Bug::EarlyRekey
            | Bug::Standby(_)
            | Bug::NoHistoryGuard
            | Bug::EarlyCloneExpiry
            | Bug::UnwatchedData
            | Bug::EarlyHandover
            | Bug::LateBackupReport
            | Bug::UnlockedCode
            | Bug::UnrecordedData => &[Fault::ContainerEnds],
            Bug::NoWatchdog | Bug::LostInstancesKept | Bug::EndlessProxy => &[Fault::DaemonOutage],
            // Their scenarios have their own faults.
            Bug::UnaskedAddress
            | Bug::DeafHolder
            | Bug::EndlessAddress
            | Bug::LeaderlessCommand
            | Bug::BlindRecords
            | Bug::UnreportedRoutes
            | Bug::UnprovenAddress
            | Bug::UntriedPorts
            | Bug::NoFence
            | Bug::EarlyHeld
            | Bug::ReleaseByTimeout
            | Bug::UnnumberedReports
            | Bug::SwitchWithoutRecord
            | Bug::SwitchAsWithdrawal
            | Bug::NeverSilent
            | Bug::ManualSurvival
            | Bug::ForgottenRepositories => &[],
        }
    }

    /// Returns the name used by `--bug`.
    pub fn name(self) -> &'static str {
        ALL.iter().find(|(bug, _)| *bug == self).map_or("", |(_, name)| name)
    }
}
