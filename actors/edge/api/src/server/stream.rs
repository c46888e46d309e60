//! Streaming responses: one JSON object per line (NDJSON), or the bytes of a download.

use crate::access::authenticate::token_ended;
use crate::server::hangup::hangup;
use crate::server::response::ApiError;
use actix_web::web::Bytes;
use actix_web::{HttpRequest, HttpResponse};
use futures_util::StreamExt;
use futures_util::stream::{self, LocalBoxStream};
use jaco_endpoints::reply::{DESCRIPTION, NDJSON};
use jaco_endpoints::view::ErrorBody;
use jaco_model::Fault;
use serde::Serialize;
use std::time::Duration;

/// The lines of a streamed reply.
pub(crate) type LineStream<L> = LocalBoxStream<'static, L>;

/// The reply of an endpoint that streams only on request.
pub(crate) enum Watched<T, L> {
    Once(T),
    Stream(LineStream<L>),
    /// Results of [`line`], and empty lines that keep the connection alive.
    Encoded(LineStream<Bytes>),
}

/// Streams `values` until they end or the client hangs up. If the caller's token ends first, the
/// last line is an [`ErrorBody`].
pub(crate) fn ndjson<L: Serialize + 'static>(
    values: LineStream<L>,
    http: &HttpRequest,
) -> HttpResponse {
    respond(values.map(|value| line(&value)).boxed_local(), http)
}

/// The part of [`ndjson`] that is not generic, to keep the binary small.
pub(crate) fn respond(lines: LineStream<Bytes>, http: &HttpRequest) -> HttpResponse {
    let open = Some((lines, Box::pin(token_ended(http))));
    let lines = stream::unfold(open, |open| async {
        let (mut lines, mut ended) = open?;
        let next = tokio::select! {
            biased;
            error = &mut ended => return Some((line(&ErrorBody { error, errors: Vec::new() }), None)),
            next = lines.next() => next?,
        };
        Some((next, Some((lines, ended))))
    });
    let lines = lines.map(Ok::<_, !>).take_until(hangup(http));
    HttpResponse::Ok().content_type(NDJSON).streaming(lines)
}

/// The description and the bytes of a download.
pub(crate) type Downloading<D> = (D, LineStream<Result<Vec<u8>, Fault>>);

/// Streams a download. An error, or the end of the caller's token, closes the connection before the
/// last chunk, so that no client takes a part for the whole.
pub(crate) fn download(
    (description, parts): Downloading<impl Serialize>,
    media_type: &'static str,
    http: &HttpRequest,
) -> HttpResponse {
    let parts =
        stream::unfold((parts, Box::pin(token_ended(http))), |(mut parts, mut ended)| async {
            let next = tokio::select! {
                biased;
                fault = &mut ended => Err(fault),
                next = parts.next() => next?,
            };
            Some((next.map(Bytes::from).map_err(ApiError::from), (parts, ended)))
        });
    HttpResponse::Ok()
        .content_type(media_type)
        .insert_header(description_header(&description))
        .streaming(parts)
}

/// Returns the header that describes a download or a session.
pub(crate) fn description_header(description: &impl Serialize) -> (&'static str, String) {
    // JSON escapes all other control characters, which a header must not have.
    (DESCRIPTION, String::from_utf8_lossy(&line(description)).trim_end().replace('\x7f', "\\u007f"))
}

pub(crate) fn line(value: &impl Serialize) -> Bytes {
    let mut line = serde_json::to_vec(value).expect("the keys of every map in a reply are strings");
    line.push(b'\n');
    line.into()
}

/// Interval at which a stream looks at what is not in the state, such as the loss of the leader.
pub(crate) const POLL_EVERY: Duration = Duration::from_secs(1);
