//! Finds the mounts that have files of the project now, and whose path the new files lack.

use jaco_endpoints::view::{PathKind, ProjectFiles, Warning};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault};

pub(super) fn warnings(
    current: &DeploymentSpec,
    spec: &DeploymentSpec,
    project: &ProjectFiles,
) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for (name, service) in &spec.services {
        let Some(running) = current.services.get(name) else { continue };
        for file in &service.container.files {
            let Some(path) = file.source.project_path() else { continue };
            let target = &file.target;
            let before = running.container.files.iter().find(|old| old.target == *target);
            let is_missing = project.paths.get(path) == Some(&PathKind::Missing);
            if is_missing && before.is_some_and(|old| old.content != file.content) {
                let message =
                    format!("{name} starts with an empty {target}, because ./{path} is missing");
                warnings.push(Fault::new(ErrorCode::NotFound, message).with_service(name));
            }
        }
    }
    warnings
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
        for (before, after, kind, count) in [
            ("files", "empty", PathKind::Missing, 1),
            ("empty", "empty", PathKind::Missing, 0),
            ("files", "edited", PathKind::NonEmptyDir, 0),
        ] {
            let project =
                ProjectFiles { paths: [("conf".to_owned(), kind)].into(), ..Default::default() };
            assert_eq!(
                warnings(&spec(before), &spec(after), &project).len(),
                count,
                "{before} {after}"
            );
        }
    }
}
