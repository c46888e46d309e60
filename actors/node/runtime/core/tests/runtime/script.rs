//! The commands of the golden scripts. Every operation takes 10 ms.

use crate::world::World;
use crate::{backups, fixture, standbys};
use jaco_fixtures::golden;
use jaco_kit_core::Core;
use jaco_model::command::{Command, NewRun, RestartTarget, RunChange, RunStep, Step};
use jaco_model::entity::{Node, NodeStatus, Slot};
use jaco_model::spec::{RunOptions, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, InstanceId, NodeId, ReplicaId, Revision, name};
use jaco_runtime_core::{Condition, DataMount, EngineEvent, Health, Input, PullReason, Writer};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A node under test, and the services of its next `apply`.
pub(crate) struct Script {
    pub(crate) world: World,
    services: Vec<ServiceSpec>,
}

impl Script {
    pub(crate) fn new() -> Script {
        Script { world: World::new(Box::new(|| 10)), services: Vec::new() }
    }

    /// Runs a script and returns it with regenerated outputs.
    pub(crate) fn play(script: &str) -> String {
        let mut script_state = Script::new();
        script_state.world.may_stop = true;
        golden::play(script, |commands| {
            commands.iter().for_each(|line| script_state.run_command(line));
            script_state.world.lines.drain(..).map(|line| line + "\n").collect()
        })
    }

    pub(crate) fn run_command(&mut self, line: &str) {
        let (verb, rest) = line.split_once(' ').unwrap_or((line, ""));
        let words: Vec<&str> = rest.split_whitespace().collect();
        let world = &mut self.world;
        match (verb, words.as_slice()) {
            ("service", _) => {
                let spec = fixture::service(rest);
                self.services.retain(|service| service.name != spec.name);
                self.services.push(spec);
            }
            ("without", [name]) => self.services.retain(|service| service.name.as_str() != *name),
            ("writer", volumes) => world.engine.foreign_writers = foreign_writers(volumes),
            ("apply", []) => world.write(fixture::apply(&self.services)),
            ("place", ids) => self.place(ids),
            ("start", [service, options @ ..]) => self.start_run(service, options),
            ("client", [id, word]) => world
                .deliver(Input::Client { instance: instance(id), is_waiting: *word == "waits" }),
            ("hold", words) => backups::hold(world, words),
            ("copy", words) => backups::copy(world, words),
            ("remove-copy", [name, number]) => backups::remove_copy(world, name, number),
            ("move", [direction, phase]) => backups::record_move(world, direction, phase),
            ("cut", [id]) => world.deliver(Input::InputCut(instance(id))),
            ("cancel", [id]) => {
                let run = world.state.run_of(&world.state.instances[&instance(id)]);
                let change = Box::new(RunChange::Cancel { run: run.expect("a run").id.clone() });
                world.write(Command::ChangeRuns { change });
            }
            ("retire", ids) => {
                let steps = ids.iter().map(|id| Step::Retire { instance: instance(id) });
                world.write(fixture::schedule(steps.collect()));
            }
            ("delete", options) => {
                let deployment = DeploymentName::from(fixture::DEPLOYMENT);
                let volumes = options.contains(&"volumes");
                // The task `volumes`, which sets retired volumes aside, is no part of this world.
                world.write(Command::Delete { deployment, volumes, purge: volumes });
            }
            ("stop", []) => {
                let deployment = DeploymentName::from(fixture::DEPLOYMENT);
                world.write(Command::Stop { deployment, services: BTreeSet::new() });
            }
            ("remove-volume", [name]) => {
                world.write(Command::RemoveVolume { name: (*name).to_owned(), node: None });
            }
            ("restart", [replica]) => world.write(Command::Restart {
                target: RestartTarget::Replica { replica: ReplicaId::from(*replica) },
                in_place: true,
            }),
            ("run", [seconds]) => {
                let seconds: f64 = seconds.parse().expect("seconds");
                world.run((seconds * 1_000.0).round() as u64);
            }
            _ => self.change_host(verb, &words),
        }
    }

