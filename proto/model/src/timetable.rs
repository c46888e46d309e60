//! The times of a schedule: a cron expression in a time zone, or a fixed interval.
//!
//! `croner` searches the local calendar, and this module maps the result to UTC. Zones come only
//! from the database in the binary, so that the result does not depend on the host.

mod expression;
#[cfg(test)]
mod tests;

use crate::spec::Schedule;
use crate::{Millis, WallMs, suggest};
use croner::Cron;
use jiff::civil::{self, DateTime};
use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{SignedDuration, Timestamp};
use std::sync::{Mutex, PoisonError};

const UNIX_EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);

/// The upper limit of the default starting deadline.
const LONGEST_DEADLINE: Millis = Millis::secs(6 * 3_600);

/// The times of a schedule, which are whole seconds.
#[derive(Clone)]
pub struct Timetable {
    rule: Rule,
    zone: TimeZone,
}

#[derive(Clone)]
enum Rule {
    /// The multiples of this number of seconds since the Unix epoch.
    Every(i64),
    /// A fixed time runs once on a day on which the clocks change. Any other one runs whenever the
    /// clock shows it.
    Calendar { cron: Box<Cron>, is_fixed: bool },
}

impl Timetable {
    /// Parses an expression that has times. Its `CRON_TZ=` prefix takes precedence over `zone`.
    pub fn parse(expression: &str, zone: &str) -> Result<Timetable, String> {
        let (prefix, times) = Timetable::split_zone(expression);
        Ok(Timetable { zone: find_zone(prefix.unwrap_or(zone))?, rule: expression::parse(times)? })
    }

    /// Returns the zone of a `CRON_TZ=` prefix, and the rest of the expression.
    pub fn split_zone(expression: &str) -> (Option<&str>, &str) {
        let expression = expression.trim();
        let Some(rest) = expression.strip_prefix("CRON_TZ=") else { return (None, expression) };
        let (zone, times) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
        (Some(zone), times.trim_start())
    }

    /// Checks that the database has a zone of this name.
    pub fn check_zone(name: &str) -> Result<(), String> {
        find_zone(name).map(drop)
    }

    /// Returns the earliest time after `time`.
    pub fn next_after(&self, time: WallMs) -> Option<WallMs> {
        let after = seconds(time);
        wall(match &self.rule {
            Rule::Every(interval) => after - after % interval + interval,
            Rule::Calendar { cron, is_fixed: true } => {
                self.first_reaching(next_match(cron, self.highest_local(after)? + 1)?)?
            }
            Rule::Calendar { cron, is_fixed: false } => self.next_shown(cron, after + 1)?,
        })
    }

    /// Returns the latest time that is not after `time`.
    pub fn last_until(&self, time: WallMs) -> Option<WallMs> {
        let until = seconds(time);
        wall(match &self.rule {
            Rule::Every(interval) => until - until % interval,
            Rule::Calendar { cron, is_fixed: true } => {
                self.first_reaching(last_match(cron, self.highest_local(until)?)?)?
            }
            Rule::Calendar { cron, is_fixed: false } => self.last_shown(cron, until)?,
        })
    }

    /// Returns the first moment from `from` on at which the clock shows a match.
    fn next_shown(&self, cron: &Cron, mut from: i64) -> Option<i64> {
        loop {
            let offset = self.offset(from)?;
            let found = next_match(cron, from + offset)? - offset;
            match self.change_after(from) {
                Some(change) if change <= found => from = change,
                _ => return Some(found),
            }
        }
    }

    /// Returns the last moment up to `until` at which the clock showed a match.
    fn last_shown(&self, cron: &Cron, mut until: i64) -> Option<i64> {
        loop {
            let offset = self.offset(until)?;
            let found = last_match(cron, until + offset)? - offset;
            match self.change_until(until) {
                Some(change) if change > found => until = change - 1,
                _ => return Some(found),
            }
        }
    }

    /// Returns the highest local time that the clock has shown up to `time`.
    fn highest_local(&self, time: i64) -> Option<i64> {
        let local = |time| Some(time + self.offset(time)?);
        local(time).max(self.change_until(time).and_then(|change| local(change - 1)))
    }

