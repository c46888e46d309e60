//! A cluster of the real state machine and scheduler, whose nodes converge at once.

use crate::images;
use jaco_api_core::host_data::HostData;
use jaco_api_core::{
    AdmissionRules, Compiled, Decision, Facts, Inventory, Need, Options, Request, Requester,
    Undecided, compile, decide, rollback,
};
use jaco_endpoints::view::{DocumentsRequest, RollbackRequest};
use jaco_fixtures as fixtures;
use jaco_kit_core::{Core, Mono, Now, Wall};
use jaco_model::access::Rights;
use jaco_model::command::{Command, DataChange, NodeAction, Reply, VolumeReport};
use jaco_model::entity::{Desired, Documents, ImagePin, Instance, InstanceState, Node, NodeStatus};
use jaco_model::spec::{DeploymentSpec, MountKind, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, Millis, NodeId, WallMs, level};
use jaco_scheduler::{Dirty, Effect, Input, Scheduler, Settings};
use jaco_state::State;
use std::sync::Arc;

pub(crate) const NODES: [&str; 3] = ["a", "b", "c"];
/// A scheduler that proposes nothing for this many milliseconds has come to rest.
const REST: u64 = 120_000;

pub(crate) fn shop() -> DeploymentName {
    "shop".into()
}

pub(crate) struct World {
    pub(crate) state: State,
    /// False while the nodes are slow to start their containers.
    pub(crate) is_reporting: bool,
    /// Milliseconds since the start.
    elapsed: u64,
}

impl World {
    pub(crate) fn new() -> World {
        let mut world = World { state: State::default(), is_reporting: true, elapsed: 0 };
        world.send(fixtures::init("c1", node(NODES[0], 1), None)).unwrap();
        world.send(Command::raise_level(level::NEWEST)).unwrap();
        for (name, raft_id) in NODES.into_iter().zip(1..).skip(1) {
            world.state.nodes.insert(name.into(), Arc::new(node(name, raft_id)));
        }
        world
    }

    fn now(&self) -> WallMs {
        WallMs(fixtures::START + self.elapsed)
    }

    pub(crate) fn send(&mut self, command: Command) -> Result<Reply, Fault> {
        let command = fixtures::without_backup(command, self.state.feature_level());
        let index = self.state.applied_index + 1;
        let envelope = fixtures::envelope(index.into(), self.now().0, "local", command);
        jaco_state::apply(&mut self.state, index, &envelope).result
    }

    pub(crate) fn facts(&self) -> Facts {
        let state = Arc::new(self.state.clone());
        Facts { state, now: self.now(), cluster_time: self.now(), ..Facts::default() }
    }

    pub(crate) fn decide(&self, spec: &DeploymentSpec, options: Options) -> Decision {
        self.try_decide(spec, options).unwrap()
    }

    /// Compiles these services, in the flow style of YAML. They can mount the volumes `data`, `other`,
    /// the shared `common`, and `each`, of which each replica has one.
    pub(crate) fn compile(&self, services: &str) -> DeploymentSpec {
        self.compile_with("", services)
    }

    /// Like [`World::compile`], with these keys in the top-level `x-jaco`.
    pub(crate) fn compile_with(&self, keys: &str, services: &str) -> DeploymentSpec {
        self.compile_for(keys, services, HostData::default()).spec
    }

    /// Like [`World::compile_with`], for nodes with these directories.
    pub(crate) fn compile_for(
        &self,
        keys: &str,
        services: &str,
        directories: HostData,
    ) -> Compiled {
        let volumes = "{data: {}, other: {}, common: {x-jaco: {shared: true}}, \
                       each: {x-jaco: {per_replica: true}}}";
        let compose =
            format!("{{services: {{{services}}}, volumes: {volumes}, x-jaco: {{{keys}}}}}");
        let documents = DocumentsRequest { name: "shop".to_owned(), compose, ..Default::default() };
        let rules = AdmissionRules::default();
        let compiled = compile(&self.state, None, rules, &Rights::local(), directories, documents);
        compiled.unwrap_or_else(|rejection| panic!("{services}: {rejection:?}"))
    }

    /// Returns a world with the backup targets `offsite` and `nearby`, in which these services run.
    pub(crate) fn running(services: &str) -> World {
        let mut world = World::new();
        for name in ["offsite", "nearby"] {
            let target = fixtures::data::target(name);
            world.send(fixtures::data::change(DataChange::StoreTarget(target))).unwrap();
        }
        world.apply(&world.compile(services));
        world
    }

