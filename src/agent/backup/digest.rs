//! Compares listings and trees without keeping either in memory.

use rustic_core::repofile::{Node, NodeType};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// The sum of the hashes of entries. Each covers the path and all metadata, but not the contents.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Digest(u128);

impl Digest {
    pub(super) fn of(path: &Path, node: &Node) -> Digest {
        let meta = &node.meta;
        let mut bytes = Vec::with_capacity(512);
        let mut add = |field: &[u8]| {
            bytes.extend_from_slice(&field.len().to_le_bytes());
            bytes.extend_from_slice(field);
        };
        add(path.as_os_str().as_bytes());
        // The mode has the type.
        for number in [meta.mode, meta.uid, meta.gid] {
            add(&number.unwrap_or_default().to_le_bytes());
        }
        for number in [meta.inode, meta.device_id, meta.links, meta.size] {
            add(&number.to_le_bytes());
        }
        for time in [meta.mtime, meta.ctime] {
            add(&time.unwrap_or_default().as_nanosecond().to_le_bytes());
        }
        match &node.node_type {
            NodeType::Symlink { .. } => add(node.node_type.to_link().as_os_str().as_bytes()),
            NodeType::Dev { device } | NodeType::Chardev { device } => add(&device.to_le_bytes()),
            _ => {}
        }
        for xattr in &meta.extended_attributes {
            add(xattr.name.as_bytes());
            add(xattr.value.as_deref().unwrap_or_default());
        }
        let hash = blake3::hash(&bytes);
        Digest(u128::from_le_bytes(*hash.as_bytes().first_chunk().expect("it has 32 bytes")))
    }

    pub(super) fn include(&mut self, other: Digest) {
        self.0 = self.0.wrapping_add(other.0);
    }
}
