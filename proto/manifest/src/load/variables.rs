//! Collects the interpolation variables from env files, the process environment and `--env`.

use super::decryption::{read_env_file, read_setting};
use super::dotenv::EnvFormat;
use super::extends::text_of;
use super::files::{FileKind, resolve};
use super::interpolate::{Variables, expand, name_len};
use super::locate::Located;
use super::name::compose_project_name;
use super::session::{STDIN, Session};
use super::{LoadOptions, include};
use crate::node::{Node, Position};
use crate::problem::{Problem, Problems, Reason};
use crate::yaml::MAX_BYTES;
use jaco_model::ErrorCode;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";

/// The variables of a project.
pub(super) struct Project {
    pub(super) variables: Variables,
    /// Names of the variables taken from the process environment.
    pub(super) inherited: BTreeSet<String>,
    /// `COMPOSE_PROJECT_NAME`, if the user set it.
    pub(super) name: Option<String>,
}

/// Reads all sources of variables. Returns `None` if a file cannot be read, because reporting every
/// variable as unset would hide the cause.
pub(super) fn read(
    session: &mut Session<'_>,
    options: &LoadOptions,
    located: &Located,
    directory: &Path,
) -> Option<Project> {
    let roots = roots(session, located);
    let overlay_root = located.overlay.as_ref().map(|overlay| &overlay.root);
    session.decryption.is_enabled = read_setting(session, overlay_root, &roots)?;
    let extension = roots.iter().rev().find_map(|root| root.get("x-jaco")?.get("environment"));
    let overlay = overlay_root.and_then(|root| root.get("environment"));
    let named = overlay
        .map(|node| (node, "environment"))
        .or(extension.map(|node| (node, "x-jaco.environment")));
    // A project that sets `environment` ignores the process environment, so that it loads
    // identically in every shell.
    let mut outer = if named.is_some() { Variables::new() } else { options.process_env.clone() };
    let flags = flags(session, options, directory);
    let inherited = outer.keys().filter(|key| !flags.contains_key(*key)).cloned().collect();
    outer.extend(flags);
    let files = match named {
        _ if !options.env_files.is_empty() => flag_files(session, options, directory),
        Some((node, field)) => include::files(session, node, field)?,
        None if options.path == Path::new(STDIN) => Vec::new(),
        None => default_env_file(session, located.listed_in.as_deref().unwrap_or(directory)),
    };
    let mut variables = read_env_files(session, &files, "environment", &outer)?;
    let name = variables.get(PROJECT_NAME).filter(|name| !name.is_empty()).cloned();
    if let Some(name) = options.name.clone().or_else(|| project_name(&roots, &variables, directory))
    {
        variables.entry(PROJECT_NAME.to_owned()).or_insert(name);
    }
    Some(Project { variables, inherited, name })
}

/// Reads variables from `files`. Later files override earlier ones, and `outer` overrides all of
/// them.
pub(super) fn read_env_files(
    session: &mut Session<'_>,
    files: &[(PathBuf, Position)],
    field: &str,
    outer: &Variables,
) -> Option<Variables> {
    let mut variables = outer.clone();
    for file in files {
        let entries = read_env_file(session, file, field, EnvFormat::Standard, &variables)?;
        let own = entries.into_iter().filter(|entry| !outer.contains_key(&entry.key));
        variables.extend(own.map(|entry| (entry.key, entry.value)));
    }
    Some(variables)
}

/// The `.env` of a directory, if there is one.
pub(super) fn default_env_file(
    session: &mut Session<'_>,
    directory: &Path,
) -> Vec<(PathBuf, Position)> {
    let path = directory.join(".env");
    if session.kind(&path) != FileKind::File {
        return Vec::new();
    }
    session.notice_once(format!("variables read from {}", session.display(&path)));
    let at = session.file_position(&path);
    vec![(path, at)]
}

/// Parses the compose files without interpolation. Errors are discarded here, because loading
/// reports them later.
fn roots(session: &mut Session<'_>, located: &Located) -> Vec<Node> {
    let before = session.problems.errors.len();
    let roots =
        located.compose.iter().filter_map(|(path, at)| session.document(path, *at, "")).collect();
    session.problems.errors.truncate(before);
    roots
}

fn flags(session: &mut Session<'_>, options: &LoadOptions, directory: &Path) -> Variables {
    let mut variables = Variables::new();
    for item in &options.env {
        let (key, value) = match item.split_once('=') {
            Some((key, value)) => (key, Some(value.to_owned())),
            None => (item.as_str(), options.process_env.get(item).cloned()),
        };
        let at = session.file_position(directory);
        if key.is_empty() || name_len(key) != key.len() {
            let message = format!("`{}` is not a variable name", key.escape_debug());
            session
                .error(Problem::new(ErrorCode::Usage, at, "--env", message).with("flag", "--env"));
        } else if let Some(value) = value {
            variables.insert(key.to_owned(), value);
        } else {
            let message = format!("{key} is not set in the environment");
            session.warn(Problem::invalid(at, "--env", Reason::Required, message));
        }
    }
    variables
}

fn project_name(roots: &[Node], variables: &Variables, directory: &Path) -> Option<String> {
    match roots.iter().rev().find_map(|root| text_of(root.get("name"))) {
        Some((text, _)) => {
            Some(compose_project_name(&expand(&text, variables, MAX_BYTES).ok()?.text))
        }
        None => Some(compose_project_name(directory.file_name()?.to_str()?)),
    }
}

/// Returns the files that `COMPOSE_FILE` lists for a directory. Errors in env files are discarded
/// here and reported when the files are read for interpolation. Fails only if SOPS has encrypted
/// that variable and it cannot be decrypted.
pub(super) fn compose_files(
    session: &Session<'_>,
    options: &LoadOptions,
    directory: &Path,
) -> Result<Vec<PathBuf>, Problems> {
    let mut session = session.scratch(options);
    let mut files = flag_files(&mut session, options, directory);
    if files.is_empty() {
        files = default_env_file(&mut session, directory);
    }
    let mut outer = options.process_env.clone();
    // `COMPOSE_FILE` from the process environment applies only to the working directory.
    outer.retain(|key, _| key != "COMPOSE_FILE" || directory == options.current_dir);
    // The setting `decrypt` is in the files that are yet to be found, so both of its values are tried.
    let variables = [true, false].into_iter().find_map(|is_enabled| {
        session.decryption.is_enabled = is_enabled;
        read_env_files(&mut session, &files, "", &outer)
    });
    let variables = variables.unwrap_or(outer);
    let get = |key: &str| variables.get(key).map(String::as_str).filter(|text| !text.is_empty());
    let is_encrypted = get("COMPOSE_FILE").is_some_and(|list| list.starts_with("ENC["));
    if is_encrypted && !session.problems.errors.is_empty() {
        return Err(session.problems);
    }
    let separator = get("COMPOSE_PATH_SEPARATOR").unwrap_or(":");
    let listed = get("COMPOSE_FILE").into_iter().flat_map(|list| list.split(separator));
    Ok(listed.map(|path| resolve(directory, Path::new(path))).collect())
}

/// The files of `--env-file`.
fn flag_files(
    session: &mut Session<'_>,
    options: &LoadOptions,
    directory: &Path,
) -> Vec<(PathBuf, Position)> {
    let at = session.file_position(directory);
    options.env_files.iter().map(|path| (resolve(&options.current_dir, path), at)).collect()
}
