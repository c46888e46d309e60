//! Tests of the policy that is derived from the replicated state.

use crate::fixture::{host, ip, net};
use crate::world::World;
use jaco_firewall_core::{FlowFilter, Input, Policy, Prefix, ScopeBlocks};
use jaco_fixtures as fixtures;
use jaco_model::command::Command;
use jaco_model::entity::{Block, InstanceState, Ipam, Node, NodeFacts, Scope};
use jaco_model::spec::{NetworkSpec, PortMode, PortSpec, Protocol, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, WallMs, level};
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

fn node(id: &str, address: &str) -> Node {
    Node {
        facts: NodeFacts {
            address: format!("{address}:7000"),
            api_address: "name.example:7443".to_owned(),
            ..NodeFacts::default()
        },
        ..fixtures::node(id, id, 1)
    }
}

fn service() -> ServiceSpec {
    fixtures::service("web", &["_default", "back"])
}

fn apply_command() -> Command {
    let back = NetworkSpec { internal: true, block_prefix: Some(24), ..NetworkSpec::default() };
    let mut spec = fixtures::deployment("shop", &[service()]);
    spec.networks.insert("_default".to_owned(), NetworkSpec::default());
    spec.networks.insert("back".to_owned(), back);
    fixtures::apply(spec)
}

fn init(ipam: Option<Ipam>) -> Command {
    fixtures::init("c0ffee", node("n-1", "192.168.7.1"), ipam)
}

fn place() -> Command {
    let add = fixtures::add_replica("shop", "web", 0);
    fixtures::schedule(vec![add, fixtures::place("shop-web-0", 1, "n-1", 1)])
}

fn state(commands: Vec<Command>) -> State {
    let mut state = State::default();
    for (index, command) in (1..).zip(commands) {
        let envelope =
            fixtures::envelope(u128::from(index), fixtures::START + index, "local", command);
        jaco_state::apply(&mut state, index, &envelope).result.unwrap();
    }
    state
}

fn policy_of(state: State) -> Option<Policy> {
    let mut world = World::new();
    world.step(Input::StateChanged(Arc::new(state)));
    world.run(500);
    world.core.policy().map(|policy| policy.as_ref().clone())
}

#[test]
fn blocks_of_the_state_become_bridges_and_scopes() {
    let mut state = state(vec![init(Some(Ipam::default())), apply_command(), place()]);
    let implicit = Scope::new(DeploymentName::from("shop"), "_default");
    let elsewhere = NodeId::from("n-2");
    state.nodes.insert(elsewhere.clone(), Arc::new(node("n-2", "192.168.7.2")));
    let block = Block {
        scope: implicit.clone(),
        node: elsewhere.clone(),
        net: "10.90.0.0/26".parse().unwrap(),
        since: WallMs(1),
        idle_since: None,
    };
    state.blocks.insert((implicit.clone(), elsewhere), Arc::new(block));
    let here: BTreeMap<String, (Scope, Block)> = state
        .blocks_on(&NodeId::from("n-1"))
        .map(|(scope, block)| (state.scopes[scope].bridge.clone(), (scope.clone(), block.clone())))
        .collect();
    assert_eq!(here.len(), 2, "a block for each network");
    let policy = policy_of(state).unwrap();
    assert_eq!((policy.pool, policy.mesh), (net("10.80.0.0/12"), net("10.80.0.0/19")));
    assert_eq!(policy.block_lengths, [24, 26].into());
    assert_eq!(policy.node_addresses, [ip("192.168.7.1"), ip("192.168.7.2")].into());
    assert_eq!(policy.bridges.keys().collect::<Vec<_>>(), here.keys().collect::<Vec<_>>());
    for (name, (scope, block)) in here {
        let bridge = &policy.bridges[&name];
        let is_implicit = scope == implicit;
        assert_eq!((bridge.block, bridge.gateway), (block.net.into(), block.gateway()));
        assert_eq!(bridge.internal, !is_implicit);
        let remote = is_implicit.then(|| net("10.90.0.0/26")).into_iter().collect();
        assert!(policy.scopes.contains(&ScopeBlocks { local: block.net.into(), remote }));
    }
}

