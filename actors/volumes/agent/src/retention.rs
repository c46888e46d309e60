//! Chooses the backups to forget, by the rules of `restic forget`.
//!
//! rustic's rules count days in the zone of each snapshot, and split the week around New Year.

use jaco_model::WallMs;
use jaco_model::spec::Retention;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

/// Names the hour, day, week, month or year of a time.
type Period = fn(DateTime) -> [i16; 3];

/// Returns for each of `times`, which are in ascending order, whether its backup stays. The newest
/// always does.
pub(crate) fn kept(times: &[WallMs], keep: &Retention, zone: &TimeZone) -> Vec<bool> {
    let rules: [(u32, Period); 5] = [
        (keep.hourly, |it| [it.year(), it.date().day_of_year(), it.hour().into()]),
        (keep.daily, |it| [it.year(), it.date().day_of_year(), 0]),
        (keep.weekly, |it| {
            let date = it.date().iso_week_date();
            [date.year(), date.week().into(), 0]
        }),
        (keep.monthly, |it| [it.year(), it.month().into(), 0]),
        (keep.yearly, |it| [it.year(), 0, 0]),
    ];
    let local = |time: &WallMs| {
        let time = Timestamp::from_millisecond(time.0.cast_signed());
        zone.to_datetime(time.unwrap_or(Timestamp::MAX))
    };
    let mut kept = vec![false; times.len()];
    kept.iter_mut().rev().take(keep.last.max(1) as usize).for_each(|it| *it = true);
    for (count, period) in rules {
        let mut newest: Vec<_> = times.iter().map(local).map(period).enumerate().rev().collect();
        newest.dedup_by_key(|(_, period)| *period);
        newest.iter().take(count as usize).for_each(|(index, _)| kept[*index] = true);
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::tz::TimeZoneDatabase;

    const NONE: Retention =
        Retention { last: 0, hourly: 0, daily: 0, weekly: 0, monthly: 0, yearly: 0 };

    /// The first three are in one ISO week.
    const TIMES: [&str; 7] = [
        "2025-12-29T12:00:00Z",
        "2025-12-31T12:00:00Z",
        "2026-01-02T12:00:00Z",
        "2026-01-05T12:00:00Z",
        "2026-01-05T23:10:00Z",
        "2026-01-06T01:10:00Z",
        "2026-01-06T01:20:00Z",
    ];

    fn staying(keep: Retention, zone: &str) -> Vec<usize> {
        let time = |text: &str| text.parse::<Timestamp>().unwrap().as_millisecond();
        let times = TIMES.map(|it| WallMs(time(it).cast_unsigned()));
        let kept = kept(&times, &keep, &TimeZoneDatabase::bundled().get(zone).unwrap());
        (0..times.len()).filter(|index| kept[*index]).collect()
    }

    #[test]
    fn each_rule_keeps_the_newest_backup_of_its_last_periods() {
        assert_eq!(staying(NONE, "UTC"), [6]);
        assert_eq!(staying(Retention { last: 2, ..NONE }, "UTC"), [5, 6]);
        assert_eq!(staying(Retention { hourly: 3, ..NONE }, "UTC"), [3, 4, 6]);
        assert_eq!(staying(Retention { daily: 3, ..NONE }, "UTC"), [2, 4, 6]);
        assert_eq!(staying(Retention { weekly: 9, ..NONE }, "UTC"), [2, 6]);
        assert_eq!(staying(Retention { monthly: 9, ..NONE }, "UTC"), [1, 6]);
        assert_eq!(staying(Retention { last: 2, yearly: 2, ..NONE }, "UTC"), [1, 5, 6]);
    }

    #[test]
    fn days_are_those_of_the_zone() {
        assert_eq!(staying(Retention { daily: 2, ..NONE }, "Europe/Berlin"), [3, 6]);
    }
}
