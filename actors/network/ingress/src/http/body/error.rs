//! Errors of request and response bodies.

/// The reason that a body was aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BodyError {
    #[error("the body is too large")]
    TooLarge,
    /// The sender was idle for too long, or too slow.
    #[error("timed out waiting for body data")]
    IdleTimeout,
    /// The sender disconnected or sent invalid data.
    #[error("the body was aborted")]
    Aborted,
    /// The whole request took too long.
    #[error("the request took too long")]
    Timeout,
}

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
