//! The simulated engine driver. Each operation gets exactly one reply, unless its connection is
//! lost.

use super::World;
use crate::data_moves::SLOW_STOP;
use crate::engine::{Mode, transient_error};
use crate::event::{EngineOp, EngineTransition, Event, HostId, Incarnation};
use crate::queue::{MILLI, Micros, SECOND};
use jaco_kit_core::{Mono, Now, OpId};
use jaco_model::entity::{Capacity, Platform};
use jaco_runtime_core::{
    Effect, EngineEvent, EngineFacts, ExecOutcome, Input, PullFault, PullReason,
};
use jaco_wiring::Delivery;
use std::collections::BTreeMap;

/// Time after which a daemon detects a hung engine.
const PING_LIMIT: Micros = 10 * SECOND;

/// The reply to an operation, and the engine event that it caused.
struct Done {
    input: Input,
    event: Option<(String, EngineEvent)>,
}

impl World {
    /// Sends an operation to the engine.
    pub(crate) fn send_engine_op(&mut self, incarnation: Incarnation, effect: Effect) {
        self.check_firewall_before_start(incarnation.host, &effect);
        let delay = self.engine_delay(&effect);
        let connection = self.host(incarnation.host).connection;
        self.after(delay, Event::Engine(Box::new(EngineOp { incarnation, connection, effect })));
    }

