//! Golden scripts: `tests/testdata/*.txt` holds commands, `----`, and the core's effects.
//! `UPDATE_GOLDEN=1` rewrites the outputs. Every operation takes 10 ms.

use crate::world::World;
use crate::{backups, fixture};
use jaco_fixtures::golden;
use jaco_kit_core::Core;
use jaco_model::command::{Command, NewRun, RestartTarget, RunChange, RunStep, Step};
use jaco_model::entity::{MeshFacts, MeshKind, Node, NodeStatus, Slot};
use jaco_model::spec::{RunOptions, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, InstanceId, NodeId, ReplicaId, Revision, name};
use jaco_runtime_core::{Condition, DataMount, EngineEvent, Health, Input, PullReason, Writer};
use std::collections::BTreeSet;
use std::sync::Arc;

#[test]
fn scripts_give_the_expected_effects() {
    golden::check_scripts("tests/testdata", Script::play);
}

#[test]
fn a_guest_is_probed_at_the_address_of_its_host() {
    let output = Script::play(
        "service app probe shares=side\nservice side shares=vpn\nservice vpn\napply\nengine up\n\
         place shop-vpn-0.g1 shop-side-0.g1 shop-app-0.g1\nrun 9\ndaemon restart\nrun 9",
    );
    let addresses = output.lines().filter_map(|line| Some(line.split_once("  probe ")?.1));
    assert_eq!(addresses.collect::<BTreeSet<_>>(), ["10.80.32.2"].into(), "{output}");
}

#[test]
fn a_container_without_a_network_is_not_probed_on_the_hosts_loopback() {
    let output =
        Script::play("service app probe offline\napply\nengine up\nplace shop-app-0.g1\nrun 9");
    assert!(output.contains("  probe") && !output.contains("127.0.0.1"), "{output}");
}

/// The driver deletes a container's files last, and its successor has files of the same names.
#[test]
fn a_container_is_recreated_only_after_its_removal_has_finished() {
    let output = Script::play(
        "service web\napply\nengine up\nplace shop-web-0.g1\nrun 9\n\
         squat 10.80.32.3\nfail late-remove 1\nplace shop-web-1.g1\nrun 9",
    );
    let last = |effect| {
        let line = output.lines().rev().find_map(|line| line.split_once(effect));
        line.unwrap().0.trim().parse::<f64>().unwrap()
    };
    assert!(last("  create ") > last("  remove ") + 1.0, "{output}");
}

#[test]
fn many_slow_replicas_do_not_hold_up_another_service() {
    let many: String = (0..20).map(|index| format!(" shop-big-{index}.g1")).collect();
    for (slow, creates) in [("slow-pull 20", 1), ("slow-create 16", 17)] {
        let output = Script::play(&format!(
            "service big\nservice small\napply\nengine up\nfail {slow}\nplace{many}\nrun 1\n\
             place shop-small-0.g1\nrun 9"
        ));
        assert_eq!(output.matches("  create ").count(), creates, "{output}");
        assert_eq!(output.matches("  start ").count(), 1, "{output}");
    }
}

#[test]
fn at_most_four_images_are_pulled_at_once() {
    let each = |text: &str| (0..6).map(|it| text.replace('N', &it.to_string())).collect::<String>();
    let (services, instances) = (each("service sN\n"), each(" shop-sN-0.g1"));
    let script = format!("{services}apply\nengine up\nfail slow-pull 6\nplace{instances}\nrun 9");
    let output = Script::play(&script);
    assert_eq!(output.matches("  pull ").count(), 4, "{output}");
}

#[test]
fn a_first_start_waits_until_its_data_is_recorded() {
    for data in ["volume=pg", "folder=/srv/pg", "anonymous"] {
        let cut_off = format!(
            "node joins\nservice db {data}\napply\nengine up\nrun 1\nfail propose 99\n\
             place shop-db-0.g1\nrun 20\ndaemon restart\nrun 20"
        );
        let output = Script::play(&cut_off);
        assert!(output.contains("  create ") && !output.contains("  start "), "{output}");
        let output = Script::play(&format!("{cut_off}\nfail propose 0\nrun 20"));
        assert!(output.contains("  start "), "{output}");
    }
}

#[test]
fn a_finished_job_on_a_retired_copy_reports_no_volume() {
    let mut script = Script { world: World::new(Box::new(|| 10)), services: Vec::new() };
    let text = "node up\nservice job job volume=pg\napply\nengine up\n\
                copy jaco_shop_pg 1 primary\nplace shop-job-0.g1\nrun 2\nexit shop-job-0.g1 0\nrun 2";
    text.lines().for_each(|line| script.run_command(line));
    // A restore takes the volume to another node.
    assert_eq!(std::mem::take(&mut script.world.state.volumes).len(), 1);
    let text = "copy jaco_shop_pg 1 retired\ndaemon restart\nrun 9";
    text.lines().for_each(|line| script.run_command(line));
    assert!(script.world.state.volumes.is_empty(), "{:#?}", script.world.lines);
}

