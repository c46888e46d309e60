//! The sealed files of one node. Every function here blocks.

use crate::error::{Error, Result};
use crate::keys::{DataKeys, DecryptError, HEADER, OVERHEAD};
use crate::prefixes::Prefixes;
use crate::uploads::ChunkOwner;
use jaco_archive::chunk_id;
use jaco_kit::Clock;
use jaco_model::ContentId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

const RESERVE: u64 = 1 << 30;
const SMALL: u64 = 128 << 10;

/// The two directories of the store.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Area {
    /// Pieces of content, each named by a keyed digest. Readers take the names as they are.
    Chunks,
    /// Lists of chunks, one a line, named by the digest of the whole content.
    Indexes,
}

impl Area {
    fn as_str(self) -> &'static str {
        match self {
            Area::Chunks => "chunks",
            Area::Indexes => "indexes",
        }
    }

    /// Returns a file's path in the store. Ids come from clients and peers, so all but digests are
    /// rejected.
    fn name(self, id: &ContentId) -> Result<String> {
        blake3::Hash::from_hex(id.as_str()).map_err(|_| Error::Missing(id.clone()))?;
        Ok(format!("{}/{id}", self.as_str()))
    }
}

/// The content on one node.
#[derive(Debug, Default)]
pub struct Inventory {
    /// All of its chunks are here.
    pub complete: BTreeSet<ContentId>,
    /// A read has failed, so it may be complete.
    pub unreadable: BTreeSet<ContentId>,
}

/// The store's directory with the keys that open it.
pub(crate) struct Disk {
    pub(crate) root: PathBuf,
    pub(crate) keys: DataKeys,
    /// False while a restore fills the store, which syncs once at its end.
    pub(crate) syncs: bool,
    pub(crate) prefixes: Prefixes,
}

impl Disk {
    pub(crate) fn new(data_dir: &Path, keys: DataKeys) -> Disk {
        Disk { root: data_dir.join("content"), keys, syncs: true, prefixes: Prefixes::default() }
    }

    pub(crate) fn add_chunk(&self, name: &ContentId, bytes: &[u8]) -> Result<()> {
        if self.reuse_chunk(name) {
            return Ok(());
        }
        self.check_space(bytes.len() as u64)?;
        self.write(Area::Chunks, name, bytes)
    }

    /// Marks a chunk as just used, and returns whether it is intact. It is decrypted, so that an
    /// upload repairs a damaged copy.
    pub(crate) fn reuse_chunk(&self, name: &ContentId) -> bool {
        self.read(Area::Chunks, name).is_ok() && self.touch(Area::Chunks, name)
    }

    /// Like [`Disk::reuse_chunk`], but does not decrypt again what this daemon has joined into large
    /// content. The next reader removes such a chunk if it is damaged.
    pub(crate) fn confirm_chunk(&self, name: &ContentId) -> bool {
        if self.prefixes.cover(name) {
            self.touch(Area::Chunks, name)
        } else {
            self.reuse_chunk(name)
        }
    }

    /// Joins chunks into content. Its name depends neither on where it was cut nor on the owner.
    pub(crate) fn add_index(&self, owner: &ChunkOwner, chunks: &[ContentId]) -> Result<ContentId> {
        let names = Vec::from_iter(chunks.iter().map(|id| self.keys.chunk_name(owner, id)));
        // A client may name old chunks without asking for them first.
        if let Some(at) = names.iter().position(|name| !self.touch(Area::Chunks, name)) {
            return Err(Error::Missing(chunks[at].clone()));
        }
        let mut hasher = self.keys.hasher();
        self.prefixes.hash(&names, &mut hasher, |at| self.read(Area::Chunks, &names[at]))?;
        self.write_index(id_of(&hasher), &names)
    }

    /// Stores content that arrives in pieces of any size.
    pub(crate) fn add(
        &self,
        pieces: impl Iterator<Item = io::Result<Vec<u8>>>,
    ) -> Result<ContentId> {
        self.add_all(Reader { pieces: pieces.fuse(), current: io::Cursor::default() })
    }

    pub(crate) fn add_all(&self, content: impl Read) -> Result<ContentId> {
        let mut hasher = self.keys.hasher();
        let mut chunks = Vec::new();
        for chunk in jaco_archive::chunks(content) {
            let chunk = chunk?;
            hasher.update(&chunk);
            let name = self.keys.chunk_name(&ChunkOwner::default(), &chunk_id(&chunk));
            self.add_chunk(&name, &chunk)?;
            chunks.push(name);
        }
        self.write_index(id_of(&hasher), &chunks)
    }

    fn write_index(&self, id: ContentId, chunks: &[ContentId]) -> Result<ContentId> {
        let lines: Vec<_> = chunks.iter().map(ContentId::as_str).collect();
        self.write(Area::Indexes, &id, lines.join("\n").as_bytes())?;
        Ok(id)
    }

