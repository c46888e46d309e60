//! Handlers that perform and preview the removal of a deployment.

use crate::data::volumes;
use crate::observe::logs::may_have_kept_logs;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use crate::server::target::find_deployment;
use jaco_api_core::deletion::{Deletion, kept_notices, retired_hint};
use jaco_api_core::standbys::{deletion_warnings, diverged_warnings};
use jaco_endpoints::view::{DeletedView, DirectoryView};
use jaco_endpoints::{DeleteDeployment, DeleteQuery, PlanDelete};
use jaco_model::access::TokenScope;
use jaco_model::command::Command;
use jaco_model::data::declared_parts;
use jaco_model::entity::{PartKind, Role};
use jaco_model::name::is_deployment_name;
use jaco_model::{DeploymentName, ErrorCode, Fault};
use jaco_queries::closed_routes;
use jaco_reports::nodes_to_clear;
use jaco_state::{State, UnusedAnonymous, host_of};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Handle for DeleteDeployment {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<DeletedView> {
        let DeleteDeployment { name, query } = self;
        let query = admit(&request, &query)?;
        let prepare = async {
            let state = api.state()?;
            // A retry without a receipt is recognised by its command, even if the deployment is gone.
            let named = DeploymentName::new(name.as_str());
            let is_retry = state.requests.contains_key(&request.id);
            let deployment = if is_retry || has_remains(&state, &named, &query) {
                named
            } else if query.volumes && !state.deployments.contains_key(name.as_str()) {
                return Ok(prepare_erasure(&api, &state, &request, &name).await?);
            } else {
                find_deployment(&state, &name)?
            };
            Ok(describe(&api, &state, &request, deployment, &query))
        };
        let (_, view, work) = api.disrupt(&request, prepare).await?;
        let is_gone = |warning: &&Fault| warning.code == ErrorCode::DeploymentNotFound;
        if let Some(fault) = view.warnings.iter().find(is_gone) {
            return Err(fault.clone().into());
        }
        Ok(DeletedView { work, ..view })
    }
}

impl Handle for PlanDelete {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<DeletedView> {
        let state = api.state()?;
        let query = admit(&request, &self.query)?;
        let mut deployment = DeploymentName::new(self.name.as_str());
        if !has_remains(&state, &deployment, &query) {
            deployment = find_deployment(&state, &self.name)?;
        }
        let (command, view) = describe(&api, &state, &request, deployment, &query);
        let work = api.work_met_by(&[command]).await;
        Ok(DeletedView { work, ..view })
    }
}

/// Returns the query with the `volumes` that a purge implies. The scope is checked before anything is
/// looked up, so that no error tells what is retired.
fn admit(request: &RequestContext, query: &DeleteQuery) -> Result<DeleteQuery, Fault> {
    if query.purge {
        request.caller.require(&TokenScope::Admin)?;
    }
    Ok(DeleteQuery { volumes: query.volumes || query.purge, purge: query.purge })
}

/// Returns true if the request has something to remove even without a deployment.
fn has_remains(state: &State, name: &DeploymentName, query: &DeleteQuery) -> bool {
    (query.volumes && state.has_remains(name)) || (query.purge && state.has_retired_data(name))
}

/// Returns the command of a removal, and its response.
fn describe(
    api: &Api,
    state: &State,
    request: &RequestContext,
    deployment: DeploymentName,
    query: &DeleteQuery,
) -> (Command, DeletedView) {
    let DeleteQuery { volumes, purge } = *query;
    let mut view = view(api, state, &deployment, volumes);
    let command = Command::Delete { deployment: deployment.clone(), volumes, purge };
    if volumes && let Ok(after) = api.checked_preview(&command) {
        let before = api.states.unfiltered();
        let deletion = Deletion { name: &deployment, before: &before, after: &after };
        if purge {
            deletion.describe_purge(&mut view);
        } else {
            deletion.describe_retirement(&request.caller.rights, &mut view);
        }
    }
    (command, view)
}

/// Prepares the removal of the kept logs of a deployment that is gone. The request fails even so.
/// Its error travels as the view's warning, so that a retry finds it in the receipt.
async fn prepare_erasure(
    api: &Api,
    state: &State,
    request: &RequestContext,
    name: &str,
) -> Result<(Command, DeletedView), Fault> {
    // To suggest a similar name would invite the deletion of another deployment's data.
    let message = format!("there is no deployment named \"{name}\"");
    let mut fault = Fault::new(ErrorCode::DeploymentNotFound, message).with_deployment(name);
    let deployment = DeploymentName::new(name);
    if let Some(hint) = retired_hint(state, &deployment, &request.caller.rights) {
        fault = fault.with("hint", hint);
    }
    let erases = is_deployment_name(name)
        && request.caller.rights.deploys(&deployment)
        && may_have_kept_logs(api, state, &deployment).await;
    if !erases {
        return Err(fault);
    }
    fault
        .message
        .push_str("; any kept logs of it were removed, or will be when their node returns");
    let has_volumes = state.volumes.values().any(|volume| volume.deployment == deployment);
    if has_volumes && fault.detail("hint").is_none() {
        fault = fault.with("hint", "its volumes stay; `jaco volume rm` removes them");
    }
    let view = DeletedView { warnings: vec![fault], ..DeletedView::default() };
    Ok((Command::EraseLogs { deployment }, view))
}

