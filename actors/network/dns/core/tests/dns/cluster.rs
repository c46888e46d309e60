//! Tests the core against a real state: two nodes, and two deployments that share a network.

mod delays;

use crate::world::resolve;
use jaco_dns_core::{DnsCore, Effect, Input, Settings, Zones};
use jaco_fixtures as fixtures;
use jaco_kit_core::{Core, Mono, Now, OpId, Wall};
use jaco_model::command::{Command, NewRun, RunChange, RunStep, Step};
use jaco_model::entity::{InstanceState, Ipam, Node, Scope, Slot};
use jaco_model::spec::{NetworkMode, NetworkSpec, PortSpec, RunOptions, ServiceSpec, Sharing};
use jaco_model::{
    DeploymentName, InstanceId, NodeId, NodeName, Revision, ServiceName, WallMs, level,
};
use jaco_state::State;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

fn node(id: &str) -> Node {
    fixtures::node(id, id, 1)
}

/// Builds a service that has `alias` in each of the given networks.
fn service(name: &str, networks: &[&str], alias: Option<&str>) -> ServiceSpec {
    let mut service = fixtures::service(name, networks);
    for network in &mut service.container.networks {
        network.aliases.extend(alias.map(str::to_owned));
    }
    service
}

/// A state that is built by commands, and the core of node `n1`.
struct Cluster {
    state: State,
    core: DnsCore,
    zones: Arc<Zones>,
    /// Pending `Listen` operations.
    listens: Vec<(OpId, String, Ipv4Addr)>,
    unlistened: Vec<Ipv4Addr>,
    now: u64,
}

impl Cluster {
    fn new() -> Cluster {
        let mut cluster = Cluster {
            state: State::default(),
            core: DnsCore::new(NodeId::from("n1"), Settings::default()),
            zones: Arc::default(),
            listens: Vec::new(),
            unlistened: Vec::new(),
            now: 1_000,
        };
        cluster.command(fixtures::init("c1", node("n1"), Some(Ipam::default())));
        cluster.state.nodes.insert(NodeId::from("n2"), Arc::new(node("n2")));
        cluster
    }

    fn command(&mut self, command: Command) {
        let index = self.state.applied_index + 1;
        let envelope =
            fixtures::envelope(index.into(), fixtures::START + self.now, "test", command);
        let applied = jaco_state::apply(&mut self.state, index, &envelope);
        applied.result.unwrap();
    }

    fn apply(
        &mut self,
        deployment: &str,
        networks: &[(&str, Option<&str>)],
        services: &[ServiceSpec],
    ) {
        let network = |(key, external): &(&str, Option<&str>)| {
            let external = external.map(str::to_owned);
            let shared = Sharing::Everybody;
            ((*key).to_owned(), NetworkSpec { external, shared, ..NetworkSpec::default() })
        };
        let mut request = fixtures::apply_request(fixtures::deployment(deployment, services));
        request.spec.networks = networks.iter().map(network).collect();
        request.documents.compose = format!("{services:?}");
        self.command(Command::Apply(Box::new(request)));
    }

    fn place(&mut self, replica: &str, node: &str) {
        let (rest, index) = replica.rsplit_once('-').unwrap();
        let (deployment, service) = rest.split_once('-').unwrap();
        let add = fixtures::add_replica(deployment, service, index.parse().unwrap());
        self.command(fixtures::schedule(vec![add, fixtures::place(replica, 1, node, 1)]));
    }

    fn report(&mut self, replica: &str, state: InstanceState, addresses: &[(&str, &str)]) {
        let id: InstanceId = format!("{replica}.g1").parse().unwrap();
        let node = self.state.instances[&id].node.clone();
        let pairs = addresses.iter().map(|(key, address)| ((*key).into(), (*address).into()));
        let mut report = fixtures::instance_report(id, state, WallMs(2));
        report.addresses = pairs.collect();
        self.command(Command::Report { node, instances: vec![report], volumes: Vec::new() });
    }

