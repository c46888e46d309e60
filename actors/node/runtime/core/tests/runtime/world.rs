//! One node in virtual time: the real core and state machine, a fake engine, and an event queue.

mod execute;

use crate::address_checker::AddressChecker;
use crate::engine::FakeEngine;
use crate::fixture::{self, CLUSTER, NODE, START};
use crate::trace;
use jaco_kit_core::{Core, Mono, Now, OpId, Wall};
use jaco_model::command::Command;
use jaco_model::entity::{Capacity, Desired};
use jaco_model::event::Event;
use jaco_model::{ClusterId, ErrorCode, Fault, InstanceId, NodeId, level};
use jaco_runtime_core::{
    Effect, EngineEvent, EngineFacts, Host, Input, PullReason, RuntimeCore, Settings,
};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug)]
enum Scheduled {
    /// An operation executes in the engine.
    Execute(Effect),
    /// An input reaches the core.
    Deliver(Input),
}

/// Returns the duration of the next operation, in milliseconds.
pub(crate) type Latency = Box<dyn FnMut() -> u64>;

/// One node and its environment.
pub(crate) struct World {
    pub(crate) now: u64,
    pub(crate) core: RuntimeCore,
    /// Settings for the next restart of the core.
    pub(crate) settings: Settings,
    address_checker: AddressChecker,
    pub(crate) state: State,
    pub(crate) engine: FakeEngine,
    pub(crate) engine_up: bool,
    /// The engine has exited, as opposed to hanging.
    engine_gone: bool,
    pub(crate) engine_facts: EngineFacts,
    /// Remaining injected failures per kind of operation.
    pub(crate) failing: BTreeMap<String, u32>,
    pub(crate) pull_reason: PullReason,
    pub(crate) probes_pass: bool,
    /// The ports that containers listen on; `None` while they cannot be read.
    pub(crate) open_ports: Option<BTreeSet<u16>>,
    /// The addresses on which each container listens. Only `0.0.0.0` accepts connections.
    pub(crate) listeners: BTreeSet<std::net::SocketAddr>,
    pub(crate) lines: Vec<String>,
    pub(crate) proposals: u32,
    /// The watchdog's list, which outlasts the core.
    pub(crate) kill_list: BTreeMap<String, Mono>,
    /// Allows stopping containers of wanted instances, as happens when checks fail.
    pub(crate) may_stop: bool,
    latency: Latency,
    queue: BTreeMap<(u64, u64), (u64, Scheduled)>,
    seq: u64,
    /// Counts restarts of the core. Inputs for an earlier incarnation are dropped.
    incarnation: u64,
    /// Containers reported to the current core over the current engine connection.
    reported: BTreeSet<String>,
    /// Creates issued over the current connection.
    creations: BTreeSet<OpId>,
    requests: u128,
    /// Connections that containers have accepted.
    accepted: u64,
}

fn new_core(settings: &Settings, seed: u64) -> RuntimeCore {
    let host = Host {
        node: NodeId::from(NODE),
        cluster: ClusterId::from(CLUSTER),
        address: String::new(),
        api_address: String::new(),
        version: level::first_version(level::NEWEST),
        reserved: Capacity::default(),
        labels: BTreeMap::new(),
    };
    RuntimeCore::new(host, settings.clone(), seed)
}

impl World {
    pub(crate) fn new(latency: Latency) -> World {
        let mut world = World {
            now: 1_000,
            core: new_core(&Settings::default(), 7),
            settings: Settings::default(),
            address_checker: AddressChecker::default(),
            state: State::default(),
            engine: FakeEngine::default(),
            engine_up: false,
            engine_gone: false,
            engine_facts: fixture::engine_facts(),
            failing: BTreeMap::new(),
            pull_reason: PullReason::Network,
            probes_pass: true,
            open_ports: None,
            listeners: BTreeSet::new(),
            lines: Vec::new(),
            proposals: 0,
            kill_list: BTreeMap::new(),
            may_stop: false,
            latency,
            queue: BTreeMap::new(),
            seq: 0,
            incarnation: 0,
            reported: BTreeSet::new(),
            creations: BTreeSet::new(),
            requests: 0,
            accepted: 0,
        };
        world.write(fixture::init());
        let cluster = world.state.cluster.as_mut().expect("it was just created");
        Arc::make_mut(cluster).feature_level = level::NEWEST;
        world.deliver(Input::StateChanged(Arc::new(world.state.clone())));
        world
    }

    /// Applies a command and sends the new state to the core.
    pub(crate) fn write(&mut self, command: Command) {
        for fault in self.apply(command) {
            assert!(fault.code != ErrorCode::Internal, "illegal transition: {fault}");
            self.lines.push(format!("dropped: {fault}"));
        }
    }

