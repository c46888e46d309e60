//! Periodic checks of the parts of the host that other programs change without notice.

use super::{Hub, push_to};
use crate::daemon::address::Addresses;
use crate::daemon::logging;
use jaco_runtime_core::{Condition, Input};
use std::time::Duration;
use tokio::task::spawn_blocking;

const CHECK_EVERY: Duration = Duration::from_secs(10);

impl Hub {
    /// Keeps our rules in iptables, which the engine and firewalls rewrite, and reports the
    /// conditions that other programs cause.
    pub(crate) async fn watch_host(self) {
        let mut logged = None;
        while let Ok(outcome) = spawn_blocking(jaco_firewall::exempt).await {
            let error = outcome.err().map(|error| logging::chain(&error));
            if error.is_some() && error != logged {
                tracing::warn!(target: "firewall", error, "overlay_exempt_failed");
            }
            self.tell_runtime(Input::Condition(Condition::IptablesFailed, error.is_some()));
            logged = error;
            let is_taken = self
                .inner
                .borrow()
                .overlay
                .dns
                .as_ref()
                .is_some_and(jaco_dns::DriverHandle::is_port_taken);
            self.tell_runtime(Input::Condition(Condition::DnsPortInUse, is_taken));
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }

    /// Reports the addresses of this node. The last ones stay while a name does not resolve.
    pub(crate) async fn watch_addresses(self, addresses: Addresses, endpoint: String, port: u16) {
        let locate = move || addresses.locate(&endpoint, port);
        let mut is_failing = false;
        while let Ok(outcome) = spawn_blocking(locate.clone()).await {
            let was_failing = std::mem::replace(&mut is_failing, outcome.is_err());
            match outcome {
                Ok((endpoints, others)) => self.tell_runtime(Input::Located(endpoints, others)),
                Err(_) if was_failing => {}
                Err(error) => tracing::warn!(%error, "cannot resolve the name of this node"),
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }

    fn tell_runtime(&self, input: Input) {
        push_to(self.inner.borrow().links.runtime.as_ref(), input);
    }
}
