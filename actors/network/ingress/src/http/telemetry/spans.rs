//! The spans of a sampled request. Other requests keep their `traceparent` as it came.

use crate::http::headers::set;
use hyper::StatusCode;
use hyper::header::{HeaderMap, HeaderName};
use jaco_ingress_core::Endpoint;
use jaco_model::TraceContext;
use jaco_traces::{Attribute, Span, SpanType, Tracer};

/// Starts `ingress.request` if tracing is on and the request is sampled.
#[inline]
pub(crate) fn start_request(headers: &mut HeaderMap) -> Option<Span> {
    let tracer = Tracer::installed().filter(|tracer| tracer.samples())?;
    let header = headers.get(TraceContext::HEADER);
    let parent = header.and_then(|value| TraceContext::parse(value.to_str().ok()?));
    if parent.is_none() {
        // It belongs to another trace than the new one.
        headers.remove("tracestate");
    }
    Some(tracer.span(SpanType::Request, "", parent))
}

/// Starts `upstream.attempt`, and makes it the parent of the replica's spans.
#[cold]
pub(crate) fn start_attempt(request: &Span, replica: &Endpoint, headers: &mut HeaderMap) -> Span {
    let mut span = request.child(SpanType::Attempt);
    span.set_instance(&replica.instance);
    span.set(Attribute::Address, &replica.address.to_string());
    set(headers, HeaderName::from_static(TraceContext::HEADER), &span.context().to_string());
    span
}

/// Sets the status of the response. A server error fails the span, with `reason` if there is one.
#[cold]
pub(crate) fn set_status(span: &mut Span, status: StatusCode, reason: &str) {
    span.set_number(Attribute::Status, status.as_u16().into());
    if status.is_server_error() {
        span.fail(if reason.is_empty() { status.as_str() } else { reason });
    }
}
