//! Reads one backup for a restore or an export: its tree, and the data of its files.

mod packs;
mod walk;

use crate::backend::locked;
use crate::daemon::Daemon;
use crate::parallel::in_parallel;
use crate::repository::{self, Description, fault};
use bytes::Bytes;
use jaco_model::{ErrorCode, Fault};
use packs::{Packs, Span};
use rustic_core::repofile::{BlobType, Node, NodeType, PackId, SnapshotFile, SnapshotId};
use rustic_core::{
    Credentials, DataId, IndexedFullStatus, PackedId, Repository, RusticResult, TreeId,
};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};

pub(crate) use walk::{Identity, Step, Walk, permissions};

/// Requests in flight, and so threads that decode. Each needs about twice [`SPAN_MAX`] of memory.
const READERS: usize = 5;

/// The most bytes of a request, unless one blob has more.
const SPAN_MAX: u32 = 8 << 20;

/// Reading this many needless bytes between two blobs is quicker than another request.
const GAP_MAX: u32 = 256 << 10;

/// Only a blob that is compressed by this factor is tested for being all zeros.
const HOLE_RATIO: u32 = 1_000;

/// An opened backup.
pub(crate) struct Snapshot {
    repository: Repository<IndexedFullStatus>,
    /// The same with the packs that a repair has removed from the index, once a blob is missed.
    unindexed: OnceLock<Option<Repository<IndexedFullStatus>>>,
    packs: Arc<Packs>,
    pub(crate) root: Node,
    /// False if another program has rewritten the snapshot.
    pub(crate) is_described: bool,
    /// As in [`Description::spares_postgres`].
    pub(crate) spares_postgres: bool,
    /// The results of the tests for zeros.
    holes: Mutex<BTreeMap<DataId, bool>>,
    /// The entries that some directories have in place of their own.
    replaced: BTreeMap<TreeId, Vec<Node>>,
}

/// One blob of a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Piece {
    /// Its position in the file.
    pub(crate) offset: u64,
    pub(crate) length: u64,
    /// It has only zeros.
    pub(crate) is_hole: bool,
    id: DataId,
    span: Span,
}

impl Snapshot {
    pub(crate) fn open(
        daemon: &Daemon,
        repository: &jaco_wire::agent::Repository,
        id: &str,
    ) -> Result<Snapshot, Fault> {
        let opened = repository::open(daemon, repository)?.ok_or_else(|| no_backup(id))?;
        let mut ids = opened.list::<SnapshotId>().map_err(fault)?;
        if !ids.any(|listed| listed.to_hex().as_str() == id) {
            return Err(no_backup(id));
        }
        let file = opened.get_snapshot_from_str(id, |_| true).map_err(fault)?;
        // rustic_core decodes only what it has read itself, so it gets a backend that reads ahead.
        let packs = Arc::new(Packs::of(daemon));
        let repository = indexed(&packs, &Credentials::Masterkey(opened.key())).map_err(fault)?;
        Ok(Snapshot {
            is_described: Description::of(&file).is_some(),
            spares_postgres: Description::of(&file).is_some_and(|own| own.spares_postgres),
            repository,
            unindexed: OnceLock::new(),
            packs,
            root: root_of(&file),
            holes: Mutex::default(),
            replaced: BTreeMap::new(),
        })
    }

    /// Returns the root and the description of any backup in the repository.
    pub(crate) fn other(&self, id: &str) -> Result<(Node, Option<Description>), Fault> {
        let file = self.repository.get_snapshot_from_str(id, |_| true).map_err(fault)?;
        Ok((root_of(&file), Description::of(&file)))
    }

    /// Returns the descriptions of all backups in the repository whose snapshots can be read.
    pub(crate) fn descriptions(&self) -> Result<Vec<Description>, Fault> {
        let ids = self.repository.list::<SnapshotId>().map_err(fault)?.collect();
        let files = self.repository.stream_files_list::<SnapshotFile>(ids).map_err(fault)?;
        Ok(files.flatten().filter_map(|(_, file)| Description::of(&file)).collect())
    }

    /// Gives a directory other entries, which may be those of another backup.
    pub(crate) fn replace_entries(&mut self, directory: &Node, entries: Vec<Node>) {
        self.replaced.extend(directory.subtree.map(|tree| (tree, entries)));
    }

