//! The problems that follow from the loss of a host, and the problem `protection_lost`.
//!
//! Tested by the scheduler's `tests/scheduler/standbys/forecasts.rs`.

use super::{Search, publishable};
use crate::diverged;
use jaco_model::entity::{Deployment, Desired, Incident, Node, Promise};
use jaco_model::view::{Problem, ProblemKind};
use jaco_model::{DeploymentName, NodeName};
use jaco_queries::{asks_to_survive, interrupted_services};
use jaco_state::State;

/// Returns the lost host whose incident also stands for `problem`.
pub fn lost_host_behind(state: &State, problem: &Problem) -> Option<NodeName> {
    let name = DeploymentName::new(problem.deployment.as_deref()?);
    let (_, node) = announced(state).find(|(_, node)| follows_from(state, &name, problem, node))?;
    Some(node.name.clone())
}

/// Returns the nodes that are down and have an open incident with a forecast.
pub(super) fn announced(state: &State) -> impl Iterator<Item = (&Incident, &Node)> {
    let open = state.incidents.values().filter(|incident| incident.end.is_none());
    open.filter(|incident| incident.forecast().is_some()).filter_map(move |incident| {
        Some((&**incident, down_node(state, &incident.problem.subject)?))
    })
}

pub(super) fn down_node<'a>(state: &'a State, host: &str) -> Option<&'a Node> {
    let node = state.nodes.values().find(|node| node.name.as_str() == host)?;
    if state.is_alive(&node.id) { None } else { Some(&**node) }
}

fn follows_from(state: &State, name: &DeploymentName, problem: &Problem, node: &Node) -> bool {
    let has_primary = || {
        state.groups_of(name).iter().any(|group| {
            group.key.to_string() == problem.subject && group.node.as_ref() == Some(&node.id)
        })
    };
    let has_standby = || {
        state.placed_standbys().any(|(standby, place)| {
            place.node == node.id && standby.group.to_string() == problem.subject
        })
    };
    match problem.kind {
        // These may also be services on other nodes, which fail without their database.
        ProblemKind::ServiceDown
        | ProblemKind::RouteFailing
        | ProblemKind::JobFailed
        | ProblemKind::JobOverdue => is_interrupted_by(state, name, node),
        ProblemKind::BackupFailed | ProblemKind::BackupOverdue => has_primary(),
        ProblemKind::StandbyStale => has_primary() || has_standby(),
        ProblemKind::StandbyNotInSync => has_primary() || has_standby() || lacks_vote(state, node),
        ProblemKind::DataDiverged => diverged::copies_of(state, name)
            .iter()
            .any(|copy| copy.key.node == node.id && copy.group.to_string() == problem.subject),
        ProblemKind::ProtectionLost => is_unprotected_by(state, name, node),
        _ => false,
    }
}

/// Returns true if the promise held until the loss, and cannot hold for lack of the node: of its vote,
/// of a service, or of a copy of the data.
fn is_unprotected_by(state: &State, name: &DeploymentName, node: &Node) -> bool {
    let promise = state.deployments.get(name).and_then(|deployment| deployment.promise.as_ref());
    let Some(Promise::Broken { since, .. }) = promise else { return false };
    if Some(*since) < node.down_since() {
        return false;
    }
    let diverged = diverged::copies_of(state, name);
    let lacks_copy = state.standbys_of(name).any(|standby| match standby.whole() {
        Some(place) => place.node == node.id || place.source == node.id,
        // The promotion has used the standby up.
        None => diverged.iter().any(|copy| copy.key.node == node.id && copy.group == standby.group),
    });
    lacks_vote(state, node) || lacks_copy || is_interrupted_by(state, name, node)
}

fn lacks_vote(state: &State, lost: &Node) -> bool {
    lost.voter && !state.can_spare_voter(None)
}

/// Returns true if a service of the deployment does not serve, and has its data or a replica that
/// was ready on the node.
pub(super) fn is_interrupted_by(state: &State, name: &DeploymentName, node: &Node) -> bool {
    let interrupted = interrupted_services(state, name);
    if interrupted.is_empty() {
        return false;
    }
    let mut groups = state.groups_of(name);
    groups.retain(|group| group.node.as_ref() == Some(&node.id));
    interrupted.iter().any(|service| {
        let mut instances = state.instances_of_service(&(name.clone(), service.name.clone()));
        let has_replica = instances.any(|instance| {
            instance.node == node.id
                && instance.desired == Desired::Run
                && instance.status.state.is_ready()
        });
        has_replica || groups.iter().any(|group| group.services.contains(&service.name))
    })
}

impl Search<'_> {
    pub(super) fn promise(&mut self, deployment: &Deployment) {
        let Some(Promise::Broken { since, summary, hint }) = &deployment.promise else { return };
        let is_due = since.after(Promise::ALERT_AFTER) <= self.cx.observed.now;
        if !is_due || !asks_to_survive(self.cx.state, deployment) {
            return;
        }
        let name = deployment.name.to_string();
        let kind = ProblemKind::ProtectionLost;
        let problem = Problem {
            kind,
            subject: name.clone(),
            deployment: Some(name.clone()),
            summary: publishable(&format!("{name} has been unprotected since {since}. {summary}")),
            hint: hint.clone(),
            command: format!("jaco status {name}"),
        };
        self.found.insert((kind, name), problem);
    }
}

/// Words the end of `protection_lost`, or returns `None` while the promise is broken.
pub(super) fn outcome_of_promise(state: &State, deployment: &Deployment) -> Option<&'static str> {
    if !asks_to_survive(state, deployment) {
        return Some("was stopped, or no longer has `standby: auto` or `sync`");
    }
    let is_held = deployment.promise == Some(Promise::Held);
    is_held.then_some("survives the loss of any host again")
}