    fn input(&mut self, input: Input) -> usize {
        let now = Now { mono: Mono(self.now), wall: Wall(0) };
        let effects = self.core.step(now, input);
        self.perform(effects)
    }

    fn deliver_state(&mut self) -> usize {
        self.input(Input::StateChanged(Arc::new(self.state.clone())))
    }

    fn wake_at(&mut self, now: u64) -> usize {
        self.now = now;
        let effects = self.core.wake(Now { mono: Mono(now), wall: Wall(0) });
        self.perform(effects)
    }

    fn perform(&mut self, effects: Vec<Effect>) -> usize {
        self.core.check_invariants();
        let count = effects.len();
        for effect in effects {
            match effect {
                Effect::Serve(zones) => self.zones = zones,
                Effect::Listen { op, bridge, gateway } => self.listens.push((op, bridge, gateway)),
                Effect::Unlisten { gateway } => self.unlistened.push(gateway),
            }
        }
        count
    }

    fn resolve(&self, source: &str, question: &str) -> String {
        resolve(&self.zones, source.parse().unwrap(), question)
    }

    /// Completes the only pending operation.
    fn answer(&mut self, result: Result<(), &str>) -> usize {
        let (op, ..) = self.listens.pop().unwrap();
        assert!(self.listens.is_empty());
        self.input(Input::Listening { op, result: result.map_err(str::to_owned) })
    }
}

/// Deploys `webshop` with the services `web` and `db`; `web` runs on both nodes.
fn webshop() -> Cluster {
    let mut cluster = Cluster::new();
    let mut web = service("web", &["_default", "front"], Some("www"));
    web.ports.push(PortSpec { name: Some("http".into()), ..fixtures::port(80, None) });
    let mut side = service("side", &[], None);
    side.container.network_mode = NetworkMode::Service(ServiceName::from("web"));
    let db = service("db", &["_default"], None);
    let networks = [("_default", None), ("front", None)];
    cluster.apply("webshop", &networks, &[web, db, side, service("lone", &["front"], None)]);
    cluster.place("webshop-web-0", "n1");
    cluster.place("webshop-web-1", "n2");
    cluster.place("webshop-db-0", "n2");
    let running = InstanceState::Running;
    cluster.report("webshop-web-0", running, &[("_default", "10.81.0.2"), ("front", "10.81.0.66")]);
    cluster.report(
        "webshop-web-1",
        running,
        &[("_default", "10.81.0.130"), ("front", "10.81.0.194")],
    );
    cluster.report("webshop-db-0", InstanceState::Starting, &[("_default", "10.81.0.131")]);
    cluster.deliver_state();
    cluster
}

const WEB: &str = "10.81.0.2";

#[test]
fn zones_are_built_from_the_state() {
    let mut cluster = webshop();
    let all =
        "NOERROR | 10.81.0.130 ttl=5 | 10.81.0.194 ttl=5 | 10.81.0.2 ttl=5 | 10.81.0.66 ttl=5";
    for name in ["web A", "www A", "web.webshop A", "www.webshop.jaco.internal A"] {
        assert_eq!(cluster.resolve(WEB, name), all, "{name}");
    }
    assert_eq!(
        cluster.resolve("10.81.0.66", "web A"),
        all,
        "both addresses are the same container"
    );
    assert!(
        cluster
            .resolve(WEB, "_http._tcp.web SRV")
            .contains("0 1 80 webshop-web-1.webshop.jaco.internal.")
    );
    // `db` runs but has no ready replica; `lone` has no replica; `side` joins another namespace.
    assert_eq!(cluster.resolve(WEB, "db A"), "NOERROR | 10.81.0.131 ttl=5");
    assert_eq!(cluster.resolve(WEB, "tasks.db A"), "NOERROR | 10.81.0.131 ttl=5");
    assert!(cluster.resolve(WEB, "lone A").starts_with("NOERROR | SOA"));
    assert!(cluster.resolve(WEB, "side A").starts_with("NOERROR | SOA"));
    assert_eq!(cluster.resolve("10.81.0.130", "web A"), "silence", "a container of another node");
    cluster.report("webshop-db-0", InstanceState::Pending, &[("_default", "10.81.0.131")]);
    assert_eq!(cluster.deliver_state(), 1);
    assert!(cluster.resolve(WEB, "db A").starts_with("NOERROR | SOA"));
    for gone in [InstanceState::Degraded, InstanceState::Draining] {
        cluster.report("webshop-web-1", gone, &[("_default", "10.81.0.130")]);
        cluster.deliver_state();
        assert_eq!(
            cluster.resolve(WEB, "web A"),
            "NOERROR | 10.81.0.2 ttl=5 | 10.81.0.66 ttl=5",
            "{gone:?}"
        );
    }
}

