//! [`Claim`]: the taking and keeping of one address, after RFC 5227.
//!
//! | from | event | to |
//! |---|---|---|
//! | - | the address is wanted | asking |
//! | - | an earlier daemon has left it | holding |
//! | asking | another host answers, or a request cannot be sent | asking anew, after a pause |
//! | asking | three requests are unanswered; at once for a provider's address | holding |
//! | holding | the kernel refuses the address, has lost it, or may have expired it | asking |
//! | any | the node yields | asking, after a pause |

use crate::settings::{
    CONFLICT_PAUSE, DEFEND_EVERY, LIFETIME, OBSTACLE_GRACE, PROBE_WAIT, PROBES, RENEW_EVERY,
    SILENCE_VALID,
};
use crate::turn::Turn;
use crate::{Binding, Effect, Mac};
use jaco_kit_core::{Mono, OpId};
use jaco_model::entity::AddressStatus;
use std::mem::discriminant;
use std::net::Ipv4Addr;

/// This node's claim to one address.
#[derive(Debug)]
pub(crate) struct Claim {
    binding: Binding,
    phase: Phase,
    /// The time of the next request or renewal.
    due: Mono,
    pending: Option<OpId>,
    /// The first cause for which the address is not held, and its time.
    obstacle: Option<(AddressStatus, Mono)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Asking { unanswered: u8 },
    Holding { renewed_at: Mono, is_assigned: bool },
}

/// The circumstances of a claim during one turn.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Terms {
    /// A provider routes the address, so the link is neither asked nor told.
    pub(crate) is_routed: bool,
    /// The cluster has no other node, so the proxy renews the address for a frozen daemon.
    pub(crate) is_alone: bool,
    /// See [`Effect::Ask`].
    pub(crate) sender: Option<Ipv4Addr>,
    /// False keeps an address that is free from being added.
    pub(crate) may_add: bool,
    /// The interface of this host to which another program has added the address.
    pub(crate) owner: Option<Mac>,
}

impl Claim {
    pub(crate) fn new(now: Mono, binding: Binding) -> Claim {
        let phase = Phase::Asking { unanswered: 0 };
        Claim { binding, phase, due: now, pending: None, obstacle: None }
    }

    /// Takes over an address that the kernel has.
    pub(crate) fn inherited(now: Mono, binding: Binding) -> Claim {
        let phase = Phase::Holding { renewed_at: now, is_assigned: true };
        Claim { phase, ..Claim::new(now, binding) }
    }

    /// Returns true if the address is added or about to be.
    pub(crate) fn is_holding(&self) -> bool {
        matches!(self.phase, Phase::Holding { .. })
    }

    pub(crate) fn is_assigned(&self) -> bool {
        matches!(self.phase, Phase::Holding { is_assigned: true, .. })
    }

    /// Returns the obstacle once it has lasted.
    pub(crate) fn lasting_obstacle(&self, turn: &mut Turn<'_>) -> Option<AddressStatus> {
        let (obstacle, since) = self.obstacle.as_ref()?;
        turn.has_reached(since.plus(OBSTACLE_GRACE)).then(|| obstacle.clone())
    }

    /// Starts the request or the renewal that is due.
    pub(crate) fn advance(&mut self, turn: &mut Turn<'_>, terms: Terms) {
        let now = turn.now.mono;
        if self.pending.is_some() || !turn.has_reached(self.due) {
            return;
        }
        match self.phase {
            // The daemon was frozen, and a renewal could add what another node has by now.
            Phase::Holding { renewed_at, .. }
                if !terms.is_alone && now.since(renewed_at) > LIFETIME - RENEW_EVERY =>
            {
                self.ask_anew(now, &mut turn.effects);
                self.advance(turn, terms);
            }
            Phase::Holding { is_assigned, .. } => self.assign(turn, terms, is_assigned),
            Phase::Asking { .. } if terms.is_routed => self.assign(turn, terms, false),
            Phase::Asking { unanswered } => match terms.owner {
                Some(owner) => self.meet(now, self.conflict_with(owner)),
                // The last request waits too, so that it directly precedes the addition.
                None if unanswered >= PROBES - 1 && !terms.may_add => {}
                None if now.since(self.due) > SILENCE_VALID => self.ask(turn, terms, 0),
                None if unanswered < PROBES => self.ask(turn, terms, unanswered),
                None => self.assign(turn, terms, false),
            },
        }
    }

