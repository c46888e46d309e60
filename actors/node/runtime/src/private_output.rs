//! Hides the contents of secrets and configs in the output of checks and hooks.
//!
//! The core hides the values of the spec, but has no contents. The driver hides both in one step,
//! because they may overlap.

use crate::files::Files;
use futures_util::future::join_all;
use jaco_model::InstanceId;
use jaco_runtime_core::ContainerFacts;
use std::time::Duration;
use tokio::time::timeout;

/// Every node keeps the contents, so only a damaged store has to ask a peer.
const READ_WITHIN: Duration = Duration::from_secs(2);

const WITHHELD: &str = "the output is withheld, because its node cannot check it for secrets";

pub(crate) async fn hide_in_health(files: &Files, containers: &mut [ContainerFacts]) {
    let mut pending = Vec::new();
    for container in containers {
        pending.push(hide_in_container(files, container));
    }
    join_all(pending).await;
}

async fn hide_in_container(files: &Files, container: &mut ContainerFacts) {
    if let Some(instance) = &container.instance {
        container.health_output = hide(files, instance, &container.health_output).await.into();
    }
}

pub(crate) async fn hide(files: &Files, instance: &InstanceId, output: &str) -> String {
    if output.is_empty() {
        return String::new();
    }
    let Some(content) = &files.content else { return output.to_owned() };
    match timeout(READ_WITHIN, content.private_values(instance)).await {
        Ok(Ok(Some(values))) => values.hide_in_text(output),
        Ok(Ok(None)) => output.to_owned(),
        Ok(Err(_)) | Err(_) => WITHHELD.to_owned(),
    }
}
