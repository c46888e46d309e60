//! Errors of identity files, TLS setup and transport startup.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Error of this crate. Peer calls and the join client have their own error types.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Pki(#[from] jaco_pki::Error),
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
    /// An identity file does not hold what its name says.
    #[error("{} is empty or damaged", path.display())]
    Damaged { path: PathBuf },
    /// An identity file cannot be read or written.
    #[error("cannot {action} {}", path.display())]
    File {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}
