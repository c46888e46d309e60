//! [`EntryCore`]: passes each input to the parts that it concerns, then lets each part advance.

use crate::address::Address;
use crate::command::Assignment;
use crate::handover::{Handover, awaits_previous_holder, is_awaited};
use crate::holder::propose_change;
use crate::names::Names;
use crate::report::Report;
use crate::turn::{Proposer, Turn};
use crate::{Binding, Effect, HostNetwork, Input, Interface, Leader, Settings};
use jaco_kit_core::{Core, Mono, Now, OpIds, Restart};
use jaco_model::NodeId;
use jaco_model::entity::{AddressReport, AddressStatus};
use jaco_model::spec::EntryAddress;
use jaco_queries::{entry_address, entry_address_status};
use jaco_state::State;
use std::sync::Arc;

/// Plays one node's part in the entry.
#[derive(Debug)]
pub struct EntryCore {
    me: NodeId,
    ops: OpIds,
    leader: Leader,
    is_stalled: bool,
    deadline: Option<Mono>,
    parts: Parts,
}

/// The parts, and the facts from which they work.
#[derive(Debug)]
struct Parts {
    settings: Settings,
    state: Option<Arc<State>>,
    host: Option<HostNetwork>,
    address: Address,
    handover: Option<Handover>,
    assignment: Option<Assignment>,
    report: Report,
    holder: Proposer,
    names: Names,
}

impl EntryCore {
    pub fn new(me: NodeId, settings: Settings, seed: u64) -> EntryCore {
        let parts = Parts {
            address: Address::new(settings.has_command(), seed),
            settings,
            state: None,
            host: None,
            handover: None,
            assignment: None,
            report: Report::default(),
            holder: Proposer::default(),
            names: Names::new(seed),
        };
        let ops = OpIds::default();
        EntryCore { me, ops, leader: Leader::Unknown, is_stalled: false, deadline: None, parts }
    }

    /// Returns the leader as of the last input. Raft may be ahead of it.
    pub fn leader(&self) -> Leader {
        if self.is_stalled { Leader::Unknown } else { self.leader }
    }

    fn turn(&mut self, now: Now, input: Option<Input>) -> Vec<Effect> {
        let mut turn = Turn {
            now,
            me: &self.me,
            leader: self.leader(),
            ops: &mut self.ops,
            effects: Vec::new(),
            deadline: None,
        };
        if let Some(input) = input {
            self.parts.store(&mut turn, input);
        }
        self.parts.advance(&mut turn);
        self.deadline = turn.deadline;
        turn.effects
    }
}

impl Parts {
    fn store(&mut self, turn: &mut Turn<'_>, input: Input) {
        let now = turn.now.mono;
        match input {
            Input::StateChanged(state) => {
                self.address.state_changed(state.nodes.keys().eq([turn.me]));
                self.state = Some(state);
            }
            Input::Configured(applied) => self.names.configured(now, applied),
            // The turn has their outcome.
            Input::LeaderChanged(_) | Input::Stalled(_) => {}
            Input::ProxyChanged(is_serving) => self.report.proxy_changed(now, is_serving),
            Input::HttpClosed(is_closed) => self.report.is_http_closed = is_closed,
            Input::Ipv6Closed(is_closed) => self.report.is_ipv6_closed = is_closed,
            Input::Stopping => self.report.is_stopping = true,
            Input::HostChanged(host) => {
                if self.host.is_none() {
                    self.address.inherit(now, &host);
                }
                self.address.host_changed(turn, &host);
                self.host = Some(host);
            }
            Input::Received(packet) => {
                if self.host.as_ref().is_some_and(|host| !host.has_mac(packet.from)) {
                    self.address.received(turn, packet);
                }
            }
            Input::Proposed { op, result } => {
                self.report.proposer.proposed(now, op, result.is_err());
                self.holder.proposed(now, op, result.is_err());
                self.names.proposer.proposed(now, op, result.is_err());
            }
            Input::StateConfirmed { op, is_current } => {
                self.address.state_confirmed(turn, op, is_current);
                self.names.state_confirmed(now, op, is_current);
                if let Some(assignment) = &mut self.assignment {
                    assignment.state_confirmed(now, op, is_current);
                }
            }
            Input::ProviderAnswered { op, result } => self.names.answered(op, result),
            Input::Quiesced { op, usage } => {
                if let Some(handover) = &mut self.handover {
                    handover.quiesced(now, op, usage);
                }
            }
            Input::Finished { op, result } => {
                self.address.finished(now, op, &result);
                self.report.uplink.finished(op, result.is_ok());
                if let Some(assignment) = &mut self.assignment {
                    assignment.finished(now, op, &result);
                }
            }
        }
    }

    fn advance(&mut self, turn: &mut Turn<'_>) {
        let state = self.state.clone();
        if let Some(host) = self.host.clone() {
            match &state {
                Some(state) => self.advance_node(turn, state, &host),
                // Without a leader, a new daemon gets its state later than the address would expire.
                None => {
                    let inherited = self.address.held(&host);
                    self.address.advance(turn, &host, &inherited);
                }
            }
        }
        if let Some(state) = &state {
            propose_change(turn, state, &mut self.holder);
            self.names.advance(turn, state, &self.settings);
        }
    }

