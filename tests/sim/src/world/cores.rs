//! Drives one daemon's cores and routes their effects through the wiring, like the daemon's hub.

use super::World;
use crate::event::{Event, HostId};
use crate::queue::MILLI;
use crate::trace_format;
use jaco_kit_core::{Core, Now};
use jaco_raft_core::Effect;
use jaco_wiring::{Delivery, Step};

/// Steps between two runs of the expensive raft invariant checks.
const CHECK_EVERY: u64 = 16;

/// More timer wakeups than this at one instant count as a busy loop.
const WAKES_MAX: u32 = 100;

impl World {
    /// Queues an input for a core and runs the daemon.
    pub(crate) fn deliver(&mut self, host: HostId, delivery: Delivery) {
        if let Some(process) = self.process_mut(host) {
            process.mailboxes.push(delivery);
        }
        self.run_daemon(host);
    }

    /// Runs a daemon until its mailboxes are empty and no timer is due.
    pub(crate) fn run_daemon(&mut self, host: HostId) {
        let mut wakes = 0;
        while self.violation.is_none() && self.host(host).paused_until.is_none() {
            // Occasionally simulate preemption by another process.
            if self.random.chance(1) && self.random.chance(300) {
                let pause = self.random.between(1, 40) * MILLI;
                self.pause(host, pause);
                break;
            }
            let World { hosts, random, .. } = self;
            let Some(process) = hosts[host.0].process.as_deref_mut() else { return };
            if let Some(delivery) = process.mailboxes.pop(random) {
                self.step(host, delivery);
            } else if !self.wake(host) {
                break;
            } else {
                wakes += 1;
                if wakes > WAKES_MAX {
                    self.report_stuck_timer(host);
                }
            }
        }
        self.arm(host);
    }

    fn step(&mut self, host: HostId, delivery: Delivery) {
        let now = self.clock(host);
        let number = trace_format::delivery_number(&delivery);
        let at = self.now;
        self.trace.note(at, &[1, host.number(), number], || {
            format!("{host} {}", trace_format::describe(&delivery))
        });
        let Some(process) = self.process_mut(host) else { return };
        process.steps += 1;
        match delivery {
            Delivery::Raft(input) => {
                let effects = process.raft.step(now, input);
                self.handle_raft_effects(host, now, effects);
            }
            Delivery::Scheduler(input) => {
                let effects = process.scheduler.step(process.cluster_now(now), input);
                self.handle_scheduler_effects(host, now, effects);
            }
            Delivery::Runtime(input) => {
                let effects = process.runtime.step(now, input);
                self.handle_runtime_effects(host, now, effects);
            }
            Delivery::Liveness(input) => {
                let effects = process.liveness.step(now, input);
                self.handle_liveness_effects(host, now, effects);
            }
            Delivery::Firewall(input) => {
                let effects = process.firewall.step(now, input);
                self.handle_firewall_effects(host, now, effects);
            }
            Delivery::Dns(input) => {
                let effects = process.dns.step(now, input);
                self.handle_dns_effects(host, now, effects);
            }
            Delivery::Acme(input) => {
                let effects = process.acme.step(process.cluster_now(now), input);
                self.handle_acme_effects(host, now, effects);
            }
            Delivery::Ingress(input) => {
                let effects = process.ingress.step(now, input);
                self.handle_ingress_effects(host, now, effects);
            }
            Delivery::Netmesh(input) => {
                let effects = process.netmesh.step(now, input);
                self.handle_netmesh_effects(host, now, effects);
            }
        }
    }

