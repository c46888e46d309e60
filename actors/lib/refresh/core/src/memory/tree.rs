//! The names and inodes of a disk in memory, at one instant.

use crate::{Change, EntryPath, Kind, Metadata};
use jaco_model::{ErrorCode, Fault};
use std::collections::BTreeMap;
use std::sync::Arc;

/// All that a copy must have in common with its source.
pub type Contents = BTreeMap<EntryPath, Node>;

/// One entry of [`Contents`]. Each name of an inode but the first is a [`Kind::HardLink`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub kind: Kind,
    pub metadata: Metadata,
    pub bytes: Arc<Vec<u8>>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Tree {
    pub(super) names: BTreeMap<EntryPath, u64>,
    pub(super) inodes: BTreeMap<u64, Inode>,
    /// Numbers are not reused.
    pub(super) last_inode: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Inode {
    pub(super) node: Node,
    pub(super) ctime: i64,
}

impl Tree {
    pub(super) fn get(&self, path: &EntryPath) -> Option<(u64, &Inode)> {
        let number = *self.names.get(path)?;
        Some((number, self.inodes.get(&number)?))
    }

    pub(super) fn kind(&self, path: &EntryPath) -> Option<&Kind> {
        self.get(path).map(|(_, inode)| &inode.node.kind)
    }

    pub(super) fn contents(&self) -> Contents {
        let mut first_names = BTreeMap::new();
        let mut contents = Contents::new();
        for (path, number) in &self.names {
            let mut node = self.inodes[number].node.clone();
            let first = *first_names.entry(number).or_insert(path);
            if first != path {
                node.kind = Kind::HardLink(first.clone());
            }
            contents.insert(path.clone(), node);
        }
        contents
    }

    /// Applies a change at the time `now`, which it gives to the inodes as a file system does.
    pub(super) fn apply(
        &mut self,
        path: &EntryPath,
        change: &Change<'_>,
        now: i64,
    ) -> Result<(), Fault> {
        match change {
            Change::Create(Kind::Directory) if self.kind(path) == Some(&Kind::Directory) => {}
            Change::Create(Kind::HardLink(first)) => {
                let (number, _) = self.get(first).ok_or_else(|| absent(first))?;
                self.link(path, number, now)?;
            }
            Change::Create(kind) => {
                self.last_inode += 1;
                let metadata = Metadata { mtime_seconds: now, ..Metadata::default() };
                let node = Node { kind: kind.clone(), metadata, bytes: Arc::default() };
                self.inodes.insert(self.last_inode, Inode { node, ctime: now });
                self.link(path, self.last_inode, now)?;
            }
            Change::RenameFrom(from) => {
                if self.kind(from) == Some(&Kind::File) {
                    self.link(path, self.names[from], now)?;
                    self.unlink(from, now);
                }
            }
            Change::Remove => self.unlink(path, now),
            Change::Resize(size) => self.written(path, now)?.resize(*size as usize, 0),
            Change::Write { offset, bytes } => {
                let file = self.written(path, now)?;
                let end = *offset as usize + bytes.len();
                file.resize(file.len().max(end), 0);
                file[*offset as usize..end].copy_from_slice(bytes);
            }
            Change::Punch { offset, length } => {
                let range = self.written(path, now)?.iter_mut().skip(*offset as usize);
                range.take(*length as usize).for_each(|byte| *byte = 0);
            }
            Change::Describe(metadata) => self.changed(path, now)?.metadata = metadata.clone(),
        }
        self.drop_unnamed();
        Ok(())
    }

    fn link(&mut self, path: &EntryPath, number: u64, now: i64) -> Result<(), Fault> {
        if let Some(parent) = path.parent() {
            if self.kind(&parent) != Some(&Kind::Directory) {
                return Err(absent(&parent));
            }
            self.changed(&parent, now)?.metadata.mtime_seconds = now;
        }
        self.unlink(path, now);
        self.names.insert(path.clone(), number);
        self.changed(path, now).map(drop)
    }

    fn unlink(&mut self, path: &EntryPath, now: i64) {
        if !self.names.contains_key(path) {
            return;
        }
        if let Some(parent) = path.parent()
            && let Ok(parent) = self.changed(&parent, now)
        {
            parent.metadata.mtime_seconds = now;
        }
        for (_, number) in self.names.extract_if(.., |name, _| name.is_within(path)) {
            self.inodes.entry(number).and_modify(|inode| inode.ctime = now);
        }
    }

    fn drop_unnamed(&mut self) {
        let named = std::collections::BTreeSet::from_iter(self.names.values());
        self.inodes.retain(|number, _| named.contains(number));
    }

    fn written(&mut self, path: &EntryPath, now: i64) -> Result<&mut Vec<u8>, Fault> {
        if self.kind(path) != Some(&Kind::File) {
            return Err(absent(path));
        }
        let node = self.changed(path, now)?;
        node.metadata.mtime_seconds = now;
        Ok(Arc::make_mut(&mut node.bytes))
    }

    fn changed(&mut self, path: &EntryPath, now: i64) -> Result<&mut Node, Fault> {
        let inode = self.names.get(path).and_then(|number| self.inodes.get_mut(number));
        let inode = inode.ok_or_else(|| absent(path))?;
        inode.ctime = now;
        Ok(&mut inode.node)
    }
}

pub(super) fn absent(path: &EntryPath) -> Fault {
    Fault::new(ErrorCode::Conflict, format!("{path:?} is absent or of another kind"))
}
