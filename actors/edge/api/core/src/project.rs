//! Binds an apply to the caller's project: the node that has its directory, and its uploaded files.

use super::existing_data::Found;
use jaco_endpoints::view::{PathKind, ProjectFiles, VolumeChoice, Warning};
use jaco_manifest::ClusterContext;
use jaco_model::entity::{Node, NodeStatus};
use jaco_model::spec::{BoundPath, DeploymentSpec, ObjectKind};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, Revision};
use jaco_state::{State, host_of};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The node that has the caller's project directory.
#[derive(Clone, Debug)]
pub(super) struct Home {
    pub(super) node: Arc<Node>,
    /// The absolute paths of the deployment's files that were ever bound in place there.
    pub(super) bound_files: BTreeSet<String>,
}

/// Returns true if the caller and its project directory are on the daemon's host.
pub(super) fn is_on_this_host(project: &ProjectFiles) -> bool {
    project.directory.starts_with('/') && project.host_id == jaco_kit::host_id()
}

/// Rejects `--rebind` for a checkout that is on no node, if paths are bound in place. They would
/// become empty volumes, and the next apply would bind them again.
pub(super) fn check_rebind(
    state: &State,
    name: &DeploymentName,
    project: &ProjectFiles,
    home: Option<&Home>,
) -> Result<(), Fault> {
    let is_bound = state.current(name).is_some_and(|it| !it.spec.bound_paths().is_empty());
    if is_bound && home.is_none() && project.volumes == Some(VolumeChoice::Rebind) {
        let fault = Fault::new(ErrorCode::ValidationFailed, "--rebind needs a checkout on a node");
        return Err(fault.with("hint", "run the apply on the node that has the data"));
    }
    Ok(())
}

/// Describes the cluster to the manifest compiler.
pub(super) fn site<'a>(
    state: &'a State,
    name: &DeploymentName,
    project: &'a ProjectFiles,
    home: Option<&Home>,
) -> ClusterContext<'a> {
    let current = state.current(name).map(|record| &*record.spec);
    let earlier = bindings(state, name).flatten().map(|(path, at)| absolute(&at.directory, path));
    let recorded = home.into_iter().flat_map(|it| it.bound_files.iter().cloned());
    let mut nodes: Vec<&Node> = state.nodes.values().map(AsRef::as_ref).collect();
    nodes.sort_by_cached_key(|node| rank(state, name, node));
    let held = state
        .volumes
        .values()
        .filter(|it| it.deployment == *name && !it.removing)
        .map(|it| &it.key);
    ClusterContext {
        level: state.feature_level(),
        directory: home.map(|_| project.directory.as_str()),
        node: home.map(|it| it.node.name.clone()),
        bound: bindings(state, name).next().unwrap_or_default(),
        bound_files: earlier.chain(recorded).collect(),
        written_by_others: home
            .map(|it| written_by_others(state, name, &it.node))
            .unwrap_or_default(),
        nodes,
        current,
        volumes: held.chain(current.iter().flat_map(|spec| spec.volumes.keys())).cloned().collect(),
        has_new_volumes: project.volumes == Some(VolumeChoice::New),
        is_remote_client: false,
        adds_binds: true,
        failed_service: state.current(name).and_then(|it| it.failure.as_ref()?.detail("service")),
        freed_ports: state.freed_ports(),
        rebinds: project.volumes == Some(VolumeChoice::Rebind),
    }
}

/// Returns the paths that each revision binds in place, newest first. Earlier revisions count,
/// because a profile may have disabled the service that has the data.
fn bindings<'a>(
    state: &'a State,
    name: &DeploymentName,
) -> impl Iterator<Item = BTreeMap<&'a String, &'a BoundPath>> + use<'a> {
    let all = (name.clone(), Revision(0))..=(name.clone(), Revision(u64::MAX));
    let revisions = state.revisions.range(all).rev();
    revisions.map(|(_, it)| it.spec.bound_paths()).filter(|it| !it.is_empty())
}

fn written_by_others<'a>(
    state: &'a State,
    name: &DeploymentName,
    node: &Node,
) -> BTreeMap<&'a str, String> {
    let mut paths = BTreeMap::new();
    for instance in state.instances_on(&node.id).filter(|it| it.deployment != *name) {
        let mounts = state.spec_of(instance).into_iter().flat_map(|it| &it.container.mounts);
        for path in mounts.filter(|it| !it.read_only).filter_map(|it| it.bind_source()) {
            paths.insert(path, format!("{}/{}", instance.deployment, instance.service));
        }
    }
    paths
}

