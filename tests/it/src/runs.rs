//! Reads the history of runs through the CLI.

use std::time::Duration;

use anyhow::{Context, Result};
use jaco_lab::until_every;
use serde_json::Value;

use crate::cluster::node::Node;
use crate::json_checks::list;

/// Long enough for two times of a schedule that fires every minute.
const TIMEOUT: Duration = Duration::from_secs(150);

/// Each poll starts the CLI.
const INTERVAL: Duration = Duration::from_millis(250);

impl Node {
    /// Returns the retained runs of a deployment or of `deployment/service`, oldest first.
    pub fn runs(&self, target: &str) -> Result<Vec<Value>> {
        list(&self.ok(&["get", "jobs", target])?).cloned()
    }

    /// Waits for a run of `target` that satisfies `is_met`, and returns the newest one. On timeout,
    /// the error includes all runs.
    pub fn run_until(&self, target: &str, is_met: impl Fn(&Value) -> bool) -> Result<Value> {
        let mut runs = Vec::new();
        until_every("a run", TIMEOUT, INTERVAL, || {
            runs = self.runs(target)?;
            Ok(runs.iter().rfind(|run| is_met(run)).cloned())
        })
        .with_context(|| format!("{target} has {:#}", Value::from(runs)))
    }

    /// Waits until the log of a run contains `text`, and returns the log.
    pub fn run_log_until(&self, run: &Value, text: &str) -> Result<String> {
        let (id, mut last) = (run_id(run)?, None);
        until_every(text, TIMEOUT, INTERVAL, || {
            let printed = last.insert(self.jaco(&["job", "logs", id])?);
            Ok(printed.stdout.contains(text).then(|| printed.stdout.clone()))
        })
        .with_context(|| format!("the log of {id}: {last:?}"))
    }
}

/// Returns the id of a run.
pub fn run_id(run: &Value) -> Result<&str> {
    run["run"].as_str().with_context(|| format!("no run: {run:#}"))
}
