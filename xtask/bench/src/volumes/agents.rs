//! Runs a command of JACO, and watches the memory of the agents that it starts.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_lab::output;
use serde_json::Value;

use crate::measure::{Cost, watching_agents};

/// The argument that makes a process an agent.
pub(super) const VERB: &str = "volume-agent";

/// One command of JACO.
pub(super) struct Measured {
    pub(super) time: Duration,
    /// The highest peak of its agents.
    pub(super) agent_mib: f64,
    /// Its output, if that is JSON.
    pub(super) view: Value,
}

pub(super) fn watch(mut command: Command) -> Result<Measured> {
    let (Cost { time, memory_mb }, text) = watching_agents(VERB, move || output(&mut command))?;
    let agent_mib = memory_mb * 1e6 / f64::from(1 << 20);
    ensure!(agent_mib > 0.0, "no agent was seen");
    Ok(Measured { time, agent_mib, view: serde_json::from_str(&text).unwrap_or_default() })
}
