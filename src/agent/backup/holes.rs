//! Stores sparse files without reading their holes.
//!
//! rustic's archiver hashes every byte of a file, and accepts no ids of chunks. But all chunks have
//! one size, so those that lie in a hole have one id. The archiver therefore gets the file without
//! them, and [`insert`] then adds their ids to the stored tree. The result is the tree that reading
//! the whole file would have made.

mod reader;

pub(super) use reader::FileReader;

use crate::backend::locked;
use crate::repository::{CHUNK_BYTES, Opened, Packer, Written};
use jaco_model::Fault;
use rustic_core::repofile::BlobType;
use rustic_core::{DataId, IndexedFullStatus, Repository, TreeId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// Consecutive chunks of a file that were not read, by their numbers.
type Hole = Range<usize>;

/// The holes of each file in ascending order, by its path in the backup.
pub(super) type Holes = BTreeMap<PathBuf, Vec<Hole>>;

/// The holes that the readers of one pass have skipped.
#[derive(Clone, Default)]
pub(super) struct Skipped(Arc<Mutex<Holes>>);

impl Skipped {
    fn add(&self, path: &Path, hole: Hole) {
        locked(&self.0).entry(path.to_owned()).or_default().push(hole);
    }

    pub(super) fn take(&self) -> Holes {
        std::mem::take(&mut locked(&self.0))
    }
}

/// A stored tree whose files have their holes.
pub(super) struct Completed {
    pub(super) root: TreeId,
    /// The length of those holes.
    pub(super) hole_bytes: u64,
    pub(super) written: Written,
}

/// Stores the tree `root` again, with a chunk of zeros for each chunk in a hole.
///
/// The archiver omits a file that has shrunk while it was read, so the tree may lack some of `holes`.
pub(super) fn insert(
    target: &Opened,
    indexed: &Repository<IndexedFullStatus>,
    root: TreeId,
    holes: &Holes,
) -> Result<Completed, Fault> {
    let mut packer = Packer::new(target, indexed);
    let zeros = DataId::from(packer.add(BlobType::Data, &vec![0; CHUNK_BYTES])?);
    let mut directories = directories_above(target, indexed, root, holes)?;
    let mut hole_bytes = 0;
    // A directory has the ids of those in it, so the innermost come first.
    let mut rewritten = BTreeMap::new();
    while let Some((directory, id)) = directories.pop_last() {
        let mut tree = target.checked(indexed.get_tree(&id))?;
        for node in &mut tree.nodes {
            let path = directory.join(node.name());
            if let Some(subtree) = rewritten.remove(&path) {
                node.subtree = Some(subtree);
            }
            if let Some(holes) = holes.get(&path)
                && let Some(chunks) = &mut node.content
            {
                *chunks = with_holes(chunks, holes, zeros);
                hole_bytes +=
                    holes.iter().map(|hole| (hole.len() * CHUNK_BYTES) as u64).sum::<u64>();
            }
        }
        let (json, _) = tree.serialize().expect("it was read from JSON");
        rewritten.insert(directory, TreeId::from(packer.add(BlobType::Tree, &json)?));
    }
    Ok(Completed { root: rewritten[Path::new("")], hole_bytes, written: packer.finish()? })
}

/// Returns the trees of the root and of all other directories above the files with holes.
fn directories_above(
    target: &Opened,
    indexed: &Repository<IndexedFullStatus>,
    root: TreeId,
    holes: &Holes,
) -> Result<BTreeMap<PathBuf, TreeId>, Fault> {
    let wanted = BTreeSet::from_iter(holes.keys().flat_map(|file| file.ancestors().skip(1)));
    let mut found = BTreeMap::new();
    let mut pending = vec![(PathBuf::new(), root)];
    while let Some((directory, id)) = pending.pop() {
        for node in target.checked(indexed.get_tree(&id))?.nodes {
            let path = directory.join(node.name());
            if let Some(subtree) = node.subtree
                && wanted.contains(path.as_path())
            {
                pending.push((path, subtree));
            }
        }
        found.insert(directory, id);
    }
    Ok(found)
}

/// Returns all chunks of a file, from those that were `read`.
fn with_holes<T: Copy>(read: &[T], holes: &[Hole], zeros: T) -> Vec<T> {
    let mut read = read.iter().copied();
    let mut chunks = Vec::new();
    for hole in holes {
        chunks.extend(read.by_ref().take(hole.start - chunks.len()));
        chunks.extend(std::iter::repeat_n(zeros, hole.len()));
    }
    chunks.extend(read);
    chunks
}
