//! [`Freshness`]: the age of a standby, as its own node measures it.
//!
//! Only the monotonic clock of that node counts, so a clock that is set makes no old standby look
//! young. That clock outlasts a daemon, so the next one goes on from an [`AgeNote`]. After a boot, the
//! age is unknown until the first refresh. Only `auto` then goes on from the note, without the time in
//! which the cluster did not work (ADR 0096).

use jaco_kit_core::Mono;
use jaco_model::entity::Standby;
use jaco_model::spec::StandbySpec;
use jaco_model::{Fault, Millis, WallMs};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The time for which a leased primary may write after the last note: until the next note was due,
/// and until its lease has ended.
const UNNOTED: Duration = Duration::from_mins(1);

/// The memory of a standby's node about the time of its copies.
#[derive(Clone, Copy, Debug)]
pub struct Freshness {
    /// The time from which this daemon has expected refreshes.
    since: Mono,
    last: Option<Refresh>,
    loss: Option<Loss>,
}

/// The latest news of a standby's time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Refresh {
    arrived_at_ms: u64,
    /// The age of the data at the arrival.
    age: Millis,
    follows_log: bool,
    /// The time by which the WAL is younger than the other files.
    #[serde(rename = "log_lead")]
    wal_lead: Millis,
    /// The age lacks the time for which the host was off.
    #[serde(default)]
    precedes_boot: bool,
    /// The time that the WAL had reached when it last counted for all files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    credited_at_ms: Option<u64>,
}

/// One loss of the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Loss {
    /// Its time in the state, which only identifies it.
    since: WallMs,
    /// The time at which this node learnt of it.
    seen_at_ms: u64,
}

/// The part of a [`Freshness`] that the next daemon needs. It is valid until the host boots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgeNote {
    /// The standby's time after that refresh.
    pub(crate) as_of: WallMs,
    last: Refresh,
    loss: Option<Loss>,
}

impl AgeNote {
    pub(crate) fn precedes_boot(&self) -> bool {
        self.last.precedes_boot
    }

    /// Returns the note for the clock of a new boot, on which the cluster works again from `now`.
    /// `written_at` is by the old clock, and `lost_since` is the present loss.
    pub(crate) fn after_boot(
        &self,
        written_at: Mono,
        lost_since: Option<WallMs>,
        now: Mono,
    ) -> AgeNote {
        let (until, unnoted) = match (self.loss, lost_since) {
            (Some(noted), Some(since)) if since <= noted.since => {
                (Mono(noted.seen_at_ms), Duration::ZERO)
            }
            _ => (written_at, UNNOTED),
        };
        let wal_lead = self.last.age_at(until).saturating_sub(self.last.wal_age_at(until));
        let last = Refresh {
            arrived_at_ms: now.0,
            age: (self.last.age_at(until) + unnoted).into(),
            // The limit of the WAL is no longer than that time, and so holds for the noted age.
            wal_lead: (wal_lead + unnoted).into(),
            precedes_boot: true,
            credited_at_ms: None,
            ..self.last
        };
        let loss = lost_since.map(|since| Loss { since, seen_at_ms: now.0 });
        AgeNote { as_of: self.as_of, last, loss }
    }
}

impl Refresh {
    fn age_at(self, time: Mono) -> Duration {
        let of_files = self.files_age_at(time);
        self.credited_at_ms.map_or(of_files, |credited| time.since(Mono(credited)).min(of_files))
    }

    fn wal_age_at(self, time: Mono) -> Duration {
        self.files_age_at(time).saturating_sub(self.wal_lead.std()).min(self.age_at(time))
    }

    fn files_age_at(self, time: Mono) -> Duration {
        self.age.std() + time.since(Mono(self.arrived_at_ms))
    }
}

impl Freshness {
    pub fn new(now: Mono) -> Freshness {
        Freshness { since: now, last: None, loss: None }
    }

    /// Records that no refresh could be expected until now.
    pub(crate) fn expect_from(&mut self, now: Mono) {
        self.since = now;
    }

    /// Records that the copies are synced, and have all writes up to `age` ago.
    pub fn refreshed(&mut self, age: Duration, follows_log: bool, now: Mono) {
        self.last = Some(Refresh {
            arrived_at_ms: now.0,
            age: age.into(),
            follows_log,
            wal_lead: Millis(0),
            precedes_boot: false,
            credited_at_ms: self.last.and_then(|last| last.credited_at_ms),
        });
    }

