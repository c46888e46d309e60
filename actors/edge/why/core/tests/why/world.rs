//! A healthy cluster of three nodes and three deployments, and commands that inject failures.

use crate::ingress::ExternalFacts;
use jaco_fixtures::{self as fixtures, START, service};
use jaco_model::command::{Command, InstanceReport, Step};
use jaco_model::entity::{InstanceState, Ipam, MeshFacts, MeshKind, Node, NodeFacts, NodeStatus};
use jaco_model::spec::{
    Condition, Dependency, NetworkAttachment, NetworkMode, NetworkSpec, PortSpec, ServiceSpec,
    Sharing,
};
use jaco_model::{
    DeploymentName, ErrorCode, Fault, Generation, InstanceId, NodeId, ReplicaId, ServiceName,
    WallMs,
};
use jaco_state::State;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// The cluster state and the injected failures.
pub(crate) struct World {
    pub(crate) state: State,
    /// Overrides of a node's facts, such as `mesh n2 dead`.
    pub(crate) overrides: Vec<(NodeId, Vec<String>)>,
    /// Nodes that do not respond, with the error.
    pub(crate) silent: BTreeMap<NodeId, String>,
    /// Nodes that the local node suspects to be down.
    pub(crate) suspects: Vec<NodeId>,
    pub(crate) ingress: ExternalFacts,
}

impl World {
    /// | replica | on | networks of its deployment |
    /// |---|---|---|
    /// | shop-web-0, shop-web-1 | n1, n2 | default, front |
    /// | shop-db-0 | n2 | default, with the alias postgres |
    /// | shop-cache-0 | n1 | back, which is internal |
    /// | shop-tool-0 | n1 | those of its host |
    /// | beta-db-0 | n1 | default |
    /// | proxy-edge-0 | n3 | front of shop, which is shared with it |
    pub(crate) fn new() -> World {
        let mut world = World {
            state: State::default(),
            overrides: Vec::new(),
            silent: BTreeMap::new(),
            suspects: Vec::new(),
            ingress: ExternalFacts::default(),
        };
        world.send(fixtures::init("c1", node(1), Some(Ipam::default())));
        for number in 1..=3 {
            world.state.nodes.insert(node(number).id, Arc::new(node(number)));
        }
        world.apply("shop", &["_default", "front", "back"], &shop());
        world.apply("beta", &["_default"], &[service("db", &["_default"])]);
        world.apply("proxy", &["theirs"], &[service("edge", &["theirs"])]);
        for (replica, at) in [
            ("shop-web-0", "n1"),
            ("shop-web-1", "n2"),
            ("shop-db-0", "n2"),
            ("shop-cache-0", "n1"),
            ("shop-tool-0", "n1"),
            ("beta-db-0", "n1"),
            ("proxy-edge-0", "n3"),
        ] {
            world.place(replica, at);
            world.report(replica, InstanceState::Running, None);
        }
        world
    }

