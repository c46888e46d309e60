//! Configuration of the runtime core: the node's identity, limits and timeouts.

use jaco_model::entity::Capacity;
use jaco_model::{ClusterId, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Static facts about this node.
#[derive(Clone, Debug)]
pub struct Host {
    pub node: NodeId,
    /// The cluster whose containers it owns.
    pub cluster: ClusterId,
    /// Advertised peer address; empty if there is no peer port.
    pub address: String,
    /// Host and port of its API; empty while there is none.
    pub api_address: String,
    /// Version of the daemon.
    pub version: String,
    /// Capacity that is excluded from placement.
    pub reserved: Capacity,
    /// Labels from the node's configuration.
    pub labels: BTreeMap<String, String>,
}

/// Limits and timeouts. The defaults are the production values.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Counts images.
    pub max_concurrent_pulls: usize,
    /// Counts both creates and starts.
    pub max_concurrent_starts: usize,
    /// Further creates and starts, one for each service that has none in flight.
    pub reserved_starts: usize,
    /// Interval between full observations of the engine.
    pub observe_every: Duration,
    /// Time without a response before the node reports `engine_unavailable`.
    pub engine_timeout: Duration,
    /// Time without a response before replicas that no longer serve are reported as lost, and retired
    /// ones are stopped without the engine.
    pub engine_loss_after: Duration,
    /// Time after which a pull counts as failed and releases its permit.
    pub pull_timeout: Duration,
    /// Time during which transitions are batched into one report.
    pub report_window: Duration,
    /// Mean time between two reports of one instance.
    pub report_gap: Duration,
    /// Reports that an instance may make without that gap after it was quiet.
    pub report_burst: u32,
    /// The time after which a container without a check is ready although a declared port is
    /// closed.
    pub port_wait: Duration,
    /// Time that a replica may stay degraded before it is restarted.
    pub unhealthy_grace: Duration,
    /// Initial and maximum back-off after failures: of a container that crashes, of a request to the
    /// engine, and of the removal of an orphan.
    pub retry: (Duration, Duration),
    /// Time that a replica must stay ready before its restart back-off is reset.
    pub backoff_reset_after: Duration,
    /// Minimum drain time of a retired replica, in which the ingress on every node stops sending it
    /// new traffic. The stop signal follows once its connections have closed and no new ones arrive,
    /// or after the service's `drain_timeout`.
    pub drain: Duration,
    /// JACO's firewall isolates deployments, and containers wait for [`crate::Input::Isolation`].
    /// If false, only the engine's own isolation applies.
    pub needs_isolation: bool,
    /// The gateway of each network runs a DNS responder, which containers use.
    pub has_dns: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            max_concurrent_pulls: 4,
            max_concurrent_starts: 16,
            reserved_starts: 4,
            observe_every: Duration::from_secs(30),
            engine_timeout: Duration::from_secs(10),
            engine_loss_after: Duration::from_secs(60),
            pull_timeout: Duration::from_mins(10),
            report_window: Duration::from_millis(100),
            report_gap: Duration::from_secs(1),
            report_burst: 6,
            port_wait: Duration::from_secs(5),
            unhealthy_grace: Duration::from_secs(30),
            retry: (Duration::from_secs(1), Duration::from_mins(5)),
            backoff_reset_after: Duration::from_mins(10),
            drain: Duration::from_secs(1),
            needs_isolation: false,
            has_dns: false,
        }
    }
}
