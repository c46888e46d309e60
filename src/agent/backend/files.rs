//! The layout of a restic repository, as requests to the daemon's store.

use crate::daemon::Daemon;
use bytes::Bytes;
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::{Answer, Request, StoreRequest, TargetFile};
use rustic_core::{FileType, Id};

/// The files of a repository, by their type and id.
#[derive(Clone, Debug)]
pub(crate) struct Files(Daemon);

impl Files {
    pub(crate) fn new(daemon: &Daemon) -> Files {
        Files(daemon.clone())
    }

    /// Returns ids and sizes. Files with other names are not the repository's.
    pub(crate) fn list(&self, kind: FileType) -> Result<Vec<(Id, u32)>, Fault> {
        if kind == FileType::Config {
            let config = self.read(kind, &Id::default(), None)?;
            return Ok(config.iter().map(|file| (Id::default(), file.len() as u32)).collect());
        }
        let entries = self.list_directory(kind.dirname())?;
        Ok(entries.iter().filter_map(|entry| identify(kind, entry)).collect())
    }

    /// Returns the files at any depth below a directory of the repository.
    pub(crate) fn list_directory(&self, directory: &str) -> Result<Vec<TargetFile>, Fault> {
        match self.call(StoreRequest::List { directory: directory.to_owned() }, &[])? {
            (Answer::Entries(entries), _) => Ok(entries),
            _ => Err(Fault::new(ErrorCode::Internal, "the daemon has sent no listing")),
        }
    }

    /// Returns the file or `(offset, length)` of it, or `None` if it is absent.
    pub(crate) fn read(
        &self,
        kind: FileType,
        id: &Id,
        range: Option<(u64, u64)>,
    ) -> Result<Option<Bytes>, Fault> {
        match self.call(StoreRequest::Read { path: path(kind, id), range }, &[])? {
            (Answer::Missing, _) => Ok(None),
            (_, bytes) => Ok(Some(bytes.into())),
        }
    }

    /// Writes a file, reads it back and returns it.
    pub(crate) fn write(&self, kind: FileType, id: &Id, pieces: &[Bytes]) -> Result<Bytes, Fault> {
        let pieces: Vec<&[u8]> = pieces.iter().map(|piece| &piece[..]).collect();
        self.call(StoreRequest::Write { path: path(kind, id) }, &pieces)?;
        if let Some(stored) = self.read(kind, id, None)?
            && consists_of(&stored, &pieces)
        {
            return Ok(stored);
        }
        // Some credentials cannot delete. The next backup ignores or repairs what stays.
        let _ = self.remove(kind, id);
        Err(not_stored(kind, id))
    }

    pub(crate) fn remove(&self, kind: FileType, id: &Id) -> Result<(), Fault> {
        self.call(StoreRequest::Remove { path: path(kind, id) }, &[]).map(drop)
    }

    pub(crate) fn call(
        &self,
        request: StoreRequest,
        payload: &[&[u8]],
    ) -> Result<(Answer, Vec<u8>), Fault> {
        self.0.call(&Request::Store(request), payload)
    }
}

/// Returns the id and the size of a listed file, if it is where the repository has that id.
fn identify(kind: FileType, entry: &TargetFile) -> Option<(Id, u32)> {
    let id = entry.path.rsplit('/').next()?.parse().ok()?;
    if path(kind, &id) != format!("{}/{}", kind.dirname(), entry.path) {
        return None;
    }
    Some((id, u32::try_from(entry.size).ok()?))
}

fn consists_of(file: &[u8], pieces: &[&[u8]]) -> bool {
    let mut rest = file;
    for piece in pieces {
        let Some(after) = rest.strip_prefix(*piece) else { return false };
        rest = after;
    }
    rest.is_empty()
}

fn not_stored(kind: FileType, id: &Id) -> Fault {
    let message = format!("the target has not stored {} as it was sent", path(kind, id));
    Fault::new(ErrorCode::BackupFailed, message).with("hint", "check the target's storage")
}

/// Returns true if a file has the SHA-256 that is its name.
pub(crate) fn has_hash(mut file: &[u8], id: &Id) -> bool {
    id.blob_matches_reader(file.len() as u64, &mut file)
}

pub(super) fn path(kind: FileType, id: &Id) -> String {
    let directory = kind.dirname();
    let name = id.to_hex();
    match kind {
        FileType::Config => directory.to_owned(),
        FileType::Pack => format!("{directory}/{}/{}", &name[..2], name.as_str()),
        _ => format!("{directory}/{}", name.as_str()),
    }
}
