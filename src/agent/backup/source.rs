//! Feeds rustic's archiver, and records the errors that it would only log.

use super::digest::Digest;
use super::holes::{FileReader, Skipped};
use crate::auto_conf;
use crate::backend::{Failure, locked, wrap};
use crate::point::{CapturedFile, unreadable};
use jaco_model::{ErrorCode, Fault};
use rustic_core::repofile::Node;
use rustic_core::{ReadSource, ReadSourceEntry, ReadSourceOpen, RusticResult};
use std::fs::File;
use std::io::{self, Cursor, Read};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

/// Entries in the order of a tree: each directory before its entries, and these by name.
pub(super) type Items = Box<dyn Iterator<Item = Result<Item, Fault>> + Send>;

/// Opens the contents of a file. Returns `None` if the file has changed since it was listed.
type Open<R = Box<dyn Read + Send>> = Box<dyn FnOnce() -> Result<Option<R>, Fault> + Send>;

/// An entry for the archiver.
pub(super) struct Item {
    pub(super) path: PathBuf,
    pub(super) node: Node,
    pub(super) content: Content,
}

/// The origin of an item's contents.
pub(super) enum Content {
    /// It has none, or a parent snapshot has them.
    Stored,
    /// The item is left for a later pass.
    Later,
    /// They are read unless a parent snapshot has the same stamp.
    Read(Open),
    /// Likewise, from the start of a file up to the size of the node. Its holes are skipped.
    File(Open<File>),
}

impl Item {
    pub(super) fn new(entry: &CapturedFile, is_trusted: bool, content: Content) -> Item {
        Item { path: entry.path.clone(), node: entry.node(is_trusted), content }
    }

    /// Returns a file with these contents, whose stamp is not trusted.
    pub(super) fn with_bytes(mut entry: CapturedFile, bytes: Vec<u8>) -> Item {
        entry.stat.size = bytes.len() as u64;
        Item::new(&entry, false, Content::stream(Cursor::new(bytes)))
    }

    /// Returns `None` for an item that is left for a later pass.
    fn into_entry(self, failure: &Failure, skipped: &Skipped) -> Option<ReadSourceEntry<Unopened>> {
        let Item { path, node, content } = self;
        let open = match content {
            Content::Later => return None,
            Content::Stored => None,
            Content::Read(open) => Some(open),
            Content::File(open) => {
                Some(without_holes(open, node.meta.size, path.clone(), skipped.clone()))
            }
        };
        let open = open.map(|mut open| {
            if auto_conf::may_have_setting(&node) {
                open = cleaning(open, path.clone());
            }
            Unopened { path: path.clone(), open, failure: failure.clone() }
        });
        Some(ReadSourceEntry { path, node, open })
    }
}

fn without_holes(open: Open<File>, size: u64, path: PathBuf, skipped: Skipped) -> Open {
    Box::new(move || {
        let Some(file) = open()? else { return Ok(None) };
        Ok(Some(Box::new(FileReader::new(file, size, path, skipped))))
    })
}

/// Takes the setting of `sync` out of a `postgresql.auto.conf`, which keeps its size.
fn cleaning(open: Open, path: PathBuf) -> Open {
    Box::new(move || {
        let Some(mut reader) = open()? else { return Ok(None) };
        let mut bytes = Vec::new();
        match reader.read_to_end(&mut bytes) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            read => read.map_err(|error| unreadable(&path, error))?,
        };
        Ok(Some(Box::new(Cursor::new(auto_conf::cleaned_in_place(&bytes).unwrap_or(bytes)))))
    })
}

impl Content {
    /// A file that has become shorter than its node is omitted from the tree.
    pub(super) fn file(
        open: impl FnOnce() -> Result<Option<File>, Fault> + Send + 'static,
    ) -> Content {
        Content::File(Box::new(open))
    }

    /// Reads exactly `size` bytes. A file that has become shorter is omitted from the tree.
    pub(super) fn sized<R: Read + Send + 'static>(
        size: u64,
        open: impl FnOnce() -> Result<Option<R>, Fault> + Send + 'static,
    ) -> Content {
        Content::Read(Box::new(move || {
            let Some(reader) = open()? else { return Ok(None) };
            Ok(Some(Box::new(Exact(reader.take(size)))))
        }))
    }

    /// Reads to the end.
    pub(super) fn stream(reader: impl Read + Send + 'static) -> Content {
        Content::Read(Box::new(move || Ok(Some(Box::new(reader) as _))))
    }
}

/// The input of one run of the archiver.
pub(super) struct Source {
    items: Mutex<Option<Items>>,
    failure: Failure,
    listed: Arc<Mutex<Digest>>,
    /// The chunks that the stored files lack.
    pub(super) skipped: Skipped,
}

impl Source {
    pub(super) fn new(items: Items, failure: Failure) -> Source {
        let items = Mutex::new(Some(items));
        Source { items, failure, listed: Arc::default(), skipped: Skipped::default() }
    }

    /// Returns the digest of the items so far, including those for a later pass.
    pub(super) fn listed(&self) -> Digest {
        *locked(&self.listed)
    }
}

impl ReadSource for Source {
    type Open = Unopened;
    type Iter = Box<dyn Iterator<Item = RusticResult<ReadSourceEntry<Unopened>>> + Send>;

    fn size(&self) -> RusticResult<Option<u64>> {
        Ok(None)
    }

    fn entries(&self) -> Self::Iter {
        let failure = self.failure.clone();
        let listed = self.listed.clone();
        let items = locked(&self.items).take().into_iter().flatten();
        let until_failure = items.map_while(move |item| {
            let earlier = failure.check();
            let item = failure.note(item);
            let item = earlier.and(item).ok()?;
            locked(&listed).include(Digest::of(&item.path, &item.node));
            Some(item)
        });
        let failure = self.failure.clone();
        let skipped = self.skipped.clone();
        Box::new(until_failure.filter_map(move |item| item.into_entry(&failure, &skipped)).map(Ok))
    }
}

/// The contents of a file, before the archiver asks for them.
pub(super) struct Unopened {
    path: PathBuf,
    open: Open,
    failure: Failure,
}

impl ReadSourceOpen for Unopened {
    type Reader = Reader;

    fn open(self) -> RusticResult<Reader> {
        let Unopened { path, open, failure } = self;
        match failure.note(open()).map_err(wrap)? {
            Some(contents) => Ok(Reader { path, contents, failure }),
            None => Err(wrap(Fault::new(ErrorCode::BackupFailed, "the file has changed"))),
        }
    }
}

/// The contents of a file. After an error the archiver omits the file and goes on.
pub(super) struct Reader {
    path: PathBuf,
    contents: Box<dyn Read + Send>,
    failure: Failure,
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        use io::ErrorKind::{Interrupted, UnexpectedEof};
        self.failure.check().map_err(io::Error::other)?;
        match self.contents.read(buffer) {
            Err(error) if !matches!(error.kind(), Interrupted | UnexpectedEof) => {
                let fault = error.downcast().unwrap_or_else(|error| unreadable(&self.path, error));
                self.failure.note(Err(fault)).map_err(io::Error::other)
            }
            result => result,
        }
    }
}

struct Exact<R>(io::Take<R>);

impl<R: Read> Read for Exact<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        if count == 0 && self.0.limit() > 0 && !buffer.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(count)
    }
}
