//! Binds an apply to the caller's project: the node that has its directory, and the paths in it.

use jaco_endpoints::view::{PathKind, ProjectFiles, Warning};
use jaco_manifest::{ClusterContext, HostData};
use jaco_model::entity::{GroupKey, Node, NodeStatus};
use jaco_model::spec::{BoundPath, DeploymentSpec, ServiceSpec};
use jaco_model::{ContentId, DeploymentName, ErrorCode, Fault, Revision};
use jaco_state::State;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The node that has the caller's project directory.
#[derive(Clone, Debug)]
pub struct Home {
    pub node: Arc<Node>,
    /// The absolute paths of the deployment's files that were ever bound in place there.
    pub bound_files: BTreeSet<String>,
}

/// Returns true if the caller and its project directory are on the host with this id.
pub fn is_on_host(project: &ProjectFiles, host_id: &str) -> bool {
    project.directory.starts_with('/') && project.host_id == host_id
}

/// Rejects `--rebind` for a checkout that is on no node, if paths are bound in place. They would
/// become empty volumes, and the next apply would bind them again.
pub(crate) fn check_rebind(
    state: &State,
    name: &DeploymentName,
    project: &ProjectFiles,
    home: Option<&Home>,
) -> Result<(), Fault> {
    let is_bound = state.current(name).is_some_and(|record| !record.spec.bound_paths().is_empty());
    if is_bound && home.is_none() && project.rebinds() {
        let fault = Fault::new(ErrorCode::ValidationFailed, "--rebind needs a checkout on a node");
        return Err(fault.with("hint", "run the apply on the node that has the data"));
    }
    Ok(())
}

/// Describes the cluster to the manifest compiler.
pub(crate) fn site<'a>(
    state: &'a State,
    name: &DeploymentName,
    project: &'a ProjectFiles,
    home: Option<&Home>,
) -> ClusterContext<'a> {
    let record = state.current(name);
    let current = record.map(|record| &*record.spec);
    let earlier = bindings(state, name).flatten().map(|(path, at)| absolute(&at.directory, path));
    let recorded = home.into_iter().flat_map(|home| home.bound_files.iter().cloned());
    let mut nodes: Vec<&Node> = state.nodes.values().map(AsRef::as_ref).collect();
    nodes.sort_by_cached_key(|node| rank(state, name, node));
    let volumes = state.volumes.values();
    let existing = volumes.filter(|volume| volume.deployment == *name && !volume.removing);
    let declared = current.iter().flat_map(|spec| spec.volumes.keys());
    let group = state.group(&GroupKey::of_project(name.clone()));
    let group_node = group.as_ref().and_then(|group| state.nodes.get(group.node.as_ref()?));
    ClusterContext {
        project_node: group_node.map(|node| node.name.clone()),
        scattered_volumes: scattered_volumes(state, name),
        project_members: group.into_iter().flat_map(|group| group.services).collect(),
        host_data: HostData::default(),
        level: state.feature_level(),
        directory: home.map(|_| project.directory.as_str()),
        node: home.map(|home| home.node.name.clone()),
        bound: bindings(state, name).next().unwrap_or_default(),
        places: places(state, name),
        bound_files: earlier.chain(recorded).collect(),
        written_by_others: home
            .map(|home| written_by_others(state, name, &home.node))
            .unwrap_or_default(),
        nodes,
        current,
        volumes: existing.map(|volume| &volume.key).chain(declared).cloned().collect(),
        has_new_volumes: project.has_new_volumes(),
        is_followed: project.followed,
        is_remote_client: false,
        adds_binds: true,
        failed_service: record.and_then(|record| record.failure.as_ref()?.service()),
        freed_ports: jaco_queries::freed_ports(state),
        rebinds: project.rebinds(),
    }
}

/// Returns the keys of the deployment's volumes that exist on several nodes.
fn scattered_volumes(state: &State, name: &DeploymentName) -> BTreeSet<String> {
    let own = state.volumes.values().filter(|volume| volume.deployment == *name);
    let scattered = own.filter(|volume| {
        state.volumes_named(&volume.name).filter(|record| !record.removing).count() > 1
    });
    scattered.map(|volume| volume.key.clone()).collect()
}

/// Returns the paths that each revision binds in place, newest first. Earlier revisions count,
/// because a profile may have disabled the service that has the data.
pub(crate) fn bindings<'a>(
    state: &'a State,
    name: &DeploymentName,
) -> impl Iterator<Item = BTreeMap<&'a String, &'a BoundPath>> + use<'a> {
    let all = (name.clone(), Revision(0))..=(name.clone(), Revision(u64::MAX));
    let revisions = state.revisions.range(all).rev();
    revisions.map(|(_, record)| record.spec.bound_paths()).filter(|paths| !paths.is_empty())
}

