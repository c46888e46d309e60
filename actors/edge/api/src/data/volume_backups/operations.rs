//! Shows and cancels the backups, restores and moves of data groups.

use super::gaps;
use super::source::backup_view;
use super::{command, groups, local};
use crate::data::moves;
use crate::server::cluster_handle::Cluster;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, not_found, rfc3339, unexpected_reply};
use jaco_api_core::backups::local::find_request;
use jaco_endpoints::view::{
    DataUpgradeView, ForgottenView, GroupRequest, OperationKind, OperationView, Warning,
};
use jaco_endpoints::{CancelMove, CancelRestore, CancelVolumeBackup, GetOperation};
use jaco_model::command::{DataChange, Reply};
use jaco_model::entity::{Backup, DataOperation, DataWork, GroupKey, GroupRecord};
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault, ServiceName};
use jaco_queries::Protection;
use jaco_reports::undo_command;
use jaco_state::{DataGroup, State, host_of};
use std::sync::Arc;

impl Handle for GetOperation {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<OperationView> {
        let id: u64 = self.id.parse().map_err(|_| unknown(&self.id))?;
        // The client may have come from a node that is ahead of this one.
        let seen = api.state()?;
        let is_known = seen.data_operations.contains_key(&id) || find_request(&seen, id).is_some();
        let state = api.read(!is_known).await?;
        if let Some(view) = local::request_view(&state, id) {
            return match api.missing_leader() {
                Some(fault) if !view.ended => Err(fault.into()),
                Some(_) | None => Ok(view),
            };
        }
        let operation = state.data_operations.get(&id).ok_or_else(|| unknown(&self.id))?;
        // A node that is cut off would show the same phase forever.
        if !operation.phase.has_ended()
            && let Some(fault) = api.missing_leader()
        {
            return Err(fault.into());
        }
        let mut view = live_view(&api, &state, operation).await;
        if !request.caller.rights.deploys(&operation.group.deployment) {
            for fault in view.error.iter_mut().chain(&mut view.warnings) {
                fault.remove_output();
            }
        }
        Ok(view)
    }
}

impl Handle for CancelVolumeBackup {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<OperationView> {
        cancel(&api, request, &self.name, &self.body, OperationKind::Backup).await
    }
}

impl Handle for CancelRestore {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<OperationView> {
        cancel(&api, request, &self.name, &self.body, OperationKind::Restore).await
    }
}

impl Handle for CancelMove {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<OperationView> {
        cancel(&api, request, &self.name, &self.body, OperationKind::Move).await
    }
}

/// Cancels only an operation of the `wanted` kind: the end of a first restore lets services start
/// without their data, which the end of a backup must never do.
async fn cancel(
    api: &Api,
    request: RequestContext,
    deployment: &str,
    body: &GroupRequest,
    wanted: OperationKind,
) -> ApiResult<OperationView> {
    let prepare = async {
        let state = api.read(true).await?;
        let group = groups::requested(&state, deployment, body)?.key;
        let operation = state.open_operation(&group).or(state.restore_locking_group(&group));
        let Some(operation) = operation.filter(|open| canceled_as(&open.work) == wanted) else {
            return Err(none_in_progress(&state, &group, &wanted).into());
        };
        let mut warnings = Vec::new();
        if operation.blocks_start() && !operation.has_incomplete_files() {
            let message = format!("the services of {group} no longer wait for their data");
            warnings.push(Fault::new(ErrorCode::Canceled, message));
        }
        Ok((command(DataChange::Cancel { group }), warnings))
    };
    let (reply, warnings) = api.write(&request.with_body(body), prepare).await?;
    replied(api, &reply, warnings)
}

/// Returns the kind whose request cancels this work.
fn canceled_as(work: &DataWork) -> OperationKind {
    match work {
        DataWork::Promote(_) | DataWork::Upgrade(_) => OperationKind::Restore,
        DataWork::Backup(_) | DataWork::Restore(_) | DataWork::Move(_) => work.into(),
    }
}

