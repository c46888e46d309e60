//! Finds the data group that a request names.

use crate::server::response::invalid_field;
use crate::server::target::{find_deployment, find_service};
use jaco_endpoints::view::GroupRequest;
use jaco_model::entity::{GroupKey, Slot};
use jaco_model::{Fault, NodeName, name};
use jaco_state::{DataGroup, State};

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
        ("service", service, is_plain_name(service)),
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

pub(super) fn no_backup(group: &GroupKey) -> Fault {
    invalid_field("backup", "required", format!("{group} has no backup configured"))
        .with("hint", "give the service `x-jaco: {backup: {to: TARGET}}`, and apply it")
}
