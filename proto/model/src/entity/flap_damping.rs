//! Flap damping of nodes.

use crate::{Millis, WallMs};
use serde::{Deserialize, Serialize};

/// Flap damping for a node that goes down repeatedly. A damped node keeps its replicas, but
/// receives new ones only if no other node fits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FlapDamping {
    /// Times of the latest failures within `WINDOW`, newest last, at most `TOLERATED_DOWNS`.
    downs: Vec<WallMs>,
    /// Number of consecutive penalties.
    times: u32,
    /// End of the current penalty.
    until: Option<WallMs>,
}

impl FlapDamping {
    /// The time for which a node that is held down must answer every probe to be up again.
    pub const STEADY_AFTER: Millis = Millis::secs(30);

    /// A node is damped if it goes down more than `TOLERATED_DOWNS` times within this window.
    const WINDOW: Millis = Millis::secs(600);
    const TOLERATED_DOWNS: usize = 3;
    /// The penalty doubles each time, up to `MAX_PENALTY`.
    const FIRST_PENALTY: Millis = Millis::secs(60);
    const MAX_PENALTY: Millis = Millis::secs(1_800);

    /// Records that the node went down, and starts a penalty if it is flapping.
    pub fn record_down(&mut self, at: WallMs) {
        self.downs.retain(|down| down.0.saturating_add(FlapDamping::WINDOW.0) >= at.0);
        self.downs.push(at);
        if self.downs.len() <= FlapDamping::TOLERATED_DOWNS {
            (self.times, self.until) = (0, None);
            return;
        }
        // The oldest entry cannot affect later decisions; dropping it keeps the list bounded.
        self.downs.remove(0);
        let factor = 2_u64.saturating_pow(self.times.min(31));
        let penalty =
            FlapDamping::FIRST_PENALTY.0.saturating_mul(factor).min(FlapDamping::MAX_PENALTY.0);
        self.times = self.times.saturating_add(1);
        self.until = Some(WallMs(at.0.saturating_add(penalty)));
    }

    /// Returns all stored timestamps, for setting cluster time back.
    pub fn times_mut(&mut self) -> impl Iterator<Item = &mut WallMs> {
        self.downs.iter_mut().chain(&mut self.until)
    }

    /// Returns the end of the penalty if it is still in effect at `at`.
    pub fn damped_until(&self, at: WallMs) -> Option<WallMs> {
        self.until.filter(|until| *until > at)
    }

    pub(super) fn is_steady(&self) -> bool {
        *self == FlapDamping::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the penalty in seconds after each of `downs` failures, `gap` seconds apart.
    fn penalties(gap: u64, downs: u64) -> Vec<u64> {
        let mut steadiness = FlapDamping::default();
        let times = (0..downs).map(|n| WallMs(n * gap * 1_000));
        let note = |at: WallMs| {
            steadiness.record_down(at);
            steadiness.damped_until(at).map_or(0, |until| (until.0 - at.0) / 1_000)
        };
        times.map(note).collect()
    }

    #[test]
    fn the_penalty_starts_at_the_fourth_down_in_ten_minutes_and_doubles() {
        assert_eq!(penalties(30, 10), [0, 0, 0, 60, 120, 240, 480, 960, 1_800, 1_800]);
        assert_eq!(penalties(300, 6), [0; 6]);
    }
}
