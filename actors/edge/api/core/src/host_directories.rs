//! Asks the nodes which of the paths that are mounted under the name of a file are directories.
//!
//! An apply compiles with [`deployed`]. If that leaves a doubt, it compiles again with [`observed`].
//!
//! Tested by `tests/previews/host_directories.rs`.

use crate::compile::Compiled;
use crate::facts::{Facts, Undecided};
use crate::inventory::{InventoryRequest, Search};
pub use jaco_manifest::HostDirectories;
use jaco_model::access::Rights;
use jaco_model::data::PathType;
use jaco_model::spec::{DeploymentSpec, Mount, MountKind, ServiceSpec};
use jaco_model::{DeploymentName, NodeId, NodeName, level};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the directories that earlier applies have found.
pub fn deployed(state: &State, name: &DeploymentName) -> HostDirectories {
    let Some(current) = state.live_spec(name) else {
        return HostDirectories { is_provisional: true, ..HostDirectories::default() };
    };
    let sources = current.observed_directories();
    HostDirectories { apart: apart(state, current, &sources), sources, is_provisional: true }
}

/// Returns the directories that the nodes have, or `None` if `compiled` is already final.
pub fn observed(
    facts: &Facts,
    rights: &Rights,
    compiled: &Compiled,
) -> Result<Option<HostDirectories>, Undecided> {
    let state = &*facts.state;
    let Compiled { spec, doubtful_sources, .. } = compiled;
    if doubtful_sources.is_empty() || state.feature_level() < level::OBSERVED_DIRECTORIES {
        return Ok(None);
    }
    // No node is asked for a path beyond the caller's reach. An apply only drops disabled services
    // that have one, and refuses the others.
    let enabled = DeploymentSpec { disabled: BTreeMap::new(), ..spec.clone() };
    let known = deployed(state, &spec.name);
    if state.check_reach(rights, &enabled).is_err() {
        return Ok(Some(HostDirectories { is_provisional: false, ..known }));
    }
    let typed_paths = doubtful_sources.clone();
    let search = facts.search(InventoryRequest { typed_paths, ..InventoryRequest::default() })?;
    let mut sources = BTreeSet::new();
    for source in doubtful_sources {
        let answers = Answers::of(&search, source);
        let is_directory = if known.sources.contains(source) {
            !answers.rule_out_directory()
        } else if !rights.privileged && is_deployed(state, &spec.name, source) {
            // Taking a host directory into a backup needs that right, so an unchanged file that a
            // pipeline has applied so far would be refused.
            false
        } else {
            answers.show_directory(is_created(spec, source))
        };
        if is_directory {
            sources.insert(source.clone());
        }
    }
    Ok(Some(HostDirectories {
        apart: apart(state, spec, &sources),
        sources,
        is_provisional: false,
    }))
}

/// The types that the nodes have reported for one path.
struct Answers {
    has_directory: bool,
    has_file: bool,
    /// False if some node is down, or could not tell.
    is_complete: bool,
}

impl Answers {
    fn of(search: &Search<'_>, path: &str) -> Answers {
        let answers = search.found.iter().filter_map(|(_, found)| found.path_types.get(path));
        let types = Vec::from_iter(answers.copied());
        Answers {
            has_directory: types.contains(&PathType::Directory),
            has_file: types.contains(&PathType::File),
            is_complete: search.unsearched.is_empty() && types.len() == search.found.len(),
        }
    }

    /// A file on any node wins, because the engine leaves an empty directory on each node where a
    /// container has missed that file. It does the same if no node has the path.
    fn show_directory(&self, is_created: bool) -> bool {
        !self.has_file && (self.has_directory || self.is_complete && is_created)
    }

    /// Data keeps its protection while the node that has it does not answer.
    fn rule_out_directory(&self) -> bool {
        self.is_complete && self.has_file && !self.has_directory
    }
}

fn is_deployed(state: &State, name: &DeploymentName, path: &str) -> bool {
    let services = state.live_spec(name).into_iter().flat_map(|spec| spec.services.values());
    let mut mounts = services.flat_map(|service| &service.container.mounts);
    mounts.any(|mount| mount.file_like_source() == Some(path))
}

/// Returns true if the engine makes a directory at `path` when it is missing.
fn is_created(spec: &DeploymentSpec, path: &str) -> bool {
    let mut mounts = spec.services.values().flat_map(|service| &service.container.mounts);
    mounts.any(|mount| {
        matches!(&mount.kind, MountKind::Bind { source, create_host_path: true, .. } if source == path)
    })
}

/// Returns those of `directories` that a service outside the project's group writes on another node
/// than the one on which `next` would have that group.
fn apart(
    state: &State,
    next: &DeploymentSpec,
    directories: &BTreeSet<String>,
) -> BTreeMap<String, NodeName> {
    let Some(current) = state.live_spec(&next.name) else { return BTreeMap::new() };
    let mut writers = BTreeSet::new();
    let mut written: Vec<(&str, &NodeId)> = Vec::new();
    for service in current.services.values() {
        let sources = service.container.mounts.iter().filter_map(Mount::file_like_source);
        for source in sources.filter(|source| directories.contains(*source)) {
            if !state.is_project_member(&next.name, &service.name) {
                writers.insert(&service.name);
                written.extend(homes(state, &next.name, service).map(|node| (source, node)));
            }
        }
    }
    let Some((_, first_node)) = written.first() else { return BTreeMap::new() };
    let with_other_data =
        state.project_data_nodes(next).into_iter().find_map(|(node, services)| {
            let has_other = services.iter().any(|service| !writers.contains(service));
            has_other.then_some(node)
        });
    let project_node = with_other_data.as_ref().unwrap_or(first_node);
    let mut apart = BTreeMap::new();
    for (source, node) in written.iter().filter(|(_, node)| *node != project_node) {
        if let Some(member) = state.nodes.get(*node) {
            apart.insert((*source).to_owned(), member.name.clone());
        }
    }
    apart
}

fn homes<'a>(
    state: &'a State,
    name: &'a DeploymentName,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = &'a NodeId> {
    let replicas = state.replicas_of(&(name.clone(), service.name.clone()));
    replicas.filter_map(move |replica| state.home_of(name, &service.name, &replica.slot))
}
