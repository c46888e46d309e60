//! Errors of certificate handling, TLS setup and transport startup.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Error of this crate. Peer calls and the join client have their own error types.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read random bytes from the kernel")]
    Random(#[source] io::Error),
    #[error("cannot create the {what}")]
    Make {
        what: &'static str,
        #[source]
        source: rcgen::Error,
    },
    /// The certificate is malformed or does not have the expected profile.
    #[error("unusable certificate: {reason}")]
    Certificate { reason: &'static str },
    /// The key is malformed or does not match its certificate.
    #[error("unusable private key: {reason}")]
    Key { reason: &'static str },
    #[error("certificate request rejected: {reason}")]
    Request { reason: &'static str },
    /// A cluster id or node id cannot be encoded in a certificate.
    #[error("the {what} {name:?} cannot be used in a certificate")]
    Name { what: &'static str, name: String },
    /// A time is outside the range that certificates can encode.
    #[error("the time {0} ms is out of range for a certificate")]
    Time(u64),
    #[error("cannot set up TLS")]
    Tls(#[source] rustls::Error),
    #[error("cannot listen on {address}")]
    Listen {
        address: SocketAddr,
        #[source]
        source: io::Error,
    },
    #[error("cannot start the thread of the peer transport")]
    Thread(#[source] io::Error),
    /// An identity file cannot be read or written.
    #[error("cannot {action} {}", path.display())]
    File {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

impl Error {
    /// Returns a `map_err` adapter for `rcgen` errors.
    pub(crate) fn make(what: &'static str) -> impl FnOnce(rcgen::Error) -> Error {
        move |source| Error::Make { what, source }
    }
}
