//! The cluster that a manifest is compiled for, and the defaults that depend on it.

use super::decode::context::Context;
use super::deploy::constraints;
use super::deploy::deploy_section::default_restart;
use super::deploy::service::Draft;
use super::{HostData, PathKind};
use jaco_model::data::is_broad;
use jaco_model::entity::Node;
use jaco_model::name::normalise_path;
use jaco_model::spec::{BoundPath, DeploymentSpec, MountKind, RestartCondition};
use jaco_model::{NodeName, ServiceName, level};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The cluster state that compilation depends on. The default is a new cluster in which no node has
/// the project directory.
#[derive(Clone, Debug)]
pub struct ClusterContext<'a> {
    /// The cluster's feature level.
    pub level: u32,
    /// The project directory, if it is on a node.
    pub directory: Option<&'a str>,
    /// The node that has `directory`.
    pub node: Option<NodeName>,
    /// The deployment's current revision.
    pub current: Option<&'a DeploymentSpec>,
    /// Paths bound in place, from the newest revision that has any.
    pub bound: BTreeMap<&'a String, &'a BoundPath>,
    /// The last known place of each host path that the deployment has bound or written, by its
    /// absolute path. It also has those that `bound` lacks.
    pub places: BTreeMap<String, BoundPath>,
    /// Absolute paths of the deployment's files that were ever bound in place.
    pub bound_files: BTreeSet<String>,
    /// The host paths that services of other deployments write to on `node`, each with a service
    /// such as `blog/backup`.
    pub written_by_others: BTreeMap<&'a str, String>,
    /// All nodes of the cluster, the best one for a shared file first. Empty on the client.
    pub nodes: Vec<&'a Node>,
    /// The keys of the volumes that the deployment has or had.
    pub volumes: BTreeSet<String>,
    /// Those of `volumes` that exist on several nodes.
    pub scattered_volumes: BTreeSet<String>,
    /// The services that are in the project's data group now.
    pub project_members: BTreeSet<ServiceName>,
    /// The node that has the data of that group.
    pub project_node: Option<NodeName>,
    pub host_data: HostData,
    /// `--rebind`: resolve paths as in a first apply from `directory`.
    pub rebinds: bool,
    /// `--new-volumes`: a written directory that no node has starts as an empty volume.
    pub has_new_volumes: bool,
    /// True for the files of a follow, whose errors have other advice.
    pub is_followed: bool,
    /// True on a client that is not on a node. Paths that it lacks may be bound on one.
    pub is_remote_client: bool,
    /// False for a caller without the privileged right, whose new paths are not bound in place.
    pub adds_binds: bool,
    /// The service at which the rollout of `current` has failed.
    pub failed_service: Option<&'a str>,
    /// The default ports of JACO that no node listens on.
    pub freed_ports: Vec<u16>,
}

impl Default for ClusterContext<'_> {
    fn default() -> Self {
        ClusterContext {
            level: level::NEWEST,
            directory: None,
            node: None,
            current: None,
            bound: BTreeMap::new(),
            places: BTreeMap::new(),
            bound_files: BTreeSet::new(),
            written_by_others: BTreeMap::new(),
            nodes: Vec::new(),
            volumes: BTreeSet::new(),
            scattered_volumes: BTreeSet::new(),
            project_members: BTreeSet::new(),
            project_node: None,
            host_data: HostData::default(),
            rebinds: false,
            has_new_volumes: false,
            is_followed: false,
            is_remote_client: false,
            adds_binds: true,
            failed_service: None,
            freed_ports: Vec::new(),
        }
    }
}