#[test]
fn nothing_starts_in_a_directory_that_is_about_to_be_renamed() {
    let waiting = "node up\nservice web folder=/srv/pg\napply\nengine up\n\
                   copy /srv/pg 0 retired unmarked\nplace shop-web-0.g1\nrun 9";
    assert!(!Script::play(waiting).contains("  create "));
    assert!(
        Script::play(&format!("{waiting}\ncopy /srv/pg 0 retired\nrun 9")).contains("  start ")
    );
}

#[test]
fn a_job_with_one_attempt_starts_at_most_once_whenever_it_is_interrupted() {
    let interruptions = [
        "daemon restart",
        "engine dies\nengine up",
        "engine dies\ndaemon restart\nengine up",
        "engine down\nexit shop-job-0.g1 0\nrun 70\nengine up",
        "exit shop-job-0.g1 1\ndaemon restart",
        "engine dies\nprune\ndaemon restart\nengine up",
    ];
    for interruption in interruptions {
        for ms in (0..200).step_by(5) {
            let world = World::new(Box::new(|| 10));
            let mut script = Script { world, services: Vec::new() };
            let text = format!(
                "node up\nservice job job restart=no\napply\nengine up\nplace shop-job-0.g1\n\
                 run 0.{ms:03}\n{interruption}\nrun 99\nexit shop-job-0.g1 0\nrun 99"
            );
            text.lines().for_each(|line| script.run_command(line));
            let World { engine, state, lines, .. } = &script.world;
            let status = &state.instances[&instance("shop-job-0.g1")].status;
            assert!(engine.starts <= 1 && status.state.has_ended(), "{text}\n{lines:#?}");
        }
    }
}

#[test]
fn a_run_that_ends_unobserved_has_its_own_end_and_an_honest_reason() {
    for (before, after, reason) in [
        ("engine down", "daemon restart", None),
        ("engine down", "daemon restart\ncut shop-db.run1.g1", Some("input may have been cut")),
        ("engine killed", "run 1", Some("not known whether it finished")),
    ] {
        let mut script = Script { world: World::new(Box::new(|| 10)), services: Vec::new() };
        let text = format!(
            "node up\nservice db\napply\nengine up\nstart db command attached\n\
             client shop-db.run1.g1 waits\nrun 2\n{before}\nexit shop-db.run1.g1 0"
        );
        text.lines().for_each(|line| script.run_command(line));
        let end = fixture::START + script.world.now;
        for container in script.world.engine.containers.values_mut() {
            container.facts.finished_at_ms = Some(end);
        }
        format!("run 1\n{after}\nengine up\nrun 2").lines().for_each(|it| script.run_command(it));
        let run = script.world.state.runs.values().next().expect("a run");
        assert_eq!(run.finished_at.map(|at| at.0), Some(end), "{run:?}");
        match reason {
            Some(end) => assert!(run.fault.as_ref().is_some_and(|it| it.message.ends_with(end))),
            None => assert_eq!(run.fault, None),
        }
    }
}

#[test]
fn a_run_has_neither_the_name_nor_the_anonymous_volumes_of_its_service() {
    let mut script = Script { world: World::new(Box::new(|| 10)), services: Vec::new() };
    let text =
        "node up\nservice web anonymous published=80\napply\nengine up\nstart web command\nrun 1";
    text.lines().for_each(|line| script.run_command(line));
    let plan = script.world.engine.last_plan.expect("a container");
    assert_eq!(plan.endpoints[0].aliases, ["shop-web.run1"]);
    assert_eq!(plan.labels["jaco.run"], "shop-web.run1");
    assert_eq!(plan.spec.services[&plan.service].container.command, Some(vec!["dump".to_owned()]));
    assert!(!plan.keeps_anonymous_volumes && plan.publish.is_empty());
}

#[test]
fn only_the_first_mesh_facts_are_reported_without_back_off() {
    let mut script = Script { world: World::new(Box::new(|| 10)), services: Vec::new() };
    script.run_command("engine up");
    let mut reported_mtu = |mtu| {
        let (world, public_key) = (&mut script.world, format!("{}=", "A".repeat(43)));
        world.run(30);
        world.deliver(Input::Mesh(MeshFacts { public_key, port: 1, kind: MeshKind::Kernel, mtu }));
        world.run(30);
        world.state.nodes[&NodeId::from(fixture::NODE)].facts.mesh.as_ref().map(|mesh| mesh.mtu)
    };
    assert_eq!([reported_mtu(1_420), reported_mtu(1_400)], [Some(1_420); 2]);
}

