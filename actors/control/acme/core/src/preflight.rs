//! Results of the DNS checks that run before an order (preflight) and after a failed order.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

/// A problem that would make an order fail, found before the order is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreflightFailure {
    pub cause: PreflightCause,
    /// A human-readable message.
    pub detail: String,
}

/// The kind of a preflight failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PreflightCause {
    /// The domain has no A or AAAA record.
    NoAddress,
    /// The address lookup failed.
    AddressUnknown,
    /// CAA records forbid this CA to issue.
    CaaForbids,
    /// The CAA lookup failed, in which case CAs do not issue.
    CaaUnknown,
}

impl PreflightCause {
    /// Returns the `reason` that the API shows for `preflight_failed`.
    pub fn reason(self) -> &'static str {
        match self {
            PreflightCause::NoAddress | PreflightCause::AddressUnknown => "dns",
            PreflightCause::CaaForbids | PreflightCause::CaaUnknown => "caa",
        }
    }

    /// Returns true if the failure may clear without a change of DNS records.
    pub fn is_transient(self) -> bool {
        matches!(self, PreflightCause::AddressUnknown | PreflightCause::CaaUnknown)
    }
}

impl fmt::Display for PreflightFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.detail)
    }
}

/// The result of rechecking a domain after a failed order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NameCheck {
    /// An order would fail.
    Blocked {
        /// The same message as in [`PreflightFailure`].
        detail: String,
    },
    /// This node found no problem.
    Clear {
        /// Empty if the check was only a preflight.
        addresses: BTreeSet<IpAddr>,
        /// Every address is confirmed to reach this cluster. False is inconclusive, because a node
        /// may be unable to reach its own public address.
        points_here: bool,
    },
    /// The check failed or timed out.
    Unknown,
}
