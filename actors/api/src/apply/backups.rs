//! The backups of an apply: warnings about them, and the restores of `restore_from`.

use crate::caller::Caller;
use crate::cluster_handle::Cluster;
use crate::request::RequestContext;
use crate::response::{ApiResult, not_found};
use crate::volume_backups::source::Source;
use crate::volume_backups::{groups, operations, restore, targets};
use jaco_model::command::{ApplyDeployment, Command, NewRestore};
use jaco_model::entity::{DataOperation, DataWork, NodeStatus, Role};
use jaco_model::spec::DeploymentSpec;
use jaco_model::view::{OperationView, Warning};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, name};
use jaco_state::{DataGroup, PartSource, State, host_of, linked_services};
use std::collections::BTreeSet;

/// Warns about targets that this cluster cannot write to, or that are lost together with the data.
pub(super) fn warnings(state: &State, spec: &DeploymentSpec) -> Vec<Warning> {
    let backed_up =
        spec.services.values().filter_map(|it| Some((&it.name, &it.backup.as_ref()?.to)));
    let mut warnings = Vec::new();
    for (service, to) in backed_up {
        let groups = state.groups_of(&spec.name).into_iter();
        let mut nodes: BTreeSet<NodeId> =
            groups.filter(|it| it.services.contains(service)).filter_map(|it| it.node).collect();
        if state.nodes.len() == 1 {
            nodes.extend(state.nodes.keys().cloned());
        }
        let group = format!("{}/{service}", spec.name);
        warnings
            .extend(nodes.iter().find_map(|it| targets::same_node_warning(state, to, &group, it)));
        let foreign = state.backup_targets.get(to).filter(|it| !state.owns_target(it));
        let warning = foreign.map(|_| targets::read_only_warning(to));
        warnings.extend(warning.filter(|it| !warnings.contains(it)));
    }
    warnings
}

/// Returns the services of each data group that has no backup.
pub(super) fn lacking(spec: &DeploymentSpec) -> Vec<Vec<String>> {
    let groups = linked_services(spec).into_iter();
    let lacking = groups.filter(|services| services.iter().all(|it| it.backup.is_none()));
    lacking.map(|services| services.iter().map(|it| it.name.to_string()).collect()).collect()
}

/// Warns about each volume with a `name` that a restore has replaced by one with another name.
pub(super) fn renamed(state: &State, spec: &DeploymentSpec) -> Vec<Warning> {
    let copies = state.volume_copies.values().filter(|it| it.group.deployment == spec.name);
    let moved = copies.filter(|it| it.role == Role::Primary && it.location() != it.key.name);
    let named = moved.filter(|copy| {
        spec.volumes.iter().any(|(key, volume)| {
            volume.name != name::volume_name(&spec.name, key)
                && volume.name_for(&copy.group.slot) == copy.key.name
        })
    });
    named
        .map(|copy| {
            let (name, host) = (&copy.key.name, host_of(state, &copy.key.node));
            let message = format!(
                "since a restore, the volume {name} is {} in the engine of {host}; anything else \
                 that mounts {name} gets the old data",
                copy.location()
            );
            Fault::new(ErrorCode::ValidationFailed, message)
        })
        .collect()
}

