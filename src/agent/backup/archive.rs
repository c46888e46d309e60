//! Runs rustic's archiver, and compares the tree that it has stored with what it was given.

use super::digest::Digest;
use super::holes::{self, Completed, Holes};
use super::repair;
use super::sizes::{self, Sizes};
use super::source::{Items, Source};
use crate::point::CapturedFile;
use crate::repository::{Opened, Written};
use jaco_model::{ErrorCode, Fault, Millis};
use rustic_core::repofile::{Chunker, Node, SnapshotFile, SnapshotId};
use rustic_core::{
    BackupOptions, Id, IndexedFullStatus, ParentOptions, RepairSnapshotsOptions, Repository,
    RusticResult, TreeId,
};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The passes of one backup. Their snapshots stay in memory.
pub(super) struct Archive<'a> {
    target: &'a Opened,
    /// It has the blobs of the passes so far.
    indexed: Repository<IndexedFullStatus>,
    /// The bytes that the passes have added, before compression.
    added: u64,
    /// The same after compression.
    added_packed: u64,
    /// The files of the repository that were found missing or damaged.
    pub(super) lost_files: BTreeSet<Id>,
    search_limit: Millis,
}

/// A stored tree. The index has each of its blobs, and each file has its full size.
pub(super) struct Pass {
    pub(super) snapshot: SnapshotFile,
    pub(super) files: Arc<StoredFiles>,
    pub(super) stored: Digest,
    pub(super) sizes: Sizes,
    listed: Digest,
}

/// The digests of a tree's regular files, sorted.
pub(super) struct StoredFiles(Vec<Digest>);

