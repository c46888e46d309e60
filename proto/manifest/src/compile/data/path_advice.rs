//! The advice for a project path that cannot be mounted, because no node has the project.
//!
//! A follow gets its own. It has no flags, and an apply on a node would mount a directory that no
//! commit changes.

use crate::compile::cluster::ClusterContext;

/// The reason why a project path needs a node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PathObstacle {
    /// A service writes to a directory that has files.
    WrittenDirectory,
    /// A service writes to the path, or inside or above it.
    Written,
    /// A directory of a node may have its data.
    DataOnNode,
    /// No copy can stand in for it.
    NoUpload,
}

impl PathObstacle {
    pub(crate) fn advice(self, cluster: &ClusterContext<'_>) -> &'static str {
        if cluster.is_followed { self.advice_for_follow() } else { self.advice_for_apply() }
    }

    fn advice_for_follow(self) -> &'static str {
        match self {
            PathObstacle::WrittenDirectory => {
                "add :ro or mount its files one by one, so that commits change them; if it is for \
                 data, mount a named volume"
            }
            PathObstacle::Written => "add :ro, or mount a named volume",
            PathObstacle::DataOnNode => "name that path, or mount a named volume to start empty",
            PathObstacle::NoUpload => "use an absolute path",
        }
    }

    fn advice_for_apply(self) -> &'static str {
        match self {
            PathObstacle::WrittenDirectory => {
                "add :ro, run the apply on a node, or start with an empty volume by --new-volumes"
            }
            PathObstacle::Written => "add :ro, or run the apply on a node",
            PathObstacle::DataOnNode => {
                "name that path, or start with an empty volume by --new-volumes"
            }
            PathObstacle::NoUpload => "use an absolute path, or run the apply on a node",
        }
    }
}
