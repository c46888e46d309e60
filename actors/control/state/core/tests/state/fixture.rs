//! Builders for specs, commands and envelopes, and the test harness.

use jaco_fixtures as fixtures;
use jaco_model::command::{
    ApplyDeployment, Command, Envelope, InitCluster, JoinNode, Reply, Rollback,
};
use jaco_model::entity::{InstanceState, Ipam, Node, NodeStatus};
use jaco_model::spec::{NetworkSpec, ServiceMode, ServiceSpec};
use jaco_model::{Fault, InstanceId, Millis, NodeId, Revision, WallMs};
use jaco_state::{Applied, State};

pub(crate) use jaco_fixtures::{START, add_replica as add, instance_report, place, schedule};

pub(crate) fn node(id: &str, host: &str) -> Node {
    Node { joined_at: WallMs(START), ..fixtures::node(id, host, 1) }
}

pub(crate) fn init(history_limit: u32) -> Command {
    let request = fixtures::init_request("c0ffee", node("n1", "alpha"), Some(Ipam::default()));
    Command::InitCluster(Box::new(InitCluster { history_limit, ..request }))
}

pub(crate) fn service(service: &str, replicas: u32) -> ServiceSpec {
    let mut spec = fixtures::service(service, &["_default"]);
    spec.mode = ServiceMode::Replicated { replicas };
    // The snapshots that earlier versions wrote hold these values.
    spec.drain_timeout = Millis::secs(10);
    spec.restart.window = Millis::secs(5);
    spec
}

/// Builds an apply request whose image digests are derived from the references.
pub(crate) fn apply_request(deployment: &str, services: Vec<ServiceSpec>) -> ApplyDeployment {
    let mut request = fixtures::apply_request(fixtures::deployment(deployment, &services));
    request.spec.networks.insert("_default".to_owned(), NetworkSpec::default());
    request.documents.compose =
        request.spec.services.values().map(|s| format!("{}: {:?}\n", s.name, s.mode)).collect();
    request.origin.directory = "/src".to_owned();
    request.origin.user = "ann@desk".to_owned();
    request
}

pub(crate) fn apply_command(deployment: &str, services: Vec<ServiceSpec>) -> Command {
    Command::Apply(Box::new(apply_request(deployment, services)))
}

/// Builds a rollback of `shop`. One with a cause is automatic.
pub(crate) fn rollback(to: Option<u64>, cause: Option<Fault>) -> Command {
    Command::Rollback(Rollback {
        to: to.map(Revision),
        cause,
        ..fixtures::rollback_request("shop")
    })
}

pub(crate) fn instance(text: &str) -> InstanceId {
    text.parse().expect("<replica>.g<generation>")
}

pub(crate) fn report(node: &str, instances: &[(&str, InstanceState)], at: u64) -> Command {
    let at = WallMs(START + at);
    let reports =
        instances.iter().map(|(id, state)| instance_report(instance(id), *state, at)).collect();
    Command::Report { node: NodeId::from(node), instances: reports, volumes: Vec::new() }
}

pub(crate) fn envelope(id: u64, at: u64, command: Command) -> Envelope {
    let os_user = Some("1000(ann)".to_owned());
    Envelope { os_user, ..fixtures::envelope(id.into(), START + at, "local", command) }
}

/// A state under test. Each command advances the log index by one and the clock by a second.
#[derive(Default)]
pub(crate) struct Harness {
    pub(crate) state: State,
    pub(crate) clock: u64,
    next_id: u64,
}

impl Harness {
    pub(crate) fn initialised() -> Harness {
        let mut harness = Harness::default();
        harness.run(init(10)).expect("init succeeds on an empty state");
        harness
    }

    /// Lets a node with the facts of `n1` join and become ready. Its name is also its id.
    pub(crate) fn add_node(&mut self, name: &str, raft_id: u64) {
        let facts = self.state.nodes["n1"].facts.clone();
        let secret_hash = format!("{raft_id:064x}");
        let expires_at = WallMs(self.clock + 60_000 + START);
        let token = Command::IssueJoinToken { secret_hash: secret_hash.clone(), expires_at };
        let node = Node { raft_id, facts: facts.clone(), ..node(name, name) };
        let join = JoinNode { key_digest: secret_hash.clone(), secret_hash, node };
        let facts = Box::new(facts);
        let report = Command::ReportNode { node: name.into(), status: NodeStatus::Ready, facts };
        for command in [token, Command::JoinNode(Box::new(join)), report] {
            self.run(command).expect("the command is accepted");
        }
    }

    pub(crate) fn run(&mut self, command: Command) -> Result<Reply, Fault> {
        self.apply(command).result
    }

    /// Runs a command with a new request id.
    pub(crate) fn apply(&mut self, command: Command) -> Applied {
        self.next_id += 1;
        self.apply_with_id(self.next_id, command)
    }

    pub(crate) fn apply_with_id(&mut self, id: u64, command: Command) -> Applied {
        self.clock += 1_000;
        let index = self.state.applied_index + 1;
        let before = self.state.clone();
        let envelope = envelope(id, self.clock, command);
        let applied = jaco_state::apply(&mut self.state, index, &envelope);
        self.state.check().expect("invariants hold after every command");
        if before.feature_level() >= jaco_model::level::STORED_CODES {
            crate::sentences::check_unhashed(&before, &envelope.command, &self.state);
        }
        applied
    }
}
