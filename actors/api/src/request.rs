//! Extracts the caller, the idempotency key and the JSON body from a request.

use crate::caller::Caller;
use crate::response::{ApiError, ApiResult, bad_body};
use actix_web::dev::Payload;
use actix_web::web::Bytes;
use actix_web::{FromRequest, HttpRequest};
use jaco_kit::Entropy;
use jaco_model::{ErrorCode, Fault, RequestId};
use serde::de::DeserializeOwned;
use std::future::{Ready, ready};

/// The caller of a request, and the id that makes a retry idempotent.
#[derive(Clone, Debug)]
pub(crate) struct RequestContext {
    pub(crate) caller: Caller,
    /// From the `Idempotency-Key` header; random without one.
    pub(crate) id: RequestId,
}

impl RequestContext {
    /// The same caller with a fresh id, for an additional command that is safe to repeat.
    pub(crate) fn with_new_id(&self) -> ApiResult<RequestContext> {
        Ok(RequestContext { caller: self.caller.clone(), id: random_id()? })
    }
}

impl FromRequest for RequestContext {
    type Error = ApiError;
    type Future = Ready<Result<RequestContext, ApiError>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        let caller = request.conn_data::<Caller>().cloned().unwrap_or_default();
        ready(request_id(request).map(|id| RequestContext { caller, id }))
    }
}

/// Reads a JSON body; an empty one counts as `{}`.
pub(crate) fn parse_body<T: DeserializeOwned>(bytes: &Bytes) -> ApiResult<T> {
    let text: &[u8] = if bytes.is_empty() { b"{}" } else { bytes };
    serde_json::from_slice(text).map_err(|error| bad_body(&error))
}

fn random_id() -> ApiResult<RequestId> {
    let drawn = Entropy.id().map_err(|error| {
        Fault::new(
            ErrorCode::Internal,
            format!("cannot read random bytes from the kernel: {error}"),
        )
    })?;
    Ok(RequestId(drawn))
}

/// The client's idempotency key: 32 hex digits.
fn request_id(request: &HttpRequest) -> ApiResult<RequestId> {
    let Some(key) = request.headers().get("Idempotency-Key") else {
        return random_id();
    };
    let parsed = key.to_str().ok().filter(|key| key.len() == 32).and_then(|key| key.parse().ok());
    parsed.ok_or_else(|| {
        let message = "the Idempotency-Key header is not 32 hex digits";
        Fault::new(ErrorCode::ValidationFailed, message).with("field", "Idempotency-Key").into()
    })
}
