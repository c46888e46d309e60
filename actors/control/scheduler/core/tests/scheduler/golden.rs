//! Golden tests: scripts of user commands and node reports, with the resulting decisions.
//!
//! Each block in `testdata/*.txt` has commands, `----` and the expected output. `UPDATE_GOLDEN=1`
//! rewrites the output. Commands that only change the state print nothing unless they are rejected.

use crate::world::{self, World, specs};
use jaco_fixtures::golden;
use jaco_kit_core::Core;
use jaco_model::command::{
    Command, NodeAction, ResourceChange, RestartTarget, Rollback, RunChange,
};
use jaco_model::entity::{Drain, InstanceState, Ipam, Leaving, ObjectKey};
use jaco_model::load::{Footprint, NodeLoad};
use jaco_model::spec::{DeploymentSpec, ObjectKind};
use jaco_model::{InstanceId, NodeName, ReplicaId, Revision, ServiceName};
use jaco_queries::{
    drain_blocker, has_only_global_replicas, obstacle_to_move, run_blocker, work_on,
};
use jaco_reports::{Goal, rollback_warnings, unawaited_notices};
use jaco_scheduler::{Dirty, Input, Preview};
use jaco_views::{ChangeView, WaitFor};
use std::fmt::Write;
use std::time::Duration;

#[test]
fn scripts_give_the_expected_output() {
    golden::check_scripts("tests/testdata", run_script);
}

/// Runs a script and returns it with the actual output.
fn run_script(text: &str) -> String {
    let mut script = Script { world: World::new(1), spec: specs::deployment("shop") };
    golden::play(text, |commands| commands.iter().map(|line| script.run(line)).collect())
}

struct Script {
    world: World,
    spec: DeploymentSpec,
}

impl Script {
    fn run(&mut self, line: &str) -> String {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        let words: Vec<&str> = rest.split_whitespace().collect();
        match word {
            "nodes" => {
                let plan = match words.get(1..) {
                    Some([pool, prefix]) => Ipam {
                        pool: pool.parse().unwrap(),
                        block_prefix: prefix.parse().unwrap(),
                        mesh: None,
                    },
                    _ => Ipam::default(),
                };
                self.world = World::with_ipam(words[0].parse().unwrap(), Some(plan));
                String::new()
            }
            "node" => self.change_node(&words),
            "deployment" => {
                self.spec = specs::deployment(rest);
                String::new()
            }
            "service" => {
                specs::add(&mut self.spec, rest);
                String::new()
            }
            "without" => {
                self.spec.services.remove(&ServiceName::new(rest));
                String::new()
            }
            "apply" => self
                .send(|script| Command::Apply(Box::new(world::apply_request(script.spec.clone())))),
            "delete" => self.send(|script| Command::Delete {
                deployment: script.spec.name.clone(),
                volumes: false,
                purge: false,
            }),
            "scale" => self.send(|script| Command::Scale {
                deployment: script.spec.name.clone(),
                services: [(ServiceName::new(words[0]), words[1].parse().unwrap())].into(),
            }),
            "stop" | "start" => self.send(|script| {
                let deployment = script.spec.name.clone();
                let services = words.iter().copied().map(ServiceName::new).collect();
                match word {
                    "stop" => Command::Stop { deployment, services },
                    _ => Command::Start { deployment, services },
                }
            }),
            "restart" => self.send(|script| {
                let target = match words.first() {
                    Some(replica) => RestartTarget::Replica { replica: ReplicaId::new(*replica) },
                    None => RestartTarget::Deployment { deployment: script.spec.name.clone() },
                };
                Command::Restart { target, in_place: false }
            }),
            "volume" if words[0] == "adopt" => {
                let from = self.world.removed_node_id(words[2]);
                let to = self.world.node_id(words[3]);
                self.send(|_| Command::AdoptVolume { name: words[1].to_owned(), from, to })
            }
            "volume" => {
                let name = words[1].to_owned();
                let node = words.get(2).map(|host| self.world.removed_node_id(host));
                self.send(|_| Command::RemoveVolume { name, node })
            }
            _ => self.run_cluster(word, rest),
        }
    }