#[test]
fn without_an_address_plan_nothing_is_installed() {
    assert_eq!(policy_of(State::default()), None);
    assert_eq!(policy_of(state(vec![init(None)])), None);
    let planned = policy_of(state(vec![init(Some(Ipam::default()))])).unwrap();
    assert!(planned.scopes.is_empty() && planned.block_lengths == [26].into());
}

/// Marks the only instance as running on `node` with these addresses.
fn run_at(state: &mut State, node: &str, addresses: [(&str, &str); 2]) {
    let id = state.instances.keys().next().cloned().unwrap();
    let mut instance = state.instances[&id].as_ref().clone();
    instance.node = NodeId::from(node);
    instance.status.state = InstanceState::Running;
    instance.status.addresses =
        addresses.map(|(key, address)| (key.to_owned(), address.to_owned())).into();
    state.instances.insert(id, Arc::new(instance));
}

#[test]
fn a_container_in_several_networks_may_use_its_default_route_for_all() {
    let mut state = state(vec![init(Some(Ipam::default())), apply_command(), place()]);
    state.nodes.insert(NodeId::from("n-2"), Arc::new(node("n-2", "192.168.7.2")));
    let scope = |key: &str| Scope::new(DeploymentName::from("shop"), key);
    for (key, net) in [("_default", "10.90.0.0/26"), ("back", "10.91.0.0/24")] {
        let node = NodeId::from("n-2");
        let net = net.parse().unwrap();
        let block = Block {
            scope: scope(key),
            node: node.clone(),
            net,
            since: WallMs(1),
            idle_since: None,
        };
        state.blocks.insert((scope(key), node), Arc::new(block));
    }
    let here = |key: &str| state.block(&scope(key), &NodeId::from("n-1")).unwrap().net;
    let front = here("_default");
    let back = here("back");
    let bridge = |key: &str| state.scope(&scope(key)).unwrap().bridge.clone();
    let at_front = bridge("_default");
    let at_back = bridge("back");

    let in_front = host(front.into(), 2);
    let in_back = host(back.into(), 2);
    let texts = (in_front.to_string(), in_back.to_string());
    run_at(&mut state, "n-1", [("_default", &texts.0), ("back", &texts.1)]);
    let local = policy_of(state.clone()).unwrap();
    assert_eq!(local.cross_bridge, [(at_front, in_back), (at_back, in_front)].into());
    let cross_network = [
        (in_front, net("10.91.0.0/24")),
        (in_back, net("10.90.0.0/26")),
        (in_front, back.into()),
        (in_back, front.into()),
    ];
    assert_eq!(local.cross_network, cross_network.into());
    assert_eq!(local.egress_exceptions, [in_back].into(), "the internal address gets egress");

    run_at(&mut state, "n-2", [("_default", "10.90.0.2"), ("back", "10.91.0.2")]);
    let remote = policy_of(state.clone()).unwrap();
    let cross_network =
        [(ip("10.90.0.2"), Prefix::from(back)), (ip("10.91.0.2"), Prefix::from(front))];
    assert_eq!(remote.cross_network, cross_network.into());
    assert!(
        remote.cross_bridge.is_empty() && remote.egress_exceptions.is_empty(),
        "they are another node's"
    );

    let id = state.instances.keys().next().cloned().unwrap();
    let mut ended = state.instances[&id].as_ref().clone();
    ended.status.state = InstanceState::Stopped;
    state.instances.insert(id, Arc::new(ended));
    assert!(policy_of(state).unwrap().cross_network.is_empty());
}

#[test]
fn ports_that_are_published_at_the_nodes_address_are_open_to_containers() {
    let ports = [
        (8080, Protocol::Tcp, None, PortMode::Ingress),
        (8081, Protocol::Udp, None, PortMode::Ingress),
        (8082, Protocol::Tcp, None, PortMode::Host),
        (8083, Protocol::Tcp, Some("127.0.0.1"), PortMode::Ingress),
        (2375, Protocol::Tcp, None, PortMode::Ingress),
    ];
    let ports = ports.map(|(number, protocol, address, mode)| PortSpec {
        protocol,
        host_ip: address.map(ip),
        mode,
        ..fixtures::port(number, Some(number))
    });
    let Command::Apply(mut apply) = apply_command() else { panic!("not an apply") };
    apply.spec.services.values_mut().for_each(|service| service.ports = ports.to_vec());
    let mut commands = vec![init(Some(Ipam::default())), Command::Apply(apply)];
    assert_eq!(policy_of(state(commands.clone())).unwrap().published_tcp, [8080].into());
    commands.push(place());
    let table = jaco_firewall_core::ruleset(&policy_of(state(commands)).unwrap());
    assert_eq!(table.open_ports(), [[].into(), [8080, 8082].into(), [8081].into()]);
}

