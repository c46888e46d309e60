//! The steps about the data on the hosts.
//!
//! | file | job |
//! |---|---|
//! | `adoption` | takes over the volumes of Compose and Swarm |
//! | `earlier_copies` | takes over the copies that a restore in another cluster has left |
//! | `existing_data` | keeps each service off the nodes that lack its data |
//! | `project_paths` | finds project paths whose data is gone or elsewhere |
//! | `moved_paths` | refuses to lead a service back to a path that was moved away |
//! | `left_data` | finds data that a service leaves behind under another name |
//! | `data_owner` | finds the other containers that write to the data |
//! | `lost_data` | gives up the data of removed nodes |

mod adoption;
mod data_owner;
mod earlier_copies;
mod existing_data;
mod left_data;
mod lost_data;
mod moved_paths;
mod project_paths;

use crate::decision::Findings;
use crate::facts::{Facts, Undecided};
use crate::inventory::{InventoryRequest, Search};
use crate::request::Request;
use data_owner::Writers;
use jaco_endpoints::view::{VolumeChoice, Warning};
use jaco_model::level;
use jaco_model::spec::DeploymentSpec;
use left_data::DataChange;

pub(crate) use existing_data::settle_constraints;
pub(crate) use left_data::has_data;
pub(crate) use lost_data::{given_up, loss_warnings};

/// Adjusts the volumes and placement in `spec` to the data on the hosts. Returns a warning for each
/// node that was not searched.
pub(crate) fn adopt(
    request: &Request,
    facts: &Facts,
    spec: &mut DeploymentSpec,
) -> Result<Vec<Warning>, Undecided> {
    let state = &*facts.state;
    let mut unsearched = Vec::new();
    if state.feature_level() >= level::COMPOSE {
        unsearched = adopt_existing(request, facts, spec)?;
    }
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
    let mut slot_candidates = Vec::new();
    if state.feature_level() >= level::MOUNT_TEMPLATES {
        slot_candidates = adoption::new_slot_volumes(state, spec);
    }
    state.check_reach(rights, spec)?;
    adoption::check_permitted(state, rights, spec, &candidates, choice)?;

    let mut wanted = existing_data::request(state, spec, &candidates);
    wanted.volumes.extend(slot_candidates.iter().map(|volume| volume.name.clone()));
    if !candidates.is_empty() || !slot_candidates.is_empty() {
        wanted.left_by = Some(spec.name.to_string());
    }
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let Search { mut found, unsearched } = facts.search(wanted)?;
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

/// Warns about the data that `spec` would miss or leave behind. Returns the other writers of its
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
    let change = DataChange::of(state, spec, project);

    let mut wanted = data_owner::request(state, spec);
    wanted.paths.extend(project_paths::to_check(state, spec, project, home));
    if let Some(change) = &change {
        change.extend(&mut wanted);
    }
    // A node that does not answer still checks before each start.
    let found = facts.search(wanted)?.found;

    findings.warn(project_paths::gone(state, spec, project, home, &found));
    findings.warn(project_paths::check_earlier_data(state, spec, project, &found)?);
    if let Some(change) = &change {
        findings.warn(change.warnings(&found));
    }
    Ok(Writers::find(state, spec, &project.directory, &found)?)
}