    fn advance_node(&mut self, turn: &mut Turn<'_>, state: &State, host: &HostNetwork) {
        let is_routed = self.settings.has_command();
        let own = own_address(state, turn.me);
        let place = own.and_then(|own| Some((own, host.interface_for(own.ipv4, is_routed)?)));
        let kept = self.advance_handover(turn, state, host);
        let wanted = match place {
            Some((address, interface)) => self.bindings(host, address, interface),
            // The provider sends the packets here until a successor's command has succeeded.
            None if is_routed && awaits_command(state) => self.address.held(host),
            None => kept,
        };
        if awaits_previous_holder(turn, state) {
            self.address.forget_conflicts();
        }
        self.address.advance(turn, host, &wanted);
        self.apply_assignment(turn, state, place.map(|(address, _)| address));
        let is_connected = host.interfaces.iter().any(|interface| interface.has_carrier);
        let report = match place {
            Some((address, interface)) => {
                let stored = entry_address_status(state, turn.me);
                let status = self.status(turn, interface).or_else(|| stored.cloned());
                status.map(|status| AddressReport { address, status })
            }
            None if self.handover.is_some() => {
                state.entry_report(turn.me).and_then(|stored| stored.address.clone())
            }
            None if is_routed && is_connected => own.map(missing_route),
            None => None,
        };
        self.report.advance(turn, state, (&self.settings, host), report);
    }

    /// Returns the addresses that this node keeps for its last requests as the old holder.
    fn advance_handover(
        &mut self,
        turn: &mut Turn<'_>,
        state: &State,
        host: &HostNetwork,
    ) -> Vec<Binding> {
        let earlier = self.handover.take();
        let Some(address) = entry_address(state) else { return Vec::new() };
        // A provider moves the packets at a time of its own, for which connections cannot wait.
        if self.settings.has_command() || !is_awaited(state, turn.me) {
            return Vec::new();
        }
        let mut kept = self.address.held(host);
        kept.retain(|binding| address.contains(binding.address));
        let mut handover = earlier.unwrap_or_else(|| Handover::new(turn.now.mono));
        if kept.is_empty() || !handover.advance(turn, address, self.report.is_stopping) {
            return Vec::new();
        }
        self.handover = Some(handover);
        kept
    }

    fn bindings(&self, host: &HostNetwork, address: EntryAddress, at: &Interface) -> Vec<Binding> {
        let mut bindings =
            Vec::from_iter(address.all().map(|address| Binding { address, interface: at.index }));
        if self.settings.has_command() {
            // Providers advise adding a floating address to each host for good.
            bindings.retain(|binding| host.owner_of(binding.address).is_none());
        }
        bindings
    }

    fn apply_assignment(&mut self, turn: &mut Turn<'_>, state: &State, own: Option<EntryAddress>) {
        // Another node may have held the entry between two states that name this one.
        let since = state.entry().map(|entry| entry.since).unwrap_or_default();
        self.assignment
            .take_if(|assignment| Some(assignment.address) != own || assignment.since != since);
        let (Some(address), Some(me)) = (own, state.nodes.get(turn.me)) else { return };
        // The provider's packets would be lost on a host that cannot add the address.
        if self.settings.has_command() && (self.assignment.is_some() || self.address.is_assigned())
        {
            let begin = || Assignment::new(&self.settings.command, address, &me.name, since);
            self.assignment.get_or_insert_with(begin).advance(turn);
        }
    }

    /// Returns `None` while the attempt to take the address has no result.
    fn status(&self, turn: &mut Turn<'_>, interface: &Interface) -> Option<AddressStatus> {
        if !self.address.is_assigned() {
            return self.address.obstacle(turn);
        }
        if let Some(assignment) = &self.assignment
            && let Err(cause) = assignment.outcome.clone()?
        {
            return Some(AddressStatus::Failed { cause });
        }
        Some(AddressStatus::Held { interface: interface.name.clone() })
    }
}

/// Returns the entry's address if the state names `node` as the holder.
fn own_address(state: &State, node: &NodeId) -> Option<EntryAddress> {
    let address = entry_address(state)?;
    (state.entry_holder()?.id == *node).then_some(address)
}

fn missing_route(address: EntryAddress) -> AddressReport {
    let cause = "entry.command needs an interface with an IPv4 default route".to_owned();
    AddressReport { address, status: AddressStatus::Failed { cause } }
}

/// Returns true while the holder has a command that has not succeeded. If the provider refuses all
/// commands, the entry passes through all nodes and the packets stay with the first.
fn awaits_command(state: &State) -> bool {
    let report = state.entry_holder().and_then(|holder| state.entry_report(&holder.id));
    let (Some(address), Some(report)) = (entry_address(state), report) else { return false };
    report.host.has_command
        && !matches!(report.status_of(address), Some(AddressStatus::Held { .. }))
}

impl Core for EntryCore {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        match &input {
            Input::LeaderChanged(leader) => self.leader = *leader,
            Input::Stalled(is_stalled) => self.is_stalled = *is_stalled,
            _ => {}
        }
        self.turn(now, Some(input))
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        self.turn(now, None)
    }

    fn deadline(&self) -> Option<Mono> {
        self.deadline
    }
}

impl Restart for EntryCore {
    fn resume(&mut self, _now: Now, epoch: u32) {
        self.ops = OpIds::of_epoch(epoch);
        self.parts.address.resume();
    }
}
