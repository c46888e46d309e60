//! The simulated engine driver. Each operation gets exactly one reply, unless its connection is
//! lost.

use super::{World, network_drivers};
use crate::bug::Bug;
use crate::check::{check_engine_op, check_one_shot_start, check_one_writer, check_stateful};
use crate::data_moves::SLOW_STOP;
use crate::engine::{Engine, Mode, transient_error};
use crate::event::{EngineOp, Event, HostId, Incarnation};
use crate::hopeless::hopeless_reply;
use crate::networks::{check_planned_stops, site};
use crate::queue::{MILLI, Micros, SECOND};
use crate::unfit::{self, Ailment};
use crate::{backups, faults, moves, schedules, sites, standbys, sync, undos};
use jaco_kit_core::{Mono, Now, OpId};
use jaco_model::entity::{Capacity, Platform};
use jaco_runtime_core::{
    Connections, Effect, EngineEvent, EngineFacts, EngineFault, ExecOutcome, Input, Processes,
    PullFault, PullReason,
};
use jaco_wiring::Delivery;
use std::collections::BTreeMap;

/// The reply to an operation, and the engine event that it caused.
struct Done {
    input: Input,
    event: Option<(String, EngineEvent)>,
}

impl World {
    /// Sends an operation to the engine.
    pub(crate) fn send_engine_op(&mut self, incarnation: Incarnation, effect: Effect) {
        match effect {
            Effect::NotifyHolder { hold, notice } => {
                return backups::notify_holder(self, incarnation.host, hold, notice);
            }
            Effect::LogExpiredLease(_) => return sync::check_expiry(self, incarnation.host),
            // Simulated containers have no commands.
            Effect::EndCommands { op, .. } => {
                return self.tell_runtime(incarnation.host, 0, finished(op, Ok(())));
            }
            Effect::TryPorts { op, container, ports, .. } => {
                let trial = site::try_ports(self, incarnation.host, &container, ports);
                return self.tell_runtime(incarnation.host, 0, Input::PortsTried { op, trial });
            }
            Effect::Observe { .. } => backups::remind_of_holds(self, incarnation.host),
            _ => {}
        }
        if let Some(input) = ask_kernel(self, incarnation.host, &effect) {
            let delay = self.random.between(MILLI, 20 * MILLI);
            return self.tell_runtime(incarnation.host, delay, input);
        }
        network_drivers::check_firewall_before_start(self, incarnation.host, &effect);
        backups::check_copies_before_start(self, incarnation.host, &effect);
        let delay = engine_delay(self, &effect) + undos::pull_delay(self, &effect);
        let connection = self.host(incarnation.host).connection;
        self.after(delay, Event::Engine(Box::new(EngineOp { incarnation, connection, effect })));
    }

    /// Executes an operation, even if the daemon that sent it has exited.
    pub(crate) fn engine_op_arrives(&mut self, operation: Box<EngineOp>) {
        let host = operation.incarnation.host;
        match self.host(host).engine.mode {
            Mode::Hung => self.host_mut(host).hung.push(*operation),
            Mode::Down => self.complete_engine_op(&operation, true),
            Mode::Up if operation.connection != self.host(host).connection => {
                // The connection is gone. The operation still runs if it was the daemon that
                // exited.
                if self.host(host).incarnation != operation.incarnation.number {
                    self.complete_engine_op(&operation, false);
                }
            }
            Mode::Up => self.complete_engine_op(&operation, false),
        }
    }

    pub(super) fn complete_engine_op(&mut self, operation: &EngineOp, is_down: bool) {
        let host = operation.incarnation.host;
        let is_start = matches!(operation.effect, Effect::Create { .. } | Effect::Start { .. });
        let is_refused = is_start && unfit::ailment(self, host) == Some(Ailment::NoStarts);
        let fails = is_down || is_refused || self.random.chance(self.plan.engine_faults);
        check_engine_op(self, operation);
        let Done { input, event } = execute(self, host, &operation.effect, fails);
        check_planned_stops(self);
        faults::lose_first_data_host(self, host);
        let is_connected = self.host(host).connection == operation.connection;
        if let Some((container, event)) = event {
            let has_started = event == EngineEvent::Started;
            self.announce(host, container.clone(), event);
            if has_started {
                started(self, host, container);
            }
        }
        if is_connected {
            self.after(
                0,
                Event::Deliver(operation.incarnation, Box::new(Delivery::Runtime(input))),
            );
        }
    }

    pub(crate) fn end_process(&mut self, host: HostId, container: String, code: i64) {
        if let Some(event) = self.host_mut(host).engine.end(&container, code) {
            self.announce(host, container, event);
        }
    }

    pub(crate) fn set_kill_list(&mut self, host: HostId, now: Now, list: BTreeMap<String, Mono>) {
        self.host_mut(host).kill_list.clear();
        self.amend_kill_list(host, now, list);
    }

