//! The times of the scenario's schedules, computed without the product's timetables or zone data.

use crate::clock::START;
use std::iter::successors;

pub(super) const MINUTE: u64 = 60_000;
pub(super) const HOUR: u64 = 60 * MINUTE;
pub(super) const DAY: u64 = 24 * HOUR;

/// It is one hour ahead of UTC, and two from [`SPRING`] to [`AUTUMN`].
pub(super) const ZONE: &str = "Europe/Berlin";
/// 2026-03-29T01:00Z, when the zone goes from 02:00 to 03:00.
pub(super) const SPRING: u64 = START + 87 * DAY + HOUR;
/// 2026-10-25T01:00Z, when the zone goes from 03:00 back to 02:00.
pub(super) const AUTUMN: u64 = START + 297 * DAY + HOUR;

/// A schedule in [`ZONE`]. Its times are right for 2026 only.
#[derive(Clone, Copy, Debug)]
pub(super) enum Times {
    Minutely { second: u64 },
    Daily { hour: u64, minute: u64, second: u64 },
}

impl Times {
    pub(super) fn expression(self) -> String {
        match self {
            Times::Minutely { second } => format!("{second} * * * * *"),
            Times::Daily { hour, minute, second } => format!("{second} {minute} {hour} * * *"),
        }
    }

    /// Returns the times up to `at`, newest first.
    pub(super) fn until(self, at: u64) -> impl Iterator<Item = u64> {
        successors(self.last(at), move |time| self.last(time - 1))
    }

    fn last(self, at: u64) -> Option<u64> {
        match self {
            Times::Minutely { second } => Some(at - (at - second * 1_000) % MINUTE),
            Times::Daily { hour, minute, second } => {
                let on = |day| first_at(day * DAY + hour * HOUR + minute * MINUTE + second * 1_000);
                (0..=at / DAY + 1).rev().map(on).find(|time| *time <= at)
            }
        }
    }
}

/// Returns the first moment at which the zone's clocks show `local`, or the end of the gap.
fn first_at(local: u64) -> u64 {
    let (summer, winter) = (local - 2 * HOUR, local - HOUR);
    match ((SPRING..AUTUMN).contains(&summer), (SPRING..AUTUMN).contains(&winter)) {
        (true, _) => summer,
        (false, false) => winter,
        (false, true) => SPRING,
    }
}
