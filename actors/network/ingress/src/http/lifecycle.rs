//! Startup errors, health status, retirement and shutdown of the proxy.

use std::io;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Time at shutdown for the last bytes of an idle connection. It is short, because the listeners are
/// already closed.
pub(crate) const LINGER: Duration = Duration::from_millis(50);

/// An error from starting the proxy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Creating a thread or runtime, or reading random bytes, failed.
    #[error("cannot start the proxy")]
    System(#[from] io::Error),
    /// rustls rejected the configuration.
    #[error("cannot configure TLS")]
    Tls(#[from] rustls::Error),
}

/// The status that the health endpoint reports to load balancers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Health {
    /// No routing table has arrived yet.
    Starting,
    Ready,
    /// The proxy is shutting down.
    Draining,
}

/// The stage of graceful shutdown.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Phase {
    Serving,
    /// New connections are still served, but clients are asked to disconnect.
    Draining,
    /// Only for connections to the entry's address, which is about to move. Clients are asked to
    /// disconnect, streams and tunnels end, and idle connections close at this time.
    Leaving(Instant),
    /// The listeners are closed, and no request begins from this time on. Active requests, streams
    /// and tunnels have no time limit.
    Retired(Instant),
    /// The listeners are closed. Active requests have this long to finish.
    Stopping(Duration),
}

impl Phase {
    pub(crate) fn is_serving(self) -> bool {
        matches!(self, Phase::Serving)
    }

    pub(crate) fn keeps_idle_connections(self) -> bool {
        matches!(self, Phase::Serving | Phase::Draining)
    }

    /// Returns true if the proxy has been retired for so long that its table may lack a guard.
    pub(crate) fn refuses_requests(self) -> bool {
        matches!(self, Phase::Retired(last_request) if Instant::now() >= last_request)
    }

    /// Completes when the connections that have no request must close.
    pub(crate) async fn closing(mut phase: watch::Receiver<Phase>) {
        let reached =
            phase.wait_for(|phase| !phase.keeps_idle_connections()).await.map(|phase| *phase);
        if let Ok(Phase::Leaving(last_request) | Phase::Retired(last_request)) = reached {
            // Boxed, because each idle connection holds this future.
            let _ = Box::pin(tokio::time::timeout_at(last_request, Phase::stopping(phase))).await;
        }
    }

    /// Completes when streams and tunnels must end.
    pub(crate) async fn ending_streams(mut phase: watch::Receiver<Phase>) {
        let ends_streams = |phase: &Phase| matches!(phase, Phase::Leaving(_) | Phase::Stopping(_));
        let _ = phase.wait_for(ends_streams).await;
    }

    /// Completes when the proxy stops.
    pub(crate) async fn stopping(mut phase: watch::Receiver<Phase>) {
        // An error means that all handles were dropped, which also stops the proxy.
        let _ = phase.wait_for(|phase| matches!(phase, Phase::Stopping(_))).await;
    }

    /// Completes when the proxy starts draining, leaves the address, retires or stops.
    pub(crate) async fn draining(mut phase: watch::Receiver<Phase>) {
        let _ = phase.wait_for(|phase| !phase.is_serving()).await;
    }
}
