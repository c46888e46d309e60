//! The HTTP/1.1 client for upstreams (RFC 9112).
//!
//! A connection carries one request at a time and is driven by that request's task. Only the
//! request body has its own task, because an upstream may respond while it is still reading. See
//! ADR 0023.

mod answer;
mod head;
mod upload;
mod wire;

pub(super) use answer::Answer;
pub(super) use wire::{Scratch, Wire};

use super::body::Body;
use super::body_timeout::Upload;
use super::headers::Said;
use super::pool::Home;
use bytes::Bytes;
use head::{Coding, Head};
use hyper::body::Body as _;
use hyper::http::{request, response};
use hyper::{Method, StatusCode};
use jaco_ingress_core::request::response::Length;
use std::future::poll_fn;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::Instant;
use upload::Uploading;

/// Maximum length of a response head.
const LONGEST: usize = 64 * 1024;

/// The response violates the protocol.
#[derive(Clone, Copy, Debug)]
struct Invalid;

/// The parameters of one attempt.
pub(super) struct Ask<'a> {
    pub(super) parts: &'a request::Parts,
    /// Pre-encoded forwarding headers that are not in the header map.
    pub(super) said: Option<&'a Said>,
    /// Taken when the upload starts.
    pub(super) body: &'a mut Option<Body>,
    pub(super) upload: &'a Upload,
    pub(super) began: Instant,
    /// Timeout for the response head, excluding time spent waiting for the client. Zero disables
    /// it.
    pub(super) within: Duration,
    /// The wait for `100 Continue`, if the client expects it. Many servers never send one (RFC
    /// 9110, 10.1.1).
    pub(super) thinks: Option<Duration>,
    pub(super) home: Home,
}

/// The response to one attempt.
pub(super) struct Reply {
    pub(super) parts: response::Parts,
    pub(super) body: Body,
    /// The connection after `101 Switching Protocols`.
    pub(super) switched: Option<Wire>,
}

/// The reason that an attempt produced no response.
pub(super) enum Failed {
    /// No byte reached an application.
    Unsent,
    /// The upstream did not process the request: it refused the stream or never asked for the body.
    Refused,
    /// The upstream may have processed the request. Holds the reason code.
    Lost(&'static str),
    Late,
}

const RESET_REASON: &str = "upstream_reset";
const RESET: Failed = Failed::Lost(RESET_REASON);
const INVALID: Failed = Failed::Lost("upstream_invalid");

/// Sends a request and waits for the final response head.
pub(super) async fn exchange(mut wire: Wire, ask: Ask<'_>) -> Result<Reply, Failed> {
    let length = match &*ask.body {
        Some(body) if !body.is_end_stream() => body.size_hint().exact(),
        _ => Some(0),
    };
    let coding = Coding::of(&ask.parts.method, length);
    send_head(&wire, &ask, coding).await?;
    let (to_head, mut uploading) = (ask.parts.method == Method::HEAD, None);
    let Ask { body, upload, within, began, thinks, home, .. } = ask;
    let has_body = length != Some(0);
    let thinks = thinks.filter(|_| has_body);
    let mut patient = Patient { began, upload, within, thinks };
    loop {
        if has_body && patient.thinks.is_none() && uploading.is_none() {
            uploading = body.take().map(|body| upload::begin(&wire, body, coding));
        }
        let read = poll_fn(|cx| {
            if uploading.as_mut().is_some_and(|uploading| uploading.is_broken(cx)) {
                return Poll::Ready(Err(RESET));
            }
            patient.poll(&mut wire, to_head, home.scratch(), cx)
        });
        match read.await {
            Ok(Event::Head(head, rest)) if is_final(&head) => {
                let is_unsent = patient.thinks.is_some();
                return Ok(reply(wire, *head, rest, uploading, is_unsent, home));
            }
            Ok(Event::Head(head, rest)) => {
                wire.unread(&rest);
                patient.thinks =
                    patient.thinks.filter(|_| head.parts.status != StatusCode::CONTINUE);
            }
            Ok(Event::Thought) => patient.thinks = None,
            // The upstream never received the body, so it cannot have processed the request.
            Err(Failed::Lost(RESET_REASON)) if patient.thinks.is_some() => {
                return Err(Failed::Refused);
            }
            Err(failed) => return Err(failed),
        }
    }
}

fn is_final(head: &Head) -> bool {
    let status = head.parts.status;
    !status.is_informational() || status == StatusCode::SWITCHING_PROTOCOLS
}

/// Encodes and sends the request head.
async fn send_head(wire: &Wire, ask: &Ask<'_>, coding: Coding) -> Result<(), Failed> {
    let scratch = ask.home.scratch();
    // Taken instead of borrowed, because other tasks may run while the write is pending.
    let mut out = scratch.out.take();
    head::write(&mut out, ask.parts, ask.said, coding);
    let mut sent = 0;
    let outcome = poll_fn(|cx| {
        while sent < out.len() {
            sent += ready!(wire.poll_write(cx, &out[sent..]))?;
        }
        wire.poll_flush(cx)
    });
    let outcome = outcome.await;
    out.clear();
    scratch.out.set(out);
    outcome.map_err(|_| if sent == 0 { Failed::Unsent } else { RESET })
}

/// The result of waiting for a response head.
enum Event {
    Head(Box<Head>, Bytes),
    /// No `100 Continue` arrived in time.
    Thought,
}

/// Waits for a response head under the applicable timeout.
struct Patient<'a> {
    began: Instant,
    upload: &'a Upload,
    within: Duration,
    /// Set while waiting for `100 Continue`.
    thinks: Option<Duration>,
}

