//! Client side of RPC: tracks the open calls to one peer.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jaco_wire::peer::{Frame, Method, Outcome, Request};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::timeout;

use crate::transport::call_error::{CallError, CallResult, PAYLOAD_MAX};
use crate::transport::config::Limits;
use crate::transport::outbox::{Outbox, Outgoing};
use crate::transport::peer::Peer;
use crate::transport::shared::lock;

#[derive(Debug)]
struct PendingRequest {
    /// Leads to the caller, unless that is gone.
    waiter: oneshot::Sender<CallResult>,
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
        // Each request has at most one cancellation waiting.
        let (outbox, requests) = Outbox::new(limits.call_bytes, limits.calls);
        let state = State { link: ConnectionState::Usable, next_id: 1, open: BTreeMap::new() };
        let permits = Arc::new(Semaphore::new(limits.calls));
        (Calls { state: Mutex::new(state), permits, reserved: limits.calls / 32, outbox }, requests)
    }

    fn begin(
        &self,
        waiter: oneshot::Sender<CallResult>,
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
        if !self.outbox.try_push(Frame::Call(request)) {
            return Err(CallError::TooMany);
        }
        state.open.insert(id, PendingRequest { waiter, sent: false, _permit: permit });
        Ok(id)
    }

    /// Marks a request as sent. Returns false if it was cancelled in the meantime.
    pub(super) fn mark_sent(&self, id: u64) -> bool {
        lock(&self.state).open.get_mut(&id).map(|open| open.sent = true).is_some()
    }

    pub(super) fn complete(&self, id: u64, outcome: Outcome) {
        let Some(open) = lock(&self.state).open.remove(&id) else { return };
        drop(open.waiter.send(CallError::check(outcome)));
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
            drop(open.waiter.send(Err(why)));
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
    peer: &Peer,
    method: Method,
    payload: Vec<u8>,
    time_limit: Duration,
) -> CallResult {
    let (sender, response) = oneshot::channel();
    let ms = u64::try_from(time_limit.as_millis()).unwrap_or(u64::MAX);
    let id = peer.calls.begin(sender, method, payload, ms)?;
    let _guard = CancelOnDrop { calls: &peer.calls, id };
    match timeout(time_limit, response).await {
        Ok(response) => response.unwrap_or(Err(CallError::Closed)),
        Err(_) => Err(CallError::Timeout),
    }
}
