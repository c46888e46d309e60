//! Failures of a single attempt to send a request upstream.

/// The response violates the protocol.
#[derive(Clone, Copy, Debug)]
pub(super) struct InvalidResponse;

/// The reason that an attempt produced no response.
pub(crate) enum AttemptError {
    /// No byte reached an application.
    Unsent,
    /// The upstream did not process the request: it refused the stream or never asked for the body.
    Refused,
    /// The upstream may have processed the request. Holds the reason code.
    Lost(&'static str),
    Timeout,
}

pub(super) const RESET_REASON: &str = "upstream_reset";

pub(super) const RESET: AttemptError = AttemptError::Lost(RESET_REASON);

pub(super) const INVALID: AttemptError = AttemptError::Lost("upstream_invalid");
