//! Activity of a downstream connection, shared by its stream, its requests and its serving task.

use super::connection_limits::{ClientPermit, HandshakePermit, NodePermit};
use jaco_ingress_core::request::framing::FramingError;
use jaco_kit_core::Mono;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Waker;
use tokio::sync::Notify;

/// Host of the placeholder request that replaces an invalid HTTP/1 request.
pub(crate) const PLACEHOLDER_HOST: &str = "stand-in.invalid";

/// Request counts, flags and permits of one connection.
#[derive(Debug, Default)]
pub(crate) struct ConnectionState {
    /// Released with the last reference to the connection, which may be held by a tunnel.
    _permits: (NodePermit, Option<ClientPermit>),
    /// Released at the first request.
    handshake_permit: Mutex<Option<HandshakePermit>>,
    running: AtomicU32,
    started: AtomicU64,
    is_tunnel: AtomicBool,
    framing_error: AtomicU8,
    /// The reader that waits for earlier responses before it reports a framing error.
    waiter: Mutex<Option<Waker>>,
    /// End of the last request, in milliseconds on the monotonic clock.
    last: AtomicU64,
    should_park: AtomicBool,
    ended: Notify,
}

/// Counts a request as active until dropped.
#[derive(Debug)]
pub(crate) struct ActiveRequest(Arc<ConnectionState>);

impl ConnectionState {
    pub(crate) fn new(
        node_permit: NodePermit,
        client_permit: Option<ClientPermit>,
        handshake_permit: Option<HandshakePermit>,
    ) -> ConnectionState {
        ConnectionState {
            _permits: (node_permit, client_permit),
            handshake_permit: Mutex::new(handshake_permit),
            ..ConnectionState::default()
        }
    }

    pub(crate) fn start_request(self: &Arc<Self>) -> ActiveRequest {
        self.running.fetch_add(1, Ordering::Relaxed);
        if self.started.fetch_add(1, Ordering::Relaxed) == 0 {
            self.handshake_permit.lock().unwrap_or_else(PoisonError::into_inner).take();
        }
        ActiveRequest(self.clone())
    }

    /// Records the end of a request, which restarts the idle timeout.
    pub(crate) fn record_request_end(&self, now: Mono) {
        self.last.store(now.0, Ordering::Relaxed);
    }

    /// Returns the time at which the last request ended.
    pub(crate) fn last_request_end(&self) -> Mono {
        Mono(self.last.load(Ordering::Relaxed))
    }

    pub(crate) fn running(&self) -> u32 {
        self.running.load(Ordering::Relaxed)
    }

    /// Marks the connection as upgraded, which disables the framing checks.
    pub(crate) fn set_tunnel(&self) {
        self.is_tunnel.store(true, Ordering::Relaxed);
    }

    /// Returns the error that stopped reading from the client.
    pub(crate) fn framing_error(&self) -> Option<FramingError> {
        match self.framing_error.load(Ordering::Relaxed) {
            0 => None,
            1 => Some(FramingError::Malformed),
            2 => Some(FramingError::LongTarget),
            3 => Some(FramingError::LongHeader),
            _ => Some(FramingError::Timeout),
        }
    }

    pub(crate) fn set_framing_error(&self, framing_error: FramingError) {
        let code = match framing_error {
            FramingError::Malformed => 1,
            FramingError::LongTarget => 2,
            FramingError::LongHeader => 3,
            FramingError::Timeout => 4,
        };
        self.framing_error.store(code, Ordering::Relaxed);
    }

    pub(crate) fn is_tunnel(&self) -> bool {
        self.is_tunnel.load(Ordering::Relaxed)
    }

    /// Registers a waker for the end of the next request. It is woken only after a framing error.
    pub(crate) fn register_waker(&self, waiter: &Waker) {
        *self.waiter.lock().unwrap_or_else(PoisonError::into_inner) = Some(waiter.clone());
    }

    /// Asks the serving task to park the connection.
    pub(crate) fn request_park(&self) {
        self.should_park.store(true, Ordering::Relaxed);
    }

    /// Returns true once for each request to park the connection.
    pub(crate) fn take_park_request(&self) -> bool {
        // This runs at every poll, and a load is much cheaper than a swap.
        self.should_park.load(Ordering::Relaxed) && self.should_park.swap(false, Ordering::Relaxed)
    }

    /// Asks the serving task to close the connection gracefully.
    pub(crate) fn request_close(&self) {
        self.ended.notify_one();
    }

    /// Completes when a graceful close has been requested.
    pub(crate) async fn close_requested(&self) {
        self.ended.notified().await;
    }

    /// Returns the number of requests started.
    pub(crate) fn started(&self) -> u64 {
        self.started.load(Ordering::Relaxed)
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        self.0.running.fetch_sub(1, Ordering::Relaxed);
        if self.0.framing_error.load(Ordering::Relaxed) > 0 {
            let waiter = self.0.waiter.lock().unwrap_or_else(PoisonError::into_inner).take();
            waiter.into_iter().for_each(Waker::wake);
        }
    }
}
