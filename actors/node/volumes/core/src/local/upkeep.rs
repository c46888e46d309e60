//! The removal of local backups: by age, on request, for the budget, and from a disk that fills.
//!
//! No step needs a leader or an agent. Those that free space at once need no write either.

use super::budget::Disk;
use super::store::{LocalRecord, LocalStore};
use jaco_model::local_backup::{LOCAL_KEPT, LocalBackup, RepositoryKey};
use jaco_model::retired_deployment::RetiredPhase;
use jaco_model::{Millis, WallMs};
use jaco_queries::{is_local_backup_read, needed_local_backups};
use jaco_state::State;

/// The time for which a deploy backup stays whose request this node's state does not have.
const UNKNOWN_KEPT: Millis = Millis::secs(3_600);

/// This part of the budget is kept free, because a deploy backup cannot wait for a prune.
const HEADROOM_DIVISOR: u64 = 5;

/// One change to the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Upkeep {
    RemoveStray(String),
    /// Removes a repository with its record, and ends all work on it.
    Evict(RepositoryKey),
    /// Like [`Upkeep::Evict`], because the state asks for it.
    Erase(RepositoryKey),
    /// Removes a repository that is not in use, with its record.
    Remove(RepositoryKey),
    /// Like [`Upkeep::Remove`], but keeps the record, which has the time of the next backup.
    Clear(RepositoryKey),
    /// Leaves only these backups in the record. A prune then frees the space of the others.
    Keep(RepositoryKey, Vec<LocalBackup>),
}

/// The time by which backups expire. None does while it is in doubt.
#[derive(Clone, Copy)]
struct ExpiryClock {
    now: WallMs,
    is_in_doubt: bool,
}

impl ExpiryClock {
    /// A time far in the future is from a wrong clock, and must not keep a backup for ever.
    fn is_older(self, time: WallMs, age: Millis) -> bool {
        !self.is_in_doubt && time.0.abs_diff(self.now.0) > age.0
    }

    fn has_reached(self, time: WallMs) -> bool {
        !self.is_in_doubt && time <= self.now
    }
}

/// Returns the most urgent change. `is_in_use` tells whether an agent reads or writes a repository.
pub fn next_upkeep(
    state: &State,
    store: &LocalStore,
    disk: Disk,
    is_in_use: impl Fn(&RepositoryKey) -> bool,
    now: WallMs,
) -> Option<Upkeep> {
    let clock = ExpiryClock { now, is_in_doubt: store.doubts_clock };
    let is_erased = |key: &&RepositoryKey| {
        state.local_repositories.get(*key).is_some_and(|copy| copy.is_erased)
            || has_ended_with_deployment(state, key, clock)
    };
    if let Some(key) = store.records.keys().find(is_erased) {
        return Some(Upkeep::Erase(key.clone()));
    }
    if disk.is_under_pressure()
        && let Some(eviction) = eviction(state, store)
    {
        return Some(eviction);
    }
    if let Some(stray) = store.strays.iter().find(|own| clock.is_older(own.changed_at, LOCAL_KEPT))
    {
        return Some(Upkeep::RemoveStray(stray.directory.clone()));
    }
    let mut idle = Vec::from_iter(store.records.values());
    idle.retain(|record| !is_in_use(&record.repository.key));
    let expiry = idle.iter().find_map(|record| expiry(state, record, clock));
    expiry.or_else(|| step_for_budget(state, store, &idle, disk.budget(), now))
}

/// Returns the removal of a deleted deployment's repository, the oldest first.
pub fn removal_for_room(state: &State, store: &LocalStore) -> Option<Upkeep> {
    if let Some(stray) = store.strays.iter().min_by_key(|stray| stray.changed_at) {
        return Some(Upkeep::RemoveStray(stray.directory.clone()));
    }
    let oldest = deleted(state, store).min_by_key(|record| record.repository.attempted_at)?;
    Some(Upkeep::Evict(oldest.repository.key.clone()))
}

/// Returns the bytes that [`removal_for_room`] can free.
pub(super) fn bytes_of_deleted(state: &State, store: &LocalStore) -> u64 {
    let strays = store.strays.iter().map(|stray| stray.bytes);
    strays.chain(deleted(state, store).map(|record| record.bytes)).sum()
}

fn deleted<'a>(state: &'a State, store: &'a LocalStore) -> impl Iterator<Item = &'a LocalRecord> {
    store.records.values().filter(move |record| {
        record.bytes > 0 && is_deleted(state, &record.repository.key) && !is_read(state, record)
    })
}

/// A deletion that keeps the volumes counts too, or many such previews could displace a live site.
fn is_deleted(state: &State, key: &RepositoryKey) -> bool {
    state.live_spec(&key.deployment).is_none()
        || state.incarnation_of(&key.deployment) != Some(key.incarnation)
}

fn is_read(state: &State, record: &LocalRecord) -> bool {
    record.repository.backups.iter().any(|own| is_local_backup_read(state, &own.backup.id))
}

/// The services need the disk more than any backup. The source of a restore goes last.
fn eviction(state: &State, store: &LocalStore) -> Option<Upkeep> {
    removal_for_room(state, store).or_else(|| {
        let filled = store.records.values().filter(|record| record.bytes > 0);
        let largest = filled.max_by_key(|record| (!is_read(state, record), record.bytes))?;
        Some(Upkeep::Evict(largest.repository.key.clone()))
    })
}