    /// Returns the first moment at which the clock shows `local` or a later time.
    fn first_reaching(&self, local: i64) -> Option<i64> {
        // No zone is a day ahead of UTC.
        let mut from = local - 86_400;
        loop {
            let found = from.max(local - self.offset(from)?);
            match self.change_after(from) {
                Some(change) if change <= found => from = change,
                _ => return Some(found),
            }
        }
    }

    fn offset(&self, time: i64) -> Option<i64> {
        Some(self.zone.to_offset(Timestamp::from_second(time).ok()?).seconds().into())
    }

    fn change_after(&self, time: i64) -> Option<i64> {
        let change = self.zone.following(Timestamp::from_second(time).ok()?).next()?;
        Some(change.timestamp().as_second())
    }

    fn change_until(&self, time: i64) -> Option<i64> {
        let change = self.zone.preceding(Timestamp::from_second(time + 1).ok()?).next()?;
        Some(change.timestamp().as_second())
    }
}

impl std::fmt::Debug for Timetable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.rule {
            Rule::Every(interval) => write!(f, "@every {interval}s"),
            Rule::Calendar { cron, .. } => f.write_str(cron.as_str()),
        }
    }
}

impl Schedule {
    /// Returns `None` only for a schedule that the manifest compiler would refuse.
    pub fn timetable(&self) -> Option<Timetable> {
        Timetable::parse(&self.expression, &self.timezone).ok()
    }

    /// Returns the latest moment at which the run for `time` may start.
    pub fn start_by(&self, timetable: &Timetable, time: WallMs) -> WallMs {
        let deadline = self.starting_deadline.unwrap_or_else(|| {
            let half = timetable.next_after(time).map(|next| Millis((next.0 - time.0) / 2));
            half.unwrap_or(LONGEST_DEADLINE).min(LONGEST_DEADLINE)
        });
        WallMs(time.0.saturating_add(deadline.0))
    }
}

fn find_zone(name: &str) -> Result<TimeZone, String> {
    // Decoding a zone takes far longer than finding a time in it.
    static DECODED: Mutex<Vec<TimeZone>> = Mutex::new(Vec::new());
    let mut decoded = DECODED.lock().unwrap_or_else(PoisonError::into_inner);
    let has_name =
        |zone: &&TimeZone| zone.iana_name().is_some_and(|iana| iana.eq_ignore_ascii_case(name));
    if let Some(zone) = decoded.iter().find(has_name) {
        return Ok(zone.clone());
    }
    let zone = TimeZoneDatabase::bundled().get(name).ok().filter(|zone| !zone.is_unknown());
    decoded.extend(zone.clone());
    zone.ok_or_else(|| unknown_zone(name))
}

fn unknown_zone(name: &str) -> String {
    let names: Vec<String> =
        TimeZoneDatabase::bundled().available().map(|zone| zone.as_str().to_owned()).collect();
    let names = || names.iter().map(String::as_str);
    let is_city =
        |zone: &&str| zone.rsplit('/').next().is_some_and(|city| city.eq_ignore_ascii_case(name));
    // The neighbours of an abbreviation or an offset are unrelated zones.
    let closest = || if name.contains('/') { suggest::closest(name, names()) } else { None };
    match names().find(is_city).or_else(closest) {
        Some(other) => format!("unknown time zone \"{name}\"; did you mean {other}?"),
        None => format!("unknown time zone \"{name}\"; use UTC or a name such as Europe/Berlin"),
    }
}

/// Returns the first match from `local` on. Local times count seconds like Unix time.
fn next_match(cron: &Cron, local: i64) -> Option<i64> {
    let found = cron.find_next_occurrence(&date_time(local)?, true).ok()?;
    Some(found.duration_since(UNIX_EPOCH).as_secs())
}

fn last_match(cron: &Cron, local: i64) -> Option<i64> {
    let found = cron.find_previous_occurrence(&date_time(local)?, true).ok()?;
    Some(found.duration_since(UNIX_EPOCH).as_secs())
}

fn date_time(local: i64) -> Option<DateTime> {
    UNIX_EPOCH.checked_add(SignedDuration::from_secs(local)).ok()
}

fn seconds(time: WallMs) -> i64 {
    (time.0 / 1_000).cast_signed()
}

fn wall(seconds: i64) -> Option<WallMs> {
    u64::try_from(seconds).ok()?.checked_mul(1_000).map(WallMs)
}
