//! The steps about the backups of volumes.
//!
//! | file | job |
//! |---|---|
//! | `targets` | warns about the targets that a revision names |
//! | [`forecast`] | names the backups that a lower `keep` gives up |
//! | [`frequent`] | describes the backups of `every`, and guards the choice among them |
//! | [`local`], [`local_views`] | list the local backups, and describe them |
//! | `unused_backups` | keeps a new data group from starting empty beside its backups |
//! | `first_restores` | selects the restores of `restore_from` |
//! | `data_presence` | finds the data that these must leave alone |
//! | `saved_service` | finds the image and settings that can read a backup |
//! | `listing`, `listings`, `times`, `restore`, [`restore_node`] | the rules for one restore, which `jaco volume restore` follows too |

mod data_presence;
mod first_restores;
pub mod forecast;
pub mod frequent;
mod listing;
mod listings;
pub mod local;
pub mod local_views;
mod restore;
pub mod restore_node;
mod saved_service;
mod targets;
mod times;
mod unused_backups;

use crate::decision::{Findings, settled};
use crate::facts::{BackupQuery, Facts, ListPurpose, Undecided};
use crate::request::{Request, Requester};
use jaco_endpoints::view::Warning;
use jaco_model::command::{ApplyDeployment, NewRestore};
use jaco_model::data::{self, declared_parts, linked_services};
use jaco_model::entity::{PartKind, Role, Slot};
use jaco_model::retired_deployment::is_local_source;
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::{ErrorCode, Fault, name};
use jaco_state::{DataGroup, State, host_of};
use std::collections::BTreeSet;

pub use listing::Listing;
pub use listings::{Listings, earlier_keys, replica_of, selection_of};
pub use restore::{check_access, image_warnings, in_start_order, omissions};
pub use saved_service::SavedService;
pub use targets::{
    find_target, lost_target_warnings, node_of_target, read_only_warning, same_node_warning,
};
pub(crate) use targets::{left_repositories, target_warnings};
pub use times::{At, Selected};

/// Compares the data groups that `command` adds with their backups. Returns the restores to start.
pub(crate) fn decide_new_groups(
    request: &Request,
    facts: &Facts,
    command: &ApplyDeployment,
    findings: &mut Findings,
) -> Result<Vec<NewRestore>, Undecided> {
    // The groups of a recovered deployment have data, although no node has it under their names yet.
    if request.options.restore_from.as_deref().is_some_and(is_local_source) {
        return Ok(Vec::new());
    }
    if !request.project.has_new_volumes() {
        unused_backups::check(request, facts, command, findings)?;
        findings.stop_if_opposed(&request.options)?;
    }
    let Some(target) = &request.options.restore_from else { return Ok(Vec::new()) };
    first_restores::select(&request.requester.rights, facts, command, target, findings)
}

/// Returns the state that `command` leaves once the objection to lost writes is settled.
pub(crate) fn state_after(facts: &Facts, command: &ApplyDeployment) -> Result<State, Fault> {
    let (state, _) = facts.try_command(&Requester::local(), settled(command))?;
    Ok(state)
}

fn query(group: &DataGroup, target: &str, purpose: ListPurpose) -> BackupQuery {
    BackupQuery {
        target: target.to_owned(),
        group: group.key.clone(),
        services: group.services.clone(),
        purpose,
    }
}

/// Returns the services of each data group that has no target. The volumes of an image count once
/// the service has run.
pub(crate) fn services_without_backup(state: &State, spec: &DeploymentSpec) -> Vec<Vec<String>> {
    let declared = BTreeSet::from_iter(linked_services(spec).into_iter().map(|all| &all[0].name));
    let current = state.current(&spec.name);
    let has_anonymous_volumes = |service: &&ServiceSpec| {
        current.is_some_and(|record| record.with_anonymous_volumes.contains(&service.name))
    };
    let mut groups = Vec::new();
    for services in data::groups(spec) {
        let has_data =
            declared.contains(&services[0].name) || services.iter().any(has_anonymous_volumes);
        let is_scratch = services.iter().all(|service| has_only_scratch_data(spec, service));
        let is_saved = |service: &&ServiceSpec| {
            let by_project = spec.project_data.as_ref().is_some_and(|project| {
                project.backup.is_some() && !project.separate.contains(&service.name)
            });
            by_project || service.backup.is_some()
        };
        if has_data && !is_scratch && !services.iter().any(is_saved) {
            groups.push(services.iter().map(|service| service.name.to_string()).collect());
        }
    }
    groups
}

/// Returns true if the group has only anonymous volumes of jobs, which no later run needs.
pub fn is_scratch_space(state: &State, group: &DataGroup) -> bool {
    let Some(record) = state.current(&group.key.deployment) else { return false };
    let mut services = group.services.iter().filter_map(|name| record.spec.services.get(name));
    services.all(|service| has_only_scratch_data(&record.spec, service))
}

/// Returns true for a job whose only data is in anonymous volumes, and that asks for no backup.
fn has_only_scratch_data(spec: &DeploymentSpec, service: &ServiceSpec) -> bool {
    let parts = declared_parts(spec, service);
    spec.has_scratch_volumes(service)
        && parts.iter().all(|(part, _)| part.kind == PartKind::Anonymous)
}

/// Warns about each volume with a `name` that a restore has replaced by one with another name.
pub(crate) fn renamed_volume_warnings(state: &State, spec: &DeploymentSpec) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for copy in state.volume_copies.values().filter(|copy| copy.group.deployment == spec.name) {
        let name = &copy.key.name;
        let is_renamed = copy.role == Role::Primary && copy.location() != *name;
        if !is_renamed || !is_named_by_manifest(spec, name, &copy.group.slot) {
            continue;
        }
        let message = format!(
            "since a restore, the volume {name} is {} in the Docker of {}; anything else that \
             mounts {name} gets the old data",
            copy.location(),
            host_of(state, &copy.key.node)
        );
        warnings.push(Fault::new(ErrorCode::ValidationFailed, message));
    }
    warnings
}

fn is_named_by_manifest(spec: &DeploymentSpec, name: &str, slot: &Slot) -> bool {
    spec.volumes.iter().any(|(key, volume)| {
        volume.name != name::volume_name(&spec.name, key) && volume.name_for(slot) == name
    })
}
