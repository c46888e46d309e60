//! The timing of a singleton's lease, which the node and the leader must agree on.
//!
//! A node renews its lease with a linearizable read that shows it up. So the last renewal began
//! before the node was declared down, and each side can count on its own clock from there.

use std::time::Duration;

/// From the start of the last renewal until the node sends the stop signal.
pub const STOP_AFTER: Duration = Duration::from_secs(10);

/// From the start of the last renewal until the container's processes are killed.
pub const KILL_AFTER: Duration = Duration::from_secs(15);

/// From the moment the leader sees the node down until it starts the singleton elsewhere. The
/// margin over [`KILL_AFTER`] covers clock drift and the kill itself.
pub const FAIL_OVER_AFTER: Duration = Duration::from_secs(17);
