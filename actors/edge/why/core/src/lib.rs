//! `jaco why`: explains the state of a deployment, replica, node, DNS name, network path, route or
//! certificate.
//!
//! An explanation is a chain of links, one per check, ordered from cause to effect. It compares the
//! replicated state with live facts from the nodes involved. [`Diagnosis::requests`] lists the
//! facts to collect, the daemon collects them, and [`Diagnosis::explain`] builds the chain. A node
//! that does not respond becomes a broken link.
//!
//! [`problems`] lists everything that is wrong, from the state alone, and [`deployment_health`]
//! derives the status that users see from that. [`PortCheck`] judges whether the nodes listen on the
//! ports of a deployment.
//!
//! Covered by the golden files in `tests/testdata`.

#![forbid(unsafe_code)]

mod facts;
mod listener;
mod subject;
mod sync;
mod unclean_boot;

mod chain;
mod checks;
mod crashes;
mod endpoint;
mod fixes;

mod address;
mod backup;
mod broken_path;
mod cert;
mod data_move;
mod deployment;
mod diverged;
mod entry;
mod failing_route;
mod follow;
mod ingress;
mod job;
mod maintenance;
mod name;
mod name_target;
mod node;
mod path;
mod planned_stop;
mod replica;
mod rollout;
mod route;
mod route_port;
mod standby;
mod surroundings;

mod health;
mod ports;
mod problems;

pub use crashes::{CRASH_LOOP, crash_loop_fault, describe_crashes};
pub use data_move::shown_moves;
pub use facts::{
    BridgeFacts, ContainerStatus, DnsAnswer, DnsFacts, DnsQuery, Facts, FactsRequest,
    FirewallFacts, Flow, IngressFacts, MeshStatus, Observations, PeerFacts, Resolved, TableFacts,
    UpstreamResolver,
};
pub use health::{deployment_health, service_of};
pub use listener::{BindFailure, ClosedSocket, Listener, ListenerAnswers, ListenerStatus};
pub use ports::{PortCheck, PortProblem, PortReport};
pub use problems::{
    Cause, backup_problems, cause_of, diverged_copies, ended_at, ending, forecast, incident_causes,
    killed_at, lost_host_behind, no_leader, problems, serves_meanwhile, service_problems,
    shown_problems, stalled, superseding,
};

use chain::{BrokenLink, Chain};
use jaco_model::entity::Replica;
use jaco_model::{Fault, NodeId};
use jaco_state::State;
use jaco_views::{WhyQuestion, WhyView};
use std::collections::BTreeMap;
use std::sync::Arc;
use subject::{Destination, Subject};

/// A question resolved against one snapshot of the state.
#[derive(Clone, Debug)]
pub struct Diagnosis {
    state: Arc<State>,
    subject: Subject,
}

impl Diagnosis {
    /// Resolves the subject of `question`.
    ///
    /// # Errors
    /// Returns `not_found`, with a suggestion, if the subject does not exist, and `usage` if the
    /// question is malformed.
    pub fn new(state: Arc<State>, question: &WhyQuestion) -> Result<Diagnosis, Fault> {
        let subject = Subject::read(&state, question)?;
        Ok(Diagnosis { state, subject })
    }

    /// Returns the facts to request from each node involved.
    pub fn requests(&self) -> BTreeMap<NodeId, FactsRequest> {
        let state = &self.state;
        let mut requests = match &self.subject {
            Subject::Replica(slot) => replica::requests(state, slot),
            Subject::Deployment(_) | Subject::Service(..) | Subject::Run(_) => BTreeMap::new(),
            Subject::Node(node) => node::requests(node),
            Subject::Name { name, from } => name::requests(state, name, from),
            Subject::Path { from, to, .. } => path::requests(state, from, to),
            Subject::Route { host, .. } | Subject::Cert { host } => ingress::requests(state, host),
        };
        // Work in progress needs the leader's scheduler and the runtimes, so ask whether they run.
        let is_work = matches!(
            self.subject,
            Subject::Replica(_) | Subject::Deployment(_) | Subject::Service(..) | Subject::Run(_)
        );
        let cx = checks::Context { state, observed: &Observations::default() };
        if is_work && Chain::of_waiting(&self.explain_subject(cx)).is_some() {
            state.nodes.keys().for_each(|node| _ = requests.entry(node.clone()).or_default());
        }
        // Do not wait for nodes that are down or unknown.
        requests.retain(|node, _| state.is_alive(node));
        requests
    }

