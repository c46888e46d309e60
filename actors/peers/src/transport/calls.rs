//! Client side of RPC: tracks the open calls and streams to one peer.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jaco_wire::peer::{FRAME_MAX, Frame, Method, Outcome, Request, STREAM_WINDOW};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::timeout;

use crate::transport::config::Limits;
use crate::transport::outbox::{Outbox, Outgoing};
use crate::transport::peer::Peer;
use crate::transport::shared::lock;

/// Upper bound of the bytes that a frame adds to its payload.
const ENVELOPE: usize = 64;

/// Failure of a call or stream.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The node is not a member or cannot be reached. The call was not sent.
    #[error("the node cannot be reached")]
    Unreachable,
    /// The call may have taken effect.
    #[error("the node did not answer in time")]
    Timeout,
    /// The call was rejected for the given reason.
    #[error("the node refused: {0}")]
    Refused(String),
    /// The limit of open calls is reached on either side.
    #[error("too many calls are open")]
    TooMany,
    /// The call may have taken effect.
    #[error("the connection ended before the answer")]
    Closed,
}

pub(super) type Answer = Result<Vec<u8>, CallError>;

/// Channel to the caller that waits for a response.
#[derive(Debug)]
enum Waiter {
    Call(oneshot::Sender<Answer>),
    Stream(mpsc::Sender<Answer>),
}

#[derive(Debug)]
struct Open {
    waiter: Waiter,
    /// The request was handed to the connection.
    sent: bool,
    _slot: OwnedSemaphorePermit,
}

/// State of the RPC connection to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Link {
    /// Connected, connecting, or ready to connect.
    Usable,
    /// The last attempt failed; calls fail immediately until the back-off ends.
    Resting,
    /// The peer is no longer a member.
    Gone,
}

#[derive(Debug)]
struct State {
    link: Link,
    next_id: u64,
    open: BTreeMap<u64, Open>,
}

/// Open calls to one peer, and the queue to the task that sends them.
#[derive(Debug)]
pub(super) struct Calls {
    state: Mutex<State>,
    slots: Arc<Semaphore>,
    outbox: Outbox,
}

impl Calls {
    pub(super) fn new(limits: &Limits) -> (Calls, mpsc::UnboundedReceiver<Outgoing>) {
        let (outbox, requests) = Outbox::new(limits.call_bytes);
        let state = State { link: Link::Usable, next_id: 1, open: BTreeMap::new() };
        let slots = Arc::new(Semaphore::new(limits.calls));
        (Calls { state: Mutex::new(state), slots, outbox }, requests)
    }

    fn begin(
        &self,
        waiter: Waiter,
        method: Method,
        payload: Vec<u8>,
        timeout_ms: u64,
    ) -> Result<u64, CallError> {
        if payload.len() > FRAME_MAX - ENVELOPE {
            return Err(CallError::Refused("the payload is too large".into()));
        }
        let mut state = lock(&self.state);
        if state.link != Link::Usable {
            return Err(CallError::Unreachable);
        }
        let slot = self.slots.clone().try_acquire_owned().map_err(|_| CallError::TooMany)?;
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
        state.open.insert(id, Open { waiter, sent: false, _slot: slot });
        Ok(id)
    }

    /// Marks a request as sent. Returns false if it was cancelled in the meantime.
    pub(super) fn mark_sent(&self, id: u64) -> bool {
        lock(&self.state).open.get_mut(&id).map(|open| open.sent = true).is_some()
    }

    /// Completes a call or ends a stream.
    //~ complete
    pub(super) fn answered(&self, id: u64, outcome: Outcome) {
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
    pub(super) fn fail_all(&self, link: Link) {
        let mut state = lock(&self.state);
        if state.link != Link::Gone {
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
        if state.link == Link::Resting {
            state.link = Link::Usable;
        }
    }

    /// Fails all open and future requests.
    pub(super) fn close(&self) {
        self.fail_all(Link::Gone);
    }

    /// Cancels a request whose caller is gone, and notifies the peer if it was sent.
    fn abandon(&self, id: u64) {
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
    fn end(self, answer: Answer) {
        match self {
            Waiter::Call(answered) => drop(answered.send(answer)),
            Waiter::Stream(items) => drop(items.try_send(answer)),
        }
    }
}

/// Cancels its request when dropped.
#[derive(Debug)]
pub(super) struct InProgress {
    peer: Arc<Peer>,
    id: u64,
}

impl InProgress {
    pub(super) fn grant(&self, items: u32) {
        self.peer.calls.grant(self.id, items);
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        self.peer.calls.abandon(self.id);
    }
}

/// Sends a request and waits for the response.
pub(super) async fn call(
    peer: Arc<Peer>,
    method: Method,
    payload: Vec<u8>,
    patience: Duration,
) -> Answer {
    let (answered, answer) = oneshot::channel();
    let ms = u64::try_from(patience.as_millis()).unwrap_or(u64::MAX);
    let id = peer.calls.begin(Waiter::Call(answered), method, payload, ms)?;
    let _in_progress = InProgress { peer, id };
    match timeout(patience, answer).await {
        Ok(answer) => answer.unwrap_or(Err(CallError::Closed)),
        Err(_) => Err(CallError::Timeout),
    }
}

/// The receiving state of an open stream.
#[derive(Debug)]
pub(super) struct Opened {
    /// No item follows an error.
    pub(super) items: mpsc::Receiver<Answer>,
    pub(super) in_progress: InProgress,
}

pub(super) fn open_stream(
    peer: Arc<Peer>,
    method: Method,
    payload: Vec<u8>,
) -> Result<Opened, CallError> {
    // One more than the window, so that a final error always fits.
    let window = usize::try_from(STREAM_WINDOW).unwrap_or(1);
    let (sender, items) = mpsc::channel(window + 1);
    let id = peer.calls.begin(Waiter::Stream(sender), method, payload, 0)?;
    Ok(Opened { items, in_progress: InProgress { peer, id } })
}
