//! The time that a server needs for its own start, by the engine's record and the server's log.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_model::WallMs;

use super::Locate;
use crate::run::Run;

/// The words with which PostgreSQL, MariaDB, Apache and gunicorn report that they serve.
const READY_WORDS: [&str; 4] = [
    "is ready to accept connections",
    "ready for connections",
    "resuming normal operations",
    "Listening at",
];

/// Returns the start of a service's container in Unix milliseconds, unless it was before `time_ms`.
pub(super) fn since(time_ms: u64, locate: Locate<'_>, service: &str) -> Result<Option<Range<u64>>> {
    let (host, container) = locate(service)?;
    let inspected = host.engine().inspect(&container)?;
    let started = inspected["State"]["StartedAt"].as_str().and_then(WallMs::parse_rfc3339);
    let WallMs(started_ms) = started.context("the container has no start time")?;
    if started_ms < time_ms {
        return Ok(None);
    }
    let log = Run::of(&mut host.docker(["logs", "--timestamps", container.as_str()]))?.exits(0)?;
    let lines = log.stdout.lines().chain(log.stderr.lines());
    // A container that was restarted in place also has the lines of its earlier starts.
    let ready_ms = lines.filter_map(ready_time_ms).max();
    let ready_ms = ready_ms.with_context(|| format!("{service} has not logged that it serves"))?;
    Ok(Some(started_ms..ready_ms.max(started_ms)))
}

fn ready_time_ms(line: &str) -> Option<u64> {
    let (time, text) = line.split_once(' ')?;
    if !READY_WORDS.iter().any(|words| text.contains(*words)) {
        return None;
    }
    Some(WallMs::parse_rfc3339(time)?.0)
}

/// Returns the time in which at least one of two servers was starting.
pub(super) fn total(one: Option<Range<u64>>, other: Option<Range<u64>>) -> Duration {
    let one = one.unwrap_or_default();
    let other = other.unwrap_or_default();
    let overlap_ms = one.end.min(other.end).saturating_sub(one.start.max(other.start));
    Duration::from_millis((one.end - one.start) + (other.end - other.start) - overlap_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn starts_at_the_same_time_count_once() {
        let total_ms = |one, other| total(one, other).as_millis();
        assert_eq!(total_ms(Some(10..30), None), 20);
        assert_eq!(total_ms(Some(10..30), Some(20..50)), 40);
        assert_eq!(total_ms(Some(40..50), Some(10..30)), 30);
    }
}