    /// Returns the kind and the message of each change to data.
    pub(crate) fn data_changes(&self, services: &str) -> Vec<String> {
        let decision = self.decide(&self.compile(services), Options::default());
        let changes = decision.data_changes();
        changes
            .map(|change| format!("{}: {}", change.data_change().unwrap(), change.message))
            .collect()
    }

    pub(crate) fn try_decide(
        &self,
        spec: &DeploymentSpec,
        options: Options,
    ) -> Result<Decision, Fault> {
        self.try_decide_by(spec, options, answer)
    }

    /// Like [`World::try_decide`], with other answers than those of [`answer`].
    pub(crate) fn try_decide_by(
        &self,
        spec: &DeploymentSpec,
        options: Options,
        answer: impl Fn(Need, &mut Facts),
    ) -> Result<Decision, Fault> {
        self.decide_compiled(Compiled::new(spec.clone(), Documents::default()), options, answer)
    }

    pub(crate) fn decide_compiled(
        &self,
        compiled: Compiled,
        options: Options,
        answer: impl Fn(Need, &mut Facts),
    ) -> Result<Decision, Fault> {
        let request =
            Request { requester: Requester::local(), compiled, project: Arc::default(), options };
        let mut facts = self.facts();
        loop {
            match decide(&request, &facts) {
                Ok(decision) => return Ok(decision),
                Err(Undecided::Needs(need)) => answer(*need, &mut facts),
                Err(Undecided::Refused(fault)) => return Err(fault),
            }
        }
    }

    pub(crate) fn decide_rollback(&self, request: &RollbackRequest) -> rollback::Decision {
        let mut facts = self.facts();
        loop {
            match rollback::decide(&Requester::local(), &shop(), request, &facts) {
                Err(Undecided::Needs(need)) => answer(*need, &mut facts),
                outcome => return outcome.unwrap(),
            }
        }
    }

    /// Applies `spec` without options, and waits for its rollout.
    pub(crate) fn apply(&mut self, spec: &DeploymentSpec) {
        self.commit(&self.decide(spec, Options::default()));
    }

    pub(crate) fn commit(&mut self, decision: &Decision) {
        self.send(Command::Apply(Box::new(decision.command.clone()))).unwrap();
        self.settle();
    }

    /// Returns a world in which these services run on `a`, where no new replica would be placed.
    pub(crate) fn crowded(services: &str) -> World {
        let mut world = World::new();
        world.manage(&["b", "c"], &NodeAction::Cordon);
        world.apply(&world.compile(services));
        world.manage(&["b", "c"], &NodeAction::Uncordon);
        world
    }

    pub(crate) fn manage(&mut self, nodes: &[&str], action: &NodeAction) {
        for &node in nodes {
            self.send(Command::ManageNode { node: node.into(), action: action.clone() }).unwrap();
        }
    }

    /// Deletes the deployment, and waits until it is gone.
    pub(crate) fn delete(&mut self, volumes: bool) {
        self.send(Command::Delete { deployment: shop(), volumes, purge: false }).unwrap();
        self.settle();
    }

    /// Returns the node of each instance of a service that is meant to run.
    pub(crate) fn nodes_of(&self, service: &str) -> Vec<&str> {
        let instances = self.state.instances_of_service(&(shop(), service.into()));
        let wanted = instances.filter(|instance| instance.desired == Desired::Run);
        wanted.map(|instance| instance.node.as_str()).collect()
    }

    pub(crate) fn pass_days(&mut self, days: u64) {
        self.wait(Millis::secs(days * 86_400));
        self.settle();
    }

    /// Goes back one revision, and waits for the rollout.
    pub(crate) fn roll_back(&mut self) {
        let command = self.decide_rollback(&RollbackRequest::default()).command;
        self.send(Command::Rollback(command)).unwrap();
        self.settle();
    }

    /// Marks a node as down, or as ready since this moment.
    pub(crate) fn set_status(&mut self, name: &str, status: NodeStatus) {
        let since = self.state.cluster_time();
        let node = Arc::make_mut(self.state.nodes.get_mut(&NodeId::new(name)).unwrap());
        node.status = status;
        node.liveness_since = Some(since);
    }