#[test]
fn a_container_in_a_shared_namespace_has_the_owners_addresses() {
    let mut cluster = webshop();
    cluster.place("webshop-side-0", "n1");
    cluster.report("webshop-side-0", InstanceState::Running, &[]);
    cluster.deliver_state();
    assert_eq!(cluster.resolve(WEB, "side A"), "NOERROR | 10.81.0.2 ttl=5 | 10.81.0.66 ttl=5");
    let reverse = cluster.resolve(WEB, "2.0.81.10.in-addr.arpa PTR");
    assert_eq!(reverse, "NOERROR | webshop-web-0.webshop.jaco.internal. ttl=5");
    cluster.report("webshop-web-0", InstanceState::Failed, &[]);
    cluster.deliver_state();
    assert_eq!(cluster.resolve(WEB, "web A"), "silence");
}

#[test]
fn a_node_without_a_firewall_is_the_last_resort() {
    let mut cluster = webshop();
    let all = cluster.resolve(WEB, "web A");
    for (name, expected) in [("n2", "NOERROR | 10.81.0.2 ttl=5 | 10.81.0.66 ttl=5"), ("n1", &all)] {
        let mut exposed = node(name);
        exposed.facts.conditions.push(Node::FIREWALL_MISSING.to_owned());
        cluster.state.nodes.insert(NodeId::from(name), Arc::new(exposed));
        cluster.deliver_state();
        assert_eq!(cluster.resolve(WEB, "web A"), expected);
        assert_eq!(cluster.resolve(WEB, "tasks.web A"), all);
        assert_eq!(cluster.resolve(WEB, "db A"), "NOERROR | 10.81.0.131 ttl=5");
    }
}

#[test]
fn an_unrelated_change_does_not_rebuild_the_zones() {
    let mut cluster = webshop();
    assert_eq!(cluster.deliver_state(), 0);
    cluster.apply("ledger", &[("_default", None)], &[service("book", &["_default"], None)]);
    // The only change is that the deployment's name becomes internal.
    assert_eq!(cluster.deliver_state(), 1);
    assert!(cluster.resolve(WEB, "x.ledger A").starts_with("NXDOMAIN"));
    cluster.place("ledger-book-0", "n2");
    cluster.report("ledger-book-0", InstanceState::Running, &[("_default", "10.81.1.2")]);
    assert_eq!(cluster.deliver_state(), 0);
    assert!(cluster.resolve(WEB, "book.ledger A").starts_with("NXDOMAIN"));
}

