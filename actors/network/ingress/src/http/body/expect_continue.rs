//! `Expect: 100-continue` (RFC 9110, 10.1.1): lets the upstream decide if it wants the request
//! body.
//!
//! hyper sends `100 Continue` as soon as a body is polled, so the body stays unread until the
//! upstream has decided. HTTP/2 clients get no interim response, but their body is held in the same
//! way. Other interim responses are not forwarded.

use super::error::BodyError;
use crate::http::local_reply::LocalReply;
use hyper::header::EXPECT;
use hyper::{Request, StatusCode, Version};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::time::Sleep;

/// Shortens the wait for HTTP/2 upstreams, whose `100 Continue` hyper does not report. The
/// remainder is enough for them to reject a request by its head.
const HTTP2_TIMEOUT_DIVISOR: u32 = 10;

/// Returns true if the client waits for `100 Continue`. Removes an `Expect` header that has no
/// effect.
///
/// # Errors
/// Returns a 417 reply for any other expectation.
pub(crate) fn is_expected<B>(request: &mut Request<B>, has_body: bool) -> Result<bool, LocalReply> {
    let mut values = request.headers().get_all(EXPECT).iter().peekable();
    if values.peek().is_none() {
        return Ok(false);
    }
    let is_known = values.all(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue"));
    let is_http10 = request.version() < Version::HTTP_11;
    if !is_known && !is_http10 {
        return Err(LocalReply::new(StatusCode::EXPECTATION_FAILED, "expectation"));
    }
    let expects_continue = has_body && !is_http10;
    if !expects_continue {
        request.headers_mut().remove(EXPECT);
    }
    Ok(expects_continue)
}

/// Returns the time to wait for `100 Continue`. Many servers ignore `Expect` and wait for the body.
pub(crate) fn timeout(timeout: Duration, is_http2: bool) -> Duration {
    if is_http2 { timeout / HTTP2_TIMEOUT_DIVISOR } else { timeout }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    /// The upstream has not responded yet.
    #[default]
    Closed,
    /// The body may be sent.
    Open,
    /// A final response arrived before the body was sent.
    Refused,
    /// That response has ended.
    Finished,
}

/// Holds back a request body until an HTTP/2 upstream has had time to reject it.
#[derive(Debug, Default)]
pub(crate) struct ContinueGate(Mutex<(State, Option<Waker>)>);

impl ContinueGate {
    fn lock(&self) -> MutexGuard<'_, (State, Option<Waker>)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn transition(&self, from: State, to: State) -> bool {
        let mut inner = self.lock();
        let applies = inner.0 == from;
        if applies {
            inner.0 = to;
            if let Some(waker) = inner.1.take() {
                waker.wake();
            }
        }
        applies
    }

    /// Releases the body, unless a response has already arrived.
    pub(crate) fn open(&self) {
        self.transition(State::Closed, State::Open);
    }

    /// Records a final response. If the body is still held, it will never be sent, and the returned
    /// guard must live until the response ends.
    pub(crate) fn on_response(self: Arc<Self>) -> Option<UnsentBodyGuard> {
        self.transition(State::Closed, State::Refused).then_some(UnsentBodyGuard(self))
    }
}

/// Fails an unsent request body when dropped, which resets its upstream stream.
#[derive(Debug)]
pub(crate) struct UnsentBodyGuard(Arc<ContinueGate>);

impl Drop for UnsentBodyGuard {
    fn drop(&mut self) {
        self.0.transition(State::Refused, State::Finished);
    }
}

/// The body's side of a [`ContinueGate`].
#[derive(Debug)]
pub(crate) struct ContinueWaiter {
    gate: Arc<ContinueGate>,
    continue_timeout: Duration,
    /// Starts at the first poll, after the head has been sent.
    timer: Option<Pin<Box<Sleep>>>,
}

impl ContinueWaiter {
    /// Creates a waiter that opens the gate after the timeout.
    pub(crate) fn new(gate: Arc<ContinueGate>, continue_timeout: Duration) -> ContinueWaiter {
        ContinueWaiter { gate, continue_timeout, timer: None }
    }

    /// Completes when the body may be sent.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BodyError>> {
        let state = {
            let mut inner = self.gate.lock();
            inner.1 = Some(cx.waker().clone());
            inner.0
        };
        match state {
            State::Open => return Poll::Ready(Ok(())),
            State::Finished => return Poll::Ready(Err(BodyError::Aborted)),
            State::Refused => return Poll::Pending,
            State::Closed => {}
        }
        let continue_timeout = self.continue_timeout;
        let timer =
            self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(continue_timeout)));
        if timer.as_mut().poll(cx).is_pending() {
            return Poll::Pending;
        }
        self.gate.open();
        Poll::Ready(Ok(()))
    }
}
