//! Client-side manifest handling: finds, resolves and validates a deployment's files and prepares
//! them for the API.

use super::age_keys::KeyRing;
use super::commit::{Commit, directories};
use super::input_flags::InputFlags;
use super::notices::Notices;
use super::{encrypted_files, upload_checks};
use crate::connect::client::Client;
use crate::output::eprint_line;
use crate::output::guards::print_warning_line;
use crate::{Failure, Globals};
use jaco_endpoints::GetCluster;
use jaco_endpoints::view::{DocumentsRequest, ProjectFiles, Warning};
use jaco_manifest::node::Position;
use jaco_manifest::{
    ClusterContext, FileKind, Files, HostData, Input, LoadOptions, Loaded, ObjectSource, Outcome,
    PathKind, Problem, Problems, Variables,
};
use jaco_model::spec::{Mount, OBJECT_MAX, SecretText};
use jaco_model::{ErrorCode, level};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A deployment that was loaded and compiled on the client.
#[expect(missing_debug_implementations, reason = "it holds decrypted secrets")]
pub struct Checked {
    pub loaded: Loaded,
    /// The compiled spec with its errors and warnings.
    pub(crate) outcome: Outcome,
    /// The documents to send to the daemon.
    pub documents: DocumentsRequest,
    /// The uploaded paths that have a [`jaco_archive::Survey::fingerprint`].
    pub(crate) fingerprints: BTreeMap<String, String>,
    /// `--strict` is set.
    pub(crate) is_strict: bool,
}

/// Implements [`Files`] on the local file system. The path `-` is standard input.
pub(crate) struct OsFiles;

impl Files for OsFiles {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        // One byte over the limit is enough to see that a file is too large.
        let limit = jaco_manifest::MAX_BYTES as u64 + 1;
        if path != Path::new("-") {
            return upload_checks::read(path, limit);
        }
        let mut bytes = Vec::new();
        io::stdin().take(limit).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn kind(&self, path: &Path) -> io::Result<FileKind> {
        match std::fs::metadata(path) {
            Ok(meta) if meta.is_file() => Ok(FileKind::File),
            Ok(meta) if meta.is_dir() => Ok(FileKind::Directory),
            Ok(_) => Ok(FileKind::Other),
            Err(error) if is_absent(&error) => Ok(FileKind::Missing),
            Err(error) => Err(error),
        }
    }

    fn is_dir_empty(&self, path: &Path) -> io::Result<bool> {
        Ok(std::fs::read_dir(path)?.next().is_none())
    }
}

/// Returns true if the path does not exist or one of its parents is not a directory.
fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

/// Combines the flags with the working directory and the environment.
pub(crate) fn load_options(flags: &InputFlags) -> LoadOptions {
    let (current_dir, process_env) = match &flags.commit {
        Some(commit) => (commit.root.clone(), Variables::new()),
        None => (std::env::current_dir().unwrap_or_else(|_| PathBuf::from("/")), process_env()),
    };
    LoadOptions {
        path: PathBuf::from(flags.path.as_deref().unwrap_or(".")),
        current_dir,
        compose: flags.compose.iter().map(PathBuf::from).collect(),
        overlay: flags.jaco.as_ref().map(PathBuf::from),
        name: flags.name.clone(),
        profiles: flags.profile.clone(),
        env_files: flags.env_file.iter().map(PathBuf::from).collect(),
        env: flags.env.clone(),
        decryptor: Some(Arc::new(KeyRing::new(&flags.age_keys, &process_env))),
        process_env,
        strict: flags.strict,
        routes_from_labels: flags.routes_from_labels,
    }
}

/// Loads and compiles the files. Problems are returned, not printed.
pub(crate) fn check(flags: &InputFlags, rules: &Rules) -> Result<Checked, Problems> {
    let commit = flags.commit.as_ref();
    let files: &dyn Files = if let Some(commit) = commit { commit } else { &OsFiles };
    let mut loaded = jaco_manifest::load(&load_options(flags), files)?;
    loaded.keep_disabled();
    let mut compiled = compile_with_contents(&loaded, rules, commit)?;
    if compiled.0.spec.as_ref().is_some_and(|spec| loaded.clear_unstored(spec)) {
        // Their paths must not count as those of the deployment either.
        compiled = compile_with_contents(&loaded, rules, commit)?;
    }
    let (mut outcome, Contents { secrets, configs, paths, links }) = compiled;
    encrypted_files::refuse_ciphertext(&loaded, &outcome, files)?;
    let (executables, fingerprints) =
        upload_checks::inspect(&loaded, &Vec::from_iter(paths.borrow().keys()), &mut outcome);
    outcome.problems.finish();
    if commit.is_some() {
        directories::ignore_placeholders(&loaded.compose_dir, &mut paths.borrow_mut());
    }
    let documents = DocumentsRequest {
        project: Some(ProjectFiles {
            links: links.into_inner(),
            executables,
            // A remote command means the same through each server, even if one is this host.
            host_id: if rules.is_remote { String::new() } else { jaco_kit::host_id() },
            proxies: rules.proxies.clone(),
            followed: commit.is_some(),
            ..project(&loaded, &outcome, paths.into_inner())
        }),
        name: loaded.name.name.to_string(),
        compose: jaco_manifest::emit(&loaded.compose),
        jaco: loaded.overlay.as_ref().map(jaco_manifest::emit).unwrap_or_default(),
        secrets,
        configs,
    };
    loaded.notices.extend_from_slice(&outcome.notices);
    loaded.notices.extend(encrypted_files::notices(&loaded, files));
    encrypted_files::hide_values(&mut loaded, &mut outcome);
    Ok(Checked { loaded, outcome, documents, fingerprints, is_strict: flags.strict })
}