#[test]
fn dead_nodes_lose_their_records_with_or_without_a_leader() {
    let mut cluster = webshop();
    let own = "NOERROR | 10.81.0.2 ttl=5 | 10.81.0.66 ttl=5";
    cluster.input(Input::Suspects([NodeId::from("n2")].into()));
    assert_eq!(cluster.resolve(WEB, "web A"), own);
    assert_eq!(cluster.resolve(WEB, "tasks.web A"), own);
    assert!(cluster.resolve(WEB, "webshop-web-1 A").starts_with("NOERROR | SOA"));
    cluster.input(Input::Suspects([].into()));
    assert!(cluster.resolve(WEB, "web A").contains("10.81.0.130"));
    let down = Command::SetLiveness {
        node: NodeId::from("n2"),
        up: false,
        epoch: 1,
        evidence: vec![NodeName::from("n1")],
    };
    cluster.command(down);
    cluster.deliver_state();
    assert_eq!(cluster.resolve(WEB, "web A"), own);
    assert_eq!(cluster.resolve(WEB, "tasks.web A"), own);
    assert!(cluster.resolve(WEB, "130.0.81.10.in-addr.arpa PTR").starts_with("NXDOMAIN"));
    // After the node is up again, its records return once it reports its containers as running.
    let up = Command::SetLiveness {
        node: NodeId::from("n2"),
        up: true,
        epoch: 2,
        evidence: vec![NodeName::from("n1")],
    };
    cluster.command(up);
    cluster.report("webshop-web-1", InstanceState::Running, &[("_default", "10.81.0.130")]);
    cluster.deliver_state();
    assert!(cluster.resolve(WEB, "web A").contains("10.81.0.130"));
    // A suspected node still serves the records of its own containers.
    cluster.input(Input::Suspects([NodeId::from("n1")].into()));
    assert!(cluster.resolve(WEB, "web A").contains("10.81.0.66"));
}

#[test]
fn a_replica_on_a_suspect_node_resolves_while_there_is_no_other() {
    let mut cluster = webshop();
    cluster.report("webshop-db-0", InstanceState::Running, &[("_default", "10.81.0.131")]);
    cluster.deliver_state();
    cluster.input(Input::Suspects([NodeId::from("n2")].into()));
    for question in ["db A", "tasks.db A", "webshop-db-0 A"] {
        assert_eq!(cluster.resolve(WEB, question), "NOERROR | 10.81.0.131 ttl=5", "{question}");
    }
    cluster.place("webshop-db-1", "n1");
    for (state, address) in
        [(InstanceState::Starting, "10.81.0.131"), (InstanceState::Running, "10.81.0.3")]
    {
        cluster.report("webshop-db-1", state, &[("_default", "10.81.0.3")]);
        cluster.deliver_state();
        assert_eq!(cluster.resolve(WEB, "db A"), format!("NOERROR | {address} ttl=5"));
    }
}

fn declare_down(cluster: &mut Cluster, node: &str) {
    let evidence = vec![NodeName::from("n1")];
    cluster.command(Command::SetLiveness { node: node.into(), up: false, epoch: 1, evidence });
    cluster.deliver_state();
}

#[test]
fn a_replica_on_a_down_node_resolves_until_another_runs() {
    let mut cluster = webshop();
    cluster.report("webshop-db-0", InstanceState::Running, &[("_default", "10.81.0.131")]);
    cluster.place("webshop-db-1", "n1");
    declare_down(&mut cluster, "n2");
    for question in ["db A", "tasks.db A", "webshop-db-0 A"] {
        assert_eq!(cluster.resolve(WEB, question), "NOERROR | 10.81.0.131 ttl=5", "{question}");
    }
    cluster.report("webshop-db-1", InstanceState::Starting, &[("_default", "10.81.0.3")]);
    cluster.deliver_state();
    for question in ["db A", "tasks.db A"] {
        assert_eq!(cluster.resolve(WEB, question), "NOERROR | 10.81.0.3 ttl=5", "{question}");
    }
}

#[test]
fn a_retired_replica_on_a_down_node_does_not_resolve() {
    let mut cluster = webshop();
    declare_down(&mut cluster, "n2");
    assert_eq!(cluster.resolve(WEB, "db A"), "NOERROR | 10.81.0.131 ttl=5");
    let instance = "webshop-db-0.g1".parse().unwrap();
    cluster.command(fixtures::schedule(vec![Step::Retire { instance }]));
    cluster.deliver_state();
    assert!(cluster.resolve(WEB, "db A").starts_with("NOERROR | SOA"));
}

