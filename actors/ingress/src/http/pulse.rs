//! Activity of a downstream connection, shared by its stream, its requests and its serving task.

use super::crowd::{Place, Seat, Young};
use jaco_ingress_core::request::framing::Wrong;
use jaco_kit_core::Mono;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Waker;
use tokio::sync::Notify;

/// Request counts, flags and permits of one connection.
#[derive(Debug)]
pub(super) struct Pulse {
    /// Released with the last reference to the connection, which may be held by a tunnel.
    _held: (Place, Option<Seat>),
    /// Released at the first request.
    young: Mutex<Option<Young>>,
    running: AtomicU32,
    begun: AtomicU64,
    is_tunnel: AtomicBool,
    wrong: AtomicU8,
    /// The reader that waits for earlier responses before it reports a framing error.
    waiter: Mutex<Option<Waker>>,
    /// End of the last request, in milliseconds on the monotonic clock.
    last: AtomicU64,
    rests: AtomicBool,
    ended: Notify,
}

/// Counts a request as active until dropped.
#[derive(Debug)]
pub(super) struct Beat(Arc<Pulse>);

impl Pulse {
    pub(super) fn new(place: Place, seat: Option<Seat>, young: Option<Young>) -> Pulse {
        Pulse {
            _held: (place, seat),
            young: Mutex::new(young),
            running: AtomicU32::default(),
            begun: AtomicU64::default(),
            is_tunnel: AtomicBool::default(),
            wrong: AtomicU8::default(),
            waiter: Mutex::default(),
            last: AtomicU64::default(),
            rests: AtomicBool::default(),
            ended: Notify::new(),
        }
    }

    pub(super) fn begin(self: &Arc<Self>) -> Beat {
        self.running.fetch_add(1, Ordering::Relaxed);
        if self.begun.fetch_add(1, Ordering::Relaxed) == 0 {
            self.young.lock().unwrap_or_else(PoisonError::into_inner).take();
        }
        Beat(self.clone())
    }

    /// Records the end of a request, which restarts the idle timeout.
    pub(super) fn is_over(&self, now: Mono) {
        self.last.store(now.0, Ordering::Relaxed);
    }

    /// Returns the time at which the last request ended.
    pub(super) fn last(&self) -> Mono {
        Mono(self.last.load(Ordering::Relaxed))
    }

    pub(super) fn running(&self) -> u32 {
        self.running.load(Ordering::Relaxed)
    }

    /// Marks the connection as upgraded, which disables the framing checks.
    pub(super) fn becomes_tunnel(&self) {
        self.is_tunnel.store(true, Ordering::Relaxed);
    }

    /// Returns the error that stopped reading from the client.
    pub(super) fn wrong(&self) -> Option<Wrong> {
        match self.wrong.load(Ordering::Relaxed) {
            0 => None,
            1 => Some(Wrong::Malformed),
            2 => Some(Wrong::LongTarget),
            3 => Some(Wrong::LongHeader),
            _ => Some(Wrong::Late),
        }
    }

    pub(super) fn stop(&self, wrong: Wrong) {
        let code = match wrong {
            Wrong::Malformed => 1,
            Wrong::LongTarget => 2,
            Wrong::LongHeader => 3,
            Wrong::Late => 4,
        };
        self.wrong.store(code, Ordering::Relaxed);
    }

    pub(super) fn is_tunnel(&self) -> bool {
        self.is_tunnel.load(Ordering::Relaxed)
    }

    /// Registers a waker for the end of the next request. It is woken only after a framing error.
    pub(super) fn wait(&self, waiter: &Waker) {
        *self.waiter.lock().unwrap_or_else(PoisonError::into_inner) = Some(waiter.clone());
    }

    /// Asks the serving task to park the connection.
    pub(super) fn may_rest(&self) {
        self.rests.store(true, Ordering::Relaxed);
    }

    /// Returns true once for each request to park the connection.
    pub(super) fn takes_rest(&self) -> bool {
        self.rests.swap(false, Ordering::Relaxed)
    }

    /// Asks the serving task to close the connection gracefully.
    pub(super) fn end(&self) {
        self.ended.notify_one();
    }

    /// Completes when a graceful close has been requested.
    pub(super) async fn ended(&self) {
        self.ended.notified().await;
    }

    /// Returns the number of requests started.
    pub(super) fn begun(&self) -> u64 {
        self.begun.load(Ordering::Relaxed)
    }
}

impl Drop for Beat {
    fn drop(&mut self) {
        self.0.running.fetch_sub(1, Ordering::Relaxed);
        if self.0.wrong.load(Ordering::Relaxed) > 0 {
            let waiter = self.0.waiter.lock().unwrap_or_else(PoisonError::into_inner).take();
            waiter.into_iter().for_each(Waker::wake);
        }
    }
}