    fn engine_delay(&mut self, effect: &Effect) -> Micros {
        let usual = match self.random.weighted(&[80, 15, 2]) {
            0 => self.random.between(MILLI, 20 * MILLI),
            1 => self.random.between(50 * MILLI, 500 * MILLI),
            _ => self.random.between(SECOND, 4 * SECOND),
        };
        match effect {
            Effect::Pull { .. } if self.random.chance(300) => {
                usual + self.random.between(100 * MILLI, 3 * SECOND)
            }
            Effect::Stop { grace, .. } if *grace == SLOW_STOP || self.random.chance(100) => {
                usual + self.random.below(grace.0 * 1_000)
            }
            _ => usual,
        }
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

    fn complete_engine_op(&mut self, operation: &EngineOp, is_down: bool) {
        let host = operation.incarnation.host;
        let fails = is_down || self.random.chance(self.plan.engine_faults);
        self.check_engine_op(operation);
        let Done { input, event } = self.execute(host, &operation.effect, fails);
        let is_connected = self.host(host).connection == operation.connection;
        if let Some((container, event)) = event {
            let has_started = event == EngineEvent::Started;
            self.announce(host, container.clone(), event);
            if has_started {
                self.started(host, container);
            }
        }
        if is_connected {
            self.after(
                0,
                Event::Deliver(operation.incarnation, Box::new(Delivery::Runtime(input))),
            );
        }
    }

    fn started(&mut self, host: HostId, container: String) {
        self.run_watchdogs();
        self.check_stateful();
        self.check_one_writer(host, &container);
        let this = self.host_mut(host);
        if let Some(left) = this.crashes.checked_sub(1) {
            this.crashes = left;
            self.end_process(host, container, 1);
        }
    }

    pub(crate) fn end_process(&mut self, host: HostId, container: String, code: i64) {
        if let Some(event) = self.host_mut(host).engine.end(&container, code) {
            self.announce(host, container, event);
        }
    }

    pub(crate) fn set_kill_list(&mut self, host: HostId, now: Now, list: BTreeMap<String, Mono>) {
        let true_time = |at: Mono| self.now + at.0.saturating_sub(now.mono.0) * MILLI;
        let list = list.into_iter().map(|(container, at)| (container, true_time(at))).collect();
        self.host_mut(host).kill_list = list;
    }

    /// Kills the containers whose lease has expired, whatever daemons and engines do.
    pub(crate) fn run_watchdogs(&mut self) {
        let mut expired = Vec::new();
        for host in self.hosts.iter().filter(|_| self.has_watchdogs()) {
            let due = host.kill_list.iter().filter(|(_, deadline)| **deadline <= self.now);
            expired.extend(due.map(|(container, _)| (host.id, container.clone())));
        }
        for (host, container) in expired {
            self.end_process(host, container, 137);
        }
    }

    fn has_watchdogs(&self) -> bool {
        self.plan.bug.is_none_or(|bug| bug.name() != "no-watchdog")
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

    fn execute(&mut self, host: HostId, effect: &Effect, fails: bool) -> Done {
        let engine = &mut self.host_mut(host).engine;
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
            Effect::CountConnections { op, .. } => quiet(Input::Counted { op: *op, result: Ok(0) }),
            Effect::ListPorts { op, .. } => {
                quiet(Input::PortsListed { op: *op, result: Ok([80].into()) })
            }
            Effect::Probe { op, .. } => quiet(Input::Probed { op: *op, result: Ok(()) }),
            other if fails => quiet(finished(number(other), Err(failed("order")))),
            other => self.finish(host, other),
        }
    }

    fn finish(&mut self, host: HostId, effect: &Effect) -> Done {
        let now = self.now;
        let engine = &mut self.host_mut(host).engine;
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
            Effect::RemoveVolume { name, .. } => {
                engine.remove_volume(name);
                Ok(())
            }
            _ => Ok(()),
        };
        Done { input: finished(number(effect), result), event }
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
            let input = Input::EngineDown { reason: "no answer".to_owned() };
            self.after(0, Event::Deliver(incarnation, Box::new(Delivery::Runtime(input))));
        }
    }

    /// Completes a connection attempt, unless the connection was lost in the meantime.
    pub(crate) fn engine_reached(&mut self, host: HostId, connection: u64) {
        if self.host(host).connection == connection {
            self.deliver(host, Delivery::Runtime(Input::EngineUp(facts())));
        }
    }

    /// Restarts the engine, with live-restore half of the time.
    pub(crate) fn restart_engine(&mut self, host: HostId, time: Micros) {
        let ends = self.random.chance(500);
        let this = self.host_mut(host);
        if ends {
            this.engine.end_all();
        }
        this.engine.mode = Mode::Down;
        this.engine_serial += 1;
        this.connection += 1;
        this.is_disconnected = true;
        this.hung.clear();
        let (serial, incarnation) = (this.engine_serial, this.current_incarnation());
        let input = Input::EngineDown { reason: "connection reset".to_owned() };
        self.after(MILLI, Event::Deliver(incarnation, Box::new(Delivery::Runtime(input))));
        self.after(
            time,
            Event::EngineTransition { host, serial, transition: EngineTransition::Up },
        );
    }

    /// Makes the engine queue operations without responding for `time`.
    pub(crate) fn hang_engine(&mut self, host: HostId, time: Micros) {
        let this = self.host_mut(host);
        this.engine.mode = Mode::Hung;
        this.engine_serial += 1;
        let serial = this.engine_serial;
        if time > PING_LIMIT {
            self.after(
                PING_LIMIT,
                Event::EngineTransition {
                    host,
                    serial,
                    transition: EngineTransition::HangDetected,
                },
            );
        }
        self.after(
            time,
            Event::EngineTransition { host, serial, transition: EngineTransition::Up },
        );
    }

    pub(crate) fn transition_engine(
        &mut self,
        host: HostId,
        serial: u64,
        transition: EngineTransition,
    ) {
        let this = self.host_mut(host);
        if this.engine_serial != serial {
            return;
        }
        let incarnation = this.current_incarnation();
        match transition {
            EngineTransition::HangDetected => {
                this.connection += 1;
                this.is_disconnected = true;
                let input = Input::EngineDown { reason: "no answer for 10 s".to_owned() };
                self.after(0, Event::Deliver(incarnation, Box::new(Delivery::Runtime(input))));
            }
            EngineTransition::Up => {
                this.engine.mode = Mode::Up;
                for operation in std::mem::take(&mut this.hung) {
                    self.complete_engine_op(&operation, false);
                }
                if self.host(host).is_disconnected {
                    self.connect_engine(host);
                }
            }
        }
    }
}

/// Returns the operation's ID. Effects without one are never sent to the engine.
fn number(effect: &Effect) -> OpId {
    effect.op().expect("every engine effect has an operation ID")
}

fn finished(op: OpId, result: Result<(), jaco_runtime_core::EngineFault>) -> Input {
    Input::Finished { op, result }
}

/// Returns the facts that every simulated engine reports.
pub(crate) fn facts() -> EngineFacts {
    EngineFacts {
        version: "20.10.24".to_owned(),
        api: "1.41".to_owned(),
        platform: Platform { os: "linux".to_owned(), arch: "amd64".to_owned() },
        capacity: Capacity { cpu_milli: 4_000, memory: 8 << 30, ..Capacity::default() },
        volume_drivers: vec!["local".to_owned()],
        runtimes: vec!["runc".to_owned()],
    }
}
