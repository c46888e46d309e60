//! Test harness: one scheduler, the real state machine, simulated nodes and a manual clock.

pub(crate) mod availability;
pub(crate) mod data;
pub(crate) mod moves;
pub(crate) mod runs;
pub(crate) mod specs;
pub(crate) mod standbys;

use jaco_fixtures as fixtures;
use jaco_kit_core::{Core, Mono, Now, Wall};
use jaco_model::command::{Command, InstanceReport, Reply, Step, VolumeReport};
use jaco_model::entity::{
    Capacity, Desired, Instance, InstanceState, Ipam, Leaving, Node, NodeFacts, NodeStatus,
    Platform,
};
use jaco_model::lease::DataLease;
use jaco_model::spec::{DeploymentSpec, MountKind};
use jaco_model::{DeploymentName, ErrorCode, Fault, InstanceId, NodeId, WallMs, level};
use jaco_scheduler::{Dirty, Effect, Input, Scheduler, Settings};
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use jaco_fixtures::apply_request;

/// A simulated cluster.
pub(crate) struct World {
    pub(crate) state: State,
    pub(crate) scheduler: Scheduler,
    pub(crate) now: u64,
    /// Every command the scheduler proposed.
    pub(crate) commands: Vec<Command>,
    /// The state after each command since [`World::record_states`].
    states: Option<Vec<State>>,
    requests: u128,
}

impl World {
    /// Creates nodes `a`, `b`, … and a scheduler that is the leader.
    pub(crate) fn new(n_nodes: usize) -> World {
        World::with_ipam(n_nodes, Some(Ipam::default()))
    }

    /// Like [`World::new`], with a custom IPAM configuration or none.
    pub(crate) fn with_ipam(n_nodes: usize, ipam: Option<Ipam>) -> World {
        World::at_level(n_nodes, ipam, level::NEWEST)
    }

    /// Like [`World::with_ipam`], at the given feature level.
    pub(crate) fn at_level(n_nodes: usize, ipam: Option<Ipam>, level: u32) -> World {
        let mut world = World {
            state: State::default(),
            scheduler: Scheduler::new(Settings::default(), 1),
            now: 1_000,
            commands: Vec::new(),
            states: None,
            requests: 0,
        };
        let mut init =
            fixtures::init_request("00000000-0000-0000-0000-000000000001", node(0), ipam);
        init.hash_key = "11".repeat(32);
        world.send(Command::InitCluster(Box::new(init))).unwrap();
        for index in 1..n_nodes {
            world.put_node(node(index));
        }
        world.send(Command::raise_level(level)).unwrap();
        let effects = world.scheduler.step(world.clock(), Input::Leadership(true));
        assert!(effects.is_empty());
        world
    }

    pub(crate) fn clock(&self) -> Now {
        Now { mono: Mono(self.now), wall: Wall(1_700_000_000_000 + self.now) }
    }

    /// Writes a node directly, bypassing the state machine.
    pub(crate) fn put_node(&mut self, node: Node) {
        self.state.nodes.insert(node.id.clone(), Arc::new(node));
    }

    pub(crate) fn change_node(&mut self, name: &str, change: impl FnOnce(&mut Node)) {
        let id = self.node_id(name);
        let mut node = Node::clone(&self.state.nodes[&id]);
        change(&mut node);
        self.put_node(node);
    }

    /// Marks a node as up or down.
    pub(crate) fn set_alive(&mut self, name: &str, is_alive: bool) {
        let now = WallMs(self.clock().wall.0);
        self.change_node(name, |node| {
            node.status = if is_alive { NodeStatus::Ready } else { NodeStatus::Down };
            node.liveness_since = Some(now);
            node.liveness_epoch += 1;
        });
    }

    /// Removes a node and its instances by force.
    pub(crate) fn remove_node(&mut self, name: &str) {
        self.change_node(name, |node| {
            node.leaving = Some(Leaving::Force);
            node.voter = false;
        });
        let node = self.node_id(name);
        self.send(Command::ForgetNode { node }).unwrap();
    }

