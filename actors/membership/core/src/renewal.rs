//! The timing of the renewal of this node's certificate. An expired certificate is renewed too, in
//! case the cluster was down.
//!
//! | phase | event | next phase |
//! |---|---|---|
//! | `Off` | the first certificate | `Waiting`, for a check at once |
//! | `Waiting` | the check finds the certificate due | `Due` |
//! | `Due` | the view is current, so there is a leader to sign | `Renewing` |
//! | `Renewing` | the result arrives | `Waiting` |

use crate::{Effect, Notice, View};
use jaco_kit_core::{Mono, Now};
use jaco_model::WallMs;
use std::time::Duration;

/// Interval between expiry checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// The interval while this node's clock disagrees with the leader's, when every check would renew.
const SKEWED_CHECK_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// The validity period of a certificate, inclusive.
pub type Validity = std::ops::RangeInclusive<WallMs>;

#[derive(Debug)]
pub(crate) struct Renewal {
    phase: Phase,
    certificate: Validity,
    /// From 0 to 100. Keeps the members from renewing at the same time.
    jitter: u64,
}

#[derive(Debug)]
enum Phase {
    Off,
    Waiting(Mono),
    Due,
    Renewing,
}

impl Renewal {
    pub(crate) fn new(raft_id: u64) -> Renewal {
        Renewal { phase: Phase::Off, certificate: WallMs(0)..=WallMs(0), jitter: raft_id % 101 }
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        if let Phase::Waiting(until) = self.phase { Some(until) } else { None }
    }

    pub(crate) fn advance(&mut self, now: Now, view: &View, effects: &mut Vec<Effect>) {
        if self.deadline().is_some_and(|at| at <= now.mono) {
            let later = Phase::Waiting(now.mono.plus(CHECK_INTERVAL));
            self.phase = if self.is_due(now) { Phase::Due } else { later };
            if now.wall.0 > self.certificate.end().0 {
                effects.push(Effect::Log(Notice::Expired));
            }
        }
        if let (Phase::Due, true, Some(leader)) = (&self.phase, view.has_caught_up, &view.leader) {
            self.phase = Phase::Renewing;
            effects.push(Effect::Renew { leader: leader.clone() });
        }
    }

    pub(crate) fn certificate_changed(&mut self, now: Now, new: Validity) -> Option<Effect> {
        self.certificate = new;
        let (pause, notice) = match self.phase {
            Phase::Renewing if self.is_due(now) => {
                (SKEWED_CHECK_INTERVAL, Some(Notice::ClocksApart))
            }
            Phase::Renewing => (CHECK_INTERVAL, Some(Notice::Renewed)),
            Phase::Off | Phase::Waiting(_) | Phase::Due => (Duration::ZERO, None),
        };
        self.phase = Phase::Waiting(now.mono.plus(pause));
        notice.map(Effect::Log)
    }

    pub(crate) fn failed(&mut self, now: Now) {
        self.phase = Phase::Waiting(now.mono.plus(CHECK_INTERVAL));
    }

    /// Returns true once a third of the lifetime remains, ± 10 % of that third depending on the
    /// jitter. A certificate that is not valid yet is also due, because it was signed with a clock
    /// that ran ahead.
    fn is_due(&self, now: Now) -> bool {
        let (start, end) = (self.certificate.start().0, self.certificate.end().0);
        let third = end.saturating_sub(start) / 3;
        let early = (third / 10 * 2).saturating_mul(self.jitter) / 100;
        now.wall.0 < start || end.saturating_sub(now.wall.0) <= third - third / 10 + early
    }
}
