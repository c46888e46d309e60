//! Ends the proxy processes that no daemon will end.

use jaco_kit::error_chain;
use jaco_proxy::{Proxies, Stop};
use jaco_release::Version;
use std::path::Path;

/// The last version whose daemon serves routes and ports itself.
const LAST_WITHOUT_PROXY: &str = "v0.6.0";

/// The stop without a daemon. Clients get the default of `ingress.stop_timeout`.
const STOP: Stop = Stop { lame_duck_ms: 0, timeout_ms: 5_000 };

/// Stops the proxies that a daemon has left when it died or got SIGTERM. The error is a warning.
pub(super) fn stop_proxies(run_dir: &Path) -> Result<(), String> {
    let stopped = Proxies::below(run_dir).stop_all(STOP);
    stopped.map_err(|error| format!("`jacod proxy` may still run: {}", error_chain(&error)))
}

/// Retires the proxies if the daemon that runs now has this `version` and cannot replace them. They
/// would otherwise serve their old routes beside it, until they retire by themselves.
pub(super) fn retire_for(version: &str, run_dir: &Path) {
    if lacks_proxy(version) {
        // After a failure, they do so within 30 s.
        let _ = Proxies::below(run_dir).retire_all();
    }
}

fn lacks_proxy(version: &str) -> bool {
    let version = Version::parse(version);
    version.is_some() && version <= Version::parse(LAST_WITHOUT_PROXY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_version_that_is_known_to_be_old_lacks_the_proxy() {
        for old in ["v0.1.0", "v0.6.0-rc.1", "v0.6.0"] {
            assert!(lacks_proxy(old), "{old}");
        }
        for other in [jaco_release::VERSION, "v0.10.0", "v1.0.0", ""] {
            assert!(!lacks_proxy(other), "{other}");
        }
    }
}
