//! Finds the data group that a request names, and checks the caller's right to its data.

use crate::caller::Caller;
use crate::response::invalid_field;
use crate::target::{find_deployment, find_service};
use jaco_endpoints::view::GroupRequest;
use jaco_model::entity::{GroupKey, Part, PartKind, Slot};
use jaco_model::{ErrorCode, Fault, NodeName, name};
use jaco_state::{DataGroup, State};
use std::collections::BTreeSet;

pub(super) fn requested(
    state: &State,
    deployment: &str,
    request: &GroupRequest,
) -> Result<DataGroup, Fault> {
    find(state, deployment, &request.service, request.replica.as_deref())
}

/// Returns the group of a deployed service.
pub(super) fn find(
    state: &State,
    deployment: &str,
    service: &str,
    replica: Option<&str>,
) -> Result<DataGroup, Fault> {
    let deployment = find_deployment(state, deployment)?;
    let is_other_kind = |word: &str| {
        state.deployments.contains_key(word)
            || state.volumes.values().any(|it| it.name == word || it.key == word)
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

/// Refuses a caller without the privileged right to read the `parts` of a backup, if one is a host
/// directory or if that caller may not enter the group's containers.
pub(crate) fn check_access(
    state: &State,
    caller: &Caller,
    key: &GroupKey,
    parts: &[Part],
) -> Result<(), Fault> {
    if caller.rights.privileged {
        return Ok(());
    }
    if let Some(Part { target, .. }) = parts.iter().find(|part| part.kind == PartKind::Directory) {
        let message =
            format!("{target} of {key} is a host directory, which needs the privileged right");
        let fault = Fault::new(ErrorCode::Forbidden, message).with("required", "privileged");
        return Err(fault.with("hint", "use a token with that right, the node's socket or SSH"));
    }
    let Some(record) = state.current(&key.deployment) else { return Ok(()) };
    // The key may be that of a replica which is gone, or of a group that has another name by now.
    let named = BTreeSet::from_iter(parts.iter().map(|it| &it.service).chain([&key.service]));
    let mut groups = state.groups_of(&key.deployment);
    groups.retain(|group| group.services.iter().any(|it| named.contains(it)));
    let mut services = named;
    services.extend(groups.iter().flat_map(|it| &it.services));
    let check = |service| state.check_unprivileged_session(&record.spec, service, &BTreeSet::new());
    services.into_iter().try_for_each(check)
}