/// Returns a restore for each group of the revision that has no data in this cluster and a backup
/// in `target`. Fails if groups need data and none gets any, because they would start empty.
pub(super) async fn first_restores(
    cluster: &Cluster,
    caller: &Caller,
    apply: &ApplyDeployment,
    target: &str,
    warnings: &mut Vec<Warning>,
) -> ApiResult<Vec<NewRestore>> {
    let name = &apply.spec.name;
    targets::find(&cluster.states.unfiltered(), target)?;
    let state = cluster.checked_preview(&Command::Apply(Box::new(apply.clone())))?;
    state.check_target_reach(&caller.rights, [name, name], target)?;
    let (groups, mut restores, mut lacking) = (state.groups_of(name), Vec::new(), Vec::new());
    for group in groups.iter().filter(|group| !is_being_restored(&state, group)) {
        if has_data(&state, &apply.spec, group, warnings) {
            continue;
        }
        let found = Source::of(group, target).read(cluster).await?;
        let Some(backup) = found.backups.into_iter().rfind(|it| !it.contents.parts.is_empty())
        else {
            lacking.push(group.key.to_string());
            continue;
        };
        groups::check_access(&state, caller, &group.key, &backup.contents.parts)?;
        warnings.extend(restore::image_warning(&state, &group.key, &backup));
        let taken = Vec::from_iter(restores.iter().map(|it: &NewRestore| it.node.clone()));
        let node = restore::free_node(&state, group, &taken)?;
        let (group, target) = (group.key.clone(), target.to_owned());
        restores.push(NewRestore { group, target, from: found.group, backup, node });
    }
    let restoring = ApplyDeployment { restores: restores.clone(), ..apply.clone() };
    let after = cluster.preview(&Command::Apply(Box::new(restoring)))?;
    warnings.extend(groups.iter().flat_map(|group| restore::omissions(&after, group)));
    let message = match lacking.join(", ") {
        _ if groups.is_empty() => format!("{name} has no volumes to restore"),
        names if names.is_empty() => return Ok(restores),
        names => format!("target {target} has no backup of the files of {names}"),
    };
    let fault = not_found("backup", name.as_str(), message);
    if restores.is_empty() && !groups.iter().any(|group| is_being_restored(&state, group)) {
        let hint = "nothing was applied; check the names of the deployment and the target";
        return Err(fault.with("hint", hint).into());
    }
    warnings.push(fault.with("hint", "these services get no data from it"));
    Ok(restores)
}

fn is_being_restored(state: &State, group: &DataGroup) -> bool {
    state.open_operation(&group.key).is_some_and(|it| matches!(it.work, DataWork::Restore(_)))
}

/// Returns true if a member has data of the group, and warns where a user might not expect that. A
/// node that is only down counts, because its data is newer than every backup.
fn has_data(
    state: &State,
    spec: &DeploymentSpec,
    group: &DataGroup,
    warnings: &mut Vec<Warning>,
) -> bool {
    let key = &group.key;
    if let Some(node) = group.node.as_ref().and_then(|id| state.nodes.get(id)) {
        if node.status == NodeStatus::Down {
            let message =
                format!("{key} is not restored: its data is on {}, which is down", node.name);
            let hint =
                format!("`jaco volume restore {key} --node NAME` moves on without that data");
            warnings.push(Fault::new(ErrorCode::NodeUnreachable, message).with("hint", hint));
        }
        return true;
    }
    let is_adopted = |name: &String| {
        let mut adopted = spec.volumes.values().flat_map(|volume| volume.adopted());
        adopted.any(|(adopted, node)| adopted == *name && state.nodes.contains_key(node))
    };
    let foreign = group.parts.iter().find_map(|(_, source)| match source {
        PartSource::Volume { name, is_external } if *is_external || is_adopted(name) => Some(name),
        PartSource::Volume { .. } | PartSource::Anonymous(_) | PartSource::Folder(_) => None,
    });
    warnings.extend(foreign.map(|name| {
        let message = format!("{key} is not restored: its volume {name} is external or adopted");
        Fault::new(ErrorCode::AlreadyExists, message)
    }));
    foreign.is_some()
}

/// Returns the first restores of a deployment that are in progress, or that `request` has started.
pub(super) fn started(
    state: &State,
    name: &DeploymentName,
    request: &RequestContext,
) -> Vec<OperationView> {
    let applied_at = state.requests.get(&request.id).map(|record| record.at);
    let is_current =
        |it: &DataOperation| !it.phase.has_ended() || applied_at == Some(it.created_at);
    let all = state.data_operations.values().filter(|it| it.group.deployment == *name);
    let first = all.filter(|it| operations::is_first(it) && is_current(it));
    first.map(|it| operations::view(state, it)).collect()
}
