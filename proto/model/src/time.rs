//! Times and durations as the replicated state stores them.

use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::Offset;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// A duration in milliseconds.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Millis(pub u64);

impl Millis {
    pub const fn secs(secs: u64) -> Millis {
        Millis(secs * 1_000)
    }

    /// Converts to a [`Duration`].
    pub const fn std(self) -> Duration {
        Duration::from_millis(self.0)
    }
}

impl From<Duration> for Millis {
    fn from(duration: Duration) -> Millis {
        Millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
    }
}

/// The largest unit first, without zero parts: `1h30m`, `2s`, `500ms`, `0s`.
impl fmt::Display for Millis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 == 0 {
            return f.write_str("0s");
        }
        let mut rest = self.0;
        for (unit, size) in
            [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)]
        {
            if rest >= size {
                write!(f, "{}{unit}", rest / size)?;
                rest %= size;
            }
        }
        Ok(())
    }
}

/// A timestamp in milliseconds since the Unix epoch. Displayed as RFC 3339 in UTC, in whole
/// seconds.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(transparent)]
pub struct WallMs(pub u64);

/// The length of 400 Gregorian years.
const CALENDAR_CYCLE_MS: u64 = 146_097 * 86_400_000;

impl fmt::Display for WallMs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The calendar repeats after 400 years, and `jiff` ends with the year 9999.
        let (cycles, ms) = (self.0 / CALENDAR_CYCLE_MS, self.0 % CALENDAR_CYCLE_MS);
        let at = Timestamp::from_millisecond(ms.cast_signed()).map_err(|_| fmt::Error)?;
        let at = Offset::UTC.to_datetime(at);
        let year = i64::from(at.year()) + 400 * cycles.cast_signed();
        let (month, day) = (at.month(), at.day());
        let (hour, minute, second) = (at.hour(), at.minute(), at.second());
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z")
    }
}

impl WallMs {
    /// Returns the time `delay` later.
    #[must_use]
    pub const fn after(self, delay: Millis) -> WallMs {
        WallMs(self.0.saturating_add(delay.0))
    }

    /// Returns the start of a day in UTC, if the date exists and is from 1970 to 9999.
    pub fn from_date(year: u64, month: u64, day: u64) -> Option<WallMs> {
        let date = Date::new(year.try_into().ok()?, month.try_into().ok()?, day.try_into().ok()?);
        let since_epoch = date.ok()?.duration_since(Date::constant(1970, 1, 1));
        since_epoch.as_millis().try_into().ok().map(WallMs)
    }

    /// Parses an RFC 3339 timestamp from 1970 or later, truncated to milliseconds. Unlike the parser
    /// of `jiff`, it accepts numbers without leading zeros, and counts a leap second.
    pub fn parse_rfc3339(text: &str) -> Option<WallMs> {
        let (date, rest) = text.split_once(['T', 't', ' '])?;
        let (clock, zone) = rest.split_at(rest.find(['Z', 'z', '+', '-'])?);
        let [year, month, day] = numbers(date, '-')?;
        let (clock, fraction) = clock.split_once('.').unwrap_or((clock, "0"));
        let [hour, minute, second] = numbers(clock, ':')?;
        let legal = hour < 24
            && minute < 60
            && second <= 60
            && !fraction.is_empty()
            && fraction.bytes().all(|byte| byte.is_ascii_digit());
        if !legal {
            return None;
        }
        let digits = fraction.bytes().zip([100, 10, 1]);
        let ms: u64 = digits.map(|(digit, weight)| u64::from(digit - b'0') * weight).sum();
        let secs =
            WallMs::from_date(year, month, day)?.0 / 1_000 + hour * 3_600 + minute * 60 + second;
        secs.checked_add_signed(-zone_seconds(zone)?)?
            .checked_mul(1_000)?
            .checked_add(ms)
            .map(WallMs)
    }
}

/// Parses exactly three numbers separated by `separator`.
fn numbers(text: &str, separator: char) -> Option<[u64; 3]> {
    let mut parts = text.split(separator).map(number);
    let three = [parts.next()??, parts.next()??, parts.next()??];
    parts.next().is_none().then_some(three)
}

/// Parses digits. Unlike [`str::parse`], it takes no sign.
fn number(text: &str) -> Option<u64> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) { text.parse().ok() } else { None }
}

/// Parses `Z`, `+02:00` or `-05:30` into seconds east of UTC.
fn zone_seconds(zone: &str) -> Option<i64> {
    if matches!(zone, "Z" | "z") {
        return Some(0);
    }
    let (sign, rest) = zone.split_at_checked(1).filter(|(sign, _)| matches!(*sign, "+" | "-"))?;
    let (hours, minutes) = rest.split_once(':')?;
    let (hours, minutes) = (number(hours)?, number(minutes)?);
    if hours >= 24 || minutes >= 60 {
        return None;
    }
    let secs = i64::try_from(hours * 3_600 + minutes * 60).ok()?;
    Some(if sign == "-" { -secs } else { secs })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_print_like_people_write_them() {
        for (ms, text) in [(0, "0s"), (500, "500ms"), (90_000, "1m30s"), (5_400_000, "1h30m")] {
            assert_eq!(Millis(ms).to_string(), text);
        }
    }

    #[test]
    fn moments_print_as_rfc_3339() {
        for (ms, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400_000, "2000-02-29T00:00:00Z"),
            (1_795_424_959_999, "2026-11-23T09:09:19Z"),
            (253_402_300_799_999, "9999-12-31T23:59:59Z"),
            (u64::MAX, "584556019-04-03T14:25:51Z"),
        ] {
            assert_eq!(WallMs(ms).to_string(), text);
        }
    }

    #[test]
    fn rfc_3339_is_read_with_fractions_and_zones() {
        for (text, ms) in [
            ("1970-01-01T00:00:00Z", 0),
            ("2000-02-29T00:00:00Z", 951_782_400_000),
            ("2026-11-23T09:09:19.999123456Z", 1_795_424_959_999),
            ("2026-11-23T11:09:19+02:00", 1_795_424_959_000),
            ("2026-11-23T03:39:19.5-05:30", 1_795_424_959_500),
            ("2026-11-24T09:08:19+23:59", 1_795_424_959_000),
            ("2000-2-28 23:59:60z", 951_782_400_000),
            ("9999-12-31T23:59:59Z", 253_402_300_799_000),
        ] {
            assert_eq!(WallMs::parse_rfc3339(text), Some(WallMs(ms)), "{text}");
        }
        for text in [
            "2026-02-29T00:00:00Z",
            "2026-01-01",
            "2026-01-01T25:00:00Z",
            "2026-01-01T00:00:00+25:00",
            "2026-01-01T00:00:00-24:00",
            "2026-01-01T00:00:00+01:60",
            "2026-01-01T00:00:00++1:00",
            "2026-01-01T00:00:00Z01:00",
            "1969-12-31T23:59:59Z",
            "10000-01-01T00:00:00Z",
            "2026-13-01T00:00:00Z",
            "soon",
            "",
        ] {
            assert_eq!(WallMs::parse_rfc3339(text), None, "{text}");
        }
    }
}
