//! [`Store`]: the operations on the files of any target, and the rules that all kinds share.

use crate::s3::S3;
use crate::sftp::Sftp;
use crate::{Location, Login, Patience};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use jaco_kit::Entropy;
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::{Answer, PAYLOAD_MAX, StoreRequest, TargetFile};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

/// The directory at the root of a file system's target in which files are written before they get
/// their names. It is in no list and in no repository.
pub(crate) const PARTIAL: &str = ".jaco-partial";

/// A file in [`PARTIAL`] that is this much older than a new one was left by a writer that died.
pub(crate) const LEFTOVER_AGE_SECONDS: u32 = 24 * 60 * 60;

/// The files of a target.
pub trait Store: Send + Sync {
    /// Performs one request, with its own timeouts and retries. Calls may overlap.
    fn call(
        &self,
        request: StoreRequest,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<(Answer, Bytes), Fault>>;
}

/// The targets of a cluster.
pub trait Targets: Send + Sync {
    /// Returns the root of the target `name`, after [`check_owner`](crate::check_owner) and with
    /// [`guard_removals`](crate::guard_removals).
    fn open(
        &self,
        name: &str,
        to_write: bool,
        patience: Patience,
    ) -> BoxFuture<'static, Result<Arc<dyn Store>, Fault>>;
}

/// Opens a target on a server. For SFTP it logs in, and returns the server's key, which must be
/// `host_key` if that is given.
pub async fn connect(
    location: &Location,
    login: &Login,
    host_key: Option<&str>,
    patience: &Patience,
) -> Result<(Arc<dyn Store>, Option<String>), Fault> {
    let refuse = |message| Err(Fault::new(ErrorCode::ValidationFailed, message));
    match location {
        Location::S3(_) if host_key.is_some() => refuse("--host-key is only for sftp:// targets"),
        Location::S3(location) => Ok((Arc::new(S3::new(location, login, patience).await?), None)),
        Location::Sftp(location) => {
            let (store, seen) = Sftp::connect(location, login, host_key, patience).await?;
            Ok((Arc::new(store), Some(seen)))
        }
        Location::Directory { .. } => refuse("a dir:// target is opened only on its node"),
    }
}

impl dyn Store + '_ {
    /// Returns a whole file, or `None` if it is absent.
    pub async fn read(&self, path: &str) -> Result<Option<Bytes>, Fault> {
        let request = StoreRequest::Read { path: path.to_owned(), range: None };
        match self.call(request, Bytes::new()).await? {
            (Answer::Missing, _) => Ok(None),
            (_, bytes) => Ok(Some(bytes)),
        }
    }

    pub async fn write(&self, path: &str, bytes: Bytes) -> Result<(), Fault> {
        self.call(StoreRequest::Write { path: path.to_owned() }, bytes).await.map(drop)
    }

    /// Writes a file, and fails unless the target then returns the same bytes.
    pub async fn write_verified(&self, path: &str, bytes: Bytes) -> Result<(), Fault> {
        self.write(path, bytes.clone()).await?;
        if self.read(path).await? == Some(bytes) {
            return Ok(());
        }
        let message = format!("the target does not return {path} as it was written");
        Err(Fault::new(ErrorCode::TargetUnavailable, message).with_damaged_file())
    }

    /// Returns the files at any depth below a directory, in no order.
    pub async fn list(&self, directory: &str) -> Result<Vec<TargetFile>, Fault> {
        let request = StoreRequest::List { directory: directory.to_owned() };
        match self.call(request, Bytes::new()).await? {
            (Answer::Entries(entries), _) => Ok(entries),
            _ => Err(Fault::new(ErrorCode::Internal, "the answer to a list has no entries")),
        }
    }

    pub async fn remove(&self, path: &str) -> Result<(), Fault> {
        self.call(StoreRequest::Remove { path: path.to_owned() }, Bytes::new()).await.map(drop)
    }
}

/// Returns the files below the directory `prefix`. No path leads out of it.
pub fn below(store: Arc<dyn Store>, prefix: &str) -> Arc<dyn Store> {
    Arc::new(Below { store, prefix: prefix.to_owned() })
}

struct Below {
    store: Arc<dyn Store>,
    prefix: String,
}

impl Store for Below {
    fn call(
        &self,
        mut request: StoreRequest,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<(Answer, Bytes), Fault>> {
        Box::pin(async move {
            check(&request)?;
            let (StoreRequest::Read { path, .. }
            | StoreRequest::Write { path }
            | StoreRequest::List { directory: path }
            | StoreRequest::Remove { path }) = &mut request;
            *path = join(&self.prefix, path);
            check(&request)?;
            self.store.call(request, payload).await
        })
    }
}

/// Rejects a path that is not plainly relative, and a range that no payload can carry.
pub(crate) fn check(request: &StoreRequest) -> Result<(), Fault> {
    let is_valid = match request {
        StoreRequest::Read { path, range: Some((offset, length)) } => {
            let fits = (1..=PAYLOAD_MAX as u64).contains(length);
            is_plain(path) && fits && offset.checked_add(*length).is_some()
        }
        StoreRequest::Read { path, range: None }
        | StoreRequest::Write { path }
        | StoreRequest::Remove { path } => is_plain(path),
        StoreRequest::List { directory } => directory.is_empty() || is_plain(directory),
    };
    if !is_valid {
        let message = format!("{request:?} has an invalid path or range");
        return Err(Fault::new(ErrorCode::ValidationFailed, message));
    }
    Ok(())
}

/// Returns true for a relative path whose parts are all names.
pub(crate) fn is_plain(path: &str) -> bool {
    !path.contains(char::is_control)
        && path.split('/').all(|name| !["", ".", "..", PARTIAL].contains(&name))
}

/// Joins two paths, of which either may be empty.
pub(crate) fn join(directory: &str, path: &str) -> String {
    if directory.is_empty() || path.is_empty() || directory.ends_with('/') {
        format!("{directory}{path}")
    } else {
        format!("{directory}/{path}")
    }
}

/// Splits a path into its directory, which may be empty, and its name.
pub(crate) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

/// Returns 128 random bits in hex.
pub(crate) fn random_text() -> String {
    format!("{:032x}", Entropy.id().expect("Linux has getrandom, which waits instead of failing"))
}

/// Chooses the writes that also remove leftovers: the first one, and then every 256th. A cluster
/// that only reads therefore removes nothing.
#[derive(Debug, Default)]
pub(crate) struct Sweeps(AtomicU8);

impl Sweeps {
    pub(crate) fn is_due(&self) -> bool {
        self.0.fetch_add(1, Ordering::Relaxed) == 0
    }
}
