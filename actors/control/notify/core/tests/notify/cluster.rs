//! The cores of `n0` to `n2` with the channels `chat` and `mail`. Commands commit at once.

use jaco_fixtures::{self as fixtures, START};
use jaco_kit_core::{Core, Mono, Now, Wall};
use jaco_model::command::{Command, Rollback};
use jaco_model::entity::{InstanceState, Node, NodeStatus};
use jaco_model::exit::{Exit, MemoryKill, MemoryLimit};
use jaco_model::spec::ServiceMode;
use jaco_model::{ErrorCode, Fault, level};
use jaco_notify_core::{Alert, Audience, Effect, Input, Leader, NotifyCore};
use jaco_scheduler::Survey;
use jaco_state::State;
use std::collections::{BTreeSet, VecDeque};
use std::fmt::Write;
use std::sync::Arc;

pub(crate) const CHANNELS: [&str; 2] = ["chat", "mail"];

pub(crate) struct Cluster {
    pub(crate) state: State,
    /// The state before the last command.
    earlier: State,
    cores: Vec<NotifyCore>,
    inputs: VecDeque<(usize, Input)>,
    now: Mono,
    term: u64,
    /// Channels, subjects on any channel, and heartbeats whose messages are rejected.
    rejected: BTreeSet<String>,
    /// Proposals fail, as those of a leader that is about to be replaced.
    is_cut: bool,
    /// Number of commands.
    pub(crate) written: u64,
    pub(crate) accepted: Vec<(String, Alert)>,
    pub(crate) log: String,
    /// The answer to each request for a survey.
    pub(crate) survey: Survey,
}

impl Cluster {
    pub(crate) fn new() -> Cluster {
        let mut cluster = Cluster {
            state: State::default(),
            earlier: State::default(),
            cores: Vec::new(),
            inputs: VecDeque::new(),
            now: Mono(0),
            term: 0,
            rejected: BTreeSet::new(),
            is_cut: false,
            written: 0,
            accepted: Vec::new(),
            log: String::new(),
            survey: Survey::new(),
        };
        cluster.apply(fixtures::init("c1", fixtures::node("n0", "n0", 1), None));
        cluster.written = 0;
        for line in [&format!("level {}", level::FLOOR), "up n1 n2", "boot"] {
            cluster.run(line);
        }
        cluster
    }

    pub(crate) fn run(&mut self, line: &str) {
        match *line.split_whitespace().collect::<Vec<_>>() {
            ["wait", seconds] => return self.wait(seconds.parse().unwrap()),
            ["boot"] => {
                self.cores =
                    (0..3).map(|n| NotifyCore::new(format!("n{n}").as_str().into(), 1)).collect();
                return self.run("channels chat mail");
            }
            ["channels", ref names @ ..] => {
                let channels = names.iter().map(|name| (name.to_string(), Audience::of_type(name)));
                self.tell_all(&Input::Channels(channels.collect()));
            }
            ["leader", name] => self.elect(name),
            // The new leader has not applied the last command yet.
            ["leader", name, "behind"] => {
                self.tell_all(&Input::LeaderChanged(Leader::Other));
                self.tell_all(&Input::StateChanged(Arc::new(self.earlier.clone())));
                self.elect(name);
                return self.settle();
            }
            ["stall", cause] => {
                let cause = Some(jaco_model::entity::Defect::DiskFailing.fault("n0", cause));
                self.inputs.push_back((0, Input::Stalled(cause)));
            }
            ["resume"] => self.inputs.push_back((0, Input::Stalled(None))),
            ["cut"] => self.is_cut = true,
            ["reject", name] => _ = self.rejected.insert(name.to_owned()),
            ["accept", name] => _ = self.rejected.remove(name),
            ["up", ref names @ ..] => self.set_status(names, NodeStatus::Ready),
            ["down", ref names @ ..] => self.set_status(names, NodeStatus::Down),
            ["set", key, ref value @ ..] => {
                let set = [(key.to_owned(), value.concat())].into();
                self.apply(Command::ChangeSettings { set, remove: [].into() });
            }
            ["heartbeat", url] => self.set_heartbeat(url),
            ["deploy"] => self.deploy(),
            ["apply", replicas] => self.apply_web(replicas.parse().unwrap()),
            ["rollout", "fails"] => self.roll_back(),
            ["events"] => return self.list_alert_events(),
            ["web", state] => self.report_web(state),
            ["crashes", count, "up", uptime, "down", delay] => {
                for _ in 0..count.parse().unwrap() {
                    let cycle = [&format!("wait {uptime}"), "web exits", &format!("wait {delay}")];
                    cycle.into_iter().chain(["web serves"]).for_each(|line| self.run(line));
                }
            }
            ["remove", name] => _ = self.state.nodes.remove(name),
            ["level", level] => self.meta().feature_level = level.parse().unwrap(),
            ["paused", is_paused] => self.meta().paused = is_paused.parse().unwrap(),
            _ => panic!("unknown command: {line}"),
        }
        self.tell_all(&Input::StateChanged(Arc::new(self.state.clone())));
        self.settle();
    }

