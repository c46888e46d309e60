//! Lookups of schedules, and the problem that is shown for one.

use crate::State;
use jaco_model::entity::{Run, RunState, ScheduleKey, ScheduleRecord};
use jaco_model::spec::Schedule;
use jaco_model::{DeploymentName, ErrorCode, Fault};
use std::sync::Arc;

impl State {
    /// Returns the schedules of a deployment's current revision.
    pub fn schedules_of<'a>(
        &'a self,
        name: &DeploymentName,
    ) -> impl Iterator<Item = &'a Arc<ScheduleRecord>> + use<'a> {
        let name = name.clone();
        let first =
            ScheduleKey { deployment: name.clone(), service: "".into(), name: String::new() };
        let records = self.schedules.range(first..).map(|(_, record)| record);
        records.take_while(move |record| record.key.deployment == name)
    }

    /// Returns a schedule as the current revision declares it.
    pub fn schedule_spec(&self, key: &ScheduleKey) -> Option<&Schedule> {
        self.current(&key.deployment)?.spec.services.get(&key.service)?.schedule(&key.name)
    }

    /// Returns the runs of a schedule, oldest first.
    pub fn runs_of_schedule<'a>(
        &'a self,
        key: &ScheduleKey,
    ) -> impl DoubleEndedIterator<Item = &'a Arc<Run>> + use<'a> {
        let name = key.name.clone();
        let runs = self.runs_of(&(key.deployment.clone(), key.service.clone()));
        runs.filter(move |run| run.schedule_name() == Some(&name))
    }

    /// Returns the newest record of a schedule.
    pub fn last_run(&self, key: &ScheduleKey) -> Option<&Arc<Run>> {
        self.runs_of_schedule(key).next_back()
    }

    /// Returns the problem to show for a schedule: that of [`State::schedule_failure`], led by the
    /// reason why a run waits, since no better result can come before that run starts.
    pub fn schedule_problem(&self, key: &ScheduleKey) -> Option<Fault> {
        let failure = self.schedule_failure(key)?;
        let Some(wait) = self.runs_of_schedule(key).find_map(|run| self.wait_of(key, run)) else {
            return Some(failure);
        };
        if failure.code == ErrorCode::RunCanceled {
            return Some(wait);
        }
        let message = format!("{}; also, {}", wait.message, failure.message);
        Some(Fault { message, ..wait })
    }

    /// Returns the reason why a run of a schedule does not start.
    fn wait_of(&self, key: &ScheduleKey, run: &Run) -> Option<Fault> {
        let (state, cause) = self.shown_run(run);
        if state != RunState::Pending || run.stop_cause().is_some() {
            return None;
        }
        let cause = cause?;
        let message = format!("run {} of {key} waits: {}", run.id, cause.message);
        Some(Fault { message, ..cause }.with_schedule(key).with_run(&run.id))
    }

    /// Returns an error if the latest result of a schedule is no success, or if its last two times
    /// were skipped. One run that the next has replaced is no result, but two in a row are: the job
    /// no longer ends in time. A run that `jaco stop` has canceled is no result either.
    pub fn schedule_failure(&self, key: &ScheduleKey) -> Option<Fault> {
        let mut follows_skip = false;
        let mut replaced = None;
        for run in self.runs_of_schedule(key).rev() {
            let (state, cause) = self.shown_run(run);
            if is_canceled_by_stop(run) {
                continue;
            }
            let is_replaced = run.stop_cause().is_some_and(Fault::is_replaced_by_next_run);
            if state == RunState::Failed && is_replaced {
                if replaced.is_some() || self.keeps_one_run(key) {
                    return Some(never_ends(key, replaced.unwrap_or(run)));
                }
                replaced = Some(run);
                continue;
            }
            let result = match state {
                RunState::Succeeded => return None,
                RunState::Failed => "has failed",
                RunState::Missed => "was missed",
                RunState::Unknown => "has an unknown result",
                RunState::Skipped if follows_skip => "and the next one were skipped",
                RunState::Skipped | RunState::Pending | RunState::Running => {
                    follows_skip = state == RunState::Skipped;
                    continue;
                }
            };
            let cause =
                cause.unwrap_or_else(|| Fault::new(ErrorCode::ContainerExited, "no details"));
            let message = format!("run {} of {key} {result}: {}", run.id, cause.message);
            return Some(Fault { message, ..cause }.with_schedule(key).with_run(&run.id));
        }
        None
    }

    /// Returns true if the history of a schedule is too short to show two runs in a row.
    fn keeps_one_run(&self, key: &ScheduleKey) -> bool {
        self.job(&key.deployment, &key.service).is_some_and(|job| job.history < 2)
    }
}

fn is_canceled_by_stop(run: &Run) -> bool {
    run.stop_cause().is_some_and(Fault::is_canceled_by_stop)
}

fn never_ends(key: &ScheduleKey, run: &Run) -> Fault {
    let id = &run.id;
    let message = format!(
        "the runs of {key} do not end before the next one replaces them; the last was {id}"
    );
    let hint = format!(
        "`jaco job logs {id}` shows how far it got; if it needs more time, give it a longer \
         interval or `concurrency: forbid`"
    );
    let fault = Fault::new(ErrorCode::DeadlineExceeded, message).with("hint", hint);
    fault.with_schedule(key).with_run(id)
}
