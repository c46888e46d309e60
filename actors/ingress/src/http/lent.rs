//! A request body that can be taken back from hyper's HTTP/2 client.
//!
//! If the upstream rejects a request before any of its body was read, the request can be retried
//! whatever its method.

use super::body::{Body, Fault};
use super::expect::{Gate, Hold};
use bytes::Bytes;
use hyper::body::{Body as _, Frame, SizeHint};
use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

/// The handle through which the body is reclaimed.
pub(super) struct Loan {
    body: Rc<RefCell<Option<Body>>>,
    gate: Option<Arc<Gate>>,
}

impl Loan {
    /// Wraps a body. `continue_timeout` is set if the client waits for `100 Continue`.
    pub(super) fn new(body: Body, thinks: Option<Duration>) -> (Loan, Lent) {
        let body = Rc::new(RefCell::new(Some(body)));
        let gate = thinks.map(|_| Arc::<Gate>::default());
        let hold = gate.clone().zip(thinks).map(|(gate, thinks)| Hold::new(gate, thinks));
        (Loan { body: body.clone(), gate }, Lent { body, hold })
    }

    /// Takes the body away from the sending side.
    pub(super) fn take_back(&self) -> Option<Body> {
        self.body.borrow_mut().take()
    }

    /// Returns the gate if the client waits for `100 Continue`.
    pub(super) fn gate(&self) -> Option<Arc<Gate>> {
        self.gate.clone()
    }
}

/// The side that is passed to hyper.
pub(super) struct Lent {
    body: Rc<RefCell<Option<Body>>>,
    hold: Option<Hold>,
}

impl Lent {
    pub(super) fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Fault>>> {
        if let Some(hold) = &mut self.hold {
            match ready!(hold.poll(cx)) {
                Ok(()) => self.hold = None,
                Err(fault) => return Poll::Ready(Some(Err(fault))),
            }
        }
        match self.body.borrow_mut().as_mut() {
            Some(body) => Pin::new(body).poll_frame(cx),
            // The body was reclaimed; hyper drops this side with the failed stream.
            None => Poll::Pending,
        }
    }

    pub(super) fn is_end_stream(&self) -> bool {
        self.body.borrow().as_ref().is_some_and(Body::is_end_stream)
    }

    pub(super) fn size_hint(&self) -> SizeHint {
        self.body.borrow().as_ref().map_or_else(SizeHint::new, Body::size_hint)
    }
}
