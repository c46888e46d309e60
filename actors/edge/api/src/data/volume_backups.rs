//! Handlers that start, list and export the backups of volumes.
//!
//! | file | job |
//! |---|---|
//! | `targets` | the places that hold backups |
//! | `groups` | the data group that a request names |
//! | `source` | the repository that a request reads |
//! | `local` | the requests for local backups, and their checks |
//! | `recovery_points` | the times to which a restore can go |
//! | `restore` | the plan and the start of a restore |
//! | `promote` | the plan and the start of a promotion |
//! | `switch` | the consequences of both, for their plans |
//! | `operations` | backups, restores and moves in progress |
//!
//! The rules that an apply follows too are in [`jaco_api_core::backups`].

pub(crate) mod gaps;
pub(crate) mod groups;
mod local;
pub(crate) mod operations;
mod promote;
mod recovery_points;
mod restore;
pub(crate) mod source;
mod switch;
mod targets;

use crate::deploy::apply::gather::{self, Gatherer, Goal};
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, invalid_field, not_found};
use crate::server::stream::Downloading;
use futures_util::{StreamExt, TryStreamExt};
use jaco_api_core::backups::{At, Listing, Listings, check_access, forecast, same_node_warning};
use jaco_endpoints::view::{
    AcknowledgedView, ExportView, OperationView, VolumeBackupView, VolumeBackupsView,
};
use jaco_endpoints::{
    AcknowledgeBackups, BackUpVolumes, BackupsQuery, CheckVolumeBackups, ExportVolumeBackup,
    ListVolumeBackups,
};
use jaco_model::catalog::ExportForm;
use jaco_model::command::{Command, DataChange};
use jaco_model::entity::{Backup, GroupKey, Part};
use jaco_model::{ErrorCode, Fault, prose};
use jaco_queries::{lacks_backup_container, repositories_of};
use jaco_state::State;
use source::{Source, backup_view, listed_view};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Handle for BackUpVolumes {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<OperationView> {
        let request = request.with_body(&self.body);
        let mut visitors = Vec::new();
        let prepare = async {
            let state = api.state()?;
            let group = groups::requested(&state, &self.name, &self.body)?;
            let Some(backup) = &group.backup else {
                if !state.gets_local_backups(&group) {
                    return Err(groups::no_backup(&state, &group).into());
                }
                return Ok((command(DataChange::BackUpLocally { group: group.key }), Vec::new()));
            };
            let whole = api.states.unfiltered();
            let mut warnings = Vec::new();
            if let Some(node) = &group.node {
                let key = group.key.to_string();
                warnings.extend(same_node_warning(&whole, &backup.to, &key, node));
            }
            for service in &group.services {
                if lacks_backup_container(&whole, &group, service) {
                    warnings.extend(operations::omission(&group, service));
                }
            }
            visitors = jaco_api_core::visitors::of_backup(&whole, &group);
            Ok((command(DataChange::BackUp { group: group.key }), warnings))
        };
        let (reply, warnings) = api.write(&request, prepare).await?;
        Ok(OperationView { visitors, ..operations::replied(&api, &reply, warnings)? })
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
        let (source, found) = list(&api, &request, &self.name, &self.query).await?;
        list_view(&api, &source, found)
    }
}

impl Handle for CheckVolumeBackups {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<VolumeBackupsView> {
        let (source, found) = list(&api, &request, &self.name, &self.body).await?;
        let mut found = source.narrow(found);
        if let Some(unread) = found.own.rivals.pop() {
            return Err(unread.into());
        }
        for listing in found.iter_mut() {
            if listing.is_local() {
                local::check(&api, listing).await?;
            } else {
                listing.catalog =
                    api.backend.check_backups(&listing.target, &listing.group).await?;
            }
        }
        list_view(&api, &source, found)
    }
}

async fn list(
    api: &Api,
    request: &RequestContext,
    deployment: &str,
    query: &BackupsQuery,
) -> ApiResult<(Source, Listings)> {
    let replica = query.replica.as_deref();
    let target = query.target.as_deref();
    let source = Source::named(api, deployment, &query.service, replica, target)?;
    let found = source.list(api, &request.caller, &deployment.into(), None).await?;
    Ok((source, found))
}