/// Orders the nodes that could keep a file for several services: those with the deployment's data
/// first, then those that take replicas and already run some.
fn rank(state: &State, name: &DeploymentName, node: &Node) -> impl Ord + use<> {
    let held = state.volumes.values().filter(|it| it.deployment == *name && it.node == node.id);
    let data = held.filter(|it| !it.removing).map(|it| it.is_written_file()).max();
    let is_usable = node.schedulable && node.status == NodeStatus::Ready;
    Reverse((data, is_usable, state.instances_on(&node.id).any(|it| it.deployment == *name)))
}

fn absolute(directory: &str, path: &str) -> String {
    jaco_model::name::normalise_path(&format!("{directory}/{path}"))
}

/// Returns the caller's absolute path of a mounted path, without symbolic links.
pub(super) fn real_path(project: &ProjectFiles, path: &str) -> String {
    match project.links.get(path) {
        Some(real) => real.clone(),
        None if path.starts_with('/') => path.to_owned(),
        None => absolute(&project.directory, path),
    }
}

/// Returns the absolute paths of the caller's files that `spec` binds in place for the first time.
pub(super) fn newly_bound_files(
    spec: &DeploymentSpec,
    project: &ProjectFiles,
    home: Option<&Home>,
) -> BTreeSet<String> {
    let is_file = |path: &String| matches!(project.paths.get(path), Some(PathKind::File(_)));
    let bound = spec.bound_paths().into_iter().filter(|(path, _)| is_file(path));
    let bound = bound.map(|(path, at)| absolute(&at.directory, path));
    bound.filter(|path| home.is_some_and(|it| !it.bound_files.contains(path))).collect()
}

/// Pins each mounted file to the uploaded content, or to the newest version of an external object.
pub(super) fn pin_files(
    state: &State,
    spec: &mut DeploymentSpec,
    project: &ProjectFiles,
) -> Result<(), Fault> {
    let deployment = spec.name.clone();
    for file in spec.files_mut() {
        let source = &file.source;
        let content = match source.external() {
            Some(wanted) => {
                state.resolve_object(&deployment, wanted).map(|it| &it.content).ok_or_else(|| {
                    let (kind, name) = (wanted.kind, &wanted.name);
                    let code = if kind == ObjectKind::Secret {
                        ErrorCode::UnknownSecret
                    } else {
                        ErrorCode::UnknownConfig
                    };
                    let fault = Fault::new(code, format!("the cluster has no {kind} \"{name}\""));
                    fault
                        .with(kind.as_str(), name)
                        .with("hint", format!("jaco {kind} create {name} FILE"))
                })
            }
            None => project.content.get(&source.to_string()).ok_or_else(|| {
                Fault::new(
                    ErrorCode::ValidationFailed,
                    format!("{source} was not sent with the documents"),
                )
                .with("reason", "required")
            }),
        };
        file.content = content?.clone();
    }
    Ok(())
}

/// Warns about services that a bound directory pins to a node, and about a bound directory that is
/// not the caller's.
pub(super) fn warnings(
    state: &State,
    spec: &DeploymentSpec,
    site: &ClusterContext<'_>,
) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for (name, service) in &spec.services {
        let bound = &service.placement.bound_paths;
        let Some(at) = bound.values().next() else { continue };
        let paths = bound.keys().map(|path| format!("./{path}")).collect::<Vec<_>>().join(", ");
        let (node, directory) = (&at.node, at.directory.as_str());
        let message = if site.node.is_none() {
            format!("{name} keeps {paths} of {node}:{directory}, not those here")
        } else if (site.node.as_ref(), site.directory) != (Some(node), Some(directory)) {
            format!(
                "{name} keeps {paths} of {node}:{directory}, not those here; --rebind switches, without the data"
            )
        } else if service.container.mounts.iter().all(|it| it.bind_source().is_none()) {
            // The path is the device of a volume, which `:ro` would not copy.
            continue;
        } else if state.nodes.len() > 1 && !service.placement.has_hostname(node, true) {
            format!(
                "{name} binds {paths} below {directory} of the node that it is placed on; with :ro the files are copied to each node"
            )
        } else if state.nodes.len() > 1 {
            format!(
                "{name} stays on {node}, where {paths} can be written; with :ro the files are copied to other nodes and it can move"
            )
        } else {
            continue;
        };
        warnings.push(
            Fault::new(ErrorCode::ValidationFailed, message)
                .with("service", name)
                .with("host", node),
        );
    }
    warnings
}

