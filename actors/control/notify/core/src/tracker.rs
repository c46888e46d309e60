//! The leader's decision to open and end incidents, once a problem has come or gone for long enough.

use crate::settings::{BATCH, CHECK_EVERY, CHECK_GAP, Delays, FLAP_WINDOW, FLAPS_MAX};
use jaco_kit_core::{Mono, Now};
use jaco_model::WallMs;
use jaco_model::command::IncidentChange;
use jaco_model::entity::Incident;
use jaco_model::view::{Problem, ProblemKind};
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Times the problems during one term of a leader.
#[derive(Debug, Default)]
pub(crate) struct Tracker {
    timers: BTreeMap<(ProblemKind, String), Timer>,
    last_check: Mono,
    next_check: Mono,
}

/// The recent past of one kind of problem of one subject.
#[derive(Clone, Copy, Debug)]
struct Timer {
    is_present: bool,
    /// The time of the last change of `is_present`.
    since: Mono,
    /// Number of returns since the first incident; `None` before it.
    flaps: Option<u32>,
    /// True if that change happened in this term.
    is_seen: bool,
}

impl Tracker {
    pub(crate) fn deadline(&self) -> Mono {
        self.next_check
    }

    /// Brings the next check forward.
    pub(crate) fn state_changed(&mut self) {
        self.next_check = self.next_check.min(self.last_check.plus(CHECK_GAP));
    }

    /// Compares the problems with the incidents, and returns the changes that are due.
    pub(crate) fn check(
        &mut self,
        now: Now,
        state: &Arc<State>,
        speed: u32,
    ) -> Vec<IncidentChange> {
        self.last_check = now.mono;
        self.next_check = now.mono.plus(CHECK_EVERY);
        let mut problems = jaco_why::problems(state, WallMs(now.wall.0));
        problems.retain(|problem| problem.kind != ProblemKind::ServiceDegraded);
        let mut earlier = std::mem::take(&mut self.timers);
        let mut changes = Vec::new();
        for incident in state.incidents.values().filter(|incident| incident.end.is_none()) {
            let found = problems.iter().position(|problem| incident.is_open_for(problem));
            let ending = match found.map(|at| problems.remove(at)) {
                Some(_) => None,
                None => jaco_why::ending(state, &incident.problem),
            };
            let key = key(&incident.problem);
            let mut timer = Timer::next(earlier.remove(&key), ending.is_none(), now.mono);
            let delay = Delays::of(key.0).end / speed * 2_u32.pow(*timer.flaps.get_or_insert(0));
            if let Some(summary) = ending
                && self.is_due(timer.since.plus(delay))
            {
                let id = incident.id.clone();
                let noticed = wall_time(now, timer.since);
                let at = jaco_why::ended_at(state, &incident.problem)
                    .filter(|at| !timer.is_seen && (incident.since..noticed).contains(at))
                    .unwrap_or(noticed);
                changes.push(IncidentChange::End { id, at, summary });
            }
            self.timers.insert(key, timer);
        }
        let mut room = Incident::KEPT.saturating_sub(state.incidents.len());
        for problem in problems {
            let key = key(&problem);
            let timer = Timer::next(earlier.remove(&key), true, now.mono);
            if room > 0 && self.is_due(timer.since.plus(Delays::of(key.0).begin / speed)) {
                room -= 1;
                changes.push(IncidentChange::Open { problem, since: wall_time(now, timer.since) });
            }
            self.timers.insert(key, timer);
        }
        for (key, timer) in earlier {
            let timer = Timer::next(Some(timer), false, now.mono);
            if timer.flaps.is_some() && now.mono.since(timer.since) < FLAP_WINDOW {
                self.timers.insert(key, timer);
            }
        }
        changes.truncate(BATCH);
        changes
    }

    /// Returns true if `time` has come. Either way, a check follows that sees the outcome.
    fn is_due(&mut self, time: Mono) -> bool {
        self.next_check = self.next_check.min(time.max(self.last_check.plus(CHECK_GAP)));
        time <= self.last_check
    }
}

impl Timer {
    fn next(last: Option<Timer>, is_present: bool, now: Mono) -> Timer {
        match last {
            Some(last) if last.is_present == is_present => last,
            _ => {
                let flaps = last.and_then(|timer| timer.flaps);
                let flaps = flaps.map(|flaps| (flaps + u32::from(is_present)).min(FLAPS_MAX));
                Timer { is_present, since: now, flaps, is_seen: last.is_some() }
            }
        }
    }
}

fn key(problem: &Problem) -> (ProblemKind, String) {
    (problem.kind, problem.subject.clone())
}

/// Returns the wall time of an earlier moment.
pub(crate) fn wall_time(now: Now, moment: Mono) -> WallMs {
    WallMs(now.wall.0.saturating_sub(now.mono.0.saturating_sub(moment.0)))
}
