//! The table follows each part of the state that decides on a planned stop.

use jaco_fixtures as fixtures;
use jaco_ingress_core::{IngressCore, Input, Settings};
use jaco_kit_core::{Core, Now};
use jaco_model::command::Command;
use jaco_model::entity::{Desired, Instance, InstanceState, Ipam, NodeStatus, Transition};
use jaco_model::{ErrorCode, Fault, InstanceId, NodeId, ReplicaId, WallMs, level};
use jaco_state::State;
use std::sync::Arc;
use std::time::Duration;

/// One published replica on `n2`, as the ingress of `n1` sees it.
struct Site {
    state: State,
    core: IngressCore,
}

impl Site {
    fn new() -> Site {
        let mut state = State::default();
        let first = fixtures::node("n1", "n1", 1);
        commit(&mut state, fixtures::init("c", first, Some(Ipam::default())));
        state.nodes.insert("n2".into(), Arc::new(fixtures::node("n2", "n2", 2)));
        let mut web = fixtures::service("web", &[]);
        web.ports.push(fixtures::port(80, Some(8080)));
        commit(&mut state, fixtures::apply(fixtures::deployment("shop", &[web])));
        let place = fixtures::place("shop-web-0", 1, "n2", 1);
        commit(
            &mut state,
            fixtures::schedule(vec![fixtures::add_replica("shop", "web", 0), place]),
        );
        let mut report = fixtures::instance_report(id(), InstanceState::Running, WallMs(2));
        report.addresses.insert("_default".to_owned(), "10.80.1.2".to_owned());
        let instances = vec![report];
        commit(&mut state, Command::Report { node: "n2".into(), instances, volumes: Vec::new() });
        let retry = Duration::from_secs(5);
        let core =
            IngressCore::new(Settings { me: "n1".into(), http: vec![], https: vec![], retry });
        let mut site = Site { state, core };
        site.set_level(level::QUIESCED_STOPS);
        site
    }

    fn set_level(&mut self, level: u32) {
        Arc::make_mut(self.state.cluster.as_mut().expect("a cluster")).feature_level = level;
    }

    fn instance(&mut self) -> &mut Instance {
        Arc::make_mut(self.state.instances.get_mut(&id()).expect("an instance"))
    }

    /// Passes the state on. Returns the number of endpoints, and true if the service is awaited.
    fn table(&mut self) -> (usize, bool) {
        self.core.step(Now::default(), Input::StateChanged(Arc::new(self.state.clone())));
        let service = self.core.table().service(&"shop".into(), &"web".into()).expect("a service");
        (service.endpoints.len(), service.awaited.contains(&service.name))
    }
}

fn id() -> InstanceId {
    "shop-web-0.g1".parse().expect("an instance")
}

fn commit(state: &mut State, command: Command) {
    let index = state.applied_index + 1;
    let envelope = fixtures::envelope(index.into(), fixtures::START, "local", command);
    jaco_state::apply(state, index, &envelope).result.expect("a valid command");
}

#[test]
fn a_retired_last_replica_serves_only_while_its_node_can_still_quiesce() {
    let mut site = Site::new();
    site.instance().desired = Desired::Stop;
    assert_eq!(site.table(), (1, false));
    site.set_level(level::QUIESCED_STOPS - 1);
    assert_eq!(site.table(), (0, true));
    site.set_level(level::QUIESCED_STOPS);
    assert_eq!(site.table(), (1, false));
    let node = NodeId::new("n2");
    Arc::make_mut(site.state.nodes.get_mut(&node).expect("a node")).status = NodeStatus::Down;
    assert_eq!(site.table().0, 0);
}

#[test]
fn a_slot_that_cannot_be_placed_is_no_longer_awaited() {
    let mut site = Site::new();
    assert_eq!(site.table(), (1, false));
    let instance = site.instance();
    instance.desired = Desired::Stop;
    instance.status.state = InstanceState::Draining;
    instance.status.history.push(Transition {
        ts: WallMs(3),
        from: InstanceState::Running,
        to: InstanceState::Draining,
        fault: None,
    });
    assert_eq!(site.table(), (0, true));
    let slot = site.state.replicas.get_mut(&ReplicaId::new("shop-web-0")).expect("a slot");
    Arc::make_mut(slot).waiting = Some(Fault::new(ErrorCode::Unschedulable, "no node has room"));
    assert_eq!(site.table(), (0, false));
}
