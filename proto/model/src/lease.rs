//! Timing of singleton leases, on which the node and the leader must agree.
//!
//! A node renews its lease with a linearizable read that shows the node as up. The last renewal
//! therefore started before the node was declared down, and each side can measure from there with
//! its own clock.

use std::time::Duration;

/// From the start of the last renewal until the node sends the stop signal.
pub const STOP_AFTER: Duration = Duration::from_secs(10);

/// From the start of the last renewal until the container's processes are killed.
pub const KILL_AFTER: Duration = Duration::from_secs(15);

/// From the moment the leader sees the node down until it starts the singleton elsewhere. The
/// margin over [`KILL_AFTER`] covers clock drift and the kill itself.
pub const FAIL_OVER_AFTER: Duration = Duration::from_secs(17);
