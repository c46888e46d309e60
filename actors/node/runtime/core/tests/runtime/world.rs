//! One node in virtual time: the real core and state machine, a fake engine, and an event queue.

use crate::address_checker::AddressChecker;
use crate::engine::{FakeEngine, retryable_error};
use crate::fixture::{self, CLUSTER, NODE, START};
use crate::trace;
use jaco_kit_core::{Core, Mono, Now, OpId, Wall};
use jaco_model::command::Command;
use jaco_model::entity::{Capacity, Desired};
use jaco_model::event::Event;
use jaco_model::{ClusterId, ErrorCode, Fault, InstanceId, NodeId};
use jaco_runtime_core::{
    Connections, Effect, EngineEvent, EngineFacts, ExecOutcome, Host, Input, Processes, PullFault,
    PullReason, RuntimeCore, Settings,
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
    pub(crate) lines: Vec<String>,
    pub(crate) proposals: u32,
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
        version: "0.1.0".to_owned(),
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
            lines: Vec::new(),
            proposals: 0,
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
        if let Some(input) = input.filter(|_| incarnation == self.incarnation) {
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
            let wait = (self.latency)();
            let wait = match &effect {
                Effect::Stop { grace, container, .. } if self.ignores_stop_signal(container) => {
                    grace.0
                }
                Effect::Pull { .. } if self.fails("slow-pull") => 60_000,
                Effect::Create { .. } if self.fails("slow-create") => 60_000,
                Effect::Start { .. } if self.fails("slow-start") => 2_000,
                _ => wait,
            };
            self.enqueue(wait, Scheduled::Execute(effect));
        }
    }

    fn ignores_stop_signal(&self, container: &str) -> bool {
        self.failing.get("stubborn").is_some_and(|left| *left > 0)
            && self.engine.containers.get(container).is_some_and(|c| c.facts.running)
    }

    fn enqueue(&mut self, wait: u64, scheduled: Scheduled) {
        self.seq += 1;
        self.queue.insert((self.now + wait, self.seq), (self.incarnation, scheduled));
    }

    /// Asserts the invariants that hold for every effect.
    fn check_effect(&mut self, effect: &Effect) {
        match effect {
            Effect::Propose { .. } => self.proposals += 1,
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
                let in_it = reported.any(|c| c.is_in(name) && c.facts.running);
                assert!(!in_it, "{name} is removed while a container runs in it");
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

    fn execute(&mut self, effect: Effect, alive: bool) -> Option<Input> {
        if let Effect::Propose { op, command } = effect {
            return Some(self.propose(op, command, alive));
        }
        if let Effect::RenewLease { op } = effect {
            return Some(Input::LeaseRenewed { op, is_current: !self.fails("lease") });
        }
        match effect {
            Effect::FindProcesses { op, mut containers } => {
                let all = &self.engine.containers;
                containers.retain(|id| all.get(id).is_some_and(|it| it.facts.running));
                let found = Processes { running: containers, is_engine_gone: self.engine_gone };
                Some(Input::ProcessesFound { op, result: Some(found) })
            }
            Effect::Terminate { op, container, by_force } => {
                if by_force || !self.ignores_stop_signal(&container) {
                    self.engine.end(&container, 0);
                }
                Some(Input::Finished { op, result: Ok(()) })
            }
            Effect::Probe { op, .. } => {
                let result = self.probes_pass.then_some(()).ok_or_else(|| "refused".to_owned());
                Some(Input::Probed { op, result })
            }
            _ if !self.engine_up => None,
            Effect::Observe { op } => {
                let error = self.fails("observe").then(|| retryable_error("observe", "no answer"));
                let result = error.map_or_else(|| Ok(self.engine.observe()), Err);
                Some(Input::Observed { op, result })
            }
            Effect::Pull { op, .. } => {
                let reason = self.pull_reason;
                let fault =
                    PullFault { reason, message: "refused".to_owned(), retry_after_ms: None };
                let result = if self.fails("pull") { Err(fault) } else { Ok(()) };
                Some(Input::Pulled { op, result })
            }
            Effect::Create { op, plan } => {
                let error =
                    self.fails("create").then(|| retryable_error("create", "no space left"));
                let result = error.map_or_else(|| self.engine.create(&plan), Err);
                Some(Input::Created { op, result })
            }
            Effect::ListWriters { op, .. } => {
                let error = self.fails("writers").then(|| retryable_error("list", "no answer"));
                let result = error.map_or_else(|| Ok(self.engine.writers()), Err);
                Some(Input::WritersListed { op, result })
            }
            Effect::Inspect { op, container } => {
                let facts = self.engine.containers.get(&container).map(|c| c.facts.clone());
                Some(Input::Inspected { op, result: Ok(facts) })
            }
            Effect::Exec { op, .. } => {
                let exit_code = i64::from(self.fails("hook"));
                let result = Ok(ExecOutcome { exit_code, output: String::new() });
                Some(Input::Executed { op, result })
            }
            Effect::CountConnections { op, .. } => Some(self.count_connections(op)),
            Effect::ListPorts { op, .. } => {
                let result = self
                    .open_ports
                    .clone()
                    .ok_or_else(|| retryable_error("read sockets", "hidepid"));
                Some(Input::PortsListed { op, result })
            }
            other => self.finish(other, alive),
        }
    }

    fn count_connections(&mut self, op: OpId) -> Input {
        self.accepted += u64::from(self.fails("arrivals"));
        let found = Connections { open: self.fails("drain").into(), accepted: self.accepted };
        let error = self.fails("count").then(|| retryable_error("read sockets", "hidepid"));
        Input::Counted { op, result: error.map_or(Ok(found), Err) }
    }

    fn finish(&mut self, effect: Effect, alive: bool) -> Option<Input> {
        let (mut event, mut is_late) = (None, false);
        let (op, result) = match effect {
            Effect::Start { op, container, .. } => {
                let failures =
                    [("start", "no such file"), ("connect", "refused"), ("marker", "old")];
                let error = failures.into_iter().find(|(op, _)| self.fails(op));
                let error = error.map(|(op, reason)| retryable_error(op, reason));
                let started = match error {
                    Some(fault) => Err(fault),
                    None => self.engine.start(&container, self.now),
                };
                (op, started.map(|e| event = e.map(|e| (container, e))))
            }
            Effect::Stop { op, container, .. } => {
                event = self.engine.end(&container, 143).map(|e| (container, e));
                (op, Ok(()))
            }
            Effect::Remove { op, container } => {
                let removed = self.engine.remove(&container);
                is_late = self.fails("late-remove");
                (op, removed.map(|e| event = e.map(|e| (container, e))))
            }
            Effect::EnsureNetwork { op, plan } => {
                let error = self.fails("network");
                let result = if error {
                    Err(retryable_error(
                        "create network",
                        "all predefined address pools are in use",
                    ))
                } else {
                    self.engine.ensure_network(&plan)
                };
                (op, result)
            }
            Effect::EnsureVolume { op, plan } => {
                self.engine.volumes.insert(plan.name, plan.labels);
                (op, Ok(()))
            }
            Effect::RemoveNetwork { op, name } => (op, self.engine.remove_network(&name)),
            Effect::RemoveVolume { op, name } => {
                self.engine.volumes.remove(&name);
                (op, Ok(()))
            }
            _ => return None,
        };
        if let Some((container, event)) = event {
            self.emit_event(&container, event);
        }
        if is_late && alive {
            self.enqueue(1_000, Scheduled::Deliver(Input::Finished { op, result }));
            return None;
        }
        Some(Input::Finished { op, result })
    }

    fn propose(&mut self, op: OpId, command: Command, alive: bool) -> Input {
        if self.fails("propose") {
            let result = Err(Fault::new(ErrorCode::NoLeader, "election under way"));
            return Input::Proposed { op, result };
        }
        if alive {
            self.write(command);
        } else {
            // Reports of a dead daemon may be stale and dropped.
            self.apply(command);
        }
        // A proposal can time out although it was applied.
        let unknown = self.fails("answer");
        let fault = Fault::new(ErrorCode::WaitTimeout, "no answer in time");
        Input::Proposed { op, result: if unknown { Err(fault) } else { Ok(()) } }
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
        (self.engine_up, self.engine_gone) = (false, dies);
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
        self.deliver(Input::EngineDown { reason: "connection reset".to_owned() });
    }

    /// Cuts the daemon off from an engine that keeps working.
    pub(crate) fn run_out_of_files(&mut self) {
        self.engine_down(false);
        let reason = jaco_runtime_core::EngineFault::NO_DESCRIPTORS.to_owned();
        self.deliver(Input::EngineDown { reason });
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
