//! Decides the answer to a load balancer's check, also on a node that has no leader.
//!
//! A node that is cut off and the last node of a cluster both miss their peers. So a node leaves
//! service only if those may have gone on without it, and if its visitors need them (ADR 0091).

use crate::effect::Effect;
use crate::endpoints::LocalView;
use jaco_kit_core::{Mono, OpId, OpIds};
use jaco_model::entity::{Desired, Instance};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, NodeId, ServiceName};
use jaco_queries::avoided_nodes;
use jaco_state::{State, routed_specs};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The wait before the first dial. By then a leader would have declared the suspects down, and the
/// kernel gives up on a neighbour that is off before the dial ends, which takes it up to 56 s.
const DIAL_AFTER: Duration = Duration::from_secs(50);
const DIAL_PAUSE: Duration = Duration::from_secs(2);

/// A node's fitness for visitors, by its connections to the other nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Readiness {
    #[default]
    Ready,
    /// It is cut off or the last one, and stays in service.
    Alone,
    /// The cluster may go on without it, and it lacks services for its visitors.
    CutOff,
    /// It is the end of a broken path that traffic leaves.
    Avoided,
}

/// The result of an attempt to connect to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialed {
    /// Its host accepts or resets the connection.
    Answers,
    /// This node's link to its subnet has carrier, and no host there has its address.
    Absent,
    /// The packets are lost, or a filter rejects them.
    Silent,
}

/// Dials the other nodes while one of them is a suspect that no leader declares down.
#[derive(Debug, Default)]
pub(crate) struct PeerWatch {
    due: Option<Mono>,
    pending: Option<OpId>,
    results: BTreeMap<NodeId, Dialed>,
}

impl PeerWatch {
    pub(crate) fn advance(
        &mut self,
        now: Mono,
        state: &State,
        local: &LocalView,
        ops: &mut OpIds,
    ) -> Option<Effect> {
        if !misses_a_peer(state, local) {
            *self = PeerWatch::default();
            return None;
        }
        if self.pending.is_some() || now < *self.due.get_or_insert(now.plus(DIAL_AFTER)) {
            return None;
        }
        let op = ops.next_id();
        self.pending = Some(op);
        self.due = None;
        let others =
            state.nodes.values().filter(|node| node.id != local.me && state.is_alive(&node.id));
        let peers = others.map(|node| (node.id.clone(), node.facts.address.clone())).collect();
        Some(Effect::DialPeers { op, peers })
    }

    pub(crate) fn dialed(&mut self, now: Mono, op: OpId, results: BTreeMap<NodeId, Dialed>) {
        if self.pending.take_if(|pending| *pending == op).is_some() {
            self.results = results;
            self.due = Some(now.plus(DIAL_PAUSE));
        }
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.due
    }

    pub(crate) fn readiness(&self, state: &State, local: &LocalView) -> Readiness {
        let voters = || state.nodes.values().filter(|node| node.voter);
        let n_silent =
            voters().filter(|node| self.results.get(&node.id) == Some(&Dialed::Silent)).count();
        if misses_a_peer(state, local) && n_silent > voters().count() / 2 {
            let needed = needed_by_visitors(&Vec::from_iter(routed_specs(state)));
            // The loss of a single voter is as likely as a cut.
            let must_leave = n_silent > 1 && needed.iter().any(|key| self.lacks(state, local, key));
            return if must_leave { Readiness::CutOff } else { Readiness::Alone };
        }
        let avoided = avoided_nodes(state);
        let can_take_over = |node: &NodeId| {
            state.is_alive(node) && !avoided.contains(node) && !local.suspects.contains(node)
        };
        if avoided.contains(&local.me) && state.nodes.keys().any(can_take_over) {
            return Readiness::Avoided;
        }
        Readiness::Ready
    }

    /// Returns true if the service has lost all its ready replicas.
    fn lacks(&self, state: &State, local: &LocalView, key: &(DeploymentName, ServiceName)) -> bool {
        let is_left = |instance: &Instance| {
            let is_reached = instance.node == local.me
                || self.results.get(&instance.node) == Some(&Dialed::Answers);
            // No lease is renewed without a majority.
            is_reached && !instance.status.leased && instance.status.data_lease.is_none()
        };
        let all = state.replicas_of(key).flat_map(|replica| state.instances_of(&replica.id));
        let ready = Vec::from_iter(all.filter(|instance| {
            instance.desired == Desired::Run && instance.status.state.is_ready()
        }));
        !ready.is_empty() && !ready.iter().any(|instance| is_left(instance))
    }
}

