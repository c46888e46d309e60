//! The pauses of a host's containers by Docker's events, which no release of JACO can misreport.

use std::process::{Child, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use jaco_lab::Host;

/// A running `docker events`. Asking afterwards would not do, because Docker keeps only 256 events.
pub(super) struct PauseWatch(Child);

impl PauseWatch {
    /// Starts a watch, which ends by itself `length` after `since`.
    pub(super) fn start(host: &Host, since: SystemTime, length: Duration) -> Result<PauseWatch> {
        let since = since.duration_since(UNIX_EPOCH)?;
        let mut events = host.docker(["events", "--format={{.Action}} {{.TimeNano}}"]);
        events.args(["--filter=event=pause", "--filter=event=unpause"]);
        events.arg(format!("--since={:.9}", since.as_secs_f64()));
        events.arg(format!("--until={:.9}", (since + length).as_secs_f64()));
        Ok(PauseWatch(events.stdout(Stdio::piped()).spawn().context("docker events")?))
    }

    /// Waits for the end of the watch, and returns the length of each pause.
    pub(super) fn finish(self) -> Result<Vec<Duration>> {
        let output = self.0.wait_with_output()?;
        ensure!(output.status.success(), "docker events: {}", output.status);
        pauses_in(&String::from_utf8(output.stdout)?)
    }
}

/// Returns each time from the pause of a first container until none is paused.
fn pauses_in(events: &str) -> Result<Vec<Duration>> {
    let mut pauses = Vec::new();
    let mut paused_containers = 0;
    let mut began_at = Duration::ZERO;
    for event in events.lines() {
        let (action, time) = event.split_once(' ').with_context(|| format!("event {event}"))?;
        let time = Duration::from_nanos(time.parse()?);
        if action == "pause" {
            if paused_containers == 0 {
                began_at = time;
            }
            paused_containers += 1;
        } else if paused_containers > 0 {
            paused_containers -= 1;
            if paused_containers == 0 {
                pauses.push(time.saturating_sub(began_at));
            }
        }
    }
    Ok(pauses)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_lasts_until_its_last_container_runs() {
        let events = "unpause 1\npause 10\npause 11\nunpause 14\nunpause 17\npause 20\nunpause 22\n\
                      pause 30\n";
        assert_eq!(pauses_in(events).unwrap(), [7, 2].map(Duration::from_nanos));
    }
}
