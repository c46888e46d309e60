//! Plans and starts a restore: selects the backup and the node, and says what differs.

use super::source::{Source, listed_view};
use super::{command, gaps, groups, switch};
use crate::access::caller::Caller;
use crate::cluster::nodes::find_node;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, invalid_field};
use jaco_api_core::backups::{
    At, Listing, check_access, image_warnings, omissions, restore_node, selection_of,
};
use jaco_endpoints::view::{OperationView, RestorePlanView, RestoreRequest, Warning};
use jaco_endpoints::{PlanRestore, RestoreVolumes};
use jaco_model::access::TokenScope;
use jaco_model::command::{Command, DataChange, NewRestore};
use jaco_model::entity::{GroupOwner, RestoreOptions};
use jaco_model::{Fault, ServiceName, level};
use jaco_queries::Protection;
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
    check_all_replicas(&group, request)?;
    let state = api.states.unfiltered();
    let name = ServiceName::new(&request.service);
    let service = GroupOwner::named(&name).service();
    let subgroup = state.subgroup(&group, &name);
    let mut source = source(api, caller, &group, request)?;
    if service.is_some() {
        source.confine_to(selection_of(&subgroup));
    } else if source.selection.is_some() {
        return Err(needs_member(&group).into());
    }
    switch::check_right(&state, caller, &subgroup)?;
    let named = request.node.as_ref().map(|name| find_node(&state, name)).transpose()?;
    let node = restore_node::select(&state, &group, named)?;
    let wanted = request.backup.as_deref();
    let found = source.list(api, caller, &group.key.deployment, wanted).await?;
    let at = At::of_request(request.at, request.cluster_time);
    let found = source.choose(found, wanted, at)?;
    // The rows of a whole project must not be later than its files.
    let selected = found.select_with_replay(wanted, at, |_| service.is_some())?;
    let backup = selected.backup.clone();
    check_access(&state, &caller.rights, &found.group, &backup.contents)?;
    found.check_readable(&state, &backup)?;
    let mut doubts = selected.check_time()?;
    doubts.extend(selected.outdated(&state, source.key()));
    let commits_until = selected.commits_until();
    // An older node would date such a restore by the time of its replay, and so run other jobs again.
    let is_supported = commits_until.is_some() || state.feature_level() >= level::REPLAY_OF_OWN_WAL;
    let replay = if is_supported { selected.replay } else { None };
    let is_default = wanted.is_none() && request.at.is_none();
    if is_default && request.from.is_none() {
        found.check_default(&state, &group, &backup)?;
    }
    let member = member(&group, service, &found);
    let group = state.stopped_by_restore(&group, member.as_ref(), &node);
    let subject = group.key.with_service(member.as_ref().unwrap_or(&group.key.service));
    let backup = found.fitted_to(&backup, &group);
    let data_as_of = backup.time_after(replay.as_ref());
    let mut view = RestorePlanView {
        group: subject.to_string(),
        services: group.services.iter().map(ToString::to_string).collect(),
        from: found.group.to_string(),
        target: found.target.clone(),
        node: host_of(&state, &node),
        backup: listed_view(&state, &found, &backup),
        commits_until: commits_until.map(|until| until.to_string()),
        restart: switch::restart_plan(api, &state, &group, data_as_of, request.skip_jobs).await,
        warnings: image_warnings(&state, &subject, &backup),
    };
    view.warnings.extend(restore_node::target_warning(&state, &group, &node));
    view.warnings.extend(found.doubts(&backup, is_default).into_iter().chain(doubts));
    let new = NewRestore {
        group: group.key.clone(),
        from: found.repository(),
        target: found.target,
        backup,
        node,
        options: RestoreOptions { skips_jobs: request.skip_jobs, overwrites: request.overwrite },
        member,
        replay,
    };
    let restore = command(DataChange::Restore(new));
    let started = switch::preview(api, &restore, &group)?;
    view.warnings.extend(effect_warnings(&state, &started, &group));
    Ok((restore, view))
}

/// Warns about the data that the restore omits or leaves unprotected. `started` is the state with it.
fn effect_warnings(state: &State, started: &State, group: &DataGroup) -> Vec<Warning> {
    let mut warnings = omissions(started, group);
    warnings.extend(gaps::of_image_volumes(started, group));
    warnings.extend(gaps::warnings(state, group, Protection::Backup));
    warnings.extend(switch::excluded_warnings(started, group));
    warnings.extend(switch::standby_warning(started, group));
    warnings
}

/// Returns the member that the request names, or else the one whose earlier backup it has chosen.
fn member(group: &DataGroup, named: Option<&ServiceName>, found: &Listing) -> Option<ServiceName> {
    group.key.member(named.unwrap_or(&found.group.service)).cloned()
}

fn check_all_replicas(group: &DataGroup, request: &RestoreRequest) -> Result<(), Fault> {
    if !group.key.is_project() || request.replica.as_deref().is_none_or(|index| index == "0") {
        return Ok(());
    }
    let message = format!("in {}, the replicas of a service are restored together", group.key);
    let hint = "omit --replica, or first give the service `x-jaco: {data: separate}`";
    Err(invalid_field("replica", "conflict", message).with("hint", hint))
}

fn needs_member(group: &DataGroup) -> Fault {
    let name = &group.key.deployment;
    let message = format!("the backup of one service cannot replace all data of {name}");
    let hint = format!("restore {name}/SERVICE, or give --from a deployment, as in {name}/");
    invalid_field("from", "conflict", message).with("hint", hint)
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
    let (from, replica) = match from.rsplit_once('@') {
        Some((name, _)) if name.ends_with('/') => (from.as_str(), None),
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
