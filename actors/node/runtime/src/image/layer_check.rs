//! Checks that an archive of `docker save` has all its layers: while it streams past, or by seeking
//! from header to header, which also gives its table of contents.
//!
//! The containerd image store does not download a layer that it has already unpacked from an
//! archive. Such an image runs, but its export silently lacks the layers (moby/moby#49473), and
//! loading that export may succeed too.

use super::local::{Archive, ArchiveReader};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use tar::{EntryType, Header, PaxExtensions};

const BLOCK: usize = 512;
/// The file that lists the configuration and the layers of each image.
const MANIFEST: &str = "manifest.json";
/// The most bytes that are kept of a manifest or an extended header.
pub(super) const KEPT_MAX: usize = 1 << 20;
/// The bytes that are read at once while seeking, so that small files share a read.
const WINDOW: u64 = 32 << 10;
/// The most reads for a table of contents. An image has at most 128 layers for each platform.
const WINDOWS_MAX: usize = 1_024;

/// The table of contents of a complete archive.
pub(super) struct Contents {
    pub(super) entries: BTreeMap<String, Entry>,
    pub(super) manifest: Vec<u8>,
    /// The end of the last entry.
    pub(super) end: u64,
}

/// A file in an archive.
pub(super) struct Entry {
    /// Its place with all headers and the padding.
    pub(super) span: Range<u64>,
    pub(super) data: Range<u64>,
    pub(super) first_byte: u8,
    /// The target of a symbolic link.
    pub(super) link: Option<String>,
}

/// Fails with an error of kind `InvalidData` if an archive is incomplete.
pub async fn check_archive(archive: &ArchiveReader) -> io::Result<()> {
    if read_contents(archive).await.is_some() {
        return Ok(());
    }
    let mut whole = check_layers(archive(None));
    while whole.try_next().await?.is_some() {}
    Ok(())
}

/// Reads the headers of an archive. Returns `None` if it is incomplete or cannot be read.
pub(super) async fn read_contents(archive: &ArchiveReader) -> Option<Contents> {
    let mut scan = Scan::default();
    for _ in 0..WINDOWS_MAX {
        let window = read_range(archive, scan.offset..scan.offset.checked_add(WINDOW)?).await;
        scan.feed(&window.filter(|bytes| !bytes.is_empty())?).ok()?;
        if scan.has_ended {
            let Scan { entries, manifest, end, .. } = scan;
            return Some(Contents { entries, manifest, end });
        }
        scan.skip_content();
    }
    None
}

pub(super) async fn read_range(archive: &ArchiveReader, range: Range<u64>) -> Option<Vec<u8>> {
    archive(Some(&[range])).try_concat().await.ok()
}

/// Passes an archive on. An incomplete one ends with an error of kind `InvalidData` in place of its
/// last bytes, so that no reader accepts it.
pub fn check_layers(archive: Archive) -> Archive {
    let checked = stream::try_unfold((archive, Scan::default()), |(mut archive, mut scan)| async {
        match archive.next().await.transpose()? {
            Some(bytes) => scan.feed(&bytes).map(|()| Some((bytes, (archive, scan)))),
            None if scan.has_ended => Ok(None),
            None => Err(incomplete("ends early")),
        }
    });
    checked.boxed()
}

/// An incremental reader of a tar file.
#[derive(Default)]
struct Scan {
    /// The bytes that were read or skipped.
    offset: u64,
    /// The end of the last entry. An extended header belongs to the entry after it.
    end: u64,
    /// The part of the next header that has arrived.
    header: Vec<u8>,
    /// Bytes left of the current entry, with its padding.
    left: u64,
    content: Content,
    manifest: Vec<u8>,
    /// The PAX header of the next entry. It has the size of a layer of 8 GiB or more.
    extensions: Vec<u8>,
    entries: BTreeMap<String, Entry>,
    has_ended: bool,
}

/// The kind of the current entry.
#[derive(Default)]
enum Content {
    Manifest,
    Extensions,
    /// A file whose first byte has not arrived.
    Unread(String),
    #[default]
    Other,
}

impl Scan {
    fn feed(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() && !self.has_ended {
            let wanted = match self.left {
                0 => BLOCK - self.header.len(),
                left => usize::try_from(left).unwrap_or(usize::MAX),
            };
            let (part, rest) = bytes.split_at(wanted.min(bytes.len()));
            bytes = rest;
            self.offset += part.len() as u64;
            if self.left > 0 {
                self.take_content(part);
            } else {
                self.header.extend(part);
            }
            if self.header.len() == BLOCK {
                self.take_header()?;
            }
        }
        Ok(())
    }

    /// Advances to the next header, unless more of the current entry is needed.
    fn skip_content(&mut self) {
        if matches!(self.content, Content::Other) {
            self.offset += std::mem::take(&mut self.left);
        }
    }