/// Returns the last known place of each host path that the deployment has on a member, by its
/// absolute path. The nodes' records stand in for revisions that are no longer kept.
pub(crate) fn places(state: &State, name: &DeploymentName) -> BTreeMap<String, BoundPath> {
    let mut places = BTreeMap::new();
    if state.current(name).is_none() {
        return places;
    }
    for (path, at) in bindings(state, name).flatten() {
        if state.nodes.values().any(|node| node.name == at.node) {
            places.entry(at.absolute(path)).or_insert_with(|| at.clone());
        }
    }
    for node in state.nodes.values() {
        for written in node.directories.iter().filter(|written| written.deployment == *name) {
            let place = || BoundPath::new(node.name.clone(), "/");
            places.entry(written.path.clone()).or_insert_with(place);
        }
    }
    places
}

fn written_by_others<'a>(
    state: &'a State,
    name: &DeploymentName,
    node: &Node,
) -> BTreeMap<&'a str, String> {
    let mut paths = BTreeMap::new();
    for instance in state.instances_on(&node.id).filter(|instance| instance.deployment != *name) {
        let Some(service) = state.spec_of(instance) else { continue };
        let writable = service.container.mounts.iter().filter(|mount| !mount.read_only);
        for path in writable.filter_map(|mount| mount.bind_source()) {
            paths.insert(path, format!("{}/{}", instance.deployment, instance.service));
        }
    }
    paths
}

/// Orders the nodes that could keep a file for several services: those with the deployment's data
/// first, then those that take replicas and already run some.
fn rank(state: &State, name: &DeploymentName, node: &Node) -> impl Ord + use<> {
    let volumes = state
        .volumes
        .values()
        .filter(|volume| volume.deployment == *name && volume.node == node.id && !volume.removing);
    let data = volumes.map(|volume| volume.is_written_file()).max();
    let is_usable = node.schedulable && node.status == NodeStatus::Ready;
    let runs_some = state.instances_on(&node.id).any(|instance| instance.deployment == *name);
    Reverse((data, is_usable, runs_some))
}

pub(crate) fn absolute(directory: &str, path: &str) -> String {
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

/// Returns the content of the upload `name`, if its file is executable.
pub(crate) fn executable(project: &ProjectFiles, name: &str) -> Option<ContentId> {
    if !project.executables.iter().any(|executable| executable == name) {
        return None;
    }
    project.content.get(name).cloned()
}

/// Returns the absolute paths of the caller's files that `spec` binds in place for the first time.
pub(crate) fn newly_bound_files(
    spec: &DeploymentSpec,
    project: &ProjectFiles,
    home: Option<&Home>,
) -> BTreeSet<String> {
    let Some(home) = home else { return BTreeSet::new() };
    let is_file = |path: &String| matches!(project.paths.get(path), Some(PathKind::File(_)));
    let files = spec.bound_paths().into_iter().filter(|(path, _)| is_file(path));
    let files = files.map(|(path, at)| absolute(&at.directory, path));
    files.filter(|path| !home.bound_files.contains(path)).collect()
}

/// Warns about services that a bound directory pins to a node, and about a bound directory that is
/// not the caller's.
pub(crate) fn warnings(
    state: &State,
    spec: &DeploymentSpec,
    site: &ClusterContext<'_>,
) -> Vec<Warning> {
    let services = spec.services.values();
    services.filter_map(|service| binding_warning(state, spec, service, site)).collect()
}

fn binding_warning(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    site: &ClusterContext<'_>,
) -> Option<Warning> {
    let name = &service.name;
    let bound = &service.placement.bound_paths;
    let BoundPath { node, directory, .. } = bound.values().next()?;
    let paths = Vec::from_iter(bound.keys().map(|path| format!("./{path}"))).join(", ");
    let is_here = site.node.as_ref() == Some(node) && site.directory == Some(directory.as_str());
    // Otherwise the path is the device of a volume, which `:ro` would not copy.
    let is_bind_mount = service.container.mounts.iter().any(|mount| mount.bind_source().is_some());
    // The file itself asks to keep the data of a member on one node.
    let is_member = spec.project_data.iter().any(|project| !project.separate.contains(name))
        && service.placement.has_hostname(node, true);
    let message = if site.node.is_none() {
        format!("{name} keeps {paths} of {node}:{directory}, not those here")
    } else if !is_here && bound.values().any(|at| !at.moved_from.is_empty()) {
        format!("{name} keeps {paths} of {node}:{directory}, where it was moved, not those here")
    } else if is_member && site.node.as_ref() != Some(node) {
        format!("{name} keeps {paths} of {node}:{directory}, beside the other data, not those here")
    } else if !is_here {
        format!(
            "{name} keeps {paths} of {node}:{directory}, not those here; --rebind switches, \
             without the data"
        )
    } else if !is_bind_mount || is_member || state.nodes.len() <= 1 {
        return None;
    } else if service.placement.has_hostname(node, true) {
        format!(
            "{name} stays on {node}, where {paths} can be written, until you run `jaco move`; with \
             :ro the files are copied and any node can run it"
        )
    } else {
        format!(
            "{name} binds {paths} below {directory} of the node that it is placed on; with :ro \
             the files are copied to each node"
        )
    };
    Some(Fault::new(ErrorCode::ValidationFailed, message).with_service(name).with_host(node))
}