    /// Wakes the first core whose timer is due. Returns false if there is none.
    fn wake(&mut self, host: HostId) -> bool {
        let now = self.clock(host);
        let Some(process) = self.process_mut(host) else { return false };
        let is_due = |at: Option<jaco_kit_core::Mono>| at.is_some_and(|at| at <= now.mono);
        if is_due(process.raft.deadline()) {
            let effects = process.raft.wake(now);
            self.handle_raft_effects(host, now, effects);
        } else if is_due(process.scheduler.deadline()) {
            let effects = process.scheduler.wake(process.cluster_now(now));
            self.handle_scheduler_effects(host, now, effects);
        } else if is_due(process.runtime.deadline()) {
            let effects = process.runtime.wake(now);
            self.handle_runtime_effects(host, now, effects);
        } else if is_due(process.liveness.deadline()) {
            let effects = process.liveness.wake(now);
            self.handle_liveness_effects(host, now, effects);
        } else if is_due(process.firewall.deadline()) {
            let effects = process.firewall.wake(now);
            self.handle_firewall_effects(host, now, effects);
        } else if is_due(process.dns.deadline()) {
            let effects = process.dns.wake(now);
            self.handle_dns_effects(host, now, effects);
        } else if is_due(process.ingress.deadline()) {
            let effects = process.ingress.wake(now);
            self.handle_ingress_effects(host, now, effects);
        } else if is_due(process.acme.deadline()) {
            let effects = process.acme.wake(process.cluster_now(now));
            self.handle_acme_effects(host, now, effects);
        } else if is_due(process.netmesh.deadline()) {
            let effects = process.netmesh.wake(now);
            self.handle_netmesh_effects(host, now, effects);
        } else if is_due(process.member.deadline()) {
            let steps = process.member.wake(now);
            self.run_steps(host, now, steps);
        } else {
            return false;
        }
        true
    }

    /// Reports a timer that is still due after its wakeup, which would make a real daemon spin.
    fn report_stuck_timer(&mut self, host: HostId) {
        let now = self.clock(host).mono;
        let Some(process) = self.process_mut(host) else { return };
        let timers = [
            ("raft", process.raft.deadline()),
            ("scheduler", process.scheduler.deadline()),
            ("runtime", process.runtime.deadline()),
            ("liveness", process.liveness.deadline()),
            ("firewall", process.firewall.deadline()),
            ("dns", process.dns.deadline()),
            ("ingress", process.ingress.deadline()),
            ("acme", process.acme.deadline()),
            ("netmesh", process.netmesh.deadline()),
            ("member", process.member.deadline()),
        ];
        let late = timers.iter().find(|(_, at)| at.is_some_and(|at| at <= now));
        self.violate(format!("{host}: a timer is stuck at {now:?}: {late:?}"));
    }

    /// Schedules one alarm for the earliest deadline of all cores.
    fn arm(&mut self, host: HostId) {
        let from = self.now;
        let this = self.host_mut(host);
        let Some(process) = this.process.as_deref_mut() else { return };
        let deadlines = [
            process.raft.deadline(),
            process.scheduler.deadline(),
            process.runtime.deadline(),
            process.liveness.deadline(),
            process.firewall.deadline(),
            process.dns.deadline(),
            process.ingress.deadline(),
            process.acme.deadline(),
            process.netmesh.deadline(),
            process.member.deadline(),
        ];
        let next = deadlines.into_iter().flatten().min();
        let at = next.map(|mono| this.clock.when(mono, from));
        let old = process.alarm;
        if old.map(|key| key.at()) == at && old.is_some_and(|key| key.at() > from) {
            return;
        }
        process.alarm = None;
        let incarnation = this.current_incarnation();
        if let Some(old) = old {
            self.queue.cancel(old);
        }
        if let Some(at) = at {
            let key = self.queue.push(at, Event::Alarm(incarnation));
            if let Some(process) = self.process_mut(host) {
                process.alarm = Some(key);
            }
        }
    }

    fn handle_raft_effects(&mut self, host: HostId, now: Now, effects: Vec<Effect>) {
        let incarnation = self.host(host).current_incarnation();
        for effect in effects {
            let at = self.now;
            let number = trace_format::effect_number(&effect);
            self.trace.note(at, &[2, host.number(), number], || {
                format!("{host}   raft: {}", trace_format::effect(&effect))
            });
            self.before_raft_effect(host, &effect);
            let changes_state = matches!(effect, Effect::Apply(_) | Effect::Restore { .. });
            let restored = match &effect {
                Effect::Restore { at, .. } => Some(at.index),
                _ => None,
            };
            let Some(process) = self.alive_mut(incarnation) else { return };
            let steps = process.member.from_raft(now, effect);
            if changes_state {
                self.state_changed(host);
            }
            self.run_steps(host, now, steps);
            if let Some(index) = restored {
                self.snapshot_installed(host, index);
            }
        }
        self.check_process(host);
    }

