//! [`Pack`]: decodes the entries of a file in gitformat-pack(5).
//!
//! A whole object is streamed. Only a delta needs its base and its result in memory.

use crate::faults::damaged;
use flate2::{Decompress, FlushDecompress, Status};
use gix_hash::{ObjectId, oid};
use gix_object::Kind;
use gix_pack::cache::lru::MemoryCappedHashmap;
use gix_pack::data::decode::{entry, header};
use gix_pack::data::{Entry, File, Offset};
use gix_zlib::Inflate;
use jaco_model::Fault;
use std::ops::Range;
use std::path::Path;

pub(crate) const HASH: gix_hash::Kind = gix_hash::Kind::Sha1;

const PIECE_BYTES: usize = 64 << 10;

/// The room for results of deltas, which are often the bases of further ones.
const CACHE_BYTES: usize = 16 << 20;
/// An entry is a zlib stream, not a bare deflate one.
const HAS_ZLIB_HEADER: bool = true;

/// The receiver of an object's content, piece by piece.
pub(crate) type Sink<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), Fault>;

/// A mapped pack, and the buffers to decode it.
pub(crate) struct Pack {
    file: File,
    stream: Decompress,
    piece: Vec<u8>,
    inflate: Inflate,
    cache: MemoryCappedHashmap,
}

impl Pack {
    pub(crate) fn open(path: &Path) -> Result<Pack, Fault> {
        Ok(Pack {
            file: File::at(path, HASH).map_err(damaged)?,
            stream: Decompress::new(HAS_ZLIB_HEADER),
            piece: vec![0; PIECE_BYTES],
            inflate: Inflate::default(),
            cache: MemoryCappedHashmap::new(CACHE_BYTES),
        })
    }

    pub(crate) fn entry_count(&self) -> u64 {
        self.file.num_objects().into()
    }

    /// Returns the place of all entries, between the header and the checksum.
    pub(crate) fn extent(&self) -> Range<Offset> {
        gix_pack::data::header::SIZE as Offset..self.file.pack_end() as Offset
    }

    pub(crate) fn entry(&self, offset: Offset) -> Result<Entry, Fault> {
        self.file.entry(offset).map_err(damaged)
    }

    /// Returns the size that an entry declares for its object. Decoding fails at any other.
    pub(crate) fn object_size(&mut self, entry: &Entry) -> Result<u64, Fault> {
        // The size does not depend on the base.
        let any_base = |_: &oid| {
            Ok(Some(header::ResolvedBase::OutOfPack { kind: Kind::Blob, num_deltas: None }))
        };
        let header = self.file.decode_header(entry.clone(), &mut self.inflate, &any_base);
        Ok(header.map_err(damaged)?.object_size)
    }

    /// Decompresses an entry into `sink`, and returns the offset of the next one.
    pub(crate) fn stream(&mut self, entry: &Entry, sink: Sink<'_>) -> Result<Offset, Fault> {
        let input = self.file.entry_slice(entry.data_offset..self.extent().end).unwrap_or_default();
        self.stream.reset(HAS_ZLIB_HEADER);
        loop {
            let rest = &input[self.stream.total_in() as usize..];
            let before = self.stream.total_out();
            let status = self.stream.decompress(rest, &mut self.piece, FlushDecompress::None);
            let status = status.map_err(damaged)?;
            let size = self.stream.total_out();
            if size > entry.decompressed_size {
                return Err(damaged("an object is larger than it declares"));
            }
            sink(&self.piece[..(size - before) as usize])?;
            match status {
                Status::StreamEnd if size == entry.decompressed_size => {
                    return Ok(entry.data_offset + self.stream.total_in());
                }
                Status::Ok if size > before => {}
                _ => return Err(damaged("an object is incomplete")),
            }
        }
    }

    /// Returns the object of a delta. The caller has checked the sizes of all entries in its chain.
    pub(crate) fn apply_delta(
        &mut self,
        delta: &Entry,
        find: &dyn Fn(ObjectId) -> Option<Entry>,
    ) -> Result<Vec<u8>, Fault> {
        let base = |id: &oid, _: &mut Vec<u8>| Ok(find(id.into()).map(entry::ResolvedBase::InPack));
        let mut content = Vec::new();
        self.file
            .decode_entry(delta.clone(), &mut content, &mut self.inflate, &base, &mut self.cache)
            .map_err(damaged)?;
        Ok(content)
    }
}
