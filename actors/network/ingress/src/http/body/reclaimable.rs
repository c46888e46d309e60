//! A request body that can be taken back from hyper's HTTP/2 client.
//!
//! If the upstream rejects a request before any of its body was read, the request can be retried
//! whatever its method.

use super::Body;
use super::error::BodyError;
use super::expect_continue::{ContinueGate, ContinueWaiter};
use bytes::Bytes;
use hyper::body::{Body as _, Frame, SizeHint};
use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

/// The handle through which the body is reclaimed.
pub(crate) struct BodyHandle {
    body: Rc<RefCell<Option<Body>>>,
    gate: Option<Arc<ContinueGate>>,
}

impl BodyHandle {
    /// Wraps a body. `continue_timeout` is set if the client waits for `100 Continue`.
    pub(crate) fn new(
        body: Body,
        continue_timeout: Option<Duration>,
    ) -> (BodyHandle, ReclaimableBody) {
        let body = Rc::new(RefCell::new(Some(body)));
        let gate = continue_timeout.map(|_| Arc::<ContinueGate>::default());
        let waiter = gate
            .clone()
            .zip(continue_timeout)
            .map(|(gate, continue_timeout)| ContinueWaiter::new(gate, continue_timeout));
        (BodyHandle { body: body.clone(), gate }, ReclaimableBody { body, waiter })
    }

    /// Takes the body away from the sending side.
    pub(crate) fn reclaim(&self) -> Option<Body> {
        self.body.borrow_mut().take()
    }

    /// Returns the gate if the client waits for `100 Continue`.
    pub(crate) fn gate(&self) -> Option<Arc<ContinueGate>> {
        self.gate.clone()
    }
}

/// The side that is passed to hyper.
pub(crate) struct ReclaimableBody {
    body: Rc<RefCell<Option<Body>>>,
    waiter: Option<ContinueWaiter>,
}

impl ReclaimableBody {
    pub(crate) fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        if let Some(waiter) = &mut self.waiter {
            match ready!(waiter.poll(cx)) {
                Ok(()) => self.waiter = None,
                Err(error) => return Poll::Ready(Some(Err(error))),
            }
        }
        match self.body.borrow_mut().as_mut() {
            Some(body) => Pin::new(body).poll_frame(cx),
            // The body was reclaimed; hyper drops this side with the failed stream.
            None => Poll::Pending,
        }
    }

    pub(crate) fn is_end_stream(&self) -> bool {
        self.body.borrow().as_ref().is_some_and(Body::is_end_stream)
    }

    pub(crate) fn size_hint(&self) -> SizeHint {
        self.body.borrow().as_ref().map_or_else(SizeHint::new, Body::size_hint)
    }
}
