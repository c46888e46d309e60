//! Binds an apply to the caller's project: the node that has its directory, and its uploaded files.

use crate::backend::{Inventory, InventoryRequest};
use crate::context::Api;
use jaco_manifest::ClusterContext;
use jaco_model::entity::{Node, NodeStatus};
use jaco_model::spec::{DeploymentSpec, ObjectKind};
use jaco_model::view::{PathKind, ProjectFiles, VolumeChoice, Warning};
use jaco_model::{DeploymentName, ErrorCode, Fault, Revision};
use jaco_state::State;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Describes the cluster to the manifest compiler. `home` is the node with the project directory.
pub(crate) fn site<'a>(
    state: &'a State,
    name: &DeploymentName,
    project: &'a ProjectFiles,
    home: Option<&Node>,
    bound_files: BTreeSet<String>,
) -> ClusterContext<'a> {
    let current = state.current(name).map(|record| &*record.spec);
    let kept =
        state.revisions.range((name.clone(), Revision(0))..=(name.clone(), Revision(u64::MAX)));
    // Search earlier revisions too: a profile may have disabled the service that has the data.
    let all_bound: Vec<_> = kept.rev().map(|(_, it)| it.spec.bound_paths()).collect();
    let earlier = all_bound.iter().flatten().map(|(path, at)| absolute(&at.directory, path));
    let bound_files = earlier.chain(bound_files).collect();
    let bound = all_bound.into_iter().find(|it| !it.is_empty());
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
        node: home.map(|node| node.name.clone()),
        bound: bound.unwrap_or_default(),
        bound_files,
        written_by_others: home.map(|it| written_by_others(state, name, it)).unwrap_or_default(),
        nodes,
        current,
        volumes: held.chain(current.iter().flat_map(|spec| spec.volumes.keys())).cloned().collect(),
        rebinds: project.volumes == Some(VolumeChoice::Rebind),
    }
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
pub(crate) fn real_path(project: &ProjectFiles, path: &str) -> String {
    match project.links.get(path) {
        Some(real) => real.clone(),
        None if path.starts_with('/') => path.to_owned(),
        None => absolute(&project.directory, path),
    }
}

/// Returns the absolute paths of the caller's files that `spec` binds in place.
pub(crate) fn bound_files(spec: &DeploymentSpec, project: &ProjectFiles) -> BTreeSet<String> {
    let is_file = |path: &String| matches!(project.paths.get(path), Some(PathKind::File(_)));
    let bound = spec.bound_paths().into_iter().filter(|(path, _)| is_file(path));
    bound.map(|(path, at)| absolute(&at.directory, path)).collect()
}

/// Pins each mounted file to the uploaded content, or to the newest version of an external object.
pub(crate) fn pin_files(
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

/// Redacts inline secrets from the compose document before it enters the replicated state.
pub(crate) fn without_secrets(compose: String, spec: &DeploymentSpec) -> String {
    // Without mounted files, keep the document exactly as older nodes store it.
    let parsed = spec.files().next().and_then(|_| jaco_manifest::parse_document(&compose, "").ok());
    parsed
        .and_then(|mut it| jaco_manifest::redact_secrets(&mut it).then(|| jaco_manifest::emit(&it)))
        .unwrap_or(compose)
}

/// Warns about services that a bound directory pins to a node, and about a bound directory that is
/// not the caller's.
pub(crate) fn warnings(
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
        let message = if (site.node.as_ref(), site.directory) != (Some(node), Some(directory)) {
            format!(
                "{name} keeps {paths} of {node}:{directory}, not those here; --rebind switches, without the data"
            )
        } else if state.nodes.len() > 1 && !service.placement.constraints.contains(&at.constraint())
        {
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

/// Warns about the paths that an earlier revision has bound and that no longer exist on their node.
pub(crate) async fn gone_paths(
    api: &Api,
    spec: &DeploymentSpec,
    site: &ClusterContext<'_>,
    project: &ProjectFiles,
) -> Vec<Warning> {
    let mut kept = spec.bound_paths();
    kept.retain(|path, at| site.bound.get(path) == Some(at) && !path.contains("{{"));
    let Some(at) = kept.values().next() else { return Vec::new() };
    let Some(node) = site.nodes.iter().find(|node| node.name == at.node) else { return Vec::new() };
    let is_here = (site.node.as_ref(), site.directory) == (Some(&at.node), Some(&*at.directory));
    let paths = kept.keys().map(|path| absolute(&at.directory, path)).collect();
    let request = InventoryRequest { paths, ..InventoryRequest::default() };
    let found = match is_here || node.status == NodeStatus::Down {
        true => Inventory::default(),
        false => api.backend.inventory(&node.id, &request).await.unwrap_or_default(),
    };
    let warning = |path: &&String| {
        let absolute = absolute(&at.directory, path);
        let is_gone = match is_here {
            true => project.paths.get(*path) == Some(&PathKind::Missing),
            false => found.paths.get(&absolute) == Some(&false),
        };
        let advice = if is_here { "" } else { ", or switch to this checkout with --rebind" };
        let message = format!(
            "./{path} is gone: {}:{absolute} no longer exists, and the next container would lack \
             its data; restore it{advice}",
            at.node
        );
        is_gone.then(|| Fault::new(ErrorCode::NotFound, message).with("host", &at.node))
    };
    kept.keys().filter_map(warning).collect()
}
