//! Lists the times to which data can be restored, and judges one by the rules of a restore (ADR 0131).

use super::source::Source;
use super::{damage_warning, groups};
use crate::jobs::sessions::backup::mounts_of;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use jaco_api_core::backups::{At, Listing, Listings};
use jaco_endpoints::view::{RecoveryPointView, RecoveryPointsView};
use jaco_endpoints::{GetRecoveryPoints, RecoveryPointsQuery};
use jaco_model::database::Database;
use jaco_model::entity::{Backup, GroupOwner};
use jaco_model::{Fault, ServiceName};
use jaco_state::{DataGroup, State};
use std::sync::Arc;

impl Handle for GetRecoveryPoints {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RecoveryPointsView> {
        let RecoveryPointsQuery { service, replica, at } = self.query;
        let state = api.state()?;
        let group = groups::find(&state, &self.name, &service, replica.as_deref())?;
        let source = Source::named(&api, &self.name, &service, replica.as_deref(), None)?;
        let found = source.list(&api, &request.caller, &group.key.deployment, None).await?;
        let found = source.narrow(found);
        let mut view = times(&found);
        // Like a time that is typed for `--at`, it may have been read from the service's clock.
        if let Some(at) = At::of_request(at, false) {
            let service = ServiceName::from(service.as_str());
            let chosen = source
                .choose(found, None, Some(at))
                .and_then(|listing| recovery_point(&state, &group, &service, &listing, at));
            view.chosen = Some(chosen.unwrap_or_else(|refusal| RecoveryPointView {
                at: at.time.0,
                refusal: Some(refusal),
                ..RecoveryPointView::default()
            }));
        }
        Ok(view)
    }
}

fn times(found: &Listings) -> RecoveryPointsView {
    let mut view = RecoveryPointsView { warnings: found.own.rivals.clone(), ..Default::default() };
    for listing in found.iter() {
        let catalog = &listing.catalog;
        let is_listed = |backup: &&Backup| {
            let notes = catalog.notes_of(backup);
            !notes.is_frequent && !notes.is_damaged && !backup.contents.parts.is_empty()
        };
        // With a wrong clock, the backup's own time would select an earlier one.
        let listed = catalog.backups.iter().filter(is_listed);
        view.backups.extend(listed.map(|backup| catalog.latest_time(backup).to_string()));
        view.ranges.extend(listing.ranges());
        view.warnings.extend(damage_warning(listing, &found.own.group));
    }
    view.backups.sort();
    view.ranges.sort_by(|one, other| one.from.cmp(&other.from));
    view
}

fn recovery_point(
    state: &State,
    group: &DataGroup,
    service: &ServiceName,
    listing: &Listing,
    at: At,
) -> Result<RecoveryPointView, Fault> {
    // As in a restore, the rows of a whole project must not be later than its files.
    let is_service = GroupOwner::named(service) != GroupOwner::Project;
    let selected = listing.select_with_replay(None, Some(at), |_| is_service)?;
    listing.check_readable(state, selected.backup)?;
    let mut view = RecoveryPointView { at: at.time.0, ..RecoveryPointView::default() };
    match selected.check_time() {
        Ok(warnings) => {
            view.backup = Some(selected.backup.time.to_string());
            view.commits_until = selected.commits_until().map(|until| until.to_string());
            view.warnings = warnings;
            view.warnings.extend(selected.outdated(state, &group.key));
            view.warnings.extend(listing.doubts(selected.backup, false));
        }
        Err(refusal) if refusal.lasts_until_next_backup() => view.awaits_next_backup = true,
        Err(refusal) => return Err(refusal),
    }
    if let Some(spec) = state.live_spec(&group.key.deployment)
        && let Some(service) = spec.services.get(service)
    {
        let parts = listing.fitted_to(selected.backup, group).contents.parts;
        let mounts = mounts_of(spec, service, &group.key.slot, group, &parts);
        view.paths = mounts.into_iter().map(|mount| mount.target).collect();
        view.is_postgres = Database::of_server(&service.container) == Some(Database::Postgres);
    }
    Ok(view)
}
