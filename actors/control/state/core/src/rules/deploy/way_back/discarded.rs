//! The undos that are in force, and the revisions whose code and data they have discarded.
//!
//! An undo discards the revisions between its target and itself. It is in force until a later undo
//! discards it in turn, and again once that one is discarded.

use crate::State;
use jaco_model::{DeploymentName, Revision};
use std::ops::Range;

impl State {
    /// Returns true if an undo in force has taken the code and the data of a revision away.
    pub(super) fn is_discarded(&self, name: &DeploymentName, number: Revision) -> bool {
        self.discarded_revisions(name).iter().any(|discarded| discarded.contains(&number))
    }

    /// Returns a range for each undo in force, newest first. It ends at the number of that undo.
    pub(crate) fn discarded_revisions(&self, name: &DeploymentName) -> Vec<Range<Revision>> {
        let mut ranges: Vec<Range<Revision>> = Vec::new();
        for undo in self.revisions_of(name).rev().filter(|record| record.is_undo()) {
            let Some(target) = undo.restored_from else { continue };
            if ranges.last().is_none_or(|later| undo.number < later.start) {
                ranges.push(Revision(target.0 + 1)..undo.number);
            }
        }
        ranges
    }
}