    /// Runs the commands that simulate the cluster: node reports, time and passes.
    fn run_cluster(&mut self, word: &str, rest: &str) -> String {
        let words: Vec<&str> = rest.split_whitespace().collect();
        match word {
            "report" => self.report(&words),
            "write" => self.write(&words),
            "load" => self.load(&words),
            "obey" => {
                self.world.simulate_nodes();
                String::new()
            }
            "wait" => {
                self.world.advance(Duration::from_secs(rest.parse().unwrap()));
                String::new()
            }
            "pass" => {
                let commands = self.world.pass();
                world::describe(&self.world, &commands)
            }
            // A pass as it runs after a report, which marks no deployment dirty.
            "react" => {
                let commands = self.world.pass_over(Dirty::Deployments([].into()));
                world::describe(&self.world, &commands)
            }
            "settle" => {
                let from = self.world.commands.len();
                self.world.converge();
                world::describe(&self.world, &self.world.commands[from..])
            }
            "plan" => self.plan(&words),
            "show" => self.show(),
            "obstacles" => self.obstacles(rest),
            "blockers" => self.blockers(rest),
            "status" => self.status(rest),
            "events" => self.events(rest.parse().unwrap()),
            _ => self.run_jobs(word, rest),
        }
    }

    /// Runs the commands of the scripts on jobs.
    fn run_jobs(&mut self, word: &str, rest: &str) -> String {
        let state = &self.world.state;
        let deployment = self.spec.name.clone();
        match word {
            // Starts with two nodes at this feature level.
            "level" => {
                self.world = World::at_level(2, Some(Ipam::default()), rest.parse().unwrap());
                String::new()
            }
            "raise" => self.send(|_| Command::raise_level(rest.parse().unwrap())),
            // Runs commands, separated by `;`, for their effect only.
            "given" => {
                for line in rest.split("; ") {
                    assert!(!self.run(line).starts_with("refused"), "{line}");
                }
                String::new()
            }
            "rollback" => self.send(|_| {
                Command::Rollback(Rollback {
                    to: rest.parse().ok().map(Revision),
                    ..jaco_fixtures::rollback_request(deployment.as_str())
                })
            }),
            "cancel" => {
                let instance = &state.instances[&rest.parse::<InstanceId>().unwrap()];
                let run = state.run_of(instance).unwrap().id.clone();
                self.send(|_| Command::ChangeRuns { change: Box::new(RunChange::Cancel { run }) })
            }
            // Creates the secret `key` with the content 1, or rotates it to another.
            "secret" => self.send(|_| {
                let key =
                    ObjectKey { kind: ObjectKind::Secret, name: "key".into(), deployment: None };
                let content = rest.into();
                let change = match rest {
                    "1" => ResourceChange::CreateObject { key, content, labels: [].into() },
                    _ => ResourceChange::RotateObject { key, content, roll: true, revoke: false },
                };
                Command::ChangeResource { change }
            }),
            "race" => {
                let commands = self.world.race();
                world::describe(&self.world, &commands)
            }
            "drained" => {
                format!("{}\n", has_only_global_replicas(state, &self.world.node_id(rest)))
            }
            "runs" => world::runs::run(&mut self.world, &mut self.spec, rest),
            "data" => world::data::run(&mut self.world, &self.spec, rest),
            "standby" => world::standbys::run(&mut self.world, &self.spec, rest),
            "move" => world::moves::run(&mut self.world, &self.spec, rest),
            "warnings" => {
                let all = [
                    rollback_warnings(state, &deployment, &|_| true),
                    unawaited_notices(state, &deployment),
                ];
                all.concat().iter().map(|warning| warning.message.clone() + "\n").collect()
            }
            "failure" => {
                let goal =
                    Goal { deployment: &deployment, service: None, condition: WaitFor::Active };
                goal.failure(state)
                    .map_or("none\n".to_owned(), |fault| format!("{fault} {:?}\n", fault.details))
            }
            other => panic!("no such command: {other}"),
        }
    }

    /// `obstacles a`: the reasons why replicas do not leave the node.
    fn obstacles(&self, host: &str) -> String {
        let state = &self.world.state;
        let node = self.world.node_id(host);
        let mut text = String::new();
        for work in work_on(state, &node) {
            if let Some(obstacle) = obstacle_to_move(state, &work) {
                writeln!(text, "{} stays: {obstacle}", work.name()).unwrap();
            }
        }
        text
    }

