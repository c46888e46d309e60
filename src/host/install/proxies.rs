//! Ends the proxy processes that no daemon will end.

use jaco_kit::error_chain;
use jaco_proxy::{Proxies, Stop};
use std::path::Path;

/// The stop without a daemon. Clients get the default of `ingress.stop_timeout`.
const STOP: Stop = Stop { lame_duck_ms: 0, timeout_ms: 5_000 };

/// Stops the proxies that a daemon has left when it died or got SIGTERM. The error is a warning.
pub(super) fn stop_proxies(run_dir: &Path) -> Result<(), String> {
    let stopped = Proxies::below(run_dir).stop_all(STOP);
    stopped.map_err(|error| format!("`jacod proxy` may still run: {}", error_chain(&error)))
}