#[test]
fn a_shared_alias_leaves_a_down_node() {
    let mut cluster = Cluster::new();
    let services = ["blue", "green"].map(|name| service(name, &["_default"], Some("www")));
    cluster.apply("webshop", &[("_default", None)], &services);
    cluster.place("webshop-blue-0", "n1");
    cluster.place("webshop-green-0", "n2");
    cluster.report("webshop-blue-0", InstanceState::Running, &[("_default", WEB)]);
    cluster.report("webshop-green-0", InstanceState::Running, &[("_default", "10.81.0.66")]);
    declare_down(&mut cluster, "n2");
    assert_eq!(cluster.resolve(WEB, "www A"), "NOERROR | 10.81.0.2 ttl=5");
    assert_eq!(cluster.resolve(WEB, "green A"), "NOERROR | 10.81.0.66 ttl=5");
}

#[test]
fn a_container_may_query_before_its_report_is_applied() {
    let mut cluster = webshop();
    cluster.place("webshop-web-2", "n1");
    cluster.deliver_state();
    assert_eq!(cluster.resolve("10.81.0.3", "web A"), "silence");
    let attachments = BTreeMap::from([("_default".to_owned(), "10.81.0.3".to_owned())]);
    let id: InstanceId = "webshop-web-2.g1".parse().unwrap();
    cluster.input(Input::LocalAddresses([(id, attachments)].into()));
    assert!(cluster.resolve("10.81.0.3", "web A").contains("10.81.0.130"));
    assert!(!cluster.resolve("10.81.0.3", "tasks.web A").contains("10.81.0.3 "), "it does not run");
    cluster.input(Input::LocalAddresses(BTreeMap::new()));
    assert_eq!(cluster.resolve("10.81.0.3", "web A"), "silence");
}

#[test]
fn a_reused_address_belongs_to_the_running_container() {
    let mut cluster = webshop();
    cluster.place("webshop-lone-0", "n1");
    cluster.report("webshop-web-0", InstanceState::Failed, &[("_default", WEB)]);
    cluster.report("webshop-lone-0", InstanceState::Running, &[("front", WEB)]);
    cluster.deliver_state();
    // The new owner of the address is in one network and sees only that one.
    assert_eq!(cluster.resolve(WEB, "web A"), "NOERROR | 10.81.0.194 ttl=5");
    assert!(cluster.resolve(WEB, "db A").starts_with("NXDOMAIN"));
}

#[test]
fn another_deployment_sees_only_the_shared_network() {
    let mut cluster = webshop();
    let networks = [("_default", None), ("theirs", Some("webshop/front"))];
    cluster.apply("ledger", &networks, &[service("book", &["_default", "theirs"], None)]);
    cluster.place("ledger-book-0", "n1");
    let attachments = [("_default", "10.81.2.2"), ("theirs", "10.81.0.67")];
    cluster.report("ledger-book-0", InstanceState::Running, &attachments);
    cluster.deliver_state();
    assert_eq!(
        cluster.resolve("10.81.2.2", "web.webshop A"),
        "NOERROR | 10.81.0.194 ttl=5 | 10.81.0.66 ttl=5"
    );
    assert!(cluster.resolve("10.81.2.2", "db.webshop A").starts_with("NXDOMAIN"));
    assert!(cluster.resolve("10.81.0.67", "book A").contains("10.81.2.2"));
    assert_eq!(cluster.resolve(WEB, "book.ledger A"), "NOERROR | 10.81.0.67 ttl=5");
}

#[test]
fn every_bridge_of_this_node_is_listened_on() {
    let cluster = webshop();
    let scope = |key: &str| Scope::new(DeploymentName::from("webshop"), key);
    let expected = |key: &str| {
        let block = cluster.state.block(&scope(key), &NodeId::from("n1")).unwrap();
        (cluster.state.scope(&scope(key)).unwrap().bridge.clone(), block.gateway())
    };
    let mut wanted = vec![expected("_default"), expected("front")];
    let mut ordered: Vec<_> = cluster.listens.iter().map(|(_, b, g)| (b.clone(), *g)).collect();
    wanted.sort();
    ordered.sort();
    assert_eq!(ordered, wanted);
    assert_eq!(cluster.core.closed().count(), 2);
}

