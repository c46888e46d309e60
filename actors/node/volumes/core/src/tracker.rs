//! [`Tracker`]: the memory of a standby's node, and the transitions that it reports.
//!
//! | the state has | and | report |
//! |---|---|---|
//! | `filling` | the agent has a point | `Whole` |
//! | `current` | the standby is older than `max_age` | `Stale` |
//! | `stale` | it is younger | `Current` |
//! | any | an error has lasted for a minute, or has ended | `Hindered` |
//!
//! Attempts never end. A refresh as such is never reported.

use crate::freshness::Freshness;
use crate::retries::is_outage;
use jaco_kit_core::{Backoff, Mono};
use jaco_model::command::StandbyReport;
use jaco_model::entity::{Standby, StandbyPhase};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_state::State;
use jaco_wire::agent::{StandbyNews, StandbyState};
use std::time::Duration;

const DELAY_MIN: Duration = Duration::from_millis(500);
/// Each attempt starts an agent on the source, which must not keep that node busy.
const DELAY_MAX: Duration = Duration::from_mins(1);
/// An attempt during an outage costs the source nothing.
const OUTAGE_DELAY: Duration = Duration::from_secs(2);
/// The time after which an error is reported, and for which an attempt must last to end it.
const LASTING: Duration = Duration::from_mins(1);

/// The memory of one standby. It outlasts the attempts, and also a promotion that fails.
#[derive(Clone, Debug)]
pub struct Tracker {
    pub freshness: Freshness,
    /// The standby's time, once an agent of this daemon has found a recovery point.
    pub as_of: Option<WallMs>,
    pub is_wal_shipped: bool,
    /// The error of the source's last capture, as long as no recovery point has followed.
    pub source_fault: Option<Fault>,
    trouble: Option<Trouble>,
    /// An attempt has got data since the last one failed, or since the daemon has started.
    has_progressed: bool,
    backoff: Backoff,
}

/// Attempts that have failed in a row.
#[derive(Clone, Debug)]
struct Trouble {
    since: Mono,
    last_at: Mono,
    fault: Fault,
    /// The error was a silent source, which has answered since.
    is_outdated: bool,
}

impl Tracker {
    pub fn new(id: u64, now: Mono) -> Tracker {
        Tracker {
            freshness: Freshness::new(now),
            as_of: None,
            is_wal_shipped: false,
            source_fault: None,
            trouble: None,
            has_progressed: false,
            backoff: Backoff::new(DELAY_MIN, DELAY_MAX, id),
        }
    }

    /// Records the news of the standby's agent.
    pub fn record(&mut self, news: &StandbyNews, now: Mono) {
        let StandbyState::Whole { time, is_covered_by_wal, .. } = news.state else {
            self.as_of = None;
            return;
        };
        self.found(time);
        self.is_wal_shipped = is_covered_by_wal;
        if let Some(age) = news.age {
            self.freshness.refreshed(age.std(), is_covered_by_wal, now);
            self.progressed(now);
        }
    }

    /// Records the time that an agent has found in the copies. Damage to the WAL makes it an earlier one.
    pub fn found(&mut self, time: WallMs) {
        if let Some(former) = self.as_of.replace(time)
            && time < former
        {
            self.freshness.fell_back(Duration::from_millis(former.0 - time.0));
        }
    }

    /// Records the time up to which the WAL of the standby's recovery point has arrived.
    pub fn wal_reached(&mut self, time: WallMs, now: Mono) {
        let Some(as_of) = self.as_of else { return };
        self.freshness.wal_reached(Duration::from_millis(time.0.saturating_sub(as_of.0)), now);
    }

    /// Lets the WAL count for all files of a group in sync to which only its server writes, unless
    /// the refreshes fail. The time of the files stands still during a base backup, however long.
    pub fn credit_wal(&mut self, state: &State, standby: &Standby, now: Mono) {
        if let Some(record) = standby.sync.held()
            && let Some(group) = state.group(&standby.group)
            && !state.has_other_writers(&group, &record.service)
            && self.fault().is_none()
        {
            self.freshness.credit_wal(now);
        }
    }

    /// Records that the source has listed the parts for new copies. Its earlier errors have ended.
    pub fn listed(&mut self) {
        self.as_of = None;
        self.trouble = None;
        self.backoff.reset();
    }

    /// Records an answer of the source. Its first data may come much later.
    pub fn reached_source(&mut self) {
        if let Some(trouble) = &mut self.trouble {
            trouble.is_outdated = trouble.fault.code == ErrorCode::NodeUnreachable;
        }
    }

    /// Records that data has arrived.
    pub fn progressed(&mut self, now: Mono) {
        self.has_progressed = true;
        if self.trouble.as_ref().is_some_and(|trouble| now.since(trouble.last_at) >= LASTING) {
            self.trouble = None;
            self.backoff.reset();
        }
    }

    /// Records a failed attempt, and returns the delay before the next one.
    pub fn failed(&mut self, fault: Fault, now: Mono) -> Duration {
        let delay = if is_outage(fault.code) { OUTAGE_DELAY } else { self.backoff.next_delay() };
        let since = self.trouble.as_ref().map_or(now, |trouble| trouble.since);
        self.trouble = Some(Trouble { since, last_at: now.plus(delay), fault, is_outdated: false });
        self.has_progressed = false;
        delay
    }

    /// Returns the error that keeps the standby from being refreshed at present.
    pub fn fault(&self) -> Option<&Fault> {
        match &self.trouble {
            Some(trouble) if !self.has_progressed && !trouble.is_outdated => Some(&trouble.fault),
            _ => self.source_fault.as_ref(),
        }
    }

    /// Returns a transition that `standby` does not show yet.
    pub fn next_report(
        &self,
        standby: &Standby,
        max_age: Duration,
        now: Mono,
    ) -> Option<StandbyReport> {
        let place = standby.place.as_ref()?;
        match (place.phase, self.as_of, self.freshness.is_stale(max_age, now)) {
            (StandbyPhase::Filling, Some(data_as_of), _) => {
                Some(StandbyReport::Whole { data_as_of })
            }
            (StandbyPhase::Current, as_of, Some(true)) => {
                Some(StandbyReport::Stale { data_as_of: as_of.unwrap_or(place.changed_at) })
            }
            (StandbyPhase::Stale, _, Some(false)) => Some(StandbyReport::Current),
            _ => self.hindrance(standby.fault.as_ref()),
        }
    }

    /// Compares only the codes, because a message may have sizes that change with each attempt.
    fn hindrance(&self, recorded: Option<&Fault>) -> Option<StandbyReport> {
        let cause = match &self.trouble {
            Some(trouble) if is_lasting(trouble) => Some(&trouble.fault),
            None if self.has_progressed => self.source_fault.as_ref(),
            Some(_) | None => return None,
        };
        if cause.map(|cause| cause.code) == recorded.map(|recorded| recorded.code) {
            return None;
        }
        Some(StandbyReport::Hindered { cause: cause.cloned() })
    }
}

/// The state shows an outage by itself.
fn is_lasting(trouble: &Trouble) -> bool {
    let has_lasted = trouble.last_at.since(trouble.since) >= LASTING;
    has_lasted && !is_outage(trouble.fault.code)
}
