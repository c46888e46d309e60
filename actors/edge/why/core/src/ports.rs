//! Judges whether the nodes listen on the published ports of deployments and on those of their routes.
//!
//! The state does not record listeners. [`PortCheck::listeners`] is the question to each node, and
//! [`PortCheck::report`] turns the answers into the problems that `apply`, `wait`, `status` and `why`
//! all show. Docker opens a port with `mode: host`, so its failure is that of the replica.

mod wording;

use crate::endpoint::is_down;
use crate::ingress::advertised_address;
use crate::listener::{ClosedSocket, Listener, ListenerAnswers, ListenerStatus};
use jaco_model::entity::{Desired, Node};
use jaco_model::spec::{DeploymentSpec, NetworkMode, PortMode, PortSpec, ServiceSpec, TlsMode};
use jaco_model::{DeploymentName, Fault, ServiceName};
use jaco_state::{State, routed_specs};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// The listeners that some deployments need.
#[derive(Clone, Debug, Default)]
pub struct PortCheck {
    claims: Vec<Claim>,
}

/// The result of a [`PortCheck`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PortReport {
    /// A node is about to open a listener.
    pub is_opening: bool,
    /// A container that is being stopped may still hold a port. That port has no problem yet.
    pub is_releasing: bool,
    pub problems: Vec<PortProblem>,
}

/// A port, or a range with one cause, that is not open on every node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortProblem {
    pub deployment: DeploymentName,
    /// Each port as in `8080/tcp` or `127.0.0.1:53/udp`, or `http` or `https` for routes.
    pub ports: Vec<String>,
    /// No node listens, so that a part of the deployment cannot be reached.
    pub is_fatal: bool,
    pub fault: Fault,
    /// The nodes at whose address the ports lead to the deployment.
    pub open_on: Vec<String>,
    /// The nodes at whose address they do not.
    pub closed_on: Vec<String>,
}

/// A deployment's use of a listener.
#[derive(Clone, Debug)]
struct Claim {
    deployment: DeploymentName,
    purpose: Purpose,
    listener: Listener,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Purpose {
    Published {
        service: ServiceName,
        port: PortSpec,
    },
    Routes,
    /// HTTP for routes that all use HTTPS.
    Redirects,
}

/// The answers about one claim that is not open on every node.
struct Finding<'a> {
    claim: &'a Claim,
    statuses: Vec<(&'a Node, &'a ListenerStatus)>,
    is_fatal: bool,
    /// The obstacles on all nodes, in words that do not depend on the port.
    cause: String,
}

impl PortCheck {
    /// Selects the listeners of all deployments, of one, or of one of its services. A stopped
    /// service needs none.
    pub fn new(
        state: &State,
        deployment: Option<&DeploymentName>,
        service: Option<&ServiceName>,
    ) -> PortCheck {
        let mut claims = Vec::new();
        for spec in routed_specs(state).filter(|spec| !spec.is_dashboard()) {
            if deployment.is_some_and(|name| *name != spec.name) {
                continue;
            }
            let is_selected = |name: &ServiceName| {
                service.is_none_or(|wanted| wanted == name) && !state.is_stopped(&spec.name, name)
            };
            for service in spec.services.values().filter(|service| is_selected(&service.name)) {
                let published = service.ports.iter();
                claims.extend(published.filter_map(|port| Claim::of_port(spec, service, port)));
            }
            let routes = spec.routes.iter().filter(|route| match &route.target {
                Some(target) => is_selected(&target.service),
                None => service.is_none(),
            });
            claims.extend(Claim::of_routes(spec, &Vec::from_iter(routes.map(|route| &route.tls))));
        }
        PortCheck { claims }
    }

    /// Returns the question to each node. If it is empty, there is nothing to check.
    pub fn listeners(&self) -> Vec<Listener> {
        self.claims.iter().map(|claim| claim.listener).collect()
    }

    /// Judges the answers. A node that is up and has not answered may well listen.
    pub fn report(&self, state: &State, answers: &ListenerAnswers) -> PortReport {
        let mut report = PortReport::default();
        let mut findings = Vec::new();
        for (index, claim) in self.claims.iter().enumerate() {
            let answered = state.nodes.values().filter_map(|node| {
                let status = answers.get(&node.id)?.get(index)?;
                Some((node.as_ref(), status))
            });
            let mut statuses = Vec::from_iter(answered);
            statuses.sort_by_key(|&(node, _)| &node.name);
            report.is_opening |=
                statuses.iter().any(|(_, status)| **status == ListenerStatus::Opening);
            if statuses.iter().any(|(node, status)| is_being_released(state, node, status)) {
                report.is_releasing = true;
                continue;
            }
            findings.extend(Finding::of(state, claim, statuses));
        }
        report.problems = findings.chunk_by(Finding::is_continued_by).map(problem).collect();
        report
    }
}

impl PortReport {
    /// Returns the error of a port of `deployment` on which no node listens.
    pub fn failure(&self, deployment: &DeploymentName) -> Option<&Fault> {
        let mut fatal = self.problems.iter().filter(|problem| problem.is_fatal);
        fatal.find(|problem| problem.deployment == *deployment).map(|problem| &problem.fault)
    }
}

impl Claim {
    fn of_port(spec: &DeploymentSpec, service: &ServiceSpec, port: &PortSpec) -> Option<Claim> {
        if port.mode == PortMode::Host {
            return None;
        }
        let address = (port.host_ip.unwrap_or(Ipv4Addr::UNSPECIFIED), port.published?).into();
        let listener = match port.published {
            Some(PortSpec::HTTP) if port.is_fallback() => Listener::Http,
            Some(PortSpec::HTTPS) if port.is_fallback() => Listener::Https,
            _ => Listener::Port(port.protocol, address),
        };
        let purpose = Purpose::Published { service: service.name.clone(), port: port.clone() };
        Some(Claim { deployment: spec.name.clone(), purpose, listener })
    }