    /// Runs a command that affects the host, its engine or its daemon.
    fn change_host(&mut self, verb: &str, words: &[&str]) {
        let world = &mut self.world;
        match (verb, words) {
            ("engine", what) => self.engine(what),
            ("daemon", ["restart"]) => world.restart_core(),
            ("daemon", ["plans", plan]) => standbys::plan(world, plan),
            ("standby", [phase]) => standbys::record(world, phase),
            ("voter", [name, status]) => standbys::change_voter(world, name, status),
            ("give-up", [id]) => standbys::give_up(world, &instance(id)),
            ("doubt", [word]) => world.deliver(Input::StateMayBeStale(*word == "on")),
            ("settings", words) => {
                world.settings.needs_isolation = words.contains(&"isolation");
                world.settings.has_dns = words.contains(&"dns");
                world.restart_core();
            }
            ("isolation", [word]) => {
                let fault = Fault::new(ErrorCode::IsolationUnavailable, "no nf_tables");
                world.deliver(Input::Isolation(if *word == "ok" { Ok(()) } else { Err(fault) }));
            }
            ("prune", []) => world.engine.containers.retain(|_, container| container.facts.running),
            ("prune", ["volumes"]) => world.engine.volumes.clear(),
            ("release", []) => self.release(),
            ("node", [word]) => self.change_node(word),
            ("pool", [word]) => {
                world.deliver(Input::Condition(Condition::PoolConflict, *word == "conflict"))
            }
            ("port", [word]) => {
                world.deliver(Input::Condition(Condition::PortInUse, *word == "taken"))
            }
            ("disk", [used, available]) => {
                let [used, available] =
                    [used, available].map(|gib| gib.parse::<u64>().expect("GiB") << 30);
                world.deliver(Input::DiskSampled { used, available });
            }
            ("level", [level]) => self.set_level(level.parse().expect("a level")),
            ("mtu", [mtu]) => world.deliver(Input::Mtu(mtu.parse().expect("bytes"))),
            ("squat", [address]) => world.engine.occupy_address(address),
            ("network", [name, words @ ..]) => world.engine.put_network(name, words),
            ("networks", []) => self.print_networks(),
            ("listen", ports) => {
                world.open_ports = ports.iter().map(|port| port.parse().ok()).collect()
            }
            ("probes", [word]) => world.probes_pass = *word == "pass",
            ("fail", [op, times]) => {
                world.failing.insert((*op).to_owned(), times.parse().expect("a number"));
            }
            ("fail", ["pull", times, reason]) => {
                world.failing.insert("pull".to_owned(), times.parse().expect("a number"));
                world.pull_reason = match *reason {
                    "not_found" => PullReason::NotFound,
                    _ => PullReason::Network,
                };
            }
            ("deadline", []) => {
                let at = world.core.deadline().map(|at| at.0 - world.now);
                world.lines.push(format!("wakes in {at:?} ms"));
            }
            ("state", []) => self.print_state(),
            (verb, [id, rest @ ..]) => self.change_container(verb, id, rest),
            (verb, []) => panic!("unknown command {verb}"),
        }
    }

    /// `joins` adds a voter; `down` and `up` are about this node.
    fn change_node(&mut self, word: &str) {
        let state = &mut self.world.state;
        let mut node = Node::clone(&state.nodes[&NodeId::from(fixture::NODE)]);
        match word {
            "joins" => node.id = NodeId::new(format!("voter{}", state.nodes.len())),
            "down" => node.status = NodeStatus::Down,
            _ => node.status = NodeStatus::Ready,
        }
        state.nodes.insert(node.id.clone(), Arc::new(node));
        let state = Arc::new(state.clone());
        self.world.deliver(Input::StateChanged(state));
    }

    fn set_level(&mut self, level: u32) {
        let cluster = self.world.state.cluster.as_mut().expect("a cluster");
        Arc::make_mut(cluster).feature_level = level;
        self.world.deliver(Input::StateChanged(Arc::new(self.world.state.clone())));
    }

    /// Returns a block to the pool.
    fn release(&mut self) {
        let node = NodeId::from(fixture::NODE);
        let (scope, block) = self.world.state.blocks_on(&node).next().expect("a block");
        let step = Step::ReleaseBlock { scope: scope.clone(), node: block.node.clone() };
        self.world.write(fixture::schedule(vec![step]));
    }

    /// Runs a command that changes a container externally.
    fn change_container(&mut self, verb: &str, id: &str, rest: &[&str]) {
        let world = &mut self.world;
        let container = world.engine.by_instance(&instance(id));
        match (verb, rest, container) {
            ("exit", [code], _) => world.exit(&instance(id), code.parse().expect("a code")),
            ("signal", [], Some(container)) => {
                world.emit_event(&container, EngineEvent::Signalled);
                world.exit(&instance(id), 0);
            }
            ("pause" | "unpause", [], Some(container)) => {
                let found = world.engine.containers.get_mut(&container).expect("it is there");
                found.facts.paused = verb == "pause";
                found.facts.health = Health::Suspended;
                world.emit_event(&container, EngineEvent::Paused(verb == "pause"));
            }
            ("oom", [], Some(container)) => {
                world.emit_event(&container, EngineEvent::OutOfMemory);
                world.exit(&instance(id), 137);
            }
            ("oom", ["event"], Some(container)) => {
                world.emit_event(&container, EngineEvent::OutOfMemory);
            }
            ("kill", [], Some(container)) => {
                world.emit_event(&container, EngineEvent::Signalled);
                world.exit(&instance(id), 137);
            }
            ("destroy", [], Some(container)) => {
                world.exit(&instance(id), 137);
                world.engine.containers.remove(&container);
                world.emit_event(&container, EngineEvent::Destroyed);
            }
            ("unplug", [], Some(container)) => {
                let found = world.engine.containers.get_mut(&container).expect("it is there");
                found.facts.addresses.clear();
            }
            ("vanish", [], Some(container)) => _ = world.engine.containers.remove(&container),
            ("health", [word], Some(container)) => {
                let health = if *word == "healthy" { Health::Healthy } else { Health::Unhealthy };
                if let Some(event) = world.engine.set_health(&container, health) {
                    world.emit_event(&container, event);
                }
            }
            ("streak", [count], Some(container)) => {
                let found = world.engine.containers.get_mut(&container).expect("it is there");
                found.facts.health = Health::Unhealthy;
                found.facts.failing_streak = count.parse().expect("a number");
            }
            ("ours", [hash], _) => {
                let id = world.engine.add(&instance(id), hash, true);
                world.engine.start(&id, world.now).expect("just made");
            }
            ("foreign", [], _) => _ = world.engine.add(&instance(id), "", false),
            (verb, ..) => panic!("unknown command {verb} {id}: {:?}", world.engine.containers),
        }
    }

