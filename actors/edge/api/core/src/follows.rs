//! The rules in which the apply of a follow differs from that of a person.

use crate::describe_changes;
use jaco_endpoints::view::{DocumentsRequest, ProjectFiles, Warning};
use jaco_model::command::ApplyDeployment;
use jaco_model::data::{declared_parts, is_mounted};
use jaco_model::entity::{PartKind, RevisionRecord};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault};
use jaco_state::State;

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

/// Refuses a spec that leaves data behind. A person gets a warning, but nobody reads a follow's.
pub fn check_data_kept(current: &DeploymentSpec, spec: &DeploymentSpec) -> Result<(), Fault> {
    let parts_of = |spec: &DeploymentSpec| {
        Vec::from_iter(spec.services.values().flat_map(|service| declared_parts(spec, service)))
    };
    let kept = parts_of(spec);
    for old in parts_of(current) {
        let (part, source) = &old;
        if kept.contains(&old) || (part.kind != PartKind::Anonymous && is_mounted(spec, source)) {
            continue;
        }
        let message = format!(
            "the commit would stop mounting the data that {} has at {}",
            part.service, part.target
        );
        let hint = "if a volume was renamed or dropped by mistake, push a correction; after an \
                    apply, the service runs without that data";
        let fault = Fault::new(ErrorCode::InUse, message).with("service", &part.service);
        return Err(fault.with("hint", hint));
    }
    Ok(())
}

/// Tells a person that the revision which they have just made holds the follow.
pub fn hold_warning(state: &State, name: &DeploymentName) -> Option<Warning> {
    let follow = state.follows.get(name).filter(|follow| follow.pause.is_none())?;
    let message = format!(
        "{name} follows the branch {}, and the follow is now held: it applies no commit until the \
         branch has what runs, or until `jaco follow resume {name}`",
        follow.settings.source.branch
    );
    Some(Fault::new(ErrorCode::RevisionConflict, message).with("deployment", name))
}
