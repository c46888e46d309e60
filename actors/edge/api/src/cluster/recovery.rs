//! Handlers for backups, for the rescue of a lost majority, and for the end of a restore's pause.

use crate::access::caller::Caller;
use crate::server::backend::Membership;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, rfc3339};
use crate::server::stream::Downloading;
use futures_util::{StreamExt, stream};
use jaco_endpoints::view::{
    BackupRow, BackupView, JoinView, RecoveryView, ResumedView, UploadedBackupView,
};
use jaco_endpoints::{DiscardLog, RecoverCluster, ResumeCluster, TakeBackup, UploadBackup};
use jaco_model::NodeId;
use jaco_model::command::Command;
use jaco_model::entity::{BackupSchedule, ClusterBackup, Node};
use jaco_reports::cluster_backup_status;
use jaco_state::State;
use std::sync::Arc;
use std::time::Duration;

/// The end of a backup waits this long for its audit event.
const RECORD_TIMEOUT: Duration = Duration::from_secs(3);

impl Handle for TakeBackup {
    async fn handle(
        self,
        api: Arc<Api>,
        request: RequestContext,
    ) -> ApiResult<Downloading<BackupView>> {
        api.state()?;
        let (view, parts) = api.backend.backup(self.body).await?;
        // An error ends the response, so only a whole backup gets here.
        let record = stream::iter([view.clone()]).filter_map(move |view| {
            let api = api.clone();
            let request = request.clone();
            async move {
                record(&api, &request, &view).await;
                None
            }
        });
        Ok((view, parts.chain(record).boxed_local()))
    }
}

impl Handle for UploadBackup {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<UploadedBackupView> {
        api.state()?;
        let view = api.backend.upload_backup(self.body).await?;
        record(&api, &request, &view.backup).await;
        Ok(view)
    }
}

/// Audits a whole backup, if the cluster can write. The backup is valid without the event.
async fn record(api: &Api, request: &RequestContext, view: &BackupView) {
    if api.state().is_err() || view.stale {
        return;
    }
    let Some(node) = own_node(api) else { return };
    let encrypted = !view.recipients.is_empty();
    let complete = view.missing_count == 0;
    let command = Command::RecordBackup { node, index: view.snapshot_index, encrypted, complete };
    let _ = tokio::time::timeout(RECORD_TIMEOUT, api.propose_extra(request, command)).await;
}

impl Handle for RecoverCluster {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<RecoveryView> {
        Ok(api.backend.recover(self.body).await?)
    }
}

impl Handle for DiscardLog {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<JoinView> {
        api.change_membership(&request, async { api.backend.rejoin(true).await }).await
    }
}

impl Handle for ResumeCluster {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<ResumedView> {
        let prepare = async {
            Ok((Command::Resume, ResumedView { was_paused: api.read(true).await?.is_paused() }))
        };
        Ok(api.write(&request, prepare).await?.1)
    }
}

/// Lists the schedules for a caller that reads all deployments, which an error may name. This node's
/// row is current also without a leader.
pub(crate) fn backup_rows(api: &Api, state: &State, caller: &Caller) -> Vec<BackupRow> {
    let me = own_node(api);
    let row = |node: &Arc<Node>| {
        let is_own = me.as_ref() == Some(&node.id);
        let schedule = if is_own { api.backend.backup_schedule() } else { node.backups.clone() }?;
        Some(backup_row(node.name.as_str(), schedule))
    };
    if !caller.rights.reads_all() {
        return Vec::new();
    }
    let mut rows = Vec::from_iter(state.nodes.values().filter_map(row));
    rows.sort_by(|a, b| a.host.cmp(&b.host));
    if let Some(schedule) = cluster_backup_status(state) {
        let row = backup_row(ClusterBackup::SUBJECT, schedule);
        rows.insert(0, BackupRow { cluster_wide: true, ..row });
    }
    rows
}

fn backup_row(host: &str, schedule: BackupSchedule) -> BackupRow {
    BackupRow {
        host: host.to_owned(),
        cluster_wide: false,
        schedule: schedule.cron,
        last_success: schedule.succeeded_at.map(rfc3339),
        error: schedule.failure,
    }
}

fn own_node(api: &Api) -> Option<NodeId> {
    let Membership::Member { node, .. } = api.membership.borrow().clone() else { return None };
    Some(node)
}
