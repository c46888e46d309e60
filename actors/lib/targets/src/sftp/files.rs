//! The requests of a store on one connection, in SFTP version 3 with OpenSSH's extensions.

use crate::store::{LEFTOVER_AGE_SECONDS, PARTIAL, Sweeps, join, random_text, split};
use crate::trouble::{Kind, Trouble, extent};
use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use jaco_ssh::Connection;
use jaco_wire::agent::{Answer, StoreRequest, TargetFile};
use russh::Channel;
use russh::client::Msg;
use russh_sftp::client::RawSftpSession;
use russh_sftp::client::error::Error;
use russh_sftp::extensions::{FSYNC, HardlinkExtension, STATVFS};
use russh_sftp::protocol::{File, FileAttributes, OpenFlags, Packet, SftpHandle, StatusCode};
use std::collections::BTreeSet;
use tokio::sync::Semaphore;

/// The size of a read or write that every server must accept.
const CHUNK: usize = 32 << 10;

/// The chunks of all calls that are on their way. The limit keeps the queue shorter than the timeout.
const CHUNKS_IN_FLIGHT: usize = 64;

const DIRECTORIES_IN_FLIGHT: usize = 16;

/// The time for one answer. A dead connection ends earlier, by its keepalives.
const TIMEOUT_SECONDS: u64 = 120;

/// A rename that replaces its target.
const POSIX_RENAME: &str = "posix-rename@openssh.com";

/// `SSH_FXE_STATVFS_ST_RDONLY`.
const READ_ONLY: u64 = 1;

/// An SFTP session, which ends when it is dropped.
pub(super) struct Files {
    session: RawSftpSession,
    _connection: Connection,
    root: String,
    extensions: BTreeSet<String>,
    chunks: Semaphore,
    sweeps: Sweeps,
}

impl Files {
    pub(super) async fn start(
        connection: Connection,
        channel: Channel<Msg>,
        root: &str,
    ) -> Result<Files, Trouble> {
        let session = RawSftpSession::new(channel.into_stream());
        session.set_timeout(TIMEOUT_SECONDS);
        let extensions = session.init().await?.extensions.into_keys().collect();
        if !session.stat(root).await?.attrs.file_type().is_dir() {
            return Err(Kind::Missing.because("it is no directory"));
        }
        Ok(Files {
            session,
            _connection: connection,
            root: root.to_owned(),
            extensions,
            chunks: Semaphore::new(CHUNKS_IN_FLIGHT),
            sweeps: Sweeps::default(),
        })
    }

    pub(super) async fn perform(
        &self,
        request: &StoreRequest,
        payload: &[u8],
    ) -> Result<(Answer, Bytes), Trouble> {
        let answer = match request {
            StoreRequest::Read { path, range } => return self.read(path, *range).await,
            StoreRequest::Write { path } => {
                self.write(path, payload).await?;
                Answer::Done
            }
            StoreRequest::List { directory } => Answer::Entries(self.list(directory).await?),
            StoreRequest::Remove { path } => {
                match present(self.session.remove(self.at(path)).await) {
                    Ok(_) => Answer::Done,
                    Err(error) => return Err(self.explain(error, None).await),
                }
            }
        };
        Ok((answer, Bytes::new()))
    }

    async fn read(
        &self,
        path: &str,
        range: Option<(u64, u64)>,
    ) -> Result<(Answer, Bytes), Trouble> {
        let opened = self.session.open(self.at(path), OpenFlags::READ, FileAttributes::empty());
        let Some(file) = present(opened.await)? else { return Ok((Answer::Missing, Bytes::new())) };
        let bytes = self.read_open(&file.handle, range).await;
        self.session.close(file.handle).await?;
        Ok((Answer::Done, bytes?.into()))
    }

    async fn read_open(
        &self,
        file: &SftpHandle,
        range: Option<(u64, u64)>,
    ) -> Result<Vec<u8>, Trouble> {
        let size = match range {
            // The end of the file shows as an error of a read, which saves a round trip.
            Some(_) => Some(u64::MAX),
            None => self.session.fstat(file).await?.attrs.size,
        };
        let size = size.ok_or_else(|| Kind::Other.because("the server reports no size"))?;
        let (offset, length) = extent(range, size)?;
        let read = |at: usize| self.read_chunk(file, offset + at as u64, CHUNK.min(length - at));
        let mut chunks =
            stream::iter((0..length).step_by(CHUNK)).map(read).buffered(CHUNKS_IN_FLIGHT);
        let mut bytes = Vec::with_capacity(length);
        while let Some(chunk) = chunks.try_next().await? {
            bytes.extend(chunk);
        }
        Ok(bytes)
    }

