//! A read-only backend that answers rustic_core's reads of single blobs from larger reads, because
//! each request may cross the internet.

use crate::backend::{Backend, locked};
use crate::daemon::Daemon;
use bytes::Bytes;
use rustic_core::repofile::PackId;
use rustic_core::{
    BytesList, ErrorKind, FileType, Id, ReadBackend, RusticError, RusticResult, WriteBackend,
};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

pub(super) struct Packs {
    target: Arc<Backend>,
    loaded: Mutex<Vec<(Span, Bytes)>>,
}

/// Bytes of a pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Span {
    pub(super) pack: PackId,
    pub(super) offset: u32,
    pub(super) length: u32,
}

impl Span {
    pub(super) fn end(self) -> u32 {
        self.offset.saturating_add(self.length)
    }
}

/// Keeps a span in memory until it is dropped.
pub(super) struct Loaded<'a> {
    packs: &'a Packs,
    span: Span,
}

impl Drop for Loaded<'_> {
    fn drop(&mut self) {
        locked(&self.packs.loaded).retain(|(span, _)| *span != self.span);
    }
}

impl Packs {
    pub(super) fn of(daemon: &Daemon) -> Packs {
        Packs { target: Backend::new(daemon), loaded: Mutex::default() }
    }

    /// Returns the ids of the index files.
    pub(super) fn read_index_ahead(&self) -> RusticResult<BTreeSet<Id>> {
        self.target.read_ahead(FileType::Index).map(BTreeSet::from_iter)
    }

    pub(super) fn load(&self, span: Span) -> RusticResult<Loaded<'_>> {
        let Span { pack, offset, length } = span;
        let bytes = self.target.read_partial(FileType::Pack, &pack, false, offset, length)?;
        locked(&self.loaded).push((span, bytes));
        Ok(Loaded { packs: self, span })
    }

    fn find_loaded(&self, wanted: Span) -> Option<Bytes> {
        let loaded = locked(&self.loaded);
        let mut of_pack = loaded.iter().filter(|(span, _)| span.pack == wanted.pack);
        of_pack.find_map(|(span, bytes)| {
            let start = wanted.offset.checked_sub(span.offset)? as usize;
            bytes.get(start..start + wanted.length as usize).map(|blob| bytes.slice_ref(blob))
        })
    }
}

impl ReadBackend for Packs {
    fn location(&self) -> String {
        self.target.location()
    }

    fn list_with_size(&self, kind: FileType) -> RusticResult<Vec<(Id, u32)>> {
        self.target.list_with_size(kind)
    }

    fn read_full(&self, kind: FileType, id: &Id) -> RusticResult<Bytes> {
        self.target.read_full(kind, id)
    }

    fn read_partial(
        &self,
        kind: FileType,
        id: &Id,
        is_tree: bool,
        offset: u32,
        length: u32,
    ) -> RusticResult<Bytes> {
        match self.find_loaded(Span { pack: (*id).into(), offset, length }) {
            Some(bytes) => Ok(bytes),
            None => self.target.read_partial(kind, id, is_tree, offset, length),
        }
    }

    fn warmup_path(&self, kind: FileType, id: &Id) -> String {
        self.target.warmup_path(kind, id)
    }
}

impl WriteBackend for Packs {
    fn write_bytes(&self, _: FileType, _: &Id, _: bool, _: BytesList) -> RusticResult<()> {
        Err(read_only())
    }

    fn remove(&self, _: FileType, _: &Id, _: bool) -> RusticResult<()> {
        Err(read_only())
    }
}

fn read_only() -> Box<RusticError> {
    RusticError::new(ErrorKind::Unsupported, "a restore does not change the repository")
}
