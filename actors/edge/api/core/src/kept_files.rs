//! Keeps the current version of a file if an upload differs from it only as checkouts do.
//!
//! Each user's checkout has its own owner and group-write bits. Without this rule a laptop and a
//! pipeline would replace each other's containers.

use super::project::is_on_this_host;
use crate::cluster_handle::Cluster;
use jaco_endpoints::view::ProjectFiles;
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ContentId, DeploymentName};
use jaco_state::State;
use std::collections::BTreeMap;

/// Replaces such uploads in `spec` by the current revision's content.
pub(super) async fn keep(
    cluster: &Cluster,
    state: &State,
    spec: &mut DeploymentSpec,
    project: &ProjectFiles,
) {
    let kept = find(cluster, state, &spec.name, project).await;
    for file in spec.files_mut() {
        if let Some(content) = kept.get(&file.source.to_string()) {
            file.content = content.clone();
        }
    }
}

/// Returns the current content that stays in place of an upload, by the upload's name.
pub(crate) async fn find(
    cluster: &Cluster,
    state: &State,
    name: &DeploymentName,
    project: &ProjectFiles,
) -> BTreeMap<String, ContentId> {
    // On a node, `chown` is the way to give a container access to a file.
    let current = state.current(name).filter(|_| !is_on_this_host(project));
    let files = current.iter().flat_map(|record| record.spec.files());
    let files = files.filter(|file| file.source.project_path().is_some());
    let mounted: BTreeMap<_, _> = files.map(|it| (it.source.to_string(), &it.content)).collect();
    let mut kept = BTreeMap::new();
    for (name, content) in mounted {
        let Some(upload) = project.content.get(&name).filter(|it| *it != content) else { continue };
        // If the current content is lost, the upload replaces it.
        if let Ok(true) = cluster.content.has_same_files(content.clone(), upload.clone()).await {
            kept.insert(name, content.clone());
        }
    }
    kept
}
