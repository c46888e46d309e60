//! State that outlives connections: [`Shared`] by all workers, and [`Worker`] for each thread.

use super::config::Config;
use super::downstream::connection_limits::ConnectionLimiter;
use super::lifecycle::{Health, Phase};
use super::request::basic_auth::Authenticator;
use super::telemetry::access_log::AccessLogger;
use super::telemetry::counters::{Counters, Rejections};
use super::telemetry::request_metrics::RequestMetrics;
use super::tls::certificates::CertificateResolver;
use super::tls::session_tickets::Ticketer;
use super::upstream::connect::UpstreamTls;
use super::upstream::pool::Pool;
use super::upstream::registry::{RouteCache, UpstreamRegistry};
use crate::holds::Holds;
use arc_swap::ArcSwap;
use jaco_ingress_core::Table;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use tokio::sync::watch;

/// State shared by all workers.
pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) table: ArcSwap<Table>,
    pub(crate) certificates: Arc<CertificateResolver>,
    pub(crate) tickets: Arc<Ticketer>,
    pub(crate) counters: Counters,
    /// Metrics of requests that matched no route.
    pub(crate) unrouted: RequestMetrics,
    pub(crate) rejections: Rejections,
    pub(crate) access_log: AccessLogger,
    pub(crate) registry: UpstreamRegistry,
    pub(crate) holds: Holds,
    pub(crate) authenticator: Authenticator,
    pub(crate) limiter: Arc<ConnectionLimiter>,
    pub(crate) upstream_tls: UpstreamTls,
    /// The phase of the connections to the entry's address. Only they have receivers.
    pub(super) entry_phase: watch::Sender<Phase>,
    pub(super) health: AtomicU8,
}

impl Shared {
    pub(crate) fn health(&self) -> Health {
        match self.health.load(Ordering::Relaxed) {
            0 => Health::Starting,
            1 => Health::Ready,
            _ => Health::Draining,
        }
    }

    pub(super) fn set_health(&self, health: Health) {
        self.health.store(health as u8, Ordering::Relaxed);
    }
}

/// State of one worker thread, shared by its connections.
pub(crate) struct Worker {
    pub(crate) shared: Arc<Shared>,
    pub(crate) pool: Rc<Pool>,
    pub(crate) tls: Arc<rustls::ServerConfig>,
    pub(crate) phase: watch::Receiver<Phase>,
    pub(crate) routes: Rc<RouteCache>,
    pub(super) random: Cell<u64>,
}

impl Worker {
    /// Returns the same state for one connection to the entry's address, with the phase of those.
    pub(super) fn at_entry(&self) -> Worker {
        Worker {
            shared: self.shared.clone(),
            pool: self.pool.clone(),
            tls: self.tls.clone(),
            phase: self.shared.entry_phase.subscribe(),
            routes: self.routes.clone(),
            random: Cell::new(self.random() | 1),
        }
    }

    pub(crate) fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    /// Returns a non-cryptographic random number (xorshift*).
    pub(crate) fn random(&self) -> u64 {
        let mut x = self.random.get();
        x ^= x << 13;
        x ^= x >> 7;
        x ^= x << 17;
        self.random.set(x);
        x.wrapping_mul(0x2545_F491_4F6C_DD1D)
    }
}
