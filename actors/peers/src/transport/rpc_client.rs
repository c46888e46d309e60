//! Client side of RPC: tracks the open calls or streams of one connection.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jaco_wire::peer::{FRAME_MAX, Frame, Method, Outcome, Request, STREAM_WINDOW};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::timeout;

use crate::transport::outbox::{Outbox, Outgoing};
use crate::transport::shared::lock;

/// Upper bound of the bytes that a frame adds to its payload.
const FRAME_OVERHEAD: usize = 64;

/// Failure of a call or stream.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The node is not a member or cannot be reached. The call was not sent.
    #[error("the node cannot be reached")]
    Unreachable,
    /// The call may have taken effect.
    #[error("the node did not respond in time")]
    Timeout,
    /// The call was rejected for the given reason.
    #[error("the node rejected the request: {0}")]
    Refused(String),
    /// The limit of open calls or streams is reached on either side.
    #[error("too many calls are open")]
    TooMany,
    /// The call may have taken effect.
    #[error("the connection closed before the response")]
    Closed,
}

pub(super) type CallResult = Result<Vec<u8>, CallError>;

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

/// Open requests of one connection, and the queue to the task that sends them.
#[derive(Debug)]
pub(super) struct Calls {
    state: Mutex<State>,
    permits: Arc<Semaphore>,
    outbox: Outbox,
}

impl Calls {
    /// Allows `max` open requests and `bytes` of queued payload.
    pub(super) fn new(max: usize, bytes: u32) -> (Arc<Calls>, mpsc::UnboundedReceiver<Outgoing>) {
        let (outbox, requests) = Outbox::new(bytes);
        let state = State { link: ConnectionState::Usable, next_id: 1, open: BTreeMap::new() };
        let permits = Arc::new(Semaphore::new(max));
        (Arc::new(Calls { state: Mutex::new(state), permits, outbox }), requests)
    }

    fn begin(
        &self,
        waiter: Waiter,
        method: Method,
        payload: Vec<u8>,
        timeout_ms: u64,
    ) -> Result<u64, CallError> {
        if payload.len() > FRAME_MAX - FRAME_OVERHEAD {
            return Err(CallError::Refused("the payload is too large".into()));
        }
        let mut state = lock(&self.state);
        if state.link != ConnectionState::Usable {
            return Err(CallError::Unreachable);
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
        let is_stream = matches!(open.waiter, Waiter::Stream(_));
        open.waiter.end(match outcome {
            // Dropping the sender ends the stream without an error.
            Outcome::Done(_) if is_stream => return,
            Outcome::Done(payload) => Ok(payload),
            Outcome::Refused(reason) => Err(CallError::Refused(reason)),
            Outcome::TooMany => Err(CallError::TooMany),
            Outcome::UnknownMethod => Err(CallError::Refused("unknown method".into())),
        });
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

    pub(super) fn grant(&self, id: u64, items: u32) {
        if lock(&self.state).open.contains_key(&id) {
            self.outbox.push_small(Frame::Credit { id, items });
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
#[derive(Debug)]
pub(super) struct CancelOnDrop {
    calls: Arc<Calls>,
    id: u64,
}

impl CancelOnDrop {
    pub(super) fn grant(&self, items: u32) {
        self.calls.grant(self.id, items);
    }
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.calls.cancel(self.id);
    }
}

/// Sends a request and waits for the response.
pub(super) async fn call(
    calls: Arc<Calls>,
    method: Method,
    payload: Vec<u8>,
    time_limit: Duration,
) -> CallResult {
    let (sender, response) = oneshot::channel();
    let ms = u64::try_from(time_limit.as_millis()).unwrap_or(u64::MAX);
    let id = calls.begin(Waiter::Call(sender), method, payload, ms)?;
    let _guard = CancelOnDrop { calls, id };
    match timeout(time_limit, response).await {
        Ok(response) => response.unwrap_or(Err(CallError::Closed)),
        Err(_) => Err(CallError::Timeout),
    }
}

/// The receiving state of an open stream.
#[derive(Debug)]
pub(super) struct OpenStream {
    /// No item follows an error.
    pub(super) items: mpsc::Receiver<CallResult>,
    pub(super) guard: CancelOnDrop,
}

pub(super) fn open_stream(
    calls: Arc<Calls>,
    method: Method,
    payload: Vec<u8>,
) -> Result<OpenStream, CallError> {
    // One more than the window, so that a final error always fits.
    let window = usize::try_from(STREAM_WINDOW).unwrap_or(1);
    let (sender, items) = mpsc::channel(window + 1);
    let id = calls.begin(Waiter::Stream(sender), method, payload, 0)?;
    Ok(OpenStream { items, guard: CancelOnDrop { calls, id } })
}
