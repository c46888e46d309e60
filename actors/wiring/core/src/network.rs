//! Routes inputs and effects of the mesh, firewall, DNS and ingress cores, and decides whether the
//! cluster network is ready for containers.

use crate::propose::Origin;
use crate::router::{EffectRouter, deliver, set_condition};
use crate::step::{Delivery, Io, Step};
use jaco_firewall_core::{Isolation, Reason, Report};
use jaco_kit_core::Now;
use jaco_model::command::{Command, NodeEvent};
use jaco_model::event::Event;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_netmesh_core::{MeshView, PathCondition};
use jaco_queries::LocalAddresses;
use jaco_runtime_core::Condition;
use jaco_state::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Routing state for the network cores.
#[derive(Debug, Default)]
pub(crate) struct NetworkState {
    /// The state last sent to the network cores.
    last_sent: Option<Arc<State>>,
    /// Firewall status; `None` until the first report.
    firewall: Option<Result<(), Fault>>,
    /// True if the firewall last reported this node as exposed.
    is_exposed: bool,
    /// True if this node runs a mesh, even without peers.
    expects_mesh: bool,
    /// Mesh status; `None` until the first report.
    mesh: Option<Arc<MeshView>>,
    /// The peers whose paths fail in `mesh`, which each heartbeat lists.
    pub(crate) mesh_failures: BTreeSet<NodeId>,
    /// The isolation status last sent to the runtime.
    sent_isolation: Option<Result<(), Fault>>,
}

impl EffectRouter {
    /// Routes an effect of the firewall core.
    pub fn from_firewall(&mut self, now: Now, effect: jaco_firewall_core::Effect) -> Vec<Step> {
        let mut steps = Vec::new();
        if let jaco_firewall_core::Effect::Report(report) = &effect {
            if let Report::Isolation(isolation) = report {
                self.network.firewall = Some(match isolation {
                    Isolation::Available => Ok(()),
                    Isolation::Unavailable { reason, .. } => {
                        Err(unavailable("nftables", reason.to_string()))
                    }
                });
                steps.extend(self.update_isolation());
                let is_exposed = matches!(isolation, Isolation::Unavailable { exposed: true, .. });
                if std::mem::replace(&mut self.network.is_exposed, is_exposed) != is_exposed {
                    steps.push(set_condition(Condition::FirewallMissing, is_exposed));
                }
            }
            steps.extend(self.audit_report(now, report));
            // A program that has removed our table may have removed the engine's rules too.
            if matches!(report, Report::Reconciled { .. }) {
                steps.extend(self.doubt_starts(now));
            }
        }
        steps.push(Step::Io(Io::Firewall(effect)));
        steps
    }

    /// Proposes an audit log entry for a firewall report.
    fn audit_report(&mut self, now: Now, report: &Report) -> Vec<Step> {
        let (sight, facts) = match report {
            // Startup and a repair in progress are not failures.
            Report::Isolation(
                Isolation::Available
                | Isolation::Unavailable { reason: Reason::Starting | Reason::Changed, .. },
            ) => return Vec::new(),
            Report::Isolation(Isolation::Unavailable { reason, .. }) => {
                (NodeEvent::IsolationUnavailable, vec![("reason", reason.to_string())])
            }
            Report::SelfTestFailed { difference } => {
                (NodeEvent::IsolationSelfTestFailed, vec![("difference", difference.clone())])
            }
            Report::Reconciled { difference, by, took, count } => {
                let by = by.clone().unwrap_or_else(|| "unknown".to_owned());
                let facts = vec![
                    ("kind", "nftables".to_owned()),
                    ("difference", difference.clone()),
                    ("by", by),
                    ("ms", took.as_millis().to_string()),
                    ("count", count.to_string()),
                ];
                (NodeEvent::IsolationRulesetReconciled, facts)
            }
        };
        let facts = facts.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        let command = Command::Witness { node: self.me.node.clone(), sight, facts };
        self.propose_own(now, Origin::Audit, command)
    }

