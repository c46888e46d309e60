//! Handlers that start, list and export the backups of volumes.
//!
//! | file | job |
//! |---|---|
//! | `targets` | the places that hold backups |
//! | `groups` | the data group that a request names, and the right to its data |
//! | `source` | the repository and the backup that a request selects |
//! | `restore` | the plan and the start of a restore |
//! | `promote` | the plan and the start of a promotion |
//! | `switch` | the consequences of both, for their plans |
//! | `operations` | backups and restores in progress |

pub(crate) mod groups;
pub(crate) mod operations;
mod promote;
pub(crate) mod restore;
pub(crate) mod source;
mod switch;
pub(crate) mod targets;

use crate::context::{Api, Handle};
use crate::request::RequestContext;
use crate::response::{ApiResult, not_found};
use crate::stream::Downloading;
use futures_util::{StreamExt, TryStreamExt};
use jaco_endpoints::{AcknowledgeBackups, BackUpVolumes, ExportVolumeBackup, ListVolumeBackups};
use jaco_model::command::{Command, DataChange};
use jaco_model::view::{AcknowledgedView, ExportView, OperationView, VolumeBackupsView};
use source::{Source, backup_view};
use std::sync::Arc;

impl Handle for BackUpVolumes {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<OperationView> {
        let request = request.with_body(&self.body);
        let prepare = async {
            let state = api.state()?;
            let group = groups::requested(&state, &self.name, &self.body)?;
            let target = &group.backup.as_ref().ok_or_else(|| groups::no_backup(&group.key))?.to;
            let whole = api.states.unfiltered();
            let warning = group.node.as_ref().and_then(|node| {
                targets::same_node_warning(&whole, target, &group.key.to_string(), node)
            });
            Ok((command(DataChange::BackUp { group: group.key }), Vec::from_iter(warning)))
        };
        let (reply, warnings) = api.write(&request, prepare).await?;
        operations::replied(&api, &reply, warnings)
    }
}

impl Handle for AcknowledgeBackups {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<AcknowledgedView> {
        let prepare = async {
            let state = api.read(true).await?;
            let group = groups::requested(&state, &self.name, &self.body)?.key;
            let shrank_from = state.data_groups.get(&group).and_then(|it| it.shrank_from);
            let view = AcknowledgedView { group: group.to_string(), shrank_from };
            Ok((command(DataChange::Acknowledge { group }), view))
        };
        Ok(api.write(&request.with_body(&self.body), prepare).await?.1)
    }
}

impl Handle for ListVolumeBackups {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<VolumeBackupsView> {
        let ListVolumeBackups { name, query } = self;
        let (replica, target) = (query.replica.as_deref(), query.target.as_deref());
        let source = Source::named(&api, &name, &query.service, replica, target)?;
        let found = source.list(&api, &request.caller, &name.as_str().into(), None).await?;
        found.check_name()?;
        Ok(VolumeBackupsView {
            group: found.group.to_string(),
            backups: found.backups.iter().map(backup_view).collect(),
            target: found.target,
        })
    }
}

impl Handle for ExportVolumeBackup {
    async fn handle(
        self,
        api: Arc<Api>,
        request: RequestContext,
    ) -> ApiResult<Downloading<ExportView>> {
        let ExportVolumeBackup { name, query } = self;
        let (replica, target) = (query.replica.as_deref(), query.target.as_deref());
        let source = Source::named(&api, &name, &query.service, replica, target)?;
        let found = source.list(&api, &request.caller, &name.as_str().into(), None).await?;
        let backup = found.select(query.backup.as_deref(), query.at)?;
        let (group, contents) = (&found.group, &backup.contents);
        groups::check_access(&api.states.unfiltered(), &request.caller, group, &contents.parts)?;
        if query.dump && contents.dump.is_none() {
            let message = format!("backup {:.8} of {group} has no dump", backup.id);
            let hint = "without --dump you get its files as a tar";
            return Err(not_found("dump", &backup.id, message).with("hint", hint).into());
        }
        let dump = contents.dump.is_some() && (query.dump || contents.parts.is_empty());
        let bytes = api.backend.export_backup(&found.target, group, &backup.id, dump).await?;
        let (group, target) = (group.to_string(), found.target.clone());
        let view = ExportView { group: group.clone(), target, backup: backup_view(backup), dump };
        // The client sees only that the connection closes.
        let bytes = bytes.inspect_err(move |error| {
            tracing::warn!(group, %error, "an export of a backup was cut");
        });
        Ok((view, bytes.boxed_local()))
    }
}

pub(crate) fn command(change: DataChange) -> Command {
    Command::ChangeData { change: Box::new(change) }
}
