//! The simulated driver of a daemon's [`Controller`], the faults of proxies, and invariant 128.
//!
//! It draws only from `proxy_random`, so it changes the rest of a run only by delaying an ACME token.
//! For the same reason `network_drivers` answers the ingress core, which never gets `ProxyLost`.

use super::World;
use crate::bug::Bug;
use crate::event::{Event, HostId};
use crate::host::Host;
use crate::phase::Phase;
use crate::proxies::{Proxies, Proxy};
use crate::queue::{MILLI, Micros, SECOND};
use jaco_acme_core::Call;
use jaco_ingress_core::{Effect, ListenKey, Table, TableDelta, TableOrigin};
use jaco_kit_core::Mono;
use jaco_proxy_core::{Controller, DaemonId, Pid, Step};
use std::collections::BTreeSet;
use std::sync::Arc;

/// 10 s on the fastest clock.
const CATCH_UP: Micros = 9_900 * MILLI;

/// A daemon's child `proxy`.
#[derive(Debug, Default)]
pub(crate) struct ProxyDriver {
    /// `None` at the start and after a failure.
    controller: Option<Controller>,
    /// The newest table of the ingress core, and the time of its first.
    table: Option<Arc<Table>>,
    first_table_at: Option<Micros>,
    listeners: BTreeSet<ListenKey>,
    unopened: BTreeSet<ListenKey>,
    confirmed: Option<TableOrigin>,
    highest_confirmed: u64,
    /// The time of the next step. Earlier events are outdated.
    due: Micros,
    is_waiting: bool,
}

/// Starts the driver of a new daemon, which is often another build.
pub(super) fn start_proxy_driver(world: &mut World, host: HostId) {
    if has_proxy_fault(world, 400) {
        world.host_mut(host).proxies.identity = world.proxy_random.below(3);
    }
    world.confirm_table(host, 0);
    schedule_proxy_step(world, host, 0);
}

/// Leaves an effect of the ingress core for the controller.
pub(super) fn pass_to_proxy(world: &mut World, host: HostId, effect: &Effect) {
    let now = world.now;
    let Some(process) = world.process_mut(host) else { return };
    let driver = &mut process.proxy;
    match effect {
        Effect::Serve(table) => {
            driver.table = Some(table.clone());
            driver.first_table_at.get_or_insert(now);
        }
        Effect::Listen { key, .. } => {
            driver.listeners.insert(*key);
            driver.unopened.insert(*key);
        }
        Effect::Unlisten { key } => {
            driver.listeners.remove(key);
            driver.unopened.remove(key);
        }
        Effect::ReportListenErrors(_) | Effect::DialPeers { .. } => return,
    }
    if driver.is_waiting {
        schedule_proxy_step(world, host, 0);
    }
}

/// Performs one step. The daemon may end before the next.
pub(super) fn step_proxy_driver(world: &mut World, host: HostId) {
    let (at, now, bug) = (world.now, world.clock(host).mono, world.plan.bug);
    retire_unattended(world, host);
    let daemon = running_daemon(world.host(host));
    let Host { process: Some(process), proxies, .. } = &mut world.hosts[host.0] else { return };
    let alone_with = if process.member.state().nodes.len() == 1 { daemon } else { None };
    let driver = &mut process.proxy;
    if at < driver.due {
        return;
    }
    let controller = driver.controller.get_or_insert_with(|| take_over(proxies, now, bug));
    let is_taking_over = controller.served_table().is_none();
    let step = controller.next_step(now, driver.table.as_ref(), driver.unopened.iter().copied());
    if let Step::Wait(until) = step {
        return wait_for_proxy_step(world, host, until);
    }
    if !matches!(step, Step::Ping { .. }) {
        world.trace.note(at, &[40, host.number()], || format!("{host}   {}", describe(&step)));
    }
    let order = driver.check_order(&step, proxies, at);
    if let Step::Serve { pid, .. } | Step::Ping { pid, has_table: true } = &step
        && let Some(proxy) = active(proxies, *pid)
    {
        proxy.set_alone_with(alone_with);
    }
    let is_done = driver.perform(step, proxies, now, bug).is_some();
    let check = order.and_then(|()| proxies.check(now));
    world.require(check.map_err(|what| format!("{host}: {what}")));
    // The daemon's own crashes are too rare to meet each step of a takeover.
    let has_failed = !is_done || is_taking_over && has_proxy_fault(world, 40);
    let is_slow = has_failed || has_proxy_fault(world, if is_taking_over { 40 } else { 5 });
    let delay = if is_slow { world.proxy_random.between(100 * MILLI, SECOND) } else { 0 };
    schedule_proxy_step(world, host, delay);
    let Some(process) = world.process_mut(host) else { return };
    if let Some(index) = process.proxy.publish(has_failed) {
        world.confirm_table(host, index);
        world.run_daemon_if_busy(host);
    }
}

