//! Chooses the node of each project path that is bound in place.
//!
//! | the path | its node |
//! |---|---|
//! | was bound or written before, or lies inside such a path | the one that has it |
//! | must be beside a path on another node than the default | that node |
//! | is empty, and joins the project's data group | the node of that group |
//! | any other | the default, [`ClusterContext::default_place`] |
//!
//! Tested by `testdata/apply/moved_paths.txt` of the API.

use crate::compile::ClusterContext;
use jaco_model::ServiceName;
use jaco_model::data::shares_data;
use jaco_model::spec::{BoundPath, ServiceMode, ServiceSpec};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The paths that each service binds in place.
type Bindings = BTreeMap<ServiceName, BTreeSet<String>>;

/// The places of the paths that a manifest binds in place.
#[derive(Debug)]
pub(crate) struct PathNodes<'a> {
    bound: &'a Bindings,
    places: BTreeMap<&'a str, BoundPath>,
    /// True if some path is on another node than the default.
    is_split: bool,
}

impl<'a> PathNodes<'a> {
    /// Returns no places if no node has the project. `joining` are the empty paths of the members
    /// of the project's data group.
    pub(crate) fn choose(
        cluster: &ClusterContext<'_>,
        bound: &'a Bindings,
        joining: &BTreeSet<&str>,
        specs: &BTreeMap<ServiceName, ServiceSpec>,
    ) -> PathNodes<'a> {
        let mut chosen = PathNodes { bound, places: BTreeMap::new(), is_split: false };
        let Some(default) = cluster.default_place() else { return chosen };
        let paths: BTreeSet<&str> = bound.values().flatten().map(String::as_str).collect();
        let mut elsewhere = Vec::new();
        for &path in &paths {
            let Some(place) = cluster.known_place(path) else { continue };
            if place.node != default.node {
                elsewhere.push((path, place.node.clone()));
            }
            chosen.places.insert(path, place);
        }
        chosen.is_split = !elsewhere.is_empty();
        while let Some((placed, node)) = elsewhere.pop() {
            let is_nested =
                |path: &&str| shares_data(&default.absolute(placed), &default.absolute(path));
            let nested = paths.iter().copied().filter(is_nested);
            for path in nested.chain(mounted_beside(placed, bound, specs)) {
                if let Entry::Vacant(entry) = chosen.places.entry(path) {
                    entry.insert(BoundPath::new(node.clone(), &default.directory));
                    elsewhere.push((path, node.clone()));
                }
            }
        }
        let has_content = |path: &str| !joining.contains(path);
        for path in paths {
            // A path with content has to be beside the others of its service, in the checkout.
            let is_free = !has_content(path)
                && !mounted_beside(path, bound, specs).into_iter().any(has_content);
            let place = match &cluster.project_node {
                Some(node) if is_free => BoundPath::new(node.clone(), &default.directory),
                Some(_) | None => default.clone(),
            };
            chosen.places.entry(path).or_insert(place);
        }
        chosen
    }

    pub(crate) fn of_service(&self, name: &ServiceName) -> Vec<(&str, &BoundPath)> {
        let paths = self.bound.get(name).into_iter().flatten();
        paths.filter_map(|path| Some((path.as_str(), self.places.get(path.as_str())?))).collect()
    }

    /// Returns the error of a service that would be pinned to one node, and needs files of another.
    pub(crate) fn conflict(
        &self,
        cluster: &ClusterContext<'_>,
        service: &ServiceSpec,
    ) -> Option<String> {
        if !self.is_split || service.mode == ServiceMode::Global {
            return None;
        }
        let own = self.of_service(&service.name);
        let is_admitted = |at: &BoundPath| {
            let member = cluster.nodes.iter().find(|member| member.name == at.node);
            member.is_none_or(|member| service.placement.admits(member))
        };
        let (path, at) = own.iter().find(|(_, at)| is_admitted(at))?;
        let is_needed = |other: &str| {
            let other = at.absolute(other);
            own.iter().any(|(mounted, _)| {
                let mounted = at.absolute(mounted);
                other == mounted
                    || Path::new(&other).starts_with(&mounted) && shares_data(&other, &mounted)
            })
        };
        let mut places = self.places.iter();
        let (other, there) =
            places.find(|(other, there)| there.node != at.node && is_needed(other))?;
        Some(format!(
            "{} needs ./{path} on {} and ./{other} on {}; bring them to one node first with `jaco move`",
            service.name, at.node, there.node
        ))
    }
}

/// Returns the paths of each service that must run on the node of `path`: it binds that path, or it
/// shares a namespace with a service that does.
fn mounted_beside<'a>(
    path: &str,
    bound: &'a Bindings,
    specs: &BTreeMap<ServiceName, ServiceSpec>,
) -> Vec<&'a str> {
    let mut beside = Vec::new();
    for service in specs.values().filter(|service| service.mode != ServiceMode::Global) {
        let together = service.namespace_owners().into_iter().chain([&service.name]);
        let paths = together.filter_map(|name| bound.get(name)).flatten();
        let paths = Vec::from_iter(paths.map(String::as_str));
        if paths.contains(&path) {
            beside.extend(paths);
        }
    }
    beside
}
