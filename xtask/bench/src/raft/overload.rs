//! Counts false alarms of the failure detector under full CPU load.

use std::{fs, thread};

use anyhow::{Context, Result};

use super::Bench;
use super::host_loss::start_web;
use crate::measure::{sleep, stopwatch};
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "Three healthy nodes run while spinning threads keep all CPUs \
    busy. Every `node_down` event in the audit log is a false alarm.";

pub(super) fn measure(bench: &Bench, reporter: &mut Reporter) -> Result<()> {
    let Some(binary) = &bench.jaco else { return Ok(()) };
    let jaco = start_web(binary, bench.hosts(3)?)?;
    let (since, idle_before) = (stopwatch(), idle_seconds()?);
    let length = bench.overload;
    thread::scope(|scope| {
        for _ in 0..bench.spinners {
            scope.spawn(|| while since() < length {});
        }
        sleep(length);
    });
    let cores = thread::available_parallelism()?.get() as f64;
    let busy = 100.0 * (1.0 - (idle_seconds()? - idle_before) / cores / length.as_secs_f64());
    let alarms = jaco.call(0, &["audit", "--type", "node_down"])?;
    reporter.record(&Figure {
        name: format!(
            "false alarms in {} minutes at {busy:.0} % processor load",
            length.as_secs() / 60
        )
        .into(),
        value: alarms.as_array().context("no audit events")?.len() as f64,
        unit: "alarms",
        peer: None,
        goal: Goal::AtMost(0.0),
    })
}

/// Returns the idle time of all CPUs since boot.
fn idle_seconds() -> Result<f64> {
    Ok(fs::read_to_string("/proc/uptime")?
        .split_whitespace()
        .nth(1)
        .context("no idle time")?
        .parse()?)
}
