//! [`UplinkWatch`]: judges the interface at which visitors arrive, by its carrier and by pings.
//!
//! | from | event | to |
//! |---|---|---|
//! | any | the carrier is lost | no carrier |
//! | no carrier | the carrier returns | unverified |
//! | any other | there is no host to ping | unverified |
//! | unverified | a ping is answered | working |
//! | working | three pings in a row are lost | doubtful |
//! | silent | three in a row are answered | doubtful |
//! | working, doubtful | seven in a row are lost | silent |
//! | silent, doubtful | seven in a row are answered | working |
//!
//! The present state is that of the stored report, so it outlasts a restart.

use crate::settings::{PING_EVERY, PINGS_TO_DECIDE, PINGS_TO_DOUBT};
use crate::turn::Turn;
use crate::{Effect, Interface};
use jaco_kit_core::{Mono, OpId};
use jaco_model::entity::{Uplink, UplinkState};
use std::net::Ipv4Addr;

/// The pings through the uplink.
#[derive(Debug, Default)]
pub(crate) struct UplinkWatch {
    /// The index of the interface that the counts are about.
    interface: u32,
    pending: Option<OpId>,
    due: Mono,
    /// The last results in a row. One of the two is zero.
    n_answered: u32,
    n_lost: u32,
}

impl UplinkWatch {
    /// Sends the ping that is due, and returns the uplink to report.
    pub(crate) fn advance(
        &mut self,
        turn: &mut Turn<'_>,
        interface: &Interface,
        targets: Vec<Ipv4Addr>,
        stored: Option<&Uplink>,
    ) -> Uplink {
        if self.interface != interface.index || !interface.has_carrier || targets.is_empty() {
            *self = UplinkWatch { interface: interface.index, ..UplinkWatch::default() };
        }
        let state = if !interface.has_carrier {
            UplinkState::NoCarrier
        } else if targets.is_empty() {
            UplinkState::Unverified
        } else {
            if self.pending.is_none() && turn.has_reached(self.due) {
                self.pending = Some(turn.start(|op| Effect::Ping { op, targets }));
                self.due = turn.now.mono.plus(PING_EVERY);
            }
            let stored = stored.filter(|stored| stored.interface == interface.name);
            self.state_after(stored.map_or(UplinkState::Unverified, |stored| stored.state))
        };
        Uplink { interface: interface.name.clone(), state }
    }

    fn state_after(&self, present: UplinkState) -> UplinkState {
        use UplinkState::{Doubtful, NoCarrier, Silent, Unverified, Working};
        match present {
            Unverified | NoCarrier if self.n_answered > 0 => Working,
            Unverified | NoCarrier => Unverified,
            _ if self.n_answered >= PINGS_TO_DECIDE => Working,
            _ if self.n_lost >= PINGS_TO_DECIDE => Silent,
            Working if self.n_lost >= PINGS_TO_DOUBT => Doubtful,
            Silent if self.n_answered >= PINGS_TO_DOUBT => Doubtful,
            Working | Doubtful | Silent => present,
        }
    }

    pub(crate) fn finished(&mut self, op: OpId, is_answered: bool) {
        if self.pending.take_if(|pending| *pending == op).is_none() {
            return;
        }
        if is_answered {
            self.n_answered = self.n_answered.saturating_add(1);
            self.n_lost = 0;
        } else {
            self.n_lost = self.n_lost.saturating_add(1);
            self.n_answered = 0;
        }
    }
}
