//! Parses time arguments (RFC 3339 or relative) and formats durations.

use super::Failure;
use jaco_kit::Clock;
use jaco_manifest::parse_duration;
use jaco_model::{Millis, WallMs};

const SECOND: u64 = 1_000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

/// Returns the current time in milliseconds since the Unix epoch.
pub fn now() -> u64 {
    Clock::new().wall().0
}

/// Parses a flag such as `--deadline`, whose value is a duration.
pub(crate) fn parse_duration_flag(flag: &str, text: &str) -> Result<Millis, Failure> {
    parse_duration(text).ok_or_else(|| {
        Failure::usage(format!("{flag}: {text} is not a duration such as 30s or 5m"))
    })
}

/// Parses a flag such as `--since`: a duration before `now`, a date or time, or Unix seconds.
/// Returns milliseconds since the Unix epoch.
pub(crate) fn parse_time_flag(
    flag: &str,
    text: Option<&str>,
    now: u64,
) -> Result<Option<u64>, Failure> {
    let Some(text) = text else { return Ok(None) };
    let ago = parse_duration(text).map(|ago| now.saturating_sub(ago.0));
    ago.or_else(|| parse_date(text)).or_else(|| parse_unix(text)).map(Some).ok_or_else(|| {
        Failure::usage(format!(
            "{flag}: {text} is neither a duration such as 5m nor a time such as 2026-01-31, \
             2026-01-31T12:00 (both UTC), 2026-01-31T12:00:00+01:00 or 1769860800"
        ))
    })
}

/// Refuses `--since` and `--until` in the wrong order.
pub(crate) fn check_range(since: Option<u64>, until: Option<u64>) -> Result<(), Failure> {
    match (since.map(WallMs), until.map(WallMs)) {
        (Some(since), Some(until)) if since > until => {
            Err(Failure::usage(format!("--since ({since}) is later than --until ({until})")))
        }
        _ => Ok(()),
    }
}

/// A fixed offset from UTC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Zone {
    offset_ms: i64,
}

impl Zone {
    /// Returns the zone of a time such as `2026-01-31T12:00+01:00`, if it has an offset.
    pub(crate) fn named_in(text: &str) -> Option<Zone> {
        let sign = text.rfind(['+', '-']).filter(|sign| *sign >= "2026-01-31".len())?;
        let offset_ms = parse_date(&text[..sign])?.checked_signed_diff(parse_date(text)?)?;
        Some(Zone { offset_ms })
    }

    /// Rewrites an RFC 3339 timestamp for this zone, in whole seconds.
    pub(crate) fn format(self, timestamp: &str) -> String {
        let local = parse(timestamp).and_then(|time| time.checked_add_signed(self.offset_ms));
        let Some(local) = local else { return timestamp.to_owned() };
        WallMs(local).to_string().replace('Z', &self.suffix())
    }

    /// Returns the length of the timestamps that [`Zone::format`] writes.
    pub(crate) fn width(self) -> usize {
        "2026-01-31T12:00:00".len() + self.suffix().len()
    }

    fn suffix(self) -> String {
        if self.offset_ms == 0 {
            return "Z".to_owned();
        }
        let sign = if self.offset_ms < 0 { '-' } else { '+' };
        let offset = self.offset_ms.unsigned_abs();
        format!("{sign}{:02}:{:02}", offset / HOUR, offset % HOUR / MINUTE)
    }
}

/// Parses RFC 3339, in which the clock or its last parts may be missing. The default zone is UTC.
/// The zone may also be written as by psql, by PostgreSQL's log or by git: `+01`, ` UTC`, ` +0100`.
fn parse_date(text: &str) -> Option<u64> {
    let text = text.strip_suffix(" UTC").unwrap_or(text);
    let (date, rest) = text.split_at_checked("2026-01-31".len())?;
    let (clock, zone) = rest.split_at(rest.find(['Z', 'z', '+', '-']).unwrap_or(rest.len()));
    let clock = clock.trim_end();
    let missing = match clock.matches(':').count() {
        0 if clock.is_empty() => "T00:00:00",
        0 => ":00:00",
        1 => ":00",
        _ => "",
    };
    let zone = match zone.split_at_checked("+01".len()) {
        Some((hours, "")) => format!("{hours}:00"),
        Some((hours, minutes)) => {
            format!("{hours}:{}", minutes.strip_prefix(':').unwrap_or(minutes))
        }
        None if zone.is_empty() => "Z".to_owned(),
        None => zone.to_owned(),
    };
    parse(text).or_else(|| parse(&format!("{date}{clock}{missing}{zone}")))
}

/// Parses seconds since the Unix epoch. A shorter number is more likely a duration without its unit,
/// and a longer one milliseconds.
fn parse_unix(text: &str) -> Option<u64> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let is_digits = seconds.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
    if !is_digits || !(9..=11).contains(&seconds.len()) {
        return None;
    }
    format!("{seconds}{fraction:0<3.3}").parse().ok()
}

/// Formats the time elapsed since a timestamp in its largest unit: `12s`, `5m`, `3h`, `2d`.
pub(crate) fn format_elapsed(since: &str, now: u64) -> String {
    parse(since).map(|since| format_duration(now.saturating_sub(since))).unwrap_or_default()
}

/// Formats a timestamp relative to `now`: `in 9d`, `5m ago`.
pub(crate) fn format_relative(at: &str, now: u64) -> String {
    match parse(at) {
        Some(at) if at > now => format!("in {}", format_duration(at - now)),
        Some(at) => format!("{} ago", format_duration(now - at)),
        None => String::new(),
    }
}