    /// Returns the check whose answers are [`Observations::listeners`].
    pub fn ports(&self) -> PortCheck {
        let state = &self.state;
        let replica = match &self.subject {
            Subject::Deployment(name) => return PortCheck::new(state, Some(name), None),
            Subject::Replica(slot) => state.replicas.get(&slot.replica),
            _ => None,
        };
        replica.map_or_else(PortCheck::default, |replica| {
            PortCheck::new(state, Some(&replica.deployment), Some(&replica.service))
        })
    }

    /// Returns the hostname that the caller must resolve for [`Observations::resolved`].
    pub fn host(&self) -> Option<&str> {
        match &self.subject {
            Subject::Route { host, .. }
            | Subject::Cert { host }
            | Subject::Path { to: Destination::Domain(host), .. } => Some(host),
            _ => None,
        }
    }

    /// Builds the explanation from the collected facts.
    pub fn explain(&self, observed: &Observations) -> WhyView {
        let cx = checks::Context { state: &self.state, observed };
        let mut view = self.explain_subject(cx);
        if let Some(mut chain) = Chain::of_waiting(&view) {
            cx.children_links(&mut chain, |child| matches!(child, "scheduler" | "runtime"));
            view = chain.end("");
        }
        view = self.with_port_links(view, &observed.listeners);
        view = broken_path::with_links(cx, &self.subject, view);
        view = data_move::with_links(cx, &self.subject, view);
        view = standby::with_links(cx, &self.subject, view);
        if let Subject::Deployment(name) = &self.subject {
            rollout::lead_with_failure(&self.state, name, &mut view);
        }
        view
    }

    /// Adds a broken link for each port that is not open on every node, the fatal ones first.
    fn with_port_links(&self, view: WhyView, answers: &ListenerAnswers) -> WhyView {
        let mut problems = self.ports().report(&self.state, answers).problems;
        problems.sort_by_key(|problem| !problem.is_fatal);
        let summary = view.summary.clone();
        let mut chain = Chain::of(view);
        for PortProblem { fault, .. } in problems {
            chain.add_urgent("port", "nodes", BrokenLink::of(&fault, fault.message.clone(), ""));
        }
        chain.end(summary)
    }

    fn explain_subject(&self, cx: checks::Context<'_>) -> WhyView {
        match &self.subject {
            Subject::Replica(slot) => {
                let replica = self.state.replicas.get(&slot.replica);
                let failure = replica
                    .map(|replica| jaco_reports::last_failure(&self.state, &replica.deployment));
                let view = replica::explain(cx, slot);
                let summary = view.summary.clone();
                let mut chain = Chain::of(view);
                if let Some(replica) = replica {
                    let Replica { deployment, service, .. } = &**replica;
                    health::add_service_problems(cx, &mut chain, deployment, service);
                }
                WhyView { failure: failure.unwrap_or_default(), ..chain.end(summary) }
            }
            Subject::Deployment(name) => {
                let failure = jaco_reports::last_failure(&self.state, name);
                WhyView { failure, ..deployment::explain(cx, name) }
            }
            Subject::Service(deployment, service) => job::explain_service(cx, deployment, service),
            Subject::Run(run) => job::explain_run(cx, run),
            Subject::Node(node) => node::explain(cx, node),
            Subject::Name { name, from } => name::explain(cx, name, from),
            Subject::Path { from, to, port } => path::explain(cx, from, to, port.as_ref()),
            Subject::Route { host, path } => route::explain(cx, host, path),
            Subject::Cert { host } => cert::explain(cx, host),
        }
    }
}
