//! Simulated drivers of the firewall, DNS and ingress cores.

use super::World;
use crate::event::{Event, HostId, Incarnation};
use crate::queue::{MILLI, Micros, SECOND};
use jaco_firewall_core::{Effect, FirewallError, FirewallErrorKind, Input};
use jaco_runtime_core::Effect as RuntimeEffect;
use jaco_wiring::Delivery;

/// Slightly more than the interval at which the firewall core reads the table back.
const READ_EVERY: Micros = 31 * SECOND;

impl World {
    /// Sends a firewall operation to the kernel.
    pub(crate) fn firewall_effect(&mut self, incarnation: Incarnation, effect: Effect) {
        if matches!(effect, Effect::Report(_)) {
            return;
        }
        let delay = if self.random.chance(self.plan.slow_kernel) {
            self.random.between(5 * MILLI, 300 * MILLI)
        } else {
            self.random.between(100, 5 * MILLI)
        };
        self.after(delay, Event::Kernel(incarnation, Box::new(effect)));
    }

    /// Executes a firewall operation in the kernel.
    pub(crate) fn execute_firewall_op(&mut self, incarnation: Incarnation, effect: &Effect) {
        let refuses = self.random.chance(self.plan.engine_faults);
        let refused =
            || FirewallError { kind: FirewallErrorKind::Rejected, message: "no memory".to_owned() };
        let kernel = &mut self.host_mut(incarnation.host).kernel;
        let input = match effect {
            Effect::Write { op, ruleset } => {
                let result = if refuses { Err(refused()) } else { Ok(kernel.write(ruleset)) };
                Input::Written { op: *op, result }
            }
            Effect::WriteElements { op, delta, generation } => {
                let result = if refuses {
                    Err(refused())
                } else {
                    kernel.write_elements(delta, *generation)
                };
                Input::Written { op: *op, result }
            }
            Effect::ReadBack { op } => {
                let result = if refuses { Err(refused()) } else { Ok(kernel.read()) };
                Input::ReadBack { op: *op, result }
            }
            Effect::EndFlows { op, .. } => Input::FlowsEnded { op: *op, result: Ok(0) },
            Effect::Report(_) => return,
        };
        let delay = self.random.between(10, MILLI);
        self.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Firewall(input))));
    }

    /// Simulates another process deleting the firewall table. If the notification is lost, the next
    /// periodic read detects it.
    pub(crate) fn flush_firewall(&mut self, host: HostId) {
        let is_notified = self.random.chance(900);
        let detectable_at = self.now + if is_notified { 0 } else { READ_EVERY };
        let incarnation = self.host(host).current_incarnation();
        self.host_mut(host).kernel.flush(detectable_at);
        if is_notified {
            let delay = self.random.between(100, 100 * MILLI);
            let drifted = Delivery::Firewall(Input::Drifted { by: None });
            self.after(delay, Event::Deliver(incarnation, Box::new(drifted)));
        }
    }

    /// Invariant 114: no container starts without the firewall.
    pub(crate) fn check_firewall_before_start(&mut self, host: HostId, effect: &RuntimeEffect) {
        let RuntimeEffect::Start { container, .. } = effect else { return };
        if !self.host(host).kernel.allows_starts(self.now) {
            self.violate(format!("invariant 114: {host} starts {container} without its firewall"));
        }
    }

    fn loses_tables(&mut self) -> bool {
        self.plan.bug == Some(crate::bug::Bug::LostTables) && self.random.chance(980)
    }

    /// Handles an effect of the ingress core.
    pub(crate) fn ingress_effect(
        &mut self,
        incarnation: Incarnation,
        effect: jaco_ingress_core::Effect,
    ) {
        self.pass_to_proxy(incarnation.host, &effect);
        let jaco_ingress_core::Effect::Listen { op, .. } = effect else { return };
        let is_open = !self.random.chance(self.plan.engine_faults);
        let result =
            is_open.then_some(()).ok_or_else(jaco_ingress_core::ListenError::address_in_use);
        let input = jaco_ingress_core::Input::Listening { op, result };
        let delay = self.random.between(100, 5 * MILLI);
        self.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Ingress(input))));
    }

    /// Handles an effect of the DNS core.
    pub(crate) fn dns_effect(&mut self, incarnation: Incarnation, effect: jaco_dns_core::Effect) {
        match effect {
            jaco_dns_core::Effect::Serve(_) if self.loses_tables() => {}
            jaco_dns_core::Effect::Serve(zones) => {
                if let Some(process) = self.process_mut(incarnation.host) {
                    process.zones = zones;
                }
            }
            jaco_dns_core::Effect::Listen { op, .. } => {
                let is_open = !self.random.chance(self.plan.engine_faults);
                let result = is_open.then_some(()).ok_or_else(|| "no such bridge".to_owned());
                let input = jaco_dns_core::Input::Listening { op, result };
                let delay = self.random.between(100, 5 * MILLI);
                self.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Dns(input))));
            }
            jaco_dns_core::Effect::Unlisten { .. } => {}
        }
    }
}
