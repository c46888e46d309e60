//! Prints where the time after the loss of a host went, from the events of the other engines.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use jaco_lab::{Host, output};

use super::stack::VERSION_LABEL;

/// The steps of a container, as the engine names its events.
const STEPS: [&str; 3] = ["create", "start", "health_status: healthy"];

/// Prints the seconds from `lost_at` to the detection, to each step of the first and the last new
/// container, and to the end. Reading the events afterwards adds no load to the trial.
pub(super) fn print(
    survivors: &[Host],
    lost_at: SystemTime,
    detected: Duration,
    served: Duration,
) -> Result<()> {
    let since = lost_at.duration_since(UNIX_EPOCH)?.as_secs_f64();
    let options = [
        format!("--since={since:.3}"),
        format!("--until={:.3}", since + served.as_secs_f64()),
        format!("--filter=label={VERSION_LABEL}"),
    ];
    let mut events = Vec::new();
    for host in survivors {
        let mut command = host.docker(["events", "--format={{.TimeNano}} {{.Action}}"]);
        events.extend(output(command.args(&options))?.lines().map(str::to_owned));
    }
    eprintln!("after the loss:\n  {:.2} s: declared down", detected.as_secs_f64());
    for step in STEPS {
        let times = events.iter().filter_map(|event| event.strip_suffix(step));
        let times = times.filter_map(|nanoseconds| nanoseconds.trim().parse::<f64>().ok());
        let mut times = Vec::from_iter(times.map(|nanoseconds| nanoseconds / 1e9 - since));
        times.sort_by(f64::total_cmp);
        if let Some((first, last)) = times.first().zip(times.last()) {
            eprintln!("  {first:.2} to {last:.2} s: {step}, {} containers", times.len());
        }
    }
    eprintln!("  {:.2} s: each domain responds", served.as_secs_f64());
    Ok(())
}
