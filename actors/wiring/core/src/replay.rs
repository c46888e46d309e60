//! [`Replayed`]: a stored log, read without raft, to continue it or to compare it with another.

use crate::snapshot::{decode_state, first_snapshot};
use crate::step::Error;
use jaco_codec::entry::decode;
use jaco_membership_core::lineage::continuation;
use jaco_membership_core::messages::LineageReport;
use jaco_model::command::{Command, Envelope, Rescue};
use jaco_model::entity::{Lineage, LogOutline, Recovery, RecoveryKind};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use jaco_queries::user_commands_after;
use jaco_raft_core::{DurableLog, Payload, Position, SnapshotFile};
use jaco_state::{State, host_of};
use jaco_views::SurvivorView;
use std::collections::{BTreeMap, BTreeSet};

/// The states that a log leads to.
#[derive(Debug)]
pub struct Replayed {
    /// The state at the commit index on disk.
    committed: State,
    /// The state at the last entry. Entries beyond the commit index may have been committed too.
    pub state: State,
    /// Has every term that is still in the log.
    outline: LogOutline,
    term: u64,
}

impl Replayed {
    /// Applies all entries to the state in `snapshot`.
    ///
    /// # Errors
    /// If the snapshot or an entry cannot be decoded.
    pub fn new(log: &DurableLog, snapshot: &[u8]) -> Result<Replayed, Error> {
        let mut state = match log.snapshot.at.index {
            0 => State::default(),
            index => decode_state(index, snapshot)?,
        };
        let commit = log.hard_state.commit;
        let mut committed = None;
        for (index, payload) in log.payloads() {
            if index > commit {
                committed.get_or_insert_with(|| state.clone());
            }
            match payload {
                Payload::Command(data) => {
                    let envelope =
                        decode(&data).map_err(|source| Error::Decode { index, source })?;
                    jaco_state::apply(&mut state, index, &envelope);
                }
                Payload::Members(members) => {
                    _ = jaco_state::apply_members(&mut state, index, &members.voters)
                }
            }
        }
        let committed = committed.unwrap_or_else(|| state.clone());
        let Position { index, term } = log.truncated;
        let positions = log.entries.iter().map(|entry| (entry.term, entry.index));
        let terms: BTreeMap<u64, u64> = [(term, index)].into_iter().chain(positions).collect();
        let outline = LogOutline {
            commit,
            audited: jaco_queries::audited(&committed),
            terms: Vec::from_iter(terms),
        };
        Ok(Replayed { committed, state, outline, term: log.hard_state.term })
    }

    /// Describes the log of the node `me`.
    pub fn describe(&self, me: &NodeId, lineage: Lineage) -> SurvivorView {
        let (last_term, last_index) = self.outline.last();
        SurvivorView {
            host: host_of(&self.state, me),
            epoch: lineage.epoch,
            term: self.term,
            last_term,
            last_index,
            commit: self.outline.commit,
            applied: self.committed.applied_index,
            state_hash: hex::encode(self.committed.hash()),
            changed_at: self.committed.cluster_time().to_string(),
        }
    }

    /// Describes the user commands beyond the commit index.
    pub fn uncommitted(&self) -> Vec<String> {
        user_commands_after(&self.state, self.outline.commit, self.outline.audited)
    }

    /// Commits the whole log, and returns the first snapshot of `lineage` with `node` as its only
    /// voter. `reachable` are the other survivors.
    ///
    /// # Errors
    /// If the log does not have `node` as a member.
    pub fn rescue(
        &self,
        (node, raft_id): (NodeId, u64),
        lineage: Lineage,
        reachable: BTreeSet<NodeId>,
        now: WallMs,
    ) -> Result<SnapshotFile, Fault> {
        let mut from = self.outline.clone();
        from.terms.retain(|(_, index)| *index >= self.outline.commit);
        let mut state = self.state.clone();
        let index = from.last().1 + 1;
        let recovery = Recovery { lineage, kind: RecoveryKind::Rescue, from, absent: [].into() };
        let command = Command::Rescue(Box::new(Rescue { node, raft_id, recovery, reachable }));
        jaco_state::apply(&mut state, index, &Envelope::offline(now, command)).result?;
        first_snapshot(&state, self.term + 1, raft_id)
            .map_err(|error| Fault::new(ErrorCode::Internal, error.to_string()))
    }

    /// Describes the user commands of this log that the reporting lineage lacks. An entry beyond the
    /// commit index counts, because its client may have been told that it was committed.
    pub fn lacking_in(&self, own: Lineage, report: &LineageReport) -> Vec<String> {
        if let Some(Recovery { from, .. }) = continuation(own, report) {
            // An entry that differs from one which they have committed was never committed.
            let index = from.commit.max(from.common_index(&self.outline));
            return user_commands_after(&self.state, index, from.audited);
        }
        // Each side was rescued. The two logs were one until the first of those rescues.
        let mut pairs = self.state.recoveries.values().zip(&report.recoveries);
        let Some((own, theirs)) = pairs.find(|(own, theirs)| own.lineage != theirs.lineage) else {
            return Vec::new();
        };
        let audited = own.from.audited.min(theirs.from.audited);
        user_commands_after(&self.state, own.from.common_index(&theirs.from), audited)
    }
}
