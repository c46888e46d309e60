//! Intervals, timeouts and thresholds of failure detection.

use std::time::Duration;

/// Settings of the liveness core. The daemon uses the defaults.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Time between two probes of one peer; longer than `probe_timeout`.
    pub probe_every: Duration,
    /// A probe without a reply within this time has failed. A later reply still counts.
    pub probe_timeout: Duration,
    /// Consecutive failed probes after which a peer is suspect.
    pub suspect_after: u32,
    /// Consecutive failed probes of every peer after which this node considers itself cut off.
    pub isolated_after: u32,
    /// Duration of continuous suspicion after which a peer is declared down.
    pub confirm_after: Duration,
    /// Replaces `confirm_after` in a two-node cluster; counted from the first failure.
    pub confirm_alone_after: Duration,
    /// Time without a reply after which a peer is silent. Impaired observers can report that too.
    pub silent_after: Duration,
    /// Consecutive failed probes that `confirm_alone_after` and `silent_after` also require.
    pub failures_min: u32,
    /// Age after which a heartbeat is ignored.
    pub heartbeat_ttl: Duration,
    /// A timer that fires later than this is a stall and makes the node impaired.
    pub late_after: Duration,
    /// Time for which a node stays impaired after a stall.
    pub impaired_for: Duration,
    /// Grace period of a peer that announced a restart.
    pub pause_max: Duration,
    /// Grace period of a new member until its first heartbeat.
    pub join_grace: Duration,
    /// Time for which a down node must reply and not be suspect before it is declared up.
    pub recover_after: Duration,
    /// Time between the end of one proposal about a node and the next.
    pub retry_after: Duration,
    /// Maximum number of observers per node.
    pub observers_max: usize,
    /// Maximum number of voters among them. Voters are chosen first.
    pub observer_voters_max: usize,
    /// Minimum number of peers that each node probes, so that it can detect its own isolation.
    pub targets_min: usize,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            probe_every: Duration::from_millis(500),
            probe_timeout: Duration::from_millis(400),
            suspect_after: 3,
            isolated_after: 2,
            confirm_after: Duration::from_millis(1_500),
            confirm_alone_after: Duration::from_secs(5),
            silent_after: Duration::from_secs(10),
            failures_min: 8,
            heartbeat_ttl: Duration::from_secs(2),
            late_after: Duration::from_millis(250),
            impaired_for: Duration::from_secs(2),
            pause_max: Duration::from_secs(30),
            join_grace: Duration::from_secs(10),
            recover_after: Duration::from_millis(500),
            retry_after: Duration::from_secs(1),
            observers_max: 8,
            observer_voters_max: 7,
            targets_min: 2,
        }
    }
}