struct Script {
    world: World,
    services: Vec<ServiceSpec>,
}

impl Script {
    /// Runs a script and returns it with regenerated outputs.
    fn play(script: &str) -> String {
        let world = World::new(Box::new(|| 10));
        let mut script_state = Script { world, services: Vec::new() };
        script_state.world.may_stop = true;
        golden::play(script, |commands| {
            commands.iter().for_each(|line| script_state.run_command(line));
            script_state.world.lines.drain(..).map(|line| line + "\n").collect()
        })
    }

    fn run_command(&mut self, line: &str) {
        let (verb, rest) = line.split_once(' ').unwrap_or((line, ""));
        let words: Vec<&str> = rest.split_whitespace().collect();
        let world = &mut self.world;
        match (verb, words.as_slice()) {
            ("service", _) => {
                let spec = fixture::service(rest);
                self.services.retain(|service| service.name != spec.name);
                self.services.push(spec);
            }
            ("without", [name]) => self.services.retain(|it| it.name.as_str() != *name),
            ("writer", volumes) => world.engine.foreign_writers = foreign_writers(volumes),
            ("apply", []) => world.write(fixture::apply(&self.services)),
            ("place", ids) => self.place(ids),
            ("start", [service, options @ ..]) => self.start_run(service, options),
            ("client", [id, word]) => world
                .deliver(Input::Client { instance: instance(id), is_waiting: *word == "waits" }),
            ("hold", words) => backups::hold(world, words),
            ("copy", words) => backups::copy(world, words),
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
                world.write(Command::Delete { deployment, volumes });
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
            ("doubt", [word]) => world.deliver(Input::StateMayBeStale(*word == "on")),
            ("settings", words) => {
                world.settings.needs_isolation = words.contains(&"isolation");
                world.settings.has_dns = words.contains(&"dns");
                world.restart_core();
            }
            ("isolation", [word]) => {
                let fault = Fault::new(ErrorCode::IsolationUnavailable, "no nf_tables");
                world.deliver(Input::Isolation((*word == "ok").then_some(()).ok_or(fault)));
            }
            ("prune", []) => world.engine.containers.retain(|_, it| it.facts.running),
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

    /// `joins` adds a voter at the newest feature level; `down` and `up` are about this node.
    fn change_node(&mut self, word: &str) {
        let state = &mut self.world.state;
        let mut node = Node::clone(&state.nodes[&NodeId::from(fixture::NODE)]);
        match word {
            "joins" => node.id = NodeId::new(format!("voter{}", state.nodes.len())),
            "down" => node.status = NodeStatus::Down,
            _ => node.status = NodeStatus::Ready,
        }
        state.nodes.insert(node.id.clone(), Arc::new(node));
        Arc::make_mut(state.cluster.as_mut().expect("a cluster")).feature_level =
            jaco_model::level::NEWEST;
        let state = Arc::new(state.clone());
        self.world.deliver(Input::StateChanged(state));
    }

    /// Returns a block to the pool.
    fn release(&mut self) {
        let node = NodeId::from(fixture::NODE);
        let (scope, block) = self.world.state.blocks_on(&node).next().expect("a block");
        let (scope, node) = (scope.clone(), block.node.clone());
        self.world.write(fixture::schedule(vec![Step::ReleaseBlock { scope, node }]));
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
                (found.facts.paused, found.facts.health) = (verb == "pause", Health::Suspended);
                world.emit_event(&container, EngineEvent::Paused(verb == "pause"));
            }
            ("oom", [], Some(container)) => {
                world.emit_event(&container, EngineEvent::OutOfMemory);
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

    /// Creates and places a run, which is `attached` or has a `command` of its own.
    fn start_run(&mut self, service: &str, words: &[&str]) {
        let deployment = DeploymentName::from(fixture::DEPLOYMENT);
        let options = RunOptions {
            command: words.contains(&"command").then(|| vec!["dump".to_owned()]),
            attached: words.contains(&"attached"),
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
        let run = self.world.state.runs.values().max_by_key(|it| it.number).expect("a run");
        let (run, node) = (run.id.clone(), NodeId::from(fixture::NODE));
        let change = RunStep::Place { run, node, slot: Slot::Index(0) };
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

fn instance(text: &str) -> InstanceId {
    text.parse().expect("<replica>.g<generation>")
}
