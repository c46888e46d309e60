//! The fate of a lost primary after the promotion of its standby (ADR 0103).
//!
//! | the old volume copy is | if |
//! |---|---|
//! | `diverged` | the promotion may have lost writes, or the copy has another fingerprint |
//! | `retired` | the promotion was lossless, or followed a clean shutdown in sync |
//! | `filling` | it has the same fingerprint, and its node gets the standby of a group that serves |
//!
//! Tested by the scheduler's `tests/scheduler/standbys/takeovers.rs`.

use super::copies;
use super::destinations::Destination;
use crate::State;
use crate::apply::{Tx, events, replay};
use crate::rules::data::data_group::DataGroup;
use jaco_model::NodeId;
use jaco_model::entity::{CopyKey, DataOperation, Divergence, Role, Takeover, VolumeCopy};

/// Keeps the data that a lost primary has just had retired.
pub(super) fn on_switch(
    tx: &mut Tx<'_>,
    before: &State,
    group: &DataGroup,
    operation: &DataOperation,
) {
    let Some(work) = operation.as_promotion() else { return };
    let Some(lost) = &work.lost else { return };
    let state = tx.state.clone();
    let now = tx.now;
    let replaced = Divergence::Replaced { data_as_of: work.data_as_of, wal_as_of: work.wal_as_of };
    let divergence = if state.predates(replay::WAL_TIMES) { None } else { Some(replaced) };
    let was_primary = |copy: &&VolumeCopy| {
        copy.key.node == lost.node && copy.role == Role::Retired && copy.changed_at == now
    };
    let takeover = takeover_by(before, operation);
    for copy in state.copies_of_group(group).filter(was_primary) {
        let kept = VolumeCopy { unsaved: None, takeover, ..copy.clone() };
        if takeover.is_some() {
            tx.state.put(kept);
        } else {
            diverge(tx, &VolumeCopy { data_as_of: lost.since, divergence, ..kept });
        }
    }
}

fn takeover_by(state: &State, operation: &DataOperation) -> Option<Takeover> {
    let fingerprint = operation.as_promotion()?.fingerprint?;
    // A disk that only claims to sync loses the end of the WAL with the power.
    let has_booted = state.standbys.get(&operation.group)?.boot.is_some();
    if has_booted || !state.expects_same_data(operation) {
        return None;
    }
    Some(Takeover { fingerprint, checked_at: None })
}

/// Compares the fingerprint that a node has found with that of the standby.
pub(super) fn on_check(tx: &mut Tx<'_>, keys: &[CopyKey], found: Option<u64>) {
    let state = tx.state.clone();
    let known = keys.iter().filter_map(|key| state.volume_copies.get(key));
    for copy in known.filter(|copy| copy.role == Role::Retired && copy.is_marked) {
        let Some(mut takeover) = copy.takeover else { continue };
        if found == Some(takeover.fingerprint) {
            takeover.checked_at.get_or_insert(tx.now);
            tx.state.put(VolumeCopy { takeover: Some(takeover), ..VolumeCopy::clone(copy) });
            tx.mark_changed(&copy.group.deployment);
        } else {
            diverge(tx, copy);
        }
    }
}

fn diverge(tx: &mut Tx<'_>, copy: &VolumeCopy) {
    copies::set_role(tx, copy, Role::Diverged);
    events::copy_diverged(tx, copy);
}

/// Makes an old primary with exactly these parts the `filling` copies of a standby, and returns them.
pub(super) fn reuse(
    tx: &mut Tx<'_>,
    group: &DataGroup,
    node: &NodeId,
    parts: &[Destination],
) -> Option<Vec<CopyKey>> {
    let state = tx.state.clone();
    let pairs =
        state.old_primaries(node).iter().rev().find_map(|set| paired(&state, set, parts))?;
    // It is the way back from a primary that does not start.
    if state.is_group_stopped(group) || !state.is_group_serving(group) {
        return None;
    }
    let mut keys = Vec::new();
    for (copy, destination) in pairs {
        let part = destination.part.clone();
        let reused = VolumeCopy { group: group.key.clone(), part, ..copy.clone() };
        copies::set_role(tx, &reused, Role::Filling);
        keys.push(reused.key);
    }
    Some(keys)
}

fn paired<'a>(
    state: &State,
    set: &[&'a VolumeCopy],
    parts: &'a [Destination],
) -> Option<Vec<(&'a VolumeCopy, &'a Destination)>> {
    if set.len() != parts.len() || !set.iter().all(|copy| state.is_redundant(copy)) {
        return None;
    }
    let mut pairs = Vec::new();
    for part in parts {
        pairs.push((*set.iter().find(|copy| copy.key.name == part.name)?, part));
    }
    Some(pairs)
}
