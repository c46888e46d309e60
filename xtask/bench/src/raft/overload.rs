//! False alarms of the failure detector on a machine whose processors are all busy.

use std::{fs, thread};

use anyhow::{Context, Result};

use super::Bench;
use super::hosts::start_web;
use crate::measure::{rest, stopwatch};
use crate::{Figure, Goal, Sink};

pub(super) fn measure(bench: &Bench, sink: &mut Sink) -> Result<()> {
    let Some(binary) = &bench.jaco else { return Ok(()) };
    let jaco = start_web(binary, bench.hosts(3)?)?;
    let (since, idle_before) = (stopwatch(), idle_seconds()?);
    let length = bench.overload;
    thread::scope(|scope| {
        for _ in 0..bench.spinners {
            scope.spawn(|| while since() < length {});
        }
        rest(length);
    });
    let cores = thread::available_parallelism()?.get() as f64;
    let busy = 100.0 * (1.0 - (idle_seconds()? - idle_before) / cores / length.as_secs_f64());
    let alarms = jaco.call(0, &["audit", "--type", "node_down"])?;
    sink.put(&Figure {
        name: format!(
            "false alarms in {} minutes at {busy:.0} % processor load",
            length.as_secs() / 60
        )
        .into(),
        value: alarms.as_array().context("no audit events")?.len() as f64,
        unit: "alarms",
        peer: None,
        goal: Goal::Most(0.0),
    })
}

/// The idle time of all processors since the machine started.
fn idle_seconds() -> Result<f64> {
    Ok(fs::read_to_string("/proc/uptime")?
        .split_whitespace()
        .nth(1)
        .context("no idle time")?
        .parse()?)
}
