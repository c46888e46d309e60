//! Probes that run a command in the container.

use crate::engine::Engine;
use crate::error::last_512;
use jaco_model::Millis;
use jaco_model::spec::Hook;
use std::collections::BTreeMap;

/// Fails with a message for users unless the command exits with 0.
pub(crate) async fn probe_by_command(
    engine: &Engine,
    container: &str,
    command: Vec<String>,
    timeout: Millis,
) -> Result<(), String> {
    let hook = Hook {
        command,
        user: None,
        privileged: false,
        working_dir: None,
        environment: BTreeMap::new(),
    };
    // The engine's own checks wait as well.
    engine.until_unlocked(container).await;
    match engine.exec(container, &hook, timeout).await {
        Ok(ended) if ended.exit_code == 0 => Ok(()),
        Ok(ended) => Err(last_512(&format!("exit code {}: {}", ended.exit_code, ended.output))),
        Err(fault) => Err(last_512(&fault.reason)),
    }
}
