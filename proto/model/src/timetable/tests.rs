//! Tests of the forms of a schedule, and of its times when the clocks change.

use super::*;
use crate::spec::Concurrency;

fn at(text: &str) -> WallMs {
    WallMs::parse_rfc3339(text).unwrap()
}

/// Returns the next three times as `MM-DD hh:mm:ss` in UTC.
fn next_three(expression: &str, zone: &str, from: &str) -> String {
    let timetable = Timetable::parse(expression, zone).unwrap();
    let times = std::iter::successors(Some(at(from)), |time| timetable.next_after(*time));
    let times = times.skip(1).take(3).map(|time| time.to_string()[5..19].replace('T', " "));
    times.collect::<Vec<_>>().join(", ")
}

#[test]
fn every_form_has_its_times() {
    // 1 January 2026 is a Thursday.
    for (expression, expected) in [
        ("30 2 * * *", "01-01 02:30:00, 01-02 02:30:00, 01-03 02:30:00"),
        ("*/40 1-2 * * *", "01-01 01:00:00, 01-01 01:40:00, 01-01 02:00:00"),
        ("*/60 * * * *", "01-01 01:00:00, 01-01 02:00:00, 01-01 03:00:00"),
        ("5/30 * * * *", "01-01 00:05:00, 01-01 00:35:00, 01-01 01:05:00"),
        ("0 0 * JUL wed", "07-01 00:00:00, 07-08 00:00:00, 07-15 00:00:00"),
        ("0 0 * * sat-sun", "01-03 00:00:00, 01-04 00:00:00, 01-10 00:00:00"),
        ("0 0 * * 0", "01-04 00:00:00, 01-11 00:00:00, 01-18 00:00:00"),
        ("0 0 * * 7", "01-04 00:00:00, 01-11 00:00:00, 01-18 00:00:00"),
        ("0 0 6 * fri", "01-02 00:00:00, 01-06 00:00:00, 01-09 00:00:00"),
        ("0 0 30 2 mon", "02-02 00:00:00, 02-09 00:00:00, 02-16 00:00:00"),
        ("0 0 29 2 *", "02-29 00:00:00, 02-29 00:00:00, 02-29 00:00:00"),
        ("15 * * * * *", "01-01 00:00:15, 01-01 00:01:15, 01-01 00:02:15"),
        ("@hourly", "01-01 01:00:00, 01-01 02:00:00, 01-01 03:00:00"),
        ("@daily", "01-02 00:00:00, 01-03 00:00:00, 01-04 00:00:00"),
        ("@midnight", "01-02 00:00:00, 01-03 00:00:00, 01-04 00:00:00"),
        ("@weekly", "01-04 00:00:00, 01-11 00:00:00, 01-18 00:00:00"),
        ("@monthly", "02-01 00:00:00, 03-01 00:00:00, 04-01 00:00:00"),
        ("@yearly", "01-01 00:00:00, 01-01 00:00:00, 01-01 00:00:00"),
        ("@every 1m30s", "01-01 00:01:30, 01-01 00:03:00, 01-01 00:04:30"),
        ("@every 5h", "01-01 04:00:00, 01-01 09:00:00, 01-01 14:00:00"),
        (" CRON_TZ=Asia/Tokyo  0 12 * * *", "01-01 03:00:00, 01-02 03:00:00, 01-03 03:00:00"),
    ] {
        assert_eq!(next_three(expression, "UTC", "2026-01-01T00:00:00Z"), expected, "{expression}");
    }
}

#[test]
fn a_fixed_time_runs_once_when_the_clocks_change_and_a_star_goes_on() {
    let (spring, autumn) = ("2020-03-29T00:00:00Z", "2020-10-24T23:45:00Z");
    for (expression, from, expected) in [
        ("30 2 * * *", spring, "03-29 01:00:00, 03-30 00:30:00, 03-31 00:30:00"),
        ("0,30 2,3 * * *", spring, "03-29 01:00:00, 03-29 01:30:00, 03-30 00:00:00"),
        ("30 * * * *", spring, "03-29 00:30:00, 03-29 01:30:00, 03-29 02:30:00"),
        ("30 2 * * *", autumn, "10-25 00:30:00, 10-26 01:30:00, 10-27 01:30:00"),
        ("*/30 2 * * *", autumn, "10-25 00:00:00, 10-25 00:30:00, 10-26 01:00:00"),
        ("30 * * * *", autumn, "10-25 00:30:00, 10-25 01:30:00, 10-25 02:30:00"),
        ("@hourly", autumn, "10-25 00:00:00, 10-25 01:00:00, 10-25 02:00:00"),
    ] {
        assert_eq!(next_three(expression, "Europe/Berlin", from), expected, "{expression} {from}");
    }
}

