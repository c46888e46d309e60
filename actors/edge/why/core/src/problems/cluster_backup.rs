//! The problems of the cluster's backup schedule, and their ends.

use super::{Search, publishable};
use crate::node::BACKUP_GRACE;
use jaco_model::WallMs;
use jaco_model::entity::ClusterBackup;
use jaco_model::view::{Problem, ProblemKind};
use jaco_reports::{cluster_backup_status, next_cluster_backup};
use jaco_state::State;

const COMMAND: &str = "jaco status";

impl Search<'_> {
    pub(super) fn cluster_backup(&mut self) {
        if let Some(problem) = find(self.cx.state, self.cx.observed.now) {
            self.found.insert((problem.kind, problem.subject.clone()), problem);
        }
    }
}

fn find(state: &State, now: WallMs) -> Option<Problem> {
    let (kind, summary) = if let Some(cause) = cluster_backup_status(state)?.failure {
        let summary = format!("the scheduled backup of the cluster has failed: {cause}");
        (ProblemKind::BackupFailed, summary)
    } else {
        let due = next_cluster_backup(state)?;
        if now.0 < due.0.saturating_add(BACKUP_GRACE.0) {
            return None;
        }
        let summary = format!("the backup of the cluster that was due at {due} has not ended");
        (ProblemKind::BackupOverdue, summary)
    };
    let target = state.backup_settings()?.target;
    // A backup by hand does not end the problem, so its user must know what does.
    let failure = state.cluster_backup()?.failure.as_ref();
    let retry =
        failure.map(|failure| format!("; the schedule tries again by {}", failure.retry_at));
    let retry = retry.unwrap_or_default();
    let hint = match state.check_target_writable(target) {
        Ok(()) => Some(format!("try the target with `jaco backup --to {target}`{retry}")),
        Err(fault) => fault.detail("hint").map(str::to_owned),
    };
    Some(Problem {
        kind,
        subject: ClusterBackup::SUBJECT.to_owned(),
        deployment: None,
        summary: publishable(&summary),
        hint,
        command: COMMAND.to_owned(),
    })
}

/// The command tells these problems from those of a node that is called `cluster`.
pub(super) fn is_about(problem: &Problem) -> bool {
    problem.subject == ClusterBackup::SUBJECT && problem.command == COMMAND
}

pub(super) fn outcome(state: &State) -> Option<&'static str> {
    match cluster_backup_status(state) {
        None => Some("no longer has a backup schedule"),
        Some(status) => status.failure.is_none().then_some("takes its backups again"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ending, problems};
    use jaco_fixtures::{self as fixtures, START, data};
    use jaco_model::command::{Command, DataChange};
    use jaco_model::level;
    use std::sync::Arc;

    /// Applies a command at an hour, and returns the problems then.
    fn commit(state: &mut State, hour: u64, command: Command) -> Vec<Problem> {
        let index = state.applied_index + 1;
        let envelope = fixtures::envelope(index.into(), START + hour * 3_600_000, "local", command);
        jaco_state::apply(state, index, &envelope).result.unwrap();
        problems(&Arc::new(state.clone()), envelope.at)
    }

    #[test]
    fn a_backup_is_overdue_fails_and_succeeds_beside_a_node_of_the_same_name() {
        let state = &mut State::default();
        let mut node = fixtures::node("n1", "cluster", 1);
        node.facts.version = level::first_version(level::NEWEST);
        commit(state, 0, fixtures::init("c", node, None));
        commit(state, 0, Command::raise_level(level::NEWEST));
        commit(state, 0, data::change(DataChange::StoreTarget(data::target("nas"))));
        let set = [("backup.schedule", "@daily"), ("backup.to", "nas"), ("recovery_key", "age1")];
        let set = set.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        commit(state, 0, Command::ChangeSettings { set, remove: [].into() });
        assert!(commit(state, 25, Command::Resume).is_empty());
        assert_eq!(commit(state, 26, Command::Resume)[0].kind, ProblemKind::BackupOverdue);

        let due = next_cluster_backup(state).unwrap();
        let report = |failure| Command::ReportClusterBackup { node: "n1".into(), due, failure };
        let failed = commit(state, 26, report(Some("full".to_owned()))).remove(0);
        assert_eq!((failed.kind, failed.subject.as_str()), (ProblemKind::BackupFailed, "cluster"));
        let retry_at = WallMs(START + 26 * 3_600_000 + 600_000);
        assert!(failed.hint.as_ref().unwrap().ends_with(&format!("tries again by {retry_at}")));
        assert!(commit(state, 27, report(None)).is_empty());
        assert_eq!(ending(state, &failed).unwrap(), "cluster takes its backups again");
    }
}
