//! The files that a revision mounts: their content, and the writes of containers that it would lose.

use crate::decision::Findings;
use crate::warning_kind::WarningKind;
use jaco_endpoints::view::{ProjectFiles, Warning};
use jaco_model::command::ApplyDeployment;
use jaco_model::entity::DataChoice;
use jaco_model::spec::{DeploymentSpec, ObjectKind};
use jaco_model::{DeploymentName, ErrorCode, Fault};
use jaco_state::State;
use std::collections::BTreeSet;

/// Pins each mounted file to the uploaded content, or to the newest version of an external object.
pub(crate) fn pin(
    state: &State,
    spec: &mut DeploymentSpec,
    project: &ProjectFiles,
) -> Result<(), Fault> {
    let deployment = spec.name.clone();
    for file in spec.files_mut() {
        let content = if let Some(external) = file.source.external() {
            let object = state.resolve_object(&deployment, external);
            &object
                .ok_or_else(|| unknown_object(external.kind, &external.name, &deployment))?
                .content
        } else {
            let upload = project.content.get(&file.source.to_string());
            upload.ok_or_else(|| Fault::not_uploaded(&file.source.to_string()))?
        };
        file.content = content.clone();
    }
    Ok(())
}

fn unknown_object(kind: ObjectKind, name: &str, deployment: &DeploymentName) -> Fault {
    let code = match kind {
        ObjectKind::Secret => ErrorCode::UnknownSecret,
        ObjectKind::Config => ErrorCode::UnknownConfig,
    };
    Fault::new(code, format!("the cluster has no {kind} \"{name}\""))
        .with(kind.as_str(), name)
        .with("hint", format!("jaco {kind} create {name} FILE --deployment {deployment}"))
}

/// Returns true if an apply was refused for a file that the client has yet to send.
pub fn asks_for_upload(fault: &Fault) -> bool {
    fault.missing_upload().or(fault.missing_content()).is_some()
}

/// Objects to the loss of written files, and warns of those that are replaced or no longer mounted.
pub(crate) fn check_writes(state: &State, command: &ApplyDeployment, findings: &mut Findings) {
    let spec = &command.spec;
    let replaced = state.files_replaced_by(spec);
    if !command.discard_writes
        && let Some(loss) = state.loss_of(&replaced)
    {
        let message = format!("{}; an apply needs --discard-writes", loss.message);
        findings.warn(WarningKind::Objection, [Warning { message, ..loss.clone() }]);
        findings.objections.push(DataChoice::offer(loss, &[DataChoice::DiscardWrites]));
    }
    let mounted = mounted_copies(spec);
    let current = state.current(&spec.name);
    let mounted_before = current.map(|record| mounted_copies(&record.spec)).unwrap_or_default();
    for copy in state.written_files().filter(|copy| copy.deployment == spec.name) {
        let file = state.describe_file(copy);
        let is_replaced = replaced.contains(&copy);
        let message = if is_replaced && command.discard_writes {
            format!(
                "{file} is replaced; the written version moves to changed-files/ in that node's \
                 data directory"
            )
        } else if !is_replaced && !mounted.contains(&copy.name) {
            format!(
                "{file} was written to and is not mounted; it stays there until `jaco volume rm {}`",
                copy.name
            )
        } else {
            continue;
        };
        let was_mounted = mounted_before.contains(&copy.name);
        let kind = if was_mounted { WarningKind::UnusedData } else { WarningKind::DataAdvice };
        let mut warning = Fault::new(ErrorCode::InUse, message).with_name(&copy.key);
        if is_replaced {
            warning = DataChoice::offer(warning, &[DataChoice::DiscardWrites]);
        }
        findings.warn(kind, [warning]);
    }
}

fn mounted_copies(spec: &DeploymentSpec) -> BTreeSet<String> {
    spec.files().filter_map(|file| file.copy_name(&spec.name)).collect()
}

/// Returns the project paths that a revision copies to the nodes.
pub fn uploads(spec: &DeploymentSpec) -> Vec<String> {
    let files = spec.files().filter(|file| file.source.project_path().is_some());
    let names: BTreeSet<String> = files.map(|file| file.source.to_string()).collect();
    names.into_iter().collect()
}

/// Returns the project paths of `spec` whose content the `current` revision does not have.
pub(crate) fn changed_uploads(
    current: Option<&DeploymentSpec>,
    spec: &DeploymentSpec,
) -> Vec<String> {
    let deployed = current.into_iter().flat_map(DeploymentSpec::files);
    let deployed: BTreeSet<_> =
        deployed.map(|file| (file.source.to_string(), &file.content)).collect();
    let mut changed = BTreeSet::new();
    for file in spec.files().filter(|file| file.source.project_path().is_some()) {
        let name = file.source.to_string();
        if !deployed.contains(&(name.clone(), &file.content)) {
            changed.insert(name);
        }
    }
    changed.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_fixtures as fixtures;

    #[test]
    fn only_new_and_changed_files_are_uploaded() {
        let spec = |files: &[(&str, &str)]| {
            let mut web = fixtures::service("web", &[]);
            let files = files.iter().map(|(path, content)| fixtures::project_file(path, content));
            web.container.files = files.collect();
            fixtures::deployment("shop", &[web])
        };
        let current = spec(&[("same", "1"), ("edited", "2")]);
        let next = spec(&[("same", "1"), ("edited", "3"), ("new", "1")]);
        assert_eq!(changed_uploads(Some(&current), &next), ["./edited", "./new"]);
        assert_eq!(changed_uploads(None, &current), ["./edited", "./same"]);
    }
}