/// The backups of a retired deployment end with it, also while no leader records its expiry.
fn has_ended_with_deployment(state: &State, key: &RepositoryKey, clock: ExpiryClock) -> bool {
    state.retirement_of(key).is_some_and(|retired| match retired.phase {
        RetiredPhase::Kept => clock.has_reached(retired.expires_at) && !state.is_paused(),
        RetiredPhase::Recovered => false,
        RetiredPhase::Erased => true,
    })
}

fn expiry(state: &State, record: &LocalRecord, clock: ExpiryClock) -> Option<Upkeep> {
    let repository = &record.repository;
    let key = &repository.key;
    if record.is_damaged && !is_read(state, record) {
        return Some(Upkeep::Remove(key.clone()));
    }
    let kept = unexpired(state, record, clock);
    if !kept.is_empty() || record.keeps_all_until.is_some_and(|until| !clock.has_reached(until)) {
        return (kept.len() < repository.backups.len()).then(|| Upkeep::Keep(key.clone(), kept));
    }
    // The record of data that is still here changes each night.
    let last_attempt = record.began_at.unwrap_or(repository.attempted_at);
    let is_unneeded = is_deleted(state, key) && record.spooled_volumes.is_empty();
    if is_unneeded || clock.is_older(last_attempt, LOCAL_KEPT) {
        return Some(Upkeep::Remove(key.clone()));
    }
    (record.bytes > 0 || !repository.backups.is_empty()).then(|| Upkeep::Clear(key.clone()))
}

/// The newest backup stays even if no deploy needs it, because the next one builds on it.
fn unexpired(state: &State, record: &LocalRecord, clock: ExpiryClock) -> Vec<LocalBackup> {
    let key = &record.repository.key;
    let backups = &record.repository.backups;
    let needed = needed_local_backups(state, key);
    let is_wanted = |own: &LocalBackup| match own.request {
        Some(request) if !needed.contains(&request) => {
            !clock.is_older(own.backup.time, UNKNOWN_KEPT) && !has_request(state, key, request)
        }
        Some(_) | None => true,
    };
    let stays = |own: &&LocalBackup| {
        let is_expired = clock.is_older(own.backup.time, LOCAL_KEPT);
        (!is_expired && (backups.last() == Some(*own) || is_wanted(own)))
            || is_local_backup_read(state, &own.backup.id)
    };
    backups.iter().filter(stays).cloned().collect()
}

/// Returns true if the state has the result of a request.
fn has_request(state: &State, key: &RepositoryKey, request: u64) -> bool {
    let mut codes = state.revisions_of(&key.deployment).filter_map(|own| own.new_code.as_ref());
    codes.any(|code| code.request == request && !code.awaits_backups())
}

/// Keeps the headroom free, and makes room for a group that was left out.
fn step_for_budget(
    state: &State,
    store: &LocalStore,
    idle: &[&LocalRecord],
    budget: u64,
    now: WallMs,
) -> Option<Upkeep> {
    let free = budget.saturating_sub(store.bytes() - store.reserved_bytes());
    let mut live = Vec::from_iter(store.records.values());
    live.retain(|record| !is_deleted(state, &record.repository.key));
    let share = budget / live.len().max(1) as u64;
    let is_starved =
        |own: &&LocalRecord| own.bytes_wanted > free && own.bytes + own.bytes_wanted <= share;
    let has_starved = live.iter().any(is_starved);
    // Old backups are not given up for a group that would not fit without them either.
    let attainable = budget.saturating_sub(live.iter().map(|record| least_bytes(record)).sum());
    let has_hopeful = live.iter().any(|own| (free + 1..=attainable).contains(&own.bytes_wanted));
    if free >= budget / HEADROOM_DIVISOR && !has_starved && !has_hopeful {
        return None;
    }
    if let Some(removal) = removal_for_room(state, store) {
        return Some(removal);
    }
    // The space of the last step is not free yet.
    if store.records.values().any(|record| record.is_prunable(now)) {
        return None;
    }
    let mut by_size = idle.to_vec();
    by_size.sort_by_key(|record| std::cmp::Reverse(record.bytes));
    if let Some(step) = by_size.iter().find_map(|record| without_oldest(state, record)) {
        return Some(step);
    }
    let largest = by_size.into_iter().find(|record| !is_read(state, record))?;
    let must_go = has_starved && largest.bytes > share;
    must_go.then(|| Upkeep::Clear(largest.repository.key.clone()))
}

/// Estimates the size of a repository that has only its newest backup.
fn least_bytes(record: &LocalRecord) -> u64 {
    record.repository.backups.last().map_or(0, |newest| newest.backup.size.min(record.bytes))
}

/// Drops the oldest backup that is not the newest, and that neither a deploy nor a reader needs.
fn without_oldest(state: &State, record: &LocalRecord) -> Option<Upkeep> {
    let key = &record.repository.key;
    let needed = needed_local_backups(state, key);
    let (_, older) = record.repository.backups.split_last()?;
    let position = older.iter().position(|own| {
        own.request.is_none_or(|request| !needed.contains(&request))
            && !is_local_backup_read(state, &own.backup.id)
    })?;
    let mut kept = record.repository.backups.clone();
    kept.remove(position);
    Some(Upkeep::Keep(key.clone(), kept))
}