/// Returns the services of the deployments with visitors, those of their `forward_auth`, and those
/// on the external networks that they join.
fn needed_by_visitors(specs: &[&DeploymentSpec]) -> BTreeSet<(DeploymentName, ServiceName)> {
    let mut needed = BTreeSet::new();
    let mut joined = BTreeSet::new();
    for spec in specs.iter().filter(|spec| has_visitors(spec)) {
        for service in spec.services.values() {
            needed.insert((spec.name.clone(), service.name.clone()));
            let scopes = spec.scopes_of(service).into_iter();
            joined.extend(scopes.filter(|scope| scope.deployment != spec.name));
        }
        for auth in spec.routes.iter().filter_map(|route| route.options.forward_auth.as_ref()) {
            let deployment = auth.deployment.as_ref().unwrap_or(&spec.name);
            needed.insert((deployment.clone(), auth.service.clone()));
        }
    }
    for spec in specs {
        for service in spec.services.values() {
            if spec.scopes_of(service).iter().any(|scope| joined.contains(scope)) {
                needed.insert((spec.name.clone(), service.name.clone()));
            }
        }
    }
    needed
}

fn has_visitors(spec: &DeploymentSpec) -> bool {
    let mut ports = spec.services.values().flat_map(|service| &service.ports);
    !spec.routes.is_empty() || ports.any(|port| port.published.is_some())
}

