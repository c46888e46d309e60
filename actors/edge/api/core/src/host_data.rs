//! Asks the nodes about the host paths that are mounted for writing under the name of a file.
//!
//! An apply compiles with [`deployed`]. If that leaves a doubt, it compiles again with [`observed`].
//!
//! | the nodes have | a standby or backup is asked for | the path is |
//! |---|---|---|
//! | a directory, or nothing yet | either way | data |
//! | a file on one node, or in the project's directory | yes | data |
//! | a file on several nodes, or a socket | yes | a common file |
//! | a file or a socket | no | left as it is, so that its service may run on any node that has it |
//!
//! Tested by `tests/previews/host_data.rs`.

use crate::compile::Compiled;
use crate::facts::{Facts, Undecided};
use crate::inventory::{InventoryRequest, Search};
pub use jaco_manifest::HostData;
use jaco_model::access::Rights;
use jaco_model::data::{self, PathType, declared_parts};
use jaco_model::spec::{BindContent, DeploymentSpec, Mount, MountKind, ServiceMode, ServiceSpec};
use jaco_model::{DeploymentName, NodeId, NodeName};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the findings of earlier applies.
pub fn deployed(state: &State, name: &DeploymentName) -> HostData {
    let Some(current) = state.live_spec(name) else {
        return HostData { is_provisional: true, ..HostData::default() };
    };
    let sources = current.observed_binds();
    HostData { apart: apart(state, current, &sources), sources, is_provisional: true }
}

/// Returns the present findings, or `None` if `compiled` is already final.
pub fn observed(
    facts: &Facts,
    rights: &Rights,
    compiled: &Compiled,
) -> Result<Option<HostData>, Undecided> {
    let state = &*facts.state;
    let Compiled { spec, doubtful_sources, .. } = compiled;
    if doubtful_sources.is_empty() {
        return Ok(None);
    }
    // No node is asked for a path beyond the caller's reach. An apply only drops disabled services
    // that have one, and refuses the others.
    let enabled = DeploymentSpec { disabled: BTreeMap::new(), ..spec.clone() };
    let known = deployed(state, &spec.name);
    if state.check_reach(rights, &enabled).is_err() {
        return Ok(Some(HostData { is_provisional: false, ..known }));
    }
    let typed_paths = doubtful_sources.clone();
    let search = facts.search(InventoryRequest { typed_paths, ..InventoryRequest::default() })?;
    let mut sources = BTreeMap::new();
    for source in doubtful_sources {
        let earlier = known.sources.get(source).copied();
        let found = Answers::of(&search, source).content(spec, source, earlier);
        // Taking a host path into a backup needs the privileged right. So a pipeline that has
        // applied its files without that right would be refused from now on.
        let needs_right = is_deployed(state, &spec.name, source) || has_file(&search, source);
        let content = if needs_right && !rights.privileged { earlier } else { found };
        sources.extend(content.map(|content| (source.clone(), content)));
    }
    Ok(Some(HostData { apart: apart(state, spec, &sources), sources, is_provisional: false }))
}

/// The types that the nodes have reported for one path.
struct Answers {
    types: Vec<PathType>,
    /// False if some node is down, or could not tell.
    is_complete: bool,
}

impl Answers {
    fn of(search: &Search<'_>, path: &str) -> Answers {
        let answers = search.found.iter().filter_map(|(_, found)| found.path_types.get(path));
        let types = Vec::from_iter(answers.copied());
        let is_complete = search.unsearched.is_empty() && types.len() == search.found.len();
        Answers { types, is_complete }
    }

    fn count(&self, wanted: PathType) -> usize {
        self.types.iter().filter(|found| **found == wanted).count()
    }

