//! The life of one proxy process.
//!
//! | from | event | to |
//! |---|---|---|
//! | active | `retire` | retired |
//! | active, with other nodes | its daemon is silent | retired |
//! | active, on the only node | another daemon runs, and is silent | retired |
//! | retired | its last connection has ended | exited |
//! | any | `stop` | exited |

use jaco_kit_core::Mono;
use std::time::Duration;

/// The silence of its daemon after which a proxy retires.
pub const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The same while its daemons answer but have no table, as during the wait for a leader. With
/// [`LAST_REQUESTS`] it stays below the 60 s after which another container may get an address.
const WITHOUT_TABLE_MAX: Duration = Duration::from_secs(55);

/// A daemon sends a ping each second.
const PINGS_MISSED: Duration = Duration::from_secs(2);

/// The time in which the connections of a retired proxy may still begin a request.
pub const LAST_REQUESTS: Duration = Duration::from_secs(2);

/// Tells the successive daemons of a host apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DaemonId(pub u64);

/// The phase of a proxy, with the times that end it.
#[derive(Clone, Copy, Debug)]
pub enum Life {
    Active {
        /// The last message of a daemon.
        contact: Mono,
        /// The last message of a daemon that had a table. `None` while the proxy has none.
        table_contact: Option<Mono>,
        /// The last daemon, if its cluster had one node. Only a later one can outdate the table.
        alone_with: Option<DaemonId>,
        /// A later daemon that runs, and the start of its silence.
        successor: Option<(DaemonId, Mono)>,
    },
    Retired {
        since: Mono,
    },
}

impl Life {
    pub fn new(now: Mono) -> Life {
        Life::Active { contact: now, table_contact: None, alone_with: None, successor: None }
    }

    /// Records a message from a daemon of the proxy's own build. `has_table` is true if that
    /// daemon keeps the proxy's table current.
    pub fn record_contact(&mut self, now: Mono, has_table: bool) {
        if let Life::Active { contact, table_contact, successor, .. } = self {
            *successor = None;
            *contact = now;
            if has_table {
                *table_contact = Some(now);
            }
        }
    }

    /// Records the proxy's daemon if its cluster has one node, and otherwise `None`.
    pub fn set_alone_with(&mut self, daemon: Option<DaemonId>) {
        if let Life::Active { alone_with, .. } = self {
            *alone_with = daemon;
        }
    }

    /// Returns true if the deadline depends on [`Life::record_running`].
    pub fn is_left_alone(&self, now: Mono) -> bool {
        let Life::Active { contact, alone_with, .. } = self else { return false };
        alone_with.is_some() && now.since(*contact) >= PINGS_MISSED
    }

    /// Records the daemon that runs on the host.
    pub fn record_running(&mut self, now: Mono, running: Option<DaemonId>) {
        let Life::Active { alone_with, successor, .. } = self else { return };
        if running == *alone_with {
            *successor = None;
        } else if running != successor.map(|(daemon, _)| daemon) {
            *successor = running.map(|daemon| (daemon, now));
        }
    }

    /// Returns the time at which an active proxy must retire by itself, if there is one.
    pub fn deadline(&self) -> Option<Mono> {
        let Life::Active { contact, table_contact, alone_with, successor } = self else {
            return None;
        };
        if alone_with.is_some() {
            return successor.map(|(_, since)| since.plus(SILENCE_MAX));
        }
        let silent_at = contact.plus(SILENCE_MAX);
        Some(table_contact.map_or(silent_at, |at| silent_at.min(at.plus(WITHOUT_TABLE_MAX))))
    }

    /// Returns false if the proxy was retired before.
    pub fn retire(&mut self, now: Mono) -> bool {
        let is_active = matches!(self, Life::Active { .. });
        if is_active {
            *self = Life::Retired { since: now };
        }
        is_active
    }

    pub fn retired_for(&self, now: Mono) -> Option<Duration> {
        match self {
            Life::Active { .. } => None,
            Life::Retired { since } => Some(now.since(*since)),
        }
    }

    /// Returns true if the process must exit.
    pub fn is_finished(&self, connections: u64) -> bool {
        matches!(self, Life::Retired { .. }) && connections == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn daemons_without_a_table_keep_an_old_one_in_use_only_for_a_while() {
        let mut life = Life::new(Mono(0));
        life.record_contact(Mono(100_000), false);
        assert_eq!(life.deadline(), Some(Mono(130_000)), "it has no table that could age");
        life.record_contact(Mono(101_000), true);
        assert_eq!(life.deadline(), Some(Mono(131_000)));
        life.record_contact(Mono(110_000), false);
        assert_eq!(life.deadline(), Some(Mono(140_000)));
        life.record_contact(Mono(139_000), false);
        assert_eq!(life.deadline(), Some(Mono(156_000)));
    }

    #[test]
    fn retirement_is_never_undone_and_lasts_as_long_as_a_connection() {
        let mut life = Life::new(Mono(0));
        assert!(!life.is_finished(0));
        assert!(life.retire(Mono(1_000)));
        life.record_contact(Mono(2_000), true);
        assert!(!life.retire(Mono(3_000)));
        assert_eq!(life.retired_for(Mono(4_000)), Some(Duration::from_secs(3)));
        assert_eq!(life.deadline(), None);
        assert!(!life.is_finished(1) && life.is_finished(0));
    }

    fn on_the_only_node() -> Life {
        let mut life = Life::new(Mono(0));
        life.record_contact(Mono(0), true);
        life.set_alone_with(Some(DaemonId(1)));
        life
    }

    #[test]
    fn the_only_node_serves_while_its_daemon_is_frozen_or_dead() {
        let mut life = on_the_only_node();
        for running in [Some(DaemonId(1)), None] {
            life.record_running(Mono(3_600_000), running);
            assert_eq!(life.deadline(), None);
        }
        life.record_running(Mono(3_601_000), Some(DaemonId(2)));
        life.record_contact(Mono(3_602_000), false);
        assert_eq!(life.deadline(), None, "the next daemon adopts it");
    }

    #[test]
    fn a_daemon_that_ignores_the_proxy_retires_it_unless_it_crashes_first() {
        let mut life = on_the_only_node();
        for (at, running, deadline) in [
            (100_000, Some(2), Some(130_000)),
            (110_000, Some(2), Some(130_000)),
            (120_000, Some(3), Some(150_000)),
            (140_000, None, None),
        ] {
            assert!(life.is_left_alone(Mono(at)));
            life.record_running(Mono(at), running.map(DaemonId));
            assert_eq!(life.deadline(), deadline.map(Mono), "{at}");
        }
    }

    #[test]
    fn a_second_node_brings_the_limit_back() {
        let mut life = on_the_only_node();
        life.set_alone_with(None);
        life.record_running(Mono(10_000), None);
        assert_eq!(life.deadline(), Some(Mono(30_000)));
    }
}
