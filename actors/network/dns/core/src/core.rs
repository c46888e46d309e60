//! [`DnsCore`]: derives zones and listeners from the replicated state and the suspected nodes.
//!
//! Tested in `tests/dns/cluster.rs`.

use crate::effect::Effect;
use crate::from_state::{LocalFacts, bridges, zone_input};
use crate::input::Input;
use crate::listeners::Listeners;
use crate::settings::Settings;
use crate::zone_input::ZoneInput;
use crate::zones::Zones;
use jaco_kit_core::{Core, Mono, Now, OpIds, Restart};
use jaco_model::NodeId;
use jaco_state::State;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Decides which records this node serves and on which bridges it listens.
#[derive(Debug)]
pub struct DnsCore {
    me: NodeId,
    settings: Settings,
    /// `None` until the first state. Empty zones would replace those of a predecessor.
    state: Option<Arc<State>>,
    facts: LocalFacts,
    /// The input from which the current zones were built.
    served: Option<Arc<ZoneInput>>,
    /// The SOA serial; increases with each change.
    serial: u32,
    listeners: Listeners,
    ops: OpIds,
    now: Mono,
}

impl DnsCore {
    /// Creates a core. It serves nothing before the first [`Input::StateChanged`].
    pub fn new(me: NodeId, settings: Settings) -> DnsCore {
        DnsCore {
            me,
            settings,
            state: None,
            facts: LocalFacts::default(),
            served: None,
            serial: 0,
            listeners: Listeners::default(),
            ops: OpIds::default(),
            now: Mono::default(),
        }
    }

    /// Returns the gateway, bridge and last error of each listener that is not open.
    pub fn closed(&self) -> impl Iterator<Item = (Ipv4Addr, &str, Option<&str>)> {
        self.listeners.closed()
    }

    fn handle_input(&mut self, input: Input) -> Vec<Effect> {
        match input {
            Input::StateChanged(state) => {
                let wanted = bridges(&state, &self.me);
                self.state = Some(state);
                let mut effects = self.refresh();
                effects.extend(self.listeners.set_bridges(self.now, &wanted, &self.settings));
                effects
            }
            Input::Suspects(suspects) => {
                self.facts.suspects = suspects;
                self.refresh()
            }
            Input::LocalAddresses(local_addresses) => {
                // A container is about to start, and its bridge may just have been recreated.
                let known = &self.facts.local_addresses;
                let changed = local_addresses.iter().filter(|(id, own)| known.get(id) != Some(own));
                for address in
                    changed.flat_map(|(_, own)| own.values()).flat_map(|address| address.parse())
                {
                    self.listeners.recheck(self.now, address);
                }
                self.facts.local_addresses = local_addresses;
                self.refresh()
            }
            Input::Listening { op, result } => {
                self.listeners.on_result(self.now, op, result, &self.settings);
                Vec::new()
            }
        }
    }

    /// Rebuilds the zones if their input has changed.
    fn refresh(&mut self) -> Vec<Effect> {
        let Some(state) = &self.state else { return Vec::new() };
        self.facts.delays.update(state, &self.me, self.now.0);
        let input = zone_input(state, &self.me, &self.facts, self.settings.ttl);
        if self.served.as_deref() == Some(&input) {
            return Vec::new();
        }
        self.serial = self.serial.wrapping_add(1).max(state.applied_index as u32);
        let zones = Zones::build(&input, self.serial);
        self.served = Some(zones.input().clone());
        vec![Effect::Serve(Arc::new(zones))]
    }

    fn run_timers(&mut self) -> Vec<Effect> {
        let has_delay_ended = self.end_of_delay().is_some_and(|end| end <= self.now);
        let mut effects = if has_delay_ended { self.refresh() } else { Vec::new() };
        effects.extend(self.listeners.start_due(self.now, &mut self.ops));
        effects
    }

    fn end_of_delay(&self) -> Option<Mono> {
        self.facts.delays.deadline_ms().map(Mono)
    }
}

impl Core for DnsCore {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        self.now = now.mono;
        let mut effects = self.handle_input(input);
        effects.extend(self.run_timers());
        effects
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        self.now = now.mono;
        self.run_timers()
    }

    fn deadline(&self) -> Option<Mono> {
        self.listeners.deadline().into_iter().chain(self.end_of_delay()).min()
    }

    fn check_invariants(&self) {
        debug_assert!(self.deadline().is_none_or(|at| at > self.now), "a timer in the past");
    }
}

impl Restart for DnsCore {
    fn resume(&mut self, _: Now, epoch: u32) {
        self.ops = OpIds::of_epoch(epoch);
    }
}
