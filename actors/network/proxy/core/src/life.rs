//! The life of one proxy process.
//!
//! | from | event | to |
//! |---|---|---|
//! | active | `retire`, or its daemon is silent | retired |
//! | retired | its last connection has ended | exited |
//! | any | `stop` | exited |

use jaco_kit_core::Mono;
use std::time::Duration;

/// The silence of its daemon after which a proxy retires.
pub const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The same while its daemons answer but have no table, as during the wait for a leader. With
/// [`LAST_REQUESTS`] it stays below the 60 s after which another container may get an address.
const WITHOUT_TABLE_MAX: Duration = Duration::from_secs(55);

/// The time in which the connections of a retired proxy may still begin a request.
pub const LAST_REQUESTS: Duration = Duration::from_secs(2);

/// The phase of a proxy, with the times that end it.
#[derive(Clone, Copy, Debug)]
pub enum Life {
    Active {
        /// The last message of a daemon.
        contact: Mono,
        /// The last message of a daemon that had a table. `None` while the proxy has none.
        table_contact: Option<Mono>,
    },
    Retired {
        since: Mono,
    },
}

impl Life {
    pub fn new(now: Mono) -> Life {
        Life::Active { contact: now, table_contact: None }
    }

    /// Records a message from a daemon of the proxy's own build. `has_table` is true if that
    /// daemon keeps the proxy's table current.
    pub fn record_contact(&mut self, now: Mono, has_table: bool) {
        if let Life::Active { contact, table_contact } = self {
            *contact = now;
            if has_table {
                *table_contact = Some(now);
            }
        }
    }

    /// Returns the time at which an active proxy must retire by itself.
    pub fn deadline(&self) -> Option<Mono> {
        let Life::Active { contact, table_contact } = self else { return None };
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
}
