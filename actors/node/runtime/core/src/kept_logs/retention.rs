//! Decides which kept lines go: those of old logs, then the oldest of the largest service.
//!
//! A log without lines stays as a record of its gaps, so that readers can name what is missing.

use super::record::{GapCause, KeptLog, Span};
use crate::LogSettings;
use jaco_model::entity::Trigger;
use jaco_model::{Millis, WallMs};
use std::borrow::Cow;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};

/// The unit in which files take space. A log's directory and its record take one each.
const BLOCK_BYTES: u64 = 4 << 10;
/// Each log counts as this share of the size limit at least, which bounds the records in memory.
const LOGS_MAX: u64 = 25_000;
/// The number of records of dropped logs, and the time for which they outlive the age limit.
const DROPPED_MAX: usize = 1_000;
const DROPPED_FOR: Millis = Millis::secs(90 * 86_400);
/// The free space that logs leave, as (percent, bytes). Disk pressure begins a little below it.
const DISK_RESERVE: (u64, u64) = (12, 12 << 30);
/// A shortage of space leaves this much. It would not help the disk, and may explain the shortage.
const SPARED_BYTES: u64 = 10_000_000;
/// Packing waits for this pause in the removals, but no longer than the second time.
const PACK_AFTER: (Millis, Millis) = (Millis::secs(10), Millis::secs(120));

/// A step of [`retain`], with the position of a log in its input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Stores this record, and removes the parts that it lacks.
    Replace(usize, Box<KeptLog>),
    Remove(usize),
}

/// Returns true if the logs that were removed from `oldest` to `newest` should be packed. During a
/// rollout, that would take processor time from the containers that start.
pub fn is_time_to_pack(oldest: WallMs, newest: WallMs, now: WallMs) -> bool {
    let (pause, longest) = PACK_AFTER;
    // The clock may have been set back.
    now.0.abs_diff(newest.0) >= pause.0 || now.0.abs_diff(oldest.0) >= longest.0
}

/// Returns the bytes that kept logs should free on a disk.
pub fn disk_shortfall(used_bytes: u64, available_bytes: u64) -> u64 {
    let (percent, bytes) = DISK_RESERVE;
    let reserve = (used_bytes.saturating_add(available_bytes) / 100 * percent).min(bytes);
    reserve.saturating_sub(available_bytes)
}

/// Returns the changes that bring packed logs, given oldest first, within the limits. Removals come
/// last, because a replaced record may take over their gaps.
pub fn retain(
    logs: &[&KeptLog],
    settings: LogSettings,
    shortfall_bytes: u64,
    now: WallMs,
) -> Vec<Change> {
    let mut plan = Plan {
        before: logs,
        after: logs.iter().map(|log| Some(Cow::Borrowed(*log))).collect(),
        least_bytes: settings.max_bytes / LOGS_MAX,
    };
    for (index, log) in logs.iter().enumerate() {
        if log.removed_at.after(settings.max_age) <= now {
            while plan.bytes(index) > 0 {
                plan.drop_oldest_part(index, &GapCause::Expired);
            }
        }
    }
    plan.shrink_to(settings.max_bytes, &GapCause::OverSize);
    plan.least_bytes = 0;
    let used_bytes: u64 = logs.iter().map(|log| disk_bytes(log)).sum();
    let room_bytes = used_bytes.saturating_sub(shortfall_bytes).max(SPARED_BYTES);
    plan.shrink_to(room_bytes, &GapCause::DiskShort);
    plan.merge_dropped(|log| log.removed_at.after(settings.max_age).after(DROPPED_FOR) <= now);
    plan.changes()
}

struct Plan<'a> {
    before: &'a [&'a KeptLog],
    after: Vec<Option<Cow<'a, KeptLog>>>,
    /// The least that a log counts.
    least_bytes: u64,
}