    /// Returns the claims of routes with these modes.
    fn of_routes(spec: &DeploymentSpec, modes: &[&TlsMode]) -> Vec<Claim> {
        let claim = |purpose, listener| Claim { deployment: spec.name.clone(), purpose, listener };
        let has_plain = modes.iter().any(|mode| **mode == TlsMode::Off);
        let has_tls = modes.iter().any(|mode| **mode != TlsMode::Off);
        let mut claims = Vec::new();
        if has_plain {
            claims.push(claim(Purpose::Routes, Listener::Http));
        } else if has_tls {
            claims.push(claim(Purpose::Redirects, Listener::Http));
        }
        if has_tls {
            claims.push(claim(Purpose::Routes, Listener::Https));
        }
        claims
    }
}

impl<'a> Finding<'a> {
    /// Returns `None` if the answers show no problem.
    fn of(
        state: &State,
        claim: &'a Claim,
        statuses: Vec<(&'a Node, &'a ListenerStatus)>,
    ) -> Option<Finding<'a>> {
        let has_answered = |node: &Node| statuses.iter().any(|(other, _)| other.id == node.id);
        if statuses.iter().all(|(_, status)| status.closed_socket().is_none()) {
            // A node that is down may be the one with the address. Routes without any proxy are
            // the operator's choice.
            let is_absent_everywhere = matches!(claim.purpose, Purpose::Published { .. })
                && state.nodes.values().all(|node| has_answered(node))
                && statuses.iter().all(|(_, status)| **status == ListenerStatus::Absent);
            if !is_absent_everywhere {
                return None;
            }
            return Some(Finding {
                claim,
                statuses,
                is_fatal: true,
                cause: wording::absence(claim),
            });
        }
        let is_fatal = claim.purpose != Purpose::Redirects
            && state.nodes.values().all(|node| is_down(node) || has_answered(node))
            && statuses.iter().all(|(_, status)| {
                matches!(status, ListenerStatus::Closed(_) | ListenerStatus::Absent)
            });
        let cause = wording::obstacles(&statuses, state.is_partial());
        Some(Finding { claim, statuses, is_fatal, cause })
    }

    /// Returns true if `next` is the next port of the same range, with the same cause.
    fn is_continued_by(&self, next: &Finding<'_>) -> bool {
        let (
            Purpose::Published { service, port },
            Purpose::Published { service: next_service, port: next_port },
        ) = (&self.claim.purpose, &next.claim.purpose)
        else {
            return false;
        };
        (&self.claim.deployment, service) == (&next.claim.deployment, next_service)
            && (port.protocol, port.host_ip) == (next_port.protocol, next_port.host_ip)
            && port.published.and_then(|number| number.checked_add(1)) == next_port.published
            && (self.is_fatal, &self.cause) == (next.is_fatal, &next.cause)
    }

    /// Returns the first socket that a node cannot open.
    fn closed_socket(&self) -> Option<&ClosedSocket> {
        self.statuses.iter().find_map(|(_, status)| status.closed_socket())
    }
}

impl ListenerStatus {
    fn closed_socket(&self) -> Option<&ClosedSocket> {
        match self {
            ListenerStatus::PartlyOpen(socket) | ListenerStatus::Closed(socket) => Some(socket),
            ListenerStatus::Open | ListenerStatus::Opening | ListenerStatus::Absent => None,
        }
    }
}

/// Merges the findings of a range, which has at least one port.
fn problem(range: &[Finding<'_>]) -> PortProblem {
    let first = &range[0];
    let mut open_on = Vec::new();
    let mut closed_on = Vec::new();
    for (node, status) in &first.statuses {
        let hosts = match status {
            ListenerStatus::Opening | ListenerStatus::Absent => continue,
            ListenerStatus::Open => &mut open_on,
            ListenerStatus::PartlyOpen(socket) if !covers(socket.address, node) => &mut open_on,
            ListenerStatus::PartlyOpen(_) | ListenerStatus::Closed(_) => &mut closed_on,
        };
        hosts.push(node.name.to_string());
    }
    PortProblem {
        deployment: first.claim.deployment.clone(),
        ports: range.iter().map(|finding| wording::key(finding.claim)).collect(),
        is_fatal: first.is_fatal,
        fault: wording::fault(first, range.len()),
        open_on,
        closed_on,
    }
}

/// Returns true if a socket at `address` receives the traffic to the node's advertised address.
fn covers(address: SocketAddr, node: &Node) -> bool {
    let own = advertised_address(node).unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    address.ip() == own || (address.ip().is_unspecified() && address.is_ipv4() == own.is_ipv4())
}

/// Returns true if the holder of a closed socket may be a container that the node is stopping, as
/// after a change from `mode: host` to a balanced port.
fn is_being_released(state: &State, node: &Node, status: &ListenerStatus) -> bool {
    let Some(socket) = status.closed_socket() else { return false };
    let has_port = |port: &PortSpec| {
        port.mode == PortMode::Host && port.published == Some(socket.address.port())
    };
    let stopping = state.instances_on(&node.id).filter(|instance| {
        instance.desired == Desired::Stop && instance.status.state.has_process()
    });
    stopping.filter_map(|instance| state.spec_of(instance)).any(|service| {
        service.container.network_mode == NetworkMode::Host || service.ports.iter().any(has_port)
    })
}
