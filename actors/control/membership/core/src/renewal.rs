//! The timing of the renewal of this node's certificate. An expired certificate is renewed too, in
//! case the cluster was down, and so is one that has the wrong names or is from another CA.
//!
//! | phase | event | next phase |
//! |---|---|---|
//! | `Off` | the first certificate | `Waiting`, for a check at once |
//! | `Waiting` | the check finds the certificate due or outdated | `Due` |
//! | `Due` | the view is current, so there is a leader to sign | `Renewing` |
//! | `Waiting`, `Due` | the state has another CA | `Renewing` |
//! | `Renewing` | the result arrives | `Waiting` |

use crate::ca_change::{CaChange, CaStep};
use crate::names::certificate_names;
use crate::{Effect, Notice, View};
use jaco_kit_core::{Mono, Now};
use jaco_model::WallMs;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Interval between expiry checks.
const CHECK_INTERVAL: Duration = Duration::from_hours(1);

/// The interval while this node's clock disagrees with the leader's, when every check would renew.
const SKEWED_CHECK_INTERVAL: Duration = Duration::from_hours(24);

/// The pause after a failure to replace an outdated certificate. It is long enough for the state to
/// show whether the leader has recorded one.
const OUTDATED_RETRY_INTERVAL: Duration = Duration::from_mins(1);

/// The certificate that this node uses.
#[derive(Clone, Debug)]
pub struct Certificate {
    pub validity: RangeInclusive<WallMs>,
    /// The text of `ca.crt`, if that CA has signed it. A crash can leave the file of another.
    pub issuer: Option<String>,
    /// Its hostnames and addresses.
    pub names: BTreeSet<String>,
    /// The hostnames and addresses at which the node serves the API now.
    pub wanted_names: BTreeSet<String>,
}

impl Certificate {
    /// Creates a certificate that has no names and needs none.
    pub fn unnamed(validity: RangeInclusive<WallMs>) -> Certificate {
        let names = BTreeSet::new();
        let wanted_names = BTreeSet::new();
        Certificate { validity, issuer: None, names, wanted_names }
    }
}

#[derive(Debug)]
pub(crate) struct Renewal {
    phase: Phase,
    certificate: Certificate,
    ca_change: CaChange,
    /// The leader would sign other names, or would list the key.
    is_outdated: bool,
    /// The earliest time to replace an outdated certificate.
    outdated_not_before: Mono,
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
        Renewal {
            phase: Phase::Off,
            certificate: Certificate::unnamed(WallMs(0)..=WallMs(0)),
            ca_change: CaChange::new(raft_id),
            is_outdated: false,
            outdated_not_before: Mono(0),
            jitter: raft_id % 101,
        }
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        let check = self.next_check()?;
        Some(self.ca_change.deadline().map_or(check, |step| step.min(check)))
    }

    fn next_check(&self) -> Option<Mono> {
        let Phase::Waiting(until) = self.phase else { return None };
        Some(if self.is_outdated { until.min(self.outdated_not_before) } else { until })
    }

    /// Finds out whether the certificate is outdated, after a change of the members or the leader.
    pub(crate) fn review(&mut self, view: &View) {
        let state = &view.state;
        let Certificate { names, wanted_names, .. } = &self.certificate;
        let me = if view.is_current() { state.nodes.get(&view.me) } else { None };
        self.is_outdated = me.is_some_and(|me| {
            let has_ca = state.cluster.as_ref().is_some_and(|cluster| cluster.trust.is_some());
            // A single node whose ports were closed at the raise.
            let lacks_key = has_ca && me.key.is_none();
            lacks_key || *names != certificate_names(state, &me.id, wanted_names)
        });
    }

    pub(crate) fn advance(&mut self, now: Now, view: &View, effects: &mut Vec<Effect>) {
        effects.extend(self.on_ca_change(now, view));
        if self.next_check().is_some_and(|at| at <= now.mono) {
            let later = Phase::Waiting(now.mono.plus(CHECK_INTERVAL));
            self.phase = if self.is_due(now) || self.is_outdated { Phase::Due } else { later };
            if now.wall.0 > self.certificate.validity.end().0 {
                effects.push(Effect::Log(Notice::Expired));
            }
        }
        if let (Phase::Due, true, Some(leader)) = (&self.phase, view.can_renew(), &view.leader) {
            self.phase = Phase::Renewing;
            effects.push(Effect::Renew { leader: leader.clone(), new_ca: None });
        }
    }

    fn on_ca_change(&mut self, now: Now, view: &View) -> Option<Effect> {
        if matches!(self.phase, Phase::Off | Phase::Renewing) {
            return None;
        }
        match self.ca_change.advance(now.mono, view, &self.certificate)? {
            CaStep::Confirm(rekey) => Some(Effect::ConfirmRekey(rekey)),
            CaStep::Renew(ca) => {
                let leader = view.leader.clone()?;
                self.phase = Phase::Renewing;
                Some(Effect::Renew { leader, new_ca: Some(ca) })
            }
        }
    }

    pub(crate) fn certificate_changed(&mut self, now: Now, new: Certificate) -> Option<Effect> {
        self.certificate = new;
        let (pause, notice) = match self.phase {
            Phase::Renewing if self.is_due(now) => {
                (SKEWED_CHECK_INTERVAL, Some(Notice::ClocksApart))
            }
            Phase::Renewing => (CHECK_INTERVAL, Some(Notice::Renewed)),
            Phase::Off | Phase::Waiting(_) | Phase::Due => (Duration::ZERO, None),
        };
        self.phase = Phase::Waiting(now.mono.plus(pause));
        self.outdated_not_before = now.mono.plus(pause);
        notice.map(Effect::Log)
    }

    pub(crate) fn failed(&mut self, now: Now) {
        self.phase = Phase::Waiting(now.mono.plus(CHECK_INTERVAL));
        self.outdated_not_before = now.mono.plus(OUTDATED_RETRY_INTERVAL);
    }

    /// Returns true once a third of the lifetime remains, ± 10 % of that third depending on the
    /// jitter. A certificate that is not valid yet is also due, because it was signed with a clock
    /// that ran ahead.
    fn is_due(&self, now: Now) -> bool {
        let start = self.certificate.validity.start().0;
        let end = self.certificate.validity.end().0;
        let third = end.saturating_sub(start) / 3;
        let early = (third / 10 * 2).saturating_mul(self.jitter) / 100;
        now.wall.0 < start || end.saturating_sub(now.wall.0) <= third - third / 10 + early
    }
}
