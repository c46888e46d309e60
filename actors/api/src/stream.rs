//! Streaming responses, with one JSON object per line (NDJSON).

use crate::hangup::hangup;
use actix_web::web::Bytes;
use actix_web::{HttpRequest, HttpResponse};
use futures_util::StreamExt;
use futures_util::stream::LocalBoxStream;
use jaco_endpoints::reply::NDJSON;
use serde::Serialize;
use std::convert::Infallible;
use std::time::Duration;

/// The lines of a streamed reply.
pub(crate) type LineStream<L> = LocalBoxStream<'static, L>;

/// The reply of an endpoint that streams only on request.
pub(crate) enum Watched<T, L> {
    Once(T),
    Stream(LineStream<L>),
}

/// Streams `values` until they end or the client hangs up. Values that fail to serialise are
/// skipped; the API's types never fail.
pub(crate) fn ndjson<L: Serialize + 'static>(
    values: LineStream<L>,
    http: &HttpRequest,
) -> HttpResponse {
    let lines = values.filter_map(|value| async move {
        let mut line = serde_json::to_vec(&value).ok()?;
        line.push(b'\n');
        Some(Ok::<_, Infallible>(Bytes::from(line)))
    });
    HttpResponse::Ok().content_type(NDJSON).streaming(lines.take_until(hangup(http)))
}

/// Interval at which a stream looks at what is not in the state, such as the loss of the leader.
pub(crate) const POLL_EVERY: Duration = Duration::from_secs(1);
