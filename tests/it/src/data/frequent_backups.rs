//! Waits for the times to which a deployment with `backup.every` can go back.

use std::time::Duration;

use anyhow::{Context, Result};
use jaco_lab::{until_every, until_true};
use jaco_model::WallMs;

use crate::{Node, unix_ms};

/// The next frequent backup begins within a minute, unless a slow pause has stretched the interval.
const TIMEOUT: Duration = Duration::from_mins(5);

/// Returns a whole second after all commits so far, once it has passed.
pub fn await_next_second() -> Result<WallMs> {
    let second = (unix_ms() + 1).next_multiple_of(1_000);
    until_true("the next second", TIMEOUT, || Ok(unix_ms() > second))?;
    Ok(WallMs(second))
}

/// Waits until `status` says that the target has all writes so far, and returns that time.
pub fn await_backup(node: &Node) -> Result<String> {
    let called_at = WallMs(unix_ms());
    let mut view = serde_json::Value::Null;
    until_every("a frequent backup", TIMEOUT, Duration::from_secs(1), || {
        view = node.api().get("/v1/status")?["deployments"][0]["frequent_backups"][0].take();
        let until = view["saved_until"].as_str().and_then(WallMs::parse_rfc3339);
        Ok(until.filter(|until| *until > called_at).map(|until| until.to_string()))
    })
    .with_context(|| format!("{view:#}"))
}
