//! Timers, percentiles and process statistics from /proc.

use std::fs;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, anyhow, ensure};
use jaco_lab::until_every;

/// The pause between polls of a timed wait, and so the resolution of its figure.
pub(crate) const TIMED_POLL: Duration = Duration::from_millis(10);

/// The kernel keeps the peak of a process, so only its last moment can be missed.
const MEMORY_POLL: Duration = Duration::from_millis(100);

/// Runs `work` and returns its duration and result.
#[expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]
pub(crate) fn timed<T>(work: impl FnOnce() -> Result<T>) -> Result<(Duration, T)> {
    let start = Instant::now();
    let value = work()?;
    Ok((start.elapsed(), value))
}

/// The duration and the peak memory of one command.
pub(crate) struct Cost {
    pub(crate) time: Duration,
    pub(crate) memory_mb: f64,
}

/// Runs a command, which must succeed within ten minutes.
pub(crate) fn cost_of(command: &mut Command) -> Result<Cost> {
    let (limit, poll, mut memory_mb) = (Duration::from_mins(10), Duration::from_millis(2), 0.0);
    let (time, status) = timed(|| {
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::null()).spawn()?;
        until_every("the command to exit", limit, poll, || {
            // The peak is gone once the process has exited.
            memory_mb = peak_rss_mb(child.id()).unwrap_or(memory_mb);
            Ok(child.try_wait()?)
        })
    })?;
    ensure!(status.success(), "{command:?}: {status}");
    Ok(Cost { time, memory_mb })
}

/// Runs `work`. The cost has the highest peak of the processes with the argument `verb`.
pub(crate) fn watching_agents<T: Send + 'static>(
    verb: &str,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<(Cost, T)> {
    let run = std::thread::spawn(move || timed(work));
    let mut memory_mb = 0.0;
    while !run.is_finished() {
        memory_mb = agents_peak_mb(verb)?.max(memory_mb);
        sleep(MEMORY_POLL);
    }
    let (time, value) = run.join().map_err(|_| anyhow!("the command panicked"))??;
    Ok((Cost { time, memory_mb }, value))
}

fn agents_peak_mb(verb: &str) -> Result<f64> {
    let names = fs::read_dir("/proc")?.flatten().map(|entry| entry.file_name());
    let agents = names.filter_map(|name| name.to_str()?.parse().ok()).filter(|pid: &u32| {
        let words = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        words.split(|byte| *byte == 0).any(|word| word == verb.as_bytes())
    });
    Ok(agents.filter_map(|pid| peak_rss_mb(pid).ok()).fold(0.0, f64::max))
}

/// Returns a function that gives the time elapsed since this call.
#[expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]
pub(crate) fn stopwatch() -> impl Fn() -> Duration + Sync {
    let start = Instant::now();
    move || start.elapsed()
}

/// Returns the time by the machine's clock, which all hosts of a lab share.
#[expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]
pub(crate) fn now() -> SystemTime {
    SystemTime::now()
}

/// Sleeps for `length`. The loop handles spurious wakeups.
#[expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]
pub(crate) fn sleep(length: Duration) {
    let start = Instant::now();
    while let Some(left) = length.checked_sub(start.elapsed()).filter(|left| !left.is_zero()) {
        std::thread::park_timeout(left);
    }
}

/// The value below which `part` (0 to 1) of the samples lie.
pub(crate) fn percentile(samples: &mut [Duration], part: f64) -> Duration {
    samples.sort();
    let last = samples.len().saturating_sub(1);
    let index = (last as f64 * part).round() as usize;
    samples.get(index).copied().unwrap_or_default()
}

/// Returns NaN if there are no samples.
pub(crate) fn median(samples: &mut [f64]) -> f64 {
    samples.sort_by(f64::total_cmp);
    samples.get(samples.len() / 2).copied().unwrap_or(f64::NAN)
}

pub(crate) fn ms(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1_000.0
}

/// Resident memory of a process in MB (10^6 bytes).
pub(crate) fn rss_mb(pid: u32) -> Result<f64> {
    memory_mb(pid, "VmRSS")
}

/// Peak resident memory since the process started or since [`reset_peak`], in MB.
pub(crate) fn peak_rss_mb(pid: u32) -> Result<f64> {
    memory_mb(pid, "VmHWM")
}

/// Resets `VmHWM`; see `clear_refs` in proc(5).
pub(crate) fn reset_peak(pid: u32) -> Result<()> {
    fs::write(format!("/proc/{pid}/clear_refs"), "5").context("clear_refs")
}

/// Proportional set size in MB: a page counts in equal parts for the processes that share it.
pub(crate) fn pss_mb(pid: u32) -> Result<f64> {
    field_mb(pid, "smaps_rollup", "Pss")
}

/// Resident memory that the process shares with no other, in MB.
pub(crate) fn private_mb(pid: u32) -> Result<f64> {
    let clean = field_mb(pid, "smaps_rollup", "Private_Clean")?;
    Ok(clean + field_mb(pid, "smaps_rollup", "Private_Dirty")?)
}

fn memory_mb(pid: u32, what: &str) -> Result<f64> {
    field_mb(pid, "status", what)
}

fn field_mb(pid: u32, file: &str, what: &str) -> Result<f64> {
    let text = fs::read_to_string(format!("/proc/{pid}/{file}"))?;
    let line = text.lines().find_map(|line| line.strip_prefix(what)?.strip_prefix(':'));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<f64>().ok());
    Ok(kib.with_context(|| format!("no {what}"))? * 1_024.0 / 1e6)
}

/// CPU time that a process has used, in seconds.
pub(crate) fn cpu_seconds(pid: u32) -> Result<f64> {
    stat_seconds(pid, 11)
}

/// CPU time of the children that this process has waited for, in seconds.
pub(crate) fn children_cpu_seconds() -> Result<f64> {
    stat_seconds(std::process::id(), 13)
}

/// Adds a user time and the system time that follows it. Clock ticks are hundredths on Linux.
fn stat_seconds(pid: u32, user_field: usize) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The command name may contain spaces, so fields are counted from its closing parenthesis.
    let (_, fields) = stat.rsplit_once(") ").context("unexpected /proc/PID/stat")?;
    let fields: Vec<&str> = fields.split(' ').collect();
    let ticks = |index: usize| fields.get(index).and_then(|field| field.parse::<f64>().ok());
    let (user, system) = (ticks(user_field), ticks(user_field + 1));
    Ok((user.context("no utime")? + system.context("no stime")?) / 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_of_a_hundred_samples() {
        let mut samples: Vec<Duration> = (0..=100).rev().map(Duration::from_millis).collect();
        assert_eq!(percentile(&mut samples, 0.5), Duration::from_millis(50));
        assert_eq!(percentile(&mut samples, 0.99), Duration::from_millis(99));
    }

    #[test]
    fn the_median_is_in_the_middle() {
        assert!((median(&mut [3.0, 1.0, 2.0]) - 2.0).abs() < 1e-9);
        assert!(median(&mut []).is_nan());
    }

    #[test]
    fn this_process_has_memory_and_time() {
        let pid = std::process::id();
        assert!(rss_mb(pid).unwrap() > 0.1);
        assert!(peak_rss_mb(pid).unwrap() > 0.1);
        assert!(pss_mb(pid).unwrap() > 0.1 && private_mb(pid).unwrap() > 0.1);
        assert!(cpu_seconds(pid).unwrap() >= 0.0);
    }
}
