//! Extracts the caller, the idempotency key and the JSON body from a request.

use crate::caller::Caller;
use crate::response::{ApiError, ApiResult, bad_body};
use actix_web::dev::Payload;
use actix_web::http::header::HeaderValue;
use actix_web::web::Bytes;
use actix_web::{FromRequest, HttpRequest};
use jaco_kit::Entropy;
use jaco_model::{ErrorCode, Fault, RequestId};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::future::{Ready, ready};

/// The caller of a request, and the id that makes a retry idempotent.
#[derive(Clone, Debug)]
pub(crate) struct RequestContext {
    pub(crate) caller: Caller,
    /// From the `Idempotency-Key` header; random without one.
    pub(crate) id: RequestId,
    /// Tells a retry from another request with the same key; `None` without a key.
    pub(crate) digest: Option<String>,
}

impl RequestContext {
    /// Creates the context of a request that has no key.
    pub(crate) fn new(caller: Caller) -> Result<RequestContext, Fault> {
        Ok(RequestContext { caller, id: random_id()?, digest: None })
    }

    /// Adds the parsed body to the digest, which covers method, path and query. The digest is stored
    /// in the state, so `body` must not hold a secret that the state lacks.
    #[must_use]
    pub(crate) fn with_body(self, body: &impl Serialize) -> RequestContext {
        let digest = self.digest.map(|digest| digest_of(&(digest, body)));
        RequestContext { digest, ..self }
    }
}

impl FromRequest for RequestContext {
    type Error = ApiError;
    type Future = Ready<Result<RequestContext, ApiError>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        let caller = request.conn_data::<Caller>().cloned().unwrap_or_default();
        let target = (request.method().as_str(), request.path(), request.query_string());
        let context = match request.headers().get("Idempotency-Key") {
            Some(key) => parse_key(key).map(|id| RequestContext {
                caller,
                id,
                digest: Some(digest_of(&target)),
            }),
            None => RequestContext::new(caller),
        };
        ready(context.map_err(ApiError::from))
    }
}

fn digest_of(value: &impl Serialize) -> String {
    // Serialisation cannot fail, because the value was parsed from text.
    blake3::hash(&serde_json::to_vec(value).unwrap_or_default()).to_string()
}

/// Reads a JSON body; an empty one counts as `{}`.
pub(crate) fn parse_body<T: DeserializeOwned>(bytes: &Bytes) -> ApiResult<T> {
    let text: &[u8] = if bytes.is_empty() { b"{}" } else { bytes };
    serde_json::from_slice(text).map_err(|error| bad_body(&error))
}

pub(crate) fn random_id() -> Result<RequestId, Fault> {
    let drawn = Entropy.id().map_err(|error| {
        Fault::new(
            ErrorCode::Internal,
            format!("cannot read random bytes from the kernel: {error}"),
        )
    })?;
    Ok(RequestId(drawn))
}

/// The client's idempotency key: 32 hex digits.
fn parse_key(key: &HeaderValue) -> Result<RequestId, Fault> {
    let parsed = key.to_str().ok().filter(|key| key.len() == 32).and_then(|key| key.parse().ok());
    parsed.ok_or_else(|| {
        let message = "the Idempotency-Key header is not 32 hex digits";
        Fault::new(ErrorCode::ValidationFailed, message).with("field", "Idempotency-Key")
    })
}
