//! The anonymous volumes that no replica uses, as `volume ls` and `volume rm` show them.

use crate::data::retired_volumes::is_in_local_backups;
use crate::data::volumes::select;
use jaco_endpoints::view::{CopyRole, RemovedVolumeView, VolumeView};
use jaco_model::command::Command;
use jaco_model::entity::RetiredService;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, ReplicaId, WallMs, level, name};
use jaco_state::{State, UnusedAnonymous, host_of};

/// Adds the rows of [`listed`]. Each replaces the rows of the primaries that it stands for, which a
/// restore, a move or a promotion has recorded.
pub(crate) fn add_to(state: &State, rows: &mut Vec<VolumeView>) {
    for mut pattern in listed(state) {
        let is_same_data = |row: &mut VolumeView| {
            row.role == CopyRole::Primary
                && (&row.deployment, &row.host) == (&pattern.deployment, &pattern.host)
                && row.name.starts_with(pattern.name.trim_end_matches('*'))
        };
        let primaries = Vec::from_iter(rows.extract_if(.., is_same_data));
        if let Some(primary) = primaries.first() {
            pattern.role = CopyRole::Primary;
            pattern.copy = primary.copy;
            pattern.data_as_of.clone_from(&primary.data_as_of);
            pattern.last_backup.clone_from(&primary.last_backup);
        }
        if let [only] = primaries.as_slice() {
            pattern.location.clone_from(&only.location);
        }
        rows.push(pattern);
    }
}

/// Describes the volumes of retired replicas, and those that replicas have left on former nodes.
fn listed(state: &State) -> Vec<VolumeView> {
    let mut rows =
        Vec::from_iter(state.unused_anonymous().iter().map(|unused| view(state, unused)));
    for deployment in state.deployments.values() {
        let Some(current) = state.current(&deployment.name) else { continue };
        for (replica, homes) in &deployment.former_homes {
            for home in homes.iter().filter(|home| state.nodes.contains_key(&home.node)) {
                let is_declared = current.spec.services.contains_key(&home.service);
                let retired =
                    if is_declared { None } else { deployment.retired.get(&home.service) };
                let expires_at = retired.and_then(RetiredService::expires_at);
                let mut former = row(state, &deployment.name, replica, &home.node, expires_at);
                let has_newer_data =
                    state.replicas.contains_key(replica) || homes.last() != Some(home);
                if has_newer_data {
                    former.role = CopyRole::Retired;
                }
                if !rows.iter().any(|row| row.name == former.name && row.host == former.host) {
                    rows.push(former);
                }
            }
        }
    }
    rows.sort_by(|one, other| one.name.cmp(&other.name));
    rows
}

fn view(state: &State, unused: &UnusedAnonymous<'_>) -> VolumeView {
    row(state, unused.deployment, unused.replica, unused.node, unused.expires_at)
}

fn row(
    state: &State,
    deployment: &DeploymentName,
    replica: &ReplicaId,
    node: &NodeId,
    expires_at: Option<WallMs>,
) -> VolumeView {
    VolumeView {
        name: name::anonymous_volumes(replica),
        deployment: deployment.to_string(),
        host: host_of(state, node),
        driver: "local".to_owned(),
        role: CopyRole::Primary,
        lost: !state.nodes.contains_key(node),
        left_by: Some(replica.to_string()),
        expires_at: expires_at.map(|time| time.to_string()),
        ..VolumeView::default()
    }
}

/// Rejects the number of a copy for a listed row, which can be removed only as a whole.
pub(crate) fn check_not_pattern(state: &State, name: &str) -> Result<(), Fault> {
    if listed(state).iter().all(|row| row.name != name) {
        return Ok(());
    }
    let message = format!("{name} stands for all anonymous volumes of a replica, not for a copy");
    let hint = "with --copy, give the full name that `jaco volume ls` shows for the retired copy";
    Err(Fault::new(ErrorCode::Conflict, message).with("hint", hint))
}

/// Returns the command that removes the volumes of a listed row, and its response. Returns `None` for
/// any other name.
pub(crate) fn removal(
    state: &State,
    name: &str,
    host: Option<&str>,
) -> Result<Option<(Command, RemovedVolumeView)>, Fault> {
    if listed(state).iter().all(|row| row.name != name) {
        return Ok(None);
    }
    let all = state.unused_anonymous();
    let meant = all.iter().find(|unused| unused.name() == name && unused.is_removable());
    let has_level = state.feature_level() >= level::DELETED_DEPLOYMENTS;
    let (Some(meant), true) = (meant, has_level) else {
        let message =
            format!("{name} stands for anonymous volumes, which go only with their service");
        return Err(Fault::new(ErrorCode::Conflict, message));
    };
    let only = std::iter::once((meant.node.clone(), view(state, meant)));
    let (node, VolumeView { name, host, lost, .. }) = select(only, name, host, "node")?;
    // Nodes remove the volumes of a service together, once those of each replica are given up.
    let is_last = all.iter().all(|other| {
        other.replica == meant.replica
            || (other.deployment, other.service) != (meant.deployment, meant.service)
    });
    let in_local_backups = is_in_local_backups(state, &name, &node);
    let command = Command::RemoveVolume { name: name.clone(), node: Some(node) };
    let data_kept = lost || !is_last;
    Ok(Some((command, RemovedVolumeView { name, host, data_kept, copy: None, in_local_backups })))
}
