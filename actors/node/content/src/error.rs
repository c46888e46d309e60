//! Failures of the content store.

use jaco_model::{ContentId, ErrorCode, Fault};
use std::io;
use std::path::PathBuf;

/// Content cannot be stored or read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("content store: {0}")]
    Io(#[from] io::Error),
    /// This node lacks the data key, or the newest one.
    #[error("this node has not received the data key; a member that has it must be up")]
    NoKey,
    /// The seal key's file does not open the data keys. Unless `is_lost`, a later read may.
    #[error("{} {problem}, so this node cannot decrypt secrets, configs, files and images", path.display())]
    SealKey { path: PathBuf, problem: String, is_lost: bool },
    /// The content is neither on this node nor on a reachable peer.
    #[error("no node that answers has content {0}")]
    Missing(ContentId),
    /// The content does not decrypt.
    #[error("content {0} is damaged")]
    Damaged(ContentId),
    /// A peer or the leader returned an error.
    #[error("{}", .0.message)]
    Cluster(Fault),
}

pub(crate) type Result<T> = std::result::Result<T, Error>;

impl From<Error> for Fault {
    fn from(error: Error) -> Fault {
        let code = match &error {
            Error::Cluster(fault) => return fault.clone(),
            Error::SealKey { path, is_lost, .. } => {
                let hint = if *is_lost {
                    "put the file back, or start a member that has its own; `jaco restore \
                     --extract` takes the content from a backup, and `jaco cluster reset-keys` \
                     gives it up"
                } else {
                    "check the file's owner and its disk; move it away if it is beyond repair"
                };
                let fault = Fault::new(ErrorCode::StorageFailed, error.to_string());
                return fault.with_path(path.display()).with("hint", hint);
            }
            Error::Io(error) if error.kind() == io::ErrorKind::StorageFull => {
                let hint = "`jaco why disk NODE` shows what fills the disk of a node";
                return Fault::new(ErrorCode::StorageLow, error.to_string()).with("hint", hint);
            }
            Error::Io(_) | Error::NoKey => ErrorCode::StorageFailed,
            Error::Missing(_) => ErrorCode::NotFound,
            Error::Damaged(_) => ErrorCode::StorageCorrupt,
        };
        Fault::new(code, error.to_string())
    }
}

/// Runs disk and cipher work off the calling thread.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}
