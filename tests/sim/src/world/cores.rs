//! Drives one daemon's cores and routes their effects through the wiring, like the daemon's hub.

use super::{World, lineages};
use crate::check::{self, check_reserves};
use crate::cores::{ACME, RAFT};
use crate::event::{Event, HostId};
use crate::queue::MILLI;
use crate::trace_format;
use jaco_ingress_core::IngressCore;
use jaco_kit_core::{Core, Mono, Now};
use jaco_raft_core::Effect;
use jaco_wiring::{Delivery, Routed, Step};

/// Steps between two runs of the expensive raft invariant checks.
const CHECK_EVERY: u64 = 16;

/// More timer wakeups than this at one instant count as a busy loop.
const WAKES_MAX: u32 = 100;

impl World {
    /// Queues an input for a core and runs the daemon.
    pub(crate) fn deliver(&mut self, host: HostId, delivery: Delivery) {
        if let Some(process) = self.process_mut(host) {
            process.cores.push(delivery);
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
            let Some(process) = self.process_mut(host) else { return };
            // The next core is chosen at random, to model actors that share a thread.
            let shells = process.cores.all().into_iter().enumerate();
            let busy: Vec<usize> =
                shells.filter(|(_, shell)| shell.has_input()).map(|(at, _)| at).collect();
            if let Some(core) = self.random.pick(&busy) {
                step(self, host, core);
            } else if !wake(self, host) {
                break;
            } else {
                wakes += 1;
                if wakes > WAKES_MAX {
                    report_stuck_timer(self, host);
                }
            }
        }
        arm(self, host);
    }

    /// Reports the index of the proxy's table. The ACME core gets it at once, because a turn of
    /// [`World::run_daemon`] would shift all later draws.
    pub(super) fn confirm_table(&mut self, host: HostId, index: u64) {
        let now = self.clock(host);
        let Some(process) = self.process_mut(host) else { return };
        let steps = process.member.proxy_confirmed(index);
        let is_for_acme = |step: &Step| match step {
            Step::Deliver(delivery) => matches!(**delivery, Delivery::Acme(_)),
            Step::Io(_) => false,
        };
        let concerns_acme = steps.iter().any(is_for_acme);
        self.run_steps(host, now, steps);
        if concerns_acme {
            step(self, host, ACME);
        }
    }

    /// Like [`World::run_daemon`], but draws nothing if no core has an input.
    pub(super) fn run_daemon_if_busy(&mut self, host: HostId) {
        let Some(process) = self.process_mut(host) else { return };
        if process.cores.all().iter().any(|shell| shell.has_input()) {
            self.run_daemon(host);
        } else {
            arm(self, host);
        }
    }

    /// Executes the wiring's steps in order. A delivery is only queued.
    pub(crate) fn run_steps(&mut self, host: HostId, now: Now, steps: Vec<Step>) {
        let incarnation = self.host(host).current_incarnation();
        for step in steps {
            // An earlier step may have stopped the daemon.
            let Some(process) = self.alive_mut(incarnation) else { return };
            match step {
                Step::Deliver(delivery) => process.cores.push(*delivery),
                Step::Io(io) => self.io(host, now, io),
            }
        }
    }
}

/// Passes the next input to the core at this position, or wakes it if there is none.
fn step(world: &mut World, host: HostId, core: usize) {
    let now = world.clock(host);
    let World { hosts, trace, now: at, .. } = world;
    let Some(process) = hosts[host.0].process.as_deref_mut() else { return };
    process.steps += 1;
    if core == RAFT {
        let raft = &mut process.cores.raft;
        let effects = match raft.pop() {
            Some(input) => {
                let numbers = [1, host.number(), trace_format::input_number(&input)];
                trace.note(*at, &numbers, || format!("{host} {}", trace_format::describe(&input)));
                raft.core.step(now, input)
            }
            None => raft.core.wake(now),
        };
        return handle_raft_effects(world, host, now, effects);
    }
    let cluster_now = process.member.cluster_now(now);
    let shell = &mut *process.cores.all()[core];
    if shell.has_input() {
        trace.note(*at, &[1, host.number(), core as u64], || {
            format!("{host} {}", shell.describe_input())
        });
    }
    let is_ingress = shell.name() == IngressCore::NAME;
    let steps = shell.run(&mut process.member, now, cluster_now);
    if is_ingress {
        check_reserves(world, host);
    }
    world.run_steps(host, now, steps);
}

