//! The uploaded files of deployments: their versions, and the writes of containers to them.

use crate::cluster_handle::Cluster;
use jaco_endpoints::view::{MountedFileView, Warning, WrittenFileRow};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

/// Brings the record of written files up to date, before a command that depends on it.
pub(crate) async fn collect_writes(cluster: &Cluster, deployment: Option<&DeploymentName>) {
    if cluster.content.collect_writes(deployment).await {
        // Without a leader the command fails by itself, or works on the local state.
        let _ = cluster.read(true).await;
    }
}

/// Warns about the written files that `spec` replaces or no longer mounts.
pub(crate) fn warnings(state: &State, spec: &DeploymentSpec, discards: bool) -> Vec<Warning> {
    let replaced = state.files_replaced_by(spec);
    let mut warnings = Vec::new();
    if !discards {
        warnings.extend(state.loss_of(&replaced).map(|mut fault| {
            fault.message.push_str("; an apply needs --discard-writes");
            fault
        }));
    }
    let mounted: BTreeSet<_> = spec.files().filter_map(|it| it.copy_name(&spec.name)).collect();
    for copy in state.written_files().filter(|it| it.deployment == spec.name) {
        let file = state.describe_file(copy);
        let message = match replaced.contains(&copy) {
            true if discards => {
                format!(
                    "{file} is replaced; the written version moves to changed-files/ in that node's data directory"
                )
            }
            false if !mounted.contains(&copy.name) => {
                format!(
                    "{file} was written to and is not mounted; it stays there until `jaco volume rm {}`",
                    copy.name
                )
            }
            _ => continue,
        };
        warnings.push(Fault::new(ErrorCode::InUse, message).with("name", &copy.key));
    }
    warnings
}

/// Returns the project paths that a revision copies to the nodes.
pub(crate) fn uploads(spec: &DeploymentSpec) -> Vec<String> {
    let files = spec.files().filter(|file| file.source.project_path().is_some());
    files.map(|file| file.source.to_string()).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Returns the files, secrets and configs that a revision mounts.
pub(crate) fn mounted(state: &State, spec: &DeploymentSpec) -> Vec<MountedFileView> {
    let views = spec.files().map(|file| {
        let object = file.source.external().and_then(|it| state.resolve_object(&spec.name, it));
        let (name, newest) = (file.source.to_string(), object.map(|it| it.content.clone()));
        (name.clone(), MountedFileView { name, content: file.content.clone(), newest })
    });
    views.collect::<BTreeMap<_, _>>().into_values().collect()
}

/// Returns the written files of one deployment, or of all that exist.
pub(crate) fn written(state: &State, of: Option<&DeploymentName>) -> Vec<WrittenFileRow> {
    let copies = state.written_files().filter(|it| {
        of.map_or(state.deployments.contains_key(&it.deployment), |name| it.deployment == *name)
    });
    let rows = copies.map(|copy| {
        let users = state.users_of_file(copy).chain(state.stopped_users(copy));
        let users = users.map(|it| it.id.replica.to_string());
        WrittenFileRow {
            deployment: copy.deployment.to_string(),
            path: copy.key.clone(),
            host: jaco_state::host_of(state, &copy.node),
            volume: copy.name.clone(),
            replicas: users.collect::<BTreeSet<_>>().into_iter().collect(),
        }
    });
    rows.collect()
}
