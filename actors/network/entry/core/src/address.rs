//! [`Address`]: keeps the wanted addresses on this host, and yields them to a better claim.
//!
//! The state chooses the holder, but a node's copy of it may be old. So if another host claims the
//! address, the node keeps it only if the leader confirms that its state is current.

use crate::claim::{Claim, Terms};
use crate::settings::{CONFIRM_WITHIN, YIELD_MAX, YIELD_MIN};
use crate::turn::Turn;
use crate::{Binding, Effect, HostNetwork, Packet, PacketKind};
use jaco_kit_core::hash::splitmix64;
use jaco_kit_core::{Mono, OpId};
use jaco_model::entity::AddressStatus;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

/// The claims of this node: one to the IPv4 address, and possibly one to the IPv6 address.
#[derive(Debug)]
pub(crate) struct Address {
    is_routed: bool,
    is_alone: bool,
    seed: u64,
    claims: BTreeMap<Binding, Claim>,
    /// The addresses of the last [`Effect::Listen`]; `None` if an earlier core has sent that.
    listened: Option<Vec<Binding>>,
    /// The confirmation that another host's claim has called for, and its deadline.
    confirmation: Option<(OpId, Mono)>,
    /// The node has yielded, and has had no news from the leader since.
    is_cut_off: bool,
}

impl Address {
    pub(crate) fn new(is_routed: bool, seed: u64) -> Address {
        Address {
            is_routed,
            is_alone: false,
            seed,
            claims: BTreeMap::new(),
            listened: Some(Vec::new()),
            confirmation: None,
            is_cut_off: false,
        }
    }

    pub(crate) fn resume(&mut self) {
        self.listened = None;
    }

    /// Takes over the addresses that an earlier daemon or core has left.
    pub(crate) fn inherit(&mut self, now: Mono, host: &HostNetwork) {
        self.claims.extend(host.bindings().map(|left| (left, Claim::inherited(now, left))));
    }

    /// Asks again for each address that is gone. Network managers remove those that they do not know.
    pub(crate) fn host_changed(&mut self, turn: &mut Turn<'_>, host: &HostNetwork) {
        for (binding, claim) in &mut self.claims {
            if claim.is_assigned() && host.bindings().all(|present| present != *binding) {
                claim.ask_anew(turn.now.mono, &mut turn.effects);
            }
        }
    }

    pub(crate) fn state_changed(&mut self, is_alone: bool) {
        self.is_alone = is_alone;
        self.is_cut_off = false;
    }

    pub(crate) fn received(&mut self, turn: &mut Turn<'_>, packet: Packet) {
        let mut claims = self.claims.iter_mut();
        let Some((_, claim)) = claims.find(|(binding, _)| binding.address == packet.address) else {
            return;
        };
        if packet.kind == PacketKind::Answer {
            if !claim.is_holding() {
                return claim.answered(turn.now.mono, packet.from);
            }
            claim.defend();
        }
        if !turn.has_leader() {
            self.give_way(turn);
        } else if self.confirmation.is_none() {
            let op = turn.start(|op| Effect::ConfirmState { op });
            self.confirmation = Some((op, turn.now.mono.plus(CONFIRM_WITHIN)));
        }
    }

    pub(crate) fn state_confirmed(&mut self, turn: &mut Turn<'_>, op: OpId, is_current: bool) {
        if self.confirmation.take_if(|(pending, _)| *pending == op).is_none() {
            return;
        }
        if is_current {
            self.is_cut_off = false;
        } else {
            self.give_way(turn);
        }
    }

    /// Drops all addresses for a random time, so that two nodes do not return together.
    fn give_way(&mut self, turn: &mut Turn<'_>) {
        let per_mille = (splitmix64(&mut self.seed) % 1_000) as u32;
        let at = turn.now.mono.plus(YIELD_MIN + (YIELD_MAX - YIELD_MIN) * per_mille / 1_000);
        for claim in self.claims.values_mut() {
            claim.ask_anew(at, &mut turn.effects);
        }
        self.confirmation = None;
        self.is_cut_off = true;
    }

    pub(crate) fn finished(&mut self, now: Mono, op: OpId, result: &Result<(), String>) {
        self.claims.values_mut().for_each(|claim| claim.finished(now, op, result));
    }

    pub(crate) fn forget_conflicts(&mut self) {
        self.claims.values_mut().for_each(Claim::forget_conflict);
    }

    /// Returns the addresses that are on an interface with carrier, or about to be.
    pub(crate) fn held(&self, host: &HostNetwork) -> Vec<Binding> {
        let has_carrier = |binding: &Binding| {
            host.interface(binding.interface).is_some_and(|interface| interface.has_carrier)
        };
        let held = self.claims.iter().filter(|(_, claim)| claim.is_holding());
        held.map(|(binding, _)| *binding).filter(has_carrier).collect()
    }

    /// Drops all addresses but `wanted`, which is ordered, and takes the next step for those.
    pub(crate) fn advance(&mut self, turn: &mut Turn<'_>, host: &HostNetwork, wanted: &[Binding]) {
        self.set_wanted(turn, wanted);
        if self.confirmation.is_some_and(|(_, deadline)| turn.has_reached(deadline)) {
            self.give_way(turn);
        }
        // A probe would make a holder without a leader yield, which only a current state justifies.
        let may_probe = turn.has_leader() && !self.is_cut_off;
        let mut may_add = self.confirmation.is_none();
        for (binding, claim) in &mut self.claims {
            let sender = if may_probe { None } else { own_address_beside(host, *binding) };
            let owner = host.owner_of(binding.address).map(|owner| owner.mac.unwrap_or_default());
            let terms = Terms {
                is_routed: self.is_routed,
                is_alone: self.is_alone,
                sender,
                may_add,
                owner,
            };
            claim.advance(turn, terms);
            // The IPv6 address comes second, and follows the IPv4 address.
            may_add &= claim.is_holding();
        }
    }

    fn set_wanted(&mut self, turn: &mut Turn<'_>, wanted: &[Binding]) {
        let now = turn.now.mono;
        for (_, mut claim) in self.claims.extract_if(.., |binding, _| !wanted.contains(binding)) {
            claim.ask_anew(now, &mut turn.effects);
        }
        for &binding in wanted {
            self.claims.entry(binding).or_insert_with(|| Claim::new(now, binding));
        }
        if wanted.is_empty() {
            self.confirmation = None;
        }
        let listened: &[Binding] = if self.is_routed { &[] } else { wanted };
        if self.listened.as_deref() != Some(listened) {
            self.listened = Some(listened.to_vec());
            turn.effects.push(Effect::Listen(listened.to_vec()));
        }
    }

    /// Returns true if the host has all wanted addresses.
    pub(crate) fn is_assigned(&self) -> bool {
        self.claims.values().all(Claim::is_assigned)
    }

    /// Returns a lasting cause for which it has not.
    pub(crate) fn obstacle(&self, turn: &mut Turn<'_>) -> Option<AddressStatus> {
        self.claims.values().find_map(|claim| claim.lasting_obstacle(turn))
    }
}

fn own_address_beside(host: &HostNetwork, binding: Binding) -> Option<Ipv4Addr> {
    let IpAddr::V4(address) = binding.address else { return None };
    host.interface(binding.interface)?.own_address_beside(address)
}