    async fn read_chunk(
        &self,
        file: &SftpHandle,
        offset: u64,
        length: usize,
    ) -> Result<Vec<u8>, Trouble> {
        let _permit = self.chunks.acquire().await;
        let mut chunk = Vec::new();
        // A server may send less than it was asked for.
        while chunk.len() < length {
            let rest = length - chunk.len();
            let part =
                self.session.read(file, offset + chunk.len() as u64, rest as u32).await?.data;
            if !(1..=rest).contains(&part.len()) {
                return Err(Kind::Other.because("the server answers a read with a wrong length"));
            }
            chunk.extend(part);
        }
        Ok(chunk)
    }

    async fn write(&self, path: &str, bytes: &[u8]) -> Result<(), Trouble> {
        let temporary = self.at(&join(PARTIAL, &random_text()));
        let Err(error) = self.write_through(&temporary, path, bytes).await else { return Ok(()) };
        // The disk is measured while the file still fills it.
        let trouble = self.explain(error, Some(bytes.len() as u64)).await;
        if trouble.kind != Kind::Away {
            // A later sweep takes it if this fails.
            let _ = self.session.remove(temporary).await;
        }
        Err(trouble)
    }

    async fn write_through(&self, temporary: &str, path: &str, bytes: &[u8]) -> Result<(), Error> {
        let flags = OpenFlags::WRITE | OpenFlags::CREATE | OpenFlags::EXCLUDE;
        let open = || self.session.open(temporary, flags, mode(0o600));
        let file = self.in_directory(PARTIAL, open).await?.handle;
        if self.sweeps.is_due() {
            // A later sweep takes what this one leaves.
            let _ = self.remove_leftovers(&file).await;
        }
        let filled = self.fill(&file, bytes).await;
        let closed = self.session.close(file).await;
        filled?;
        closed?;
        let (directory, _) = split(path);
        let path = self.at(path);
        self.in_directory(directory, || self.rename(temporary, &path)).await?;
        self.sync_directory(directory).await;
        Ok(())
    }

    async fn fill(&self, file: &SftpHandle, bytes: &[u8]) -> Result<(), Error> {
        let write = |at: usize| async move {
            let _permit = self.chunks.acquire().await;
            let end = bytes.len().min(at + CHUNK);
            self.session.write(file, at as u64, bytes[at..end].to_vec()).await
        };
        let starts = stream::iter((0..bytes.len()).step_by(CHUNK));
        let mut writes = starts.map(write).buffered(CHUNKS_IN_FLIGHT);
        while writes.try_next().await?.is_some() {}
        if self.extensions.contains(FSYNC) {
            self.session.fsync(file).await?;
        }
        Ok(())
    }

    async fn rename(&self, from: &str, to: &str) -> Result<(), Error> {
        if !self.extensions.contains(POSIX_RENAME) {
            // The plain rename replaces nothing. Only the owner object is ever replaced by other
            // bytes, so that no backup depends on the moment without a file.
            let renamed = self.session.rename(from, to).await;
            if renamed.is_ok() || self.session.remove(to).await.is_err() {
                return renamed.map(drop);
            }
            return self.session.rename(from, to).await.map(drop);
        }
        // Both extensions have the same fields.
        let paths = HardlinkExtension { oldpath: from.to_owned(), newpath: to.to_owned() };
        match self.session.extended(POSIX_RENAME, paths.try_into()?).await? {
            Packet::Status(status) if status.status_code == StatusCode::Ok => Ok(()),
            Packet::Status(status) => Err(status.into()),
            _ => Err(Error::UnexpectedPacket),
        }
    }

    /// Performs `action`, and again after creating `directory` if that was absent.
    async fn in_directory<T, F: Future<Output = Result<T, Error>>>(
        &self,
        directory: &str,
        action: impl Fn() -> F,
    ) -> Result<T, Error> {
        if let Some(result) = present(action().await)? {
            return Ok(result);
        }
        let mut parent = String::new();
        for name in directory.split_terminator('/') {
            let path = join(&parent, name);
            match self.session.mkdir(self.at(&path), mode(0o700)).await {
                Ok(_) => self.sync_directory(&parent).await,
                // Version 3 has no status for a directory that exists.
                Err(error) => {
                    if self.session.stat(self.at(&path)).await.is_err() {
                        return Err(error);
                    }
                }
            }
            parent = path;
        }
        action().await
    }

    /// Makes new names durable on servers that open a directory like a file, as OpenSSH does.
    async fn sync_directory(&self, directory: &str) {
        let open = self.session.open(self.at(directory), OpenFlags::READ, FileAttributes::empty());
        if self.extensions.contains(FSYNC)
            && let Ok(opened) = open.await
        {
            let _ = self.session.fsync(&opened.handle).await;
            let _ = self.session.close(opened.handle).await;
        }
    }

