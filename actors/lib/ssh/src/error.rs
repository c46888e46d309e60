//! [`Error`]: the failures of a connection, by their remedy.

use russh::AlgorithmKind;

/// The failure of a connection. Its text has the whole cause.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No connection was made.
    #[error(transparent)]
    Unreachable(std::io::Error),
    #[error("{0}")]
    Lost(String),
    #[error("{0}")]
    HostKey(String),
    #[error("the server refuses the user or the {proof}")]
    LoginRefused { proof: &'static str },
    /// The two sides have no algorithm in common.
    #[error("{0}")]
    Incompatible(String),
}

impl Error {
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, Error::Unreachable(_) | Error::Lost(_))
    }
}

impl From<russh::Error> for Error {
    fn from(error: russh::Error) -> Error {
        match error {
            russh::Error::NoCommonAlgo { kind: AlgorithmKind::Key, .. } => Error::Incompatible(
                "the server has no host key of the type Ed25519, ECDSA or RSA with SHA-2".into(),
            ),
            russh::Error::NoCommonAlgo { ours, .. } => {
                Error::Incompatible(format!("the server supports none of {}", ours.join(", ")))
            }
            error => Error::Lost(error.to_string()),
        }
    }
}