    /// Runs a command of a golden file.
    pub(crate) fn run(&mut self, line: &str) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let id = |name: &&str| NodeId::from(*name);
        match words.as_slice() {
            ["report", replica, state, fault @ ..] => {
                let fault = fault.first().map(|code| {
                    let code = ErrorCode::ALL.iter().find(|known| known.as_str() == *code);
                    Fault::new(*code.unwrap(), "as its node says")
                });
                self.report(replica, state_of(state), fault);
            }
            ["awaits", replica, service] => {
                let fault = Fault::new(ErrorCode::DependsOnUnmet, format!("waits for {service}"));
                self.report(replica, state_of("pending"), Some(fault.with("depends_on", service)));
            }
            ["wait", replica, code] => {
                let code = ErrorCode::ALL.iter().find(|known| known.as_str() == *code).unwrap();
                let waiting = Fault::new(*code, "0 of 3 nodes fit").with("n1", "insufficient_cpu");
                let (replica, waiting) = (self.add(replica), Some(waiting));
                self.send(fixtures::schedule(vec![Step::Explain { replica, waiting }]));
            }
            ["stop", deployment, services @ ..] => {
                let services = services.iter().copied().map(ServiceName::from).collect();
                self.send(Command::Stop { deployment: (*deployment).into(), services });
            }
            ["well"] => {
                self.overrides.clear();
                self.silent.clear();
                self.suspects.clear();
            }
            ["down", node] => self.change(node, |node| node.status = NodeStatus::Down),
            ["condition", node, word] => {
                self.change(node, |node| node.facts.conditions.push((*word).to_owned()));
            }
            ["defect", node, word, cause @ ..] => self.change(node, |node| {
                let defect = jaco_model::entity::Defect::named(word).unwrap();
                node.defects.insert(defect, cause.join(" "));
            }),
            ["fit", node] => self.change(node, |node| {
                node.defects.clear();
                node.status = NodeStatus::Ready;
            }),
            ["mesh_port", node, port] => self.change(node, |node| {
                node.facts.mesh.as_mut().unwrap().port = port.parse().unwrap();
            }),
            ["address", node, at] => {
                self.change(node, |node| node.facts.other_addresses.push(at.parse().unwrap()));
            }
            ["silent", node, why @ ..] => drop(self.silent.insert(id(node), why.join(" "))),
            ["suspect", node] => self.suspects.push(id(node)),
            ["sees", node, words @ ..] => {
                let words = words.iter().map(|word| (*word).to_owned()).collect();
                self.overrides.push((id(node), words));
            }
            ["ports", ports @ ..] => self.set_ports(ports),
            ["entry", words @ ..] => self.run_entry_command(words),
            ["standby", words @ ..] => self.run_standby_command(words),
            ["follow", words @ ..] => self.run_follow_command(words),
            ["data", words @ ..] => self.run_data_command(words),
            ["replica", replica, words @ ..] => self.run_replica_command(replica, words),
            ["jobs", words @ ..] => self.run_job_command(words),
            _ if self.run_problem_command(&words) => {}
            _ => assert!(self.run_ingress_command(&words), "unknown command: {line}"),
        }
    }

    pub(crate) fn change(&mut self, name: &str, change: impl FnOnce(&mut Node)) {
        let mut node = Node::clone(&self.state.nodes[name]);
        change(&mut node);
        self.state.nodes.insert(node.id.clone(), Arc::new(node));
    }

    pub(crate) fn send(&mut self, command: Command) {
        let index = self.state.applied_index + 1;
        let envelope = fixtures::envelope(index.into(), START + 1_000 * index, "ada", command);
        jaco_state::apply(&mut self.state, index, &envelope).result.unwrap();
    }

    fn apply(&mut self, deployment: &str, networks: &[&str], services: &[ServiceSpec]) {
        let network = |key: &&str| {
            let internal = *key == "back";
            let external = (*key == "theirs").then(|| "shop/front".to_owned());
            let shared = match *key {
                "front" => Sharing::Deployments(["proxy"].map(DeploymentName::from).into()),
                _ => Sharing::Nobody,
            };
            let network = NetworkSpec { internal, external, shared, ..NetworkSpec::default() };
            ((*key).to_owned(), network)
        };
        let mut request = fixtures::apply_request(fixtures::deployment(deployment, services));
        request.spec.networks = networks.iter().map(network).collect();
        request.images = fixtures::pins(&request.spec, |_| "1");
        self.send(Command::Apply(Box::new(request)));
    }

    /// Adds the slot `<deployment>-<service>-<index>`.
    pub(crate) fn add(&mut self, name: &str) -> ReplicaId {
        let (rest, index) = name.rsplit_once('-').unwrap();
        let (deployment, service) = rest.split_once('-').unwrap();
        let step = fixtures::add_replica(deployment, service, index.parse().unwrap());
        self.send(fixtures::schedule(vec![step]));
        ReplicaId::from(name)
    }

    pub(crate) fn place(&mut self, name: &str, node: &str) {
        self.add(name);
        self.send(fixtures::schedule(vec![fixtures::place(name, 1, node, 1)]));
    }

    /// Reports the status of a replica's first instance, with addresses from its node's blocks.
    pub(crate) fn report(&mut self, replica: &str, state: InstanceState, fault: Option<Fault>) {
        let id = InstanceId { replica: ReplicaId::from(replica), generation: Generation(1) };
        let instance = self.state.instances[&id].clone();
        let record = self.state.revision(&instance.deployment, instance.revision).unwrap().clone();
        let networks = &record.spec.services[&instance.service].container.networks;
        let addresses = networks.iter().map(|NetworkAttachment { network, .. }| {
            let scope = record.spec.scope_of(network);
            let block = self.state.block(&scope, &instance.node).unwrap();
            let last = replica.bytes().map(u32::from).sum::<u32>() % 60;
            let address = Ipv4Addr::from_bits(block.gateway().to_bits() + 1 + last);
            (network.clone(), address.to_string())
        });
        let waits = matches!(state, InstanceState::Pending | InstanceState::Pulling);
        let report = InstanceReport {
            fault,
            container_id: (!waits).then(|| "4f".repeat(32)),
            addresses: if waits { BTreeMap::new() } else { addresses.collect() },
            ..fixtures::instance_report(id, state, WallMs(START + 100_000))
        };
        let node = instance.node.clone();
        self.send(Command::Report { node, instances: vec![report], volumes: Vec::new() });
    }
}

fn state_of(text: &str) -> InstanceState {
    use InstanceState::{Degraded, Failed, Pending, Pulling, Running, Starting, Stopped};
    let all = [Pending, Pulling, Starting, Running, Degraded, Failed, Stopped];
    all.into_iter().find(|state| state.as_str() == text).unwrap()
}

fn node(number: u8) -> Node {
    let name = format!("n{number}");
    Node {
        facts: NodeFacts {
            address: format!("192.0.2.{number}:7001"),
            engine_version: "28.5.1".to_owned(),
            mesh: Some(MeshFacts {
                public_key: format!("{number}{}=", "A".repeat(42)),
                port: 51820,
                kind: MeshKind::Kernel,
                mtu: 1420,
            }),
            ..NodeFacts::default()
        },
        mesh_address: Some(Ipv4Addr::new(10, 80, 0, number)),
        ..fixtures::node(&name, &name, number.into())
    }
}

fn shop() -> Vec<ServiceSpec> {
    let mut web = service("web", &["_default", "front"]);
    web.ports.push(PortSpec { name: Some("http".into()), ..fixtures::port(8080, None) });
    web.depends_on.push(Dependency {
        service: ServiceName::from("db"),
        condition: Condition::ServiceHealthy,
        required: true,
        restart: false,
    });
    let mut db = service("db", &["_default"]);
    db.container.networks[0].aliases.push("postgres".to_owned());
    let mut tool = service("tool", &[]);
    tool.container.network_mode = NetworkMode::Host;
    let (cache, idle) = (service("cache", &["back"]), service("idle", &["_default"]));
    vec![web, db, cache, tool, idle]
}
