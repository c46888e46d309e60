//! Settings of the DNS core.

use std::time::Duration;

/// The longest time in seconds for which a client may use the address of a replica that has gone.
pub(crate) const TTL_MAX: u32 = 5;

/// The TTL of answers and the timers of listeners. Only the TTL is configurable.
#[derive(Clone, Debug)]
pub struct Settings {
    /// TTL of answers in seconds, from `dns.ttl` of `jacod.yaml`. It is cut at `TTL_MAX`.
    pub ttl: u32,
    /// Initial back-off after a socket failed to open; doubles each time. It is short because a
    /// bridge is created just after it appears in the state.
    pub retry_first: Duration,
    /// Maximum back-off.
    pub retry_limit: Duration,
    /// Interval between checks that open sockets are still bound to an existing bridge.
    pub check_interval: Duration,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            ttl: TTL_MAX,
            retry_first: Duration::from_millis(100),
            retry_limit: Duration::from_secs(5),
            check_interval: Duration::from_secs(5),
        }
    }
}
