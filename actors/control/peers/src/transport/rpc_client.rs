//! Client side of RPC: tracks the open calls and streams to one peer.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jaco_wire::peer::{Frame, Method, Outcome, Request, STREAM_WINDOW};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::timeout;

use crate::transport::call_error::{CallError, CallResult, PAYLOAD_MAX};
use crate::transport::config::Limits;
use crate::transport::outbox::{Outbox, Outgoing};
use crate::transport::peer::Peer;
use crate::transport::shared::lock;
use crate::transport::stream::ItemSender;

/// Credit is returned to the sender of a stream after this many consumed items.
const CREDIT_BATCH: u32 = STREAM_WINDOW / 2;

/// A request has at most one cancellation and the credit for one window waiting. Later requests
/// wait behind those frames, so they add none.
const SMALL_FRAMES_PER_CALL: usize = 1 + (STREAM_WINDOW / CREDIT_BATCH) as usize;

/// Channel to the caller that waits for a response.
#[derive(Debug)]
enum Waiter {
    Call(oneshot::Sender<CallResult>),
    Stream(mpsc::Sender<CallResult>),
}

#[derive(Debug)]
struct PendingRequest {
    waiter: Waiter,
    /// The request was handed to the connection.
    sent: bool,
    _permit: OwnedSemaphorePermit,
}

/// State of the RPC connection to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnectionState {
    /// Connected, connecting, or ready to connect.
    Usable,
    /// The last attempt failed; calls fail immediately until the back-off ends.
    BackingOff,
    /// The peer is no longer a member.
    Removed,
}

#[derive(Debug)]
struct State {
    link: ConnectionState,
    next_id: u64,
    open: BTreeMap<u64, PendingRequest>,
}

/// Open calls to one peer, and the queue to the task that sends them.
#[derive(Debug)]
pub(super) struct Calls {
    state: Mutex<State>,
    permits: Arc<Semaphore>,
    /// Permits that only probes get, so that a flood of writes does not make the peer a suspect.
    reserved: usize,
    outbox: Outbox,
}

impl Calls {
    pub(super) fn new(limits: &Limits) -> (Calls, mpsc::Receiver<Outgoing>) {
        let (outbox, requests) =
            Outbox::new(limits.call_bytes, limits.calls * SMALL_FRAMES_PER_CALL);
        let state = State { link: ConnectionState::Usable, next_id: 1, open: BTreeMap::new() };
        let permits = Arc::new(Semaphore::new(limits.calls));
        (Calls { state: Mutex::new(state), permits, reserved: limits.calls / 32, outbox }, requests)
    }

    fn begin(
        &self,
        waiter: Waiter,
        method: Method,
        payload: Vec<u8>,
        timeout_ms: u64,
    ) -> Result<u64, CallError> {
        if payload.len() > PAYLOAD_MAX {
            return Err(CallError::Refused("the payload is too large".into()));
        }
        let mut state = lock(&self.state);
        if state.link != ConnectionState::Usable {
            return Err(CallError::Unreachable);
        }
        if method != Method::Ping && self.permits.available_permits() <= self.reserved {
            return Err(CallError::TooMany);
        }
        let permit = self.permits.clone().try_acquire_owned().map_err(|_| CallError::TooMany)?;
        let id = state.next_id;
        state.next_id += 1;
        let request = Request { id, method: method.number(), payload, timeout_ms };
        let frame = match &waiter {
            Waiter::Call(_) => Frame::Call(request),
            Waiter::Stream(_) => Frame::OpenStream(request),
        };
        if !self.outbox.try_push(frame) {
            return Err(CallError::TooMany);
        }
        state.open.insert(id, PendingRequest { waiter, sent: false, _permit: permit });
        Ok(id)
    }

    /// Marks a request as sent. Returns false if it was cancelled in the meantime.
    pub(super) fn mark_sent(&self, id: u64) -> bool {
        lock(&self.state).open.get_mut(&id).map(|open| open.sent = true).is_some()
    }

