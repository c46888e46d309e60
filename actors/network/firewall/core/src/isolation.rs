//! Isolation status: tells the daemon if the firewall is verified to work.

use std::fmt;

/// Isolation status of this node. Containers may start only while it is available.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// The table was read back and is correct.
    Available,
    /// The table is not verified. Running containers continue, but no new ones start.
    Unavailable {
        reason: Reason,
        /// The table has been missing for `Settings::exposed_after`, so the node leaves routing.
        exposed: bool,
    },
}

/// The reason why isolation is unavailable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The table has not been written yet.
    Starting,
    /// Another process changed the table, and the repair is pending.
    Changed,
    /// The kernel rejected a write.
    Rejected(String),
    /// The kernel accepted the table, but the read-back differs.
    SelfTest(String),
    /// The table cannot be read.
    Unreadable(String),
}

impl Isolation {
    /// Returns true if containers may start.
    pub fn is_available(&self) -> bool {
        *self == Isolation::Available
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::Starting => f.write_str("the firewall is not installed yet"),
            Reason::Changed => f.write_str("another program changed the firewall"),
            Reason::Rejected(why) => write!(f, "the kernel rejected the firewall rules: {why}"),
            Reason::SelfTest(what) => {
                write!(f, "the firewall differs from what was written: {what}")
            }
            Reason::Unreadable(why) => write!(f, "the firewall cannot be read: {why}"),
        }
    }
}