    /// Records that the WAL reaches `lead` beyond the time of the last refresh, but not beyond now.
    pub fn wal_reached(&mut self, lead: Duration, now: Mono) {
        if let Some(last) = &mut self.last
            && !last.precedes_boot
        {
            last.wal_lead = last.wal_lead.max(lead.min(last.files_age_at(now)).into());
        }
    }

    /// Makes the copies as young as their WAL is now.
    pub(crate) fn credit_wal(&mut self, now: Mono) {
        if let Some(last) = &mut self.last
            && !last.precedes_boot
        {
            last.credited_at_ms = now.0.checked_sub(Millis::from(last.wal_age_at(now)).0);
        }
    }

    /// Records that the copies have turned out to be older than their last refresh, by `shortfall`.
    pub fn fell_back(&mut self, shortfall: Duration) {
        if let Some(last) = &mut self.last {
            last.age = (last.age.std() + shortfall).into();
            last.wal_lead = Millis(0);
            last.credited_at_ms = None;
        }
    }

    /// Records the result of [`primary_lost_since`](crate::primary_lost_since). A later time is a new
    /// loss, because this node may have missed the states in which the primary was back.
    pub fn observe_primary(&mut self, lost_since: Option<WallMs>, now: Mono) {
        let Some(since) = lost_since else {
            self.loss = None;
            return;
        };
        if self.loss.is_none_or(|known| known.since < since) {
            self.loss = Some(Loss { since, seen_at_ms: now.0 });
        }
    }

    /// Returns the note for copies whose last refresh has given them the time `as_of`.
    pub fn note(&self, as_of: WallMs) -> Option<AgeNote> {
        Some(AgeNote { as_of, last: self.last?, loss: self.loss })
    }

    /// Goes on from the note of an earlier daemon, unless the copies have fallen behind it. `as_of` is
    /// the time that an agent has found in them. Call it after [`Freshness::observe_primary`].
    pub fn recall(&mut self, note: &AgeNote, as_of: WallMs) {
        if self.last.is_some() || as_of < note.as_of {
            return;
        }
        self.last = Some(note.last);
        if let (Some(present), Some(noted)) = (self.loss, note.loss)
            && present.since <= noted.since
        {
            self.loss = Some(noted);
        }
    }

    /// Returns `None` before the first refresh of this boot that this daemon knows of.
    pub fn age(&self, now: Mono) -> Option<Duration> {
        let last = self.last?;
        if last.precedes_boot { None } else { Some(last.age_at(now)) }
    }

    /// Returns the time until which the primary may have taken writes.
    fn written_until(&self, now: Mono) -> Mono {
        self.loss.map_or(now, |loss| Mono(loss.seen_at_ms))
    }

    /// Returns whether the standby is older than `max_age`, or `None` while that is not known.
    ///
    /// The age stands still from the loss of the primary, which takes no more writes that could be
    /// missing. A standby that was current then must not turn stale while `auto` waits.
    pub fn is_stale(&self, max_age: Duration, now: Mono) -> Option<bool> {
        let until = self.written_until(now);
        match self.age(until) {
            Some(age) => Some(age > max_age),
            None if until.since(self.since) > max_age => Some(true),
            None => None,
        }
    }

    /// Checks the age for an automatic promotion, at the loss or as if that were now. The shipped WAL has
    /// a shorter limit than the other files, whose time stands still during a recovery point.
    ///
    /// # Errors
    /// Fails if the standby was too old then, or if this daemon cannot tell.
    pub fn check_age_at_loss(&self, max_age: Duration, now: Mono) -> Result<(), Fault> {
        let last = self.last.ok_or_else(Standby::unknown_age)?;
        let until = self.written_until(now);
        if last.follows_log {
            let limit = max_age.min(StandbySpec::MAX_WAL_AGE.std());
            if last.wal_age_at(until) > limit {
                return Err(too_old("PostgreSQL's WAL", limit));
            }
        }
        if last.age_at(until) > max_age {
            return Err(too_old("writes", max_age));
        }
        Ok(())
    }
}

/// Leaves the age out, so that the message stays true while the state has it.
fn too_old(missing: &str, limit: Duration) -> Fault {
    let message = format!("the standby may lack more than {} of {missing}", Millis::from(limit));
    Standby::age_fault(message)
}
