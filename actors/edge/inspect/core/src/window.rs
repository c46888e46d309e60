//! [`Window`]: the points in time of a view.

use crate::settings::MINUTE_MS;
use crate::{MINUTES_MAX, STEP_MS, Tier};
use jaco_model::WallMs;
use serde::{Deserialize, Serialize};

/// The time that a node may need to take a sample that is due.
const SAMPLING_MS: u64 = 2_000;

/// A clock that is behind by less than this still has each sample in time.
const SKEW_IGNORED_MS: u64 = 1_000;

/// The lengths of a point. Those from five minutes on are multiples of [`Tier::COARSE`].
const STEPS_SECONDS: [u64; 9] = [15, 30, 60, 120, 300, 600, 900, 1_800, 3_600];

/// A view gets the shortest step with which it has about this many points at most.
const POINTS_MAX: u64 = 360;

/// A view that begins earlier comes from [`Tier::COARSE`].
const FINE_AGE_MAX_MS: u64 = 24 * 60 * MINUTE_MS;

/// The points of a view, on the clock of the node that asks. Each covers one step, and ends at a
/// multiple of it, so that its values stay the same from one request to the next.
///
/// A view ends with a sample that all nodes have taken. Otherwise every sum would fall at its end.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Window {
    pub(crate) asked_at: WallMs,
    pub(crate) end: WallMs,
    pub(crate) step_ms: u64,
    pub(crate) points: u32,
}

impl Window {
    /// Returns the window of the last minutes, for excerpts that are requested at `now`.
    pub fn ending(now: WallMs, minutes: u32) -> Window {
        Window::before(now, now, minutes)
    }

    /// Returns the window of the minutes before `until`.
    pub fn before(now: WallMs, until: WallMs, minutes: u32) -> Window {
        let until = until.0.min(latest_sample(now));
        let span_ms = u64::from(minutes.min(MINUTES_MAX)) * MINUTE_MS;
        let step_ms = step_for(span_ms, now.0.saturating_sub(until) + span_ms);
        let end = WallMs(until.next_multiple_of(step_ms));
        Window { asked_at: now, end, step_ms, points: span_ms.div_ceil(step_ms).max(1) as u32 }
    }

    /// Returns the window that covers a range, as far as views reach back.
    pub fn between(now: WallMs, since: WallMs, until: WallMs) -> Window {
        let since = since.max(Window::earliest(now)).0;
        let until = until.0.min(latest_sample(now));
        let step_ms = step_for(until.saturating_sub(since), now.0.saturating_sub(since));
        let end = WallMs(until.next_multiple_of(step_ms));
        let points = end.0.saturating_sub(since).div_ceil(step_ms).max(1) as u32;
        Window { asked_at: now, end, step_ms, points }
    }

    /// Returns the time to which views reach back.
    pub fn earliest(now: WallMs) -> WallMs {
        WallMs(now.0.saturating_sub(u64::from(MINUTES_MAX) * MINUTE_MS))
    }

    pub(crate) fn start_ms(self) -> u64 {
        self.end.0.saturating_sub(u64::from(self.points).saturating_mul(self.step_ms))
    }

    /// Returns the point that covers a time. A point includes its end, and not its start.
    pub(crate) fn point_at(self, time_ms: u64) -> Option<u32> {
        let steps_back = self.end.0.checked_sub(time_ms)?.checked_div(self.step_ms)?;
        self.points.checked_sub(1)?.checked_sub(steps_back.try_into().ok()?)
    }

    /// Returns the same points on the clock of a node that got the request at `own_now`. It moves by
    /// whole samples, so the time that the request took moves nothing.
    pub(crate) fn on_clock(self, own_now: WallMs) -> Window {
        let ahead_ms = (own_now.0 + SKEW_IGNORED_MS).cast_signed() - self.asked_at.0.cast_signed();
        let shift_ms = ahead_ms - ahead_ms.rem_euclid(STEP_MS.cast_signed());
        let end = WallMs(self.end.0.saturating_add_signed(shift_ms));
        Window { asked_at: own_now, end, ..self }
    }
}

fn latest_sample(now: WallMs) -> u64 {
    now.0.saturating_sub(SAMPLING_MS) / STEP_MS * STEP_MS
}

fn step_for(span_ms: u64, age_ms: u64) -> u64 {
    let tier = if age_ms > FINE_AGE_MAX_MS { Tier::COARSE } else { Tier::FINE };
    let least_ms = tier.step_ms.max(span_ms.div_ceil(POINTS_MAX));
    let [shorter @ .., longest] = STEPS_SECONDS.map(|seconds| seconds * 1_000);
    shorter.into_iter().find(|step_ms| *step_ms >= least_ms).unwrap_or(longest)
}