impl Plan<'_> {
    fn bytes(&self, index: usize) -> u64 {
        match self.after[index].as_deref().map_or(0, disk_bytes) {
            0 => 0,
            bytes => bytes.max(self.least_bytes),
        }
    }

    fn shrink_to(&mut self, limit_bytes: u64, cause: &GapCause) {
        let mut total: u64 = (0..self.after.len()).map(|index| self.bytes(index)).sum();
        if total <= limit_bytes {
            return;
        }
        let mut services: BTreeMap<_, (u64, VecDeque<usize>)> = BTreeMap::new();
        for (index, log) in self.before.iter().enumerate() {
            let (bytes, logs) = services.entry((&log.deployment, &log.service)).or_default();
            *bytes += self.bytes(index);
            logs.push_back(index);
        }
        let mut by_size: BinaryHeap<_> = services.into_values().collect();
        while total > limit_bytes
            && let Some((service_bytes, mut logs)) = by_size.pop()
        {
            let Some(&oldest) = logs.front() else { continue };
            let log_bytes = self.bytes(oldest);
            if log_bytes == 0 {
                logs.pop_front();
            } else {
                self.drop_oldest_part(oldest, cause);
            }
            let freed = log_bytes - self.bytes(oldest);
            total -= freed;
            by_size.push((service_bytes - freed, logs));
        }
    }

    fn drop_oldest_part(&mut self, index: usize, cause: &GapCause) {
        let Some(log) = self.after[index].as_mut().map(Cow::to_mut) else { return };
        if !log.parts.is_empty() {
            let part = log.parts.remove(0);
            log.add_gap(part.span, cause.clone());
        }
        if !log.parts.is_empty() {
            return;
        }
        // The lines of the other gaps would be gone by now as well.
        let others = log.gaps.extract_if(.., |gap| !gap.cause.is_retention());
        if let Some(span) = others.map(|gap| gap.span).reduce(Span::union) {
            log.add_gap(span, cause.clone());
        }
        if log.gaps.is_empty() {
            self.after[index] = None;
        }
    }

    /// Leaves one record of dropped logs for each replica, and for the runs with the same readers.
    fn merge_dropped(&mut self, is_forgotten: impl Fn(&KeptLog) -> bool) {
        let mut newest = BTreeMap::new();
        for (index, original) in self.before.iter().enumerate().rev() {
            let Some(log) = self.after[index].take_if(|log| is_dropped(log)) else { continue };
            if is_forgotten(original) {
                continue;
            }
            let key = (&original.deployment, &original.service, Series::of(original));
            let heir = newest.get(&key).and_then(|heir: &usize| self.after[*heir].as_mut());
            if let Some(heir) = heir {
                for gap in &log.gaps {
                    heir.to_mut().add_gap(gap.span, gap.cause.clone());
                }
            } else if newest.len() < DROPPED_MAX {
                newest.insert(key, index);
                self.after[index] = Some(log);
            }
        }
    }

    fn changes(self) -> Vec<Change> {
        let change = |(index, log)| match log {
            Some(Cow::Borrowed(_)) => None,
            Some(Cow::<KeptLog>::Owned(log)) => Some(Change::Replace(index, Box::new(log))),
            None => Some(Change::Remove(index)),
        };
        let mut changes: Vec<_> = self.after.into_iter().enumerate().filter_map(change).collect();
        changes.sort_by_key(|change| matches!(change, Change::Remove(_)));
        changes
    }
}

/// The logs of a service that the same targets select and the same callers may read.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Series<'a> {
    Replica(&'a str),
    ScheduledRuns,
    OneOffRuns { needs_privilege: bool },
    UnknownRuns,
}

impl Series<'_> {
    fn of(log: &KeptLog) -> Series<'_> {
        let replica = Series::Replica(log.instance.replica.as_str());
        let Some(run) = &log.run else { return replica };
        match run.trigger {
            Some(Trigger::Revision) => replica,
            Some(Trigger::Schedule { .. }) => Series::ScheduledRuns,
            Some(Trigger::Command) => Series::OneOffRuns { needs_privilege: run.needs_privilege },
            None => Series::UnknownRuns,
        }
    }
}

fn is_dropped(log: &KeptLog) -> bool {
    log.parts.is_empty()
        && !log.gaps.is_empty()
        && log.gaps.iter().all(|gap| gap.cause.is_retention())
}

/// Returns the space that dropping a log would free.
fn disk_bytes(log: &KeptLog) -> u64 {
    if is_dropped(log) {
        return 0;
    }
    let blocks: u64 = log.parts.iter().map(|part| part.bytes.div_ceil(BLOCK_BYTES)).sum();
    (blocks + 2) * BLOCK_BYTES
}

#[cfg(test)]
mod tests;