impl Patient<'_> {
    fn poll(
        &self,
        wire: &mut Wire,
        to_head: bool,
        scratch: &Scratch,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Event, Failed>> {
        if let Poll::Ready(read) = wire.poll_head(cx, to_head, scratch) {
            return Poll::Ready(read.map(|(head, rest)| Event::Head(Box::new(head), rest)));
        }
        if let Some(thinks) = self.thinks {
            ready!(wire.patience.poll(cx, self.began + thinks));
            return Poll::Ready(Ok(Event::Thought));
        }
        if self.within.is_zero() {
            return Poll::Pending;
        }
        loop {
            let until = self.upload.service_awaited(self.began) + self.within;
            ready!(wire.patience.poll(cx, until));
            // Upload progress may have extended the deadline.
            if self.upload.service_awaited(self.began) + self.within <= until {
                return Poll::Ready(Err(Failed::Late));
            }
        }
    }
}

/// Builds the response from its head. `is_unsent` is true if the upstream responded without asking
/// for the request body.
fn reply(
    mut wire: Wire,
    head: Head,
    rest: Bytes,
    uploading: Option<Uploading>,
    is_unsent: bool,
    mut home: Home,
) -> Reply {
    let Head { parts, length, stays, idle } = head;
    if let Some(idle) = idle {
        home.keep_for(idle);
    }
    if parts.status == StatusCode::SWITCHING_PROTOCOLS {
        wire.unread(&rest);
        return Reply { parts, body: Body::own(""), switched: Some(wire) };
    }
    let stays = stays && !is_unsent;
    let is_whole = matches!(length, Length::Known(length) if rest.len() as u64 >= length);
    let is_sent = uploading.as_ref().is_none_or(Uploading::is_whole);
    // Fast path: the whole body arrived with the head.
    if let Length::Known(length) = length
        && is_whole
        && is_sent
    {
        // Surplus bytes after the body make the connection unusable.
        if stays && rest.len() as u64 == length {
            home.take_back(wire);
        }
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        return Reply { parts, body: Body::own(rest.slice(..length)), switched: None };
    }
    wire.unread(&rest);
    let answer = Answer::new(wire, length, uploading, stays.then_some(home));
    Reply { parts, body: Body::of_replica(answer), switched: None }
}
