//! The backups of an apply: warnings about them, and the restores of `restore_from`.

use super::data_presence::{Presence, presence};
use crate::caller::Caller;
use crate::cluster_handle::Cluster;
use crate::request::RequestContext;
use crate::response::{ApiResult, not_found};
use crate::volume_backups::source::{Source, instead};
use crate::volume_backups::{groups, operations, restore, targets};
use jaco_endpoints::view::{OperationView, Warning};
use jaco_model::command::{ApplyDeployment, Command, NewRestore};
use jaco_model::data::linked_services;
use jaco_model::entity::{DataOperation, DataWork, RestoreOptions, Role};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, name};
use jaco_state::{DataGroup, State, host_of};
use std::collections::BTreeSet;

/// Warns about targets that this cluster cannot write to or that are lost together with the data,
/// and about groups that leave their backups behind.
pub(super) fn warnings(state: &State, spec: &DeploymentSpec) -> Vec<Warning> {
    let backed_up =
        spec.services.values().filter_map(|it| Some((&it.name, &it.backup.as_ref()?.to)));
    let mut warnings = state.renamed_group_warnings(spec);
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
        if let Presence::Present(warning) = presence(cluster, &state, &apply.spec, group).await? {
            warnings.extend(warning);
            continue;
        }
        let found = Source::of(group, target).read(cluster).await?;
        let Some(backup) = found.latest_with_files() else {
            lacking.push(group.key.to_string());
            continue;
        };
        groups::check_access(&state, caller, &group.key, &backup.contents.parts)?;
        warnings.extend(found.doubts(backup, true));
        let backup = found.fitted_to(backup, group);
        warnings.extend(restore::image_warning(&state, &group.key, &backup));
        let taken = Vec::from_iter(restores.iter().map(|it: &NewRestore| it.node.clone()));
        let own = group.node.clone().filter(|it| state.nodes.contains_key(it));
        let node = own.map_or_else(
            || crate::volume_backups::restore_node::free_node(&state, group, &taken),
            Ok,
        )?;
        let (group, target) = (group.key.clone(), target.to_owned());
        restores.push(NewRestore {
            group,
            target,
            from: found.group,
            backup,
            node,
            options: RestoreOptions::default(),
        });
    }
    let restoring = ApplyDeployment { restores: restores.clone(), ..apply.clone() };
    let after = cluster.preview(&Command::Apply(Box::new(restoring)))?;
    warnings.extend(groups.iter().flat_map(|group| restore::omissions(&after, group)));
    let mut seen = state.repositories_of(target, name);
    seen.retain(|(path, _)| groups.iter().all(|it| it.key.to_string() != *path));
    let others = instead(&Vec::from_iter(seen.iter().map(|it| it.0.to_owned())));
    let message = match lacking.join(", ") {
        _ if groups.is_empty() => format!("{name} has no volumes to restore"),
        names if names.is_empty() => return Ok(restores),
        names => format!("target {target} has no backup of the files of {names}{others}"),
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
