//! Firewall options from the node's configuration, and the timing of the core.

use std::collections::BTreeSet;
use std::time::Duration;

/// Firewall options that come from the node's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Ports of this host that containers may reach.
    pub host_ports: BTreeSet<u16>,
    /// TCP ports on which this node's ingress listens for all clients.
    pub ingress_ports: BTreeSet<u16>,
    /// Denies containers access to the cloud metadata address.
    pub block_metadata: bool,
    /// As [`Policy::may_write_headers`](crate::Policy::may_write_headers).
    pub may_write_headers: bool,
    /// Ports of nodes that containers must not reach.
    pub control_ports: BTreeSet<u16>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            host_ports: BTreeSet::new(),
            ingress_ports: BTreeSet::new(),
            block_metadata: false,
            may_write_headers: true,
            // JACO's own ports, WireGuard, the Docker API (plain and TLS), and Swarm.
            control_ports: [7000, 7001, 51820, 2375, 2376, 2377].into(),
        }
    }
}

/// Intervals and limits of the core. The daemon uses the defaults.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Quiet period after a change before the policy is recomputed.
    pub debounce: Duration,
    /// Maximum delay that debouncing adds to a change.
    pub debounce_max: Duration,
    /// Time between two read-backs of the whole table.
    pub read_every: Duration,
    /// Minimum time between two full writes, in case another process keeps changing the table.
    pub repair_gap: Duration,
    /// Initial back-off after a failure. It doubles with each failure.
    pub retry_first: Duration,
    /// Maximum back-off.
    pub retry_limit: Duration,
    /// If element updates fail for this long, the whole table is rewritten.
    pub rewrite_after: Duration,
    /// If the table is missing for this long, the node counts as exposed.
    pub exposed_after: Duration,
    /// Minimum time between two repair reports.
    pub report_every: Duration,
    /// Number of consecutive read or write conflicts that are retried without back-off.
    pub immediate_retries: u32,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            debounce: Duration::from_millis(10),
            debounce_max: Duration::from_millis(50),
            read_every: Duration::from_secs(30),
            repair_gap: Duration::from_millis(100),
            retry_first: Duration::from_secs(1),
            retry_limit: Duration::from_secs(30),
            rewrite_after: Duration::from_secs(30),
            exposed_after: Duration::from_secs(10),
            report_every: Duration::from_secs(60),
            immediate_retries: 5,
        }
    }
}
