//! Handlers that start, list and export the backups of volumes.
//!
//! | file | job |
//! |---|---|
//! | `targets` | the places that hold backups |
//! | `groups` | the data group that a request names |
//! | `source` | the repository that a request reads |
//! | `restore` | the plan and the start of a restore |
//! | `promote` | the plan and the start of a promotion |
//! | `switch` | the consequences of both, for their plans |
//! | `operations` | backups, restores and moves in progress |
//!
//! The rules that an apply follows too are in [`jaco_api_core::backups`].

pub(crate) mod groups;
pub(crate) mod operations;
mod promote;
mod restore;
pub(crate) mod source;
mod switch;
mod targets;

use crate::deploy::apply::gather::{self, Gatherer, Goal};
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, not_found};
use crate::server::stream::Downloading;
use futures_util::{StreamExt, TryStreamExt};
use jaco_api_core::backups::{Listing, check_access, forecast, same_node_warning};
use jaco_endpoints::view::{
    AcknowledgedView, ExportView, OperationView, VolumeBackupView, VolumeBackupsView,
};
use jaco_endpoints::{
    AcknowledgeBackups, BackUpVolumes, BackupsQuery, CheckVolumeBackups, ExportVolumeBackup,
    ListVolumeBackups,
};
use jaco_model::command::{Command, DataChange};
use jaco_model::entity::{Backup, GroupKey};
use jaco_model::{ErrorCode, Fault};
use jaco_queries::lacks_backup_container;
use source::{Source, backup_view};
use std::sync::Arc;

impl Handle for BackUpVolumes {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<OperationView> {
        let request = request.with_body(&self.body);
        let prepare = async {
            let state = api.state()?;
            let group = groups::requested(&state, &self.name, &self.body)?;
            let Some(backup) = &group.backup else {
                return Err(groups::no_backup(&group.key).into());
            };
            let whole = api.states.unfiltered();
            let mut warnings = Vec::new();
            if let Some(node) = &group.node {
                let key = group.key.to_string();
                warnings.extend(same_node_warning(&whole, &backup.to, &key, node));
            }
            if lacks_backup_container(&whole, &group) {
                warnings.extend(operations::omission(&group));
            }
            Ok((command(DataChange::BackUp { group: group.key }), warnings))
        };
        let (reply, warnings) = api.write(&request, prepare).await?;
        operations::replied(&api, &reply, warnings)
    }
}

impl Handle for AcknowledgeBackups {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<AcknowledgedView> {
        let request = request.with_body(&self.body);
        let prepare = async {
            let state = api.read(true).await?;
            let group = groups::requested(&state, &self.name, &self.body)?;
            let shrank_from =
                state.data_groups.get(&group.key).and_then(|record| record.shrank_from);
            let mut warnings = Vec::new();
            if shrank_from.is_some() {
                let gatherer =
                    Gatherer::new(&api, &request.caller, &group.key.deployment, Goal::Act);
                let facts = gather::facts(&api, state.clone());
                let group = group.clone();
                let (_, forecast) =
                    gatherer.run(facts, move |facts| forecast::of_group(facts, &group)).await?;
                warnings.extend(forecast);
            }
            let view = AcknowledgedView { group: group.key.to_string(), shrank_from, warnings };
            Ok((command(DataChange::Acknowledge { group: group.key }), view))
        };
        let (_, view) = api.write(&request, prepare).await?;
        Ok(view)
    }
}

impl Handle for ListVolumeBackups {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<VolumeBackupsView> {
        let found = list(&api, &request, &self.name, &self.query).await?;
        Ok(list_view(&api, &found))
    }
}

impl Handle for CheckVolumeBackups {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<VolumeBackupsView> {
        let mut found = list(&api, &request, &self.name, &self.body).await?;
        found.catalog = api.backend.check_backups(&found.target, &found.group).await?;
        Ok(list_view(&api, &found))
    }
}

async fn list(
    api: &Api,
    request: &RequestContext,
    deployment: &str,
    query: &BackupsQuery,
) -> ApiResult<Listing> {
    let replica = query.replica.as_deref();
    let target = query.target.as_deref();
    let source = Source::named(api, deployment, &query.service, replica, target)?;
    let found = source.list(api, &request.caller, &deployment.into(), None).await?;
    found.check_name()?;
    Ok(found)
}

fn list_view(api: &Api, found: &Listing) -> VolumeBackupsView {
    let Listing { target, group, catalog, .. } = found;
    let mut reasons = forecast::reasons(&api.states.unfiltered(), found).into_iter().flatten();
    let backups = catalog.backups.iter().map(|backup| VolumeBackupView {
        damaged: catalog.notes_of(backup).is_damaged,
        kept: reasons.next(),
        ..backup_view(backup)
    });
    let mut warnings = Vec::new();
    if let Some(cause) = catalog.damage() {
        let hint = format!("`jaco volume backup {group}` stores again what the volumes still have");
        warnings.push(Fault::new(ErrorCode::BackupInvalid, cause).with("hint", hint));
    }
    if let Some(latest) = found.latest() {
        warnings.extend(found.shrunk(latest));
        warnings.extend(found.passed_over(latest));
    }
    let backups = backups.collect();
    VolumeBackupsView { group: group.to_string(), target: target.clone(), backups, warnings }
}

impl Handle for ExportVolumeBackup {
    async fn handle(
        self,
        api: Arc<Api>,
        request: RequestContext,
    ) -> ApiResult<Downloading<ExportView>> {
        let ExportVolumeBackup { name, query } = self;
        let replica = query.replica.as_deref();
        let target = query.target.as_deref();
        let source = Source::named(&api, &name, &query.service, replica, target)?;
        let found = source.list(&api, &request.caller, &name.as_str().into(), None).await?;
        let backup = found.select(query.backup.as_deref(), query.at)?;
        let group = &found.group;
        let contents = &backup.contents;
        check_access(&api.states.unfiltered(), &request.caller.rights, group, &contents.parts)?;
        if query.dump && contents.dump.is_none() {
            return Err(no_dump(group, backup).into());
        }
        let dump = contents.dump.is_some() && (query.dump || contents.parts.is_empty());
        let bytes = api.backend.export_backup(&found.target, group, &backup.id, dump).await?;
        let group = group.to_string();
        let target = found.target.clone();
        let is_default = query.backup.is_none() && query.at.is_none();
        let warnings = found.doubts(backup, is_default);
        let view = ExportView {
            group: group.clone(),
            target,
            backup: backup_view(backup),
            dump,
            warnings,
        };
        // The client sees only that the connection closes.
        let bytes = bytes.inspect_err(move |error| {
            tracing::warn!(group, %error, "an export of a backup was cut");
        });
        Ok((view, bytes.boxed_local()))
    }
}

fn no_dump(group: &GroupKey, backup: &Backup) -> Fault {
    let message = format!("backup {:.8} of {group} has no dump", backup.id);
    not_found("dump", &backup.id, message).with("hint", "without --dump you get its files as a tar")
}

pub(crate) fn command(change: DataChange) -> Command {
    Command::ChangeData { change: Box::new(change) }
}
