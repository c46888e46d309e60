//! Asks the nodes whether they listen on the ports of deployments, and adds the result to views.

use crate::server::backend::Membership;
use crate::server::cluster_handle::Cluster;
use jaco_endpoints::view::{ClosedPortRow, DeploymentRow, DeploymentState, NodeCondition, Warning};
use jaco_model::DeploymentName;
use jaco_state::State;
use jaco_why::{ListenerStatus, PortCheck, PortProblem, PortReport};

impl Cluster {
    /// Runs `check` on every node that responds.
    pub(crate) async fn check_ports(&self, state: &State, check: &PortCheck) -> PortReport {
        let suspects = self.backend.peer_reachability().suspects;
        let nodes = jaco_inspect::responsive_nodes(state, &suspects);
        check.report(state, &self.backend.listeners(nodes, check.listeners()).await)
    }

    /// Like [`Cluster::check_ports`] for all deployments or one, but asks other nodes only if there
    /// is a sign of a problem. It may miss one on another node until that node reports it.
    pub(crate) async fn known_port_problems(
        &self,
        state: &State,
        deployment: Option<&DeploymentName>,
    ) -> PortReport {
        let check = PortCheck::new(state, deployment, None);
        let condition = NodeCondition::PortInUse;
        let is_reported = state.nodes.values().any(|node| node.has_condition(condition.as_str()));
        if !is_reported && self.listens_on_all(&check).await {
            return PortReport::default();
        }
        self.check_ports(state, &check).await
    }

    /// Returns false if this node lacks one of the listeners.
    async fn listens_on_all(&self, check: &PortCheck) -> bool {
        let membership = self.membership.borrow().clone();
        let Membership::Member { node, .. } = membership else { return true };
        let answers = self.backend.listeners(vec![node], check.listeners()).await;
        answers.values().flatten().all(|status| *status == ListenerStatus::Open)
    }
}

/// Returns the state of a deployment, which is not active while no node listens on one of its ports.
pub(crate) fn with_ports(
    state: DeploymentState,
    name: &DeploymentName,
    ports: &PortReport,
) -> DeploymentState {
    if state == DeploymentState::Active && ports.failure(name).is_some() {
        return DeploymentState::Degraded;
    }
    state
}

/// Like [`with_ports`], and adds the reason.
pub(crate) fn mark_row(row: &mut DeploymentRow, name: &DeploymentName, ports: &PortReport) {
    let Some(fault) = ports.failure(name) else { return };
    if row.state != DeploymentState::Active {
        return;
    }
    row.state = DeploymentState::Degraded;
    row.status = DeploymentState::Degraded;
    row.code = Some(fault.code.to_string());
    row.message = Some(fault.message.clone());
    row.details = fault.details.clone();
    row.details.remove("hint");
    row.status_details = row.details.clone();
    row.status_details.insert("reason".to_owned(), fault.code.to_string());
    row.status_details.insert("message".to_owned(), fault.message.clone());
}

/// Returns the warning of a problem. With the detail `condition`, clients print the hint.
pub(crate) fn warning(problem: &PortProblem) -> Warning {
    problem.fault.clone().with_condition(NodeCondition::PortInUse)
}

/// Returns one row for each port that has a problem.
pub(crate) fn rows(ports: &PortReport) -> Vec<ClosedPortRow> {
    let mut rows = Vec::new();
    for problem in &ports.problems {
        rows.extend(problem.ports.iter().map(|port| ClosedPortRow {
            deployment: problem.deployment.to_string(),
            port: port.clone(),
            open_on: problem.open_on.clone(),
            closed_on: problem.closed_on.clone(),
        }));
    }
    rows
}
