//! Errors of request and response bodies.

use std::error::Error;
use std::fmt;

/// The reason that a body was aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BodyError {
    TooLarge,
    /// The sender was idle for too long, or too slow.
    IdleTimeout,
    /// The sender disconnected or sent invalid data.
    Aborted,
    /// The whole request took too long.
    Timeout,
}

impl fmt::Display for BodyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            BodyError::TooLarge => "the body is too large",
            BodyError::IdleTimeout => "timed out waiting for body data",
            BodyError::Aborted => "the body was aborted",
            BodyError::Timeout => "the request took too long",
        })
    }
}

impl Error for BodyError {}

impl BodyError {
    /// Returns the reason code for the access log and metrics.
    pub(crate) fn reason(self) -> &'static str {
        match self {
            BodyError::TooLarge => "body_limit",
            BodyError::IdleTimeout => "client_timeout",
            BodyError::Aborted => "client_closed",
            BodyError::Timeout => "upstream_timeout",
        }
    }
}