    /// Like `write`, but returns the faults of dropped steps.
    fn apply(&mut self, command: Command) -> Vec<Fault> {
        self.requests += 1;
        let envelope = jaco_fixtures::envelope(self.requests, START + self.now, "system", command);
        let index = self.state.applied_index + 1;
        let applied = jaco_state::apply(&mut self.state, index, &envelope);
        applied.result.expect("commands of tests are valid");
        let state = Arc::new(self.state.clone());
        self.deliver(Input::StateChanged(state));
        let dropped = applied.events.into_iter().filter_map(|event| match event {
            Event::Dropped { fault } => Some(fault),
            _ => None,
        });
        dropped.collect()
    }

    /// Gives the core an input at once.
    pub(crate) fn deliver(&mut self, input: Input) {
        match &input {
            Input::EngineUp(_) | Input::EngineDown { .. } => {
                self.reported.clear();
                self.creations.clear();
            }
            Input::Observed { result: Ok(seen), .. } => {
                self.reported.extend(seen.containers.iter().map(|facts| facts.id.clone()));
            }
            // The core ignores responses from an earlier connection.
            Input::Created { op, result: Ok((id, _)) } if self.creations.remove(op) => {
                self.reported.insert(id.clone());
            }
            _ => {}
        }
        self.address_checker.update(self.now, &self.engine, &self.reported);
        let effects = self.core.step(self.clock(), input);
        self.schedule_effects(effects);
    }

    fn clock(&self) -> Now {
        Now { mono: Mono(self.now), wall: Wall(START + self.now) }
    }

    /// Lets `ms` milliseconds pass.
    pub(crate) fn run(&mut self, ms: u64) {
        let end = self.now + ms;
        let mut steps = 0;
        loop {
            let next = self.queue.keys().next().map(|(at, _)| *at);
            let timer = self.core.deadline().map(|at| at.0.max(self.now));
            let Some(at) = next.into_iter().chain(timer).min().filter(|at| *at <= end) else {
                break;
            };
            steps += 1;
            assert!(steps < 200_000, "the core never goes idle");
            self.now = self.now.max(at);
            if next.is_some_and(|next| next <= at) {
                let (_, (incarnation, scheduled)) = self.queue.pop_first().expect("just seen");
                self.dispatch(incarnation, scheduled);
            } else {
                let effects = self.core.wake(self.clock());
                self.schedule_effects(effects);
                let again = self.core.deadline();
                assert!(
                    again.is_none_or(|again| again.0 > self.now),
                    "the deadline does not advance"
                );
            }
        }
        self.now = end;
    }

    fn dispatch(&mut self, incarnation: u64, scheduled: Scheduled) {
        let input = match scheduled {
            Scheduled::Deliver(input) => Some(input),
            // Operations of a dead daemon still execute, but their results are dropped.
            Scheduled::Execute(effect) => self.execute(effect, incarnation == self.incarnation),
        };
        if incarnation == self.incarnation
            && let Some(input) = input
        {
            self.deliver(input);
        }
    }

    fn schedule_effects(&mut self, effects: Vec<Effect>) {
        self.core.check_invariants();
        for effect in effects {
            self.check_effect(&effect);
            self.lines.extend(trace::effect(self.now, &effect));
            if effect.op().is_none() {
                continue;
            }
            if let Effect::EndCommands { container, grace, .. } = &effect {
                let wait = self.time_of_commands(container, *grace);
                self.enqueue(wait, Scheduled::Execute(effect));
                continue;
            }
            let wait = (self.latency)();
            let wait = match &effect {
                Effect::Stop { grace, container, .. } if self.ignores_stop_signal(container) => {
                    grace.0
                }
                Effect::Exec { timeout, .. } if self.hooks_hang() => timeout.0,
                Effect::Pull { .. } if self.fails("slow-pull") => 60_000,
                Effect::Create { .. } if self.fails("slow-create") => 60_000,
                Effect::Start { .. } if self.fails("slow-start") => 2_000,
                _ => wait,
            };
            self.enqueue(wait, Scheduled::Execute(effect));
        }
    }

    /// A container has no commands, except after `fail command`: then one uses all of its grace.
    fn time_of_commands(&mut self, container: &str, grace: jaco_model::Millis) -> u64 {
        if !self.fails("command") {
            return 0;
        }
        let text = format!("end commands in {container} grace {grace}");
        self.lines.push(trace::stamped(self.now, &text));
        grace.0
    }

    fn ignores_stop_signal(&self, container: &str) -> bool {
        self.failing.get("stubborn").is_some_and(|left| *left > 0)
            && self.engine.containers.get(container).is_some_and(|found| found.facts.running)
    }

    fn hooks_hang(&self) -> bool {
        self.failing.get("hanging-hook").is_some_and(|left| *left > 0)
    }

    fn enqueue(&mut self, wait: u64, scheduled: Scheduled) {
        self.seq += 1;
        self.queue.insert((self.now + wait, self.seq), (self.incarnation, scheduled));
    }

