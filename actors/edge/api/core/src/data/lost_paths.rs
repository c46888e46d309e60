//! Words the warning for a path in a container that loses its data.

use crate::warning_kind::WarningKind;
use jaco_endpoints::view::Warning;
use jaco_model::data::{PathCause, PathChange};
use jaco_model::entity::RetiredService;
use jaco_model::{DeploymentName, ErrorCode, Fault, prose};
use jaco_state::{State, host_of};
use std::collections::BTreeSet;

/// In an undo, a path that stays in use has what it had before, and so does not start empty.
pub(super) fn describe(
    state: &State,
    deployment: &DeploymentName,
    change: &PathChange,
    is_undo: bool,
) -> (WarningKind, Warning) {
    let expires =
        change.place.is_anonymous() && !state.has_anonymous_database(deployment, &change.service);
    let kind = match change.cause {
        PathCause::Removal if expires => WarningKind::DeletedData,
        PathCause::Removal => WarningKind::UnusedData,
        PathCause::Mounts(_) | PathCause::Pgdata(_) if is_undo => WarningKind::UnusedData,
        PathCause::Mounts(_) | PathCause::Pgdata(_) => WarningKind::EmptyStart,
    };
    let mut message = match &change.cause {
        PathCause::Mounts(service) | PathCause::Pgdata(service) if is_undo => format!(
            "{service} returns to its earlier {}, and the later data of that path stays in {}",
            change.path.display(),
            change.place
        ),
        PathCause::Mounts(_) | PathCause::Pgdata(_) | PathCause::Removal => change.to_string(),
    };
    let hosts = hosts_of(state, deployment, change);
    if !hosts.is_empty() {
        message += &format!(" on {}", prose::list(hosts));
    }
    if kind == WarningKind::DeletedData {
        let days = RetiredService::DAYS_KEPT;
        message += &format!(", which is deleted after {days} days unless the service returns");
    }
    (kind, Fault::new(ErrorCode::AlreadyExists, message).with_service(&change.service))
}

fn hosts_of(state: &State, deployment: &DeploymentName, change: &PathChange) -> BTreeSet<String> {
    let groups = state.groups_of(deployment);
    let own = groups.iter().filter(|group| group.services.contains(&change.service));
    own.filter_map(|group| Some(host_of(state, group.node.as_ref()?))).collect()
}
