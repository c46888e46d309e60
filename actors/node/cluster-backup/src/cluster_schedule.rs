//! The backups that the leader takes on the cluster's `backup.schedule`.
//!
//! The state says which one is due, and nothing is recorded before its end. So the next leader
//! repeats a backup that was cut.

use crate::remote::Label;
use crate::schedule::{CHECK_EVERY, REPORT_EVERY, incomplete};
use crate::take::{Backups, Source};
use jaco_endpoints::view::BackupImages;
use jaco_model::command::Command;
use jaco_model::{Fault, WallMs};
use jaco_queries::due_cluster_backup;
use jaco_state::BackupSettings;
use jaco_targets::Patience;

impl Backups {
    pub(crate) async fn run_cluster_schedule(&self) {
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            let Some(report) = self.take_if_due().await else { continue };
            // Without its report, the backup would be taken again and again.
            while self.member.propose(report.clone()).await.is_err() {
                tokio::time::sleep(REPORT_EVERY).await;
            }
        }
    }

    /// Returns the report of the attempt, if there was one.
    async fn take_if_due(&self) -> Option<Command> {
        let node = self.member.me()?;
        let now = self.member.time_as_leader()?;
        due_cluster_backup(&self.member.states().borrow(), now)?;
        // A leader that is new or cut off may lack the report of another.
        let source = self.member.source().await.ok()?;
        if source.leader.as_ref() != Some(&node) {
            return None;
        }
        let state = source.state.clone();
        let due = due_cluster_backup(&state, now)?;
        let outcome = self.store_in_target(source, state.backup_settings()?, due).await;
        let failure = outcome.err().map(|fault| fault.message);
        if let Some(error) = &failure {
            tracing::error!(target: crate::LOG_TARGET, error, "the scheduled backup of the cluster has failed");
        }
        Some(Command::ReportClusterBackup { node, due, failure })
    }

    /// Uploads a backup, and only then removes the oldest ones.
    async fn store_in_target(
        &self,
        source: Source,
        settings: BackupSettings<'_>,
        due: WallMs,
    ) -> Result<(), Fault> {
        let recipients = self.required_recipients(&source.state, Vec::new())?;
        let destination = self.destination(settings.target, Patience::brief()).await?;
        let prepared = self.prepare(source, recipients, BackupImages::Needed).await?;
        let missing = prepared.meta.missing.clone();
        let label = Label { is_cluster_wide: true, ..self.label(&prepared, Some(due)) };
        // The names order the backups of all nodes, so they must not follow this host's clock.
        let now = self.member.time_as_leader().unwrap_or(due);
        let (name, _) = destination.upload(prepared.stream(None), &label, now).await?;
        tracing::info!(target: crate::LOG_TARGET, to = settings.target, name, "a backup was uploaded");
        self.record(label.snapshot_index, label.is_complete).await;
        destination.forget((&name, &label), settings.keep, now).await?;
        match missing.as_slice() {
            [] => Ok(()),
            [first, rest @ ..] => Err(incomplete(first, rest.len())),
        }
    }
}
