//! [`HostNetwork`]: the status of the firewall and the mesh, as far as containers depend on it.

use crate::Settings;
use crate::bridge::BridgeConfig;
use jaco_model::{ErrorCode, Fault};

/// MTU of bridges until the mesh reports one: Ethernet's 1500 bytes minus WireGuard's overhead.
const DEFAULT_MTU: u16 = 1420;

/// The last reports of the firewall and the mesh.
#[derive(Debug, Default)]
pub(crate) struct HostNetwork {
    isolation: Option<Result<(), Fault>>,
    mtu: Option<u16>,
}

impl HostNetwork {
    pub(crate) fn set_isolation(&mut self, status: Result<(), Fault>) {
        self.isolation = Some(status);
    }

    pub(crate) fn set_mtu(&mut self, mtu: u16) {
        self.mtu = Some(mtu);
    }

    pub(crate) fn bridge_config(&self, engine_version: &str, settings: &Settings) -> BridgeConfig {
        BridgeConfig {
            engine: engine_version.to_owned(),
            mtu: self.mtu.unwrap_or(DEFAULT_MTU),
            has_firewall: settings.needs_isolation,
        }
    }

    /// Returns a fault while the firewall is not ready, which blocks creates and starts.
    pub(crate) fn isolation_fault(&self, settings: &Settings) -> Option<Fault> {
        match &self.isolation {
            None if settings.needs_isolation => Some(no_firewall()),
            None | Some(Ok(())) => None,
            Some(Err(cause)) if cause.code == ErrorCode::IsolationUnavailable => {
                Some(cause.clone())
            }
            Some(Err(cause)) => Some(no_firewall().with("reason", &cause.message)),
        }
    }
}

fn no_firewall() -> Fault {
    Fault::new(ErrorCode::IsolationUnavailable, "the firewall of this node is not in place")
}
