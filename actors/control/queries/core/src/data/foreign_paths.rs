//! The host paths of a node that are not a data group's, and that its restore must not take along:
//! `dir://` targets, and the directories of other deployments.
//!
//! The API compares them by name, to refuse before it asks. The node follows their links.

use jaco_model::data::DataSource;
use jaco_model::entity::GroupKey;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_state::{State, host_of};

/// A directory on a node with data of something else.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignPath {
    pub path: String,
    pub owner: PathOwner,
    /// The command that restores the group for which the path is foreign.
    restore_command: String,
}

/// The owner of a [`ForeignPath`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PathOwner {
    /// A backup target, by its name.
    Target(String),
    /// A deployment, which the caller may not be allowed to know.
    Deployment,
    /// A service that is no longer deployed. Only the node can tell if its directory is still there.
    Former,
}

/// Returns the name and the path of each `dir://` target on a node.
pub fn directory_targets(state: &State, node: &NodeId) -> Vec<(String, String)> {
    let prefix = format!("dir://{}/", host_of(state, node));
    let targets = state.backup_targets.values().filter_map(|target| {
        let rest = target.url.strip_prefix(&prefix)?;
        Some((target.name.clone(), format!("/{}", rest.trim_end_matches('/'))))
    });
    targets.collect()
}

/// Returns the paths on a node that belong to targets, or to other deployments than the group's.
pub fn foreign_paths(state: &State, group: &GroupKey, node: &NodeId) -> Vec<ForeignPath> {
    let command = state.command_for_group("restore", group);
    let foreign = |path, owner| ForeignPath { path, owner, restore_command: command.clone() };
    let mut paths = Vec::new();
    for (name, path) in directory_targets(state, node) {
        paths.push(foreign(path, PathOwner::Target(name)));
    }
    let others = state.deployments.keys().filter(|name| **name != group.deployment);
    let groups = others.flat_map(|name| state.groups_of(name));
    for other in groups.filter(|other| other.node.as_ref() == Some(node)) {
        for (_, source) in other.parts {
            if let DataSource::Directory(path) = source {
                paths.push(foreign(path, PathOwner::Deployment));
            }
        }
    }
    let written = state.nodes.get(node).into_iter().flat_map(|node| &node.directories);
    for directory in written.filter(|directory| directory.deployment != group.deployment) {
        paths.push(foreign(directory.path.clone(), PathOwner::Former));
    }
    paths
}

impl ForeignPath {
    /// Builds the refusal to replace the group's volume or directory `outer`, which contains it.
    pub fn refusal(&self, outer: &str) -> Fault {
        let path = &self.path;
        let inner = match &self.owner {
            PathOwner::Target(name) => format!("the backup target {name}"),
            PathOwner::Deployment | PathOwner::Former => format!("{path} of another deployment"),
        };
        let message = format!("{outer} cannot be replaced, because it contains {inner}");
        let hint = format!(
            "move that away, or run `{} --overwrite`, which leaves it there and keeps no copy of \
             the present data",
            self.restore_command
        );
        let fault = Fault::new(ErrorCode::InUse, message).with("kind", "volume");
        fault.with_name(outer).with("hint", hint)
    }
}