    fn engine(&mut self, what: &[&str]) {
        match what {
            ["up"] => self.world.connect(),
            ["down"] => self.world.engine_down(false),
            ["dies"] => {
                self.world.engine_down(true);
                self.world.engine.end_all();
            }
            ["is", version] => (*version).clone_into(&mut self.world.engine_facts.version),
            ["out-of-files"] => self.world.run_out_of_files(),
            ["killed"] => self.world.engine_down(true),
            ["live-restore"] => self.world.engine_facts.has_live_restore = true,
            other => panic!("unknown engine command {other:?}"),
        }
    }

    /// Places instances of the current revision, with slots as needed.
    fn place(&mut self, ids: &[&str]) {
        let deployment = DeploymentName::from(fixture::DEPLOYMENT);
        let revision = self.world.state.deployments[&deployment].revision;
        let mut steps = Vec::new();
        for id in ids {
            let id = instance(id);
            let slot = self.slot_of(&id, revision);
            if !self.world.state.replicas.contains_key(&id.replica) {
                steps.push(slot);
            }
            steps.push(fixture::place(&id.replica, id.generation, revision));
        }
        self.world.write(fixture::schedule(steps));
    }

    /// Creates and places a run, which may be `attached`, with a `terminal`, or have a `command`.
    fn start_run(&mut self, service: &str, words: &[&str]) {
        let deployment = DeploymentName::from(fixture::DEPLOYMENT);
        let options = RunOptions {
            command: if words.contains(&"command") { Some(vec!["dump".to_owned()]) } else { None },
            attached: words.contains(&"attached"),
            tty: words.contains(&"terminal"),
            ..RunOptions::default()
        };
        let run = NewRun {
            revision: self.world.state.deployments[&deployment].revision,
            deployment,
            service: service.into(),
            image: None,
            options,
            node: None,
            active_deadline: None,
        };
        self.world.write(Command::ChangeRuns { change: Box::new(RunChange::Start(run)) });
        let run = self.world.state.runs.values().max_by_key(|run| run.number).expect("a run");
        let change = RunStep::Place {
            run: run.id.clone(),
            node: NodeId::from(fixture::NODE),
            slot: Slot::Index(0),
        };
        self.world.write(fixture::schedule(vec![Step::Run { change }]));
    }

    fn slot_of(&self, id: &InstanceId, revision: Revision) -> Step {
        let deployment = DeploymentName::from(fixture::DEPLOYMENT);
        let spec = &self.world.state.revision(&deployment, revision).expect("kept").spec;
        let (service, index) = spec
            .services
            .keys()
            .flat_map(|service| (0..20).map(move |index| (service, index)))
            .find(|(service, index)| name::replica_id(&deployment, service, *index) == id.replica)
            .expect("a replica of a service");
        fixture::add(service.as_str(), index)
    }

    fn print_networks(&mut self) {
        for network in self.world.engine.networks.values() {
            let options = self.world.engine.options.get(&network.name);
            let options = options.into_iter().flatten().map(|(key, value)| {
                format!(" {}={value}", key.trim_start_matches("com.docker.network."))
            });
            let line =
                format!("{} {}{}", network.name, network.subnet, options.collect::<String>());
            self.world.lines.push(line);
        }
    }

    fn print_state(&mut self) {
        for instance in self.world.state.instances.values() {
            let status = &instance.status;
            let line = format!(
                "{} {} {:?} in_place {}",
                instance.id,
                status.state.as_str(),
                status.addresses,
                status.in_place_done
            );
            self.world.lines.push(line);
        }
        let containers: Vec<&String> = self.world.engine.containers.keys().collect();
        self.world.lines.push(format!(
            "containers {containers:?} networks {:?} volumes {:?}",
            self.world.engine.networks.keys().collect::<BTreeSet<_>>(),
            self.world.engine.volumes.keys().collect::<Vec<_>>()
        ));
    }
}

/// Returns a running foreign container for each volume.
fn foreign_writers(volumes: &[&str]) -> Vec<Writer> {
    let writer = |volume: &&str| {
        let source = (*volume).to_owned();
        let mounts = vec![DataMount { real: source.clone(), source, target: "/data".to_owned() }];
        Writer { name: "compose-db-1".to_owned(), mounts, ..Writer::default() }
    };
    volumes.iter().map(writer).collect()
}

pub(crate) fn instance(text: &str) -> InstanceId {
    text.parse().expect("<replica>.g<generation>")
}