fn misses_a_peer(state: &State, local: &LocalView) -> bool {
    local.suspects.iter().any(|suspect| state.is_alive(suspect))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{IngressCore, Input, Settings};
    use jaco_fixtures as fixtures;
    use jaco_kit_core::{Core, Now};
    use jaco_model::WallMs;
    use jaco_model::command::Command;
    use jaco_model::entity::{InstanceState, Ipam, Node, NodeStatus};
    use jaco_model::spec::NetworkSpec;
    use std::sync::Arc;

    fn commit(state: &mut State, command: Command) {
        let index = state.applied_index + 1;
        let envelope = fixtures::envelope(index.into(), fixtures::START, "local", command);
        jaco_state::apply(state, index, &envelope).result.unwrap();
    }

    fn put(state: &mut State, node: Node) {
        state.nodes.insert(node.id.clone(), Arc::new(node));
    }

    /// Returns three voters, with a published service on `n1` and its database on `home`.
    fn cluster(home: &str) -> State {
        let mut state = State::default();
        commit(
            &mut state,
            fixtures::init("c", fixtures::node("n1", "n1", 1), Some(Ipam::default())),
        );
        put(&mut state, fixtures::node("n2", "n2", 2));
        put(&mut state, fixtures::node("n3", "n3", 3));
        let mut web = fixtures::service("web", &[]);
        web.ports.push(fixtures::port(80, Some(8080)));
        let services = [web, fixtures::service("db", &[])];
        commit(&mut state, fixtures::apply(fixtures::deployment("shop", &services)));
        for (service, node) in [("web", "n1"), ("db", home)] {
            let replica = format!("shop-{service}-0");
            let steps = vec![
                fixtures::add_replica("shop", service, 0),
                fixtures::place(&replica, 1, node, 1),
            ];
            commit(&mut state, fixtures::schedule(steps));
            let id = format!("{replica}.g1").parse().unwrap();
            let instances = vec![fixtures::instance_report(id, InstanceState::Running, WallMs(2))];
            commit(
                &mut state,
                Command::Report { node: node.into(), instances, volumes: Vec::new() },
            );
        }
        state
    }

    fn core_of(me: &str, state: State) -> IngressCore {
        let settings =
            Settings { me: me.into(), http: Vec::new(), https: Vec::new(), retry: DIAL_PAUSE };
        let mut core = IngressCore::new(settings);
        core.step(Now::default(), Input::StateChanged(Arc::new(state)));
        core
    }

    /// Returns the readiness of `n1` without its peers, and checks that it is ready before and after.
    fn without_peers(state: State, result: Dialed) -> Readiness {
        let mut core = core_of("n1", state);
        core.step(Now::default(), Input::Suspects(["n2".into(), "n3".into()].into()));
        assert_eq!(core.table().readiness, Readiness::Ready);
        let now = Now { mono: core.deadline().unwrap(), ..Now::default() };
        let Some(Effect::DialPeers { op, peers }) = core.wake(now).pop() else { panic!("no dial") };
        let peers = peers.into_iter().map(|(node, _)| (node, result)).collect();
        core.step(now, Input::PeersDialed { op, peers });
        let readiness = core.table().readiness;
        core.step(now, Input::Suspects([].into()));
        assert_eq!((core.table().readiness, core.deadline()), (Readiness::Ready, None));
        readiness
    }

    #[test]
    fn a_node_that_is_cut_off_is_not_ready() {
        assert_eq!(without_peers(cluster("n2"), Dialed::Silent), Readiness::CutOff);
        assert_eq!(without_peers(cluster("n1"), Dialed::Silent), Readiness::Alone);
    }

    #[test]
    fn a_service_whose_lease_ends_counts_as_lost() {
        let mut state = cluster("n1");
        let mut leased = Instance::clone(state.instances.values().next().unwrap());
        leased.status.leased = true;
        state.instances.insert(leased.id.clone(), Arc::new(leased));
        assert_eq!(without_peers(state, Dialed::Silent), Readiness::CutOff);
    }

    #[test]
    fn visitors_also_need_services_of_other_deployments() {
        let external =
            |name: &str| NetworkSpec { external: Some(name.to_owned()), ..NetworkSpec::default() };
        let mut shop = fixtures::deployment("shop", &[fixtures::service("web", &["own", "sql"])]);
        shop.networks.insert("sql".to_owned(), external("data/sql"));
        shop.routes = fixtures::routes_to_ports("web", &[80]).into();
        shop.routes[0].options.forward_auth =
            Some(Box::new(fixtures::forward_auth("login", "gate")));
        let services = [fixtures::service("db", &["sql"]), fixtures::service("report", &[])];
        let data = fixtures::deployment("data", &services);
        let mut watch = fixtures::deployment("watch", &[fixtures::service("agent", &["shop"])]);
        watch.networks.insert("shop".to_owned(), external("shop/own"));

        let needed = needed_by_visitors(&[&data, &shop, &watch]);
        let names = needed.iter().map(|(deployment, service)| format!("{deployment}/{service}"));
        assert_eq!(Vec::from_iter(names), ["data/db", "login/gate", "shop/web"]);
    }

    #[test]
    fn an_avoided_node_is_not_ready_unless_it_is_the_last() {
        let mut state = cluster("n2");
        let mut core = core_of("n3", state.clone());
        let mut avoided = fixtures::node("n3", "n3", 3);
        avoided.paths.is_avoided = true;
        put(&mut state, avoided);
        assert_eq!(core_of("n1", state.clone()).table().readiness, Readiness::Ready);
        core.step(Now::default(), Input::StateChanged(Arc::new(state)));
        assert_eq!(core.table().readiness, Readiness::Avoided);
        core.step(Now::default(), Input::Suspects(["n1".into(), "n2".into()].into()));
        assert_eq!(core.table().readiness, Readiness::Ready);
    }

    #[test]
    fn a_lost_majority_takes_no_node_out() {
        assert_eq!(without_peers(cluster("n2"), Dialed::Answers), Readiness::Ready);
        assert_eq!(without_peers(cluster("n2"), Dialed::Absent), Readiness::Ready);

        let mut one_by_one = cluster("n2");
        put(&mut one_by_one, Node { status: NodeStatus::Down, ..fixtures::node("n3", "n3", 3) });
        assert_eq!(without_peers(one_by_one, Dialed::Silent), Readiness::Ready);

        let mut pair = cluster("n2");
        pair.nodes.remove(&NodeId::from("n3"));
        put(&mut pair, Node { voter: false, ..fixtures::node("n1", "n1", 1) });
        assert_eq!(without_peers(pair, Dialed::Silent), Readiness::Alone);
    }
}
