//! Invariants 210 to 214. The state prunes its history, so each record is kept here as it appears.

use super::calendar::{MINUTE, Times};
use super::{HISTORY, JOB, NIGHTLY, RELEASE};
use jaco_model::entity::{Run, RunState, ScheduleKey, Trigger};
use jaco_model::spec::Concurrency;
use jaco_model::{InstanceId, WallMs};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

/// Cluster time counts as right if it is closer to the true time, in milliseconds.
const TIME_OFF_MAX: u64 = 4 * MINUTE;

/// The records and starts of all schedules, and those of the job.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) schedules: Vec<Tracked>,
    /// The applied index and the cluster time of the last state.
    index: u64,
    time: u64,
    /// The number of times that cluster time went back.
    steps_back: u32,
    has_job_started: bool,
}

/// The history of one schedule.
#[derive(Debug)]
pub(super) struct Tracked {
    pub(super) key: ScheduleKey,
    pub(super) times: Times,
    pub(super) concurrency: Concurrency,
    records: BTreeMap<u64, Record>,
    /// The time of each run, by its id.
    runs: BTreeMap<String, u64>,
    started: BTreeSet<u64>,
    /// The timestamps of the commands that recorded a time as anything but missed.
    admitted_at: BTreeSet<WallMs>,
    /// Earlier times need no further record: they were checked, or lie before the beginning, a
    /// resumption, or the time to which the clock was set back.
    checked_until: u64,
    is_paused: bool,
    /// A time that came after the faults has succeeded.
    has_recovered: bool,
}

/// The latest record of a time.
#[derive(Clone, Copy, Debug)]
struct Record {
    number: u64,
    steps_back: u32,
    /// It appeared after the faults, while cluster time was right.
    is_after_faults: bool,
}

impl Ledger {
    pub(super) fn new(schedules: Vec<Tracked>) -> Ledger {
        Ledger { schedules, ..Ledger::default() }
    }

    /// Checks the records that are new in this state. `healed_at` is the true time, once the
    /// faults have ended.
    pub(super) fn record_state(
        &mut self,
        state: &State,
        healed_at: Option<u64>,
    ) -> Result<(), String> {
        if state.applied_index <= self.index {
            return Ok(());
        }
        let now = state.cluster_time().0;
        let went_back = now < self.time;
        let is_batch = state.applied_index > self.index + 1;
        (self.index, self.time) = (state.applied_index, now);
        self.steps_back += u32::from(went_back);
        let is_after_faults = healed_at.is_some_and(|at| at.abs_diff(now) < TIME_OFF_MAX);
        for schedule in &mut self.schedules {
            let is_paused = state.schedules.get(&schedule.key).is_some_and(|stored| stored.paused);
            if went_back || schedule.is_paused {
                schedule.checked_until = now;
            }
            schedule.is_paused &= is_paused;
            let service = (schedule.key.deployment.clone(), schedule.key.service.clone());
            // One entry of a batch may have pruned the records that another has made.
            let n_ended = state.runs_of(&service).filter(|run| run.state.has_ended()).count();
            let first_new =
                state.runs_of(&service).find(|run| !schedule.runs.contains_key(run.id.as_str()));
            if is_batch
                && n_ended >= HISTORY as usize
                && let Some(run) = first_new
                && let Trigger::Schedule { time: Some(time), .. } = run.trigger
            {
                schedule.checked_until = schedule.checked_until.max(time.0.min(now));
            }
            let mut in_state = BTreeSet::new();
            for run in state.runs_of(&service) {
                let Trigger::Schedule { time: Some(time), .. } = run.trigger else { continue };
                if !in_state.insert(time) {
                    return Err(format!(
                        "invariant 211: {} has two records of {time}",
                        run.service
                    ));
                }
                let (number, steps_back) = (run.number, self.steps_back);
                schedule.record(
                    run,
                    time.0,
                    Record { number, steps_back, is_after_faults },
                    now,
                )?;
            }
            schedule.is_paused = is_paused;
        }
        Ok(())
    }

