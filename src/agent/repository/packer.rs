//! Writes blobs in restic's format of packs, for the trees that rustic's archiver cannot make.

use super::{Opened, TREE_PACK_BYTES, key};
use jaco_model::{ErrorCode, Fault};
use rustic_core::repofile::BlobType;
use rustic_core::{
    BlobId, DataId, FileType, Id, IndexedFullStatus, Repository, TreeId, WriteBackend,
};
use serde::Serialize;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;

/// Adds blobs to a repository. They count only after [`Packer::finish`].
pub(crate) struct Packer<'a> {
    target: &'a Opened,
    indexed: &'a Repository<IndexedFullStatus>,
    /// The blobs of the open pack, which have one type, and their bytes.
    blobs: Vec<Blob>,
    bytes: Vec<u8>,
    added: BTreeSet<(bool, Id)>,
    index: Index,
    written: Written,
}

/// The bytes that a [`Packer`] has added.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Written {
    pub(crate) plain: u64,
    pub(crate) packed: u64,
}

/// The JSON of an index file.
#[derive(Default, Serialize)]
struct Index {
    packs: Vec<Pack>,
}

#[derive(Serialize)]
struct Pack {
    id: Id,
    blobs: Vec<Blob>,
}

#[derive(Serialize)]
struct Blob {
    id: Id,
    /// The bytes of the id, which rustic does not expose.
    #[serde(skip)]
    digest: [u8; 32],
    #[serde(rename = "type")]
    kind: BlobType,
    offset: u32,
    length: u32,
    /// Absent if it is not compressed.
    #[serde(skip_serializing_if = "Option::is_none")]
    uncompressed_length: Option<u32>,
}

impl<'a> Packer<'a> {
    pub(crate) fn new(
        target: &'a Opened,
        indexed: &'a Repository<IndexedFullStatus>,
    ) -> Packer<'a> {
        Packer {
            target,
            indexed,
            blobs: Vec::new(),
            bytes: Vec::new(),
            added: BTreeSet::new(),
            index: Index::default(),
            written: Written::default(),
        }
    }

    /// Adds a blob unless the repository has it, and returns its id.
    pub(crate) fn add(&mut self, kind: BlobType, plain: &[u8]) -> Result<BlobId, Fault> {
        let digest = Sha256::digest(plain).into();
        let id = Id::new(digest);
        if self.is_indexed(kind, id) || !self.added.insert((kind == BlobType::Tree, id)) {
            return Ok(id.into());
        }
        let is_of_other_type = self.blobs.first().is_some_and(|first| first.kind != kind);
        if is_of_other_type || self.bytes.len() >= TREE_PACK_BYTES as usize {
            self.write_pack()?;
        }
        // A repository that an old restic has created cannot have compressed blobs.
        let (sealed, uncompressed_length) = if self.indexed.config().version == 1 {
            (self.seal(plain)?, None)
        } else {
            (self.seal(&compress(plain)?)?, Some(length_of(plain)?))
        };
        let offset = length_of(&self.bytes)?;
        let length = length_of(&sealed)?;
        self.blobs.push(Blob { id, digest, kind, offset, length, uncompressed_length });
        self.bytes.extend_from_slice(&sealed);
        self.written.plain += plain.len() as u64;
        self.written.packed += sealed.len() as u64;
        Ok(id.into())
    }

    /// Writes the last pack, and then the index of all.
    pub(crate) fn finish(mut self) -> Result<Written, Fault> {
        self.write_pack()?;
        if !self.index.packs.is_empty() {
            let json = serde_json::to_vec(&self.index).expect("an index is JSON");
            self.write(FileType::Index, false, self.seal(&json)?)?;
        }
        Ok(self.written)
    }

    fn is_indexed(&self, kind: BlobType, id: Id) -> bool {
        match kind {
            BlobType::Data => self.indexed.get_index_entry(&DataId::from(id)).is_ok(),
            BlobType::Tree => self.indexed.get_index_entry(&TreeId::from(id)).is_ok(),
        }
    }

    /// A pack has its blobs, then a header that lists them, and then the length of that header.
    fn write_pack(&mut self) -> Result<(), Fault> {
        let blobs = std::mem::take(&mut self.blobs);
        let Some(first) = blobs.first() else { return Ok(()) };
        let header = self.seal(&Vec::from_iter(blobs.iter().flat_map(Blob::header_entry)))?;
        let mut bytes = std::mem::take(&mut self.bytes);
        bytes.extend_from_slice(&header);
        bytes.extend_from_slice(&length_of(&header)?.to_le_bytes());
        let id = self.write(FileType::Pack, first.kind == BlobType::Tree, bytes)?;
        self.index.packs.push(Pack { id, blobs });
        Ok(())
    }

    fn write(&self, kind: FileType, has_trees: bool, bytes: Vec<u8>) -> Result<Id, Fault> {
        let id = Id::new(Sha256::digest(&bytes).into());
        self.target.checked(self.target.backend.write_bytes(kind, &id, has_trees, bytes.into()))?;
        Ok(id)
    }

    fn seal(&self, plain: &[u8]) -> Result<Vec<u8>, Fault> {
        let master = self.indexed.key();
        key::encrypt((master.encrypt, master.mac.k, master.mac.r), plain)
    }
}

impl Blob {
    fn header_entry(&self) -> Vec<u8> {
        let code = match (self.kind, self.uncompressed_length) {
            (BlobType::Data, None) => 0,
            (BlobType::Tree, None) => 1,
            (BlobType::Data, Some(_)) => 2,
            (BlobType::Tree, Some(_)) => 3,
        };
        let mut entry = vec![code];
        entry.extend(self.length.to_le_bytes());
        entry.extend(self.uncompressed_length.into_iter().flat_map(u32::to_le_bytes));
        entry.extend(self.digest);
        entry
    }
}

fn compress(plain: &[u8]) -> Result<Vec<u8>, Fault> {
    zstd::bulk::compress(plain, zstd::DEFAULT_COMPRESSION_LEVEL)
        .map_err(|error| Fault::new(ErrorCode::Internal, format!("cannot compress: {error}")))
}

fn length_of(bytes: &[u8]) -> Result<u32, Fault> {
    u32::try_from(bytes.len()).map_err(|_| {
        let message = "the listing of a directory exceeds the 4 GiB that a repository allows";
        Fault::new(ErrorCode::BackupFailed, message)
    })
}