fn none_in_progress(state: &State, group: &GroupKey, wanted: &OperationKind) -> Fault {
    let message = format!("no {wanted} of {group} is in progress");
    let fault = not_found("operation", &group.to_string(), message);
    let Some(other) = state.open_operation(group) else { return fault };
    let Some(cancel) = state.cancel_command(other) else { return fault };
    fault.with("hint", format!("`{cancel}` ends its {}", OperationKind::from(&other.work)))
}

/// Describes the operation that a command has started or ended.
pub(crate) fn replied(
    cluster: &Cluster,
    reply: &Reply,
    mut warnings: Vec<Warning>,
) -> ApiResult<OperationView> {
    let Reply::Operation { id } = reply else { return Err(unexpected_reply()) };
    let state = cluster.state()?;
    if let Some(view) = local::request_view(&state, *id) {
        return Ok(view);
    }
    let operation = state.data_operations.get(id).ok_or_else(|| unknown(&id.to_string()))?;
    let mut view = view(&state, operation);
    warnings.append(&mut view.warnings);
    Ok(OperationView { warnings, ..view })
}

/// Like [`view`], and adds what the caller's state lacks: the progress of a move or an upgrade, and a
/// move's wait for that of another deployment.
pub(crate) async fn live_view(
    cluster: &Cluster,
    state: &State,
    operation: &DataOperation,
) -> OperationView {
    let mut view = view(state, operation);
    if let Some(moving) = &mut view.moving {
        moving.waiting_for = moves::view::waiting_for(&cluster.states.unfiltered(), operation);
        moving.progress = moves::view::progress(cluster, operation).await;
    }
    if let Some(upgrade) = &mut view.upgrade {
        upgrade.progress = moves::view::progress(cluster, operation).await;
    }
    view
}

pub(crate) fn view(state: &State, operation: &DataOperation) -> OperationView {
    let (backup, warnings) = match &operation.work {
        DataWork::Backup(None) => (None, Vec::new()),
        DataWork::Backup(Some(backup)) => (Some(backup), warnings_after(state, operation, backup)),
        DataWork::Restore(work) => (Some(&work.backup), Vec::new()),
        DataWork::Promote(_) | DataWork::Move(_) | DataWork::Upgrade(_) => (None, Vec::new()),
    };
    let forgotten = record_after(state, operation).into_iter().flat_map(|record| &record.forgotten);
    let forgotten =
        forgotten.map(|gone| ForgottenView { id: gone.id.clone(), time: rfc3339(gone.time) });
    OperationView {
        id: operation.id,
        group: operation.subject().to_string(),
        kind: OperationKind::from(&operation.work),
        node: host_of(state, &operation.node),
        target: operation.target.clone(),
        phase: operation.phase.into(),
        ended: operation.phase.has_ended(),
        backup: backup.map(backup_view),
        forgotten: forgotten.collect(),
        target_wait: operation.target_wait.clone(),
        moving: moves::view::details(state, operation),
        upgrade: operation.as_upgrade().map(|work| DataUpgradeView {
            from: work.upgrade.from.to_string(),
            to: work.upgrade.to.to_string(),
            progress: None,
        }),
        revision: revision_of(state, operation),
        error: operation.fault.clone(),
        undo: undo_command(state, operation),
        warnings,
        visitors: Vec::new(),
    }
}

/// Returns the revision that an operation makes or has made. One that fails before its switch makes none.
fn revision_of(state: &State, operation: &DataOperation) -> Option<u64> {
    let number = operation.tied_revision()?.number;
    let name = &operation.group.deployment;
    // A later attempt may have made the revision of that number.
    let has_switched = state.has_begun_with_switch(name, number)
        && state.revision(name, number).is_some_and(|own| own.applied_at <= operation.changed_at);
    (operation.fault.is_none() || has_switched).then_some(number.0)
}