impl ClusterContext<'_> {
    /// Returns the place of a path that an earlier revision has bound, preferably one that was never
    /// moved. It is kept, so that an apply from another checkout does not point a database at an
    /// empty directory.
    pub(crate) fn kept_home(&self) -> Option<&BoundPath> {
        if self.rebinds {
            return None;
        }
        self.bound.values().copied().min_by_key(|at| !at.moved_from.is_empty())
    }

    /// Returns the place of a new project path that nothing ties to another path: the caller's
    /// checkout if the project has or had paths there, or else the kept home.
    pub(crate) fn default_place(&self) -> Option<BoundPath> {
        let directory = self.bind_directory()?;
        let is_project_node = |node: &&NodeName| {
            let mut known = self.bound.values();
            self.directory == Some(directory)
                && known.any(|at| at.node == **node || at.moved_from.contains(*node))
        };
        let kept = self.kept_home().map(|home| &home.node);
        let node = self.node.as_ref().filter(is_project_node).or(kept).or(self.node.as_ref())?;
        Some(BoundPath::new(node.clone(), directory))
    }

    /// Returns the place that a project path has had so far, alone or within a directory above it.
    /// With `--rebind` that is the caller's node, and only the nodes that the path has left are kept.
    pub(crate) fn known_place(&self, path: &str) -> Option<BoundPath> {
        let directory = self.bind_directory()?;
        let absolute = normalise_path(&format!("{directory}/{path}"));
        let bound = self.bound.get(&path.to_owned()).copied();
        let above = Path::new(&absolute).ancestors().filter_map(Path::to_str);
        let mut above = above.filter(|outer| !is_broad(outer));
        let known = bound
            .filter(|at| at.directory == directory)
            .or_else(|| above.find_map(|outer| self.places.get(outer)))?;
        let node = if self.rebinds { self.node.as_ref()? } else { &known.node };
        let moved_from = known.moved_from.clone();
        Some(BoundPath { moved_from, ..BoundPath::new(node.clone(), directory) })
    }

    /// Returns true if the caller is on a node, and another node has the project path.
    pub(crate) fn is_on_other_node(&self, path: &str) -> bool {
        let nodes = self.known_place(path).zip(self.node.as_ref());
        nodes.is_some_and(|(place, caller)| place.node != *caller)
    }

    /// Returns true if a switch has taken the data of a project path off the caller's node.
    pub(crate) fn is_moved_away(&self, path: &str) -> bool {
        let Some((place, caller)) = self.known_place(path).zip(self.node.as_ref()) else {
            return false;
        };
        place.node != *caller && place.moved_from.contains(caller)
    }

    /// Returns the directory on a node in which project paths are bound.
    pub(crate) fn bind_directory(&self) -> Option<&str> {
        let kept = self.kept_home().map(|home| home.directory.as_str());
        kept.or(self.directory)
    }

    /// Normalises the constraints, and applies the defaults that depend on the deployed service.
    pub(crate) fn apply_defaults(
        &self,
        cx: &mut Context,
        draft: &mut Draft,
        path_kind: Option<&dyn Fn(&str) -> PathKind>,
    ) {
        constraints::ignore_case(draft);
        constraints::shorten_hostnames(cx, draft);
        let running = self.current.and_then(|spec| spec.services.get(&draft.name));
        // Keep the policy of a deployed service: a worker that exits after some jobs may rely on
        // being restarted.
        let restarts_always =
            running.is_some_and(|service| service.restart.condition == RestartCondition::Any);
        if draft.may_complete && !restarts_always {
            draft.restart.get_or_insert_with(|| default_restart(RestartCondition::UnlessCompleted));
        }
        for spanned in &mut draft.mounts {
            let target = &spanned.value.mount.target;
            let before = running.and_then(|service| {
                service.container.mounts.iter().find(|mount| mount.target == *target)
            });
            if let MountKind::Bind { source, create_host_path, .. } = &mut spanned.value.mount.kind
                && spanned.value.creates_by_default
            {
                let path = spanned.value.project_path.as_ref();
                *create_host_path = match before.map(|mount| &mount.kind) {
                    // Keep the deployed value, because changing it would replace the container.
                    Some(MountKind::Bind { source: old, create_host_path, .. })
                        if !self.rebinds
                            && path.map_or(old == source, |path| self.bound.contains_key(path)) =>
                    {
                        *create_host_path
                    }
                    // A path that has content must not be created empty on another node.
                    _ => {
                        draft.deploy.is_global() && path.is_none()
                            || !path_kind.is_some_and(|path_kind| {
                                matches!(
                                    path_kind(path.unwrap_or(source)),
                                    PathKind::File(_) | PathKind::NonEmptyDir
                                )
                            })
                    }
                };
            }
        }
    }
}
