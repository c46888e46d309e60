//! Faults of engines and containers: restarts, hangs, long outages, reboots and pauses.

use super::World;
use crate::clock::START;
use crate::engine::Mode;
use crate::event::{EngineTransition, Event, HostId};
use crate::kernel::Kernel;
use crate::queue::{MILLI, Micros, SECOND};
use crate::{moves, phase, rescue};
use jaco_runtime_core::{EngineEvent, Health, Input};
use jaco_wiring::Delivery;

/// Time after which a daemon detects a hung engine.
const PING_LIMIT: Micros = 10 * SECOND;

/// Longer than any run.
pub(crate) const FOREVER: Micros = 3_600 * SECOND;

impl World {
    /// Stops the engine for `time`, by SIGTERM or SIGKILL. Containers outlive a killed engine, and
    /// one with live-restore. The others are signalled and exit with 0.
    pub(crate) fn stop_engine(&mut self, host: HostId, time: Micros) {
        if self.dead_engine == Some(host) {
            return;
        }
        let is_killed = self.random.chance(300);
        let engine = &mut self.host_mut(host).engine;
        let is_up = engine.mode == Mode::Up;
        let ends = is_up && !is_killed && !engine.has_live_restore;
        let ended = if ends { engine.end_all(0) } else { Vec::new() };
        // The event stream may break before the containers end.
        for container in ended {
            let events = [EngineEvent::Signalled, EngineEvent::Died { exit_code: 0 }];
            for event in events.into_iter().take([0, 1, 2][self.random.weighted(&[2, 1, 2])]) {
                self.tell_runtime(host, 0, Input::Event { container: container.clone(), event });
            }
        }
        take_engine_down(self, host, time);
    }

    /// Makes the engine queue operations without responding for `time`.
    pub(crate) fn hang_engine(&mut self, host: HostId, time: Micros) {
        let this = self.host_mut(host);
        if this.engine.mode != Mode::Up {
            return;
        }
        this.engine.mode = Mode::Hung;
        this.engine_serial += 1;
        self.schedule_transition(host, PING_LIMIT, EngineTransition::HangDetected);
        self.schedule_transition(host, time, EngineTransition::Up);
    }

    /// Stops or hangs an engine beyond the end of the other faults, until its replicas have left.
    pub(crate) fn lose_engine(&mut self, host: HostId) {
        if self.dead_engine.is_some() {
            return;
        }
        if self.random.chance(300) && self.host(host).engine.mode == Mode::Up {
            self.hang_engine(host, FOREVER);
        } else {
            self.stop_engine(host, FOREVER);
        }
        self.dead_engine = Some(host);
        phase::prolong_chaos(self, 5, 20);
    }

    /// Restarts a host. Its containers are signalled and exit with 0, and its kernel loses the
    /// firewall, the tunnel, and changes to files that were not synced.
    pub(crate) fn reboot(&mut self, host: HostId) {
        if self.dead_engine == Some(host) || self.host(host).process.is_none() {
            return;
        }
        cut_power(self, host);
        let delay = self.random.between(SECOND, 2 * SECOND);
        take_engine_down(self, host, delay);
        let delay = self.random.between(SECOND, 6 * SECOND);
        self.boot_after(host, delay);
    }

    /// Like [`World::reboot`], but nothing starts again by itself.
    pub(crate) fn power_off(&mut self, host: HostId) {
        rescue::turn_off(self, host);
        cut_power(self, host);
        take_engine_down(self, host, FOREVER);
    }

    /// Pauses a container for a while, preferably one with a health check.
    pub(crate) fn pause_container(&mut self, host: HostId) {
        let engine = &self.host(host).engine;
        let checked = engine
            .containers()
            .find(|container| container.running && container.health != Health::None);
        let ids = checked.map_or_else(|| engine.running(), |facts| vec![facts.id.clone()]);
        let Some(container) = self.random.pick(&ids) else { return };
        self.set_paused(host, container.clone(), true);
        let time = self.random.between(200 * MILLI, 15 * SECOND);
        self.after(time, Event::Unpause(host, container));
    }

    pub(crate) fn set_paused(&mut self, host: HostId, container: String, is_paused: bool) {
        if let Some(event) = self.hosts[host.0].engine.set_paused(&container, is_paused, self.now) {
            self.announce(host, container, event);
        }
    }

    pub(crate) fn schedule_transition(
        &mut self,
        host: HostId,
        delay: Micros,
        transition: EngineTransition,
    ) {
        let serial = self.host(host).engine_serial;
        self.after(delay, Event::EngineTransition { host, serial, transition });
    }

    pub(crate) fn transition_engine(
        &mut self,
        host: HostId,
        serial: u64,
        transition: EngineTransition,
    ) {
        let now = self.now;
        let this = self.host_mut(host);
        if this.engine_serial != serial || this.engine.mode == Mode::Up {
            return;
        }
        match transition {
            EngineTransition::HangDetected => {
                this.connection += 1;
                this.is_disconnected = true;
                self.tell_runtime(
                    host,
                    0,
                    Input::EngineDown {
                        reason: "no answer for 10 s".to_owned(),
                        lacks_descriptors: false,
                    },
                );
            }
            EngineTransition::Up => {
                this.engine.resume(now);
                for operation in std::mem::take(&mut this.hung) {
                    self.complete_engine_op(&operation, false);
                }
                if self.host(host).is_disconnected {
                    self.connect_engine(host);
                }
            }
        }
    }

    pub(crate) fn tell_runtime(&mut self, host: HostId, delay: Micros, input: Input) {
        let incarnation = self.host(host).current_incarnation();
        self.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Runtime(input))));
    }
}

fn take_engine_down(world: &mut World, host: HostId, time: Micros) {
    let this = world.host_mut(host);
    this.engine.mode = Mode::Down;
    this.engine_serial += 1;
    this.connection += 1;
    this.is_disconnected = true;
    this.hung.clear();
    world.tell_runtime(
        host,
        MILLI,
        Input::EngineDown { reason: "connection reset".to_owned(), lacks_descriptors: false },
    );
    world.schedule_transition(host, time, EngineTransition::Up);
}

fn cut_power(world: &mut World, host: HostId) {
    crate::standbys::note_power_cut(world, host);
    world.kill(host);
    moves::lose_unsynced_files(world, host);
    let now = world.now;
    let this = world.host_mut(host);
    this.engine.end_all(0);
    this.engine.booted_at_ms = START + now / 1_000 + 1;
    this.kernel = Kernel::new();
    this.proxies.running.clear();
    this.port.addresses.clear();
    this.kill_list.clear();
    this.hold_notes.clear();
}