    fn ask(&mut self, turn: &mut Turn<'_>, terms: Terms, unanswered: u8) {
        let binding = self.binding;
        self.phase = Phase::Asking { unanswered };
        self.pending = Some(turn.start(|op| Effect::Ask { op, binding, sender: terms.sender }));
    }

    fn assign(&mut self, turn: &mut Turn<'_>, terms: Terms, is_assigned: bool) {
        let binding = self.binding;
        let announces = !terms.is_routed;
        self.phase = Phase::Holding { renewed_at: turn.now.mono, is_assigned };
        self.due = turn.now.mono.plus(RENEW_EVERY);
        let assign = |op| Effect::Assign { op, binding, announces, is_renewal: is_assigned };
        self.pending = Some(turn.start(assign));
    }

    pub(crate) fn finished(&mut self, now: Mono, op: OpId, result: &Result<(), String>) {
        if self.pending.take_if(|pending| *pending == op).is_none() {
            return;
        }
        match (self.phase, result) {
            (Phase::Asking { unanswered }, Ok(())) => {
                self.phase = Phase::Asking { unanswered: unanswered + 1 };
                self.due = now.plus(PROBE_WAIT);
            }
            (Phase::Holding { renewed_at, .. }, Ok(())) => {
                self.phase = Phase::Holding { renewed_at, is_assigned: true };
                self.obstacle = None;
            }
            // The address outlasts several renewals. Its expiry is a change of the host.
            (Phase::Holding { is_assigned: true, .. }, Err(_)) => {}
            (_, Err(cause)) => {
                self.meet(now, AddressStatus::Failed { cause: cause.clone() });
                self.phase = Phase::Asking { unanswered: 0 };
                self.due = now.plus(RENEW_EVERY);
            }
        }
    }

    /// Handles the answer of another host while asking.
    pub(crate) fn answered(&mut self, now: Mono, from: Mac) {
        self.meet(now, self.conflict_with(from));
        let is_lasting =
            self.obstacle.as_ref().is_some_and(|(_, since)| now.since(*since) >= OBSTACLE_GRACE);
        self.phase = Phase::Asking { unanswered: 0 };
        self.pending = None;
        let pause = if is_lasting { CONFLICT_PAUSE } else { PROBE_WAIT };
        // A node that has yielded keeps its longer pause.
        self.due = self.due.max(now.plus(pause));
    }

    /// Takes the answers so far for expected ones.
    pub(crate) fn forget_conflict(&mut self) {
        self.obstacle.take_if(|(obstacle, _)| matches!(obstacle, AddressStatus::Conflict { .. }));
    }

    /// Brings the next announcement forward, so that clients return from another host.
    pub(crate) fn defend(&mut self) {
        if let Phase::Holding { renewed_at, .. } = self.phase {
            self.due = self.due.min(renewed_at.plus(DEFEND_EVERY));
        }
    }

    /// Drops the address, and asks for it again at the time `at`.
    pub(crate) fn ask_anew(&mut self, at: Mono, effects: &mut Vec<Effect>) {
        if self.is_holding() {
            effects.push(Effect::Unassign(self.binding));
        }
        self.phase = Phase::Asking { unanswered: 0 };
        self.pending = None;
        self.due = at;
    }

    fn conflict_with(&self, other: Mac) -> AddressStatus {
        AddressStatus::Conflict { address: self.binding.address, mac: other.to_string() }
    }

    /// Records an obstacle. Another of the same kind changes nothing, because each change is a log
    /// entry.
    fn meet(&mut self, now: Mono, obstacle: AddressStatus) {
        let known = self.obstacle.as_ref().map(|(known, _)| discriminant(known));
        if known != Some(discriminant(&obstacle)) {
            self.obstacle = Some((obstacle, now));
        }
    }
}