    /// Returns the firewall status: `Ok` once its self-test has passed, `None` before the first
    /// report.
    pub fn firewall_status(&self) -> Option<&Result<(), Fault>> {
        self.network.firewall.as_ref()
    }

    /// Routes an effect of the mesh core.
    pub fn from_netmesh(&mut self, _: Now, effect: jaco_netmesh_core::Effect) -> Vec<Step> {
        let mut steps = Vec::new();
        if let jaco_netmesh_core::Effect::PublishStatus(view) = &effect {
            self.network.mesh = Some(view.clone());
            let failing = view.paths.iter().filter(|path| path.condition != PathCondition::Ok);
            self.network.mesh_failures = failing.map(|path| path.node.clone()).collect();
            // The runtime needs the MTU before it is allowed to start containers.
            steps.extend(Self::send_mesh_status(view));
            steps.extend(self.update_isolation());
        }
        steps.push(Step::Io(Io::Netmesh(effect)));
        steps
    }

    /// Makes containers wait for the mesh, which determines the MTU of their networks.
    pub fn expect_mesh(&mut self) {
        self.network.expects_mesh = true;
    }

    /// Records that no mesh can be set up on this host.
    pub fn mesh_failed(&mut self, why: String) -> Vec<Step> {
        self.network.mesh = Some(Arc::new(MeshView { fault: Some(why), ..MeshView::default() }));
        self.network.mesh_failures.clear();
        self.update_isolation().into_iter().collect()
    }

    /// Routes an effect of the DNS core.
    pub fn from_dns(&mut self, _: Now, effect: jaco_dns_core::Effect) -> Vec<Step> {
        vec![Step::Io(Io::Dns(effect))]
    }

    /// Routes an effect of the ingress core.
    pub fn from_ingress(&mut self, _: Now, effect: jaco_ingress_core::Effect) -> Vec<Step> {
        let mut steps = Vec::new();
        if let jaco_ingress_core::Effect::ReportListenErrors(closed) = &effect {
            let is_taken = closed.values().any(|fault| fault.is_address_in_use);
            steps.push(set_condition(Condition::PortInUse, is_taken));
            steps.extend(self.send_entry_ports(closed.keys()));
        }
        steps.push(Step::Io(Io::Ingress(effect)));
        steps
    }

    /// Sends the addresses of this node's containers to the firewall, DNS and ingress cores.
    pub(crate) fn send_addresses(addresses: &LocalAddresses) -> [Step; 3] {
        [
            Delivery::Firewall(jaco_firewall_core::Input::LocalAddressesChanged(addresses.clone())),
            Delivery::Dns(jaco_dns_core::Input::LocalAddresses(addresses.clone())),
            Delivery::Ingress(jaco_ingress_core::Input::LocalAddresses(addresses.clone())),
        ]
        .map(deliver)
    }

    /// Sends the state to the network cores that it affects. The others are skipped, because each
    /// recomputes its whole desired configuration.
    pub(crate) fn send_network_state(&mut self, own: &Arc<State>, events: &[Event]) -> Vec<Step> {
        let state = &self.borrowed.or_newer(own);
        let is_new = |event: &Event| matches!(event, Event::ClusterChanged);
        let last_sent = self.network.last_sent.as_ref();
        let force = events.iter().any(is_new);
        let is_same =
            last_sent.is_some_and(|last_sent| last_sent.has_same_network(state)) && !force;
        let certificates = self.send_acme_state(own, force);
        if is_same && certificates.is_none() {
            return Vec::new();
        }
        let before = self.network.last_sent.replace(state.clone());
        let mut steps: Vec<Step> = certificates.into_iter().collect();
        let ingress = Delivery::Ingress(jaco_ingress_core::Input::StateChanged(state.clone()));
        steps.push(deliver(ingress));
        if is_same {
            return steps;
        }
        steps.push(deliver(Delivery::Netmesh(jaco_netmesh_core::Input::StateChanged(
            state.clone(),
        ))));
        let me = &self.me.node;
        let is_remote = !force
            && before.is_some_and(|before| {
                state.has_same_neighbours(&before, me) && state.has_same_stops_near(&before, me)
            });
        if !is_remote {
            steps.push(deliver(Delivery::Firewall(jaco_firewall_core::Input::StateChanged(
                state.clone(),
            ))));
            steps.push(deliver(Delivery::Dns(jaco_dns_core::Input::StateChanged(state.clone()))));
        }
        // The number of nodes may have changed, and with it the need for a mesh.
        steps.extend(self.update_isolation());
        steps
    }