/// Wakes the first core whose timer is due. Returns false if there is none.
fn wake(world: &mut World, host: HostId) -> bool {
    let now = world.clock(host);
    let Some(process) = world.process_mut(host) else { return false };
    let is_due = |at: Option<Mono>| at.is_some_and(|at| at <= now.mono);
    if let Some(core) = process.cores.all().iter().position(|shell| is_due(shell.deadline())) {
        step(world, host, core);
    } else if is_due(process.member.deadline()) {
        let steps = process.member.wake(now);
        world.run_steps(host, now, steps);
    } else {
        return false;
    }
    true
}

/// Reports a timer that is still due after its wakeup, which would make a real daemon spin.
fn report_stuck_timer(world: &mut World, host: HostId) {
    let now = world.clock(host).mono;
    let Some(process) = world.process_mut(host) else { return };
    let timers = process.cores.all().map(|shell| (shell.name(), shell.deadline()));
    let mut timers = timers.into_iter().chain([("member", process.member.deadline())]);
    let late = timers.find(|(_, at)| at.is_some_and(|at| at <= now));
    world.violate(format!("{host}: a timer is stuck at {now:?}: {late:?}"));
}

/// Schedules one alarm for the earliest deadline of all cores.
fn arm(world: &mut World, host: HostId) {
    let from = world.now;
    let this = world.host_mut(host);
    let Some(process) = this.process.as_deref_mut() else { return };
    let deadlines = process.cores.all().map(|shell| shell.deadline());
    let next = deadlines.into_iter().chain([process.member.deadline()]).flatten().min();
    let at = next.map(|mono| this.clock.when(mono, from));
    let old = process.alarm;
    if old.map(|key| key.at()) == at && old.is_some_and(|key| key.at() > from) {
        return;
    }
    process.alarm = None;
    let incarnation = this.current_incarnation();
    if let Some(old) = old {
        world.queue.cancel(old);
    }
    if let Some(at) = at {
        let key = world.queue.push(at, Event::Alarm(incarnation));
        if let Some(process) = world.process_mut(host) {
            process.alarm = Some(key);
        }
    }
}

fn handle_raft_effects(world: &mut World, host: HostId, now: Now, effects: Vec<Effect>) {
    let incarnation = world.host(host).current_incarnation();
    for effect in effects {
        let at = world.now;
        let number = trace_format::effect_number(&effect);
        world.trace.note(at, &[2, host.number(), number], || {
            format!("{host}   raft: {}", trace_format::effect(&effect))
        });
        lineages::with_ledger_of(world, host, |world| {
            check::before_raft_effect(world, host, &effect)
        });
        let changes_state = matches!(effect, Effect::Apply(_) | Effect::Restore { .. });
        let restored = match &effect {
            Effect::Restore { at, .. } => Some(at.index),
            _ => None,
        };
        let Some(process) = world.alive_mut(incarnation) else { return };
        let steps = process.member.from_raft(now, effect);
        if changes_state {
            check::state_changed(world, host);
        }
        world.run_steps(host, now, steps);
        if let Some(index) = restored {
            world.snapshot_installed(host, index);
        }
    }
    check_process(world, host);
}

fn check_process(world: &mut World, host: HostId) {
    let Some(process) = world.process_mut(host) else { return };
    if process.steps % CHECK_EVERY == 0 {
        process.cores.raft.core.check_invariants();
    }
}
