//! The settings of one raft member.

use std::time::Duration;

/// Configuration of [`crate::RaftCore`].
#[derive(Clone, Debug)]
pub struct Config {
    /// Own raft id: random, non-zero, never used before in this cluster.
    pub raft_id: u64,
    /// Raft heartbeat interval. The election timeout is 10 to 20 ticks.
    pub tick: Duration,
    /// Seed of the election timeouts; must differ between members.
    pub seed: u64,
    /// The time after the start in which the member does not campaign, unless it gets
    /// [`crate::Input::AllowCampaign`].
    pub campaign_delay: Duration,
    pub limits: Limits,
    pub snapshots: SnapshotPolicy,
    pub injected_bug: Option<crate::InjectedBug>,
}

impl Config {
    /// The settings of a member with the default limits and a tick of 100 ms.
    pub fn new(raft_id: u64, seed: u64) -> Config {
        Config {
            raft_id,
            tick: Duration::from_millis(100),
            seed,
            campaign_delay: Duration::ZERO,
            limits: Limits::default(),
            snapshots: SnapshotPolicy::default(),
            injected_bug: None,
        }
    }
}

/// Size limits of the core, in bytes unless noted.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The largest single command.
    pub command_max: usize,
    /// Number of proposals and messages queued during a disk write.
    pub queue_len_max: usize,
    /// Size of the proposals and messages queued during a disk write.
    pub queue_bytes_max: usize,
    /// Entries proposed but not yet committed.
    pub uncommitted_max: u64,
    /// Committed entries per `Ready`.
    pub committed_per_ready_max: u64,
    /// Entries per append message.
    pub message_max: u64,
    /// Number of unacknowledged appends per peer.
    pub inflight_messages_max: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            command_max: 1 << 20,
            queue_len_max: 4096,
            queue_bytes_max: 4 << 20,
            uncommitted_max: 4 << 20,
            committed_per_ready_max: 4 << 20,
            message_max: 64 << 10,
            inflight_messages_max: 256,
        }
    }
}

/// Thresholds for taking snapshots and compacting the log.
#[derive(Clone, Debug)]
pub struct SnapshotPolicy {
    /// Take a snapshot after this many applied entries.
    pub every_entries: u64,
    /// Lower bound of the log's byte limit, which follows the size of the latest snapshot. That
    /// many bytes of applied entries trigger a snapshot, and as many are kept for slow followers.
    pub log_bytes_min: u64,
    /// Upper bound of the log's byte limit.
    pub log_bytes_max: u64,
    /// A single-node cluster takes a snapshot this long after a change, because it has no peer to
    /// recover from if its log is damaged.
    pub lone_after: Duration,
    /// Minimum interval before a snapshot that `lone_after` triggers.
    pub lone_every: Duration,
    /// Minimum interval between snapshots.
    pub interval_min: Duration,
    /// Shorter minimum interval after a failed snapshot, if a peer needs it.
    pub interval_min_for_peers: Duration,
    /// Entries kept for slow followers, unless the byte limit is stricter.
    pub trailing_entries: u64,
}

impl Default for SnapshotPolicy {
    fn default() -> SnapshotPolicy {
        SnapshotPolicy {
            every_entries: 8_192,
            log_bytes_min: 512 << 10,
            log_bytes_max: 64 << 20,
            lone_after: Duration::from_hours(1),
            lone_every: Duration::from_hours(24),
            interval_min: Duration::from_secs(30),
            interval_min_for_peers: Duration::from_secs(1),
            trailing_entries: 10_240,
        }
    }
}