#[test]
fn a_port_of_the_engine_becomes_private_without_a_new_container() {
    let with_ports = |is_private| {
        let Command::Apply(mut apply) = apply_command() else { panic!("not an apply") };
        for (published, mode) in [(15432, PortMode::Host), (25432, PortMode::Ingress)] {
            let mut port = PortSpec { mode, ..fixtures::port(5432, Some(published)) };
            port.options.is_private = is_private;
            apply.spec.services.values_mut().for_each(|service| service.ports.push(port.clone()));
        }
        Command::Apply(apply)
    };
    let mut state = state(vec![init(Some(Ipam::default())), with_ports(false), place()]);
    assert!(policy_of(state.clone()).unwrap().private_tcp.is_empty());
    let hashes = state.current(&"shop".into()).unwrap().hashes.clone();

    Arc::make_mut(state.cluster.as_mut().unwrap()).feature_level = level::PRIVATE_PORTS;
    let envelope = fixtures::envelope(4, fixtures::START + 4, "local", with_ports(true));
    jaco_state::apply(&mut state, 4, &envelope).result.unwrap();
    assert_eq!(state.current(&"shop".into()).unwrap().hashes, hashes);
    assert_eq!(policy_of(state).unwrap().private_tcp, [15432].into());
}

/// Returns a state whose only instance ran on `node`, and the state after it has ended as `end`.
fn before_and_after(node: &str, end: InstanceState) -> [State; 2] {
    let mut before = state(vec![init(Some(Ipam::default())), apply_command(), place()]);
    run_at(&mut before, node, [("_default", "10.90.0.2"), ("back", "172.18.0.2")]);
    let mut after = before.clone();
    let mut ended = before.instances.values().next().unwrap().as_ref().clone();
    ended.status.state = end;
    after.instances.remove(&ended.id);
    let mut replica = after.replicas[&ended.id.replica].as_ref().clone();
    replica.past.push(ended);
    after.replicas.insert(replica.id.clone(), Arc::new(replica));
    [before, after]
}

/// Returns the filters that reset clients while the core follows these states.
fn resets_during(states: &[&State]) -> Vec<FlowFilter> {
    let mut world = World::new();
    for state in states {
        world.step(Input::StateChanged(Arc::new(State::clone(state))));
        world.run(2_000);
    }
    world.ended.into_iter().filter(FlowFilter::resets_clients).collect()
}

#[test]
fn the_clients_of_a_given_up_container_are_reset_once_and_only_in_the_pool() {
    let [before, after] = before_and_after("n-2", InstanceState::Lost);
    assert_eq!(resets_during(&[&before, &after, &after]), [FlowFilter::GivenUp(ip("10.90.0.2"))]);
}

#[test]
fn no_client_is_reset_if_its_server_closes_the_connection_or_has_inherited_the_address() {
    for (node, end) in [("n-2", InstanceState::Stopped), ("n-1", InstanceState::Lost)] {
        let [before, after] = before_and_after(node, end);
        assert_eq!(resets_during(&[&before, &after]), []);
    }
    let [before, mut after] = before_and_after("n-2", InstanceState::Lost);
    let mut heir = before.instances.values().next().unwrap().as_ref().clone();
    heir.id.generation.0 += 1;
    after.instances.insert(heir.id.clone(), Arc::new(heir));
    assert_eq!(resets_during(&[&before, &after]), []);
}

