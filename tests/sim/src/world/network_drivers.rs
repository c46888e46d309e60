//! Simulated drivers of the firewall, DNS and ingress cores.

use super::{World, proxy_driver};
use crate::event::{Event, HostId, Incarnation};
use crate::queue::{MILLI, Micros, SECOND};
use jaco_firewall_core::{Effect, FirewallError, FirewallErrorKind, Input};
use jaco_runtime_core::Effect as RuntimeEffect;
use jaco_wiring::Delivery;

/// Slightly more than the interval at which the firewall core reads the table back.
const READ_EVERY: Micros = 31 * SECOND;

/// Sends a firewall operation to the kernel.
pub(crate) fn firewall_effect(world: &mut World, incarnation: Incarnation, effect: Effect) {
    if matches!(effect, Effect::Report(_)) {
        return;
    }
    let delay = if world.random.chance(world.plan.slow_kernel) {
        world.random.between(5 * MILLI, 300 * MILLI)
    } else {
        world.random.between(100, 5 * MILLI)
    };
    world.after(delay, Event::Kernel(incarnation, Box::new(effect)));
}

/// Executes a firewall operation in the kernel.
pub(crate) fn execute_firewall_op(world: &mut World, incarnation: Incarnation, effect: &Effect) {
    let refuses = world.random.chance(world.plan.engine_faults);
    let refused =
        || FirewallError { kind: FirewallErrorKind::Rejected, message: "no memory".to_owned() };
    let kernel = &mut world.host_mut(incarnation.host).kernel;
    let input = match effect {
        Effect::Write { op, ruleset } => {
            let result = if refuses { Err(refused()) } else { Ok(kernel.write(ruleset)) };
            Input::Written { op: *op, result }
        }
        Effect::WriteElements { op, delta, generation } => {
            let result =
                if refuses { Err(refused()) } else { kernel.write_elements(delta, *generation) };
            Input::Written { op: *op, result }
        }
        Effect::ReadBack { op } => {
            let result = if refuses { Err(refused()) } else { Ok(kernel.read()) };
            Input::ReadBack { op: *op, result }
        }
        Effect::EndFlows { op, .. } => Input::FlowsEnded { op: *op, result: Ok(0) },
        Effect::Report(_) => return,
    };
    let delay = world.random.between(10, MILLI);
    world.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Firewall(input))));
}

/// Simulates another process deleting the firewall table. If the notification is lost, the next
/// periodic read detects it.
pub(crate) fn flush_firewall(world: &mut World, host: HostId) {
    let is_notified = world.random.chance(900);
    let detectable_at = world.now + if is_notified { 0 } else { READ_EVERY };
    let incarnation = world.host(host).current_incarnation();
    world.host_mut(host).kernel.flush(detectable_at);
    if is_notified {
        let delay = world.random.between(100, 100 * MILLI);
        let drifted = Delivery::Firewall(Input::Drifted { by: None });
        world.after(delay, Event::Deliver(incarnation, Box::new(drifted)));
    }
}

/// Invariant 114: no container starts without the firewall.
pub(crate) fn check_firewall_before_start(world: &mut World, host: HostId, effect: &RuntimeEffect) {
    let RuntimeEffect::Start { container, .. } = effect else { return };
    if !world.host(host).kernel.allows_starts(world.now) {
        world.violate(format!("invariant 114: {host} starts {container} without its firewall"));
    }
}

fn loses_tables(world: &mut World) -> bool {
    world.plan.bug == Some(crate::bug::Bug::LostTables) && world.random.chance(980)
}

/// Handles an effect of the ingress core.
pub(crate) fn ingress_effect(
    world: &mut World,
    incarnation: Incarnation,
    effect: jaco_ingress_core::Effect,
) {
    if let jaco_ingress_core::Effect::DialPeers { op, peers } = effect {
        return world.dial_peers(incarnation, op, peers);
    }
    proxy_driver::pass_to_proxy(world, incarnation.host, &effect);
    let jaco_ingress_core::Effect::Listen { op, .. } = effect else { return };
    let is_open = !world.random.chance(world.plan.engine_faults);
    let result = is_open.then_some(()).ok_or_else(jaco_ingress_core::ListenError::address_in_use);
    let input = jaco_ingress_core::Input::Listening { op, result };
    let delay = world.random.between(100, 5 * MILLI);
    world.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Ingress(input))));
}

/// Handles an effect of the DNS core.
pub(crate) fn dns_effect(
    world: &mut World,
    incarnation: Incarnation,
    effect: jaco_dns_core::Effect,
) {
    match effect {
        jaco_dns_core::Effect::Serve(_) if loses_tables(world) => {}
        jaco_dns_core::Effect::Serve(zones) => {
            if let Some(process) = world.process_mut(incarnation.host) {
                process.zones = zones;
            }
        }
        jaco_dns_core::Effect::Listen { op, .. } => {
            let is_open = !world.random.chance(world.plan.engine_faults);
            let result = is_open.then_some(()).ok_or_else(|| "no such bridge".to_owned());
            let input = jaco_dns_core::Input::Listening { op, result };
            let delay = world.random.between(100, 5 * MILLI);
            world.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Dns(input))));
        }
        jaco_dns_core::Effect::Unlisten { .. } => {}
    }
}
