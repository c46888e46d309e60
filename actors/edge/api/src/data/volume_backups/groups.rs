//! Lists the data groups of a deployment, and finds the one that a request names.

use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, invalid_field};
use crate::server::target::{find_deployment, find_service};
use jaco_api_core::backups::{is_scratch_space, local};
use jaco_api_core::moves::is_taken_along;
use jaco_endpoints::ListDataGroups;
use jaco_endpoints::view::{DataGroupView, DataGroupsView, GroupRequest};
use jaco_model::entity::{GroupKey, Slot};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeName, name};
use jaco_state::{DataGroup, State, host_of};
use std::sync::Arc;

impl Handle for ListDataGroups {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<DataGroupsView> {
        let state = api.state()?;
        let name = find_deployment(&state, &self.name)?;
        let services =
            state.current(&name).into_iter().flat_map(|record| record.spec.services.keys());
        let mut groups = state.groups_of(&name);
        groups.retain(|group| !is_scratch_space(&state, group));
        Ok(DataGroupsView {
            services: services.map(ToString::to_string).collect(),
            groups: groups.iter().map(|group| view(&state, group)).collect(),
        })
    }
}

fn view(state: &State, group: &DataGroup) -> DataGroupView {
    let replica = match &group.key.slot {
        Slot::Index(0) if !state.has_sibling_groups(&group.key) => None,
        Slot::Index(index) => Some(index.to_string()),
        Slot::Node(host) => Some(host.to_string()),
    };
    DataGroupView {
        group: group.key.to_string(),
        service: group.key.service.to_string(),
        replica,
        services: group.services.iter().map(ToString::to_string).collect(),
        node: group.node.as_ref().map(|node| host_of(state, node)),
        target: group.backup.as_ref().map(|backup| backup.to.clone()),
        has_local_backups: local::has_backups(state, group),
        gets_local_backups: state.gets_local_backups(group),
        has_standby: group.standby.is_some(),
        moves_with_deployment: is_taken_along(state, group),
    }
}

pub(super) fn requested(
    state: &State,
    deployment: &str,
    request: &GroupRequest,
) -> Result<DataGroup, Fault> {
    find(state, deployment, &request.service, request.replica.as_deref())
}

/// Returns the group of a deployed service.
pub(crate) fn find(
    state: &State,
    deployment: &str,
    service: &str,
    replica: Option<&str>,
) -> Result<DataGroup, Fault> {
    let deployment = find_deployment(state, deployment)?;
    if service == GroupKey::PROJECT {
        return state.project_group(&deployment).ok_or_else(|| no_project_group(&deployment));
    }
    let is_other_kind = |word: &str| {
        state.deployments.contains_key(word)
            || state.volumes.values().any(|volume| volume.name == word || volume.key == word)
    };
    let service = find_service(state, &deployment, service).map_err(|mut fault| {
        if is_other_kind(service) {
            fault.message += "; instead of a deployment or a volume, write DEPLOYMENT/SERVICE";
        }
        fault
    })?;
    state.find_group(&deployment, &service, replica.map(slot).as_ref())
}

/// Returns the key of a group that need not be deployed. The key is a path in the target, so no name
/// in it may lead to the backups of another deployment.
pub(super) fn literal_key(
    deployment: &str,
    service: &str,
    replica: Option<&str>,
) -> Result<GroupKey, Fault> {
    for (field, word, is_valid) in [
        ("deployment", deployment, name::is_deployment_name(deployment)),
        ("service", service, is_plain_name(service) || service == GroupKey::PROJECT),
        ("replica", replica.unwrap_or_default(), replica.is_none_or(is_plain_name)),
    ] {
        if !is_valid {
            return Err(invalid_field(field, "name", format!("\"{word}\" cannot name a {field}")));
        }
    }
    let slot = replica.map_or(Slot::Index(0), slot);
    Ok(GroupKey { deployment: deployment.into(), service: service.into(), slot })
}

/// Returns true for letters, digits, `.`, `_` and `-`, unless all are dots.
pub(super) fn is_plain_name(word: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    word.bytes().all(is_allowed) && word.bytes().any(|byte| byte != b'.')
}

fn slot(replica: &str) -> Slot {
    replica.parse().map_or_else(|_| Slot::Node(NodeName::new(replica)), Slot::Index)
}

fn no_project_group(deployment: &DeploymentName) -> Fault {
    let message = format!("{deployment} has no data under a top-level `standby` or `backup`");
    let hint = format!("name one of its services, or all of them as {deployment}/");
    Fault::new(ErrorCode::NotFound, message).about_data().with_name(deployment).with("hint", hint)
}

/// Builds the error for a group that has no target, and gets no local backups.
pub(super) fn no_backup(state: &State, group: &DataGroup) -> Fault {
    let place = group.key.owner().place_in_file();
    let mut message = format!("{} has no backup configured", group.key);
    // The entry of a group's source code precedes that of its data.
    if let Some(reason) = state.local_data_of(group).pop().and_then(|data| data.omission) {
        message += &format!(", and local backups leave it out, because {reason}");
    }
    invalid_field("backup", "required", message).about_backup().with(
        "hint",
        format!("give the {place} `x-jaco: {{backup: {{to: TARGET}}}}`, and apply it"),
    )
}
