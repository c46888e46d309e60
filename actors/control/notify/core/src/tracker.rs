//! The leader's decision to open and end incidents, once a problem has come or gone for long enough.

use crate::settings::{BATCH, CHECK_EVERY, CHECK_GAP, Delays, FLAP_WINDOW, FLAPS_MAX};
use jaco_kit_core::{Mono, Now};
use jaco_model::WallMs;
use jaco_model::command::IncidentChange;
use jaco_model::entity::{Incident, IncidentCause};
use jaco_model::view::{Problem, ProblemKind};
use jaco_state::State;
use jaco_why::Cause;
use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Times the problems during one term of a leader.
#[derive(Debug, Default)]
pub(crate) struct Tracker {
    timers: BTreeMap<(ProblemKind, String), Timer>,
    /// By the id of an open incident.
    courses: BTreeMap<String, Course>,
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

/// The course of an open incident, which tells a flap from a new problem of the same subject.
#[derive(Debug, Default)]
struct Course {
    /// The first cause that was seen in this term.
    cause: Option<Cause>,
    /// The last time at which the problem went or its service served, and the sentence about that.
    interruption: Option<(WallMs, String)>,
    /// The stored causes. For an incident without any, the first that were seen in this term.
    announced: Option<Vec<IncidentCause>>,
    /// The latest causes, and the time at which they appeared.
    latest: Option<(Vec<IncidentCause>, Mono)>,
}

impl Tracker {
    pub(crate) fn deadline(&self) -> Mono {
        self.next_check
    }

    /// Brings the next check forward.
    pub(crate) fn state_changed(&mut self) {
        self.next_check = self.next_check.min(self.last_check.plus(CHECK_GAP));
    }