    /// Lists the hints for the runs that cannot start, and for the work that stays on a node.
    fn blockers(&self, host: &str) -> String {
        let state = &self.world.state;
        let node = self.world.node_id(host);
        let of_runs = state.runs.values().filter_map(|run| run_blocker(state, run));
        let mut hints =
            Vec::from_iter(of_runs.filter_map(|mut fault| fault.details.remove("hint")));
        hints.extend(work_on(state, &node).filter_map(|work| drain_blocker(state, &work)));
        format!("blockers: {hints:?}\n")
    }

    fn send(&mut self, make: impl FnOnce(&Script) -> Command) -> String {
        let command = make(self);
        match self.world.send(command) {
            Ok(_) => String::new(),
            Err(fault) => format!("refused: {fault}\n"),
        }
    }

    fn change_node(&mut self, words: &[&str]) -> String {
        for word in &words[1..] {
            match *word {
                "down" | "up" => {
                    self.world.set_alive(words[0], *word == "up");
                    continue;
                }
                "drain-off" | "drain-force" | "uncordon" => {
                    let action = match *word {
                        "drain-off" => NodeAction::Drain { drain: Drain::Move },
                        "drain-force" => NodeAction::Drain { drain: Drain::Stop },
                        _ => NodeAction::Uncordon,
                    };
                    let node = self.world.node_id(words[0]);
                    return self.send(|_| Command::ManageNode { node, action });
                }
                "drain" => {
                    let node = self.world.node_id(words[0]);
                    let command = Command::RemoveNode { node, leaving: Leaving::Drain };
                    return self.send(|_| command);
                }
                "joins" => {
                    self.world.join_again(words[0]);
                    continue;
                }
                "removed" => {
                    self.world.remove_node(words[0]);
                    continue;
                }
                _ => {}
            }
            let (key, value) = word.split_once('=').unwrap_or((word, ""));
            self.world.change_node(words[0], |node| match key {
                "cordon" => node.schedulable = false,
                "cpu" => node.facts.capacity.cpu_milli = value.parse().unwrap(),
                "memory" => node.facts.capacity.memory = value.parse::<u64>().unwrap() << 20,
                "recovers" => {
                    node.facts.conditions.clear();
                    node.defects.clear();
                }
                "defect" => {
                    let defect = jaco_model::entity::Defect::named(value).unwrap();
                    node.defects.insert(defect, String::new());
                }
                "condition" => node.facts.conditions.push(value.to_owned()),
                label => {
                    node.labels.insert(label.to_owned(), value.to_owned());
                }
            });
        }
        String::new()
    }

    /// `load a 90 1024 web:1000:512[:data]…`: CPU use in percent, available MiB, and millicores and
    /// MiB per service.
    fn load(&mut self, words: &[&str]) -> String {
        let number = |word: &str| word.parse::<u64>().unwrap();
        let service = |word: &&str| {
            let parts: Vec<&str> = word.split(':').collect();
            let footprint = Footprint {
                cpu_milli: number(parts[1]),
                memory: number(parts[2]) << 20,
                has_data: parts.len() > 3,
            };
            (self.spec.name.clone(), ServiceName::new(parts[0]), footprint)
        };
        let load = NodeLoad {
            interval_ms: 30_000,
            cpu_permille: number(words[1]) * 10,
            memory_total: 4 << 30,
            memory_available: number(words[2]) << 20,
            services: words[3..].iter().map(service).collect(),
        };
        let world = &mut self.world;
        let effects =
            world.scheduler.step(world.clock(), Input::LoadSampled(world.node_id(words[0]), load));
        let commands = world.run(effects);
        world::describe(world, &commands)
    }

    /// `write web a`: the node reports that the service's file was written to.
    fn write(&mut self, words: &[&str]) -> String {
        let file = &self.spec.services[&ServiceName::new(words[0])].container.files[0];
        let report = jaco_fixtures::written_file(&self.spec.name, file);
        let node = self.world.node_id(words[1]);
        self.send(|_| Command::Report { node, instances: Vec::new(), volumes: vec![report] })
    }