    /// Returns the repository whose index has a blob. A damaged pack leaves the index whole, and an
    /// older backup may need only those of its blobs that are sound.
    fn repository_with(&self, blob: &impl PackedId) -> &Repository<IndexedFullStatus> {
        if self.repository.get_index_entry(blob).is_ok() {
            return &self.repository;
        }
        let unindexed = self.unindexed.get_or_init(|| {
            let key = Credentials::Masterkey(self.repository.key());
            let opened =
                repository::closed(self.packs.clone()).and_then(|closed| closed.open(&key));
            opened.and_then(Repository::to_indexed_checked).ok()
        });
        unindexed.as_ref().unwrap_or(&self.repository)
    }

    /// Returns the entry at a path with `/` between its names.
    pub(crate) fn find(&self, path: &str) -> Result<Node, Fault> {
        let mut node = self.root.clone();
        for name in path.split('/') {
            let found = self.entries(&node)?.into_iter().find(|entry| *entry.name() == *name);
            node = found.ok_or_else(|| no_entry(path))?;
        }
        Ok(node)
    }

    /// Returns the entry at a relative path below a directory, if there is one.
    pub(crate) fn find_below(&self, directory: &Node, path: &Path) -> Result<Option<Node>, Fault> {
        let mut node = directory.clone();
        for name in path {
            if !node.is_dir() {
                return Ok(None);
            }
            let found = self.entries(&node)?.into_iter().find(|entry| *entry.name() == *name);
            let Some(found) = found else { return Ok(None) };
            node = found;
        }
        Ok(Some(node))
    }

    pub(crate) fn entries(&self, directory: &Node) -> Result<Vec<Node>, Fault> {
        let tree = match directory.subtree {
            Some(tree) if directory.is_dir() => tree,
            _ => return Err(invalid(format_args!("{:?} is not a directory", directory.name()))),
        };
        if let Some(entries) = self.replaced.get(&tree) {
            return Ok(entries.clone());
        }
        let repository = self.repository_with(&tree);
        let cause = match repository.get_tree(&tree) {
            Ok(read) => return Ok(read.nodes),
            Err(error) => fault(error),
        };
        if cause.code == ErrorCode::BackupInvalid
            && let Ok(entry) = repository.get_index_entry(&tree)
        {
            return Err(damaged(entry.pack));
        }
        Err(cause)
    }

    /// Returns the blobs of a file in order, without reading them.
    pub(crate) fn pieces(&self, file: &Node) -> Result<Vec<Piece>, Fault> {
        let mut pieces = Vec::new();
        let mut offset = 0;
        for &id in file.content.iter().flatten() {
            let entry = self.repository_with(&id).get_index_entry(&id).map_err(|_| {
                invalid(format_args!("the repository lacks data of {:?}", file.name()))
            })?;
            let stored = entry.location;
            let length = u64::from(entry.data_length());
            let span = Span { pack: entry.pack, offset: stored.offset, length: stored.length };
            let is_hole =
                span.length <= entry.data_length() / HOLE_RATIO && self.is_hole(id, length);
            pieces.push(Piece { offset, length, is_hole, id, span });
            offset += length;
        }
        if offset != file.meta.size {
            let name = file.name();
            let size = file.meta.size;
            return Err(invalid(format_args!("it has {offset} of the {size} bytes of {name:?}")));
        }
        Ok(pieces)
    }

    /// The id of a blob is its hash, so this reads nothing.
    fn is_hole(&self, id: DataId, length: u64) -> bool {
        let mut holes = locked(&self.holes);
        *holes.entry(id).or_insert_with(|| id.blob_matches_reader(length, &mut std::io::repeat(0)))
    }

    /// Reads and verifies pieces, and passes each to `deliver`: from several threads, in any order.
    /// Neighbours in a pack share a request, and a blob that is wanted twice is read once.
    pub(crate) fn read<T: Sync>(
        &self,
        mut wanted: Vec<(Piece, T)>,
        deliver: impl Fn(&Piece, &T, &Bytes) -> Result<(), Fault> + Sync,
    ) -> Result<(), Fault> {
        wanted.sort_by_key(|(piece, _)| piece.span);
        in_parallel(READERS, coalesce(&wanted), |(span, wanted)| {
            self.read_span(span, wanted, &deliver)
        })
    }