/// Returns the group's record if the operation has made its last backup.
fn record_after<'a>(state: &'a State, operation: &DataOperation) -> Option<&'a GroupRecord> {
    let DataWork::Backup(Some(backup)) = &operation.work else { return None };
    let record = state.data_groups.get(&operation.group)?;
    if record.last_backup.as_ref() != Some(backup) {
        return None;
    }
    Some(&**record)
}

/// Says what a backup leaves out if a service does not run.
pub(super) fn omission(group: &DataGroup, service: &ServiceName) -> Option<Warning> {
    let omitted = if group.dumps().iter().any(|(owner, _)| *owner == service) {
        "has its files, and no dump"
    } else if matches!(group.capture, Capture::Tar { .. }) {
        "has its files as they are, instead of those of `capture.tar`"
    } else {
        return None;
    };
    let name = group.key.with_service(service);
    let message = format!("{name} does not run, so this backup {omitted}");
    Some(Fault::new(ErrorCode::BackupIncomplete, message))
}

/// Returns what needs attention although the group's newest backup is whole.
fn warnings_after(state: &State, operation: &DataOperation, backup: &Backup) -> Vec<Warning> {
    let group = &operation.group;
    let Some(record) = record_after(state, operation) else { return Vec::new() };
    let shrank = record.shrank_from.map(|before| shrink_warning(group, before, backup));
    let untidy = record.maintenance_fault.clone().map(maintenance_warning);
    // The service may have stopped only after the request.
    let mut omitted = Vec::new();
    if let Some(group) = state.group(group) {
        for (service, _) in group.dumps() {
            if backup.contents.dump.is_none() && backup.contents.dump_of(service).is_none() {
                omitted.extend(omission(&group, service));
            }
        }
        omitted.extend(gaps::warnings(state, &group, Protection::Backup));
    }
    let paused = state.group(group).and_then(|group| pause_warning(state, &group, backup));
    shrank.into_iter().chain(untidy).chain(omitted).chain(paused).collect()
}

/// Explains a pause in spite of `capture: postgres`, which a user has chosen to avoid it.
fn pause_warning(state: &State, group: &DataGroup, backup: &Backup) -> Option<Warning> {
    let pause = backup.paused?;
    let spec = state.live_spec(&group.key.deployment)?;
    let mut members = group.services.iter().filter_map(|name| spec.services.get(name));
    let server = &members.find(|member| member.capture == Some(Capture::Postgres))?.name;
    let (cause, hint) = if state.has_other_writers(group, server) {
        let hint = format!("give the other writers, or {server}, `data: separate`");
        ("another service writes to this data too".to_owned(), hint)
    } else {
        let hint = "remove `capture: postgres` if the service is no PostgreSQL".to_owned();
        (format!("no running PostgreSQL was found in {server}"), hint)
    };
    let message = format!("the backup has paused {} for {pause}, because {cause}", group.key);
    Some(Fault::new(ErrorCode::Unsupported, message).with("hint", hint))
}

fn shrink_warning(group: &GroupKey, size_before: u64, backup: &Backup) -> Warning {
    let finding = if group.is_project() {
        format!("a volume or dump in the backups of {group} has shrunk to less than half")
    } else {
        format!("the backups of {group} have shrunk from {size_before} to {} bytes", backup.size)
    };
    let message = format!("{finding}; no old one is forgotten until that is accepted");
    let hint = format!("jaco volume backup {group} --acknowledge");
    Fault::new(ErrorCode::BackupIncomplete, message).with("hint", hint)
}

fn maintenance_warning(fault: Fault) -> Warning {
    let lead = match fault.code {
        ErrorCode::HookFailed | ErrorCode::BackupInvalid => "the backup is stored, but",
        _ => "forgetting or checking old backups has failed:",
    };
    Fault { message: format!("{lead} {}", fault.message), ..fault }
}

fn unknown(id: &str) -> Fault {
    not_found("operation", id, format!("there is no backup, restore or move with the id {id}"))
        .with("hint", "only the last few that have ended are kept")
}