    /// Applies the table above. `earlier` is the finding of the last apply.
    fn content(
        &self,
        spec: &DeploymentSpec,
        path: &str,
        earlier: Option<BindContent>,
    ) -> Option<BindContent> {
        let has_directory = self.count(PathType::Directory) > 0;
        let is_protected = is_protected(spec, path);
        // Data keeps its protection while the node that has it does not answer, and when somebody
        // puts a file of that name on another node.
        if earlier == Some(BindContent::Data)
            && (is_protected || has_directory || !self.is_complete)
        {
            return earlier;
        }
        // A file on any node wins, because the engine leaves an empty directory on each node where a
        // container has missed that file. It does the same if no node has the path.
        if self.count(PathType::File) + self.count(PathType::Special) == 0 {
            if has_directory || (self.is_complete && is_created(spec, path)) {
                return Some(BindContent::Data);
            }
            return earlier;
        }
        if !is_protected {
            return None;
        }
        let is_on_one_node = self.is_complete && self.count(PathType::File) == 1;
        let belongs_to_one_node = is_on_one_node || is_in_project(spec, path);
        if belongs_to_one_node
            && self.count(PathType::Special) == 0
            && writers(spec, path).all(may_keep_file_to_itself)
        {
            return Some(BindContent::Data);
        }
        Some(BindContent::CommonFile)
    }
}

fn has_file(search: &Search<'_>, path: &str) -> bool {
    Answers::of(search, path).count(PathType::File) > 0
}

fn writers<'a>(spec: &'a DeploymentSpec, path: &'a str) -> impl Iterator<Item = &'a ServiceSpec> {
    spec.services.values().filter(move |service| {
        service.container.mounts.iter().any(|mount| mount.file_like_source() == Some(path))
    })
}

/// Returns true if the project, or the group of a service that writes the path, has a standby or a
/// backup.
fn is_protected(spec: &DeploymentSpec, path: &str) -> bool {
    let names = BTreeSet::from_iter(writers(spec, path).map(|writer| &writer.name));
    let has_keys = |service: &&ServiceSpec| service.standby.is_some() || service.backup.is_some();
    let by_project = spec
        .project_data
        .as_ref()
        .is_some_and(|project| names.iter().any(|name| !project.kept_out.contains(*name)));
    by_project
        || data::groups(spec).iter().any(|linked| {
            linked.iter().any(has_keys) && linked.iter().any(|own| names.contains(&own.name))
        })
}

/// Returns true for a file of the project that is bound in place, which ties its services to a node.
fn is_in_project(spec: &DeploymentSpec, path: &str) -> bool {
    let mut bound = spec.services.values().flat_map(|service| &service.placement.bound_paths);
    bound.any(|(relative, place)| place.absolute(relative) == path)
}

/// A service that asks for a container on each node, or for two at once, treats no file as its data.
fn may_keep_file_to_itself(service: &ServiceSpec) -> bool {
    service.mode != ServiceMode::Global && !service.has_explicit_start_first()
}

fn is_deployed(state: &State, name: &DeploymentName, path: &str) -> bool {
    state.live_spec(name).is_some_and(|spec| writers(spec, path).next().is_some())
}

/// Returns true if the engine makes a directory at `path` when it is missing.
fn is_created(spec: &DeploymentSpec, path: &str) -> bool {
    let mut mounts = spec.services.values().flat_map(|service| &service.container.mounts);
    mounts.any(|mount| {
        matches!(&mount.kind, MountKind::Bind { source, create_host_path: true, .. } if source == path)
    })
}

/// Returns those of the `findings` whose service is outside the project's group, and has data on
/// another node than the one on which `next` would have that group.
fn apart(
    state: &State,
    next: &DeploymentSpec,
    findings: &BTreeMap<String, BindContent>,
) -> BTreeMap<String, NodeName> {
    let Some(record) = state.current(&next.name) else { return BTreeMap::new() };
    let mut writers = BTreeSet::new();
    let mut written: Vec<(&str, &NodeId)> = Vec::new();
    for service in record.spec.services.values() {
        if state.is_project_member(&next.name, &service.name) {
            continue;
        }
        let has_other_data = record.with_anonymous_volumes.contains(&service.name)
            || !declared_parts(&record.spec, service).is_empty();
        for source in service.container.mounts.iter().filter_map(Mount::file_like_source) {
            let joins_with_data = match findings.get(source) {
                Some(BindContent::Data) => true,
                Some(BindContent::CommonFile) => has_other_data,
                None => false,
            };
            if joins_with_data {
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
