//! Finds the paths of a project whose data is gone, or is in another checkout than the caller's.

use crate::inventory::Found;
use crate::project::{Home, absolute, bindings};
use jaco_endpoints::view::{PathKind, ProjectFiles, Warning};
use jaco_model::spec::{BoundPath, DeploymentSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId};
use jaco_state::{State, host_of};

/// Returns the paths that [`gone`] and [`check_earlier_data`] need the nodes to look for.
pub(super) fn to_check(
    state: &State,
    spec: &DeploymentSpec,
    project: &ProjectFiles,
    home: Option<&Home>,
) -> Vec<String> {
    let elsewhere = kept_paths(state, spec).filter(|(_, at)| !is_here(at, project, home));
    let mut paths: Vec<_> = elsewhere.map(|(path, at)| absolute(&at.directory, path)).collect();
    paths.extend(earlier_data(state, spec, project).iter().map(|data| data.absolute.to_owned()));
    paths
}

/// Returns the paths that `spec` binds where an earlier revision has bound them.
fn kept_paths<'a>(
    state: &'a State,
    spec: &'a DeploymentSpec,
) -> impl Iterator<Item = (&'a String, &'a BoundPath)> {
    let before = bindings(state, &spec.name).next().unwrap_or_default();
    let bound = spec.bound_paths().into_iter();
    bound.filter(move |(path, at)| before.get(path) == Some(at) && !path.contains("{{"))
}

fn is_here(at: &BoundPath, project: &ProjectFiles, home: Option<&Home>) -> bool {
    at.directory == project.directory && home.is_some_and(|home| home.node.name == at.node)
}

/// Warns about the paths that an earlier revision has bound and that no longer exist on their node.
pub(super) fn gone(
    state: &State,
    spec: &DeploymentSpec,
    project: &ProjectFiles,
    home: Option<&Home>,
    found: &Found<'_>,
) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for (path, at) in kept_paths(state, spec) {
        let absolute = absolute(&at.directory, path);
        let is_here = is_here(at, project, home);
        let is_gone = if is_here {
            project.paths.get(path) == Some(&PathKind::Missing)
        } else {
            found.iter().any(|(node, inventory)| {
                node.name == at.node && inventory.paths.get(&absolute) == Some(&false)
            })
        };
        if !is_gone {
            continue;
        }
        let mut message = format!(
            "./{path} is gone: {}:{absolute} no longer exists, and the next container would lack \
             its data; restore it",
            at.node
        );
        if !is_here && home.is_some() {
            message += ", or switch to this checkout with --rebind";
        }
        warnings.push(Fault::new(ErrorCode::NotFound, message).with_host(&at.node));
    }
    warnings
}

/// A directory that a deleted deployment has written in place of one of the project's paths.
struct EarlierData<'a> {
    /// The path in the project.
    path: &'a str,
    node: &'a NodeId,
    absolute: &'a str,
    /// The project is bound on the same node, in another directory.
    is_same_node: bool,
}

/// Returns the data that the nodes have recorded for the paths of a new deployment, and that it
/// would not use.
fn earlier_data<'a>(
    state: &'a State,
    spec: &DeploymentSpec,
    project: &'a ProjectFiles,
) -> Vec<EarlierData<'a>> {
    let has_chosen = project.has_new_volumes() || project.rebinds();
    if has_chosen || state.current(&spec.name).is_some() {
        return Vec::new();
    }
    let bound = spec.bound_paths();
    let is_copy = |path: &str| spec.files().any(|file| file.source.project_path() == Some(path));
    // A service follows its absolute paths, wherever the checkout is.
    let paths = || project.paths.keys().filter(|path| !path.starts_with('/') && !is_copy(path));
    let mut earlier = Vec::new();
    for (node, written) in state.written_directories() {
        let writer = &written.deployment;
        let directory = written.path.as_str();
        for path in paths() {
            let at = bound.get(path);
            let is_same_path = at.is_some_and(|at| absolute(&at.directory, path) == directory);
            let is_same_node = at.is_some_and(|at| at.node.as_str() == host_of(state, node));
            let is_its_data = if *writer == spec.name {
                is_same_path || directory.ends_with(&absolute("", path))
            } else {
                is_same_path && !state.deployments.contains_key(writer)
            };
            // A replica waits for its own path on a removed node.
            let is_used = is_same_path && (is_same_node || !state.nodes.contains_key(node));
            // A path that is not bound is a volume, which has newer data if it exists.
            let is_outdated = at.is_none() && has_volume(state, &spec.name, path);
            if is_its_data && !is_used && !is_outdated {
                earlier.push(EarlierData { path, node, absolute: directory, is_same_node });
            }
        }
    }
    earlier.dedup_by_key(|data| (data.path, data.node, data.absolute));
    earlier
}

fn has_volume(state: &State, deployment: &DeploymentName, path: &str) -> bool {
    let key = jaco_manifest::volume_key(path);
    state.volumes.values().any(|volume| volume.deployment == *deployment && volume.key == key)
}

/// Rejects a new deployment that would start empty while another node has its data, and warns of
/// one that may start on an older copy.
pub(super) fn check_earlier_data(
    state: &State,
    spec: &DeploymentSpec,
    project: &ProjectFiles,
    found: &Found<'_>,
) -> Result<Vec<Warning>, Fault> {
    let mut warnings = Vec::new();
    for data in earlier_data(state, spec, project) {
        if is_known_to_be_empty(&data, found) {
            continue;
        }
        let is_empty_here =
            matches!(project.paths[data.path], PathKind::Missing | PathKind::EmptyDir);
        if is_empty_here && !data.is_same_node {
            return Err(would_start_empty(state, &data));
        }
        let result = "this checkout is used, which may lack that data";
        warnings.push(written_before(state, &data, result));
    }
    Ok(warnings)
}

fn is_known_to_be_empty(data: &EarlierData<'_>, found: &Found<'_>) -> bool {
    found.iter().any(|(node, inventory)| {
        node.id == *data.node
            && inventory.paths.contains_key(data.absolute)
            && !inventory.has_content(data.absolute)
    })
}

fn would_start_empty(state: &State, data: &EarlierData<'_>) -> Fault {
    let hint = "apply from there, or copy the data here; --new-volumes starts empty";
    written_before(state, data, "is empty here").with("hint", hint)
}

fn written_before(state: &State, data: &EarlierData<'_>, result: &str) -> Fault {
    let EarlierData { path, absolute, .. } = data;
    let host = host_of(state, data.node);
    let message = format!("./{path} was written at {host}:{absolute} before, and {result}");
    Fault::new(ErrorCode::AlreadyExists, message).with("kind", "path").with_host(&host)
}