    pub(crate) fn amend_kill_list(&mut self, host: HostId, now: Now, list: BTreeMap<String, Mono>) {
        let true_time = |at: Mono| self.now + at.0.saturating_sub(now.mono.0) * MILLI;
        let list =
            Vec::from_iter(list.into_iter().map(|(container, at)| (container, true_time(at))));
        self.host_mut(host).kill_list.extend(list);
    }

    /// Kills the containers whose lease has expired, whatever daemons and engines do.
    pub(crate) fn run_watchdogs(&mut self) {
        if !has_watchdogs(self) {
            return;
        }
        let mut expired = Vec::new();
        for host in &self.hosts {
            let due = host.kill_list.iter().filter(|(_, deadline)| **deadline <= self.now);
            expired.extend(due.map(|(container, _)| (host.id, container.clone())));
        }
        for (host, container) in expired {
            self.end_process(host, container, 137);
        }
    }

    /// Sends an engine event to the daemon.
    pub(crate) fn announce(&mut self, host: HostId, container: String, event: EngineEvent) {
        if self.host(host).engine.mode != Mode::Up {
            return;
        }
        let (delay, incarnation) =
            (self.random.between(100, 20 * MILLI), self.host(host).current_incarnation());
        let input = Input::Event { container, event };
        self.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Runtime(input))));
    }

    /// Connects a daemon to its engine after a short delay, or reports that the engine is down.
    pub(crate) fn connect_engine(&mut self, host: HostId) {
        let this = self.host_mut(host);
        this.connection += 1;
        let (connection, incarnation) = (this.connection, this.current_incarnation());
        let is_up = this.engine.mode == Mode::Up;
        this.is_disconnected = !is_up;
        let delay = self.random.between(MILLI, 50 * MILLI);
        if is_up {
            self.after(delay, Event::EngineReached { incarnation, connection });
        } else {
            // No delay, so that this cannot arrive after a later `EngineUp`.
            let input =
                Input::EngineDown { reason: "no answer".to_owned(), lacks_descriptors: false };
            self.after(0, Event::Deliver(incarnation, Box::new(Delivery::Runtime(input))));
        }
    }

    /// Completes a connection attempt, unless the connection was lost in the meantime.
    pub(crate) fn engine_reached(&mut self, host: HostId, connection: u64) {
        if self.host(host).connection == connection {
            let facts = facts(&self.host(host).engine);
            self.deliver(host, Delivery::Runtime(Input::EngineUp(facts)));
        }
    }
}

/// Executes an operation that needs no engine. Returns `None` for any other.
fn ask_kernel(world: &mut World, host: HostId, effect: &Effect) -> Option<Input> {
    match effect {
        Effect::FindProcesses { op, containers } => {
            let engine = &world.host(host).engine;
            let running = engine.running().into_iter().filter(|id| containers.contains(id));
            let found =
                Processes { running: running.collect(), is_engine_gone: engine.mode == Mode::Down };
            Some(Input::ProcessesFound { op: *op, result: Some(found) })
        }
        Effect::Terminate { op, container, by_force } => {
            if *by_force || world.random.chance(500) {
                world.end_process(host, container.clone(), 143);
            }
            Some(finished(*op, Ok(())))
        }
        _ => None,
    }
}

fn engine_delay(world: &mut World, effect: &Effect) -> Micros {
    let usual = match world.random.weighted(&[80, 15, 2]) {
        0 => world.random.between(MILLI, 20 * MILLI),
        1 => world.random.between(50 * MILLI, 500 * MILLI),
        _ => world.random.between(SECOND, 4 * SECOND),
    };
    match effect {
        Effect::Pull { .. } if world.random.chance(300) => {
            usual + world.random.between(100 * MILLI, 3 * SECOND)
        }
        Effect::Stop { grace, .. } if *grace == SLOW_STOP || world.random.chance(100) => {
            usual + world.random.below(grace.0 * 1_000)
        }
        _ => usual,
    }
}

fn started(world: &mut World, host: HostId, container: String) {
    world.run_watchdogs();
    check_stateful(world);
    check_one_writer(world, host, &container);
    moves::check_data_at_start(world, host, &container);
    standbys::check_left_copies(world);
    sites::start_program(world, host, &container);
    sync::start_server(world, host, &container);
    undos::start_code(world, host, &container);
    check_one_shot_start(world, host, &container);
    schedules::run_started(world, host, &container);
    let this = world.host_mut(host);
    if let Some(left) = this.crashes.checked_sub(1) {
        this.crashes = left;
        world.end_process(host, container, 1);
    }
}

fn has_watchdogs(world: &World) -> bool {
    !matches!(world.plan.bug, Some(Bug::NoWatchdog | Bug::UnwatchedData))
}

