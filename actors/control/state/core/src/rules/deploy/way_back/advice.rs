//! The command that takes code and data back, for messages and for the history.
//!
//! It is named only if it would find its data. It always has `--to`, so that a repetition of it undoes
//! nothing more.

use super::changes::recorded_kind;
use super::choose;
use crate::State;
use crate::rules::deploy::new_code::has_failed;
use jaco_model::entity::RevisionRecord;
use jaco_model::{DeploymentName, Revision};

impl State {
    /// Returns the command that undoes a revision which has changed data, and all later ones. For a failed
    /// one it also undoes the failures directly before it, of which it may be a retry.
    pub fn undo_command(&self, name: &DeploymentName, revision: Revision) -> Option<String> {
        Some(command(name, self.undo_target(self.revision(name, revision)?)?))
    }

    /// Returns the command that undoes the undo with this revision, which may be in progress.
    pub fn redo_command(&self, name: &DeploymentName, undo: Revision) -> String {
        command(name, self.code_before_undo(name, undo))
    }

    /// Returns the command for the data that the current revision, a plain rollback, has left as it is.
    pub fn undo_command_after_rollback(&self, name: &DeploymentName) -> Option<String> {
        let current = self.current(name).filter(|current| !current.is_undo())?;
        let restored = current.restored_from?;
        let newest = self.newest_data_change(name).filter(|newest| newest.number > restored)?;
        let to = match self.undo_target(newest) {
            Some(before_failures) if before_failures <= restored => before_failures,
            Some(_) | None => choose(self, name, restored).ok()?.to,
        };
        Some(command(name, to))
    }

    /// Returns the advice for a revision that an automatic rollback has replaced.
    pub fn ways_after_automatic_rollback(&self, name: &DeploymentName) -> String {
        self.with_undo_of_failure(name, "correct the cause and apply again")
    }

    /// Adds the undo to the advice for a failure, if new code has run in the present series of failures.
    pub(crate) fn with_undo_of_failure(&self, name: &DeploymentName, advice: &str) -> String {
        let is_in_series =
            |record: &&RevisionRecord| has_failed(record) || record.restored_from.is_some();
        let mut series = self.revisions_of(name).rev().take_while(is_in_series);
        let newest = series.find(|record| recorded_kind(record).is_some());
        match newest.filter(|record| !record.is_undo()).and_then(|record| self.undo_target(record))
        {
            Some(to) => format!(
                "{advice}; the new code may have changed the data, and `{}` takes both back",
                command(name, to)
            ),
            None => advice.to_owned(),
        }
    }

    /// Returns the earliest revision before a series of failures to which an undo can return.
    fn undo_target(&self, record: &RevisionRecord) -> Option<Revision> {
        recorded_kind(record)?;
        let name = &record.spec.name;
        let is_failed_deploy = |own: &&RevisionRecord| has_failed(own) && !own.is_undo();
        let mut series = vec![record];
        if is_failed_deploy(&record) {
            let earlier = self.revisions_of(name).rev().filter(|own| own.number < record.number);
            let changes = earlier.filter(|own| recorded_kind(own).is_some());
            series.extend(changes.take_while(is_failed_deploy));
        }
        let mut targets = series.into_iter().rev().map(|own| self.code_before(own));
        targets.find(|to| {
            // Only the undo of an undo is meant to bring discarded data back.
            (record.is_undo() || !self.is_discarded(name, *to))
                && !self.has_returned_to(name, *to)
                && choose(self, name, *to).is_ok()
        })
    }
}

pub(super) fn command(name: &DeploymentName, to: Revision) -> String {
    format!("jaco rollback {name} --restore-data --to {to}")
}
