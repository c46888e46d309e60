//! Errors of the mesh driver.

use jaco_netmesh_core::MeshError;
use std::io;

/// A failure of the tunnel, the kernel or the helper.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An operation on a file, socket or process failed.
    #[error("cannot {what}")]
    Io {
        what: &'static str,
        #[source]
        source: io::Error,
    },
    /// The key file at this path is malformed.
    #[error("{0} is empty or damaged; remove it and restart the daemon, which makes a new key")]
    InvalidKey(String),
    /// The helper process reported an error or violated the protocol.
    #[error("mesh helper: {0}")]
    Helper(String),
    /// The WireGuard device failed.
    #[error("tunnel: {0}")]
    Tunnel(String),
    /// Neither the kernel's WireGuard nor `/dev/net/tun` can be used.
    #[error("no WireGuard in the kernel, and no helper: {0}")]
    NoTunnel(String),
}

impl Error {
    pub(crate) fn io(what: &'static str) -> impl Fn(io::Error) -> Error {
        move |source| Error::Io { what, source }
    }

    /// Drops the library's error, whose text would link the `Debug` code of every netlink message.
    pub(crate) fn netlink(what: &'static str) -> impl Fn(rtnetlink::Error) -> Error {
        move |error| {
            Error::io(what)(match error {
                rtnetlink::Error::NetlinkError(refusal) => refusal.to_io(),
                rtnetlink::Error::RequestFailed => io::Error::other("the netlink request failed"),
                _ => io::Error::other("a netlink message is invalid or unexpected"),
            })
        }
    }

    /// Converts the error and its sources into a result for the core.
    pub(crate) fn fault(&self, op: &'static str) -> MeshError {
        MeshError { op, reason: jaco_kit::error_chain(self) }
    }
}
