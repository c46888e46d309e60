//! Loads a project into one self-contained compose tree and an optional overlay tree.
//!
//! Loading runs only on the client. It finds the files, interpolates variables, resolves `extends`,
//! `include`, `env_file`, `label_file` and profiles, and chooses the deployment name. Fields are
//! interpreted by compilation, which the server repeats on the resolved documents.

mod compose;
mod decryption;
mod dotenv;
mod env_files;
mod extends;
mod files;
mod identify;
mod include;
mod interpolate;
mod locate;
mod merge;
mod name;
mod paths;
mod resolved;
mod session;
#[cfg(test)]
mod tests;
mod variables;

pub use decryption::{Decryption, Decryptor};
pub use files::{FileKind, Files, MemFiles};
pub use identify::{Identity, identify};
pub use interpolate::Variables;
pub use name::NameChoice;
pub use resolved::check_resolved;

use crate::node::{Entry, Node, Value};
use crate::problem::{Problem, Problems, Reason};
use crate::yaml::{MAX_NODES, syntax};
use compose::{LoadBase, load_compose};
use session::Session;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use variables::Project;

/// Command-line options for loading. Relative paths are resolved against `current_dir`.
#[derive(Clone, Debug, Default)]
pub struct LoadOptions {
    /// PATH: a directory, an overlay, a compose file, or `-` for standard input.
    pub path: PathBuf,
    /// The caller's working directory; absolute.
    pub current_dir: PathBuf,
    /// `--compose`, in order.
    pub compose: Vec<PathBuf>,
    /// `--jaco`.
    pub overlay: Option<PathBuf>,
    /// `--name`.
    pub name: Option<String>,
    /// `--profile`, in order; `*` enables all.
    pub profiles: Vec<String>,
    /// `--env-file`, in order.
    pub env_files: Vec<PathBuf>,
    /// `--env`, in order: `KEY=VALUE`, or `KEY` to take it from `process_env`.
    pub env: Vec<String>,
    /// The caller's environment.
    pub process_env: Variables,
    /// `--strict`: warnings are errors.
    pub strict: bool,
    /// `--routes-from-labels`: writes `routes_from: labels` into the compose tree.
    pub routes_from_labels: bool,
    /// Without one, no file counts as encrypted.
    pub decryptor: Option<Arc<dyn Decryptor>>,
}

/// A deployment's files, resolved.
#[derive(Clone, Debug)]
pub struct Loaded {
    pub name: NameChoice,
    /// The compose tree: a map, without `include`, `extends`, `env_file` and `label_file`.
    pub compose: Node,
    /// The overlay tree, a map, if there is one.
    pub overlay: Option<Node>,
    /// Absolute directory of the first compose file; the base of relative paths.
    pub compose_dir: PathBuf,
    /// Absolute paths of the compose files, in merge order; `-` for standard input.
    pub compose_files: Vec<PathBuf>,
    /// The overlay file, absolute.
    pub overlay_file: Option<PathBuf>,
    /// Services left out because none of their profiles is enabled, sorted.
    pub disabled_services: Vec<String>,
    /// The disabled services whose files could be read. See [`Loaded::keep_disabled`].
    pub disabled: Vec<Entry>,
    /// The interpolation variables. Also the source for `environment:` of secrets and configs.
    pub variables: Variables,
    /// Warnings, and the names of all files that positions point into.
    pub problems: Problems,
    /// Informational messages for the user.
    pub notices: Vec<String>,
    pub decryption: Decryption,
}

/// The top-level key of the resolved compose document that holds the disabled services.
pub const DISABLED_KEY: &str = "x-jaco-disabled";

/// Disabled services are not kept in a document of more bytes, which leaves room below the server's
/// limit.
const KEPT_BYTES_MAX: usize = 2 << 20;