    fn take_content(&mut self, part: &[u8]) {
        self.left -= part.len() as u64;
        let kept = match &self.content {
            Content::Manifest => &mut self.manifest,
            Content::Extensions => &mut self.extensions,
            Content::Unread(name) => {
                if let Some(entry) = self.entries.get_mut(name) {
                    entry.first_byte = part[0];
                }
                self.content = Content::Other;
                return;
            }
            Content::Other => return,
        };
        // Both are text, so the zeros are padding.
        kept.extend(part.iter().filter(|byte| **byte != 0).take(KEPT_MAX - kept.len()));
    }

    fn take_header(&mut self) -> io::Result<()> {
        let block = std::mem::take(&mut self.header);
        let extensions = std::mem::take(&mut self.extensions);
        if block.iter().all(|byte| *byte == 0) {
            self.has_ended = true;
            return self.check();
        }
        let header = Header::from_byte_slice(&block);
        let large = PaxExtensions::new(&extensions)
            .flatten()
            .find(|extension| extension.key() == Ok("size"));
        let size = large
            .and_then(|extension| extension.value().ok()?.parse().ok())
            .or(header.entry_size().ok());
        let ends = |size: u64| {
            let padded = size.checked_next_multiple_of(BLOCK as u64)?;
            Some((self.offset.checked_add(size)?, self.offset.checked_add(padded)?))
        };
        let (data_end, end) = size.and_then(ends).ok_or_else(|| incomplete("is not a tar file"))?;
        self.left = end - self.offset;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let name = text(&header.path_bytes()).trim_start_matches("./").to_owned();
        self.content = match header.entry_type() {
            EntryType::XHeader => Content::Extensions,
            EntryType::GNULongName | EntryType::GNULongLink => Content::Other,
            kind => {
                let link = if kind.is_symlink() { header.link_name_bytes() } else { None };
                let entry = Entry {
                    span: self.end..end,
                    data: self.offset..data_end,
                    first_byte: 0,
                    link: link.map(|target| text(&target)),
                };
                self.entries.insert(name.clone(), entry);
                self.end = end;
                if name == MANIFEST { Content::Manifest } else { Content::Unread(name) }
            }
        };
        Ok(())
    }

    fn check(&self) -> io::Result<()> {
        // An export that fails midway still ends like a tar file, but before its manifest.
        let images: Vec<Value> = serde_json::from_slice(&self.manifest)
            .map_err(|_| incomplete(&format!("has no readable {MANIFEST}")))?;
        let layers = images.iter().filter_map(|image| image["Layers"].as_array()).flatten();
        let files = layers.chain(images.iter().map(|image| &image["Config"]));
        match files.filter_map(Value::as_str).find(|file| !self.entries.contains_key(*file)) {
            Some(file) => Err(incomplete(&format!("lacks {file}"))),
            None => Ok(()),
        }
    }
}

fn incomplete(flaw: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the image's archive {flaw}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::TryStreamExt;

    const LISTED: &str = r#"[{"Config":"blobs/c","RepoTags":null,"Layers":["blobs/1","blobs/2"]}]"#;

    /// Builds an archive. Each layer has its size only in a PAX header, as a very large one does.
    fn archive(blobs: &[&str], manifest: Option<&str>) -> Vec<u8> {
        let mut builder = tar::Builder::new(Vec::new());
        let mut add = |name: &str, kind, size: usize, content: &[u8]| {
            let mut header = Header::new_ustar();
            header.set_entry_type(kind);
            header.set_size(size as u64);
            builder.append_data(&mut header, name, content).unwrap();
        };
        for blob in blobs {
            add("PaxHeaders/blob", EntryType::XHeader, 13, b"13 size=1500\n");
            add(&format!("blobs/{blob}"), EntryType::Regular, 0, &[0; 1_500]);
        }
        if let Some(manifest) = manifest {
            add(MANIFEST, EntryType::Regular, manifest.len(), manifest.as_bytes());
        }
        builder.into_inner().unwrap()
    }

    async fn checked(bytes: &[u8], piece: usize) -> Result<Vec<u8>, String> {
        let pieces: Vec<_> = bytes.chunks(piece).map(|piece| Ok(piece.to_vec())).collect();
        let passed = check_layers(stream::iter(pieces).boxed()).try_concat().await;
        passed.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn only_a_complete_archive_passes() {
        let whole = archive(&["1", "2", "c"], Some(LISTED));
        for piece in [1, 100, BLOCK, 1 << 20] {
            assert_eq!(checked(&whole, piece).await.as_ref(), Ok(&whole));
            for (bytes, flaw) in [
                (archive(&["1", "c"], Some(LISTED)), "lacks blobs/2"),
                (archive(&["1", "2"], Some(LISTED)), "lacks blobs/c"),
                (archive(&["1"], None), "has no readable manifest.json"),
                (whole[..2_000].to_vec(), "ends early"),
                (vec![b'x'; 2_000], "is not a tar file"),
            ] {
                let expected = format!("the image's archive {flaw}");
                assert_eq!(checked(&bytes, piece).await, Err(expected));
            }
        }
    }
}
