//! The rules in which the apply of a follow differs from that of a person.

use crate::{Decision, Facts, describe_changes};
use jaco_endpoints::view::{DocumentsRequest, PathKind, ProjectFiles, Warning};
use jaco_model::command::{ApplyDeployment, FollowFinding};
use jaco_model::entity::{Approval, Consent, Follow, RevisionRecord};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault, level};
use jaco_state::{State, UpdateBackups};
use std::collections::BTreeSet;

/// Keeps only what a repository can have: no host, images, credentials or choice of volumes.
pub fn confine(documents: DocumentsRequest) -> DocumentsRequest {
    let project = documents.project.map(|sent| ProjectFiles {
        directory: sent.directory,
        compose_name: sent.compose_name,
        paths: sent.paths,
        links: sent.links,
        content: sent.content,
        executables: sent.executables,
        ..ProjectFiles::default()
    });
    DocumentsRequest { project, ..documents }
}

/// Returns true if the command has what runs. Its documents may spell that differently.
pub fn changes_nothing(current: &RevisionRecord, command: &ApplyDeployment) -> bool {
    *current.spec == command.spec && current.images == command.images
}

/// Says how the revision that the head would make differs from the current one.
pub fn difference(current: &RevisionRecord, of_head: &RevisionRecord) -> Fault {
    let mut changes = describe_changes(current, of_head).join("; ");
    if changes.is_empty() {
        "change settings of the deployment".clone_into(&mut changes);
    }
    Fault::new(ErrorCode::RevisionConflict, format!("the head would {changes}"))
}

/// Returns the mounted paths that the commit does not have.
pub fn missing_paths(documents: &DocumentsRequest) -> BTreeSet<String> {
    let paths = documents.project.iter().flat_map(|project| &project.paths);
    paths.filter(|(_, kind)| **kind == PathKind::Missing).map(|(path, _)| path.clone()).collect()
}

/// Describes each mount that has files now, and would get an empty directory for a `missing` path.
pub fn emptied_mounts(
    current: &DeploymentSpec,
    next: &DeploymentSpec,
    missing: &BTreeSet<String>,
) -> Vec<String> {
    let mut emptied = Vec::new();
    for (name, service) in &next.services {
        let Some(running) = current.services.get(name) else { continue };
        for file in &service.container.files {
            let Some(path) = file.source.project_path() else { continue };
            let target = &file.target;
            let before = running.container.files.iter().find(|old| old.target == *target);
            if missing.contains(path) && before.is_some_and(|old| old.content != file.content) {
                emptied.push(format!("./{path} is missing, so {target} of {name} would be empty"));
            }
        }
    }
    emptied
}

/// Refuses the changes to data and the [`emptied_mounts`] that nobody has approved.
pub fn check_data_kept(
    decision: &Decision,
    emptied: Vec<String>,
    approval: &Approval,
) -> Result<(), Fault> {
    let mut changes = Vec::from_iter(decision.data_changes().map(|change| change.message.clone()));
    changes.extend(emptied);
    if changes.is_empty() || approval.allows(Consent::ChangeData) {
        return Ok(());
    }
    Err(Consent::ask_about_data("the commit", &changes))
}

/// Returns the finding that delays a commit with new images until their data is backed up.
pub fn await_backups(
    facts: &Facts,
    follow: &Follow,
    command: &ApplyDeployment,
) -> Option<FollowFinding> {
    let state = &*facts.state;
    if state.feature_level() < level::COMMIT_BACKUPS {
        return None;
    }
    let current = state.current(&follow.deployment)?;
    let mut updated = Vec::new();
    for (service, pin) in &command.images {
        if current.images.get(service).is_some_and(|old| old.digest != pin.digest) {
            updated.push(service);
        }
    }
    if updated.is_empty() {
        return None;
    }
    match state.update_backups(&command.spec, &updated, &follow.backups, facts.cluster_time) {
        UpdateBackups::Needed(groups) => Some(FollowFinding::NeedsBackups(groups)),
        UpdateBackups::Busy(group) => {
            let message =
                format!("the backup before the update waits for other work on the data of {group}");
            Some(FollowFinding::delayed(&Fault::new(ErrorCode::Conflict, message)))
        }
        UpdateBackups::Failed(fault) => Some(FollowFinding::delayed(
            &fault.with("hint", "your own `jaco apply` needs no backup"),
        )),
        UpdateBackups::Done => None,
    }
}

/// Tells a person that the revision which they have just made holds the follow.
pub fn hold_warning(state: &State, name: &DeploymentName) -> Option<Warning> {
    let follow = state.follows.get(name).filter(|follow| follow.pause.is_none())?;
    let mut message = format!(
        "{name} follows the branch {}, and the follow is now held: it applies no commit until the \
         branch has what runs, or until `jaco follow resume {name}`",
        follow.settings.source.branch
    );
    if let Some(replacement) = replaced_commit(state, name) {
        message = format!("{replacement}. {message}");
    }
    Some(Fault::new(ErrorCode::RevisionConflict, message).with("deployment", name))
}

/// Says how an apply differs from the commit that ran, which a stale checkout may never have had.
fn replaced_commit(state: &State, name: &DeploymentName) -> Option<String> {
    let applied = state.current(name).filter(|record| record.restored_from.is_none())?;
    let replaced = state.revision(name, state.deployments.get(name)?.previous?)?;
    let commit = Follow::short_commit(replaced.commit.as_deref()?);
    let mut parts = vec![format!("this apply replaces commit {commit}")];
    parts.extend(describe_changes(replaced, applied));
    for (service, new) in &applied.images {
        if let Some(old) = replaced.images.get(service)
            && old.reference != new.reference
        {
            parts.push(format!("{service} goes from {} to {}", old.reference, new.reference));
        }
    }
    parts.push("if your checkout lacks that commit, pull and apply again".to_owned());
    Some(parts.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_fixtures as fixtures;

    #[test]
    fn a_missing_directory_counts_only_if_it_had_files() {
        let spec = |content: &str| {
            let mut web = fixtures::service("web", &[]);
            web.container.files = vec![fixtures::project_file("conf", content)];
            fixtures::deployment("shop", &[web])
        };
        let missing = BTreeSet::from(["conf".to_owned()]);
        assert_eq!(
            emptied_mounts(&spec("files"), &spec("empty"), &missing),
            ["./conf is missing, so /conf of web would be empty"]
        );
        assert!(emptied_mounts(&spec("empty"), &spec("empty"), &missing).is_empty());
        assert!(emptied_mounts(&spec("files"), &spec("edited"), &BTreeSet::new()).is_empty());
    }
}