/// Returns the paths that [`gone_paths`] and [`check_earlier_data`] need the nodes to look for.
pub(super) fn paths_to_check(
    state: &State,
    spec: &DeploymentSpec,
    project: &ProjectFiles,
    home: Option<&Home>,
) -> Vec<String> {
    let kept = kept_paths(state, spec).filter(|(_, at)| !is_here(at, project, home));
    let earlier = earlier_data(state, spec, project).into_iter().map(|it| it.absolute.to_owned());
    kept.map(|(path, at)| absolute(&at.directory, path)).chain(earlier).collect()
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
    at.directory == project.directory && home.is_some_and(|it| it.node.name == at.node)
}

/// Warns about the paths that an earlier revision has bound and that no longer exist on their node.
pub(super) fn gone_paths(
    state: &State,
    spec: &DeploymentSpec,
    project: &ProjectFiles,
    home: Option<&Home>,
    found: &Found<'_>,
) -> Vec<Warning> {
    let warning = |(path, at): (&String, &BoundPath)| {
        let (absolute, is_here) = (absolute(&at.directory, path), is_here(at, project, home));
        let is_gone = match is_here {
            true => project.paths.get(path) == Some(&PathKind::Missing),
            false => !*found.iter().find(|it| it.0.name == at.node)?.1.paths.get(&absolute)?,
        };
        let advice = if is_here || home.is_none() {
            ""
        } else {
            ", or switch to this checkout with --rebind"
        };
        let message = format!(
            "./{path} is gone: {}:{absolute} no longer exists, and the next container would lack \
             its data; restore it{advice}",
            at.node
        );
        is_gone.then(|| Fault::new(ErrorCode::NotFound, message).with("host", &at.node))
    };
    kept_paths(state, spec).filter_map(warning).collect()
}

/// A directory that a deleted deployment has written in place of one of the project's paths.
struct EarlierData<'a> {
    /// The path in the project.
    path: &'a str,
    node: &'a NodeId,
    absolute: &'a str,
    /// The project is now bound on the same node, in another directory.
    is_same_node: bool,
}

/// Returns the data that the nodes have recorded for the paths of a new deployment, and that it
/// would not use.
fn earlier_data<'a>(
    state: &'a State,
    spec: &DeploymentSpec,
    project: &'a ProjectFiles,
) -> Vec<EarlierData<'a>> {
    let has_chosen = matches!(project.volumes, Some(VolumeChoice::New | VolumeChoice::Rebind));
    if has_chosen || state.current(&spec.name).is_some() {
        return Vec::new();
    }
    let (bound, mut earlier) = (spec.bound_paths(), Vec::new());
    let has_volume = |path: &str| {
        let key = jaco_manifest::volume_key(path);
        state.volumes.values().any(|it| it.deployment == spec.name && it.key == key)
    };
    let is_copy = |path: &str| spec.files().any(|it| it.source.project_path() == Some(path));
    for (node, folder) in state.written_directories() {
        // A service follows its absolute paths, wherever the checkout is.
        for path in project.paths.keys().filter(|it| !it.starts_with('/') && !is_copy(it)) {
            let at = bound.get(path);
            let is_same_path = at.is_some_and(|at| absolute(&at.directory, path) == folder.path);
            let is_same_node = at.is_some_and(|at| at.node.as_str() == host_of(state, node));
            let is_its_data = match folder.deployment == spec.name {
                true => is_same_path || folder.path.ends_with(&absolute("", path)),
                false => is_same_path && !state.deployments.contains_key(&folder.deployment),
            };
            // A replica waits for its own path on a removed node. A path that is not bound is a
            // volume, which has newer data if it exists.
            let is_used = is_same_path && (is_same_node || !state.nodes.contains_key(node));
            if is_its_data && !is_used && (at.is_some() || !has_volume(path)) {
                earlier.push(EarlierData { path, node, absolute: &folder.path, is_same_node });
            }
        }
    }
    earlier.dedup_by_key(|it| (it.path, it.node, it.absolute));
    earlier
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
    for EarlierData { path, node, absolute, is_same_node } in earlier_data(state, spec, project) {
        let checked = found.iter().find(|it| it.0.id == *node && it.1.paths.contains_key(absolute));
        if checked.is_some_and(|(_, it)| !it.has_content(absolute)) {
            continue;
        }
        let host = host_of(state, node);
        let fault = |result: &str| {
            let message = format!("./{path} was written at {host}:{absolute} before, and {result}");
            Fault::new(ErrorCode::AlreadyExists, message).with("kind", "path").with("host", &host)
        };
        match project.paths[path] {
            PathKind::Missing | PathKind::EmptyDir if !is_same_node => {
                let hint = "apply from there, or copy the data here; --new-volumes starts empty";
                return Err(fault("is empty here").with("hint", hint));
            }
            _ => warnings.push(fault("this checkout is used, which may lack that data")),
        }
    }
    Ok(warnings)
}
