//! The form of a release, its verification in memory, and the version of this binary.
//!
//! An installed binary verifies the archives of later versions, so this form must never change.

#![forbid(unsafe_code)]

mod archive;
mod name;
mod signature;
mod this_build;

pub use archive::{FILES, LINK, SIZE_MAX, unpack};
pub use name::{Name, Processor, Version};
pub use signature::{Key, SIGNATURE, SUMS, Sums, digest, verify};
pub use this_build::{BUILT, COMMIT, RELEASE_KEY, RELEASE_URL, VERSION};

/// The reason why a release is refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{SIGNATURE} is not a minisign signature")]
    NoSignature,
    #[error("{SUMS} is signed with a key that is not trusted here")]
    UnknownKey,
    #[error("{SUMS} was changed after it was signed")]
    Altered,
    #[error("it is not listed in {SUMS}")]
    Unlisted,
    #[error("its SHA-256 digest is {0}, which is not the expected one")]
    Digest(String),
    #[error("it is not a complete tar.gz archive: {0}")]
    Unreadable(String),
    #[error("it has the unexpected entry {0:?}")]
    Unexpected(String),
    #[error("it lacks {0}")]
    Missing(&'static str),
}

impl Error {
    /// Returns a stable word for the kind of the error.
    pub fn reason(&self) -> &'static str {
        match self {
            Error::NoSignature | Error::UnknownKey | Error::Altered => "signature",
            Error::Unlisted | Error::Digest(_) => "checksum",
            Error::Unreadable(_) | Error::Unexpected(_) | Error::Missing(_) => "contents",
        }
    }
}
