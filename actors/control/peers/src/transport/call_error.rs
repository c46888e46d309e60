//! [`CallError`], and its form on the wire.

use futures_util::StreamExt;
use jaco_model::Fault;
use jaco_wire::peer::{FRAME_MAX, Outcome};

use crate::transport::stream::ByteStream;

/// Largest payload that fits into a frame.
pub(super) const PAYLOAD_MAX: usize = FRAME_MAX - 64;

/// Rejection reasons are truncated to this many bytes.
const REASON_MAX: usize = 64 << 10;

/// Failure of a call or stream.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The node is not a member or cannot be reached. The call was not sent.
    #[error("the node cannot be reached")]
    Unreachable,
    /// The node has last answered with a release that this version refuses. The call was not sent.
    #[error("the node runs a release that is too old")]
    TooOld,
    /// The call may have taken effect.
    #[error("the node did not respond in time")]
    Timeout,
    /// The call was rejected for the given reason.
    #[error("the node rejected the request: {0}")]
    Refused(String),
    #[error("the node's version does not support the request")]
    UnknownMethod,
    /// The limit of open calls or streams is reached on either side.
    #[error("too many calls are open")]
    TooMany,
    /// The call may have taken effect.
    #[error("the connection closed too early")]
    Closed,
}

/// A reply or an item of a stream, still encoded.
pub type CallResult = Result<Vec<u8>, CallError>;

impl CallError {
    /// Returns a stream that fails at once.
    pub fn into_stream(self) -> ByteStream {
        futures_util::stream::iter([Err(self)]).boxed()
    }

    /// Returns the payload of a peer's answer, or its error.
    pub(super) fn check(outcome: Outcome) -> CallResult {
        match outcome {
            Outcome::Done(payload) => Ok(payload),
            Outcome::Refused(reason) => Err(CallError::Refused(reason)),
            Outcome::TooMany => Err(CallError::TooMany),
            Outcome::UnknownMethod => Err(CallError::UnknownMethod),
        }
    }
}

impl From<Fault> for CallError {
    /// Encodes a handler's error for the caller.
    fn from(fault: Fault) -> CallError {
        CallError::Refused(serde_json::to_string(&fault).unwrap_or(fault.message))
    }
}

impl From<CallError> for Outcome {
    fn from(error: CallError) -> Outcome {
        match error {
            CallError::Refused(mut reason) => {
                reason.truncate(reason.floor_char_boundary(REASON_MAX));
                Outcome::Refused(reason)
            }
            CallError::TooMany => Outcome::TooMany,
            CallError::UnknownMethod => Outcome::UnknownMethod,
            other => Outcome::Refused(other.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_reasons_are_cut_between_characters() {
        let rejected = |reason| Outcome::from(CallError::Refused(reason));
        assert_eq!(rejected("no".into()), Outcome::Refused("no".into()));
        assert_eq!(rejected("€".repeat(REASON_MAX)), Outcome::Refused("€".repeat(REASON_MAX / 3)));
    }
}
