//! Errors of keys and certificates.

use std::io;

/// Error of this crate.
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
}

impl Error {
    /// Returns a `map_err` adapter for `rcgen` errors.
    pub(crate) fn make(what: &'static str) -> impl FnOnce(rcgen::Error) -> Error {
        move |source| Error::Make { what, source }
    }
}