    /// Notifies the runtime when the permission to start containers changes. Sends nothing until
    /// both firewall and mesh have reported.
    fn update_isolation(&mut self) -> Option<Step> {
        let firewall = self.network.firewall.clone()?;
        let is_known = |view: &Arc<MeshView>| view.fault.is_some() || view.mtu.is_some();
        if self.awaits_mesh() && !self.network.mesh.as_ref().is_some_and(is_known) {
            return None;
        }
        // A single node can run containers without a working mesh.
        let alone = self.state.nodes.len() < 2;
        let broken = self.network.mesh.as_ref().and_then(|view| view.fault.clone());
        let mesh = match broken {
            Some(why) if !alone => Err(unavailable("mesh", why)),
            _ => Ok(()),
        };
        let status = firewall.and(mesh);
        if self.network.sent_isolation.as_ref() == Some(&status) {
            return None;
        }
        self.network.sent_isolation = Some(status.clone());
        Some(deliver(Delivery::Runtime(jaco_runtime_core::Input::Isolation(status))))
    }

    /// Returns true if a mesh is expected. A node without a mesh address gets none.
    fn awaits_mesh(&self) -> bool {
        let me = self.state.nodes.get(&self.me.node);
        self.network.expects_mesh && me.is_some_and(|me| me.mesh_address.is_some())
    }

    /// Sends the mesh's MTU and pool conflict condition to the runtime.
    fn send_mesh_status(view: &MeshView) -> Vec<Step> {
        let mtu =
            view.mtu.map(|mtu| deliver(Delivery::Runtime(jaco_runtime_core::Input::Mtu(mtu))));
        let conflict = set_condition(Condition::PoolConflict, view.conflict.is_some());
        mtu.into_iter().chain([conflict]).collect()
    }
}

