//! The errors of the driver.

use std::io;

/// A request to the kernel that has failed.
#[derive(Debug, thiserror::Error)]
#[error("cannot {what}")]
pub struct Error {
    what: &'static str,
    #[source]
    source: io::Error,
}

impl Error {
    pub(crate) fn io(what: &'static str) -> impl Fn(io::Error) -> Error {
        move |source| Error { what, source }
    }

    pub(crate) fn netlink(what: &'static str) -> impl Fn(rtnetlink::Error) -> Error {
        move |error| match error {
            rtnetlink::Error::NetlinkError(message) => Error { what, source: message.to_io() },
            other => Error { what, source: io::Error::other(other.to_string()) },
        }
    }

    /// Returns true if the address or its interface does not exist.
    pub(crate) fn is_gone(&self) -> bool {
        self.source.kind() == io::ErrorKind::AddrNotAvailable
            || self.source.raw_os_error() == Some(nix::errno::Errno::ENODEV as i32)
    }
}
