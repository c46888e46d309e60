//! [`Objects`]: the objects of a pack by their ids.
//!
//! Each id is computed from the content, so whatever is reached from a commit's id belongs to that
//! commit, and the pack's checksum would add nothing. All declared sizes are added up before any
//! delta is applied, so a pack beyond the limits is refused without a large allocation.

use crate::faults::damaged;
use crate::pack::{HASH, Pack, Sink};
use gix_hash::ObjectId;
use gix_object::Kind;
use gix_pack::data::entry::Header;
use gix_pack::data::{Entry, Offset};
use jaco_git_core::Limits;
use jaco_model::{ErrorCode, Fault};
use std::collections::BTreeMap;
use std::path::Path;

/// The commit and its top directory are objects, but no files.
const OBJECTS_BESIDE_FILES: u64 = 2;

/// The largest object that is parsed. A tree of 100,000 entries with the longest names is smaller.
const PARSED_BYTES_MAX: u64 = 32 << 20;

/// A pack with its index.
pub(crate) struct Objects {
    pack: Pack,
    index: BTreeMap<ObjectId, Object>,
}

struct Object {
    entry: Entry,
    kind: Kind,
    size: u64,
}

/// The two ways in which a delta names its base.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Base {
    At(Offset),
    Named(ObjectId),
}

/// The state of indexing. A named base may come after its delta, and may be a delta itself.
#[derive(Default)]
struct Backlog {
    /// The objects that have an id, and are not yet in the index.
    hashed: Vec<(ObjectId, Object)>,
    deltas: BTreeMap<Base, Vec<Entry>>,
}

impl Objects {
    pub(crate) fn open(path: &Path, limits: &Limits) -> Result<Objects, Fault> {
        let mut pack = Pack::open(path)?;
        let backlog = scan(&mut pack, limits)?;
        let mut objects = Objects { pack, index: BTreeMap::new() };
        objects.add_all(backlog)?;
        Ok(objects)
    }

    pub(crate) fn size(&self, id: ObjectId, kind: Kind) -> Result<u64, Fault> {
        Ok(self.find(id, kind)?.size)
    }

    /// Returns a commit, a tree or the target of a link.
    pub(crate) fn read(&mut self, id: ObjectId, kind: Kind) -> Result<Vec<u8>, Fault> {
        if self.size(id, kind)? > PARSED_BYTES_MAX {
            let message = format!("the {kind} {id} has more than {} MiB", PARSED_BYTES_MAX >> 20);
            return Err(Fault::new(ErrorCode::LimitExceeded, message));
        }
        let mut content = Vec::new();
        self.copy(id, kind, &mut |piece| {
            content.extend_from_slice(piece);
            Ok(())
        })?;
        Ok(content)
    }

    pub(crate) fn copy(&mut self, id: ObjectId, kind: Kind, sink: Sink<'_>) -> Result<(), Fault> {
        let entry = self.find(id, kind)?.entry.clone();
        if entry.header.is_delta() {
            return sink(&self.apply_delta(&entry)?);
        }
        self.pack.stream(&entry, sink).map(drop)
    }

    fn find(&self, id: ObjectId, kind: Kind) -> Result<&Object, Fault> {
        let object = self.index.get(&id).filter(|object| object.kind == kind);
        object.ok_or_else(|| damaged(format!("the {kind} {id} is missing")))
    }

    /// Applies each delta once its base is in the index. One without a base stays missing.
    fn add_all(&mut self, mut backlog: Backlog) -> Result<(), Fault> {
        while let Some((id, object)) = backlog.hashed.pop() {
            let kind = object.kind;
            let bases = [Base::At(object.entry.pack_offset()), Base::Named(id)];
            // A second copy may be a delta of the first, and must not become its own base.
            self.index.entry(id).or_insert(object);
            for entry in bases.iter().filter_map(|base| backlog.deltas.remove(base)).flatten() {
                let content = self.apply_delta(&entry)?;
                let id = gix_object::compute_hash(HASH, kind, &content).map_err(damaged)?;
                backlog.hashed.push((id, Object { entry, kind, size: content.len() as u64 }));
            }
        }
        Ok(())
    }

    fn apply_delta(&mut self, delta: &Entry) -> Result<Vec<u8>, Fault> {
        self.pack.apply_delta(delta, &|id| Some(self.index.get(&id)?.entry.clone()))
    }
}

/// Reads all entries in their order, and hashes those that are no deltas.
fn scan(pack: &mut Pack, limits: &Limits) -> Result<Backlog, Fault> {
    limits.check_files(pack.entry_count().saturating_sub(OBJECTS_BESIDE_FILES))?;
    let mut backlog = Backlog::default();
    let mut offset = pack.extent().start;
    let mut total_bytes = 0_u64;
    for _ in 0..pack.entry_count() {
        let entry = pack.entry(offset)?;
        let size = pack.object_size(&entry)?;
        total_bytes = total_bytes.saturating_add(size.max(entry.decompressed_size));
        limits.check_unpacked(total_bytes)?;
        if let Some(kind) = entry.header.as_kind() {
            let mut hasher = gix_hash::hasher(HASH);
            hasher.update(&gix_object::encode::loose_header(kind, size));
            offset = pack.stream(&entry, &mut |piece| {
                hasher.update(piece);
                Ok(())
            })?;
            let id = hasher.try_finalize().map_err(damaged)?;
            backlog.hashed.push((id, Object { entry, kind, size }));
        } else {
            offset = pack.stream(&entry, &mut |_| Ok(()))?;
            let base = base_of(&entry).ok_or_else(|| damaged("a delta has no base"))?;
            backlog.deltas.entry(base).or_default().push(entry);
        }
    }
    Ok(backlog)
}

fn base_of(entry: &Entry) -> Option<Base> {
    match entry.header {
        Header::OfsDelta { base_distance } => {
            entry.checked_base_pack_offset(base_distance).map(Base::At)
        }
        Header::RefDelta { base_id } => Some(Base::Named(base_id)),
        Header::Commit | Header::Tree | Header::Blob | Header::Tag => None,
    }
}