fn unavailable(reason: &str, why: String) -> Fault {
    Fault::new(ErrorCode::IsolationUnavailable, why).with("reason", reason)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::router::{LocalMember, RouterInit};
    use jaco_model::entity::{Node, NodeStatus};
    use jaco_model::{NodeId, NodeName};
    use jaco_netmesh_core::InUse;
    use jaco_raft_core::Members;
    use std::net::Ipv4Addr;
    use std::time::Duration;

    pub(crate) fn router() -> EffectRouter {
        let start = RouterInit {
            term: 1,
            state: State::default(),
            members: Members::default(),
            last_index: 0,
            is_only_voter: true,
            session: 1,
            clock: crate::ClockSettings::default(),
        };
        EffectRouter::new(
            Now::default(),
            LocalMember { node: NodeId::from("n1"), raft_id: 1 },
            start,
        )
    }

    fn isolation(steps: &[Step]) -> Option<&Result<(), Fault>> {
        steps.iter().find_map(|step| match step {
            Step::Deliver(delivery) => match delivery.as_ref() {
                Delivery::Runtime(jaco_runtime_core::Input::Isolation(status)) => Some(status),
                _ => None,
            },
            Step::Io(_) => None,
        })
    }

    fn is_mtu(step: &Step) -> bool {
        let Step::Deliver(delivery) = step else { return false };
        matches!(delivery.as_ref(), Delivery::Runtime(jaco_runtime_core::Input::Mtu(_)))
    }

    /// A member with an address in the mesh.
    fn node(id: &str) -> Node {
        Node {
            status: NodeStatus::Ready,
            voter: true,
            mesh_address: Some(Ipv4Addr::new(10, 80, 0, 1)),
            ..Node::new(NodeId::from(id), NodeName::from(id), 1)
        }
    }

    fn report(report: Report) -> jaco_firewall_core::Effect {
        jaco_firewall_core::Effect::Report(report)
    }

    #[test]
    fn the_isolation_status_is_sent_once() {
        let mut router = router();
        let now = Now::default();
        let available = || report(Report::Isolation(Isolation::Available));
        assert_eq!(isolation(&router.from_firewall(now, available())), Some(&Ok(())));
        assert_eq!(isolation(&router.from_firewall(now, available())), None);
        let reason = Reason::Rejected("no".to_owned());
        let failing = report(Report::Isolation(Isolation::Unavailable { reason, exposed: false }));
        let steps = router.from_firewall(now, failing);
        let Some(Err(fault)) = isolation(&steps) else { panic!("{steps:?}") };
        assert_eq!(fault.code, ErrorCode::IsolationUnavailable);
    }

    #[test]
    fn a_missing_table_is_a_condition_until_it_is_restored() {
        let condition = |steps: Vec<Step>| {
            steps.into_iter().find_map(|step| {
                let Step::Deliver(delivery) = step else { return None };
                let Delivery::Runtime(input) = *delivery else { return None };
                match input {
                    jaco_runtime_core::Input::Condition(Condition::FirewallMissing, is) => Some(is),
                    _ => None,
                }
            })
        };
        let mut router = router();
        let now = Now::default();
        let failing = |exposed| {
            report(Report::Isolation(Isolation::Unavailable { reason: Reason::Changed, exposed }))
        };
        assert_eq!(condition(router.from_firewall(now, failing(false))), None);
        assert_eq!(condition(router.from_firewall(now, failing(true))), Some(true));
        let available = report(Report::Isolation(Isolation::Available));
        assert_eq!(condition(router.from_firewall(now, available)), Some(false));
    }

    #[test]
    fn a_node_alone_needs_no_mesh() {
        let mut router = router();
        let view = MeshView { fault: Some("no tunnel".to_owned()), ..MeshView::default() };
        router
            .from_netmesh(Now::default(), jaco_netmesh_core::Effect::PublishStatus(Arc::new(view)));
        let available = report(Report::Isolation(Isolation::Available));
        assert_eq!(isolation(&router.from_firewall(Now::default(), available)), Some(&Ok(())));
    }

    #[test]
    fn containers_wait_for_the_mtu() {
        let mut router = router();
        router.expect_mesh();
        router.state.nodes.insert(NodeId::from("n1"), Arc::new(node("n1")));
        let show = |view| jaco_netmesh_core::Effect::PublishStatus(Arc::new(view));
        let available = report(Report::Isolation(Isolation::Available));
        assert_eq!(isolation(&router.from_firewall(Now::default(), available)), None);
        assert_eq!(
            isolation(&router.from_netmesh(Now::default(), show(MeshView::default()))),
            None
        );
        let steps = router.from_netmesh(
            Now::default(),
            show(MeshView { mtu: Some(1380), ..MeshView::default() }),
        );
        let first = steps.iter().position(is_mtu).expect("the size");
        assert_eq!(isolation(&steps[..first]), None, "the size comes first");
        assert_eq!(isolation(&steps), Some(&Ok(())));
    }

    #[test]
    fn a_failed_mesh_stops_containers_in_a_multi_node_cluster() {
        let mut router = router();
        router.expect_mesh();
        for id in ["n1", "n2"] {
            router.state.nodes.insert(NodeId::from(id), Arc::new(node(id)));
        }
        let available = report(Report::Isolation(Isolation::Available));
        assert_eq!(isolation(&router.from_firewall(Now::default(), available)), None);
        let steps = router.mesh_failed("no /dev/net/tun".to_owned());
        let Some(Err(fault)) = isolation(&steps) else { panic!("{steps:?}") };
        assert_eq!(fault.code, ErrorCode::IsolationUnavailable);
    }

    #[test]
    fn the_runtime_receives_the_mesh_status() {
        let mut router = router();
        let other = InUse { net: "10.83.0.0/16".parse().unwrap(), interface: "eth1".to_owned() };
        let view = MeshView { mtu: Some(1380), conflict: Some(other), ..MeshView::default() };
        let is_conflict = |step: &Step| {
            let Step::Deliver(delivery) = step else { return false };
            matches!(
                delivery.as_ref(),
                Delivery::Runtime(jaco_runtime_core::Input::Condition(
                    Condition::PoolConflict,
                    true
                ))
            )
        };
        let steps = router
            .from_netmesh(Now::default(), jaco_netmesh_core::Effect::PublishStatus(Arc::new(view)));
        assert!(steps.iter().any(is_mtu), "{steps:?}");
        assert!(steps.iter().any(is_conflict), "{steps:?}");
    }

    #[test]
    fn addresses_are_forwarded() {
        let mut router = router();
        let addresses: LocalAddresses = [(
            "shop-web-0.g1".parse().unwrap(),
            [("_default".to_owned(), "10.80.32.2".to_owned())].into(),
        )]
        .into();
        let addresses_changed = |steps: &[Step]| {
            let is_wanted = |step: &Step| {
                let Step::Deliver(delivery) = step else { return false };
                let Delivery::Dns(jaco_dns_core::Input::LocalAddresses(status)) = delivery.as_ref()
                else {
                    return false;
                };
                *status == addresses
            };
            steps.iter().any(is_wanted)
        };
        let effect = jaco_runtime_core::Effect::LocalAddresses(addresses.clone());
        assert!(addresses_changed(&router.from_runtime(Now::default(), effect)));
    }

    #[test]
    fn unrelated_state_changes_skip_the_network_cores() {
        let mut router = router();
        let state = Arc::new(State::default());
        assert_eq!(
            router.send_network_state(&state, &[]).len(),
            5,
            "mesh, firewall, DNS, ingress, ACME"
        );
        let mut next = State::default();
        next.applied_index = 7;
        let next = Arc::new(next);
        let mut later = state.as_ref().clone();
        later.applied_index = 5;
        assert!(router.send_network_state(&Arc::new(later), &[]).is_empty());
        assert_eq!(router.send_network_state(&next, &[Event::ClusterChanged]).len(), 5);
        let mut issued = next.as_ref().clone();
        issued.certificates.insert("shop.test".to_owned(), Arc::default());
        let steps = router.send_network_state(&Arc::new(issued), &[]);
        assert_eq!(steps.len(), 2, "only the ingress and ACME cores");
    }

    #[test]
    fn repairs_are_audited_and_starts_are_not() {
        let mut router = router();
        router.leads = true;
        let repaired = Report::Reconciled {
            difference: "no table".to_owned(),
            by: Some("nft".to_owned()),
            took: Duration::from_millis(40),
            count: 1,
        };
        let proposes = |steps: &[Step]| {
            let raft = |step: &&Step| matches!(step, Step::Deliver(to) if matches!(**to, Delivery::Raft(_)));
            steps.iter().filter(raft).count()
        };
        assert_eq!(proposes(&router.from_firewall(Now::default(), report(repaired))), 1);
        let starting = Isolation::Unavailable { reason: Reason::Starting, exposed: false };
        let steps = router.from_firewall(Now::default(), report(Report::Isolation(starting)));
        assert_eq!(proposes(&steps), 0);
    }

    #[test]
    fn a_borrowed_state_stays_until_the_log_has_reached_it() {
        let at = |index| {
            let mut state = State::default();
            state.applied_index = index;
            Arc::new(state)
        };
        let index_for_ingress = |steps: Vec<Step>| {
            steps.into_iter().find_map(|step| {
                let Step::Deliver(delivery) = step else { return None };
                let Delivery::Ingress(jaco_ingress_core::Input::StateChanged(state)) = *delivery
                else {
                    return None;
                };
                Some(state.applied_index)
            })
        };
        let mut router = router();
        assert_eq!(index_for_ingress(router.state_borrowed(Now::default(), Some(at(9)))), Some(9));
        for (applied, sent) in [(5, 9), (10, 10)] {
            let steps = router.send_network_state(&at(applied), &[Event::ClusterChanged]);
            assert_eq!(index_for_ingress(steps), Some(sent));
        }
    }
}
