//! Finds the compose files and the overlay for the PATH argument.

use super::files::{FileKind, resolve};
use super::include::files;
use super::session::{STDIN, Session};
use super::{LoadOptions, Overlay, variables};
use crate::node::{Node, Position, Value};
use crate::problem::{Problem, Reason};
use jaco_model::ErrorCode;
use std::path::{Path, PathBuf};

const OVERLAY_NAMES: [&str; 2] = ["jaco.yaml", "jaco.yml"];
const COMPOSE_NAMES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];
const OVERRIDE_NAMES: [&str; 4] = [
    "compose.override.yaml",
    "compose.override.yml",
    "docker-compose.override.yaml",
    "docker-compose.override.yml",
];

/// The files of one deployment.
#[derive(Debug)]
pub(crate) struct Located {
    /// The compose files in merge order, each with the position that refers to it; never empty.
    pub(crate) compose: Vec<(PathBuf, Position)>,
    pub(crate) overlay: Option<Overlay>,
    /// The directory whose `COMPOSE_FILE` named the files.
    pub(crate) listed_in: Option<PathBuf>,
}

impl Located {
    /// Returns the directory of the first compose file, which is the base of relative paths.
    pub(crate) fn directory(&self, options: &LoadOptions) -> Option<PathBuf> {
        let parent = self.compose.first()?.0.parent().filter(|parent| parent.is_absolute());
        Some(parent.unwrap_or(&options.current_dir).to_owned())
    }
}

/// The PATH argument, classified.
enum PathArgument {
    Directory(PathBuf),
    Compose(PathBuf),
    Overlay(PathBuf),
}

/// Finds the files. Records an error and returns `None` if there is nothing to load. `advice`
/// ends the error about a missing compose file.
pub(crate) fn locate(
    session: &mut Session<'_>,
    options: &LoadOptions,
    advice: &str,
) -> Option<Located> {
    let argument = classify_path(session, options)?;
    let from_flag = |path: &PathBuf| resolve(session.current_dir(), path);
    let flag_overlay = options.overlay.as_ref().map(from_flag);
    let flag_compose: Vec<PathBuf> = options.compose.iter().map(from_flag).collect();
    let (directory, named) = match &argument {
        PathArgument::Directory(path) => (path.clone(), None),
        PathArgument::Compose(path) | PathArgument::Overlay(path) => {
            (path.parent().unwrap_or(path).to_owned(), Some(path.clone()))
        }
    };
    let overlay_path = match (&argument, flag_overlay) {
        (PathArgument::Overlay(path), None) => Some(path.clone()),
        (_, Some(path)) => Some(path),
        // Standard input has no directory in which to search for an overlay.
        (PathArgument::Compose(path), None) if path == Path::new(STDIN) => None,
        (PathArgument::Directory(_) | PathArgument::Compose(_), None) => {
            first_existing(session, &directory, &OVERLAY_NAMES)
        }
    };
    let overlay = overlay_path.map(|path| read_overlay(session, path));
    let is_broken = matches!(overlay, Some(None));
    let overlay = overlay.flatten();
    let (paths, listed_in) = match argument {
        PathArgument::Compose(path) => ([vec![path], flag_compose].concat(), None),
        PathArgument::Directory(_) | PathArgument::Overlay(_) if !flag_compose.is_empty() => {
            (flag_compose, None)
        }
        PathArgument::Directory(_) | PathArgument::Overlay(_) => {
            let paths = files_from_variable(session, options, overlay.as_ref(), &directory)?;
            let listed_in = (!paths.is_empty()).then(|| directory.clone());
            (paths, listed_in)
        }
    };
    let compose = if paths.is_empty() {
        default_compose_files(session, overlay.as_ref(), &directory, named.as_deref(), advice)?
    } else {
        paths.into_iter().map(|path| (path.clone(), session.file_position(&path))).collect()
    };
    note_overrides(session, &compose);
    if is_broken {
        // Without the overlay the variables are unknown, so only the YAML syntax can be checked.
        for (path, at) in &compose {
            session.document(path, *at, "");
        }
        return None;
    }
    Some(Located { compose, overlay, listed_in })
}

fn classify_path(session: &mut Session<'_>, options: &LoadOptions) -> Option<PathArgument> {
    if options.path == Path::new(STDIN) {
        return Some(PathArgument::Compose(STDIN.into()));
    }
    let path = resolve(session.current_dir(), &options.path);
    match session.kind(&path) {
        FileKind::Directory => Some(PathArgument::Directory(
            find_parent_project(session, options, &path).unwrap_or(path),
        )),
        FileKind::File | FileKind::Other => {
            let at = session.file_position(&path);
            let root = session.document(&path, at, "")?;
            Some(if is_overlay(&root, &path) {
                PathArgument::Overlay(path)
            } else {
                PathArgument::Compose(path)
            })
        }
        FileKind::Missing => {
            let at = session.file_position(&path);
            session.error(Problem::invalid(at, "", Reason::Required, "no such file or directory"));
            None
        }
    }
}