    fn read_span<T>(
        &self,
        span: Span,
        wanted: &[(Piece, T)],
        deliver: &impl Fn(&Piece, &T, &Bytes) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let _loaded = self.packs.load(span).map_err(fault)?;
        for uses in wanted.chunk_by(|(piece, _), (next, _)| piece.id == next.id) {
            let bytes = self.decode(&uses[0].0)?;
            uses.iter().try_for_each(|(piece, user)| deliver(piece, user, &bytes))?;
        }
        Ok(())
    }

    fn decode(&self, Piece { id, length, span, .. }: &Piece) -> Result<Bytes, Fault> {
        let is_sound = |bytes: &Bytes| {
            bytes.len() as u64 == *length && id.blob_matches_reader(*length, &mut bytes.as_ref())
        };
        let bytes = self.repository_with(id).cat_blob(BlobType::Data, id.to_hex().as_str());
        bytes.ok().filter(is_sound).ok_or_else(|| damaged(span.pack))
    }
}

fn root_of(file: &SnapshotFile) -> Node {
    Node { node_type: NodeType::Dir, subtree: Some(file.tree), ..Node::default() }
}

/// Reads the index. A prune may replace its files meanwhile, which is no damage.
fn indexed(packs: &Arc<Packs>, key: &Credentials) -> RusticResult<Repository<IndexedFullStatus>> {
    let mut listed = packs.read_index_ahead()?;
    loop {
        let error = match repository::closed(packs.clone())?.open(key)?.to_indexed() {
            Ok(repository) => return Ok(repository),
            Err(error) => error,
        };
        let present = packs.read_index_ahead()?;
        if listed.is_subset(&present) {
            return Err(error);
        }
        listed = present;
    }
}

/// Divides sorted pieces into requests.
fn coalesce<T>(mut wanted: &[(Piece, T)]) -> Vec<(Span, &[(Piece, T)])> {
    let mut requests = Vec::new();
    while let Some((first, _)) = wanted.first() {
        let mut span = first.span;
        let mut count = 0;
        for (piece, _) in wanted {
            let Some(wider) = widen(span, piece.span) else { break };
            span = wider;
            count += 1;
        }
        let (joined, rest) = wanted.split_at(count);
        requests.push((span, joined));
        wanted = rest;
    }
    requests
}

/// Returns a span that also covers `next`, unless that is too far away or makes it too long.
fn widen(span: Span, next: Span) -> Option<Span> {
    let is_near = next.pack == span.pack && next.offset <= span.end().saturating_add(GAP_MAX);
    if !is_near {
        return None;
    }
    let length = next.end() - span.offset;
    if length > SPAN_MAX.max(span.length) {
        return None;
    }
    Some(Span { length: length.max(span.length), ..span })
}

fn no_backup(id: &str) -> Fault {
    Fault::new(ErrorCode::NotFound, format!("the target has no backup {id}"))
        .with("hint", "`jaco volume backups` lists those that it has")
}

fn no_entry(path: &str) -> Fault {
    Fault::new(ErrorCode::NotFound, format!("the backup has no {path}"))
}

fn damaged(pack: PackId) -> Fault {
    let pack = pack.to_hex();
    invalid(format_args!("the pack {} is damaged", pack.as_str())).with_damaged_pack(pack.as_str())
}

fn invalid(cause: impl Display) -> Fault {
    Fault::new(ErrorCode::BackupInvalid, format!("the backup is not usable: {cause}")).with(
        "hint",
        "`jaco volume backups --check` finds the sound backups, and `--at` chooses one",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustic_core::Id;

    #[test]
    fn only_near_blobs_of_one_pack_share_a_request() {
        let span = |pack, offset, length| Span { pack: Id::new([pack; 32]).into(), offset, length };
        let far = 200 + 2 * GAP_MAX + 1;
        let spans = [
            span(1, 0, 100),
            span(1, 0, 100),
            span(1, 100 + GAP_MAX, 100),
            span(1, far, 100),
            span(1, far + 100, SPAN_MAX + 1),
            span(2, 0, 100),
        ];
        let piece =
            |span| Piece { offset: 0, length: 1, is_hole: false, id: DataId::default(), span };
        let wanted = spans.map(|span| (piece(span), ()));
        let requests =
            Vec::from_iter(coalesce(&wanted).iter().map(|(span, pieces)| (*span, pieces.len())));
        let joined = span(1, 0, 200 + GAP_MAX);
        assert_eq!(requests, [(joined, 3), (spans[3], 1), (spans[4], 1), (spans[5], 1)]);
    }
}
