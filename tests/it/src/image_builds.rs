//! Helpers that check which build of an image each node runs.

use crate::{Cluster, IMAGE, Stack, probe};
use anyhow::{Result, ensure};
use jaco_lab::until;
use serde_json::json;
use std::time::Duration;

/// Builds the test image on one node under another name, marked with a version.
pub fn build(c: &Cluster, node: usize, tag: &str, version: &str) -> Result<()> {
    c.node(node).host().build_image(tag, IMAGE, version, version.as_bytes())
}

/// A deployment with one replica of an image on every node.
pub fn everywhere(name: &str, image: &str) -> Result<Stack> {
    let at_once = json!({ "monitor": "0s", "parallelism": 0 });
    let deploy = json!({ "mode": "global", "update_config": at_once, "rollback_config": at_once });
    let app = probe(
        json!({ "image": image, "pull_policy": "missing", "network_mode": "none", "deploy": deploy }),
    );
    Stack::new(name, json!({ "services": { "app": app } }))
}

/// Waits until every node runs one container, and checks the version that [`build`] gave it.
pub fn all_run(c: &Cluster, stack: &Stack, version: &str) -> Result<()> {
    for node in c.nodes() {
        let only = until("one container", Duration::from_secs(60), || {
            Ok(node.container(stack.name(), "app").ok().filter(|it| it.state == "running"))
        })?;
        let container = node.engine().inspect(&only.id)?;
        let found = &container["Config"]["Labels"]["file"];
        ensure!(
            found == version,
            "{} runs {found} of {}, not {version}",
            node.name(),
            stack.name()
        );
    }
    Ok(())
}