    /// The word `none` removes it.
    fn set_heartbeat(&mut self, url: &str) {
        let key = "heartbeat".to_owned();
        if url == "none" {
            return self.apply(Command::ChangeSettings { set: [].into(), remove: [key].into() });
        }
        let secrets = vec![fixtures::secret_setting(&key, url)];
        self.apply(Command::ChangeSecretSettings { set: [].into(), remove: [].into(), secrets });
    }

    fn receive_heartbeat(&mut self, core: usize) -> Result<(), String> {
        let url = self.state.heartbeat().unwrap().content.as_str();
        let is_rejected = self.rejected.contains(url);
        let outcome = if is_rejected { " in vain" } else { "" };
        writeln!(self.log, "{}s n{core} calls {url}{outcome}", self.now.0 / 1_000).unwrap();
        if is_rejected { Err("rejected".to_owned()) } else { Ok(()) }
    }

    /// Places the only replica of `shop/web` on `n0`.
    fn deploy(&mut self) {
        self.apply(fixtures::apply(fixtures::deployment("shop", &[fixtures::service("web", &[])])));
        let steps = vec![
            fixtures::add_replica("shop", "web", 0),
            fixtures::place("shop-web-0", 1, "n0", 1),
        ];
        self.apply(fixtures::schedule(steps));
    }

    /// Applies `shop` again. With more than one replica it does not converge.
    fn apply_web(&mut self, replicas: u32) {
        let mut web = fixtures::service("web", &[]);
        web.mode = ServiceMode::Replicated { replicas };
        self.apply(fixtures::apply(fixtures::deployment("shop", &[web])));
    }

    fn roll_back(&mut self) {
        let cause = Some(Fault::new(ErrorCode::StartTimeout, "not ready"));
        self.apply(Command::Rollback(Rollback { cause, ..fixtures::rollback_request("shop") }));
    }

    /// Reports that it `serves`, `exits`, or is killed for lack of `memory`.
    fn report_web(&mut self, word: &str) {
        let exit = match word {
            "serves" => None,
            "exits" => Some(Exit::with_code(1)),
            _ => Some(Exit { code: 137, memory_kill: Some(MemoryKill::Fatal(MemoryLimit::Node)) }),
        };
        let state = if exit.is_some() { InstanceState::Pending } else { InstanceState::Running };
        let at = jaco_model::WallMs(self.clocks().wall.0);
        let mut report = fixtures::instance_report("shop-web-0.g1".parse().unwrap(), state, at);
        report.fault = exit.map(|exit| exit.fault(ErrorCode::ContainerExited, "process"));
        self.apply(Command::Report { node: "n0".into(), instances: vec![report], volumes: vec![] });
    }

    fn list_alert_events(&mut self) {
        for event in self.state.events.values().filter(|event| event.alert.is_some()) {
            let second = (event.ts.0 - START) / 1_000;
            let message = event.message.split(": its daemon does not answer").next().unwrap();
            writeln!(self.log, "event of {second}s: {message}").unwrap();
        }
    }

    fn meta(&mut self) -> &mut jaco_model::entity::ClusterMeta {
        Arc::make_mut(self.state.cluster.as_mut().unwrap())
    }

