//! Converts between the transport's bytes and errors, and typed payloads and [`Fault`]s.

use futures_util::StreamExt;
use jaco_model::{ErrorCode, Fault};

use crate::rpc::call::{Items, Payload};
use crate::transport::{ByteStream, CallError, CallResult};

/// Decodes the reason of a rejection. Text that is not JSON comes from the peer's transport.
pub fn decode_fault(text: &str) -> Fault {
    serde_json::from_str(text).unwrap_or_else(|_| {
        Fault::new(ErrorCode::Internal, format!("the peer rejected the request: {text}"))
    })
}

pub(super) fn encode<T: Payload>(result: Result<T, Fault>) -> CallResult {
    result.map(T::encode).map_err(CallError::from)
}

/// Decodes a reply or an item from `host`.
pub(super) fn decode<T: Payload>(host: &str, result: CallResult) -> Result<T, Fault> {
    decode_with(result, |code, reason| {
        Fault::new(code, format!("{host}: {reason}")).with_host(host)
    })
}

/// Like [`decode`], for a caller that names the host itself.
pub(super) fn decode_unnamed<T: Payload>(result: CallResult) -> Result<T, Fault> {
    decode_with(result, Fault::new)
}

/// `fault` builds each error that is not the handler's own.
fn decode_with<T: Payload>(
    result: CallResult,
    fault: impl Fn(ErrorCode, String) -> Fault,
) -> Result<T, Fault> {
    let error = match result.map(T::decode) {
        Ok(Ok(value)) => return Ok(value),
        Ok(Err(error)) => {
            return Err(fault(ErrorCode::VersionSkew, format!("cannot decode its data: {error}")));
        }
        Err(error) => error,
    };
    let unreachable = fault(ErrorCode::NodeUnreachable, error.to_string());
    Err(match error {
        CallError::Refused(text) => decode_fault(&text),
        CallError::TooOld | CallError::UnknownMethod => {
            Fault { code: ErrorCode::VersionSkew, ..unreachable }
        }
        CallError::TooMany => {
            Fault { code: ErrorCode::TooManyRequests, ..unreachable }.with_retry_after_seconds(1)
        }
        CallError::Unreachable => unreachable,
        CallError::Timeout | CallError::Closed => unreachable.with_unknown_outcome(),
    })
}

/// Decodes one direction of a stream from `host`.
pub(super) fn decode_items<T: Payload>(host: String, items: ByteStream) -> Items<T> {
    items.map(move |item| decode(&host, item)).boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::ForwardReply;

    #[test]
    fn the_host_is_named_unless_the_caller_does_that() {
        let named = decode::<ForwardReply>("a", Err(CallError::Timeout)).unwrap_err();
        let unnamed = decode_unnamed::<ForwardReply>(Err(CallError::Timeout)).unwrap_err();
        assert_eq!(unnamed.message, CallError::Timeout.to_string());
        assert_eq!(named.message, format!("a: {}", unnamed.message));
    }

    #[test]
    fn a_busy_peer_is_not_reported_as_unreachable() {
        let fault = decode::<ForwardReply>("a", Err(CallError::TooMany)).unwrap_err();
        assert_eq!(fault.code, ErrorCode::TooManyRequests);
        assert_eq!((fault.detail("retry_after"), fault.detail("outcome")), (Some("1"), None));
    }
}
