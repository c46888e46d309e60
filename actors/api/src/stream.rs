//! Streaming responses, with one JSON object per line (NDJSON).

use crate::authenticate::token_ended;
use crate::hangup::hangup;
use actix_web::web::Bytes;
use actix_web::{HttpRequest, HttpResponse};
use futures_util::StreamExt;
use futures_util::stream::{self, LocalBoxStream};
use jaco_endpoints::reply::NDJSON;
use jaco_model::view::ErrorBody;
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

/// Streams `values` until they end or the client hangs up. If the caller's token ends first, the
/// last line is an [`ErrorBody`].
pub(crate) fn ndjson<L: Serialize + 'static>(
    values: LineStream<L>,
    http: &HttpRequest,
) -> HttpResponse {
    respond(values.map(|value| line(&value)).boxed_local(), http)
}

/// The part of [`ndjson`] that is not generic, to keep the binary small.
fn respond(lines: LineStream<Bytes>, http: &HttpRequest) -> HttpResponse {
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
    let lines = lines.map(Ok::<_, Infallible>).take_until(hangup(http));
    HttpResponse::Ok().content_type(NDJSON).streaming(lines)
}

fn line(value: &impl Serialize) -> Bytes {
    let mut line = serde_json::to_vec(value).expect("the keys of every map in a reply are strings");
    line.push(b'\n');
    line.into()
}

/// Interval at which a stream looks at what is not in the state, such as the loss of the leader.
pub(crate) const POLL_EVERY: Duration = Duration::from_secs(1);