    fn set_status(&mut self, names: &[&str], status: NodeStatus) {
        for name in names {
            let liveness_since = Some(jaco_model::WallMs(self.clocks().wall.0));
            let node = Node { status, liveness_since, ..fixtures::node(name, name, 1) };
            self.state.nodes.insert(node.id.clone(), Arc::new(node));
        }
    }

    fn elect(&mut self, name: &str) {
        self.term += 1;
        self.is_cut = false;
        for core in 0..self.cores.len() {
            let leader = match name {
                "none" => Leader::Unknown,
                _ if name == format!("n{core}") => Leader::Me(self.term),
                _ => Leader::Other,
            };
            self.inputs.push_back((core, Input::LeaderChanged(leader)));
        }
    }

    fn tell_all(&mut self, input: &Input) {
        self.inputs.extend((0..self.cores.len()).map(|core| (core, input.clone())));
    }

    fn clocks(&self) -> Now {
        Now { mono: self.now, wall: Wall(START + self.now.0) }
    }

    fn wait(&mut self, seconds: u64) {
        let end = Mono(self.now.0 + 1_000 * seconds);
        loop {
            let timers =
                self.cores.iter().enumerate().filter_map(|(n, core)| Some((core.deadline()?, n)));
            let Some((at, core)) = timers.min().filter(|(at, _)| *at <= end) else { break };
            self.now = self.now.max(at);
            let now = self.clocks();
            let effects = self.cores[core].wake(now);
            assert!(
                self.cores[core].deadline().is_none_or(|deadline| deadline > now.mono),
                "a stuck timer"
            );
            self.perform(core, effects);
            self.settle();
        }
        self.now = end;
    }

    fn settle(&mut self) {
        while let Some((core, input)) = self.inputs.pop_front() {
            let now = self.clocks();
            let effects = self.cores[core].step(now, input);
            self.perform(core, effects);
        }
    }

    fn perform(&mut self, core: usize, effects: Vec<Effect>) {
        for effect in effects {
            let input = match effect {
                Effect::Propose { op, .. } | Effect::ReportLeaderLoss { op, .. } if self.is_cut => {
                    Input::Proposed { op, result: Err(Fault::new(ErrorCode::NoLeader, "cut off")) }
                }
                Effect::Propose { op, changes } => {
                    self.apply(Command::ChangeIncidents { changes });
                    self.tell_all(&Input::StateChanged(Arc::new(self.state.clone())));
                    Input::Proposed { op, result: Ok(()) }
                }
                Effect::ReportLeaderLoss { op, node, loss } => {
                    // The second is the repetition after a lost reply.
                    for loss in [loss.clone(), loss] {
                        self.apply(Command::ReportLeaderLoss { node: node.clone(), loss });
                    }
                    Input::Proposed { op, result: Ok(()) }
                }
                Effect::Send { op, channel, alert } => {
                    Input::Sent { op, result: self.receive(core, channel, *alert) }
                }
                Effect::CallHeartbeat { op } => {
                    Input::HeartbeatCalled { op, result: self.receive_heartbeat(core) }
                }
                Effect::Survey { op } => {
                    Input::Surveyed { op, survey: Arc::new(self.survey.clone()) }
                }
            };
            self.inputs.push_back((core, input));
        }
    }

    pub(crate) fn apply(&mut self, command: Command) {
        self.earlier = self.state.clone();
        self.written += 1;
        let index = self.state.applied_index + 1;
        let envelope = fixtures::envelope(index.into(), self.clocks().wall.0, "system", command);
        jaco_state::apply(&mut self.state, index, &envelope).result.unwrap();
    }

    fn receive(&mut self, core: usize, channel: String, alert: Alert) -> Result<(), String> {
        if self.rejected.contains(&channel) || self.rejected.contains(&alert.subject) {
            return Err("rejected".to_owned());
        }
        let second = self.now.0 / 1_000;
        let phase = alert.ended.map_or("begin", |_| "end");
        let Alert { id, summary, .. } = &alert;
        let summary = summary.split(": its daemon does not answer").next().unwrap();
        writeln!(self.log, "{second}s n{core} to {channel}: {phase} {id}: {summary}").unwrap();
        self.accepted.push((channel, alert));
        Ok(())
    }
}
