//! Writes backups with entries that no file system could have.

use crate::daemon::{PASSWORD, TestDaemon};
use bytes::Bytes;
use rustic_core::repofile::{Node, NodeType, SnapshotFile};
use rustic_core::{
    BackupOptions, BytesList, Credentials, FileType, Id, ReadBackend, ReadSource, ReadSourceEntry,
    Repository, RepositoryBackends, RepositoryOptions, RusticResult, WriteBackend,
};
use std::fs;
use std::io::{Empty, empty};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Adds a backup of the volume `data` to the daemon's repository, and returns its id. Each entry has
/// the path that places it in the tree, its stored name, and its type.
pub(crate) fn forge(daemon: &TestDaemon, entries: &[(&str, &str, NodeType)]) -> String {
    let entries = entries.iter().map(|(path, name, node_type)| {
        let node =
            Node { name: (*name).to_owned(), node_type: node_type.clone(), ..Node::default() };
        (Path::new("/volumes/data").join(path), node)
    });
    let source = Source(entries.collect());
    let backends = RepositoryBackends::new(Arc::new(Files(daemon.repository())), None);
    let snapshot = Repository::new(&RepositoryOptions::default().no_cache(true), &backends)
        .and_then(|closed| closed.open(&Credentials::password(PASSWORD))?.to_indexed_ids())
        .and_then(|indexed| {
            indexed.archive(
                &BackupOptions::default(),
                &source,
                SnapshotFile::default(),
                &["/".into()],
            )
        });
    snapshot.expect("the repository exists").id.to_hex().as_str().to_owned()
}

struct Source(Vec<(PathBuf, Node)>);

impl ReadSource for Source {
    type Open = Empty;
    type Iter = std::vec::IntoIter<RusticResult<ReadSourceEntry<Empty>>>;

    fn size(&self) -> RusticResult<Option<u64>> {
        Ok(None)
    }

    fn entries(&self) -> Self::Iter {
        let entry = |(path, node)| Ok(ReadSourceEntry { path, node, open: Some(empty()) });
        Vec::from_iter(self.0.iter().cloned().map(entry)).into_iter()
    }
}

struct Files(PathBuf);

impl Files {
    fn path(&self, kind: FileType, id: &Id) -> PathBuf {
        let directory = self.0.join(kind.dirname());
        let name = id.to_hex();
        match kind {
            FileType::Config => directory,
            FileType::Pack => directory.join(&name[..2]).join(name.as_str()),
            _ => directory.join(name.as_str()),
        }
    }
}

impl ReadBackend for Files {
    fn location(&self) -> String {
        String::new()
    }

    /// Hides the earlier backups, so that nothing of them is read.
    fn list_with_size(&self, kind: FileType) -> RusticResult<Vec<(Id, u32)>> {
        let keys = fs::read_dir(self.0.join("keys")).into_iter().flatten().flatten();
        Ok(match kind {
            FileType::Config => vec![(Id::default(), 0)],
            FileType::Key => {
                keys.filter_map(|key| Some((key.file_name().to_str()?.parse().ok()?, 0))).collect()
            }
            _ => Vec::new(),
        })
    }

    fn read_full(&self, kind: FileType, id: &Id) -> RusticResult<Bytes> {
        Ok(fs::read(self.path(kind, id)).expect("the file is listed").into())
    }

    fn read_partial(&self, _: FileType, _: &Id, _: bool, _: u32, _: u32) -> RusticResult<Bytes> {
        unreachable!("no pack is listed")
    }

    fn warmup_path(&self, _: FileType, _: &Id) -> String {
        String::new()
    }
}

impl WriteBackend for Files {
    fn write_bytes(&self, kind: FileType, id: &Id, _: bool, bytes: BytesList) -> RusticResult<()> {
        let path = self.path(kind, id);
        fs::create_dir_all(path.with_file_name("")).expect("a writable directory");
        fs::write(path, bytes.slice().concat()).expect("a writable directory");
        Ok(())
    }

    fn remove(&self, _: FileType, _: &Id, _: bool) -> RusticResult<()> {
        unreachable!("a backup removes nothing")
    }
}
