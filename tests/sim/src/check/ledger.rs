//! The global record for raft safety checks: leaders by term, entries by position, states by index.

use jaco_raft_core::eraftpb::{Entry, EntryType};
use jaco_raft_core::{Batch, Committed, DurableLog, Members, Payload};
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum error of cluster time, in milliseconds. It allows for skew of many wall clocks plus the
/// time until an entry is on a disk.
const TIME_OFF_MAX: u64 = 240_000;

/// Observations from all members, against which each new one is checked.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// Leader by term.
    leaders: BTreeMap<u64, u64>,
    /// Term of the entry before and hash of the content, by index and term.
    entries: BTreeMap<(u64, u64), (u64, u64)>,
    /// The true time at which an entry first reached a disk, by index and term.
    written_at: BTreeMap<(u64, u64), u64>,
    /// For each committed index: the entry's term, and the earliest term in which it was committed.
    committed: BTreeMap<u64, (u64, u64)>,
    /// Highest committed index known to be durable on a majority.
    durable_index: u64,
    /// State hash and cluster time by index.
    states: BTreeMap<u64, ([u8; 32], u64)>,
    /// Raft configurations by the index of their entry.
    configurations: BTreeMap<u64, Members>,
    /// Logs of disks that were lost, by raft id.
    wiped_logs: BTreeMap<u64, DurableLog>,
    /// Set once cluster time is correct. It must then stay correct.
    pub(crate) is_time_right: bool,
    /// The newest state that any member has reached.
    pub(crate) newest: Arc<State>,
}

impl Ledger {
    /// Records the initial state and configuration.
    pub(crate) fn bootstrap(&mut self, state: &State, members: Members) {
        self.newest = Arc::new(state.clone());
        self.durable_index = state.applied_index;
        self.configurations.insert(state.applied_index, members);
    }

    /// Keeps the log of a lost disk.
    pub(crate) fn record_wiped_log(&mut self, raft_id: u64, log: DurableLog) {
        self.wiped_logs.insert(raft_id, log);
    }

    /// The log of a disk that was lost.
    pub(crate) fn wiped_log(&self, raft_id: u64) -> Option<&DurableLog> {
        self.wiped_logs.get(&raft_id)
    }

    /// Returns the newest configuration applied on any member.
    pub(crate) fn members(&self) -> Members {
        self.configurations.values().next_back().cloned().unwrap_or_default()
    }

    /// Returns the highest index that a response may depend on.
    pub(crate) fn durable_index(&self) -> u64 {
        self.durable_index
    }

    /// Returns the number of terms that had a leader.
    pub(crate) fn leader_count(&self) -> usize {
        self.leaders.len()
    }

    /// Invariant 1: at most one leader per term.
    pub(crate) fn record_leader(&mut self, term: u64, raft_id: u64) -> Result<(), String> {
        let known = *self.leaders.entry(term).or_insert(raft_id);
        if known == raft_id {
            return Ok(());
        }
        Err(format!("invariant 1: {known:x} and {raft_id:x} lead in term {term}"))
    }

    /// A new leader has everything that was committed in earlier terms (invariant 3).
    pub(crate) fn is_complete(&self, leads: u64, log: &DurableLog) -> Result<(), String> {
        let mut earlier = self.committed.iter().rev().filter(|(_, (_, in_term))| *in_term < leads);
        let Some((index, (term, _))) = earlier.next() else { return Ok(()) };
        if *index <= log.truncated.index || log.term(*index) == Some(*term) {
            return Ok(());
        }
        let found = log.term(*index);
        Err(format!("invariant 3: a leader has {found:?} at {index}, committed in term {term}"))
    }

    /// Checks a newly durable batch against all other logs (invariants 2 and 5).
    pub(crate) fn written(
        &mut self,
        batch: &Batch,
        log: &DurableLog,
        now: u64,
    ) -> Result<(), String> {
        log.validate().map_err(|error| format!("invariant 5: {error}"))?;
        for entry in &batch.entries {
            self.written_at.entry((entry.index, entry.term)).or_insert(now);
            // The batch may have compacted the preceding entry.
            let Some(before) = log.term(entry.index - 1) else { continue };
            let content = (before, hash(entry));
            let known = *self.entries.entry((entry.index, entry.term)).or_insert(content);
            if known != content {
                let (index, term) = (entry.index, entry.term);
                let (known, found) = (known.0, content.0);
                return Err(format!(
                    "invariant 2: two entries at index {index} of term {term}, after terms {known} and {found}"
                ));
            }
        }
        check_one_change(log)
    }