    /// Asserts the invariants that hold for every effect.
    fn check_effect(&mut self, effect: &Effect) {
        match effect {
            Effect::Propose { .. } => self.proposals += 1,
            Effect::AmendKillList(list) => self.kill_list.extend(list.clone()),
            Effect::SetKillList(list) => self.kill_list.clone_from(list),
            Effect::Create { op, plan } => {
                self.creations.insert(*op);
                let others =
                    self.queue.values().filter(|(incarnation, _)| *incarnation == self.incarnation);
                let others = others.filter_map(|(_, scheduled)| match scheduled {
                    Scheduled::Execute(Effect::Create { plan, .. }) => Some(plan.as_ref()),
                    _ => None,
                });
                self.address_checker.check_plan(self.now, &self.engine, plan, others);
                if let Some(id) = self.engine.by_instance(&plan.instance) {
                    assert!(!self.reported.contains(&id), "{} has {id} already", plan.instance);
                }
            }
            Effect::Stop { container, .. } | Effect::Remove { container, .. } => {
                let Some(held) = self.engine.containers.get(container) else { return };
                assert!(held.ours, "a foreign container is touched");
                let instance = held.facts.instance.as_ref();
                let wanted = instance.and_then(|id| self.state.instances.get(id));
                let wanted = wanted.filter(|of| of.spec_hash == held.facts.spec_hash);
                let run = wanted.is_some_and(|of| of.desired == Desired::Run);
                let stops = matches!(effect, Effect::Stop { .. });
                assert!(!(run && stops) || self.may_stop, "{instance:?} is stopped for no reason");
            }
            Effect::RemoveNetwork { name, .. } => {
                let mut reported =
                    self.reported.iter().filter_map(|id| self.engine.containers.get(id));
                let is_used =
                    reported.any(|container| container.is_in(name) && container.facts.running);
                assert!(!is_used, "{name} is removed while a container runs in it");
            }
            Effect::Start { container, .. } | Effect::Exec { container, .. } => {
                let held = self.engine.containers.get(container);
                assert!(held.is_none_or(|held| held.ours), "a foreign container is touched");
            }
            _ => {}
        }
    }

    fn fails(&mut self, op: &str) -> bool {
        match self.failing.get_mut(op) {
            Some(left) if *left > 0 => {
                *left -= 1;
                true
            }
            _ => false,
        }
    }

    /// Delivers an engine event after a short delay.
    pub(crate) fn emit_event(&mut self, container: &str, event: EngineEvent) {
        if self.engine_up && !self.fails("event") {
            let wait = (self.latency)().min(20);
            let container = container.to_owned();
            self.enqueue(wait, Scheduled::Deliver(Input::Event { container, event }));
        }
    }

    /// Ends the process of an instance.
    pub(crate) fn exit(&mut self, id: &InstanceId, code: i64) {
        let Some(container) = self.engine.by_instance(id) else { return };
        if let Some(event) = self.engine.end(&container, code) {
            self.emit_event(&container, event);
        }
    }

    /// Breaks the engine connection. If the engine `dies`, operations in flight are lost.
    pub(crate) fn engine_down(&mut self, dies: bool) {
        self.engine_up = false;
        self.engine_gone = dies;
        if dies {
            self.queue.retain(|_, (_, scheduled)| {
                matches!(scheduled, Scheduled::Execute(Effect::Propose { .. }))
                    || matches!(scheduled, Scheduled::Deliver(Input::Proposed { .. }))
            });
        } else {
            // The engine keeps working; only its events are lost.
            self.queue.retain(|_, (_, scheduled)| {
                !matches!(scheduled, Scheduled::Deliver(Input::Event { .. }))
            });
        }
        self.deliver(Input::EngineDown {
            reason: "connection reset".to_owned(),
            lacks_descriptors: false,
        });
    }

    /// Cuts the daemon off from an engine that keeps working.
    pub(crate) fn run_out_of_files(&mut self) {
        self.engine_down(false);
        let reason = jaco_runtime_core::EngineFault::NO_DESCRIPTORS.to_owned();
        self.deliver(Input::EngineDown { reason, lacks_descriptors: true });
    }

    pub(crate) fn connect(&mut self) {
        if !self.engine_up {
            self.engine_up = true;
            if std::mem::take(&mut self.engine_gone) {
                self.engine_facts.started_at_ms = START + self.now;
            }
            self.deliver(Input::EngineUp(self.engine_facts.clone()));
        }
    }

    /// Kills and restarts the daemon. Its operations in flight continue.
    pub(crate) fn restart_core(&mut self) {
        self.incarnation += 1;
        self.core = new_core(&self.settings, 7 + self.incarnation);
        self.address_checker = AddressChecker::default();
        self.reported.clear();
        self.creations.clear();
        let state = Arc::new(self.state.clone());
        self.deliver(Input::StateChanged(state));
        if self.engine_up {
            self.deliver(Input::EngineUp(self.engine_facts.clone()));
        }
    }
}
