//! Restores a base backup of PostgreSQL that is stored as the root of its part into `PGDATA`.
//!
//! Releases up to 0.7 store each tar as the root. A server whose `PGDATA` is below the mount would
//! not find those files, and start empty.

use crate::snapshot::{Snapshot, Step};
use jaco_model::Fault;
use jaco_postgres::files::{BACKUP_LABEL, VERSION};
use rustic_core::repofile::{Metadata, Node, NodeType};
use std::path::{Component, Path, PathBuf};

/// The directories that a restore puts between the root of a part and its entries. Most have none.
#[derive(Default)]
pub(super) struct Nesting {
    /// The outermost comes first.
    directories: Vec<(PathBuf, Node)>,
}

impl Nesting {
    /// `pgdata` is relative to `root`, the directory of the part in the backup.
    pub(super) fn of(
        snapshot: &Snapshot,
        root: &Node,
        pgdata: Option<&Path>,
    ) -> Result<Nesting, Fault> {
        let Some(pgdata) = pgdata else { return Ok(Nesting::default()) };
        let is_plain = pgdata.components().all(|name| matches!(name, Component::Normal(_)));
        let is_misplaced = is_plain
            && snapshot.find_below(root, Path::new(BACKUP_LABEL))?.is_some()
            && snapshot.find_below(root, &pgdata.join(VERSION))?.is_none();
        if !is_misplaced {
            return Ok(Nesting::default());
        }
        let version = snapshot.find_below(root, Path::new(VERSION))?;
        Ok(version.map(|file| Nesting::down_to(pgdata, &file.meta)).unwrap_or_default())
    }

    /// The server must own its data directory, and refuses one that others can enter.
    fn down_to(pgdata: &Path, server_file: &Metadata) -> Nesting {
        let mut directories = Vec::new();
        let mut path = PathBuf::new();
        for name in pgdata {
            path.push(name);
            let meta = Metadata {
                mode: Some(if path == pgdata { 0o700 } else { 0o755 }),
                uid: server_file.uid,
                gid: server_file.gid,
                ..Metadata::default()
            };
            directories.push((path.clone(), Node::new_node(name, NodeType::Dir, meta)));
        }
        Nesting { directories }
    }

    /// Returns the steps before those of the walk through the part.
    pub(super) fn first_steps(&self) -> Vec<Step> {
        self.directories.iter().cloned().map(|(path, node)| Step::Enter(path, node)).collect()
    }

    /// Returns the steps that take the place of one step of that walk.
    pub(super) fn steps_for(&self, step: Step) -> Vec<Step> {
        let Some((pgdata, _)) = self.directories.last() else { return vec![step] };
        match step {
            Step::Leave(path, root) if path.as_os_str().is_empty() => {
                let left = self.directories.iter().rev().cloned().chain([(path, root)]);
                left.map(|(path, node)| Step::Leave(path, node)).collect()
            }
            Step::Enter(path, node) => vec![Step::Enter(pgdata.join(path), node)],
            Step::Leaf(path, node) => vec![Step::Leaf(pgdata.join(path), node)],
            Step::Leave(path, node) => vec![Step::Leave(pgdata.join(path), node)],
        }
    }
}
