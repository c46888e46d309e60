//! The room for local backups, and the groups that fit into it.
//!
//! All repositories, spools and retained WAL together get a fifth of the store's file system. None of
//! them may fill a file system past 70 %.

use super::store::LocalStore;
use super::upkeep::bytes_of_deleted;
use jaco_model::local_backup::OmissionReason;
use jaco_state::State;
use jaco_wire::agent::LocalLimits;

const BUDGET_PERCENT: u64 = 20;
const FULL_PERCENT: u64 = 70;

/// Repositories are removed from here on. The runtime reports disk pressure at 90 % at the earliest.
const PRESSURE_PERCENT: u64 = 80;

/// A file system as `df` counts it, without the blocks that are reserved for root.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    pub used: u64,
    pub available: u64,
    pub used_inodes: u64,
    pub available_inodes: u64,
}

/// The bytes that a new backup may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalRoom {
    pub budget: u64,
    pub in_budget: u64,
    pub on_disk: u64,
}

/// The space that the backup of one group takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Demand {
    pub size: u64,
    /// The part of `size` that the repository lacks.
    pub growth: u64,
    /// The files that are being written, which are copied to a spool.
    pub spool: u64,
    pub files: u64,
    /// That spool would fill the file system of a volume too far.
    pub overfills_volumes: bool,
}

/// The choice of the groups for one backup.
#[derive(Debug, PartialEq, Eq)]
pub struct Admission {
    /// For each demand, the reason why it is left out.
    pub refusals: Vec<Option<OmissionReason>>,
    /// The growth of the repository that is expected.
    pub growth: u64,
    pub limits: LocalLimits,
}

impl Disk {
    pub fn budget(self) -> u64 {
        self.percent(BUDGET_PERCENT)
    }

    /// Returns the bytes that local backups may still add, whatever their budget.
    pub fn room(self) -> u64 {
        if self.has_inodes_beyond(FULL_PERCENT) {
            return 0;
        }
        self.percent(FULL_PERCENT).saturating_sub(self.used)
    }

    pub fn is_under_pressure(self) -> bool {
        self.used > self.percent(PRESSURE_PERCENT) || self.has_inodes_beyond(PRESSURE_PERCENT)
    }

    fn percent(self, percent: u64) -> u64 {
        self.used.saturating_add(self.available) / 100 * percent
    }

    /// btrfs reports no inodes at all.
    pub(crate) fn has_inodes_beyond(self, percent: u64) -> bool {
        let all = u128::from(self.used_inodes) + u128::from(self.available_inodes);
        u128::from(self.used_inodes) * 100 > all * u128::from(percent)
    }
}

impl Demand {
    pub fn bytes(self) -> u64 {
        self.growth + self.spool
    }
}

impl LocalRoom {
    /// Returns the room that is free now.
    pub fn free(store: &LocalStore, disk: Disk) -> LocalRoom {
        LocalRoom::without(0, store, disk)
    }

    /// Returns the room once the repositories of deleted deployments are removed.
    pub fn attainable(state: &State, store: &LocalStore, disk: Disk) -> LocalRoom {
        LocalRoom::without(bytes_of_deleted(state, store), store, disk)
    }

    fn without(removed: u64, store: &LocalStore, disk: Disk) -> LocalRoom {
        let freed = removed.min(disk.used);
        let after = Disk { used: disk.used - freed, available: disk.available + freed, ..disk };
        LocalRoom {
            budget: disk.budget(),
            in_budget: disk.budget().saturating_sub(store.bytes() - removed),
            on_disk: after.room().saturating_sub(store.reserved_bytes()),
        }
    }

    pub fn bytes(self) -> u64 {
        self.in_budget.min(self.on_disk)
    }

    /// Leaves groups out until the others fit, the largest first.
    pub fn admit(self, demands: &[Demand]) -> Admission {
        let mut order = Vec::from_iter(0..demands.len());
        order.sort_by_key(|position| demands[*position].bytes());
        let mut refusals = vec![None; demands.len()];
        let mut growth = 0;
        let mut spool = 0;
        for position in order {
            let demand = demands[position];
            let needed = growth + spool + demand.bytes();
            if demand.overfills_volumes || self.on_disk == 0 {
                refusals[position] = Some(OmissionReason::DiskFull);
            } else if needed > self.bytes() {
                refusals[position] = Some(self.refusal(demand.size, needed));
            } else {
                growth += demand.growth;
                spool += demand.spool;
            }
        }
        // Most of the rest stays for the repositories, and for the backups that run beside this one.
        let spare = self.bytes() - growth - spool;
        let limits = LocalLimits {
            spool_bytes: spool + spare / 8,
            wal_bytes: spare / 16,
            full_percent: FULL_PERCENT,
        };
        Admission { refusals, growth, limits }
    }

    /// Returns the reason why `needed` bytes do not fit, for a group of `size`.
    pub(super) fn refusal(self, size: u64, needed: u64) -> OmissionReason {
        if self.on_disk < self.in_budget && needed <= self.budget {
            return OmissionReason::DiskFull;
        }
        OmissionReason::OverBudget { size, budget: self.budget }
    }
}

impl Admission {
    /// Returns the bytes of the spool, of the copy of the WAL, and of the WAL that the server retains.
    pub fn work_bytes(&self) -> u64 {
        self.limits.spool_bytes + 2 * self.limits.wal_bytes
    }
}
