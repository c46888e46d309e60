//! Wall clock jumps and their correction.

use super::World;
use crate::event::{Event, HostId, Recovery};
use crate::host::Host;
use crate::queue::SECOND;
use jaco_wiring::ClockSettings;
use std::time::Duration;

/// Maximum skew that many clocks may have at once, in milliseconds. If cluster time followed them
/// further, records that are kept for minutes would expire early.
const SKEW_MAX: i64 = 90_000;

const HOUR: i64 = 3_600_000;
const YEAR: i64 = 365 * 24 * HOUR;

/// The product's settings, scaled down for short runs.
pub(crate) const SETTINGS: ClockSettings =
    ClockSettings { synchronised: Duration::from_secs(2), other: Duration::from_secs(20) };

impl World {
    /// Steps a wall clock by up to [`SKEW_MAX`], or by an hour or ten years.
    pub(crate) fn jump_clock(&mut self, host: HostId) {
        let is_synchronised = self.random.chance(500);
        if may_jump_far(self) && self.random.chance(700) {
            let off = self.random.pick(&[HOUR, -HOUR, 10 * YEAR, -10 * YEAR]).unwrap_or(0);
            let time = self.random.between(SECOND, 20 * SECOND);
            self.after(time, Event::Recover(host, Recovery::Clock));
            return self.set_wall(host, off, is_synchronised);
        }
        let off = self.random.between(0, 2 * SKEW_MAX.unsigned_abs());
        self.set_wall(host, i64::try_from(off).unwrap_or(0) - SKEW_MAX, is_synchronised);
    }

    /// Returns true if any wall clock is off by more than [`SKEW_MAX`].
    pub(crate) fn has_wrong_clock(&self) -> bool {
        self.hosts.iter().any(|host| host.clock.wall_offset().abs() > SKEW_MAX)
    }

    /// Corrects all clocks that are off by more than [`SKEW_MAX`].
    pub(crate) fn set_clocks_right(&mut self) {
        for host in self.hosts.iter().map(|host| host.id).collect::<Vec<_>>() {
            let off = self.host(host).clock.wall_offset();
            self.set_wall(host, if off.abs() > SKEW_MAX { 0 } else { off }, true);
        }
    }

    pub(crate) fn set_wall(&mut self, host: HostId, off: i64, is_synchronised: bool) {
        let at = self.now;
        self.trace.note(at, &[14, host.number(), off.unsigned_abs()], || {
            format!("{host}   is {off} ms ahead, synchronised: {is_synchronised}")
        });
        self.host_mut(host).clock.set_wall(off, is_synchronised);
        self.update_clock(host);
    }

    /// Passes the host's current clock to its daemon.
    pub(crate) fn update_clock(&mut self, host: HostId) {
        let now = self.clock(host);
        let Host { clock, process, .. } = self.host_mut(host);
        if let Some(process) = process {
            process.member.observe_local_clock(now, clock.is_synchronised());
        }
    }

    /// The true time, in milliseconds since 1970.
    pub(crate) fn true_time(&self) -> u64 {
        crate::clock::START + self.now / 1_000
    }
}

/// Allows a large jump for only one clock among three or more voters.
fn may_jump_far(world: &World) -> bool {
    let is_quiet = world.ledger.newest.nodes.values().all(|node| node.leaving.is_none());
    is_quiet && !world.has_wrong_clock() && world.ledger.members().voters.len() >= 3
}
