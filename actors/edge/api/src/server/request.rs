//! Extracts the caller, the idempotency key and the body from a request.

use crate::access::caller::Caller;
use crate::server::hangup::ClientWatch;
use crate::server::traces::RequestTrace;
use actix_web::HttpRequest;
use actix_web::http::header::HeaderValue;
use actix_web::web::Payload;
use jaco_endpoints::{Access, Method, Route, bad_request};
use jaco_kit::Entropy;
use jaco_model::{ErrorCode, Fault, RequestId};
use serde::Serialize;

/// The caller of a request, and the id that makes a retry idempotent.
#[derive(Clone, Debug)]
pub(crate) struct RequestContext {
    pub(crate) caller: Caller,
    /// From the `Idempotency-Key` header; random without one.
    pub(crate) id: RequestId,
    /// Tells a retry from another request with the same key; `None` without a key.
    pub(crate) digest: Option<String>,
    pub(crate) trace: Option<RequestTrace>,
    pub(crate) client: ClientWatch,
}

impl RequestContext {
    /// Creates the context of a request that has no key.
    pub(crate) fn new(caller: Caller) -> Result<RequestContext, Fault> {
        let client = ClientWatch::default();
        Ok(RequestContext { caller, id: random_id()?, digest: None, trace: None, client })
    }

    pub(crate) fn of(
        caller: Caller,
        route: Route,
        http: &HttpRequest,
    ) -> Result<RequestContext, Fault> {
        let is_write = route.method != Method::Get && route.access != Access::Documents;
        let key = if is_write { http.headers().get("Idempotency-Key") } else { None };
        let trace = RequestTrace::of(http);
        let Some(key) = key else {
            return Ok(RequestContext { trace, ..RequestContext::new(caller)? });
        };
        let digest = digest_of(&(http.method().as_str(), http.path(), http.query_string()));
        let token = caller.token.clone();
        let id = parse_key(key)?;
        let client = ClientWatch::default();
        let request = RequestContext { caller, id, digest: Some(digest), trace, client };
        // Each token has its own keys, so that it cannot get or block the reply to another caller.
        Ok(match token {
            Some(token) => request.with_hashed_id(token.as_str()),
            None => request,
        })
    }

    /// Replaces the id by a hash of it and `context`, from which it cannot be recovered.
    #[must_use]
    pub(crate) fn with_hashed_id(self, context: &str) -> RequestContext {
        let mut hasher = blake3::Hasher::new_derive_key("jaco request id 1");
        let mut id = [0; 16];
        hasher.update(&self.id.0.to_be_bytes()).update(context.as_bytes());
        hasher.finalize_xof().fill(&mut id);
        RequestContext { id: RequestId(u128::from_be_bytes(id)), ..self }
    }

    /// Adds the parsed body to the digest, which covers method, path and query. The digest is stored
    /// in the state, so `body` must not hold a secret that the state lacks.
    #[must_use]
    pub(crate) fn with_body(self, body: &impl Serialize) -> RequestContext {
        let digest = self.digest.map(|digest| digest_of(&(digest, body)));
        RequestContext { digest, ..self }
    }
}

fn digest_of(value: &impl Serialize) -> String {
    // Serialisation cannot fail, because the value was parsed from text.
    blake3::hash(&serde_json::to_vec(value).unwrap_or_default()).to_string()
}

/// Reads a body of at most `limit` bytes.
pub(crate) async fn read_body(payload: Payload, limit: usize) -> Result<Vec<u8>, Fault> {
    let too_large =
        |_| Fault::new(ErrorCode::LimitExceeded, "the request is too large").with("limit", limit);
    let body = payload.to_bytes_limited(limit).await.map_err(too_large)?;
    body.map(Vec::from).map_err(|error| bad_request("body", &error))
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