#[test]
fn the_entry_counts_as_an_address_of_each_node() {
    let at_entry = |number| PortSpec {
        host_ip: Some(ip("192.168.7.50")),
        ..fixtures::port(number, Some(number))
    };
    let Command::Apply(mut apply) = apply_command() else { panic!("not an apply") };
    apply.spec.services.values_mut().for_each(|service| service.ports = vec![at_entry(8080)]);
    let mut state = state(vec![init(Some(Ipam::default())), Command::Apply(apply)]);
    assert!(policy_of(state.clone()).unwrap().published_tcp.is_empty());
    Arc::make_mut(state.cluster.as_mut().unwrap()).feature_level = level::FLOOR;
    let set = [("entry.address".to_owned(), "192.168.7.50".to_owned())].into();
    let command = Command::ChangeSettings { set, remove: [].into() };
    let envelope = fixtures::envelope(3, fixtures::START + 3, "local", command);
    jaco_state::apply(&mut state, 3, &envelope).result.unwrap();
    let policy = policy_of(state).unwrap();
    assert!(policy.node_addresses.contains(&ip("192.168.7.50")), "control ports are closed there");
    assert_eq!(policy.published_tcp, [8080].into());
}

/// A core that follows the reports of a database with one replica.
struct ReportedDatabase {
    world: World,
    commands: Vec<Command>,
}

impl ReportedDatabase {
    fn running() -> ReportedDatabase {
        let mut node = node("n-1", "192.168.7.1");
        node.facts.version = level::first_version(level::FLOOR);
        let Command::Apply(mut apply) = apply_command() else { panic!("not an apply") };
        for service in apply.spec.services.values_mut() {
            service.container.image = "postgres:17".to_owned();
        }
        let commands = vec![
            fixtures::init("c0ffee", node, Some(Ipam::default())),
            Command::raise_level(level::FLOOR),
            Command::Apply(apply),
            place(),
        ];
        let mut database = ReportedDatabase { world: World::new(), commands };
        database.report(InstanceState::Running, None);
        database.world.run(1_000);
        database
    }

    /// Sends the state with this report, and waits for 20 ms.
    fn report(&mut self, reported: InstanceState, fault: Option<Fault>) {
        let id = "shop-web-0.g1".parse().unwrap();
        let mut report = fixtures::instance_report(id, reported, WallMs(2));
        report.fault = fault;
        report.addresses.insert("_default".to_owned(), "10.90.0.2".to_owned());
        let node = NodeId::from("n-1");
        self.commands.push(Command::Report { node, instances: vec![report], volumes: Vec::new() });
        self.world.step(Input::StateChanged(Arc::new(state(self.commands.clone()))));
        self.world.run(20);
    }

    fn is_delayed(&self) -> bool {
        !self.world.table.as_ref().unwrap().sets["delayed_slots"].elements.is_empty()
    }
}

#[test]
fn new_connections_to_a_database_wait_until_it_is_ready_and_open_ones_stay() {
    let mut database = ReportedDatabase::running();
    assert!(!database.is_delayed());
    let n_ended = database.world.ended.len();
    let n_reports = database.world.reports.len();
    for unready in [InstanceState::Pending, InstanceState::Starting] {
        database.report(unready, None);
        assert!(database.is_delayed(), "{unready:?}");
    }
    database.report(InstanceState::Running, None);
    assert!(!database.is_delayed());
    assert_eq!(database.world.ended.len(), n_ended);
    assert_eq!(database.world.reports.len(), n_reports, "isolation stays available");

    database.report(InstanceState::Pending, Some(Fault::new(ErrorCode::ContainerExited, "crash")));
    assert!(!database.is_delayed());
}

#[test]
fn a_delay_that_has_expired_in_the_kernel_is_no_drift() {
    let mut database = ReportedDatabase::running();
    database.report(InstanceState::Pending, None);
    let n_reports = database.world.reports.len();
    database.world.run(29_900);
    database.world.tamper(true, |table| {
        table.as_mut().unwrap().sets.get_mut("delayed_slots").unwrap().elements.clear();
    });
    database.world.run(60_000);
    assert!(!database.is_delayed());
    assert_eq!(database.world.reports.len(), n_reports, "{:?}", database.world.reports);
}

#[test]
fn a_delay_ends_after_thirty_seconds_without_a_new_state() {
    let mut database = ReportedDatabase::running();
    database.report(InstanceState::Pending, None);
    database.world.run(29_900);
    assert!(database.is_delayed());
    database.world.run(200);
    assert!(!database.is_delayed());
    database.report(InstanceState::Starting, None);
    assert!(!database.is_delayed(), "the same stop begins no other delay");
    database.report(InstanceState::Running, None);
    database.report(InstanceState::Pending, None);
    assert!(database.is_delayed(), "the next stop does");
}