fn list_view(api: &Api, source: &Source, found: Listings) -> ApiResult<VolumeBackupsView> {
    let state = api.states.unfiltered();
    // `keep` counts all backups of a repository, also those that the list omits.
    let mut reasons = BTreeMap::new();
    for listing in found.iter() {
        let ids = listing.catalog.backups.iter().map(|backup| backup.id.clone());
        let is_owned =
            state.find_target(&listing.target).is_ok_and(|target| state.owns_target(target));
        if let Some(forecast) = forecast::reasons(&state, listing) {
            reasons.extend(ids.zip(forecast));
        } else if is_owned && listing.group != found.own.group {
            reasons.extend(ids.map(|id| (id, vec!["earlier".to_owned()])));
        }
    }
    let found = source.narrow(found);
    if found.earlier.is_empty() {
        found.own.check_name()?;
    }
    let Listing { target, group, rivals, .. } = &found.own;
    let mut backups = Vec::new();
    let mut ranges = Vec::new();
    let mut warnings = rivals.clone();
    for listing in found.iter() {
        ranges.extend(listing.ranges());
        let listed =
            listing.catalog.backups.iter().filter(|backup| !listing.catalog.is_frequent(backup));
        backups.extend(listed.map(|backup| VolumeBackupView {
            damaged: listing.catalog.notes_of(backup).is_damaged,
            kept: reasons.remove(&backup.id),
            from: (listing.group != *group).then(|| listing.group.to_string()),
            ..listed_view(&state, listing, backup)
        }));
        warnings.extend(local::unreadable(&state, listing));
        warnings.extend(damage_warning(listing, group));
    }
    if source.selection.is_none() {
        warnings.extend(unlisted_warning(&state, &found.own));
    }
    warnings.extend(found.own.latest_scheduled().and_then(|latest| found.own.shrunk(latest)));
    warnings.extend(found.own.latest().and_then(|latest| found.own.passed_over(latest)));
    ranges.sort_by(|one, other| one.from.cmp(&other.from));
    backups.sort_by(|one, other| one.time.cmp(&other.time));
    Ok(VolumeBackupsView {
        group: group.to_string(),
        target: target.clone(),
        backups,
        ranges,
        last_local_backup: found.own.last_local.map(|time| time.to_string()),
        warnings,
    })
}

/// A new backup mends only the repository of the group `own`.
fn damage_warning(listing: &Listing, own: &GroupKey) -> Option<Fault> {
    let cause = listing.catalog.damage()?;
    if listing.group != *own {
        let message = format!("among the earlier backups of {}, {cause}", listing.group);
        let hint = "check the target's storage; `restic forget` removes the damaged backups";
        return Some(Fault::new(ErrorCode::BackupInvalid, message).with("hint", hint));
    }
    let hint = format!("`jaco volume backup {own}` stores again what the volumes still have");
    Some(Fault::new(ErrorCode::BackupInvalid, cause).with("hint", hint))
}

/// Names the other repositories of a deleted deployment, whose services are no longer known.
fn unlisted_warning(state: &State, project: &Listing) -> Option<Fault> {
    let Listing { target, group, .. } = project;
    if state.current(&group.deployment).is_some() {
        return None;
    }
    let mut others = repositories_of(state, target, &group.deployment);
    others.retain(|(_, service)| *service != GroupKey::PROJECT);
    let (first, _) = others.first()?;
    let names = prose::list(others.iter().map(|(path, _)| path));
    let message = format!("target {target} also has backups of {names}");
    let hint = format!("jaco volume backups {first} --target {target}");
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint))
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
        // A later state could tell of a backup that the list lacks.
        let state = api.states.unfiltered();
        let mut found = source.list(&api, &request.caller, &name.as_str().into(), None).await?;
        if query.dump {
            found.iter_mut().for_each(|listing| listing.omit_frequent(query.backup.as_deref()));
        }
        let at = At::of_request(query.at, query.cluster_time);
        let found = source.choose(found, query.backup.as_deref(), at)?;
        let selected = found.select_with_replay(query.backup.as_deref(), at, |_| false)?;
        let backup = selected.backup;
        let group = &found.group;
        let contents = &backup.contents;
        check_access(&api.states.unfiltered(), &request.caller.rights, group, contents)?;
        found.check_readable(&state, backup)?;
        let dump = query.dump || (contents.parts.is_empty() && contents.dumps().len() == 1);
        let form = if dump {
            ExportForm::Dump(find_dump(group, backup, &query.service)?)
        } else if found.is_local() {
            // The snapshot has the data of other groups too, which the check of access has not seen.
            ExportForm::TarOf(contents.parts.iter().map(Part::directory).collect())
        } else if group.is_project() && source.selection.is_some() {
            ExportForm::TarOf(contents.directories())
        } else {
            ExportForm::Tar
        };
        let repository = found.repository();
        let bytes = api.backend.export_backup(&found.target, &repository, &backup.id, form).await?;
        let group = group.to_string();
        let target = found.target.clone();
        let is_default = query.backup.is_none() && query.at.is_none();
        let mut warnings = found.doubts(backup, is_default);
        warnings.extend(selected.check_time()?);
        // The last backup may be a frequent one, which a list of dumps lacks.
        if !query.dump {
            warnings.extend(selected.outdated(&state, source.key()));
        }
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

/// Returns the path of the service's dump, or else of the only one.
fn find_dump(group: &GroupKey, backup: &Backup, service: &str) -> Result<String, Fault> {
    if let Some(own) = backup.contents.dump_of(&service.into()) {
        return Ok(own);
    }
    let mut dumps = backup.contents.dumps();
    if dumps.len() > 1 {
        let message =
            format!("backup {:.8} of {group} has the dumps {}", backup.id, dumps.join(", "));
        let hint = format!("name the service of one, as {}/SERVICE", group.deployment);
        return Err(invalid_field("service", "ambiguous", message).with("hint", hint));
    }
    dumps.pop().ok_or_else(|| no_dump(group, backup))
}

fn no_dump(group: &GroupKey, backup: &Backup) -> Fault {
    let message = format!("backup {:.8} of {group} has no dump", backup.id);
    not_found("dump", &backup.id, message).with("hint", "without --dump you get its files as a tar")
}

pub(crate) fn command(change: DataChange) -> Command {
    Command::ChangeData { change: Box::new(change) }
}
