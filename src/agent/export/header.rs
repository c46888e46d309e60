//! The headers of a tar in the pax format of POSIX.1-2001, with GNU tar's records for extended
//! attributes and holes.

use crate::snapshot::permissions;
use rustic_core::repofile::{Node, NodeType};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use tar::{EntryType, Header};

/// The unit of a tar, in bytes.
pub(super) const BLOCK: u64 = 512;

/// The largest numbers of the short and the long octal fields.
const SHORT_MAX: u64 = 0o7_777_777;
const LONG_MAX: u64 = 0o77_777_777_777;

/// The description of one entry.
pub(super) struct TarEntry<'a> {
    path: &'a Path,
    node: &'a Node,
    kind: EntryType,
    link: &'a Path,
    size: u64,
    is_sparse: bool,
}

impl<'a> TarEntry<'a> {
    pub(super) fn of(path: &'a Path, node: &'a Node) -> TarEntry<'a> {
        let kind = match node.node_type {
            NodeType::Dir => EntryType::Directory,
            NodeType::Symlink { .. } => EntryType::Symlink,
            NodeType::Dev { .. } => EntryType::Block,
            NodeType::Chardev { .. } => EntryType::Char,
            NodeType::Fifo => EntryType::Fifo,
            NodeType::File | NodeType::Socket => EntryType::Regular,
        };
        let link = if node.is_symlink() { node.node_type.to_link() } else { Path::new("") };
        TarEntry { path, node, kind, link, size: 0, is_sparse: false }
    }

    pub(super) fn linked_to(self, link: &'a impl AsRef<Path>) -> TarEntry<'a> {
        TarEntry { kind: EntryType::Link, link: link.as_ref(), ..self }
    }

    /// Sets the number of bytes that follow the header.
    pub(super) fn with_size(self, size: u64) -> TarEntry<'a> {
        TarEntry { size, ..self }
    }

    pub(super) fn sparse(self) -> TarEntry<'a> {
        TarEntry { is_sparse: true, ..self }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut header = Header::new_ustar();
        let mut records = Records::default();
        self.put_names(&mut header, &mut records);
        self.put_numbers(&mut header, &mut records);
        for attribute in &self.node.meta.extended_attributes {
            let name = attribute.name.replace('%', "%25").replace('=', "%3D");
            let value = attribute.value.as_deref().unwrap_or_default();
            records.add(&format!("SCHILY.xattr.{name}"), value);
        }
        header.set_entry_type(self.kind);
        header.set_cksum();
        [&records.encode(), header.as_bytes().as_slice()].concat()
    }

    fn put_names(&self, header: &mut Header, records: &mut Records) {
        let path = self.path.as_os_str().as_bytes();
        let fields = header.as_old_mut();
        if self.is_sparse {
            records.add("GNU.sparse.major", b"1");
            records.add("GNU.sparse.minor", b"0");
            records.add("GNU.sparse.name", path);
            records.add("GNU.sparse.realsize", self.node.meta.size.to_string().as_bytes());
            // A tar that lacks the format must not extract the list of holes under the real name.
            put(&mut fields.name, &[b"GNUSparseFile.0/", path].concat());
        } else if !put(&mut fields.name, path) {
            records.add("path", path);
        }
        let link = self.link.as_os_str().as_bytes();
        if !put(&mut fields.linkname, link) {
            records.add("linkpath", link);
        }
    }

    fn put_numbers(&self, header: &mut Header, records: &mut Records) {
        let meta = &self.node.meta;
        let mut fitted = |key, number: u64, max| {
            if number > max {
                records.add(key, number.to_string().as_bytes());
            }
            number.min(max)
        };
        header.set_uid(fitted("uid", meta.uid.unwrap_or(0).into(), SHORT_MAX));
        header.set_gid(fitted("gid", meta.gid.unwrap_or(0).into(), SHORT_MAX));
        header.set_size(fitted("size", self.size, LONG_MAX));
        header.set_mode(permissions(self.node));
        let time = meta.mtime.unwrap_or_default();
        let seconds = time.as_second();
        let fraction = time.subsec_nanosecond();
        let field = seconds.clamp(0, LONG_MAX as i64);
        header.set_mtime(field as u64);
        if field != seconds || fraction != 0 {
            let sign = if time.as_nanosecond() < 0 { "-" } else { "" };
            let exact = format!("{sign}{}.{:09}", seconds.abs(), fraction.abs());
            records.add("mtime", exact.as_bytes());
        }
        if let NodeType::Dev { device } | NodeType::Chardev { device } = self.node.node_type
            && let Some(fields) = header.as_ustar_mut()
        {
            fields.set_device_major(rustix::fs::major(device));
            fields.set_device_minor(rustix::fs::minor(device));
        }
    }
}

/// Copies as much as fits into a field, and returns true if that was all.
fn put(field: &mut [u8], text: &[u8]) -> bool {
    let length = text.len().min(field.len());
    field[..length].copy_from_slice(&text[..length]);
    length == text.len()
}

/// The values that do not fit into a header.
#[derive(Default)]
struct Records(Vec<u8>);

impl Records {
    fn add(&mut self, key: &str, value: &[u8]) {
        // The length of a record includes its own digits.
        let digits = |number: usize| number.to_string().len();
        let rest = key.len() + value.len() + 3;
        let length = rest + digits(rest + digits(rest));
        self.0.extend([format!("{length} {key}=").as_bytes(), value, b"\n"].concat());
    }

    fn encode(&self) -> Vec<u8> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let size = self.0.len() as u64;
        let mut header = Header::new_ustar();
        put(&mut header.as_old_mut().name, b"PaxHeader");
        header.set_entry_type(EntryType::XHeader);
        header.set_mode(0o600);
        header.set_size(size);
        header.set_cksum();
        [header.as_bytes().as_slice(), &self.0, &padding(size)].concat()
    }
}

/// Returns the zeros that fill the last block after `size` bytes.
pub(super) fn padding(size: u64) -> Vec<u8> {
    vec![0; (size.next_multiple_of(BLOCK) - size) as usize]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_begins_with_its_length() {
        for length in 0..1_100 {
            let mut records = Records::default();
            records.add("k", &vec![b'v'; length]);
            assert!(
                records.0.starts_with(format!("{} k=", records.0.len()).as_bytes()),
                "{length}"
            );
        }
    }
}