    fn handle_scheduler_effects(
        &mut self,
        host: HostId,
        now: Now,
        effects: Vec<jaco_scheduler::Effect>,
    ) {
        for effect in effects {
            let Some(process) = self.process_mut(host) else { return };
            let steps = process.member.from_scheduler(now, effect);
            self.run_steps(host, now, steps);
        }
        if let Some(process) = self.process_mut(host) {
            process.scheduler.check_invariants();
        }
    }

    fn handle_runtime_effects(
        &mut self,
        host: HostId,
        now: Now,
        effects: Vec<jaco_runtime_core::Effect>,
    ) {
        for effect in effects {
            let Some(process) = self.process_mut(host) else { return };
            let steps = process.member.from_runtime(now, effect);
            self.run_steps(host, now, steps);
        }
        if let Some(process) = self.process_mut(host) {
            process.runtime.check_invariants();
        }
    }

    pub(crate) fn handle_liveness_effects(
        &mut self,
        host: HostId,
        now: Now,
        effects: Vec<jaco_liveness_core::Effect>,
    ) {
        for effect in effects {
            let Some(process) = self.process_mut(host) else { return };
            let steps = process.member.from_liveness(now, effect);
            self.run_steps(host, now, steps);
        }
        if let Some(process) = self.process_mut(host) {
            process.liveness.check_invariants();
        }
    }

    fn handle_firewall_effects(
        &mut self,
        host: HostId,
        now: Now,
        effects: Vec<jaco_firewall_core::Effect>,
    ) {
        for effect in effects {
            let Some(process) = self.process_mut(host) else { return };
            let steps = process.member.from_firewall(now, effect);
            self.run_steps(host, now, steps);
        }
        if let Some(process) = self.process_mut(host) {
            process.firewall.check_invariants();
        }
    }

    fn handle_dns_effects(&mut self, host: HostId, now: Now, effects: Vec<jaco_dns_core::Effect>) {
        for effect in effects {
            let Some(process) = self.process_mut(host) else { return };
            let steps = process.member.from_dns(effect);
            self.run_steps(host, now, steps);
        }
        if let Some(process) = self.process_mut(host) {
            process.dns.check_invariants();
        }
    }

    fn handle_ingress_effects(
        &mut self,
        host: HostId,
        now: Now,
        effects: Vec<jaco_ingress_core::Effect>,
    ) {
        for effect in effects {
            let Some(process) = self.process_mut(host) else { return };
            let steps = process.member.from_ingress(effect);
            self.run_steps(host, now, steps);
        }
        if let Some(process) = self.process_mut(host) {
            process.ingress.check_invariants();
        }
    }

    fn handle_acme_effects(
        &mut self,
        host: HostId,
        now: Now,
        effects: Vec<jaco_acme_core::Effect>,
    ) {
        for effect in effects {
            let Some(process) = self.process_mut(host) else { return };
            let steps = process.member.from_acme(now, effect);
            self.run_steps(host, now, steps);
        }
    }

    fn handle_netmesh_effects(
        &mut self,
        host: HostId,
        now: Now,
        effects: Vec<jaco_netmesh_core::Effect>,
    ) {
        for effect in effects {
            let Some(process) = self.process_mut(host) else { return };
            let steps = process.member.from_netmesh(effect);
            self.run_steps(host, now, steps);
        }
        if let Some(process) = self.process_mut(host) {
            process.netmesh.check_invariants();
        }
    }

    /// Executes the wiring's steps in order. A delivery is only queued.
    pub(crate) fn run_steps(&mut self, host: HostId, now: Now, steps: Vec<Step>) {
        let incarnation = self.host(host).current_incarnation();
        for step in steps {
            // An earlier step may have stopped the daemon.
            let Some(process) = self.alive_mut(incarnation) else { return };
            match step {
                Step::Deliver(delivery) => {
                    let delivery = process.stamp(now, *delivery);
                    process.mailboxes.push(delivery);
                }
                Step::Io(io) => self.io(host, now, io),
            }
        }
    }

    fn check_process(&mut self, host: HostId) {
        let Some(process) = self.process_mut(host) else { return };
        if process.steps % CHECK_EVERY == 0 {
            process.raft.check_invariants();
        }
    }
}