fn schedule_proxy_step(world: &mut World, host: HostId, delay: Micros) {
    let due = world.now + delay + world.proxy_random.between(50, 500);
    set_proxy_alarm(world, host, due, false);
}

fn wait_for_proxy_step(world: &mut World, host: HostId, until: Mono) {
    let due = world.host(host).clock.when(until, world.now);
    set_proxy_alarm(world, host, due, true);
}

fn set_proxy_alarm(world: &mut World, host: HostId, due: Micros, is_waiting: bool) {
    let Some(process) = world.process_mut(host) else { return };
    process.proxy.due = due;
    process.proxy.is_waiting = is_waiting;
    world.queue.push(due, Event::ProxyStep(world.host(host).current_incarnation()));
}

/// Lets the proxies of all hosts serve, retire, exit and die.
pub(crate) fn advance_proxies(world: &mut World) {
    for host in (0..world.hosts.len()).map(HostId) {
        retire_unattended(world, host);
        let now = world.clock(host).mono;
        if has_proxy_fault(world, 3) {
            let pids: Vec<Pid> = world.host(host).proxies.running.keys().copied().collect();
            let Some(pid) = world.proxy_random.pick(&pids) else { continue };
            world.trace.note(world.now, &[41, host.number()], || format!("{host} loses {pid:?}"));
            world.host_mut(host).proxies.running.remove(&pid);
        }
        let Host { proxies, process, .. } = &mut world.hosts[host.0];
        let mut check = proxies.serve_clients(now, &mut world.proxy_random);
        if process.is_some() {
            check = check.and(proxies.stop_surplus(now));
        }
        check = check.and(proxies.check(now));
        world.require(check.map_err(|what| format!("{host}: {what}")));
    }
}

fn retire_unattended(world: &mut World, host: HostId) {
    if world.plan.bug != Some(Bug::EndlessProxy) {
        let now = world.clock(host).mono;
        let daemon = running_daemon(world.host(host));
        world.host_mut(host).proxies.retire_unattended(now, daemon);
    }
}

fn running_daemon(host: &Host) -> Option<DaemonId> {
    host.process.is_some().then(|| DaemonId(host.current_incarnation().number))
}

fn has_proxy_fault(world: &mut World, per_mille: u64) -> bool {
    // A proxy that dies every minute could not judge its routes within two.
    world.phase == Phase::Chaos && world.networks.is_none() && world.proxy_random.chance(per_mille)
}

/// Invariant 124: a leader asks for no validation before its own proxy has had the token.
pub(super) fn check_token_confirmed(world: &mut World, host: HostId, call: &Call) {
    let Some(key) = world.acme_ca.token_of(call) else { return };
    let Some(process) = world.host(host).running() else { return };
    let token = process.member.state().challenge_tokens.get(&key);
    if token.is_some_and(|token| token.index > process.proxy.highest_confirmed) {
        world.violate(format!("invariant 124: the proxy of {host} lacks {key:?}"));
    }
}

