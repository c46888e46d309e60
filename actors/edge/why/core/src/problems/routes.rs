//! The failing routes that no other problem explains, with one problem for each service.

use super::Search;
use crate::chain::BrokenLink;
use crate::failing_route::{culprit, link, reports};
use jaco_model::DeploymentName;
use jaco_model::entity::{Defect, FailingRoute, Node, PathTraffic, RouteCause};
use jaco_model::view::{Problem, ProblemKind};
use jaco_state::State;
use jaco_views::WhyView;
use std::collections::BTreeMap;

impl Search<'_> {
    /// Must follow the services of all deployments, because an auth service may be in any.
    pub(super) fn failing_routes(&mut self) {
        let state = self.cx.state;
        for deployment in state.deployments.values() {
            if deployment.deleting.is_none() {
                self.failing_routes_of(&deployment.name);
            }
        }
    }

    pub(super) fn failing_routes_of(&mut self, name: &DeploymentName) {
        let state = self.cx.state;
        let mut services: BTreeMap<String, Vec<BrokenLink>> = BTreeMap::new();
        for (route, nodes) in reports(state, name) {
            let is_explained = self.has_service_down(route)
                || waits_for_data(state, route)
                || nodes.iter().all(|node| is_cut_off(state, route, node));
            if !is_explained {
                services.entry(subject(route)).or_default().push(link(state, route, &nodes));
            }
        }
        for (service, links) in services {
            let summary = Vec::from_iter(links.iter().map(|link| link.detail.as_str())).join("; ");
            let hint = links.first().map(|link| link.fix.clone());
            let view = WhyView { summary, hint, ..WhyView::default() };
            self.add(ProblemKind::RouteFailing, (&service, Some(name)), name.as_str(), view);
        }
    }

    fn has_service_down(&self, route: &FailingRoute) -> bool {
        let (deployment, service) = culprit(route);
        let is_down =
            |subject: String| self.found.contains_key(&(ProblemKind::ServiceDown, subject));
        is_down(subject(route)) || is_down(format!("{deployment}/{service}"))
    }
}

/// A move or a restore stops its services on purpose, and has problems of its own.
fn waits_for_data(state: &State, route: &FailingRoute) -> bool {
    let (deployment, service) = culprit(route);
    let locks = state.restore_locks(&deployment);
    locks.iter().any(|lock| lock.stops(&service))
}

/// Returns true if problems of nodes and paths separate a proxy from all ready replicas.
fn is_cut_off(state: &State, route: &FailingRoute, from: &Node) -> bool {
    if route.cause != RouteCause::Unreachable {
        return false;
    }
    let instances = state.instances_of_service(&culprit(route));
    let ready = instances.filter(|instance| instance.status.state.is_ready());
    ready.filter_map(|instance| state.nodes.get(&instance.node)).all(|to| {
        !state.is_alive(&to.id)
            || from.paths.is_broken(&to.id, PathTraffic::Mesh)
            || from.has_defect(Defect::PacketsDropped)
            || to.has_defect(Defect::PacketsDropped)
    })
}

/// Returns true if a proxy still reports the problem, which another one may hide in the list.
pub(super) fn is_reported(state: &State, name: &DeploymentName, problem: &Problem) -> bool {
    reports(state, name).into_keys().any(|route| subject(route) == problem.subject)
}

fn subject(route: &FailingRoute) -> String {
    format!("{}/{}", route.deployment, route.service)
}
