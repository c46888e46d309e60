//! Periodic checks of host state that other programs can change: iptables, port 53 and addresses.

use super::Hub;
use crate::logging;
use jaco_kit::task;
use jaco_membership::Addresses;
use jaco_runtime_core::{Condition, Input};
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

impl Hub {
    /// Restores JACO's iptables rules, which the engine and host firewalls rewrite, and reports the
    /// node conditions that other programs cause.
    pub(crate) async fn watch_host(self) {
        let mut logged = None;
        loop {
            let outcome = task::blocking(jaco_firewall::add_exemptions).await;
            let error = outcome.err().map(|error| logging::chain(&error));
            if error.is_some() && error != logged {
                tracing::warn!(target: "firewall", error, "overlay_exempt_failed");
            }
            self.send_to_runtime(Input::Condition(Condition::IptablesFailed, error.is_some()));
            logged = error;
            let is_taken = self
                .inner
                .borrow()
                .drivers
                .dns
                .as_ref()
                .is_some_and(jaco_dns::DriverHandle::is_port_taken);
            self.send_to_runtime(Input::Condition(Condition::DnsPortInUse, is_taken));
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Reports this node's addresses. If a name does not resolve, the previous addresses stay.
    pub(crate) async fn watch_addresses(self, addresses: Addresses, endpoint: String, port: u16) {
        let locate = move || addresses.locate(&endpoint, port);
        let mut is_failing = false;
        loop {
            let outcome = task::blocking(locate.clone()).await;
            let was_failing = std::mem::replace(&mut is_failing, outcome.is_err());
            match outcome {
                Ok((endpoints, others)) => {
                    self.send_to_runtime(Input::HostAddresses(endpoints, others))
                }
                Err(_) if was_failing => {}
                Err(error) => tracing::warn!(%error, "cannot resolve the name of this node"),
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    fn send_to_runtime(&self, input: Input) {
        self.inner.borrow().shells.runtime.send(input);
    }
}