    /// Completes a call or ends a stream.
    pub(super) fn complete(&self, id: u64, outcome: Outcome) {
        let Some(open) = lock(&self.state).open.remove(&id) else { return };
        match (open.waiter, CallError::check(outcome)) {
            // Dropping the sender ends the stream without an error.
            (Waiter::Stream(_), Ok(_)) => {}
            (waiter, result) => waiter.end(result),
        }
    }

    /// Passes an item to the reader of a stream. Returns false if the peer had no credit for it.
    pub(super) fn item(&self, id: u64, payload: Vec<u8>) -> bool {
        let state = lock(&self.state);
        match state.open.get(&id).map(|open| &open.waiter) {
            Some(Waiter::Stream(items)) => {
                // The last position in the channel is reserved for a final error.
                let window_left = items.capacity() > 1;
                // A closed channel is not a violation: the dropped reader sends a cancellation.
                window_left
                    && !matches!(
                        items.try_send(Ok(payload)),
                        Err(mpsc::error::TrySendError::Full(_))
                    )
            }
            Some(Waiter::Call(_)) => false,
            // Items may still be in flight after a cancellation.
            None => true,
        }
    }

    /// Fails all open requests and sets the state of the connection.
    pub(super) fn fail_all(&self, link: ConnectionState) {
        let mut state = lock(&self.state);
        if state.link != ConnectionState::Removed {
            state.link = link;
        }
        let open = std::mem::take(&mut state.open);
        drop(state);
        for open in open.into_values() {
            // Callers rely on `Unreachable` meaning that the request had no effect.
            let why = if open.sent { CallError::Closed } else { CallError::Unreachable };
            open.waiter.end(Err(why));
        }
    }

    /// Accepts requests again after a back-off.
    pub(super) fn set_usable(&self) {
        let mut state = lock(&self.state);
        if state.link == ConnectionState::BackingOff {
            state.link = ConnectionState::Usable;
        }
    }

    /// Fails all open and future requests.
    pub(super) fn close(&self) {
        self.fail_all(ConnectionState::Removed);
    }

    /// Cancels a request whose caller is gone, and notifies the peer if it was sent.
    fn cancel(&self, id: u64) {
        let open = lock(&self.state).open.remove(&id);
        if open.is_some_and(|open| open.sent) {
            self.outbox.push_small(Frame::Cancel { id });
        }
    }
}

impl Waiter {
    /// Delivers the final result, unless the caller is gone.
    fn end(self, response: CallResult) {
        match self {
            Waiter::Call(sender) => drop(sender.send(response)),
            Waiter::Stream(items) => drop(items.try_send(response)),
        }
    }
}

/// Cancels its request when dropped.
struct CancelOnDrop<'c> {
    calls: &'c Calls,
    id: u64,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        self.calls.cancel(self.id);
    }
}

/// Sends a request and waits for the response.
pub(super) async fn call(
    peer: Arc<Peer>,
    method: Method,
    payload: Vec<u8>,
    time_limit: Duration,
) -> CallResult {
    let (sender, response) = oneshot::channel();
    let ms = u64::try_from(time_limit.as_millis()).unwrap_or(u64::MAX);
    let id = peer.calls.begin(Waiter::Call(sender), method, payload, ms)?;
    let _guard = CancelOnDrop { calls: &peer.calls, id };
    match timeout(time_limit, response).await {
        Ok(response) => response.unwrap_or(Err(CallError::Closed)),
        Err(_) => Err(CallError::Timeout),
    }
}

/// Receives a stream from a peer older than 0.6, with credit-based flow control.
pub(super) async fn stream(
    peer: Arc<Peer>,
    method: Method,
    payload: Vec<u8>,
    output: &ItemSender,
) -> Result<(), CallError> {
    // One more than the window, so that a final error always fits.
    let (sender, mut items) = mpsc::channel(STREAM_WINDOW as usize + 1);
    let id = peer.calls.begin(Waiter::Stream(sender), method, payload, 0)?;
    let _guard = CancelOnDrop { calls: &peer.calls, id };
    loop {
        for _ in 0..CREDIT_BATCH {
            let Some(item) = items.recv().await else { return Ok(()) };
            output.send(Some(Ok(item?))).await.map_err(|_| CallError::Closed)?;
        }
        peer.calls.outbox.push_small(Frame::Credit { id, items: CREDIT_BATCH });
    }
}