    /// Adds a removed node's host under a new id.
    pub(crate) fn join_again(&mut self, name: &str) {
        let id = NodeId::new(format!("{}-again", self.removed_node_id(name)));
        self.put_node(Node { id, name: name.into(), raft_id: 1_000, ..node(0) });
    }

    pub(crate) fn node_id(&self, name: &str) -> NodeId {
        let node = self.state.nodes.values().find(|node| node.name.as_str() == name);
        node.unwrap_or_else(|| panic!("no node {name}")).id.clone()
    }

    pub(crate) fn removed_node_id(&self, name: &str) -> NodeId {
        let tombstone =
            self.state.tombstones.values().find(|tombstone| tombstone.name.as_str() == name);
        tombstone.unwrap_or_else(|| panic!("no node {name} was removed")).node.clone()
    }

    pub(crate) fn node_name(&self, id: &NodeId) -> String {
        self.state.nodes.get(id).map_or_else(|| id.to_string(), |node| node.name.to_string())
    }

    /// Applies a command at the current time.
    pub(crate) fn send(&mut self, command: Command) -> Result<Reply, Fault> {
        let level = self.state.feature_level();
        self.send_unchanged(fixtures::without_backup(command, level))
    }

    /// Like [`World::send`], but new code waits for the backups that the test reports.
    pub(crate) fn send_unchanged(&mut self, command: Command) -> Result<Reply, Fault> {
        self.requests += 1;
        let envelope = fixtures::envelope(self.requests, self.clock().wall.0, "local", command);
        let index = self.state.applied_index + 1;
        let result = jaco_state::apply(&mut self.state, index, &envelope).result;
        if let Some(states) = &mut self.states {
            states.push(self.state.clone());
        }
        result
    }

    pub(crate) fn apply(&mut self, spec: DeploymentSpec) -> Result<Reply, Fault> {
        self.send(Command::Apply(Box::new(apply_request(spec))))
    }

    /// Runs one pass, applies its commands and returns them.
    pub(crate) fn pass(&mut self) -> Vec<Command> {
        self.pass_over(Dirty::All)
    }

    /// Like [`World::pass`], but only `dirty` is reported as changed.
    pub(crate) fn pass_over(&mut self, dirty: Dirty) -> Vec<Command> {
        let state = Arc::new(self.state.clone());
        let input = Input::StateChanged { state, dirty };
        let mut effects = self.scheduler.step(self.clock(), input);
        if effects.is_empty() {
            self.now += 50;
            effects = self.scheduler.wake(self.clock());
        }
        self.run(effects)
    }

    /// Like [`World::pass`], but the nodes report before its commands are applied.
    pub(crate) fn race(&mut self) -> Vec<Command> {
        let input = Input::StateChanged { state: Arc::new(self.state.clone()), dirty: Dirty::All };
        let mut effects = self.scheduler.step(self.clock(), input);
        self.now += 50;
        effects.extend(self.scheduler.wake(self.clock()));
        self.simulate_nodes();
        self.run(effects)
    }

    /// Applies the proposals and feeds the results back to the scheduler.
    pub(crate) fn run(&mut self, effects: Vec<Effect>) -> Vec<Command> {
        let mut commands = Vec::new();
        for Effect::Propose { op, command } in effects {
            let result = self.send(command.clone()).map(|_| ());
            let more = self.scheduler.step(self.clock(), Input::Proposed { op, result });
            assert!(more.is_empty(), "a pass must wait for the state");
            commands.push(command);
        }
        self.commands.extend(commands.iter().cloned());
        commands
    }

    pub(crate) fn advance(&mut self, time: Duration) {
        self.now += u64::try_from(time.as_millis()).unwrap();
    }

    /// Reports every instance in its desired state. Returns true if any instance changed.
    pub(crate) fn simulate_nodes(&mut self) -> bool {
        let instances: Vec<Arc<Instance>> = self.state.instances.values().cloned().collect();
        let mut moved = false;
        for instance in instances {
            let state = instance.status.state;
            let alive = self
                .state
                .nodes
                .get(&instance.node)
                .is_some_and(|node| node.status == NodeStatus::Ready && !node.lacks_engine());
            let next = match instance.desired {
                Desired::Stop => InstanceState::Stopped,
                Desired::Run if self.awaits_predecessor(&instance) => InstanceState::Pending,
                Desired::Run => InstanceState::Running,
            };
            let stays = matches!(state, InstanceState::Completed | InstanceState::Failed)
                && instance.desired == Desired::Run;
            let is_changed = state != next || instance.status.container_id.is_none();
            if alive && is_changed && !stays {
                self.report_state_between(&instance, next);
                self.report(&instance.id, next, None, 0);
                moved = true;
            }
        }
        moved
    }

