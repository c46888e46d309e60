//! Writes packs that git would not write. The fuzz target uses it too.

use flate2::Compression;
use flate2::write::ZlibEncoder;
use gix_hash::ObjectId;
use gix_object::Kind;
use gix_pack::data::entry::Header;
use gix_pack::data::{Version, header};
use std::io::Write;

/// A mode, a name and an object.
pub(crate) type TreeEntry<'a> = (&'a str, &'a str, ObjectId);

#[derive(Default)]
pub(crate) struct PackWriter {
    entries: Vec<u8>,
    count: u32,
}

impl PackWriter {
    /// Adds an entry that declares `size`, whatever its content, and returns its length.
    pub(crate) fn entry(&mut self, header: Header, size: u64, content: &[u8]) -> u64 {
        let start = self.entries.len();
        header.write_to(size, &mut self.entries).expect("a vector has room");
        let mut encoder = ZlibEncoder::new(&mut self.entries, Compression::fast());
        encoder.write_all(content).and_then(|()| encoder.finish()).expect("a vector has room");
        self.count += 1;
        (self.entries.len() - start) as u64
    }

    pub(crate) fn object(&mut self, header: Header, content: &[u8]) -> ObjectId {
        self.entry(header, content.len() as u64, content);
        id_of(header.as_kind().expect("it is no delta"), content)
    }

    pub(crate) fn tree(&mut self, entries: &[TreeEntry<'_>]) -> ObjectId {
        let mut content = Vec::new();
        for (mode, name, id) in entries {
            content.extend_from_slice(format!("{mode} {name}\0").as_bytes());
            content.extend_from_slice(id.as_slice());
        }
        self.object(Header::Tree, &content)
    }

    /// Adds a commit of `tree`, and returns the pack and the commit's id.
    pub(crate) fn finish(mut self, tree: ObjectId) -> (Vec<u8>, String) {
        let commit = format!("tree {tree}\nauthor nobody\n\nSubject\n");
        let id = self.object(Header::Commit, commit.as_bytes());
        let header = header::encode(Version::V2, self.count);
        ([&header[..], &self.entries, &[0; 20]].concat(), id.to_string())
    }
}

pub(crate) fn id_of(kind: Kind, content: &[u8]) -> ObjectId {
    gix_object::compute_hash(gix_hash::Kind::Sha1, kind, content).expect("it is no collision")
}