    /// Compares with the time of a `new` file, because the server has its own clock.
    async fn remove_leftovers(&self, new: &SftpHandle) -> Result<(), Error> {
        let now = self.session.fstat(new).await?.attrs.mtime;
        for File { filename, attrs, .. } in self.children(PARTIAL.to_owned()).await? {
            if let (Some(now), Some(written)) = (now, attrs.mtime)
                && now.abs_diff(written) > LEFTOVER_AGE_SECONDS
            {
                self.session.remove(self.at(&join(PARTIAL, &filename))).await?;
            }
        }
        Ok(())
    }

    async fn list(&self, top: &str) -> Result<Vec<TargetFile>, Error> {
        let mut entries = Vec::new();
        let mut pending = vec![String::new()];
        while !pending.is_empty() {
            let batch = pending.split_off(pending.len().saturating_sub(DIRECTORIES_IN_FLIGHT));
            let lists = Vec::from_iter(batch.iter().map(|below| self.children(join(top, below))));
            for (below, children) in batch.iter().zip(try_join_all(lists).await?) {
                for File { filename, attrs, .. } in children {
                    let path = join(below, &filename);
                    let kind = attrs.file_type();
                    if kind.is_dir() && filename != PARTIAL {
                        pending.push(path);
                    } else if kind.is_file() {
                        entries.push(TargetFile { path, size: attrs.len() });
                    }
                }
            }
        }
        Ok(entries)
    }

    /// Returns the entries of a directory, which may be absent.
    async fn children(&self, directory: String) -> Result<Vec<File>, Error> {
        let mut children = Vec::new();
        let Some(opened) = present(self.session.opendir(self.at(&directory)).await)? else {
            return Ok(children);
        };
        let end = loop {
            match self.session.readdir(&opened.handle).await {
                Ok(batch) => children.extend(batch.files),
                Err(error) => break error,
            }
        };
        self.session.close(opened.handle).await?;
        children.retain(|child| !matches!(child.filename.as_str(), "." | ".."));
        match status(&end) {
            Some(StatusCode::Eof) => Ok(children),
            // AsyncSSH opens any path, and reports an absent directory at the first read.
            Some(StatusCode::NoSuchFile) if children.is_empty() => Ok(children),
            _ => Err(end),
        }
    }

    /// Version 3 has one status for a full disk, a read-only one and much else, so this looks at the
    /// file system. `written` is the size of the file that has failed.
    async fn explain(&self, error: Error, written: Option<u64>) -> Trouble {
        if status(&error) == Some(StatusCode::Failure)
            && self.extensions.contains(STATVFS)
            && let Ok(disk) = self.session.statvfs(&self.root).await
        {
            let free = disk.blocks_avail.saturating_mul(disk.fragment_size);
            let lacks_inodes = disk.inodes > 0 && disk.inodes_avail == 0;
            if disk.flags & READ_ONLY != 0 {
                return Kind::Denied.because("the server's file system is read-only");
            }
            if written.is_some_and(|size| free <= size || lacks_inodes) {
                return Kind::Full.because("the server's disk is full");
            }
        }
        error.into()
    }

    /// Returns a path as the server knows it.
    fn at(&self, path: &str) -> String {
        join(&self.root, path)
    }
}

fn mode(permissions: u32) -> FileAttributes {
    FileAttributes { permissions: Some(permissions), ..FileAttributes::empty() }
}

fn status(error: &Error) -> Option<StatusCode> {
    if let Error::Status(status) = error { Some(status.status_code) } else { None }
}

fn present<T>(outcome: Result<T, Error>) -> Result<Option<T>, Error> {
    match outcome {
        Err(error) if status(&error) == Some(StatusCode::NoSuchFile) => Ok(None),
        outcome => outcome.map(Some),
    }
}

impl From<Error> for Trouble {
    fn from(error: Error) -> Trouble {
        match (status(&error), error) {
            (Some(StatusCode::Eof), _) => Trouble::too_short(),
            (Some(StatusCode::NoSuchFile), _) => {
                Kind::Missing.because("the directory does not exist")
            }
            (Some(StatusCode::PermissionDenied), _) => Kind::Denied.because("permission denied"),
            (_, Error::Timeout) => Kind::Away.because("the server does not answer"),
            (_, Error::Status(status)) => Kind::Other.because(format!(
                "the server reports {:?}, which is also its answer when a quota is used up",
                status.error_message
            )),
            _ => Kind::Away.because("the connection was lost"),
        }
    }
}
