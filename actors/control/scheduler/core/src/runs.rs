//! Runs: starts those that wait, and stops those that must not go on.
//!
//! | run | step |
//! |---|---|
//! | waits, and can start | place it, or assign it to a replica |
//! | waits, and cannot start, or is scheduled and lacks a dependency | explain why |
//! | cannot have started by its starting deadline | stop it as missed |
//! | is past its `active_deadline`, or on a node that is drained by force | stop it |
//! | may have started on a down node | none, unless it was canceled: then it is given up |
//!
//! A lost run is never repeated here. Only the slot of a job does that.
//!
//! Tested by `tests/testdata/60_runs.txt` and `61_run_dependencies.txt`.

mod dependencies;
mod placement;

use crate::pass::Pass;
use crate::slot_view::is_alive;
use jaco_model::command::{RunStep, Step};
use jaco_model::entity::{Deployment, Desired, Drain, Run, Trigger};
use jaco_model::spec::Concurrency;
use jaco_model::{DeploymentName, ErrorCode, Fault, Millis, WallMs};

/// Time that a node which was down gets to report that its runs have ended in time.
const REPORT_TIME: Millis = Millis::secs(10);

impl<'a> Pass<'a> {
    /// Takes the next step for each run of a deployment that has not ended.
    pub(crate) fn reconcile_runs(&mut self, deployment: &'a Deployment) {
        for run in self.state.active_runs_of(&deployment.name) {
            if self.steps_left() == 0 {
                self.unsettled = true;
                return;
            }
            match run.instance {
                None => self.start_run(deployment, run),
                Some(_) => self.limit_run(run),
            }
        }
    }

    /// Stops the runs of a deleted deployment, other than those in slots. Returns true if none is
    /// left.
    pub(crate) fn remove_runs(&mut self, name: &DeploymentName) -> bool {
        let (state, mut is_empty) = (self.state, true);
        for run in state.active_runs_of(name).filter(|it| it.trigger != Trigger::Revision) {
            is_empty = false;
            if run.stop_cause().is_none() || state.lost_instance(run).is_some() {
                self.abort(run, Fault::new(ErrorCode::RunCanceled, "its deployment is deleted"));
            }
        }
        for instance in state.instances_in(name).filter(|it| it.run.is_some()) {
            is_empty = false;
            let has_ended = state.run_of(instance).is_none_or(|it| it.state.has_ended());
            if has_ended && !is_alive(state, &instance.node) {
                self.retire(instance);
            }
        }
        is_empty
    }

    fn start_run(&mut self, deployment: &'a Deployment, run: &'a Run) {
        if let Some(start_by) = run.start_by {
            if self.timestamp() > start_by {
                return self.abort(run, missed(run));
            }
            self.requeue_at_cluster_time(WallMs(start_by.0.saturating_add(1)));
        }
        let step = self.starting_step(deployment, run);
        self.contends |= step.is_err();
        let change = match step {
            Ok(step) => step,
            Err(waiting) if run.fault.as_ref() == Some(&waiting) => return,
            Err(waiting) => RunStep::Explain { run: run.id.clone(), waiting },
        };
        self.push(Step::Run { change });
    }

    /// Returns the step that starts a run, or the reason why it waits.
    fn starting_step(&mut self, deployment: &'a Deployment, run: &Run) -> Result<RunStep, Fault> {
        self.await_earlier(run)?;
        if run.in_replica {
            return self.assign_run(run);
        }
        dependencies::check_new_container(self.state, run)?;
        self.place_run(deployment, run)
    }

    /// Fails while a run that this one replaces has not stopped.
    fn await_earlier(&self, run: &Run) -> Result<(), Fault> {
        let Some(key) = run.schedule() else { return Ok(()) };
        let concurrency = self.state.schedule_spec(&key).map(|it| it.concurrency);
        let mut earlier = self.state.runs_of_schedule(&key).take_while(|it| it.number < run.number);
        match earlier.find(|it| !it.state.has_ended()) {
            Some(earlier) if concurrency != Some(Concurrency::Allow) => {
                let message = format!("waits until {} has stopped", earlier.id);
                Err(Fault::new(ErrorCode::InUse, message).with("by", &earlier.id))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn assign_run(&self, run: &Run) -> Result<RunStep, Fault> {
        let (state, key) = (self.state, (run.deployment.clone(), run.service.clone()));
        let ready = state.instances_of_service(&key).filter(|it| {
            it.desired == Desired::Run && jaco_state::shown_state(state, it).is_ready()
        });
        // During a rollout, the command is meant for the new version.
        let instance =
            ready.min_by_key(|it| (it.revision != run.revision, self.is_drained(&it.node)));
        let none = || format!("no replica of {} is ready", run.service);
        // A dependency that holds back the replicas is the better explanation.
        dependencies::check_in_replica(state, run, instance.map(AsRef::as_ref))?;
        let instance = instance.ok_or_else(|| Fault::new(ErrorCode::Unschedulable, none()))?;
        Ok(RunStep::Assign { run: run.id.clone(), instance: instance.id.clone() })
    }

    fn limit_run(&mut self, run: &Run) {
        let state = self.state;
        let is_lost = state.lost_instance(run).is_some();
        match run.stop_cause() {
            Some(cause) if is_lost && cause.code == ErrorCode::RunCanceled => {
                return self.abort(run, cause.clone());
            }
            None if !is_lost || (run.start_by.is_some() && !state.may_have_started(run)) => {}
            Some(_) | None => return,
        }
        let Some(instance) = run.instance.as_ref().and_then(|id| state.instances.get(id)) else {
            return;
        };
        let Some(node) = state.nodes.get(&instance.node) else { return };
        // `cancel_drained_jobs` does this for the instances of slots.
        if node.drain == Some(Drain::Stop) && instance.run.is_some() {
            let message = format!("{} is drained by force", node.name);
            return self.abort(run, Fault::new(ErrorCode::RunCanceled, message));
        }
        let began = run.started_at.unwrap_or(run.created_at.max(instance.created_at));
        let returned = node.liveness_since.filter(|it| *it > began);
        let reported = returned.map_or(0, |it| it.0.saturating_add(REPORT_TIME.0));
        let mut has_passed = |time: WallMs, after: Millis| {
            let due = WallMs(time.0.saturating_add(after.0).max(reported));
            let has_passed = self.timestamp() >= due;
            if !has_passed {
                self.requeue_at_cluster_time(due);
            }
            has_passed
        };
        let start_by = run.start_by.filter(|_| !state.may_have_started(run));
        if start_by.is_some_and(|it| has_passed(it, Millis(1))) {
            self.abort(run, missed(run));
        } else if let Some(limit) = run.active_deadline.filter(|it| has_passed(began, *it)) {
            let message = format!("it did not end within its deadline of {limit}");
            self.abort(run, Fault::new(ErrorCode::DeadlineExceeded, message));
        }
    }

    fn abort(&mut self, run: &Run, cause: Fault) {
        self.push(Step::Run { change: RunStep::Abort { run: run.id.clone(), cause } });
    }
}

/// Builds the error of a run that has waited until its starting deadline.
fn missed(run: &Run) -> Fault {
    let message = "it could not start before its deadline";
    let Some(reason) = run.fault.clone() else { return Fault::new(ErrorCode::RunMissed, message) };
    Fault {
        code: ErrorCode::RunMissed,
        message: format!("{message}: {}", reason.message),
        ..reason
    }
}
