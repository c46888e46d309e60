//! `Expect: 100-continue` (RFC 9110, 10.1.1): lets the upstream decide if it wants the request
//! body.
//!
//! hyper sends `100 Continue` as soon as a body is polled, so the body stays unread until the
//! upstream has decided. HTTP/2 clients get no interim response, but their body is held in the same
//! way. Other interim responses are not forwarded.

use super::answer::Refusal;
use super::body::Fault;
use hyper::header::EXPECT;
use hyper::{Request, StatusCode, Version};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::time::Sleep;

/// Shortens the wait for HTTP/2 upstreams, whose `100 Continue` hyper does not report. The
/// remainder is enough for them to reject a request by its head.
const UNSEEN: u32 = 10;

/// Returns true if the client waits for `100 Continue`. Removes an `Expect` header that has no
/// effect.
///
/// # Errors
/// Returns a 417 reply for any other expectation.
pub(super) fn of<B>(request: &mut Request<B>, has_body: bool) -> Result<bool, Refusal> {
    let mut values = request.headers().get_all(EXPECT).iter().peekable();
    if values.peek().is_none() {
        return Ok(false);
    }
    let is_known = values.all(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue"));
    let is_old = request.version() < Version::HTTP_11;
    if !is_known && !is_old {
        return Err(Refusal::new(StatusCode::EXPECTATION_FAILED, "expectation"));
    }
    let waits = has_body && !is_old;
    if !waits {
        request.headers_mut().remove(EXPECT);
    }
    Ok(waits)
}

/// Returns the time to wait for `100 Continue`. Many servers ignore `Expect` and wait for the body.
pub(super) fn patience(longest: Duration, is_http2: bool) -> Duration {
    if is_http2 { longest / UNSEEN } else { longest }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    /// The upstream has not responded yet.
    #[default]
    Shut,
    /// The body may be sent.
    Open,
    /// A final response arrived before the body was sent.
    Refused,
    /// That response has ended.
    Over,
}

/// Holds back a request body until an HTTP/2 upstream has had time to reject it.
#[derive(Debug, Default)]
pub(super) struct Gate(Mutex<(State, Option<Waker>)>);

impl Gate {
    fn lock(&self) -> MutexGuard<'_, (State, Option<Waker>)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn turn(&self, from: State, to: State) -> bool {
        let mut inner = self.lock();
        let turns = inner.0 == from;
        if turns {
            inner.0 = to;
            if let Some(waker) = inner.1.take() {
                waker.wake();
            }
        }
        turns
    }

    /// Releases the body, unless a response has already arrived.
    pub(super) fn open(&self) {
        self.turn(State::Shut, State::Open);
    }

    /// Records a final response. If the body is still held, it will never be sent, and the returned
    /// guard must live until the response ends.
    pub(super) fn answered(self: Arc<Self>) -> Option<Unasked> {
        self.turn(State::Shut, State::Refused).then_some(Unasked(self))
    }
}

/// Fails an unsent request body when dropped, which resets its upstream stream.
#[derive(Debug)]
pub(super) struct Unasked(Arc<Gate>);

impl Drop for Unasked {
    fn drop(&mut self) {
        self.0.turn(State::Refused, State::Over);
    }
}

/// The body's side of a [`ContinueGate`].
#[derive(Debug)]
pub(super) struct Hold {
    gate: Arc<Gate>,
    thinks: Duration,
    /// Starts at the first poll, after the head has been sent.
    timer: Option<Pin<Box<Sleep>>>,
}

impl Hold {
    /// Creates a waiter that opens the gate after the timeout.
    pub(super) fn new(gate: Arc<Gate>, thinks: Duration) -> Hold {
        Hold { gate, thinks, timer: None }
    }

    /// Completes when the body may be sent.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Fault>> {
        let state = {
            let mut inner = self.gate.lock();
            inner.1 = Some(cx.waker().clone());
            inner.0
        };
        match state {
            State::Open => return Poll::Ready(Ok(())),
            State::Over => return Poll::Ready(Err(Fault::Gone)),
            State::Refused => return Poll::Pending,
            State::Shut => {}
        }
        let thinks = self.thinks;
        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(thinks)));
        if timer.as_mut().poll(cx).is_pending() {
            return Poll::Pending;
        }
        self.gate.open();
        Poll::Ready(Ok(()))
    }
}
