//! Handlers for backups, for the rescue of a lost majority, and for the end of a restore's pause.

use crate::backend::Membership;
use crate::caller::Caller;
use crate::context::{Api, Handle};
use crate::request::RequestContext;
use crate::response::{ApiResult, rfc3339};
use crate::stream::Downloading;
use futures_util::{StreamExt, stream};
use jaco_endpoints::{DiscardLog, RecoverCluster, ResumeCluster, TakeBackup};
use jaco_model::command::Command;
use jaco_model::entity::Node;
use jaco_model::view::{BackupRow, BackupView, JoinView, RecoveryView, ResumedView};
use jaco_model::{NodeId, level};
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
        let is_recorded = api.state()?.feature_level() >= level::RECOVERY;
        let (view, parts) = api.backend.backup(self.body).await?;
        let command = own_node(&api).filter(|_| is_recorded && !view.stale).map(|node| {
            let (encrypted, complete) = (!view.recipients.is_empty(), view.missing_count == 0);
            Command::RecordBackup { node, index: view.snapshot_index, encrypted, complete }
        });
        // An error ends the response, so only a whole backup gets here. It is valid without the event.
        let record = stream::iter(command).filter_map(move |command| {
            let (api, request) = (api.clone(), request.clone());
            async move {
                let _ = tokio::time::timeout(RECORD_TIMEOUT, api.propose_extra(&request, command))
                    .await;
                None
            }
        });
        Ok((view, parts.chain(record).boxed_local()))
    }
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
/// row is current also without a leader and below feature level 6.
pub(crate) fn backup_rows(api: &Api, state: &State, caller: &Caller) -> Vec<BackupRow> {
    let me = own_node(api);
    let row = |node: &Arc<Node>| {
        let is_own = me.as_ref() == Some(&node.id);
        let schedule = if is_own { api.backend.backup_schedule() } else { node.backups.clone() }?;
        let (host, last_success) = (node.name.to_string(), schedule.succeeded_at.map(rfc3339));
        Some(BackupRow { host, schedule: schedule.cron, last_success, error: schedule.failure })
    };
    let mut rows =
        Vec::from_iter(state.nodes.values().filter(|_| caller.rights.reads_all()).filter_map(row));
    rows.sort_by(|a, b| a.host.cmp(&b.host));
    rows
}

fn own_node(api: &Api) -> Option<NodeId> {
    let Membership::Member { node, .. } = api.membership.borrow().clone() else { return None };
    Some(node)
}