impl ProxyDriver {
    pub(super) fn serving(&self) -> Option<Pid> {
        self.controller.as_ref()?.serving()
    }

    /// Invariant 128: a table is older than a proxy's only after the wait to catch up.
    fn check_order(&self, step: &Step, proxies: &Proxies, at: Micros) -> Result<(), String> {
        let Step::Serve { table, before, .. } = step else { return Ok(()) };
        if before.is_none() && self.first_table_at.is_some_and(|first| at >= first + CATCH_UP) {
            return Ok(());
        }
        let TableOrigin { epoch, index } = table.origin;
        let active = proxies.running.values().filter(|proxy| proxy.is_active());
        match active.filter_map(Proxy::origin).find(|had| had.epoch == epoch && had.index > index) {
            Some(had) => Err(format!("invariant 128: table {index} follows {}", had.index)),
            None => Ok(()),
        }
    }

    /// Returns `None` if the daemon's own proxy has ended or is retired.
    fn perform(
        &mut self,
        step: Step,
        proxies: &mut Proxies,
        now: Mono,
        bug: Option<Bug>,
    ) -> Option<()> {
        let controller = self.controller.as_mut()?;
        match step {
            Step::Start => controller.started(proxies.start(now)),
            Step::GiveSockets { pid, .. } | Step::ReplaceSockets(pid) => {
                active(proxies, pid)?;
            }
            Step::Serve { pid, table, before } => {
                let proxy = active(proxies, pid)?;
                let delta = TableDelta::between(before.as_deref(), &table);
                let received = delta.apply(&proxy.table.take().unwrap_or_default());
                proxy.holds.serve(now, &received);
                proxy.table = Some(received);
                proxy.record_contact(now, true);
                controller.replied(u64::from(proxy.has_listeners));
            }
            Step::Retire { .. } if bug == Some(Bug::UnretiredProxy) => {}
            Step::Retire { pid, .. } => {
                if let Some(proxy) = active(proxies, pid) {
                    proxy.life.retire(now);
                }
            }
            Step::Listen { pid, keys } => {
                active(proxies, pid)?.has_listeners = true;
                self.unopened.retain(|key| !keys.contains(key));
            }
            Step::Ping { pid, has_table } => {
                let proxy = active(proxies, pid)?;
                proxy.record_contact(now, has_table);
                controller.replied(u64::from(proxy.has_listeners));
            }
            Step::AddSockets(_) | Step::Wait(_) => {}
        }
        Some(())
    }

    /// Returns the index to confirm to the daemon, if there is a new one.
    fn publish(&mut self, has_failed: bool) -> Option<u64> {
        if has_failed {
            self.controller = None;
            self.confirmed = None;
            self.unopened.clone_from(&self.listeners);
            return Some(0);
        }
        let origin = self.controller.as_ref()?.served_table()?.origin;
        self.highest_confirmed = self.highest_confirmed.max(origin.index);
        (self.confirmed.replace(origin) != Some(origin)).then_some(origin.index)
    }
}

fn take_over(proxies: &Proxies, now: Mono, bug: Option<Bug>) -> Controller {
    let mut found = proxies.survey(now);
    if bug == Some(Bug::EarlyTable) {
        found.iter_mut().for_each(|(_, _, status)| status.table = None);
    }
    Controller::new(&proxies.identity.to_string(), &found)
}

fn active(proxies: &mut Proxies, pid: Pid) -> Option<&mut Proxy> {
    proxies.running.get_mut(&pid).filter(|proxy| proxy.is_active())
}

fn describe(step: &Step) -> String {
    match step {
        Step::GiveSockets { pid, .. } => format!("proxy: sockets to {pid:?}"),
        Step::Serve { pid, table, .. } => format!("proxy: {:?} to {pid:?}", table.origin),
        other => format!("proxy: {other:?}"),
    }
}
