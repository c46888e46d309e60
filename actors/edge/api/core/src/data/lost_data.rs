//! Selects the data of removed nodes that `--new-volumes` or `--rebind` gives up.

use crate::decision::GivenUp;
use crate::request::{Request, Requester};
use jaco_endpoints::view::{VolumeChoice, Warning};
use jaco_model::access::TokenScope;
use jaco_model::{DeploymentName, ErrorCode, Fault};
use jaco_state::{State, host_of, require_scope};

/// Returns that data, unless the caller may not give it up.
pub(crate) fn given_up(request: &Request, state: &State) -> Result<GivenUp, Fault> {
    // The flag of an approval was chosen for other data.
    if request.options.is_unattended {
        return Ok(GivenUp::new());
    }
    let deployment = &request.compiled.spec.name;
    let only_project_paths = match request.project.volumes {
        Some(VolumeChoice::New | VolumeChoice::RebindNew) => false,
        Some(VolumeChoice::Rebind) => true,
        Some(VolumeChoice::Adopt) | None => return Ok(GivenUp::new()),
    };
    let mut given_up = GivenUp::new();
    for lost in state.lost_data() {
        if lost.deployment != *deployment {
            continue;
        }
        if !only_project_paths || is_project_path(state, deployment, &lost.name) {
            given_up.push((lost.name, lost.node));
        }
    }
    for unused in state.unused_anonymous() {
        if !only_project_paths && unused.is_lost && unused.deployment == deployment {
            given_up.push((unused.name(), unused.node.clone()));
        }
    }
    if !given_up.is_empty() {
        check_scope(&request.requester)?;
    }
    Ok(given_up)
}

fn is_project_path(state: &State, deployment: &DeploymentName, name: &str) -> bool {
    let Some(current) = state.current(deployment) else { return false };
    current.spec.bound_paths().values().any(|at| name.starts_with(&at.directory))
}

/// The commands that give data up follow the revision, and must not be refused then.
fn check_scope(requester: &Requester) -> Result<(), Fault> {
    require_scope(&requester.rights, &requester.identity, &TokenScope::Deploy)
        .map_err(|fault| fault.with("hint", "the flag gives up data of a removed node"))
}

pub(crate) fn loss_warnings(state: &State, given_up: &GivenUp) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for (name, node) in given_up {
        let message = format!("{name} of the removed node {} is given up", host_of(state, node));
        warnings.push(Fault::new(ErrorCode::VolumeWaiting, message).with("volume", name));
    }
    warnings
}
