//! Keeps the current version of a file if an upload differs from it only as checkouts do.
//!
//! Each user's checkout has its own owner and group-write bits. Without this rule a laptop and a
//! pipeline would replace each other's containers. `jaco diff` runs this step alone.

use crate::facts::{Facts, FilePair, Need, Undecided};
use crate::project::is_on_host;
use jaco_endpoints::view::ProjectFiles;
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ContentId, DeploymentName};
use std::collections::BTreeMap;

/// Replaces such uploads in `spec` by the current revision's content.
pub(crate) fn keep(
    facts: &Facts,
    spec: &mut DeploymentSpec,
    project: &ProjectFiles,
) -> Result<(), Undecided> {
    let kept = find(facts, &spec.name, project)?;
    for file in spec.files_mut() {
        if let Some(content) = kept.get(&file.source.to_string()) {
            file.content = content.clone();
        }
    }
    Ok(())
}

/// Returns the current content that stays in place of an upload, by the upload's name.
pub fn find(
    facts: &Facts,
    deployment: &DeploymentName,
    project: &ProjectFiles,
) -> Result<BTreeMap<String, ContentId>, Undecided> {
    let mut kept = BTreeMap::new();
    let Some(current) = facts.state.current(deployment) else { return Ok(kept) };
    // On a node, `chown` is the way to give a container access to a file.
    if is_on_host(project, &facts.host_id) {
        return Ok(kept);
    }
    let (names, pairs): (Vec<_>, Vec<_>) =
        changed_uploads(&current.spec, project).into_iter().unzip();
    let verdicts = facts.same_files.get_all(&pairs, Need::SameFiles)?;
    for ((name, pair), is_same) in names.into_iter().zip(pairs).zip(verdicts) {
        if *is_same {
            kept.insert(name, pair.current);
        }
    }
    Ok(kept)
}

fn changed_uploads(current: &DeploymentSpec, project: &ProjectFiles) -> BTreeMap<String, FilePair> {
    let mut changed = BTreeMap::new();
    for file in current.files().filter(|file| file.source.project_path().is_some()) {
        let name = file.source.to_string();
        if let Some(upload) = project.content.get(&name)
            && *upload != file.content
        {
            changed
                .insert(name, FilePair { current: file.content.clone(), upload: upload.clone() });
        }
    }
    changed
}
