//! Request holds: the proxies let visitors wait while a service is stopped on purpose (ADR 0137).
//!
//! A hold begins with a [`Quiesce`] of the node that is about to stop the replica, and goes on for as
//! long as the replicated state shows the service as away.

use crate::{DeploymentName, InstanceId, ServiceName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// The longest hold for one stop, and the longest wait of one request, by the clock of each node.
pub const MAX_HOLD: Duration = Duration::from_secs(30);

/// The age from which a running request is slow. Visitors are not held for the end of such a request.
pub const SLOW_AFTER: Duration = Duration::from_secs(2);

/// The time for which one [`Quiesce`] holds requests, unless it is repeated or the state takes over.
pub const QUIESCE_LASTS: Duration = Duration::from_secs(2);

/// The call to each proxy before a planned stop. It is answered with [`RunningRequests`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quiesce {
    /// The instance that is about to stop. A later call for it replaces this one.
    pub instance: InstanceId,
    pub deployment: DeploymentName,
    /// The service of that instance.
    pub service: ServiceName,
    /// The services with routes or published ports that need it. It may be one of them.
    pub affected: BTreeSet<ServiceName>,
    /// Hold new requests to the affected services. `false` releases them, and only counts.
    pub holds: bool,
}

/// The HTTP requests that the affected services are working on. WebSockets and other streams without
/// an end do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningRequests {
    /// Those younger than [`SLOW_AFTER`].
    pub n_recent: u32,
    pub n_slow: u32,
}

impl std::ops::Add for RunningRequests {
    type Output = RunningRequests;

    fn add(self, other: RunningRequests) -> RunningRequests {
        RunningRequests {
            n_recent: self.n_recent.saturating_add(other.n_recent),
            n_slow: self.n_slow.saturating_add(other.n_slow),
        }
    }
}

/// The use of the entry's address at a proxy that is asked to quiesce it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AddressUse {
    /// Requests are held, so the proxy goes on serving at the address.
    Holding,
    /// New connections wait, and open ones are being closed.
    Closing,
    /// New connections wait, and none is open.
    Idle,
}