    pub(crate) fn index(&self, id: &ContentId) -> Result<Vec<ContentId>> {
        Ok(String::from_utf8_lossy(&self.read(Area::Indexes, id)?)
            .lines()
            .map(ContentId::new)
            .collect())
    }

    pub(crate) fn has_chunk(&self, id: &ContentId) -> bool {
        self.path(Area::Chunks, id).is_ok_and(|path| path.is_file())
    }

    /// Returns the plaintext size of a chunk without reading it.
    pub(crate) fn chunk_size(&self, id: &ContentId) -> Result<usize> {
        Ok((self.path(Area::Chunks, id)?.metadata()?.len() as usize).saturating_sub(OVERHEAD))
    }

    /// Returns true if all chunks of the content are here. Fails if the disk cannot tell.
    pub(crate) fn has(&self, id: &ContentId) -> Result<bool> {
        let Some(chunks) = self.usable_index(id)? else { return Ok(false) };
        for chunk in &chunks {
            if !self.path(Area::Chunks, chunk)?.try_exists()? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns `None` for an index that is missing, damaged, or sealed in another lineage.
    fn usable_index(&self, id: &ContentId) -> Result<Option<Vec<ContentId>>> {
        match self.index(id) {
            Err(Error::Missing(_) | Error::Damaged(_) | Error::NoKey) => Ok(None),
            read => read.map(Some),
        }
    }

    /// The plaintext of content, one chunk in memory at a time.
    pub(crate) fn reader(&self, id: &ContentId) -> Result<impl Read + use<'_>> {
        let read =
            move |chunk: ContentId| self.read(Area::Chunks, &chunk).map_err(io::Error::other);
        let pieces = self.index(id)?.into_iter().map(read);
        Ok(Reader { pieces, current: io::Cursor::default() })
    }

    /// Decrypts a file. A damaged one is removed, so that it is fetched again.
    pub(crate) fn read(&self, area: Area, id: &ContentId) -> Result<Vec<u8>> {
        let opened = self.open(area, id, self.read_sealed(area, id)?);
        if matches!(opened, Err(Error::Damaged(_))) {
            tracing::warn!(%id, "damaged content is removed");
            fs::remove_file(self.path(area, id)?)?;
        }
        opened
    }

    pub(crate) fn read_sealed(&self, area: Area, id: &ContentId) -> Result<Vec<u8>> {
        fs::read(self.path(area, id)?).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Error::Missing(id.clone()),
            _ => error.into(),
        })
    }

    /// Stores a peer's file, if it opens.
    pub(crate) fn write_sealed(&self, area: Area, id: &ContentId, sealed: &[u8]) -> Result<()> {
        self.open(area, id, sealed.to_vec())?;
        self.check_space(sealed.len() as u64)?;
        Ok(write_durably(&self.path(area, id)?, sealed)?)
    }

    pub(crate) fn sync_chunk_names(&self) -> Result<()> {
        match File::open(self.root.join(Area::Chunks.as_str())) {
            // Empty content has no chunks.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            directory => Ok(directory?.sync_all()?),
        }
    }

    /// Marks a file as just used. Returns whether it is there.
    pub(crate) fn touch(&self, area: Area, id: &ContentId) -> bool {
        self.set_age(area, id, Duration::ZERO)
    }

    /// Marks content as last used `age` ago.
    pub(crate) fn backdate(&self, id: &ContentId, age: Duration) {
        for chunk in self.index(id).unwrap_or_default() {
            self.set_age(Area::Chunks, &chunk, age);
        }
        self.set_age(Area::Indexes, id, age);
    }

    fn set_age(&self, area: Area, id: &ContentId, age: Duration) -> bool {
        self.path(area, id).is_ok_and(|path| {
            File::open(path).and_then(|file| file.set_modified(now() - age)).is_ok()
        })
    }

    /// Removes the files that `live` does not need and that were not used for `age`.
    pub(crate) fn collect_garbage(&self, live: &BTreeSet<ContentId>, age: Duration) -> Result<()> {
        let is_old = |path: &Path| {
            path.metadata()
                .and_then(|metadata| metadata.modified())
                .is_ok_and(|at| at + age <= now())
        };
        let mut needed = BTreeSet::new();
        for (id, path) in self.list(Area::Indexes)? {
            if live.contains(&id) {
                needed.extend(self.index(&id)?);
            } else if is_old(&path) {
                fs::remove_file(path)?;
            } else {
                needed.extend(self.usable_index(&id)?.unwrap_or_default());
            }
        }
        for (id, path) in self.list(Area::Chunks)? {
            if !needed.contains(&id) && is_old(&path) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    pub(crate) fn inventory(&self) -> Result<Inventory> {
        let mut inventory = Inventory::default();
        for (id, _) in self.list(Area::Indexes)? {
            match self.has(&id) {
                Ok(false) => {}
                Ok(true) => {
                    inventory.complete.insert(id);
                }
                Err(error) => {
                    tracing::warn!(%id, %error, "cannot read content");
                    inventory.unreadable.insert(id);
                }
            }
        }
        Ok(inventory)
    }

    /// Returns the files under a key that this node does not have, each with its header.
    pub(crate) fn unknown_keys(&self) -> Result<Vec<(PathBuf, [u8; HEADER])>> {
        let files = [self.list(Area::Indexes)?, self.list(Area::Chunks)?].concat().into_iter();
        let headers = files.filter_map(|(_, path)| header_of(&path).map(|header| (path, header)));
        Ok(headers.filter(|(_, header)| self.keys.lacks_key_of(header)).collect())
    }

    /// Re-encrypts all files of an older key with the newest key.
    pub(crate) fn reseal(&self) -> Result<()> {
        for area in [Area::Indexes, Area::Chunks] {
            for (id, path) in self.list(area)? {
                let is_older = header_of(&path).is_some_and(|header| header < self.keys.header());
                if is_older && let Ok(plain) = self.read(area, &id) {
                    self.write(area, &id, &plain)?;
                }
            }
        }
        Ok(())
    }

    pub(crate) fn check_space(&self, bytes: u64) -> Result<()> {
        check_space(&self.root, bytes)
    }

    /// The used share of the store's file system, in percent.
    pub(crate) fn usage(&self) -> u64 {
        rustix::fs::statvfs(&self.root)
            .map_or(0, |space| 100_u64.saturating_sub(space.f_bavail * 100 / space.f_blocks.max(1)))
    }

    fn open(&self, area: Area, id: &ContentId, sealed: Vec<u8>) -> Result<Vec<u8>> {
        self.keys.open(&area.name(id)?, sealed).map_err(|reason| match reason {
            DecryptError::TooNew => Error::NoKey,
            DecryptError::Damaged => Error::Damaged(id.clone()),
        })
    }

    fn write(&self, area: Area, id: &ContentId, plain: &[u8]) -> Result<()> {
        let path = self.path(area, id)?;
        let sealed = self.keys.seal(&area.name(id)?, plain)?;
        if self.syncs {
            return Ok(write_durably(&path, &sealed)?);
        }
        make_private_directory(&self.root.join(area.as_str()))?;
        let mut file =
            File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        Ok(file.write_all(&sealed)?)
    }

    fn path(&self, area: Area, id: &ContentId) -> Result<PathBuf> {
        Ok(self.root.join(area.name(id)?))
    }

    fn list(&self, area: Area) -> Result<Vec<(ContentId, PathBuf)>> {
        let named = |path: PathBuf| Some((ContentId::new(path.file_name()?.to_str()?), path));
        Ok(entries(&self.root.join(area.as_str()))?.into_iter().filter_map(named).collect())
    }
}

/// Refuses to take the space that the raft log on the same disk may need. Secrets and other small
/// content always pass.
pub fn check_space(directory: &Path, bytes: u64) -> Result<()> {
    match free_bytes(directory) {
        Some(free) if bytes >= SMALL && free < bytes.saturating_add(RESERVE) => {
            let directory = directory.display();
            let free = free >> 20;
            let message = format!("{directory} has {free} MiB free, and 1 GiB must stay free");
            Err(io::Error::new(io::ErrorKind::StorageFull, message).into())
        }
        _ => Ok(()),
    }
}

/// Returns the size of the largest content that [`check_space`] accepts, apart from small one.
pub fn room(directory: &Path) -> Option<u64> {
    free_bytes(directory).map(|free| free.saturating_sub(RESERVE))
}

fn free_bytes(directory: &Path) -> Option<u64> {
    let disk = directory.ancestors().find_map(|path| rustix::fs::statvfs(path).ok())?;
    Some(disk.f_bavail * disk.f_frsize)
}

fn header_of(path: &Path) -> Option<[u8; HEADER]> {
    let mut header = [0; HEADER];
    File::open(path).and_then(|mut file| file.read_exact(&mut header)).ok().map(|()| header)
}

struct Reader<I> {
    pieces: I,
    current: io::Cursor<Vec<u8>>,
}

impl<I: Iterator<Item = io::Result<Vec<u8>>>> Read for Reader<I> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.position() == self.current.get_ref().len() as u64 {
            let Some(next) = self.pieces.next() else { break };
            self.current = io::Cursor::new(next?);
        }
        self.current.read(buffer)
    }
}

fn id_of(hasher: &blake3::Hasher) -> ContentId {
    ContentId::new(hasher.finalize().to_string())
}

fn now() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(Clock::new().wall().0)
}

/// The paths in a directory, sorted; none if it is missing.
pub(crate) fn entries(directory: &Path) -> io::Result<BTreeSet<PathBuf>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
        listed => listed?.map(|entry| Ok(entry?.path())).collect(),
    }
}

pub(crate) fn make_private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Writes a file atomically, and creates its directory if that is missing.
pub(crate) fn write_durably(path: &Path, bytes: &[u8]) -> io::Result<()> {
    make_private_directory(path.parent().unwrap_or(path))?;
    jaco_kit::write_atomic(path, bytes)
}