/// Like [`format_relative`], for the age of a backup. It is rounded up, so that no backup seems newer
/// than it is. A unit is used from two of it on, which keeps the error below half of the age.
pub(crate) fn format_age(at: &str, now: u64) -> String {
    let Some(age) = parse(at).and_then(|at| now.checked_sub(at)) else {
        return format_relative(at, now);
    };
    let units = [("d", DAY), ("h", HOUR), ("m", MINUTE)];
    let (unit, size) = units.into_iter().find(|(_, size)| age >= 2 * size).unwrap_or(("s", SECOND));
    format!("{}{unit} ago", age.div_ceil(size))
}

/// Formats the time from one timestamp to another, or else to `now`: `8s`, `1m30s`, `2h5m`.
pub(crate) fn format_span(from: &str, until: Option<&str>, now: u64) -> Option<String> {
    Some(format_length(until.map_or(Some(now), parse)?.saturating_sub(parse(from)?)))
}

/// Formats an expected duration like [`format_span`], rounded up to whole seconds.
pub(crate) fn format_estimate(ms: u64) -> String {
    format_length(ms.max(1).div_ceil(SECOND).saturating_mul(SECOND))
}

fn format_length(ms: u64) -> String {
    match ms {
        ms if ms < MINUTE => format_duration(ms),
        ms if ms < HOUR => format!("{}m{}s", ms / MINUTE, ms % MINUTE / SECOND),
        ms => format!("{}h{}m", ms / HOUR, ms % HOUR / MINUTE),
    }
}

fn format_duration(ms: u64) -> String {
    match ms {
        ms if ms < MINUTE => format!("{}s", ms / SECOND),
        ms if ms < HOUR => format!("{}m", ms / MINUTE),
        ms if ms < DAY => format!("{}h", ms / HOUR),
        ms => format!("{}d", ms / DAY),
    }
}

/// Parses an RFC 3339 timestamp into milliseconds since the Unix epoch.
fn parse(text: &str) -> Option<u64> {
    WallMs::parse_rfc3339(text).map(|time| time.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_counts_back_from_now() {
        assert_eq!(parse_time_flag("--since", Some("5m"), 1_000_000).unwrap(), Some(700_000));
        assert_eq!(parse_time_flag("--since", None, 1_000_000).unwrap(), None);
        assert!(parse_time_flag("--since", Some("yesterday"), 0).is_err());
    }

    #[test]
    fn times_are_written_as_for_docker() {
        let at = |text| parse_time_flag("--since", Some(text), 0).ok().flatten();
        for (text, ms) in [
            ("1970-01-02", DAY),
            ("1970-01-02Z", DAY),
            ("1970-01-02+01:00", DAY - HOUR),
            ("1970-01-02T03", DAY + 3 * HOUR),
            ("1970-01-02 03:04", DAY + 3 * HOUR + 4 * MINUTE),
            ("1970-01-02T00:04-01:00", DAY + HOUR + 4 * MINUTE),
            ("1970-01-02T00:00:05.25", DAY + 5_250),
            ("1970-01-02 00:00:05.123456+00", DAY + 5_123),
            ("1970-01-02 00:00:05.250 UTC", DAY + 5_250),
            ("1970-01-02 00:00:05 +0130", DAY + 5 * SECOND - HOUR - 30 * MINUTE),
            ("1769860800", 1_769_860_800_000),
            ("1769860800.123456789", 1_769_860_800_123),
        ] {
            assert_eq!(at(text), Some(ms), "{text}");
        }
        for text in ["30", "20260131", "1769860800000", "2026-13-01", "2026-01-31T", "2026-01-3ü"]
        {
            assert_eq!(at(text), None, "{text}");
        }
        for text in ["2026-01-31T12:00+25:00", "2026-01-31+25", "2026-01-31 12:00 +0160"] {
            assert_eq!(at(text), None, "{text}");
        }
    }

    #[test]
    fn a_time_is_written_in_the_zone_of_another() {
        for (other, written) in [
            ("2026-01-31T03:00+01:00", Some("2026-02-01T00:30:00+01:00")),
            ("2026-01-31 03:00:05 -0330", Some("2026-01-31T20:00:00-03:30")),
            ("2026-01-31+09", Some("2026-02-01T08:30:00+09:00")),
            ("2026-01-31T03:00+00:00", Some("2026-01-31T23:30:00Z")),
            ("2026-01-31T03:00", None),
            ("5m", None),
        ] {
            let zone = Zone::named_in(other);
            let time = zone.map(|zone| zone.format("2026-01-31T23:30:00Z"));
            assert_eq!(time.as_deref(), written, "{other}");
            assert_eq!(zone.map(Zone::width), written.map(str::len));
        }
    }

    #[test]
    fn durations_use_the_largest_unit() {
        let since = "1970-01-01T00:00:00Z";
        for (now, text) in [(0, "0s"), (59_999, "59s"), (3_600_000, "1h"), (200_000_000, "2d")] {
            assert_eq!(format_elapsed(since, now), text);
        }
        assert_eq!(format_relative("1970-01-01T01:00:00Z", 0), "in 1h");
        assert_eq!(format_relative(since, 120_000), "2m ago");
    }

    #[test]
    fn a_backup_never_seems_newer_than_it_is() {
        for (now, text) in [
            (500, "1s ago"),
            (119 * SECOND, "119s ago"),
            (2 * MINUTE + 1, "3m ago"),
            (47 * HOUR, "47h ago"),
            (2 * DAY, "2d ago"),
        ] {
            assert_eq!(format_age("1970-01-01T00:00:00Z", now), text);
        }
        assert_eq!(format_age("1970-01-01T01:00:00Z", 0), "in 1h");
    }
}
