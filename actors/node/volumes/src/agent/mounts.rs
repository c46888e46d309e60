//! Collects the mounts of an agent, and gives each a path in its container.

use jaco_runtime::{AgentMount, AgentSource};
use std::path::{Path, PathBuf};

/// The mounts of one agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mounts(Vec<AgentMount>);

impl Mounts {
    /// Mounts a source for reading, and returns its path in the container.
    pub(crate) fn readable(&mut self, source: AgentSource) -> PathBuf {
        self.add(source, false)
    }

    /// Mounts a source for writing, and returns its path in the container.
    pub(crate) fn writable(&mut self, source: AgentSource) -> PathBuf {
        self.add(source, true)
    }

    /// Mounts a directory for writing at its own path, which the agent's errors then name.
    pub(crate) fn in_place(&mut self, path: String) -> PathBuf {
        let source = AgentSource::Path(path.clone());
        self.0.push(AgentMount { source, target: path.clone(), is_writable: true });
        path.into()
    }

    pub(super) fn socket(&mut self, path: &Path, target: &str) {
        let source = AgentSource::Path(path.display().to_string());
        self.0.push(AgentMount { source, target: target.to_owned(), is_writable: false });
    }

    pub(super) fn into_list(self) -> Vec<AgentMount> {
        self.0
    }

    /// A source gets only one mount, because a rename cannot cross two.
    fn add(&mut self, source: AgentSource, is_writable: bool) -> PathBuf {
        let is_same =
            |mount: &&AgentMount| mount.source == source && mount.is_writable == is_writable;
        if let Some(known) = self.0.iter().find(is_same) {
            return known.target.clone().into();
        }
        let target = format!("/mnt/{}", self.0.len());
        self.0.push(AgentMount { source, target: target.clone(), is_writable });
        target.into()
    }
}
