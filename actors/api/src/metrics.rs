//! `GET /metrics`, on the API's socket and on a plain listener for scrapers.

use crate::context::Api;
use crate::response::ApiResult;
use actix_web::HttpResponse;
use actix_web::web::Data;
use jaco_model::{ErrorCode, Fault};

/// The media type of the text format, with its version.
const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// `GET /metrics`
pub(crate) async fn metrics(api: Data<Api>) -> ApiResult<HttpResponse> {
    let text = api.backend.metrics().ok_or_else(|| {
        Fault::new(ErrorCode::NotFound, "metrics are switched off (`metrics.enabled`)")
            .with("kind", "call")
    })?;
    Ok(HttpResponse::Ok().content_type(TEXT).body(text))
}