impl Loaded {
    /// Moves the disabled services into the compose tree, so that the revision stores them for
    /// `jaco run`. They stay out if the size limits forbid it.
    pub fn keep_disabled(&mut self) {
        if self.disabled.is_empty() {
            return;
        }
        let mut compose = self.compose.clone();
        compose.set(&[DISABLED_KEY], Value::Map(self.disabled.clone()));
        if session::count(&compose) <= MAX_NODES && crate::emit(&compose).len() <= KEPT_BYTES_MAX {
            self.compose = compose;
        }
    }

    /// Reduces the disabled services that `spec` does not store to their names, so that their values
    /// stay on this machine. Returns true if there are any.
    pub fn clear_unstored(&mut self, spec: &jaco_model::spec::DeploymentSpec) -> bool {
        let Some(listed) = self.compose.get_mut(DISABLED_KEY) else { return false };
        let entries = listed.entries_mut().iter_mut();
        let unstored = entries.filter(|entry| !spec.disabled.contains_key(entry.key.as_str()));
        unstored.fold(false, |_, entry| {
            entry.value.value = Value::Map(Vec::new());
            true
        })
    }
}

/// The parsed jaco.yaml.
#[derive(Debug)]
struct Overlay {
    path: PathBuf,
    root: Node,
}

/// Reads and resolves a deployment's files. All errors are returned together, sorted by position.
pub fn load(options: &LoadOptions, files: &dyn Files) -> Result<Loaded, Problems> {
    let mut session = Session::new(files, options);
    let loaded = load_into(&mut session, options);
    let mut problems = std::mem::take(&mut session.problems);
    if options.strict {
        problems.errors.append(&mut problems.warnings);
    }
    session.decryption.values.hide_in_problems(&mut problems);
    problems.finish();
    match loaded {
        Some(mut loaded) if problems.errors.is_empty() => {
            loaded.notices = session.notices;
            loaded.problems = problems;
            loaded.decryption = session.decryption;
            Ok(loaded)
        }
        Some(_) | None => Err(problems),
    }
}

fn load_into(session: &mut Session<'_>, options: &LoadOptions) -> Option<Loaded> {
    let located = locate::locate(session, options, "; pass --compose explicitly")?;
    let compose_dir = located.directory(options)?;
    let Project { variables, inherited, name: project_name } =
        variables::read(session, options, &located, &compose_dir)?;
    let overlay = located.overlay.map(|mut overlay| {
        session.interpolate(&mut overlay.root, &variables, "environment");
        overlay
    });
    let load_base =
        LoadBase { directory: &compose_dir, target: &compose_dir, variables: &variables };
    let mut chain: Vec<PathBuf> = located.compose.iter().map(|(path, _)| path.clone()).collect();
    let mut compose = load_compose(session, &located.compose, "", &load_base, &mut chain)?;
    let overlay_root = overlay.as_ref().map(|overlay| &overlay.root);
    let enabled = profiles(options, &variables, overlay_root, &compose);
    session.used.insert(PROFILES.to_owned());
    // Drop disabled services first, so that their env files need not exist.
    let mut disabled = drop_disabled(session, &mut compose, &enabled);
    let disabled_services = disabled.iter().map(|service| service.key.clone()).collect();
    env_files::inline_files(session, &mut compose, &compose_dir, &variables);
    disabled
        .retain_mut(|service| env_files::try_inline(session, service, &compose_dir, &variables));
    if options.routes_from_labels {
        let labels = Value::Scalar { text: "labels".to_owned(), plain: true };
        compose.set(&["x-jaco", "routes_from"], labels);
    }
    // The server applies this limit when it parses the resolved document.
    if session::count(&compose) > MAX_NODES {
        let message = "more than 100 000 keys and values after `extends` and `include`";
        session.error(syntax(compose.at, message));
    }
    let inherited: Vec<&str> = inherited.intersection(&session.used).map(String::as_str).collect();
    if !inherited.is_empty() {
        session
            .notices
            .push(format!("variables taken from the environment: {}", inherited.join(", ")));
    }
    note_unpublished(session, &compose);
    let name = name::choose(session, options, overlay_root, &mut compose, &compose_dir)?;
    if let Some(requested) =
        project_name.filter(|requested| options.name.is_none() && requested != name.name.as_str())
    {
        let notice = format!(
            "COMPOSE_PROJECT_NAME does not set the deployment name; use --name {requested}"
        );
        session.notices.push(notice);
    }
    let (overlay_file, mut overlay) = overlay.map(|overlay| (overlay.path, overlay.root)).unzip();
    decryption::remove_setting(&mut compose, overlay.as_mut());
    Some(Loaded {
        name,
        compose,
        overlay,
        compose_dir,
        compose_files: located.compose.into_iter().map(|(path, _)| path).collect(),
        overlay_file,
        disabled_services,
        disabled,
        variables,
        problems: Problems::default(),
        notices: Vec::new(),
        decryption: Decryption::default(),
    })
}

