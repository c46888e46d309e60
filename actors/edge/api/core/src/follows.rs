//! The rules in which the apply of a follow differs from that of a person.

use crate::{Facts, Options, describe_changes};
use jaco_endpoints::view::{
    DocumentsRequest, PathKind, ProjectFiles, ResolveImage, VolumeChoice, Warning,
};
use jaco_model::command::{ApplyDeployment, FollowFinding};
use jaco_model::entity::{Approval, DataChoice, Follow, RevisionRecord};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault};
use jaco_state::{State, UpdateBackups};

/// The most paths that a follow names as not deployed.
const UNFOLLOWED_MAX: usize = 16;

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

/// Returns the flags of a follow's apply. One that `is_held` only compares.
pub fn options(approval: &Approval, is_held: bool) -> Options {
    let restore_from = approval.choices.iter().find_map(|choice| match choice {
        DataChoice::RestoreFrom(target) => Some(target.clone()),
        DataChoice::AdoptVolumes
        | DataChoice::NewVolumes
        | DataChoice::DiscardWrites
        | DataChoice::UpgradeData => None,
    });
    Options {
        discard_writes: approval.choices.contains(&DataChoice::DiscardWrites),
        // The decision lists each lost guard and all shared data, and the approval must cover those.
        drop_guards: true,
        share_data: true,
        restore_from,
        upgrade_data: approval.choices.contains(&DataChoice::UpgradeData),
        // Whoever has approved the upgrade has accepted its downtime.
        accept_switch: true,
        is_unattended: !is_held,
        resolve_image: ResolveImage::Changed,
        stops_at_objection: !is_held,
        ..Options::default()
    }
}

pub fn volume_choice(approval: &Approval) -> Option<VolumeChoice> {
    approval.choices.iter().find_map(|choice| match choice {
        DataChoice::AdoptVolumes => Some(VolumeChoice::Adopt),
        DataChoice::NewVolumes => Some(VolumeChoice::New),
        DataChoice::DiscardWrites | DataChoice::RestoreFrom(_) | DataChoice::UpgradeData => None,
    })
}

/// Returns true if the command has what runs. Its documents may spell that differently.
pub fn changes_nothing(current: &RevisionRecord, command: &ApplyDeployment) -> bool {
    *current.spec == command.spec && current.images == command.images
}

/// Returns the paths in which a commit has files, while `spec` mounts a volume or a node's files.
pub fn unfollowed_paths(project: &ProjectFiles, spec: &DeploymentSpec) -> Vec<String> {
    let bound = spec.bound_paths();
    let mut unfollowed = Vec::new();
    for (path, kind) in &project.paths {
        let is_committed =
            !path.starts_with('/') && matches!(kind, PathKind::NonEmptyDir | PathKind::File(1..));
        let is_uploaded =
            spec.files().any(|file| file.source.project_path() == Some(path.as_str()));
        let is_data =
            bound.contains_key(path) || spec.volumes.contains_key(&jaco_manifest::volume_key(path));
        if is_committed && is_data && !is_uploaded {
            unfollowed.push(path.replace(char::is_control, " "));
        }
    }
    unfollowed.truncate(UNFOLLOWED_MAX);
    unfollowed
}

/// Returns the finding for files that were tried before. They may have been applied at a feature
/// level that records no `unfollowed` paths.
pub fn repeated_finding(follow: &Follow, result: String, unfollowed: Vec<String>) -> FollowFinding {
    if follow.refusal.is_none() && follow.unfollowed != unfollowed {
        return FollowFinding::Matches { result, unfollowed };
    }
    FollowFinding::Tried
}

/// Says how the revision that the head would make differs from the current one.
pub fn difference(current: &RevisionRecord, of_head: &RevisionRecord) -> Fault {
    let mut changes = describe_changes(current, of_head).join("; ");
    if changes.is_empty() {
        "change settings of the deployment".clone_into(&mut changes);
    }
    Fault::new(ErrorCode::RevisionConflict, format!("the head would {changes}"))
}

/// Returns the finding that delays a commit with new images until their data is backed up.
pub fn await_backups(
    facts: &Facts,
    follow: &Follow,
    command: &ApplyDeployment,
) -> Option<FollowFinding> {
    let state = &*facts.state;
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
    let commit = state.current(name)?.commit.as_deref();
    // The check that is due ends the hold of a revision with the files of the head.
    let has_head = commit.is_some() && commit == follow.head.as_deref();
    if follow.hold.is_none() || has_head {
        return None;
    }
    let replaced = previous_revision(state, name).and_then(|record| record.commit.as_deref());
    // The rollback of an image keeps the files, which a later commit need not have changed.
    if commit.is_some() && commit == replaced {
        let message = format!(
            "{name} keeps its files, so it goes on following the branch {} unless that has other \
             files; `jaco follow ls` shows it",
            follow.settings.source.branch
        );
        return Some(Fault::new(ErrorCode::RevisionConflict, message).with_deployment(name));
    }
    let mut message = format!(
        "{name} follows the branch {}, and the follow is now held: it applies no commit until the \
         branch has what runs, or until `jaco follow resume {name}`",
        follow.settings.source.branch
    );
    if let Some(replacement) = replaced_commit(state, name) {
        message = format!("{replacement}. {message}");
    }
    Some(Fault::new(ErrorCode::RevisionConflict, message).with_deployment(name))
}

/// Says how an apply differs from the commit that ran, which a stale checkout may never have had.
fn replaced_commit(state: &State, name: &DeploymentName) -> Option<String> {
    let applied = state.current(name).filter(|record| record.restored_from.is_none())?;
    let replaced = previous_revision(state, name)?;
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

fn previous_revision<'a>(state: &'a State, name: &DeploymentName) -> Option<&'a RevisionRecord> {
    state.revision(name, state.deployments.get(name)?.previous?).map(AsRef::as_ref)
}