    /// Takes the place of [`Tracker::check`] until the daemon has `settled`. It changes no incident,
    /// but notes when the problem of each goes, which is the time that its end will have.
    pub(crate) fn time_ends(&mut self, now: Now, state: &Arc<State>, settled: Mono) {
        self.last_check = now.mono;
        self.next_check = settled;
        let problems = LazyCell::new(|| jaco_why::problems(state, WallMs(now.wall.0)));
        for incident in state.incidents.values().filter(|incident| incident.end.is_none()) {
            let key = key(&incident.problem);
            let is_present = problems.iter().any(|problem| incident.is_open_for(problem))
                || jaco_why::ending(state, &incident.problem).is_none();
            let timer = Timer::next(self.timers.remove(&key), is_present, now.mono);
            self.timers.insert(key, timer);
        }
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
        let open = state.incidents.values().filter(|incident| incident.end.is_none());
        self.courses.retain(|id, _| state.incidents.contains_key(id));
        for incident in open {
            let found = problems.iter().position(|problem| incident.is_open_for(problem));
            let problem = found.map(|at| problems.remove(at));
            let key = key(&incident.problem);
            let ending = match problem {
                Some(_) => None,
                None => self.ending(state, incident, earlier.get(&key)),
            };
            let mut timer = Timer::next(earlier.remove(&key), ending.is_none(), now.mono);
            let delays = Delays::of(key.0);
            let delay = delays.end / speed * 2_u32.pow(*timer.flaps.get_or_insert(0));
            if let Some(summary) = ending {
                changes.extend(self.end(now, state, incident, summary, (timer, delay)));
            } else if let Some(problem) = &problem
                && let Some(summary) = self.superseding(now, state, incident, speed)
            {
                // An open incident sends no second alert.
                let at = WallMs(now.wall.0);
                changes.push(IncidentChange::End { id: incident.id.clone(), at, summary });
                changes.push(opening(now, state, problem.clone(), at));
            } else if let Some(problem) = problem
                && let Some((at, summary)) =
                    self.end_before_new_cause(now, state, incident, &problem)
                && self.is_due(timer.since.plus(delays.begin / speed))
            {
                // The problem of a crash loop is present throughout, so its timer is the older one.
                let since = wall_time(now, timer.since).max(at);
                changes.push(IncidentChange::End { id: incident.id.clone(), at, summary });
                changes.push(opening(now, state, problem, since));
            }
            self.timers.insert(key, timer);
        }
        let mut room = Incident::KEPT.saturating_sub(state.incidents.len());
        for problem in problems {
            let key = key(&problem);
            let timer = Timer::next(earlier.remove(&key), true, now.mono);
            if room > 0 && self.is_due(timer.since.plus(Delays::of(key.0).begin / speed)) {
                room -= 1;
                changes.push(opening(now, state, problem, wall_time(now, timer.since)));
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

    /// Returns the sentence that ends an incident whose problem is not present, if it is over. A failed
    /// rollout stays over while a later revision is rolled out, unless that one fails too.
    fn ending(&self, state: &State, incident: &Incident, timer: Option<&Timer>) -> Option<String> {
        let ending = jaco_why::ending(state, &incident.problem);
        let was_over = timer.is_some_and(|timer| !timer.is_present);
        if ending.is_none() && was_over && incident.problem.kind == ProblemKind::RolloutFailed {
            let (_, summary) = self.courses.get(&incident.id)?.interruption.as_ref()?;
            return Some(summary.clone());
        }
        ending
    }

    /// Ends an incident whose problem has been gone for `delay`.
    fn end(
        &mut self,
        now: Now,
        state: &State,
        incident: &Incident,
        summary: String,
        (timer, delay): (Timer, Duration),
    ) -> Option<IncidentChange> {
        let id = incident.id.clone();
        let noticed = wall_time(now, timer.since);
        self.courses.entry(id.clone()).or_default().interruption = Some((noticed, summary.clone()));
        if !self.is_due(timer.since.plus(delay)) {
            return None;
        }
        let at = jaco_why::ended_at(state, &incident.problem)
            .filter(|at| !timer.is_seen && (incident.since..noticed).contains(at))
            .unwrap_or(noticed);
        Some(IncidentChange::End { id, at, summary })
    }

    /// Returns the sentence that ends an incident whose present causes need their own alert.
    fn superseding(
        &mut self,
        now: Now,
        state: &State,
        incident: &Incident,
        speed: u32,
    ) -> Option<String> {
        let present = jaco_why::incident_causes(state, &incident.problem, WallMs(now.wall.0));
        let course = self.courses.entry(incident.id.clone()).or_default();
        let first = if incident.causes.is_empty() { &present } else { &incident.causes };
        let announced = course.announced.get_or_insert_with(|| first.clone());
        // Another attempt does not interrupt an outage.
        if present == [IncidentCause::Waiting] {
            return None;
        }
        course.latest.take_if(|(causes, _)| *causes != present);
        let (present, since) = course.latest.get_or_insert((present, now.mono));
        let news = jaco_why::superseding(announced, present, now.mono.since(*since) * speed)?;
        Some(format!("{} {news}", incident.problem.subject))
    }

    /// Returns the time and the sentence that end an incident whose service has served, and is down
    /// again with another cause. The incident would otherwise hide that for as long as it flaps.
    fn end_before_new_cause(
        &mut self,
        now: Now,
        state: &State,
        incident: &Incident,
        problem: &Problem,
    ) -> Option<(WallMs, String)> {
        let course = self.courses.entry(incident.id.clone()).or_default();
        if jaco_why::serves_meanwhile(state, problem) {
            let news =
                format!("{} fails for another reason; a new alert names it", problem.subject);
            course.interruption = Some((WallMs(now.wall.0), news));
            return None;
        }
        let cause = jaco_why::cause_of(state, problem)?;
        if *course.cause.get_or_insert(cause) == cause {
            return None;
        }
        course.interruption.clone()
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

fn opening(now: Now, state: &State, problem: Problem, since: WallMs) -> IncidentChange {
    let since = jaco_why::killed_at(state, &problem).unwrap_or(since);
    let mut causes = jaco_why::incident_causes(state, &problem, WallMs(now.wall.0));
    causes.extend(part_in_loss(state, &problem, since));
    IncidentChange::Open { problem, since, causes }
}

/// Returns the forecast for the loss of a host, or the host for one of its consequences.
fn part_in_loss(state: &State, problem: &Problem, since: WallMs) -> Option<IncidentCause> {
    if problem.kind != ProblemKind::NodeLost {
        return jaco_why::lost_host_behind(state, problem).map(IncidentCause::LostHost);
    }
    jaco_why::forecast(state, &problem.subject, since).map(IncidentCause::Forecast)
}

fn key(problem: &Problem) -> (ProblemKind, String) {
    (problem.kind, problem.subject.clone())
}

/// Returns the wall time of an earlier moment.
pub(crate) fn wall_time(now: Now, moment: Mono) -> WallMs {
    WallMs(now.wall.0.saturating_sub(now.mono.0.saturating_sub(moment.0)))
}