fn execute(world: &mut World, host: HostId, effect: &Effect, fails: bool) -> Done {
    let special = hopeless_reply(world, host, effect);
    if let Some(input) = special.or_else(|| reply_without_volume(world, host, effect)) {
        return Done { input, event: None };
    }
    let engine = &mut world.host_mut(host).engine;
    let quiet = |input| Done { input, event: None };
    let failed = |op| transient_error(op, "the engine does not answer");
    match effect {
        Effect::Observe { op } => {
            let result = if fails { Err(failed("observe")) } else { Ok(engine.observe()) };
            quiet(Input::Observed { op: *op, result })
        }
        Effect::Pull { op, .. } => {
            let (reason, message) = (PullReason::Network, "connection reset".to_owned());
            let fault = PullFault { reason, message, retry_after_ms: None };
            quiet(Input::Pulled { op: *op, result: if fails { Err(fault) } else { Ok(()) } })
        }
        Effect::Create { op, plan } => {
            let result = if fails { Err(failed("create")) } else { engine.create(plan) };
            quiet(Input::Created { op: *op, result })
        }
        Effect::ListWriters { op, .. } => {
            let result = if fails { Err(failed("list")) } else { Ok(engine.writers()) };
            quiet(Input::WritersListed { op: *op, result })
        }
        Effect::Inspect { op, container } => {
            let seen = engine.inspect(container);
            let result = if fails { Err(failed("inspect")) } else { Ok(seen) };
            quiet(Input::Inspected { op: *op, result })
        }
        Effect::Exec { op, .. } => {
            let result = Ok(ExecOutcome { exit_code: 0, output: String::new() });
            quiet(Input::Executed { op: *op, result })
        }
        Effect::CountConnections { op, .. } => {
            quiet(Input::Counted { op: *op, result: Ok(Connections::default()) })
        }
        Effect::ListPorts { op, container } => {
            let instance = engine.inspect(container).and_then(|facts| facts.instance);
            let listens = instance.is_none_or(|id| crate::client::listens(&id.replica));
            let ports = listens.then_some(80).into_iter().collect();
            quiet(Input::PortsListed { op: *op, result: Ok(ports) })
        }
        Effect::Probe { op, .. } | Effect::PingPostgres { op, .. } => {
            quiet(Input::Probed { op: *op, result: Ok(()) })
        }
        Effect::Start { op, .. } if engine.mode == Mode::Down => {
            quiet(finished(*op, Err(failed(EngineFault::CONNECT))))
        }
        other if fails => quiet(finished(number(other), Err(failed("order")))),
        other => finish(world, host, other),
    }
}

/// Returns the driver's reply if a volume with data is missing, which it never creates anew. Only
/// the scenario of standbys loses volumes.
fn reply_without_volume(world: &World, host: HostId, effect: &Effect) -> Option<Input> {
    world.standbys.as_ref()?;
    let engine = &world.host(host).engine;
    match effect {
        Effect::EnsureVolume { op, plan } if plan.holds_data && !engine.has_volume(&plan.name) => {
            Some(finished(*op, Ok(())))
        }
        Effect::Create { op, plan } => {
            let fault = engine.require_volumes(&plan.required_volumes).err()?;
            Some(Input::Created { op: *op, result: Err(fault) })
        }
        _ => None,
    }
}

fn finish(world: &mut World, host: HostId, effect: &Effect) -> Done {
    if let Effect::Stop { container, .. } = effect {
        moves::write_at_shutdown(world, host, container);
    }
    let now = world.now;
    let engine = &mut world.host_mut(host).engine;
    let mut event = None;
    let mut of = |container: &String, emitted: Option<EngineEvent>| {
        event = emitted.map(|emitted| (container.clone(), emitted));
    };
    let result = match effect {
        Effect::Start { container, .. } => {
            engine.start(container, now).map(|emitted| of(container, emitted))
        }
        Effect::Stop { container, .. } => {
            of(container, engine.end(container, 143));
            Ok(())
        }
        Effect::Remove { container, .. } => {
            engine.remove(container).map(|emitted| of(container, emitted))
        }
        Effect::EnsureNetwork { plan, .. } => {
            engine.ensure_network(plan);
            Ok(())
        }
        Effect::EnsureVolume { plan, .. } => {
            engine.ensure_volume(plan.name.clone(), plan.labels.clone());
            Ok(())
        }
        Effect::RemoveNetwork { name, .. } => engine.remove_network(name),
        Effect::RemoveVolume { name, .. } => engine.remove_unused_volume(name),
        _ => Ok(()),
    };
    Done { input: finished(number(effect), result), event }
}

/// Returns the operation's ID. Effects without one are never sent to the engine.
fn number(effect: &Effect) -> OpId {
    effect.op().expect("every engine effect has an operation ID")
}

fn finished(op: OpId, result: Result<(), EngineFault>) -> Input {
    Input::Finished { op, result }
}

fn facts(engine: &Engine) -> EngineFacts {
    EngineFacts {
        has_live_restore: engine.has_live_restore,
        started_at_ms: engine.started_at_ms,
        booted_at_ms: engine.booted_at_ms,
        version: "20.10.24".to_owned(),
        api: "1.41".to_owned(),
        platform: Platform { os: "linux".to_owned(), arch: "amd64".to_owned() },
        capacity: Capacity { cpu_milli: 4_000, memory: 8 << 30, ..Capacity::default() },
        volume_drivers: vec!["local".to_owned()],
        runtimes: vec!["runc".to_owned()],
    }
}