    /// Checks the start of a process. `running` has all instances with a process, this one too.
    pub(super) fn record_start(
        &mut self,
        instance: &InstanceId,
        running: &[InstanceId],
    ) -> Result<(), String> {
        let id = instance.replica.as_str();
        if id == JOB {
            let is_first = !std::mem::replace(&mut self.has_job_started, true);
            return is_first.then_some(()).ok_or(format!("invariant 214: {instance} runs again"));
        }
        let found = self
            .schedules
            .iter_mut()
            .find_map(|schedule| Some((*schedule.runs.get(id)?, schedule)));
        let (time, schedule) = found.ok_or(format!("invariant 211: {id} has no record"))?;
        if !schedule.started.insert(time) {
            return Err(format!("invariant 210: {id} is the second start for {time}"));
        }
        let own =
            running.iter().filter(|instance| schedule.runs.contains_key(instance.replica.as_str()));
        let own = Vec::from_iter(own.map(ToString::to_string));
        if schedule.concurrency == Concurrency::Forbid && own.len() > 1 {
            return Err(format!("invariant 212: {own:?} overlap"));
        }
        Ok(())
    }

    /// Checks that no record is missing, that schedules start again, and that the job has ended.
    pub(super) fn check_recovered(&self, state: &State) -> Result<(), String> {
        for schedule in &self.schedules {
            let is_frequent = matches!(schedule.times, Times::Minutely { .. });
            if schedule.is_paused || (is_frequent && !schedule.has_recovered) {
                return Err(format!("invariant 213: {} has not succeeded again", schedule.key));
            }
            schedule.check_complete(self.time, self.time)?;
        }
        if let Some(run) = state.runs.values().find(|run| !run.state.has_ended()) {
            return Err(format!("invariant 213: {} is {:?}: {:?}", run.id, run.state, run.fault));
        }
        let has_record = state.runs.values().any(|run| run.deployment.as_str() == RELEASE);
        has_record.then_some(()).ok_or("invariant 214: the job has no run".to_owned())
    }
}

impl Tracked {
    pub(super) fn new(name: &str, times: Times, concurrency: Concurrency, begins: u64) -> Tracked {
        Tracked {
            key: ScheduleKey {
                deployment: NIGHTLY.into(),
                service: name.into(),
                name: String::new(),
            },
            times,
            concurrency,
            records: BTreeMap::new(),
            runs: BTreeMap::new(),
            started: BTreeSet::new(),
            admitted_at: BTreeSet::new(),
            checked_until: begins,
            is_paused: false,
            has_recovered: false,
        }
    }

    pub(super) fn n_recorded(&self) -> usize {
        self.records.len()
    }

    fn record(&mut self, run: &Run, time: u64, new: Record, now: u64) -> Result<(), String> {
        let (id, is_started) = (&run.id, self.started.contains(&time));
        let known = self.records.get(&time).copied();
        if let Some(known) = known.filter(|known| known.number == new.number) {
            self.has_recovered |= known.is_after_faults && run.state == RunState::Succeeded;
            return match (run.state, is_started) {
                (RunState::Succeeded, false) | (RunState::Skipped | RunState::Missed, true) => {
                    Err(format!("invariant 211: {id} is {:?}, started: {is_started}", run.state))
                }
                _ => Ok(()),
            };
        }
        // A time that the clock has jumped over comes again after the clock is set back.
        if known.is_some_and(|known| is_started || known.steps_back == new.steps_back) {
            return Err(format!("invariant 211: {id} is the second record of {time}"));
        }
        if self.is_paused || self.times.until(time).next() != Some(time) {
            return Err(format!("invariant 211: {id} is for {time}, which is not due"));
        }
        if run.state != RunState::Missed && !self.admitted_at.insert(run.created_at) {
            return Err(format!("invariant 210: {id} is the second run after one gap"));
        }
        self.records.insert(time, new);
        self.runs.insert(id.to_string(), time);
        self.check_complete(time, now)?;
        if time <= now {
            self.checked_until = self.checked_until.max(time);
        }
        Ok(())
    }

    /// Checks that the times up to `until` have records, except those that a gap has pushed out of
    /// the last [`HISTORY`] times.
    fn check_complete(&self, until: u64, now: u64) -> Result<(), String> {
        let recent = self.times.until(now).take(HISTORY as usize);
        let mut wanted = recent.filter(|time| (self.checked_until + 1..=until).contains(time));
        match wanted.find(|time| !self.records.contains_key(time)) {
            Some(time) => Err(format!("invariant 211: {} has no record of {time}", self.key)),
            None => Ok(()),
        }
    }
}