    /// While states are recorded, a node also reports the state on the way to `next`.
    fn report_state_between(&mut self, instance: &Instance, next: InstanceState) {
        let between = match (instance.status.state, next) {
            (InstanceState::Running, InstanceState::Stopped) => InstanceState::Draining,
            (InstanceState::Pending, InstanceState::Running) => InstanceState::Starting,
            _ => return,
        };
        if self.states.is_some() {
            self.report(&instance.id, between, None, 0);
        }
    }

    /// Returns true if the instance is a stop-first successor whose predecessor still exists.
    pub(crate) fn awaits_predecessor(&self, instance: &Instance) -> bool {
        let record = self.state.revision(&instance.deployment, instance.revision);
        let mut slot = self.state.instances_of(&instance.id.replica);
        record.is_some_and(|record| record.is_stop_first(&instance.service))
            && slot.any(|old| old.id < instance.id && old.node == instance.node)
    }

    /// Sends a status report from the instance's node.
    pub(crate) fn report(
        &mut self,
        id: &InstanceId,
        state: InstanceState,
        fault: Option<Fault>,
        more_restarts: u32,
    ) {
        let instance = self.state.instances.get(id).unwrap_or_else(|| panic!("no {id}")).clone();
        let volumes = self.volumes_of(&instance);
        let is_made = state != InstanceState::Pulling
            && fault.as_ref().is_none_or(|fault| fault.code != ErrorCode::ImagePullFailed);
        // An image whose name begins with `volume` declares one.
        let keeps_volume = self.state.spec_of(&instance).is_some_and(|service| {
            service.container.image.starts_with("volume") && !service.has_explicit_start_first()
        });
        let report = InstanceReport {
            has_anonymous_volumes: is_made && keeps_volume,
            fault,
            container_id: if is_made { Some(id.to_string()) } else { None },
            restarts: instance.status.restarts + more_restarts,
            exit_code: match state {
                InstanceState::Completed => Some(0),
                InstanceState::Failed => Some(1),
                _ => None,
            },
            leased: instance.status.leased,
            data_lease: instance.status.data_lease.map(DataLease::claim),
            ..fixtures::instance_report(id.clone(), state, WallMs(self.clock().wall.0))
        };
        let node = instance.node.clone();
        self.send(Command::Report { node, instances: vec![report], volumes }).unwrap();
    }

    fn volumes_of(&self, instance: &Instance) -> Vec<VolumeReport> {
        let Some(record) = self.state.revision(&instance.deployment, instance.revision) else {
            return Vec::new();
        };
        let mounts = &instance.spec_in(&record.spec).unwrap().container.mounts;
        let keys = mounts.iter().filter_map(|mount| match &mount.kind {
            MountKind::Volume { volume, .. } => Some(volume),
            _ => None,
        });
        keys.map(|key| VolumeReport {
            name: record.spec.volumes[key].name_for(&instance.slot),
            deployment: instance.deployment.clone(),
            key: key.clone(),
            driver: "local".to_owned(),
            present: true,
        })
        .collect()
    }

    /// Runs passes and nodes, and advances time, until nothing changes. Returns the number of
    /// rounds.
    pub(crate) fn converge(&mut self) -> usize {
        for round in 0..2_000 {
            let decided = !self.pass().is_empty();
            let moved = self.simulate_nodes();
            if !decided && !moved {
                match self.scheduler.deadline() {
                    None => return round,
                    Some(at) if at.0 > self.now + 20_000 => return round,
                    Some(at) => self.now = self.now.max(at.0),
                }
            }
        }
        panic!("does not converge: {:#?}", self.commands.last());
    }

