//! Startup errors, health status and shutdown phases of the proxy.

use std::io;
use std::time::Duration;
use tokio::sync::watch;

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
    /// The listeners are closed. Active requests have this long to finish.
    Stopping(Duration),
}

impl Phase {
    /// Completes when the proxy stops accepting connections.
    pub(crate) async fn stopping(mut phase: watch::Receiver<Phase>) {
        // An error means that all handles were dropped, which also stops the proxy.
        let _ = phase.wait_for(|phase| matches!(phase, Phase::Stopping(_))).await;
    }

    /// Completes when the proxy starts draining or stopping.
    pub(crate) async fn draining(mut phase: watch::Receiver<Phase>) {
        let _ = phase.wait_for(|phase| !matches!(phase, Phase::Serving)).await;
    }
}