#[test]
fn refusals_name_the_cause() {
    for (expression, cause) in [
        ("", "five fields"),
        ("0 3 * *", "five fields"),
        ("0 0 3 * * * 2030", "five fields"),
        ("*/5 * * * * *", "one second"),
        ("60 * * * *", "\"60\" is not a valid minute"),
        ("*/0 * * * *", "valid minute"),
        ("5-1 * * * *", "valid minute"),
        ("0 22-2 * * *", "cannot run backwards"),
        ("*/90 * * * *", "@every"),
        ("0 0 1,2/25 * * *", "too large for the hour"),
        ("TZ=Asia/Tokyo 0 3 * * *", "write CRON_TZ=Asia/Tokyo"),
        ("0 3 * * * /bin/backup", "key command"),
        ("*/5 * * * * php cron.php", "key command"),
        ("0 0 3 * * mon-x", "valid weekday"),
        ("0 0 24 * * *", "valid hour"),
        ("0 0 L * *", "valid day"),
        ("0 0 15W * *", "valid day"),
        ("0 0 ? * *", "write *"),
        ("0 0 * mon *", "valid month"),
        ("0 0 * * 5L", "valid weekday"),
        ("0 0 * * fri#2", "valid weekday"),
        ("0 0 1 * +mon", "valid weekday"),
        ("0 0 30 2 *", "never fires"),
        ("0 0 31 4,6 *", "never fires"),
        ("@reboot", "is not one of"),
        ("@every", "from 1m"),
        ("@every 59s", "from 1m"),
        ("@every 90", "from 1m"),
        ("@every 60000ms", "from 1m"),
        ("CRON_TZ=Europe/Berln @daily", "did you mean Europe/Berlin?"),
        ("CRON_TZ=tokyo @daily", "did you mean Asia/Tokyo?"),
        ("CRON_TZ=CEST @daily", "use UTC or a name"),
        ("CRON_TZ=Etc/Unknown @daily", "unknown time zone"),
    ] {
        let message = Timetable::parse(expression, "UTC").unwrap_err();
        assert!(message.contains(cause), "{expression}: {message}");
    }
}

/// Compares both searches with a clock that is read every five minutes for four days.
#[test]
fn both_searches_agree_with_a_running_clock() {
    const STEP: i64 = 300;
    type Matches = fn(i64, i64) -> bool;
    let expressions: [(&str, bool, Matches); 6] = [
        ("15 2 * * *", true, |hour, minute| (hour, minute) == (2, 15)),
        ("45 1 * * *", true, |hour, minute| (hour, minute) == (1, 45)),
        ("*/10 1-3 * * *", true, |hour, minute| (1..=3).contains(&hour) && minute % 10 == 0),
        ("@daily", true, |hour, minute| (hour, minute) == (0, 0)),
        ("*/20 * * * *", false, |_, minute| minute % 20 == 0),
        ("15 */2 * * *", false, |hour, minute| hour % 2 == 0 && minute == 15),
    ];
    for (zone, days) in [
        ("Europe/Berlin", ["2024-03-29", "2024-10-25"]),
        ("America/New_York", ["2024-03-08", "2024-11-01"]),
        ("Australia/Lord_Howe", ["2024-04-05", "2024-10-04"]),
        ("America/Havana", ["2024-03-08", "2024-11-01"]),
    ] {
        for (day, (expression, is_fixed, matches)) in
            days.into_iter().flat_map(|day| expressions.map(|expression| (day, expression)))
        {
            let timetable = Timetable::parse(expression, zone).unwrap();
            let start = seconds(at(&format!("{day}T00:00:00Z")));
            let moments = (0..4 * 288).map(|step| start + step * STEP);
            let local = |time| time + timetable.offset(time).unwrap();
            assert_ne!(timetable.offset(start), timetable.offset(start + 4 * 86_400));
            let mut highest = local(start) - STEP;
            let fires = |time: &i64| {
                let first = if is_fixed { highest + STEP } else { local(*time) };
                highest = highest.max(local(*time));
                let mut passed = (first / STEP..=local(*time) / STEP).map(|step| step * STEP);
                passed.any(|seconds| matches(seconds / 3_600 % 24, seconds / 60 % 60))
            };
            let times: Vec<i64> = moments.filter(fires).collect();
            assert!(times.len() >= 3);
            for (last, next) in times.iter().zip(&times[1..]) {
                let between = (*last..*next).step_by(900).map(|instant| wall(instant).unwrap());
                for now in between.chain([WallMs(wall(*next).unwrap().0 - 1)]) {
                    let found = (timetable.last_until(now), timetable.next_after(now));
                    assert_eq!(found, (wall(*last), wall(*next)), "{expression} {zone} {now}");
                }
            }
        }
    }
}

#[test]
fn no_clock_reading_overflows() {
    for expression in ["@every 4294967295d", "@hourly", "30 2 * * *"] {
        let timetable = Timetable::parse(expression, "Europe/Berlin").unwrap();
        assert_eq!(timetable.next_after(WallMs(u64::MAX)), None);
        assert!(timetable.last_until(WallMs(0)) <= Some(WallMs(0)));
    }
}

#[test]
fn the_starting_deadline_defaults_to_half_the_interval_and_at_most_six_hours() {
    let start_by = |expression: &str, starting_deadline| {
        let schedule = Schedule {
            name: String::new(),
            expression: expression.to_owned(),
            timezone: "UTC".to_owned(),
            concurrency: Concurrency::Forbid,
            starting_deadline,
            active_deadline: None,
            command: None,
            user: None,
            in_replica: false,
        };
        schedule.start_by(&schedule.timetable().unwrap(), WallMs(0)).0 / 60_000
    };
    assert_eq!(start_by("@hourly", None), 30);
    assert_eq!(start_by("@daily", None), 360);
    assert_eq!(start_by("@hourly", Some(Millis::secs(7_200))), 120);
}
