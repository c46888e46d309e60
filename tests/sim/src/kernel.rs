//! Simulated kernel state: the firewall table and the WireGuard interface. Both survive a killed
//! daemon.

use crate::queue::Micros;
use jaco_firewall_core::{
    Delta, FirewallError, FirewallErrorKind, Ruleset, TableSnapshot, Written,
};
use jaco_netmesh_core::Installed;

/// Grace period in which containers may still start after the table was deleted. It covers the
/// notification, the mailbox, and an operation already in flight.
const NOTICED_WITHIN: Micros = 3 * crate::queue::SECOND;

/// The firewall table with its nftables generation, and the WireGuard interface.
#[derive(Debug)]
pub(crate) struct Kernel {
    table: Option<Ruleset>,
    generation: u32,
    /// Earliest time at which the daemon could detect that the table is missing.
    missing_since: Micros,
    /// The installed mesh configuration.
    pub(crate) tunnel: Installed,
}

impl Kernel {
    pub(crate) fn new() -> Kernel {
        Kernel { table: None, generation: 1, missing_since: 0, tunnel: Installed::default() }
    }

    pub(crate) fn table(&self) -> Option<&Ruleset> {
        self.table.as_ref()
    }

    pub(crate) fn write(&mut self, ruleset: &Ruleset) -> Written {
        self.table = Some(ruleset.clone());
        self.generation += 1;
        Written { generation: self.generation }
    }

    pub(crate) fn write_elements(
        &mut self,
        delta: &Delta,
        generation: u32,
    ) -> Result<Written, FirewallError> {
        let table = match &mut self.table {
            Some(table) if generation == self.generation => table,
            _ => {
                let message = "somebody else wrote in between".to_owned();
                return Err(FirewallError { kind: FirewallErrorKind::Conflict, message });
            }
        };
        delta.apply(table);
        self.generation += 1;
        Ok(Written { generation: self.generation })
    }

    pub(crate) fn read(&self) -> TableSnapshot {
        TableSnapshot { ruleset: self.table.clone(), generation: self.generation }
    }

    /// Deletes the table. The daemon can detect this from `detectable_at` on.
    pub(crate) fn flush(&mut self, detectable_at: Micros) {
        if self.table.take().is_some() {
            self.missing_since = detectable_at;
        }
        self.generation += 1;
    }

    /// Restarts the grace period, because a paused daemon could not detect anything.
    pub(crate) fn wakes(&mut self, now: Micros) {
        self.missing_since = self.missing_since.max(now);
    }

    /// Returns true if the table exists or the grace period has not ended.
    pub(crate) fn allows_starts(&self, now: Micros) -> bool {
        self.table.is_some() || now < self.missing_since + NOTICED_WITHIN
    }
}
