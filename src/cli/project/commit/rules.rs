//! The refusals that a followed project meets beyond those of any apply.

use super::Commit;
use crate::project::upload;
use jaco_manifest::node::{Entry, Node, Position};
use jaco_manifest::{Loaded, ObjectSource, Outcome, Problem, Problems, Reason, UploadSource};
use jaco_model::ErrorCode;
use std::io;
use std::path::Path;

impl Commit {
    /// Checks a compiled project before any of its secrets and mounted files is read. `mounted` are
    /// the sources of its mounts. The daemon may ask for any relative one.
    pub(crate) fn check<'a>(
        &self,
        loaded: &Loaded,
        outcome: &Outcome,
        mounted: impl Iterator<Item = &'a String>,
    ) -> Result<(), Problems> {
        let services = loaded.compose.get("services").into_iter().flat_map(Node::entries);
        let mut errors = Vec::from_iter(loaded.problems.warnings.iter().filter_map(unset_variable));
        errors.extend(services.filter_map(build_without_registry));
        errors.extend(mounted.filter_map(|path| self.unreadable_mount(loaded, outcome, path)));
        for (at, field, source) in used_objects(loaded, outcome) {
            errors.extend(self.unreadable_object(loaded, source, at, &field));
        }
        if errors.is_empty() {
            return Ok(());
        }
        let files = loaded.problems.files.clone();
        let mut problems = Problems { files, errors, warnings: Vec::new() };
        loaded.decryption.values.hide_in_problems(&mut problems);
        problems.finish();
        Err(problems)
    }

    fn unreadable_mount(&self, loaded: &Loaded, outcome: &Outcome, path: &str) -> Option<Problem> {
        // This is a path of the nodes, which the follow's rights decide on.
        if path.starts_with('/') {
            return None;
        }
        let error = self.check_tree(loaded, Path::new(path)).err()?;
        let source = UploadSource::Path(path.to_owned());
        if let Some(upload) = outcome.uploads.values().find(|upload| upload.source == source) {
            return Some(Problem::unreadable(upload.at, &upload.field, path, &error));
        }
        // A directory of data, such as `../data`, is on its node or in a volume, and is not read.
        let is_absent = loaded.compose_dir.join(path).symlink_metadata().is_err();
        if is_absent && path.starts_with("../") && error.kind() != io::ErrorKind::Unsupported {
            return None;
        }
        Some(Problem::unreadable(whole_file(loaded), "volumes", path, &error))
    }

    /// The links inside a directory need no check, because an upload does not follow them.
    fn check_tree(&self, loaded: &Loaded, path: &Path) -> io::Result<()> {
        let top = self.resolve(&loaded.compose_dir.join(path))?;
        let excludes = upload::excludes(loaded)?;
        self.check_fetched(|unfetched| {
            unfetched.strip_prefix(&top).is_ok_and(|below| !excludes.contains(&path.join(below)))
        })
    }

    fn unreadable_object(
        &self,
        loaded: &Loaded,
        source: &ObjectSource,
        at: Position,
        field: &str,
    ) -> Option<Problem> {
        match source {
            ObjectSource::File(path) => {
                let error = self.resolve(&loaded.compose_dir.join(path)).err()?;
                Some(Problem::unreadable(at, field, path, &error))
            }
            ObjectSource::Environment(name) if !loaded.variables.contains_key(name) => {
                Some(Problem::invalid(at, field, Reason::Required, not_set(name)))
            }
            ObjectSource::Environment(_) | ObjectSource::Content(_) => None,
        }
    }
}

/// Returns the secrets and configs of services and routes, each with its position and field.
fn used_objects<'a>(
    loaded: &Loaded,
    outcome: &'a Outcome,
) -> Vec<(Position, String, &'a ObjectSource)> {
    let mut objects = Vec::new();
    for upload in outcome.uploads.values() {
        if let UploadSource::Object(source) = &upload.source {
            objects.push((upload.at, upload.field.clone(), source));
        }
    }
    for (key, needed) in
        [("secrets", &outcome.needed_secrets), ("configs", &outcome.needed_configs)]
    {
        for (name, source) in needed {
            objects.push((whole_file(loaded), format!("{key}.{name}"), source));
        }
    }
    objects
}

fn whole_file(loaded: &Loaded) -> Position {
    Position { file: loaded.compose.at.file, line: 0, column: 0 }
}

/// Nobody reads a follow's warnings, so an empty password would go unnoticed.
fn unset_variable(warning: &Problem) -> Option<Problem> {
    let (_, name) = warning.details.iter().find(|(key, _)| *key == "variable")?;
    let message = if name.is_empty() {
        "a variable in this value is not set; single quotes keep a `$`".to_owned()
    } else {
        not_set(name)
    };
    Some(Problem { code: ErrorCode::InterpolationFailed, message, ..warning.clone() })
}

fn not_set(name: &str) -> String {
    format!(
        "variable {name} is not set; commit a value, or pass --env {name}=… to `jaco follow add`"
    )
}

/// Such a service would keep its old image, whatever the commit does to its code.
fn build_without_registry(service: &Entry) -> Option<Problem> {
    let build = service.value.entry("build").filter(|build| !build.value.is_null())?;
    let text = |key| service.value.get(key).and_then(Node::text);
    // Nobody can push a name without a slash, which is that of an official image.
    let is_pushable = text("image").is_some_and(|image| image.contains('/'));
    if is_pushable && !matches!(text("pull_policy"), Some("never" | "build")) {
        return None;
    }
    let field = format!("services.{}.build", service.key);
    let message = "a follow builds nothing; let a pipeline push the image, and pull it with \
                   `image: REGISTRY/NAME:${JACO_COMMIT}`";
    Some(
        Problem::new(ErrorCode::Unsupported, build.key_at, field, message).with("feature", "build"),
    )
}