impl<'a> Archive<'a> {
    /// Repairs the index first, because no blob that it names would be stored again. `noted` has
    /// the packs that readers have found damaged.
    pub(super) fn open(
        target: &'a Opened,
        noted: &BTreeSet<Id>,
        search_limit: Millis,
    ) -> Result<Archive<'a>, Fault> {
        let lost_files = repair::before_backup(target, noted, search_limit)?;
        Ok(Archive { lost_files, ..Archive::open_without_repair(target, search_limit)? })
    }

    /// Trusts the index, and so saves the listing of all packs.
    pub(super) fn open_without_repair(
        target: &'a Opened,
        search_limit: Millis,
    ) -> Result<Archive<'a>, Fault> {
        let indexed = indexed(target, FILES)?;
        let lost_files = BTreeSet::new();
        Ok(Archive { target, indexed, added: 0, added_packed: 0, lost_files, search_limit })
    }

    /// Stores the items. A file with the same stamp in one of `parents` is not read.
    pub(super) fn add(&mut self, items: Items, parents: &[SnapshotId]) -> Result<Pass, Fault> {
        let source = Source::new(items, self.target.backend.failure.clone());
        let mut snapshot = self.archive(&source, parents)?;
        let holes = source.skipped.take();
        if !holes.is_empty() {
            snapshot = self.with_holes(snapshot, &holes)?;
        }
        let (stored, files, sizes) = self.read(&snapshot)?;
        Ok(Pass { snapshot, files: Arc::new(files), stored, sizes, listed: source.listed() })
    }

    /// Like [`Archive::add`] with an earlier backup as a further parent, which may be damaged.
    pub(super) fn add_after(
        &mut self,
        items: impl Fn() -> Items,
        parents: &[SnapshotId],
        earlier: Option<SnapshotId>,
    ) -> Result<Pass, Fault> {
        let pass = self.add(items(), &[parents, earlier.as_slice()].concat());
        self.target.backend.failure.check()?;
        let damaged = self.target.backend.take_damaged();
        if pass.is_ok() && damaged.is_empty() {
            return pass;
        }
        self.lost_files.extend(repair::if_needed(self.target, &damaged, self.search_limit)?);
        self.indexed = indexed(self.target, FILES)?;
        // rustic does not store a tree that equals its parent's, even if the repository lacks it.
        self.add(items(), parents)
    }

    /// Stores items of which one is a stream, and returns its size and a snapshot with that size.
    ///
    /// rustic keeps the size that a node had before the reading. Its repair corrects sizes, but
    /// only in a tree with another defect, which the items must have.
    pub(super) fn add_stream(&mut self, items: Items) -> Result<(u64, SnapshotId), Fault> {
        self.indexed = indexed(self.target, STREAMS)?;
        let source = Source::new(items, self.target.backend.failure.clone());
        let snapshot = self.archive(&source, &[])?;
        let size = bytes_processed(&snapshot);
        let options = RepairSnapshotsOptions::default().delete(false);
        self.target.checked(self.indexed.repair_snapshots(&options, vec![snapshot], false))?;
        let repaired = self.target.backend.last_unpublished().into();
        self.indexed = indexed(self.target, FILES)?;
        Ok((size, repaired))
    }

    /// Gives the snapshot the tree of a pass and uploads it, which makes the backup exist.
    pub(super) fn publish(
        &self,
        pass: &Pass,
        snapshot: SnapshotFile,
    ) -> Result<SnapshotFile, Fault> {
        if !pass.is_whole() {
            return Err(incomplete_tree());
        }
        let mut summary = pass.snapshot.summary.clone().unwrap_or_default();
        summary.data_added = self.added;
        summary.data_added_packed = self.added_packed;
        let snapshot =
            SnapshotFile { tree: pass.snapshot.tree, summary: Some(summary), ..snapshot };
        self.target.checked(self.indexed.save_snapshots(vec![snapshot.clone()]))?;
        Ok(SnapshotFile { id: self.target.backend.publish()?.into(), ..snapshot })
    }

    fn archive(&mut self, source: &Source, parents: &[SnapshotId]) -> Result<SnapshotFile, Fault> {
        let ids: Vec<_> = parents.iter().map(|id| id.to_hex().as_str().to_owned()).collect();
        let parents = ParentOptions::default().force(ids.is_empty()).parents(ids);
        let options = BackupOptions::default().parent_opts(parents).no_scan(true);
        let snapshot =
            self.indexed.archive(&options, source, SnapshotFile::default(), &["/".into()]);
        let snapshot = self.target.checked(snapshot)?;
        if let Some(summary) = &snapshot.summary {
            self.note(Written { plain: summary.data_added, packed: summary.data_added_packed })?;
        }
        Ok(snapshot)
    }

    /// Returns a snapshot in memory whose files have the holes that the archiver was not given.
    fn with_holes(&mut self, snapshot: SnapshotFile, holes: &Holes) -> Result<SnapshotFile, Fault> {
        let Completed { root, hole_bytes, written } =
            holes::insert(self.target, &self.indexed, snapshot.tree, holes)?;
        self.note(written)?;
        let mut summary = snapshot.summary.clone().unwrap_or_default();
        summary.total_bytes_processed += hole_bytes;
        let snapshot = SnapshotFile { tree: root, summary: Some(summary), ..snapshot };
        self.target.checked(self.indexed.save_snapshots(vec![snapshot.clone()]))?;
        Ok(SnapshotFile { id: self.target.backend.last_unpublished().into(), ..snapshot })
    }

    /// Counts new blobs, and reads the index that has them.
    fn note(&mut self, written: Written) -> Result<(), Fault> {
        if written.plain > 0 {
            self.added += written.plain;
            self.added_packed += written.packed;
            self.indexed = indexed(self.target, FILES)?;
        }
        Ok(())
    }

    /// Reads a tree back. A file whose blobs do not add up to its size counts as absent.
    fn read(&self, snapshot: &SnapshotFile) -> Result<(Digest, StoredFiles, Sizes), Fault> {
        let mut all = Digest::default();
        let mut files = Vec::new();
        let mut part_sizes = Sizes::new();
        let visited = self.visit(snapshot, |directory, nodes| {
            let mut bytes: u64 = 0;
            for node in nodes {
                let digest = Digest::of(&directory.join(node.name()), &node);
                all.include(digest);
                if node.is_file() {
                    files.push(digest);
                    bytes += node.meta.size;
                }
            }
            sizes::add(&mut part_sizes, directory, bytes);
        });
        self.target.checked(visited)?;
        files.sort_unstable();
        Ok((all, StoredFiles(files), part_sizes))
    }

    /// Passes each entry of a tree to `each`. Returns false if the repository has lost a part of it.
    pub(super) fn visit_sound(
        &self,
        snapshot: &SnapshotFile,
        mut each: impl FnMut(PathBuf, Node),
    ) -> Result<bool, Fault> {
        let visited = self.visit(snapshot, |directory, nodes| {
            nodes.into_iter().for_each(|node| each(directory.join(node.name()), node));
        });
        self.target.backend.failure.check()?;
        Ok(visited.is_ok())
    }

    /// Passes each directory to `each`, with those of its entries whose blobs add up to their size.
    fn visit(
        &self,
        snapshot: &SnapshotFile,
        mut each: impl FnMut(&Path, Vec<Node>),
    ) -> RusticResult<()> {
        let mut directories = vec![(PathBuf::new(), snapshot.tree)];
        while let Some((directory, tree)) = directories.pop() {
            let mut whole = Vec::new();
            for node in self.indexed.get_tree(&tree)?.nodes {
                if let Some(subtree) = node.subtree {
                    directories.push((directory.join(node.name()), subtree));
                }
                if self.stored_size(&node)? == node.meta.size {
                    whole.push(node);
                }
            }
            each(&directory, whole);
        }
        Ok(())
    }

    /// Returns the bytes of a node's blobs. Fails if the index lacks one.
    fn stored_size(&self, node: &Node) -> RusticResult<u64> {
        let mut size = 0;
        for blob in node.content.iter().flatten() {
            size += u64::from(self.indexed.get_index_entry(blob)?.data_length());
        }
        Ok(size)
    }
}

fn incomplete_tree() -> Fault {
    let message = "the stored tree differs from the listing, so the backup was discarded";
    Fault::new(ErrorCode::BackupIncomplete, message)
}

fn bytes_processed(snapshot: &SnapshotFile) -> u64 {
    snapshot.summary.as_ref().map_or(0, |summary| summary.total_bytes_processed)
}

/// Databases change their files in place, and fixed chunks save the scan for boundaries.
const FILES: Chunker = Chunker::FixedSize;

/// A new row in a dump moves all that follows it.
const STREAMS: Chunker = Chunker::Rabin;

fn indexed(target: &Opened, chunker: Chunker) -> Result<Repository<IndexedFullStatus>, Fault> {
    target.checked(target.tuned(chunker)?.to_indexed())
}

impl Pass {
    /// Returns the bytes of the files in the tree.
    pub(super) fn size(&self) -> u64 {
        bytes_processed(&self.snapshot)
    }

    /// Returns true if the items are exactly those of `tree`.
    pub(super) fn has_tree(&self, tree: TreeId) -> bool {
        self.is_whole() && self.snapshot.tree == tree
    }

    /// Returns true if the tree has every item.
    pub(super) fn is_whole(&self) -> bool {
        self.stored == self.listed
    }
}

impl StoredFiles {
    /// Returns true if the tree has this file with an equal trusted stamp.
    pub(super) fn has(&self, entry: &CapturedFile) -> bool {
        self.0.binary_search(&Digest::of(&entry.path, &entry.node(true))).is_ok()
    }
}