#[test]
fn a_listener_is_retried_and_checked_periodically() {
    let mut cluster = Cluster::new();
    cluster.apply("webshop", &[("_default", None)], &[service("web", &["_default"], None)]);
    cluster.place("webshop-web-0", "n1");
    cluster.deliver_state();
    cluster.answer(Err("no such device"));
    let fault = cluster.core.closed().next().map(|(_, _, why)| why.map(str::to_owned));
    assert_eq!(fault, Some(Some("no such device".to_owned())));
    let Mono(retry) = cluster.core.deadline().unwrap();
    assert!((1_080..=1_120).contains(&retry), "{retry}");
    cluster.wake_at(retry);
    cluster.answer(Ok(()));
    assert_eq!(cluster.core.closed().count(), 0);
    // Listeners are checked every five seconds, and when a container gets an address.
    assert_eq!(cluster.core.deadline(), Some(Mono(retry + 5_000)));
    let address = cluster.state.blocks.values().next().unwrap().net.hosts().nth(1).unwrap();
    let own = BTreeMap::from([("_default".to_owned(), address.to_string())]);
    let assigned = Input::LocalAddresses([("webshop-web-0.g1".parse().unwrap(), own)].into());
    cluster.input(assigned.clone());
    cluster.answer(Ok(()));
    assert_eq!(cluster.input(assigned), 0);
    assert_eq!(cluster.wake_at(retry + 4_999), 0);
    assert_eq!(cluster.wake_at(retry + 5_000), 1);
    // The result for a bridge that was removed in the meantime is ignored.
    cluster.state = Cluster::new().state;
    assert_eq!(cluster.deliver_state(), 2);
    assert_eq!(cluster.unlistened.len(), 1);
    assert_eq!(cluster.answer(Ok(())), 0);
    assert_eq!(cluster.core.deadline(), None, "nothing to do, so no timer");
}

#[test]
fn a_core_without_a_state_leaves_the_zones_of_its_predecessor_alone() {
    let mut core = DnsCore::new(NodeId::from("n1"), Settings::default());
    for input in [Input::Suspects([].into()), Input::LocalAddresses(BTreeMap::new())] {
        assert!(core.step(Now::default(), input).is_empty());
    }
}

#[test]
fn a_run_resolves_names_but_is_in_none() {
    let mut cluster = webshop();
    for id in ["n1", "n2"] {
        let node = Arc::make_mut(cluster.state.nodes.get_mut(id).unwrap());
        node.facts.version = level::first_version(level::FLOOR);
    }
    cluster.command(Command::raise_level(level::FLOOR));
    cluster.deliver_state();
    let questions = ["web A", "www A", "tasks.web A"];
    let before = questions.map(|question| cluster.resolve(WEB, question));
    let change = Box::new(RunChange::Start(NewRun {
        deployment: "webshop".into(),
        service: "web".into(),
        revision: Revision(1),
        image: None,
        options: RunOptions::default(),
        node: None,
        active_deadline: None,
    }));
    cluster.command(Command::ChangeRuns { change });
    let run = "webshop-web.run1";
    let change = RunStep::Place { run: run.into(), node: "n1".into(), slot: Slot::Index(0) };
    cluster.command(fixtures::schedule(vec![Step::Run { change }]));
    let addresses = [("_default", "10.81.0.3"), ("front", "10.81.0.67")];
    cluster.report(run, InstanceState::Running, &addresses);
    cluster.deliver_state();
    for source in [WEB, "10.81.0.3"] {
        assert_eq!(
            questions.map(|question| cluster.resolve(source, question)),
            before,
            "from {source}"
        );
    }
}