/// The variable that lists the enabled profiles if `--profile` is not given.
const PROFILES: &str = "COMPOSE_PROFILES";

/// Collects the enabled profiles from the command line, the overlay and `x-jaco`.
fn profiles(
    options: &LoadOptions,
    variables: &Variables,
    overlay: Option<&Node>,
    compose: &Node,
) -> BTreeSet<String> {
    let mut enabled: BTreeSet<String> = options.profiles.iter().cloned().collect();
    if let Some(listed) = variables.get(PROFILES)
        && enabled.is_empty()
    {
        enabled.extend(listed.split(',').map(|name| name.trim().to_owned()));
    }
    let extension = compose.get("x-jaco");
    for node in [overlay, extension].into_iter().flatten() {
        // Unlike the key of a service, this one may be a single name.
        let names = node.get("profiles");
        enabled.extend(texts(names).chain(names.and_then(Node::text).map(str::to_owned)));
    }
    enabled
}

fn texts(node: Option<&Node>) -> impl Iterator<Item = String> {
    node.into_iter().flat_map(Node::items).filter_map(Node::text).map(str::to_owned)
}

/// Removes the services that have profiles but no enabled one. Returns them, sorted by name.
fn drop_disabled(
    session: &mut Session<'_>,
    compose: &mut Node,
    enabled: &BTreeSet<String>,
) -> Vec<Entry> {
    let Some(Node { value: Value::Map(services), at }) = compose.get_mut("services") else {
        return Vec::new();
    };
    let mut disabled = BTreeMap::new();
    services.retain(|service| {
        let wanted: Vec<String> = texts(service.value.get("profiles")).collect();
        // docker compose enables the empty profile if no other profile is enabled.
        let is_on =
            |name: &String| enabled.contains(name) || (name.is_empty() && enabled.is_empty());
        let is_enabled = wanted.is_empty() || enabled.contains("*") || wanted.iter().any(is_on);
        if !is_enabled {
            let hint = format!("{} (--profile {})", service.key, wanted.join(" or "));
            disabled.insert(service.key.clone(), (service.clone(), hint));
        }
        is_enabled
    });
    let (dropped, hints): (Vec<_>, Vec<_>) = disabled.into_values().unzip();
    if services.is_empty() && !dropped.is_empty() {
        let message = format!("every service needs a profile: {}", hints.join(", "));
        session.error(Problem::invalid(*at, "services", Reason::Required, message));
    } else if !dropped.is_empty() {
        session.notices.push(format!("disabled by profiles: {}", hints.join(", ")));
    }
    dropped
}

/// Adds a notice for ports without a host port. Docker would pick a random one; JACO does not
/// publish them.
fn note_unpublished(session: &mut Session<'_>, compose: &Node) {
    for service in compose.get("services").into_iter().flat_map(Node::entries) {
        let ports = service.value.get("ports").into_iter().flat_map(Node::items);
        let closed = ports.map(merge::port_parts).filter(|[_, host, ..]| matches!(*host, "" | "0"));
        session.notices.extend(closed.take(1).map(|[_, _, port, _]| {
            format!(
                "{}: a port without a host port is not published; use \"{port}:{port}\"",
                service.key
            )
        }));
    }
}
