//! The layout of a restic repository, as requests to the daemon's store.

use crate::daemon::Daemon;
use bytes::Bytes;
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::{Answer, Request, StoreRequest};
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
            return Ok(config.iter().map(|it| (Id::default(), it.len() as u32)).collect());
        }
        let directory = kind.dirname();
        let request = StoreRequest::List { directory: directory.to_owned() };
        let (Answer::Entries(entries), _) = self.call(request, &[])? else {
            return Err(Fault::new(ErrorCode::Internal, "the daemon has sent no listing"));
        };
        let files = entries.into_iter().filter_map(|entry| {
            let id = entry.path.rsplit('/').next()?.parse().ok()?;
            let is_in_place = path(kind, &id) == format!("{directory}/{}", entry.path);
            is_in_place.then_some((id, u32::try_from(entry.size).ok()?))
        });
        Ok(files.collect())
    }

    /// Returns the file or `(offset, length)` of it, or `None` if it is absent.
    pub(crate) fn read(
        &self,
        kind: FileType,
        id: &Id,
        range: Option<(u64, u64)>,
    ) -> Result<Option<Bytes>, Fault> {
        let (answer, bytes) = self.call(StoreRequest::Read { path: path(kind, id), range }, &[])?;
        Ok((!matches!(answer, Answer::Missing)).then(|| bytes.into()))
    }

    /// Writes a file, reads it back and returns it.
    pub(crate) fn write(&self, kind: FileType, id: &Id, pieces: &[Bytes]) -> Result<Bytes, Fault> {
        let pieces: Vec<&[u8]> = pieces.iter().map(|it| &it[..]).collect();
        self.call(StoreRequest::Write { path: path(kind, id) }, &pieces)?;
        let is_equal = |stored: &Bytes| {
            let rest = pieces.iter().try_fold(&stored[..], |rest, piece| rest.strip_prefix(*piece));
            rest.is_some_and(<[u8]>::is_empty)
        };
        self.read(kind, id, None)?.filter(is_equal).ok_or_else(|| {
            // Some credentials cannot delete. The next backup ignores or repairs what stays.
            let _ = self.remove(kind, id);
            let message = format!("the target has not stored {} as it was sent", path(kind, id));
            Fault::new(ErrorCode::BackupFailed, message).with("hint", "check the target's storage")
        })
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

/// Returns true if a file has the SHA-256 that is its name.
pub(crate) fn has_hash(mut file: &[u8], id: &Id) -> bool {
    id.blob_matches_reader(file.len() as u64, &mut file)
}

pub(super) fn path(kind: FileType, id: &Id) -> String {
    let (directory, name) = (kind.dirname(), id.to_hex());
    match kind {
        FileType::Config => directory.to_owned(),
        FileType::Pack => format!("{directory}/{}/{}", &name[..2], name.as_str()),
        _ => format!("{directory}/{}", name.as_str()),
    }
}