    /// Returns the active instances as `replica.gN@node`.
    pub(crate) fn placed(&self) -> Vec<String> {
        let active =
            self.state.instances.values().filter(|instance| instance.desired == Desired::Run);
        active
            .map(|instance| format!("{}@{}", instance.id, self.node_name(&instance.node)))
            .collect()
    }
}

/// Builds a node with 4 cores and 4 GiB.
pub(crate) fn node(index: usize) -> Node {
    let name = char::from(b'a' + u8::try_from(index % 26).unwrap());
    let name = if index < 26 { name.to_string() } else { format!("{name}{}", index / 26) };
    Node {
        facts: NodeFacts {
            version: "v9.9.9".to_owned(),
            platform: Platform { os: "linux".to_owned(), arch: "amd64".to_owned() },
            capacity: Capacity { cpu_milli: 4_000, memory: 4 << 30, generic: BTreeMap::new() },
            ..NodeFacts::default()
        },
        joined_at: WallMs(0),
        ..fixtures::node(&format!("{:032x}", index + 1), &name, index as u64 + 1)
    }
}

/// Formats the commands with one line per step.
pub(crate) fn describe(world: &World, commands: &[Command]) -> String {
    let mut lines = String::new();
    for command in commands {
        match command {
            Command::Schedule { steps, .. } => {
                for step in steps {
                    lines += &format!("{}\n", describe_step(world, step));
                }
            }
            Command::Rollback(back) => {
                let to = back.to.map_or(0, |to| to.0);
                let cause = back.cause.as_ref().map(ToString::to_string).unwrap_or_default();
                lines += &format!("roll back {} to {to}: {cause}\n", back.deployment);
            }
            Command::Witness { sight, facts, .. } => {
                lines += &format!("{} {facts:?}\n", sight.audit_type())
            }
            other => lines += &format!("{}\n", other.describe().name),
        }
    }
    lines
}

fn describe_step(world: &World, step: &Step) -> String {
    match step {
        Step::AddReplica { replica, .. } => format!("add {replica}"),
        Step::Place { replica, generation, node, revision } => {
            let node = world.node_name(node);
            format!("place {replica}.g{} on {node}, revision {revision}", generation.0)
        }
        Step::Retire { instance } => format!("retire {instance}"),
        Step::RemoveReplica { replica } => format!("remove {replica}"),
        Step::Explain { replica, waiting: Some(fault) } => {
            let details: Vec<_> =
                fault.details.iter().map(|(key, value)| format!("{key}={value}")).collect();
            format!("explain {replica}: {fault} [{}]", details.join("; "))
        }
        Step::Explain { replica, waiting: None } => format!("explain {replica}: waits no more"),
        Step::SetRollout { rollout } => {
            let from = rollout.from.map_or("none".to_owned(), |from| from.to_string());
            let reason =
                rollout.reason.as_ref().map(|reason| format!(", {reason}")).unwrap_or_default();
            let back = if rollout.is_rollback { ", a rollback" } else { "" };
            format!(
                "rollout {} {from} -> {}: {} {}/{}{back}, {} failed{reason}",
                rollout.service,
                rollout.to,
                rollout.state.as_str(),
                rollout.done,
                rollout.total,
                rollout.failures
            )
        }
        Step::SettleRevision { deployment, revision, status } => {
            format!("settle {deployment} revision {revision} as {}", status.as_str())
        }
        Step::Purge { deployment } => format!("purge {deployment}"),
        Step::ReleaseBlock { scope, node } => format!("release {scope} on {node}"),
        Step::Run { change } => runs::describe_step(world, change),
        Step::Data { change } => data::describe_step(world, change),
    }
}

/// Builds an error from its code, as a node would report it.
pub(crate) fn fault(code: &str, reason: Option<&str>) -> Fault {
    let code = ErrorCode::ALL.iter().copied().find(|known| known.as_str() == code);
    let fault = Fault::new(code.unwrap_or_else(|| panic!("no such code")), "as reported");
    match reason {
        Some(reason) => fault.with("reason", reason),
        None => fault,
    }
}

/// The deployment that most tests use.
pub(crate) fn shop() -> DeploymentName {
    DeploymentName::new("shop")
}