/// Describes the project directory to the daemon, including the kind of each relative path in
/// `paths` and of each absolute bind source.
fn project(
    loaded: &Loaded,
    outcome: &Outcome,
    mut paths: BTreeMap<String, PathKind>,
) -> ProjectFiles {
    let services = outcome.spec.iter().flat_map(|spec| spec.services.values());
    let sources =
        services.flat_map(|service| &service.container.mounts).filter_map(Mount::bind_source);
    paths.extend(
        sources
            .map(|source| (source.to_owned(), path_kind(Path::new(source))))
            .filter(|(_, kind)| *kind != PathKind::Other),
    );
    ProjectFiles {
        directory: loaded.compose_dir.display().to_string(),
        compose_name: loaded.variables.get("COMPOSE_PROJECT_NAME").cloned().unwrap_or_default(),
        paths,
        ..ProjectFiles::default()
    }
}

fn process_env() -> Variables {
    std::env::vars_os()
        .filter_map(|(key, value)| Some((key.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

/// Content of secrets and configs that routes refer to, by name.
#[derive(Default)]
struct Contents {
    secrets: BTreeMap<String, SecretText>,
    configs: BTreeMap<String, String>,
    /// The relative paths that the compiler looked up.
    paths: RefCell<BTreeMap<String, PathKind>>,
    /// The real path of each path that the compiler looked up and that leads through a link.
    links: RefCell<BTreeMap<String, String>>,
}

/// Compiles, reads the secrets and configs that routes refer to, and compiles again with them.
fn compile_with_contents(
    loaded: &Loaded,
    rules: &Rules,
    commit: Option<&Commit>,
) -> Result<(Outcome, Contents), Problems> {
    let mut contents = Contents::default();
    let outcome = compile(loaded, rules, &contents);
    if let Some(commit) = commit {
        commit.check(loaded, &outcome, contents.paths.borrow().keys())?;
    }
    if outcome.problems.errors.is_empty() {
        encrypted_files::check_used(loaded, &outcome)?;
    }
    let needs_none = outcome.needed_secrets.is_empty() && outcome.needed_configs.is_empty();
    if needs_none || !outcome.problems.errors.is_empty() {
        return Ok((outcome, contents));
    }
    let mut problems = Problems { files: loaded.problems.files.clone(), ..Problems::default() };
    let mut read = |word: &str, name: &String, content: Result<String, String>| match content {
        Ok(text) => Some((name.clone(), text)),
        Err(why) => {
            let message = format!("{word} \"{name}\": {why}");
            let path = format!("{word}s.{name}");
            let code = ErrorCode::ValidationFailed;
            problems.errors.push(Problem::new(code, Position::default(), &path, message));
            None
        }
    };
    for (name, source) in &outcome.needed_secrets {
        let text = read("secret", name, read_object(loaded, source).and_then(route_secret));
        contents.secrets.extend(text.map(|(name, text)| (name, SecretText::new(text))));
    }
    for (name, source) in &outcome.needed_configs {
        contents.configs.extend(read("config", name, read_object(loaded, source).and_then(page)));
    }
    loaded.decryption.values.hide_in_problems(&mut problems);
    problems.finish();
    if !problems.errors.is_empty() {
        return Err(problems);
    }
    Ok((compile(loaded, rules, &contents), contents))
}

/// Returns the text of a certificate, a password list or credentials. A container that mounts the
/// same secret gets its bytes.
fn route_secret(bytes: Vec<u8>) -> Result<String, String> {
    String::from_utf8(bytes).or_else(|not_utf8| {
        jaco_text::parse(not_utf8.as_bytes(), jaco_text::Form::Document)
            .map_err(|error| error.to_string())
    })
}

/// A page is served exact to the byte.
fn page(bytes: Vec<u8>) -> Result<String, String> {
    String::from_utf8(bytes).map_err(|_| "not UTF-8 text; save the page as UTF-8".to_owned())
}

/// Reads the value of a secret or config. The error is a message for the user.
pub(crate) fn read_object(loaded: &Loaded, source: &ObjectSource) -> Result<Vec<u8>, String> {
    let bytes = match source {
        ObjectSource::Content(text) => text.clone().into_bytes(),
        ObjectSource::Environment(variable) => {
            let value =
                loaded.variables.get(variable).cloned().or_else(|| std::env::var(variable).ok());
            value
                .ok_or_else(|| format!("the environment variable {variable} is not set"))?
                .into_bytes()
        }
        ObjectSource::File(path) => {
            let path = loaded.compose_dir.join(path);
            let stored = OsFiles
                .read(&path)
                .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
            let opened = loaded.decryption.open(&stored, Position::default());
            opened.map_err(|problem| problem.text(&path.display().to_string()))?
        }
    };
    if bytes.len() > OBJECT_MAX {
        return Err("it is larger than 512 KiB; mount it as a file".to_owned());
    }
    Ok(bytes)
}

fn compile(loaded: &Loaded, rules: &Rules, contents: &Contents) -> Outcome {
    let look = |path: &str| {
        *contents
            .paths
            .borrow_mut()
            .entry(path.to_owned())
            .or_insert_with(|| path_kind(&loaded.compose_dir.join(path)))
    };
    let resolve = |path: &str| {
        let written =
            jaco_model::name::normalise_path(&loaded.compose_dir.join(path).to_string_lossy());
        let real = jaco_kit::real_path(Path::new(&written)).display().to_string();
        if real != written {
            contents.links.borrow_mut().insert(path.to_owned(), real.clone());
        }
        real
    };
    let name = loaded.name.name.to_string();
    let mut bind_paths = rules.bind_paths.clone();
    // No node binds this machine's paths. The daemon decides what becomes of them, and admits that.
    bind_paths.extend(rules.is_remote.then(|| loaded.compose_dir.display().to_string()));
    let mut outcome = jaco_manifest::compile(&Input {
        overlay: loaded.overlay.as_ref(),
        name: Some(&name),
        path_kind: Some(&look),
        real_path: Some(&resolve),
        disabled: loaded.disabled_services.iter().cloned().collect(),
        cluster: ClusterContext {
            level: rules.level,
            directory: loaded.compose_dir.to_str(),
            is_remote_client: rules.is_remote,
            freed_ports: rules.freed_ports.clone(),
            host_data: HostData { is_provisional: true, ..Default::default() },
            ..ClusterContext::default()
        },
        bind_paths,
        requires_label: rules.requires_label,
        secrets: contents.secrets.clone(),
        configs: contents.configs.clone(),
        ..Input::new(&loaded.compose, loaded.problems.files.clone())
    });
    outcome.problems.warnings.extend(loaded.problems.warnings.iter().cloned());
    outcome.problems.finish();
    outcome
}

fn path_kind(path: &Path) -> PathKind {
    match OsFiles.kind(path) {
        Ok(FileKind::File) => PathKind::File(std::fs::metadata(path).map_or(0, |meta| meta.len())),
        Ok(FileKind::Directory) => match OsFiles.is_dir_empty(path) {
            Ok(true) => PathKind::EmptyDir,
            Ok(false) | Err(_) => PathKind::NonEmptyDir,
        },
        Ok(FileKind::Missing) => PathKind::Missing,
        Ok(FileKind::Other) | Err(_) => PathKind::Other,
    }
}

/// Like [`load_silently`], and prints the notices and warnings.
pub fn load_valid(globals: &Globals, flags: &InputFlags) -> Result<Checked, Failure> {
    let checked = load_silently(globals, flags)?;
    report(globals, &checked, &mut Notices::default());
    Ok(checked)
}

/// Loads and compiles the files for a verb that sends them to the server. Fails on errors, on
/// unsupported features, and with `--strict` on warnings.
pub fn load_silently(globals: &Globals, flags: &InputFlags) -> Result<Checked, Failure> {
    let mut rules = Rules::fetch(globals)?;
    // A commit has no lasting directory, so no mount may be bound to it.
    rules.is_remote |= flags.commit.is_some();
    let mut checked = check(flags, &rules).map_err(|problems| {
        let of_service = super::service_as_path(globals, flags);
        of_service.unwrap_or_else(|| Failure::manifest(problems.faults()))
    })?;
    let problems = &mut checked.outcome.problems;
    if flags.strict {
        problems.errors.append(&mut problems.warnings);
    }
    problems.errors.append(&mut checked.outcome.unimplemented);
    problems.finish();
    if !problems.errors.is_empty() {
        return Err(Failure::manifest(problems.faults()));
    }
    Ok(checked)
}

/// Prints the notices and warnings about the files.
pub(crate) fn report(globals: &Globals, checked: &Checked, notices: &mut Notices) {
    for text in &checked.loaded.notices {
        notices.print(globals, &format!("notice: {text}"));
    }
    if checked.documents.project.as_ref().is_some_and(|project| !project.proxies.is_empty()) {
        notices.print(globals, "notice: new containers get the `proxies` of Docker's config.json");
    }
    print_access_notices(globals, &checked.outcome, notices);
    warn(globals, &checked.outcome.problems);
    if !checked.loaded.name.explicit {
        let name = &checked.documents.name;
        notices.print(globals, &format!("Deployment: {name} (named after its directory)"));
    }
}

/// Prints notices about privileged services and shared networks.
fn print_access_notices(globals: &Globals, outcome: &Outcome, notices: &mut Notices) {
    let privileged =
        outcome.privileged.iter().map(|(name, fields)| format!("{name}: {}", fields.join(", ")));
    let networks =
        outcome.spec.iter().flat_map(|spec| spec.cluster_networks()).map(|scope| scope.network);
    for (title, items) in [
        ("Privileged", privileged.collect::<Vec<_>>()),
        ("Networks shared with other deployments", networks.collect()),
    ] {
        if !items.is_empty() {
            notices.print(globals, &format!("{title}: {}", items.join("; ")));
        }
    }
}

/// The cluster settings that a manifest is validated against.
pub(crate) struct Rules {
    bind_paths: Vec<String>,
    requires_label: bool,
    freed_ports: Vec<u16>,
    level: u32,
    /// True over SSH and TLS, where a project does not count as being on a node.
    is_remote: bool,
    /// See [`ProjectFiles::proxies`].
    proxies: BTreeMap<String, SecretText>,
}

impl Default for Rules {
    fn default() -> Rules {
        Rules {
            bind_paths: jaco_manifest::DEFAULT_BIND_PATHS.map(str::to_owned).to_vec(),
            requires_label: false,
            freed_ports: Vec::new(),
            level: level::NEWEST,
            is_remote: false,
            proxies: BTreeMap::new(),
        }
    }
}

impl Rules {
    /// Fetches the daemon's rules, or returns those of a new cluster if it is unavailable. Fails
    /// only for a daemon that is too old, whose cluster has other rules.
    pub(crate) fn fetch(globals: &Globals) -> Result<Rules, Failure> {
        let Ok(client) = Client::new(globals) else { return Ok(Rules::default()) };
        let rules = match client.call(GetCluster {}) {
            Ok(view) if view.initialized => Rules {
                bind_paths: view.free_bind_paths,
                requires_label: view.requires_label,
                freed_ports: view.freed_ports,
                level: view.features.map_or(level::FLOOR, |features| features.level),
                is_remote: client.is_remote(),
                ..Rules::default()
            },
            Err(failure) if failure.is(ErrorCode::VersionSkew) => return Err(failure),
            // A verb that needs the daemon reports its absence itself.
            Ok(_) | Err(_) => Rules::default(),
        };
        Ok(Rules { proxies: super::docker_proxies::find(&client), ..rules })
    }
}

/// Prints the warnings unless `--quiet` is set.
pub(crate) fn warn(globals: &Globals, problems: &Problems) {
    if globals.quiet {
        return;
    }
    for problem in &problems.warnings {
        eprint_line(&format!("warning: {}", problem.text(problems.file(problem.at.file))));
    }
}

/// Prints the server's warnings that [`load_valid`] has not already printed. Both sides compile the
/// same documents, but only the server inspects images.
pub(crate) fn warn_from_server(globals: &Globals, checked: &Checked, warnings: &[Warning]) {
    let values = &checked.loaded.decryption.values;
    let is_printed = |warning: &Warning| {
        checked.outcome.problems.warnings.iter().any(|problem| {
            warning.path().unwrap_or_default() == problem.path
                && values.hide_in_message(&warning.message, problem.at).ends_with(&problem.message)
        })
    };
    for warning in warnings.iter().filter(|warning| !is_printed(warning)) {
        let message = values.hide_in_text(&warning.message);
        let label = if warning.is_notice() { "notice" } else { "warning" };
        print_warning_line(globals, warning, &format!("{label}: {message}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_secret_that_is_not_utf8_is_decoded_for_a_route() {
        assert_eq!(route_secret(b"\xff\xfea\0\r\0\n\0".to_vec()).unwrap(), "a\r\n");
        assert_eq!(route_secret("\u{feff}a \r\n".into()).unwrap(), "\u{feff}a \r\n");
        assert!(route_secret(b"\n\x30\x82".to_vec()).unwrap_err().starts_with("line 2: not UTF-8"));
    }
}