/// Searches the parent directories for a project if the current directory has none.
fn find_parent_project(
    session: &mut Session<'_>,
    options: &LoadOptions,
    path: &Path,
) -> Option<PathBuf> {
    if path != options.current_dir || !options.compose.is_empty() || options.overlay.is_some() {
        return None;
    }
    let is_project = |directory: &&Path| {
        has_any(session, directory, &COMPOSE_NAMES) || has_any(session, directory, &OVERLAY_NAMES)
    };
    let found = path.ancestors().find(is_project)?;
    if found == path
        || !variables::compose_files(session, options, path).is_ok_and(|files| files.is_empty())
    {
        return None;
    }
    session.notices.push(format!("using the project in {}", found.display()));
    Some(found.to_owned())
}

fn has_any(session: &Session<'_>, directory: &Path, names: &[&str]) -> bool {
    names.iter().any(|name| session.kind(&directory.join(name)) == FileKind::File)
}

/// Returns the files in `COMPOSE_FILE`, unless the overlay sets `compose` or `environment`.
fn files_from_variable(
    session: &mut Session<'_>,
    options: &LoadOptions,
    overlay: Option<&Overlay>,
    directory: &Path,
) -> Option<Vec<PathBuf>> {
    if overlay.is_some_and(|overlay| {
        overlay.root.get("compose").or(overlay.root.get("environment")).is_some()
    }) {
        return Some(Vec::new());
    }
    let paths = match variables::compose_files(session, options, directory) {
        Ok(paths) => paths,
        Err(problems) => {
            session.problems = problems;
            return None;
        }
    };
    let Some(first) = paths.first() else { return Some(paths) };
    // The first file's directory determines the deployment name, and thus the volume names.
    if first.parent() != Some(directory) && has_any(session, directory, &COMPOSE_NAMES) {
        let notice = "COMPOSE_FILE points to another project and is ignored; use --compose";
        session.notices.push(notice.to_owned());
        return Some(Vec::new());
    }
    let shown: Vec<String> = paths.iter().map(|path| session.display(path)).collect();
    session.notices.push(format!("files of COMPOSE_FILE: {}", shown.join(", ")));
    Some(paths)
}

/// Returns true if the document is an overlay: `services` is a list in an overlay and a map in a
/// compose file. Without `services`, overlay-only keys or the file name decide.
fn is_overlay(root: &Node, path: &Path) -> bool {
    match root.get("services").map(|node| &node.value) {
        Some(Value::List(_)) => true,
        Some(Value::Map(_) | Value::Scalar { .. }) => false,
        Some(Value::Null) | None => {
            let has = |key| root.entry(key).is_some();
            ["deployment", "routes", "acme", "environment"].into_iter().any(has)
                || OVERLAY_NAMES.into_iter().any(|name| path.ends_with(name))
        }
    }
}

fn read_overlay(session: &mut Session<'_>, path: PathBuf) -> Option<Overlay> {
    let at = session.file_position(&path);
    let mut root = session.document(&path, at, "")?;
    if root.is_null() {
        root.value = Value::Map(Vec::new());
    }
    if !matches!(root.value, Value::Map(_)) {
        let message = format!("an overlay must be a map, got {}", root.kind());
        session.error(Problem::invalid(root.at, "", Reason::Type, message));
        return None;
    }
    Some(Overlay { path, root })
}

/// Returns the compose files that the overlay lists, or else the default file in `directory`.
fn default_compose_files(
    session: &mut Session<'_>,
    overlay: Option<&Overlay>,
    directory: &Path,
    named: Option<&Path>,
    advice: &str,
) -> Option<Vec<(PathBuf, Position)>> {
    if let Some(node) = overlay.and_then(|overlay| overlay.root.get("compose")) {
        return files(session, node, "compose").filter(|files| !files.is_empty());
    }
    if let Some(path) = first_existing(session, directory, &COMPOSE_NAMES) {
        let at = session.file_position(&path);
        return Some(vec![(path, at)]);
    }
    let next_to = named.or(overlay.map(|overlay| overlay.path.as_path())).unwrap_or(directory);
    let at = session.file_position(next_to);
    let message = format!("no compose file found next to {}{advice}", session.display(next_to));
    session.error(Problem::invalid(at, "", Reason::Required, message));
    None
}

/// Returns the first of `names` that exists in `directory`, and warns if others exist too.
fn first_existing(session: &mut Session<'_>, directory: &Path, names: &[&str]) -> Option<PathBuf> {
    let paths = names.iter().map(|name| directory.join(name));
    let mut found = paths.filter(|path| session.kind(path) == FileKind::File).collect::<Vec<_>>();
    if found.is_empty() {
        return None;
    }
    let first = found.remove(0);
    if !found.is_empty() {
        let others: Vec<String> = found.iter().map(|path| session.display(path)).collect();
        let at = session.file_position(&first);
        let message = format!("used instead of {}", others.join(", "));
        session.warn(Problem::new(ErrorCode::ValidationFailed, at, "", message));
    }
    Some(first)
}

/// Adds a notice for unused override files. docker compose loads them automatically, but a
/// deployment must not depend on a file that merely happens to exist.
fn note_overrides(session: &mut Session<'_>, compose: &[(PathBuf, Position)]) {
    let Some(directory) = compose.first().and_then(|(path, _)| path.parent()) else {
        return;
    };
    for name in OVERRIDE_NAMES {
        let path = directory.join(name);
        let is_used = compose.iter().any(|(used, _)| *used == path);
        if !is_used && path.is_absolute() && session.kind(&path) == FileKind::File {
            let shown = session.display(&path);
            let notice = format!("{shown} is not loaded automatically; add it with --compose");
            session.notices.push(notice);
        }
    }
}
