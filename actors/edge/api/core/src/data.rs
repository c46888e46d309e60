//! The steps about the data on the hosts.
//!
//! | file | job |
//! |---|---|
//! | `adoption` | takes over the volumes of Compose and Swarm |
//! | `earlier_copies` | takes over the copies that a restore in another cluster has left |
//! | `existing_data` | keeps each service off the nodes that lack its data |
//! | `project_paths` | finds project paths whose data is gone or elsewhere |
//! | `moved_paths` | refuses to lead a service back to a path that was moved away |
//! | `project_node` | refuses a project's group that would have no single node |
//! | `left_data` | finds the data of a new service under another name |
//! | `changes` | makes the list of changes to data, from the next six rows |
//! | `lost_paths`, `layouts` | find the paths in containers that lose their data, also by their images |
//! | `emptied_uploads` | finds the mounted directories that the project has lost |
//! | `append_only` | finds a Redis that would start empty on a new append-only file |
//! | `left_nodes` | finds the data that stays on a node which its service leaves |
//! | `former_homes` | finds the replicas that move away from their data, or do not get back to it |
//! | `protection` | finds the backups and standbys that end or get weaker |
//! | `replica_volumes` | decides whether replicas share a new volume |
//! | `unknown_postgres` | warns of a version of PostgreSQL that a standby or backup does not support |
//! | `file_systems` | tells of a host directory that each backup or refresh reads whole |
//! | `first_start` | tells of a changed variable that a database reads only at its first start |
//! | `major_versions` | finds a PostgreSQL whose image gets another major version than its data has |
//! | `data_upgrade`, `way_back` | decide what an apply and a rollback do about that |
//! | `data_owner` | finds the other containers that write to the data |
//! | `lost_data` | gives up the data of removed nodes |

mod adoption;
mod append_only;
mod changes;
pub(crate) mod data_owner;
mod data_upgrade;
mod earlier_copies;
mod emptied_uploads;
mod existing_data;
mod file_systems;
mod first_start;
mod former_homes;
mod layouts;
mod left_data;
mod left_nodes;
mod lost_data;
mod lost_paths;
mod major_versions;
mod moved_paths;
mod project_node;
mod project_paths;
mod protection;
mod replica_volumes;
mod unknown_postgres;
mod way_back;

use crate::decision::Findings;
use crate::facts::{Facts, Undecided};
use crate::inventory::{InventoryRequest, Search};
use crate::request::Request;
use crate::warning_kind::WarningKind;
use data_owner::Writers;
use jaco_endpoints::view::{VolumeChoice, Warning};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault};
use left_data::NewMounts;

pub(crate) use changes::{list_changes, list_rollback_changes, list_undo_changes};
pub use changes::{restart_warnings, scale_warnings};
pub(crate) use existing_data::settle_constraints;
pub(crate) use file_systems::file_system_notices;
pub(crate) use first_start::first_start_notices;
pub(crate) use left_data::has_data;
pub(crate) use lost_data::{given_up, loss_warnings};
pub(crate) use project_node::check as check_project_node;
pub(crate) use replica_volumes::share_volumes;
pub(crate) use unknown_postgres::{major_of_image, unknown_postgres};

/// Adjusts the volumes and placement in `spec` to the data on the hosts. Returns a warning for each
/// node that was not searched.
pub(crate) fn adopt(
    request: &Request,
    facts: &Facts,
    spec: &mut DeploymentSpec,
) -> Result<Vec<Warning>, Undecided> {
    let state = &*facts.state;
    let unsearched = adopt_existing(request, facts, spec)?;
    if adoption::is_unmatched(state, spec, request.project.volumes) {
        let compose_keys = spec.volumes.keys().cloned().collect();
        let search = facts.search(InventoryRequest { compose_keys, ..Default::default() })?;
        return Err(adoption::nothing_to_adopt(state, &spec.name, &search.found).into());
    }
    Ok(unsearched)
}