/// Names the volumes whose data a restore or a move has put under another name. Compose would mount
/// the plain name, and find old data there, or none.
fn numbered_volumes(state: &State, deployment: &DeploymentName) -> Vec<Fault> {
    let Some(spec) = state.live_spec(deployment) else { return Vec::new() };
    // The spec also finds the volumes that another deployment has made, whose name their copies keep.
    let mut volumes = BTreeMap::new();
    for (part, source) in spec.services.values().flat_map(|service| declared_parts(spec, service)) {
        if let PartKind::Volume(key) = &part.kind {
            volumes.insert(source.copy_name(&part), key.clone());
        }
    }
    let mut warnings = Vec::new();
    for copy in state.volume_copies.values() {
        let key = match (volumes.get(&copy.key.name), &copy.part.kind) {
            (Some(key), _) => key,
            (None, PartKind::Volume(key)) if copy.group.deployment == *deployment => key,
            (None, _) => continue,
        };
        let location = copy.location();
        if copy.role == Role::Primary && location != copy.key.name {
            let host = host_of(state, &copy.key.node);
            let message = format!("the data of the volume {key} is in {location} on {host}");
            let hint = format!(
                "`jaco apply` finds it there; to use it with Compose, write `{key}: {{name: \
                 {location}, external: true}}` under `volumes`"
            );
            warnings.push(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint));
        }
    }
    warnings
}

/// Names the host paths that a move or a promotion has taken to another node. The project's directory
/// on the old one has only a retired copy, under another name.
fn moved_paths(state: &State, deployment: &DeploymentName) -> Vec<Fault> {
    let mut warnings = Vec::new();
    for copy in state.volume_copies.values().filter(|copy| copy.group.deployment == *deployment) {
        if copy.role != Role::Primary || !copy.is_directory() {
            continue;
        }
        let name = &copy.key.name;
        let mut own = state.copies_named(name).filter(|old| old.group.deployment == *deployment);
        if own.any(|old| old.role.is_set_aside() && state.has_data_left(name, &old.key.node)) {
            let host = host_of(state, &copy.key.node);
            let message = format!("the data of {name} is on {host} now");
            let hint = format!(
                "to go on with it, put the compose file at its old path on {host}, and run `jaco \
                 apply` or Compose there"
            );
            warnings.push(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint));
        }
    }
    warnings
}

/// Describes a removal that is about to begin.
fn view(api: &Api, state: &State, deployment: &DeploymentName, with_volumes: bool) -> DeletedView {
    let current = state.current(deployment);
    let closed = current.map(|record| closed_routes(state, &record.spec, None, &|_| true));
    let nodes = nodes_to_clear(state, deployment, with_volumes);
    let hosts: BTreeSet<String> = nodes.into_iter().map(|node| host_of(state, node)).collect();
    let mut view = DeletedView {
        deployment: deployment.to_string(),
        warnings: closed.unwrap_or_default(),
        pending_hosts: hosts.into_iter().collect(),
        ..DeletedView::default()
    };
    view.warnings.extend(diverged_warnings(state, deployment));
    if with_volumes {
        let is_gone = !state.deployments.contains_key(deployment);
        let remaining = Vec::from_iter(state.remaining_volumes(deployment));
        for volume in state.volumes.values().filter(|volume| volume.deployment == *deployment) {
            let row = volumes::view(state, volume);
            if row.adopted {
                view.volumes_kept.push(row);
            } else if !is_gone || remaining.contains(&&**volume) {
                view.volumes_removed.push(row.name);
            }
        }
        let mut anonymous = state.unused_anonymous();
        anonymous.retain(|unused| unused.deployment == deployment);
        view.volumes_removed.extend(anonymous.iter().map(UnusedAnonymous::name));
        view.directories_kept = directories(state, deployment).into_iter().collect();
        return view;
    }
    view.warnings.extend(numbered_volumes(state, deployment));
    view.warnings.extend(moved_paths(state, deployment));
    let command = Command::Delete { deployment: deployment.clone(), volumes: false, purge: false };
    if let Ok(after) = api.preview(&command) {
        if state.standbys_of(deployment).next().is_some() {
            view.warnings.extend(deletion_warnings(state, &after, deployment));
        }
        view.warnings.extend(kept_notices(&after, deployment));
    }
    view
}

/// Returns the host directories that a deployment has written to, and their copies from restores.
fn directories(state: &State, deployment: &DeploymentName) -> BTreeSet<DirectoryView> {
    let mut directories = BTreeSet::new();
    for node in state.nodes.values() {
        for written in node.directories.iter().filter(|written| written.deployment == *deployment) {
            let host = node.name.to_string();
            directories.insert(DirectoryView { host, path: written.path.clone() });
        }
    }
    for copy in state.volume_copies.values() {
        let is_data = matches!(copy.role, Role::Primary | Role::Retired | Role::Diverged);
        if copy.group.deployment == *deployment && copy.is_directory() && is_data {
            let host = host_of(state, &copy.key.node);
            directories.insert(DirectoryView { host, path: copy.location() });
        }
    }
    directories
}
