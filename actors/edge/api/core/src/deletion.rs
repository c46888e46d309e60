//! Tells what a deletion without volumes keeps besides named volumes, and for how long. Its modules
//! describe a deletion with volumes, and take one back.
//!
//! Tested by `tests/previews/deletions.rs`.

mod fate;
mod recovery;

pub use fate::Deletion;
pub use recovery::Recovery;

use jaco_endpoints::view::Warning;
use jaco_model::access::Rights;
use jaco_model::entity::{Deployment, RetiredService};
use jaco_model::local_backup::LOCAL_TARGET;
use jaco_model::retired_deployment::RetiredDeployment;
use jaco_model::{DeploymentName, ErrorCode, Fault, level, prose};
use jaco_state::State;

/// Returns the hint for a repeated deletion of retired data. It names only what the caller may do.
pub fn retired_hint(state: &State, name: &DeploymentName, rights: &Rights) -> Option<String> {
    if !rights.deploys_all() || !state.retired_deployments_of(name).any(RetiredDeployment::is_kept)
    {
        return None;
    }
    let restore = restore_command(name);
    let mut hint = format!("its data is retired already; `{restore}` brings it back");
    if rights.is_admin() {
        hint += &format!(", and `jaco delete {name} --purge` erases it for good");
    }
    Some(hint)
}

fn restore_command(name: &DeploymentName) -> String {
    format!("jaco apply --name {name} --restore-from {LOCAL_TARGET}")
}

/// `state` is the one in which the deletion has just begun.
pub fn kept_notices(state: &State, name: &DeploymentName) -> Vec<Warning> {
    let Some(deployment) = state.deployments.get(name) else { return Vec::new() };
    if deployment.deleting != Some(false) || state.feature_level() < level::DELETED_DEPLOYMENTS {
        return Vec::new();
    }
    let with_volumes = deployment.retired.iter().filter(|(_, retired)| !retired.homes.is_empty());
    let (databases, others): (Vec<_>, Vec<_>) =
        with_volumes.partition(|(_, retired)| retired.is_database);
    let mut messages = Vec::new();
    if !databases.is_empty() {
        let services = prose::list(databases.iter().map(|(service, _)| service.as_str()));
        messages.push(format!(
            "the anonymous volumes of {services} stay for the next apply; `jaco delete {name} \
             --volumes` removes them"
        ));
    }
    if !others.is_empty() {
        let services = prose::list(others.iter().map(|(service, _)| service.as_str()));
        messages.push(format!(
            "the anonymous volumes of {services} are deleted after {} days, unless you apply {name} \
             again",
            RetiredService::DAYS_KEPT
        ));
    }
    messages.extend(fate_of_objects(state, deployment));
    let notice = |message| Fault::new(ErrorCode::AlreadyExists, message).marked_as_notice();
    messages.into_iter().map(notice).collect()
}

fn fate_of_objects(state: &State, deployment: &Deployment) -> Option<String> {
    let name = &deployment.name;
    let own = state.objects.keys().filter(|key| key.deployment.as_ref() == Some(name));
    let objects = Vec::from_iter(own.map(|key| format!("{} {}", key.kind.as_str(), key.name)));
    if objects.is_empty() {
        return None;
    }
    let objects = prose::list(&objects);
    if state.keeps_objects_of(deployment) {
        return Some(format!("JACO keeps {objects} for as long as {name} has data"));
    }
    Some(format!("{name} has no data, so JACO deletes {objects} with it"))
}