    /// Lets time pass, and the cluster's clock with it.
    pub(crate) fn wait(&mut self, time: Millis) {
        self.elapsed += time.0;
        self.send(fixtures::schedule(Vec::new())).unwrap();
    }

    /// Runs a scheduler that makes no moves of its own accord, until it has come to rest.
    pub(crate) fn settle(&mut self) {
        let mut scheduler =
            Scheduler::new(Settings { rebalances: false, ..Settings::default() }, 1);
        let mut inputs = vec![Input::Leadership(true)];
        let mut last_change = self.elapsed;
        while self.elapsed < last_change + REST {
            let now = Now { mono: Mono(self.elapsed), wall: Wall(self.now().0) };
            if !inputs.is_empty() {
                let state = Arc::new(self.state.clone());
                inputs.push(Input::StateChanged { state, dirty: Dirty::All });
            }
            let mut effects = scheduler.step_all(now, std::mem::take(&mut inputs));
            effects.extend(scheduler.wake(now));
            for Effect::Propose { op, command } in effects {
                inputs.push(Input::Proposed { op, result: self.send(command).map(drop) });
            }
            self.converge();
            if inputs.is_empty() {
                let Some(deadline) = scheduler.deadline() else { return };
                self.elapsed = deadline.0.clamp(self.elapsed + 1, last_change + REST);
            } else {
                last_change = self.elapsed;
            }
        }
    }

    /// Reports each instance of a node that is up in its desired state.
    fn converge(&mut self) {
        for instance in self.state.instances.clone().values() {
            let wanted = match instance.desired {
                Desired::Run => InstanceState::Running,
                Desired::Stop => InstanceState::Stopped,
            };
            let is_down = self.state.nodes[&instance.node].status == NodeStatus::Down;
            if instance.status.state == wanted || is_down || !self.is_reporting {
                continue;
            }
            let mut report = fixtures::instance_report(instance.id.clone(), wanted, self.now());
            report.has_anonymous_volumes =
                self.state.spec_of(instance).is_some_and(has_anonymous_volumes);
            let instances = vec![report];
            let volumes = self.volume_reports(instance);
            self.send(Command::Report { node: instance.node.clone(), instances, volumes }).unwrap();
        }
    }

    fn volume_reports(&self, instance: &Instance) -> Vec<VolumeReport> {
        let Some((spec, service)) = self.state.specs_of(instance) else { return Vec::new() };
        let report = |key: &str| VolumeReport {
            name: spec.volumes[key].name_for(&instance.slot),
            deployment: shop(),
            key: key.to_owned(),
            driver: "local".to_owned(),
            present: true,
        };
        service.mounted_volumes().map(report).collect()
    }
}

fn has_anonymous_volumes(service: &ServiceSpec) -> bool {
    let mounts = &service.container.mounts;
    let is_free =
        |path: &String| mounts.iter().all(|mount| mount.target != path.trim_end_matches('/'));
    let of_image = images::layout(&service.container.image).unwrap_or_default().volumes;
    let has_any = of_image.iter().any(is_free)
        || mounts.iter().any(|mount| mount.kind == MountKind::Anonymous);
    has_any && !service.has_explicit_start_first()
}

fn node(name: &str, raft_id: u64) -> Node {
    let mut node = fixtures::node(name, name, raft_id);
    node.facts.version = env!("CARGO_PKG_VERSION").to_owned();
    node
}

/// The hosts are empty, no tag moves, and no backup target answers.
pub(crate) fn answer(need: Need, facts: &mut Facts) {
    match need {
        Need::Inventories(query) => {
            let answers = query.nodes.iter().map(|node| (node.clone(), Ok(Inventory::default())));
            let answers = answers.collect();
            facts.inventories.insert(*query, answers);
        }
        Need::Images(queries) => {
            for query in queries {
                let pin =
                    ImagePin::registry(&query.reference, format!("sha256:{}", query.reference));
                facts.images.insert(query, Ok(pin.into()));
            }
        }
        Need::Layouts(queries) => {
            for query in queries {
                let layout = images::layout(&query.image.pin.reference);
                facts.layouts.insert(query, layout);
            }
        }
        Need::Backups(queries) => {
            for query in queries {
                facts.backups.insert(query, Err(Fault::new(ErrorCode::TargetUnavailable, "away")));
            }
        }
        other => panic!("no test has these facts: {other:?}"),
    }
}
