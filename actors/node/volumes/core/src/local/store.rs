//! [`LocalStore`]: a node's records of its repositories, and the reports that copy them to the state.

use jaco_model::command::DataReport;
use jaco_model::local_backup::{LocalRepository, RepositoryKey};
use jaco_model::new_code::DeployBackup;
use jaco_model::{DeploymentName, Millis, NodeId, ServiceName, WallMs};
use jaco_state::State;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// An attempt this long after the one before is no retry of it.
const RETRIES_END_AFTER: Millis = Millis::secs(6 * 3_600);

/// All that a node has in its directory of local backups.
#[derive(Clone, Debug, Default)]
pub struct LocalStore {
    pub records: BTreeMap<RepositoryKey, LocalRecord>,
    pub strays: Vec<Stray>,
    /// The bytes that each running backup may take for its spools and retained WAL.
    pub reserved: BTreeMap<RepositoryKey, u64>,
    /// The results of the deploy backups that the state still awaits, by their requests.
    pub outcomes: BTreeMap<(DeploymentName, u64), DeployBackup>,
    /// The repositories that were removed for space, until the state has that.
    pub evicted: BTreeSet<RepositoryKey>,
    /// The repositories whose running backup has more to store than a deploy can wait for.
    pub lengthy: BTreeSet<RepositoryKey>,
    /// Nothing expires by age while this is set. See [`super::SteadyClock`].
    pub doubts_clock: bool,
}

/// The directory of a repository of another cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stray {
    /// Relative to the store.
    pub directory: String,
    pub bytes: u64,
    pub changed_at: WallMs,
}

/// The file beside a repository. Only `repository` is reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalRecord {
    pub repository: LocalRepository,
    /// The present size, which a running backup raises with each write.
    #[serde(skip)]
    pub bytes: u64,
    /// The start of the last attempt, even if that has not ended.
    #[serde(default)]
    pub began_at: Option<WallMs>,
    /// The attempts in a row that need a retry. One counts from its start, so a crash backs off too.
    #[serde(default)]
    pub failures: u32,
    /// The repository may have snapshots or packs that no listed backup needs.
    #[serde(default)]
    pub needs_prune: bool,
    /// The size of each part in the last backup that has it, by its directory there.
    #[serde(default)]
    pub part_sizes: BTreeMap<String, u64>,
    /// The services whose pause was too long in the last nightly attempt.
    #[serde(default)]
    pub too_slow: BTreeSet<ServiceName>,
    /// The bytes that the smallest group needs which the last attempt has left out for the budget.
    #[serde(default)]
    pub bytes_wanted: u64,
    /// Set after a record was lost. No snapshot is removed until those that it may have listed expire.
    #[serde(default)]
    pub keeps_all_until: Option<WallMs>,
    #[serde(default)]
    pub is_damaged: bool,
    /// The engine's volumes beside which an agent that was killed may have left a spool.
    #[serde(default)]
    pub spooled_volumes: BTreeSet<String>,
}

impl LocalRecord {
    pub fn new(key: RepositoryKey) -> LocalRecord {
        LocalRecord::of(LocalRepository {
            key,
            backups: Vec::new(),
            size: 0,
            attempted_at: WallMs(0),
            omissions: Vec::new(),
            is_erased: false,
        })
    }

    pub fn of(repository: LocalRepository) -> LocalRecord {
        LocalRecord {
            bytes: repository.size,
            repository,
            began_at: None,
            failures: 0,
            needs_prune: false,
            part_sizes: BTreeMap::new(),
            too_slow: BTreeSet::new(),
            bytes_wanted: 0,
            keeps_all_until: None,
            is_damaged: false,
            spooled_volumes: BTreeSet::new(),
        }
    }

    /// Notes an attempt before it writes anything, so that a restarted daemon removes its leftovers.
    pub fn begin(&mut self, now: WallMs) {
        if self.began_at.is_none_or(|last| last.0.abs_diff(now.0) > RETRIES_END_AFTER.0) {
            self.failures = 0;
        }
        self.began_at = Some(now);
        self.failures += 1;
        self.needs_prune = true;
    }

    /// Notes that the files of the repository are gone.
    pub fn clear(&mut self) {
        self.repository.backups.clear();
        self.repository.size = 0;
        self.bytes = 0;
        self.part_sizes.clear();
        self.needs_prune = false;
        self.keeps_all_until = None;
        self.is_damaged = false;
    }

    pub fn keeps_all(&self, now: WallMs) -> bool {
        self.keeps_all_until.is_some_and(|until| now < until)
    }

    /// Returns true if a prune would free space. A repository without backups is removed instead.
    pub fn is_prunable(&self, now: WallMs) -> bool {
        self.needs_prune && !self.repository.backups.is_empty() && !self.keeps_all(now)
    }

    /// Returns true if [`super::LocalWork::Prune`] has snapshots or spools to remove.
    pub(super) fn has_leftovers(&self, now: WallMs) -> bool {
        self.is_prunable(now) || !self.spooled_volumes.is_empty()
    }

    /// Returns false before the first attempt has ended.
    fn is_reported(&self) -> bool {
        self.repository.attempted_at != WallMs(0)
    }
}

impl LocalStore {
    /// Returns the bytes that count for the budget.
    pub fn bytes(&self) -> u64 {
        let own: u64 = self.records.values().map(|record| record.bytes).sum();
        let strays: u64 = self.strays.iter().map(|stray| stray.bytes).sum();
        own + strays + self.reserved_bytes()
    }

    pub fn reserved_bytes(&self) -> u64 {
        self.reserved.values().sum()
    }

    /// Returns the reports that the state lacks, in the order in which they are sent. A deploy backup
    /// follows the record that lists it.
    pub fn due_reports(&self, state: &State, me: &NodeId) -> Vec<DataReport> {
        let mut reports = Vec::new();
        for key in state.local_repositories.keys().filter(|key| key.node == *me) {
            if !self.records.get(key).is_some_and(LocalRecord::is_reported) {
                let is_for_space = self.evicted.contains(key);
                reports.push(DataReport::LocalRepositoryGone { key: key.clone(), is_for_space });
            }
        }
        for (key, record) in self.records.iter().filter(|(_, record)| record.is_reported()) {
            let copy = state.local_repositories.get(key);
            if copy.is_none_or(|copy| !copy.is_erased && **copy != record.repository) {
                reports.push(DataReport::LocalRepository(Box::new(record.repository.clone())));
            }
        }
        for ((deployment, request), outcome) in &self.outcomes {
            reports.push(DataReport::DeployBackup {
                deployment: deployment.clone(),
                request: *request,
                outcome: outcome.clone(),
            });
        }
        reports
    }

    /// Drops the results and evictions that the state no longer awaits.
    pub fn forget_reported(&mut self, state: &State, me: &NodeId) {
        self.evicted.retain(|key| {
            state.local_repositories.get(key).is_some_and(|copy| !copy.backups.is_empty())
        });
        if self.outcomes.is_empty() {
            return;
        }
        let pending = state.pending_deploy_backups(me);
        self.outcomes.retain(|(deployment, request), _| {
            pending.iter().any(|(name, code)| *name == deployment && code.request == *request)
        });
    }
}