    /// `report shop-web-0.g1 running [code[/reason]] [restarted]…`
    fn report(&mut self, words: &[&str]) -> String {
        let id: InstanceId = words[0].parse().unwrap();
        let states = [
            InstanceState::Pending,
            InstanceState::Pulling,
            InstanceState::Starting,
            InstanceState::Running,
            InstanceState::Degraded,
            InstanceState::Completed,
            InstanceState::Failed,
            InstanceState::Lost,
            InstanceState::Stopped,
        ];
        let state = states.into_iter().find(|state| state.as_str() == words[1]).unwrap();
        let restarts = words.iter().map(|word| u32::from(*word == "restarted")).sum();
        let code = words.iter().skip(2).find(|word| **word != "restarted");
        let fault = code.map(|code| match code.split_once('/') {
            Some(("in_use", by)) => world::fault("in_use", None).with("by", by),
            Some((code, reason)) => world::fault(code, Some(reason)),
            None => world::fault(code, None),
        });
        self.world.report(&id, state, fault, restarts);
        String::new()
    }

    /// Previews an apply of the spec, treating the nodes in `without` as down.
    fn plan(&self, without: &[&str]) -> String {
        let without_nodes = without.iter().map(|name| NodeName::new(*name)).collect();
        let preview = Preview { request: world::apply_request(self.spec.clone()), without_nodes };
        let view = match jaco_scheduler::preview(&self.world.state, &preview) {
            Ok(view) => view,
            Err(fault) => return format!("refused: {fault}\n"),
        };
        let mut text = format!("revision {} -> {}\n", view.from_revision, view.to_revision);
        for change in &view.changes {
            assert!(change.replica.contains(&format!("-{}-", change.service)), "{change:?}");
            let to = change.to_host.as_ref().map(|to| format!(" to {to}")).unwrap_or_default();
            let host = change.host.as_deref().unwrap_or("-");
            let order = change.order.as_ref().map_or("-", |order| order.as_str());
            let why = change.reasons.join(", ");
            let downtime = change.expected_downtime_seconds.map_or("unknown", |_| "0s");
            let ChangeView { step, action, replica, .. } = change;
            let line =
                format!("{step} {action} {replica} on {host}{to} {order} [{why}] {downtime}");
            writeln!(text, "{line}").unwrap();
        }
        for volume in &view.volumes {
            writeln!(text, "volume {volume}").unwrap();
        }
        for slot in &view.unplaced {
            writeln!(text, "unplaced {}: {:?}", slot.replica, slot.nodes).unwrap();
        }
        text
    }

    /// Shows the deployment's state, and the result of a wait for `active` or `stopped`.
    fn status(&self, goal: &str) -> String {
        let state = &self.world.state;
        let deployment = &self.spec.name;
        let summary = jaco_state::deployment_status(state, &state.deployments[deployment]);
        let condition = if goal == "stopped" { WaitFor::Stopped } else { WaitFor::Active };
        let goal = Goal { deployment, service: None, condition };
        let result = if goal.is_reached(state) {
            "reached".to_owned()
        } else {
            let fault = goal.failure(state).or(goal.obstacle(state));
            fault.map_or("waits".to_owned(), |fault| fault.message)
        };
        let status = summary.status.as_str();
        let replicas = format!("{}/{}", summary.running, summary.wanted);
        format!("{status} {replicas}; wait for {condition:?}: {result}\n")
    }

    /// Shows the last events.
    fn events(&self, count: usize) -> String {
        let events = &self.world.state.events;
        let mut text = String::new();
        for event in events.values().skip(events.len().saturating_sub(count)) {
            let replica = event.replica.as_ref().map(ToString::to_string);
            let service = event.service.as_ref().map(ToString::to_string);
            let subject = replica.or(service).or(event.host.as_ref().map(ToString::to_string));
            let subject = subject.unwrap_or("-".to_owned());
            let kind = event.kind.as_str();
            writeln!(text, "{kind} {subject}: {}", event.message).unwrap();
        }
        text
    }

    fn show(&self) -> String {
        let mut text = String::new();
        for instance in self.world.state.instances.values() {
            let node = self.world.node_name(&instance.node);
            let state = instance.status.state.as_str();
            let number = instance.revision.0;
            writeln!(text, "{} on {node}, revision {number}, {state}", instance.id).unwrap();
        }
        text
    }
}
