//! Chooses the deployment name.

use super::LoadOptions;
use super::extends::text_of;
use super::paths::take;
use super::session::Session;
use crate::node::{Node, Position};
use crate::problem::{Problem, Reason};
use jaco_model::DeploymentName;
use jaco_model::name::{is_deployment_name, normalise_deployment_name};
use std::path::Path;

/// The chosen deployment name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NameChoice {
    pub name: DeploymentName,
    /// True if set by a flag or in a file; false if derived from the directory name.
    pub explicit: bool,
}

/// Takes the first name from `--name`, the overlay, `x-jaco`, compose's `name` and the directory.
/// An invalid name is an error.
pub(crate) fn choose(
    session: &mut Session<'_>,
    options: &LoadOptions,
    overlay: Option<&Node>,
    compose: &mut Node,
    directory: &Path,
) -> Option<NameChoice> {
    // An unset variable can leave `name` empty; treat that as absent.
    if compose.get("name").and_then(Node::text) == Some("") {
        take(compose, "name");
    }
    let compose = &*compose;
    let extension = compose.get("x-jaco");
    let written = [
        (options.name.clone().map(|name| (name, whole_file(compose))), "--name"),
        (text_of(overlay.and_then(|overlay| overlay.get("deployment"))), "deployment"),
        (text_of(extension.and_then(|x| x.get("deployment"))), "x-jaco.deployment"),
        (text_of(compose.get("name")).map(|(name, at)| (to_deployment_name(name), at)), "name"),
    ];
    for (choice, path) in written {
        if let Some((name, at)) = choice {
            return explicit(session, &name, at, path);
        }
    }
    let derived = directory.file_name().and_then(|name| name.to_str());
    let Some(name) = derived.and_then(normalise_deployment_name) else {
        let message = format!(
            "cannot derive a deployment name from the directory name {}; pass --name",
            derived.unwrap_or("/")
        );
        session.error(Problem::invalid(whole_file(compose), "name", Reason::Required, message));
        return None;
    };
    Some(NameChoice { name, explicit: false })
}

/// Normalises a project name as docker compose does: lower case, without illegal characters.
pub(super) fn compose_project_name(text: &str) -> String {
    let illegal = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '-' | '_');
    text.to_ascii_lowercase().replace(illegal, "").trim_start_matches(['-', '_']).to_owned()
}

/// Converts compose's `name` to a valid deployment name if possible.
fn to_deployment_name(name: String) -> String {
    if is_deployment_name(&name) {
        return name;
    }
    normalise_deployment_name(&compose_project_name(&name)).map_or(name, |name| name.to_string())
}

fn explicit(session: &mut Session<'_>, name: &str, at: Position, path: &str) -> Option<NameChoice> {
    if is_deployment_name(name) {
        return Some(NameChoice { name: DeploymentName::new(name), explicit: true });
    }
    let message = format!(
        "`{}` is not a valid deployment name: use at most 40 characters of a-z, 0-9, `-` and `_`, \
         a letter or digit at both ends, and not jaco, internal, tasks or localhost",
        name.escape_debug()
    );
    let mut problem = Problem::invalid(at, path, Reason::Format, message);
    problem.suggestion = normalise_deployment_name(name).map(|name| name.as_str().to_owned());
    session.error(problem);
    None
}

/// Returns the position that refers to the compose file as a whole.
fn whole_file(compose: &Node) -> Position {
    Position { file: compose.at.file, line: 0, column: 0 }
}