/// The reach is checked before any node is asked, and again with the volumes that were adopted.
fn adopt_existing(
    request: &Request,
    facts: &Facts,
    spec: &mut DeploymentSpec,
) -> Result<Vec<Warning>, Undecided> {
    let state = &*facts.state;
    let rights = &request.requester.rights;
    let choice = request.project.volumes;
    let mut candidates = adoption::new_volumes(state, spec, &request.project);
    let slot_candidates = adoption::new_slot_volumes(state, spec);
    state.check_reach(rights, spec)?;
    adoption::check_permitted(state, rights, spec, &candidates, choice)?;

    let mut wanted = existing_data::request(state, spec, &candidates);
    wanted.volumes.extend(slot_candidates.iter().map(|volume| volume.name.clone()));
    let has_new_volumes = !candidates.is_empty() || !slot_candidates.is_empty();
    if has_new_volumes {
        wanted.left_by = Some(spec.name.to_string());
    }
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let Search { mut found, unsearched } = facts.search(wanted)?;
    if request.options.is_unattended
        && has_new_volumes
        && let Some(fault) = unsearched.first()
    {
        // That node may have the data under the same name, or under that of Compose.
        let slot_names = slot_candidates.iter().map(|volume| &volume.name);
        let names = Vec::from_iter(candidates.keys().chain(slot_names).map(String::as_str));
        return Err(delay(&names, fault).into());
    }
    existing_data::complete(&mut found, &request.project, facts.home.as_ref());

    earlier_copies::check_slots(&slot_candidates, &found, choice)?;
    earlier_copies::adopt(spec, &mut candidates, &found, choice)?;
    if choice.is_some_and(VolumeChoice::has_new_volumes) {
        earlier_copies::hide_outdated(&mut found);
    }
    adoption::adopt_volumes(spec, &candidates, &found, choice)?;
    adoption::adopt_slot_volumes(spec, &slot_candidates, &found);
    state.check_reach(rights, spec)?;
    existing_data::exclude_lacking_nodes(state, spec, &found);
    Ok(unsearched)
}

fn delay(volumes: &[&str], unsearched: &Fault) -> Fault {
    let noun = if volumes.len() == 1 { "volume" } else { "volumes" };
    let names = volumes.join(", ");
    let message = format!("the new {noun} {names} may have data already: {}", unsearched.message);
    let hint = "the commit goes on when the node answers; your own `jaco apply` does not wait";
    Fault::new(ErrorCode::NodeUnreachable, message).with("hint", hint)
}

/// Warns about the data that `spec` would miss. Returns the other writers of its
/// data.
pub(crate) fn inspect(
    request: &Request,
    facts: &Facts,
    spec: &DeploymentSpec,
    findings: &mut Findings,
) -> Result<Writers, Undecided> {
    let state = &*facts.state;
    let project = &*request.project;
    let home = facts.home.as_ref();
    moved_paths::check(state, spec, project)?;
    project_node::check(state, spec, project.rebinds())?;
    let new_mounts = NewMounts::of(state, spec, project);

    let mut wanted = data_owner::request(state, spec);
    wanted.paths.extend(project_paths::to_check(state, spec, project, home));
    if let Some(new_mounts) = &new_mounts {
        new_mounts.extend(&mut wanted);
    }
    // A node that does not answer still checks before each start.
    let found = facts.search(wanted)?.found;

    findings.warn(WarningKind::EmptyStart, project_paths::gone(state, spec, project, home, &found));
    findings.warn(
        WarningKind::EmptyStart,
        project_paths::check_earlier_data(state, spec, project, &found)?,
    );
    if let Some(new_mounts) = &new_mounts {
        findings.warn(WarningKind::EmptyStart, new_mounts.warnings(&found));
    }
    // An upgrade runs its own server on the data, and the state machine admits no new apply meanwhile.
    if state.operation_before_revision(&spec.name).is_some() {
        return Ok(Writers::default());
    }
    Ok(Writers::find(state, spec, &project.directory, &found)?)
}
