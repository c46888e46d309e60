//! Reports a runtime that keeps failing, because it cannot report that itself.

use super::Hub;
use jaco_kit::Supervisor;
use jaco_membership::{Cluster, system_envelope};
use jaco_model::Fault;
use jaco_model::command::Command;
use jaco_model::entity::Node;
use jaco_runtime_core::RuntimeCore;
use jaco_wiring::Routed;
use std::time::Duration;

/// Longer than the wait after a first panic, so that a single one is never reported.
const CHECK_INTERVAL: Duration = Duration::from_secs(4);

impl Hub {
    /// Sets the node's condition if two checks in a row find no runtime. The next runtime that
    /// works clears it with its own report.
    pub(crate) async fn watch_runtime(self, supervisor: Supervisor) {
        let mut was_failing = false;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let children = supervisor.children();
            let is_failing =
                children.iter().any(|child| child.name == RuntimeCore::NAME && !child.is_running);
            if std::mem::replace(&mut was_failing, is_failing)
                && is_failing
                && let Err(fault) = self.report_failing_runtime().await
            {
                tracing::warn!(%fault, "cannot report the failing runtime");
            }
        }
    }

    async fn report_failing_runtime(&self) -> Result<(), Fault> {
        let me = self.inner.borrow().me.clone();
        let node = self.state().nodes.get(&me).cloned();
        let Some(node) = node.filter(|node| !node.has_condition(Node::RUNTIME_FAILING)) else {
            return Ok(());
        };
        let mut facts = Box::new(node.facts.clone());
        facts.conditions.push(Node::RUNTIME_FAILING.to_owned());
        let report = Command::ReportNode { node: me, status: node.status, facts };
        self.propose(&system_envelope(report)?).await.map(drop)
    }
}
