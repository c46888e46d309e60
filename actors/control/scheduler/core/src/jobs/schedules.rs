//! Proposes a record for each time of a schedule that has come.
//!
//! The state machine decides whether the time is pending, skipped or missed. Schedules are kept
//! apart from the passes, so one that waits costs no pass and leaves its deployment settled.
//!
//! Tested by `tests/scheduler/schedules.rs` and by the simulator.

use crate::proposal_timer::timestamp;
use jaco_kit_core::{Mono, Now};
use jaco_model::WallMs;
use jaco_model::command::{RunStep, Step};
use jaco_model::entity::{ScheduleKey, ScheduleRecord};
use jaco_model::spec::{Schedule, ServiceSpec};
use jaco_model::timetable::Timetable;
use jaco_state::State;
use std::collections::BTreeMap;
use std::iter::successors;
use std::sync::Arc;
use std::time::Duration;

/// The longest sleep. Timers are monotonic, while cluster time slews and steps without notice.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Minimum time before a record that had no effect is proposed again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The schedules that are in effect, and the timer for the earliest one.
#[derive(Debug, Default)]
pub(crate) struct Schedules {
    /// The state that the entries were last compared with.
    state: Arc<State>,
    entries: BTreeMap<ScheduleKey, Entry>,
    deadline: Option<Mono>,
}

#[derive(Debug)]
struct Entry {
    /// The source of `timetable`.
    schedule: Schedule,
    timetable: Timetable,
    record: Arc<ScheduleRecord>,
    /// The number of times that are recorded after a gap.
    history: usize,
    /// The earliest time without a record.
    next: Option<WallMs>,
    not_before: Mono,
}

impl Schedules {
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.deadline
    }

    /// Handles a new state. Only changed schedules are parsed and evaluated again.
    pub(crate) fn update(&mut self, state: &Arc<State>, now: Now) {
        let old = std::mem::replace(&mut self.state, Arc::clone(state));
        if old.schedules.ptr_eq(&state.schedules)
            && old.deployments.ptr_eq(&state.deployments)
            && old.is_paused() == state.is_paused()
        {
            return;
        }
        let mut known = std::mem::take(&mut self.entries);
        for (key, record) in &state.schedules {
            let Some((service, schedule)) = in_effect(state, record) else { continue };
            let known = known.remove(key).filter(|entry| entry.schedule == *schedule);
            if let Some(mut entry) = Entry::new(known, schedule, record) {
                entry.history = service.job.unwrap_or_default().history.max(1) as usize;
                self.entries.insert(key.clone(), entry);
            }
        }
        self.set_deadline(now);
    }

    /// Once the deadline has passed, returns at most `limit` steps that record the due times.
    pub(crate) fn fire(&mut self, now: Now, limit: usize) -> Vec<Step> {
        let mut steps = Vec::new();
        if self.deadline.is_none_or(|deadline| deadline > now.mono) {
            return steps;
        }
        let at = timestamp(&self.state, now);
        for (key, entry) in &mut self.entries {
            let is_due = entry.due_at(at, now.mono).is_some_and(|due| due <= now.mono);
            if is_due && steps.len() < limit {
                entry.not_before = now.mono.plus(RETRY_INTERVAL);
                let oldest_first = entry.latest_times(at, limit).into_iter().rev();
                for time in oldest_first.take(limit - steps.len()) {
                    let start_by = entry.start_by(time, at);
                    let change = RunStep::Record { schedule: key.clone(), time, start_by };
                    steps.push(Step::Run { change });
                }
            }
        }
        self.set_deadline(now);
        steps
    }

    fn set_deadline(&mut self, now: Now) {
        let at = timestamp(&self.state, now);
        let earliest = self.entries.values().filter_map(|entry| entry.due_at(at, now.mono)).min();
        self.deadline = earliest.map(|due| due.min(now.mono.plus(CLOCK_CHECK_INTERVAL)));
    }
}

/// Returns the spec of a schedule, unless something has paused or stopped it.
fn in_effect<'a>(
    state: &'a State,
    record: &ScheduleRecord,
) -> Option<(&'a ServiceSpec, &'a Schedule)> {
    let key = &record.key;
    let deployment = state.deployments.get(&key.deployment)?;
    if record.paused || record.stopped || deployment.deleting.is_some() || state.is_paused() {
        return None;
    }
    let service = state.current(&key.deployment)?.spec.services.get(&key.service)?;
    Some((service, service.schedule(&key.name)?))
}

impl Entry {
    /// Reuses as much as possible of `known`, an earlier entry of the same schedule.
    fn new(
        known: Option<Entry>,
        schedule: &Schedule,
        record: &Arc<ScheduleRecord>,
    ) -> Option<Entry> {
        let (schedule, timetable) = match known {
            Some(entry) if entry.record == *record => return Some(entry),
            Some(entry) => (entry.schedule, entry.timetable),
            None => (schedule.clone(), schedule.timetable()?),
        };
        let next =
            successors(timetable.next_after(record.done_until), |time| timetable.next_after(*time))
                .find(|time| !record.started.contains(time));
        let record = Arc::clone(record);
        Some(Entry { schedule, timetable, record, history: 1, next, not_before: Mono(0) })
    }

    /// Returns the moment of the next proposal, given that cluster time is `at` now.
    fn due_at(&self, at: WallMs, now: Mono) -> Option<Mono> {
        let wait = Duration::from_millis(self.next?.0.saturating_sub(at.0));
        Some(now.plus(wait).max(self.not_before))
    }

    /// Returns the last times up to `at` that need a record, newest first. Going backwards keeps a
    /// gap of years as cheap as a short one.
    fn latest_times(&self, at: WallMs, limit: usize) -> Vec<WallMs> {
        let earlier = |time: &WallMs| self.timetable.last_until(WallMs(time.0.checked_sub(1)?));
        successors(self.timetable.last_until(at), earlier)
            .take_while(|time| *time > self.record.done_until)
            .filter(|time| !self.record.started.contains(time))
            .take(self.history.min(limit))
            .collect()
    }

    /// Returns the latest start of a time. It has passed once a later time is due, so that a gap
    /// starts at most one run.
    fn start_by(&self, time: WallMs, at: WallMs) -> WallMs {
        let is_superseded = self.timetable.next_after(time).is_some_and(|next| next <= at);
        if is_superseded { time } else { self.schedule.start_by(&self.timetable, time) }
    }
}
