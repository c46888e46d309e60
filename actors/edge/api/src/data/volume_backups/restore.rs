//! Plans and starts a restore: selects the backup and the node, and says what differs.

use super::source::{Source, backup_view};
use super::{command, groups, switch};
use crate::access::caller::Caller;
use crate::cluster::nodes::find_node;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, invalid_field};
use jaco_api_core::backups::{Listing, check_access, image_warning, omissions, restore_node};
use jaco_endpoints::view::{OperationView, RestorePlanView, RestoreRequest, Warning};
use jaco_endpoints::{PlanRestore, RestoreVolumes};
use jaco_model::access::TokenScope;
use jaco_model::command::{Command, DataChange, NewRestore};
use jaco_model::entity::{Backup, RestoreOptions};
use jaco_model::{ErrorCode, Fault};
use jaco_state::{DataGroup, State, host_of};
use std::sync::Arc;

impl Handle for PlanRestore {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RestorePlanView> {
        let (_, view) = plan(&api, &request.caller, &self.name, &self.body).await?;
        Ok(view)
    }
}

impl Handle for RestoreVolumes {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<OperationView> {
        let request = request.with_body(&self.body);
        let planned = plan(&api, &request.caller, &self.name, &self.body);
        switch::start(&api, &request, planned, |view| view.warnings).await
    }
}

async fn plan(
    api: &Api,
    caller: &Caller,
    deployment: &str,
    request: &RestoreRequest,
) -> ApiResult<(Command, RestorePlanView)> {
    let visible = api.read(true).await?;
    let group = groups::find(&visible, deployment, &request.service, request.replica.as_deref())?;
    let source = source(api, caller, &group, request)?;
    let state = api.states.unfiltered();
    switch::check_right(&state, caller, &group)?;
    let named = request.node.as_ref().map(|name| find_node(&state, name)).transpose()?;
    let node = restore_node::select(&state, &group, named)?;
    let wanted = request.backup.as_deref();
    let found = source.list(api, caller, &group.key.deployment, wanted).await?;
    let backup = found.select(wanted, request.at)?.clone();
    check_access(&state, &caller.rights, &found.group, &backup.contents.parts)?;
    let backup = found.fitted_to(&backup, &group);
    let mut view = RestorePlanView {
        group: group.key.to_string(),
        services: group.services.iter().map(ToString::to_string).collect(),
        from: found.group.to_string(),
        target: found.target.clone(),
        node: host_of(&state, &node),
        backup: backup_view(&backup),
        restart: switch::restart_plan(api, &state, &group, backup.time, request.skip_jobs).await,
        warnings: Vec::from_iter(image_warning(&state, &group.key, &backup)),
    };
    view.warnings.extend(restore_node::target_warning(&state, &group, &node));
    let is_default = wanted.is_none() && request.at.is_none();
    view.warnings.extend(found.doubts(&backup, is_default));
    if is_default {
        view.warnings.extend(age_warning(&state, &found, &backup));
    }
    let new = NewRestore {
        group: group.key.clone(),
        target: found.target,
        from: found.group,
        backup,
        node,
        options: RestoreOptions { skips_jobs: request.skip_jobs, overwrites: request.overwrite },
    };
    let restore = command(DataChange::Restore(new));
    let started = switch::preview(api, &restore, &group)?;
    view.warnings.extend(omissions(&started, &group));
    view.warnings.extend(switch::excluded_warnings(&started, &group));
    Ok((restore, view))
}

/// Returns the group's own backups, or those of `from`, which the caller must deploy too.
fn source(
    api: &Api,
    caller: &Caller,
    group: &DataGroup,
    request: &RestoreRequest,
) -> ApiResult<Source> {
    let replica = request.replica.as_deref();
    let target = request.target.as_deref();
    let Some(from) = &request.from else {
        return Source::named(
            api,
            group.key.deployment.as_str(),
            &request.service,
            replica,
            target,
        );
    };
    let (from, replica) = match from.split_once('@') {
        Some((name, replica)) => (name, Some(replica)),
        None => (from.as_str(), replica),
    };
    let (deployment, service) = from.split_once('/').ok_or_else(|| {
        invalid_field("from", "name", format!("\"{from}\" is not DEPLOYMENT/SERVICE"))
    })?;
    caller.require(&TokenScope::DeployOne(deployment.into()))?;
    let source = Source::named(api, deployment, service, replica, target);
    // A source that is no longer deployed is most likely where the group's own backups go.
    if source.is_err()
        && target.is_none()
        && let Some(own) = &group.backup
    {
        return Source::named(api, deployment, service, replica, Some(&own.to));
    }
    source
}

/// Warns if the target's newest backup is not the group's last one.
fn age_warning(state: &State, found: &Listing, newest: &Backup) -> Option<Warning> {
    let Listing { target, group, .. } = found;
    let time = state.data_groups.get(group)?.last_backup.as_ref()?.time;
    if time <= newest.time {
        return None;
    }
    let message = format!("target {target} lacks the last backup of {group}, which is of {time}");
    let hint = "this one is older; --target NAME reads another target";
    Some(Fault::new(ErrorCode::NotFound, message).with("hint", hint))
}
