//! Proposals of this member that wait for their entry to commit.

use std::collections::BTreeMap;

use jaco_kit_core::OpId;

use crate::durable::Position;

/// Maps log positions to pending proposals.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    by_index: BTreeMap<u64, (u64, OpId)>,
}

impl Proposals {
    pub(crate) fn insert(&mut self, at: Position, op: OpId) {
        self.by_index.insert(at.index, (at.term, op));
    }

    /// Removes and returns the proposal that was committed at `at`.
    pub(crate) fn take(&mut self, at: Position) -> Option<OpId> {
        let (term, op) = self.by_index.remove(&at.index)?;
        // A different term means that another leader overwrote the entry.
        (term == at.term).then_some(op)
    }

    /// Removes all proposals, oldest first.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = OpId> + use<> {
        std::mem::take(&mut self.by_index).into_values().map(|(_, op)| op)
    }
}
