//! Errors of the firewall driver.

use jaco_firewall_core::{FirewallError, FirewallErrorKind};
use std::io;

/// A failure of the driver.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The socket failed.
    #[error("netlink: cannot {what}")]
    Socket {
        what: &'static str,
        #[source]
        source: io::Error,
    },
    /// The kernel rejected a request. In a transaction, none of the parts takes effect.
    #[error("{part}: {source}{detail}")]
    Rejected {
        /// The part of the request that failed.
        part: String,
        /// The kernel's extended error message in parentheses, or an empty string.
        detail: String,
        source: io::Error,
    },
    /// Another process changed nftables during the operation.
    #[error("another program changed nftables concurrently")]
    Conflict,
    /// `iptables` exited with an error.
    #[error("iptables rejected the rule that accepts mesh traffic: {stderr}")]
    Exempt { stderr: String },
    /// `iptables` could not be started.
    #[error("cannot run iptables")]
    Program {
        #[source]
        source: io::Error,
    },
    /// A netlink response is missing or invalid.
    #[error("netlink: {0}")]
    Malformed(&'static str),
}

impl From<Error> for FirewallError {
    fn from(error: Error) -> FirewallError {
        let kind = match error {
            Error::Conflict => FirewallErrorKind::Conflict,
            _ => FirewallErrorKind::Rejected,
        };
        let message = match &error {
            Error::Socket { what, source } => format!("netlink: cannot {what}: {source}"),
            other => other.to_string(),
        };
        FirewallError { kind, message }
    }
}