    /// Committed entries never change (invariant 2).
    pub(crate) fn commit(&mut self, index: u64, term: u64, in_term: u64) -> Result<(), String> {
        let (known, first) = self.committed.entry(index).or_insert((term, in_term));
        *first = in_term.min(*first);
        let known = *known;
        if known == term {
            return Ok(());
        }
        Err(format!("invariant 2: index {index} is committed in terms {known} and {term}"))
    }

    /// Records that all entries up to `index` are durable on a majority.
    pub(crate) fn mark_durable(&mut self, index: u64) {
        self.durable_index = self.durable_index.max(index);
    }

    /// Records new configurations, and checks that each changes at most one voter.
    pub(crate) fn reconfigure(&mut self, entries: &[Committed]) -> Result<(), String> {
        for entry in entries {
            let Payload::Members(members) = &entry.payload else { continue };
            let old = self.configurations.insert(entry.index, members.clone());
            if old.is_some_and(|old| old != *members) {
                return Err(format!("invariant 2: index {} makes two member lists", entry.index));
            }
            let before = self.configurations.range(..entry.index).next_back();
            let voted = before.map(|(_, before)| &before.voters[..]).unwrap_or_default();
            let gone = voted.iter().filter(|id| !members.voters.contains(id)).count();
            let come = members.voters.iter().filter(|id| !voted.contains(id)).count();
            if gone + come > 1 {
                let now = &members.voters;
                return Err(format!("invariant 8: voters change from {voted:x?} to {now:x?}"));
            }
        }
        Ok(())
    }

    /// Returns the two configurations that may have been active when `index` was committed.
    pub(crate) fn lists_at(&self, index: u64) -> impl Iterator<Item = &Members> {
        self.configurations.range(..=index).rev().take(2).map(|(_, members)| members)
    }

    /// Checks that states at the same index are equal (invariant 6) and that cluster time is
    /// monotonic (invariant 25). If `now` is given, cluster time must also be close to true time.
    pub(crate) fn record_state(&mut self, state: &State, now: Option<u64>) -> Result<(), String> {
        let Some(cluster) = &state.cluster else { return Ok(()) };
        let (index, time) = (state.applied_index, cluster.cluster_time.0);
        let here = (state.hash(), time);
        if *self.states.entry(index).or_insert(here) != here {
            return Err(format!("invariant 6: two states at index {index}"));
        }
        let before = self.states.range(..index).next_back().map_or(0, |(_, (_, before))| *before);
        let is_step = before > time + TIME_OFF_MAX;
        if before > time && !is_step {
            return Err(format!("invariant 25: cluster time goes back at index {index}"));
        }
        if index > self.newest.applied_index {
            let off = now.map_or(0, |now| time.abs_diff(self.time_of_entry(index).unwrap_or(now)));
            if self.is_time_right && off > TIME_OFF_MAX {
                return Err(format!("invariant 25: cluster time is {off} ms off at index {index}"));
            }
            self.is_time_right = off <= TIME_OFF_MAX;
            self.newest = Arc::new(state.clone());
        }
        Ok(())
    }

    /// Returns the true time at which a committed entry was first written. It got its cluster time
    /// just before, and may have waited for a majority for any time since.
    fn time_of_entry(&self, index: u64) -> Option<u64> {
        let (term, _) = self.committed.get(&index)?;
        self.written_at.get(&(index, *term)).copied()
    }
}

/// Invariant 8: at most one membership change is uncommitted.
fn check_one_change(log: &DurableLog) -> Result<(), String> {
    let is_change = |entry: &&Entry| {
        entry.index > log.hard_state.commit && entry.get_entry_type() != EntryType::EntryNormal
    };
    let changes: Vec<u64> = log.entries.iter().filter(is_change).map(|entry| entry.index).collect();
    // Allow two, because the commit index on disk may lag behind an applied change.
    if changes.len() > 2 {
        return Err(format!("invariant 8: changes of the members at {changes:?} are under way"));
    }
    Ok(())
}

/// FNV-1a over an entry's type, data and context.
fn hash(entry: &Entry) -> u64 {
    let kind = entry.entry_type.to_le_bytes();
    kind.iter()
        .chain(&entry.data)
        .chain(&entry.context)
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
            (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
        })
}
