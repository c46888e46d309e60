//! Watches the state, and starts the work that it has for this node.

use crate::purpose::Purpose;
use crate::volumes::Volumes;
use crate::{
    backup, copies, local, moves, promote, recover, restore, retired, standbys, upgrade, volatility,
};
use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use jaco_kit_core::doubled;
use jaco_model::command::DataReport;
use jaco_model::entity::{DataOperation, DataPhase, DataWork};
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;
use jaco_targets::Patience;
use jaco_volumes_core::{Work, is_performed, next_work};
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// The longest wait before a change of copies is tried again.
const RETRY_DELAY_MAX: Duration = Duration::from_mins(1);

impl Volumes {
    /// Runs for the life of the daemon. While there is no work, only a new state wakes it.
    pub fn run(self) -> LocalBoxFuture<'static, ()> {
        // Without the box, all work on volumes would be compiled in the caller's crate.
        Box::pin(self.follow_and_clean_up())
    }

    async fn follow_and_clean_up(self) {
        tokio::select! {
            () = self.dispatch() => {}
            never = local::run(&self) => match never {},
            never = retired::run(&self) => match never {},
            never = moves::remove_leftovers(&self) => match never {},
            never = standbys::work::remove_leftovers(&self) => match never {},
            never = standbys::history::remove_unneeded(&self) => match never {},
            never = standbys::keep_ages(&self) => match never {},
            never = standbys::boots::report_unclean(&self) => match never {},
            never = volatility::report(&self) => match never {},
            never = backup::inherited_hooks::pay(&self) => match never {},
            never = backup::frequent::remove_unused_caches(&self) => match never {},
            never = standbys::synchronize(&self) => match never {},
            never = standbys::report_halts(&self) => match never {},
            never = copies::takeover::check_old_primaries(&self) => match never {},
            never = copies::report_misjudged(&self) => match never {},
        }
    }

    async fn dispatch(&self) {
        let mut states = self.cluster.states();
        let mut jobs = FuturesUnordered::new();
        let mut running = BTreeSet::from([Work::Recover]);
        let mut unstarted = vec![Work::Recover];
        loop {
            let state = states.borrow_and_update().clone();
            self.moves.forget_ended(&state);
            self.pauses.forget_ended(&state);
            let me = if *self.is_closing.borrow() { None } else { self.cluster.me() };
            if let Some(me) = &me {
                unstarted.extend(next_work(&state, me, &running));
                for work in unstarted.drain(..) {
                    running.insert(work.clone());
                    jobs.push(self.perform(work));
                }
            }
            // The node may become a member after its first state.
            let is_joining = me.is_none() && state.cluster.is_some();
            drop(state);
            tokio::select! {
                changed = states.changed() => if changed.is_err() { return },
                Some(work) = jobs.next() => drop(running.take(&work)),
                () = sleep(Duration::from_millis(500)), if is_joining => {}
            }
        }
    }

    /// Returns the work once the state shows its result, so that it is not chosen again.
    async fn perform(&self, work: Work) -> Work {
        match &work {
            Work::Recover => {
                repeat(&work, || recover::run(self)).await;
                self.local.is_recovered.send_replace(true);
            }
            Work::Mark(name) => repeat(&work, || copies::mark(self, name)).await,
            Work::Remove(key) => repeat(&work, || copies::remove(self, key)).await,
            Work::Maintain(id) => {
                repeat(&work, || self.worker.run(standbys::maintain(self.clone(), *id))).await;
            }
            Work::BackUpFrequently(key) => {
                let run = || self.worker.run(backup::frequent::run(self.clone(), key.clone()));
                repeat(&work, run).await;
            }
            Work::Move(id, _) => {
                let operation = self.state().data_operations.get(id).cloned();
                let Some(operation) = operation else { return work };
                let received = self.worker.run(moves::receive(self.clone(), operation.clone()));
                if let Err(fault) = received.await {
                    self.conclude(&operation, Err(fault)).await;
                }
            }
            Work::Operate(id, _) | Work::FailInterrupted(id) => {
                let operation = self.state().data_operations.get(id).cloned();
                let Some(operation) = operation else { return work };
                let result = match work {
                    Work::FailInterrupted(_) => Err(self.interrupted(&operation, "was restarted")),
                    _ => self.worker.run(self.clone().operate(operation.clone())).await,
                };
                // A failure would turn `auto` off, and the next daemon can repeat the promotion.
                let is_left = operation.takes_standby() && *self.is_closing.borrow();
                if result.is_ok() || !is_left {
                    self.conclude(&operation, result).await;
                }
            }
        }
        work
    }

    async fn operate(self, operation: Arc<DataOperation>) -> Result<DataReport, Fault> {
        // It outlives `stop`, so that a daemon that stops also waits for the `after` hook.
        let mut closing = self.is_closing.subscribe();
        let stop = self.until_stopped(&operation, &mut closing);
        let patience = Patience::lasting();
        let work = async {
            match &operation.work {
                DataWork::Backup(_) => backup::run(&self, &operation, &patience, stop).await,
                DataWork::Restore(work) => tokio::select! {
                    result = restore::run(&self, &operation, work, &patience) => result,
                    fault = stop => Err(fault),
                },
                DataWork::Promote(_) => tokio::select! {
                    result = promote::confirm(&self, &operation) => result,
                    fault = stop => Err(fault),
                },
                DataWork::Upgrade(work) => tokio::select! {
                    result = Box::pin(upgrade::run(&self, &operation, work)) => result,
                    fault = stop => Err(fault),
                },
                DataWork::Move(_) => {
                    Err(Fault::new(ErrorCode::Internal, "a move was started as other work"))
                }
            }
        };
        tokio::select! {
            result = work => result,
            never = self.report_waits(&operation, &patience) => match never {},
        }
    }

    /// Waits until the cluster ends an operation or the daemon stops, and returns the reason.
    async fn until_stopped(
        &self,
        operation: &DataOperation,
        closing: &mut watch::Receiver<bool>,
    ) -> Fault {
        let is_ended = |state: &State| {
            let current = state.data_operations.get(&operation.id);
            current.is_none_or(|current| !is_wanted(current))
        };
        let closed = async { drop(closing.wait_for(|is_closing| *is_closing).await) };
        tokio::select! {
            () = self.until(is_ended) => {
                Fault::new(ErrorCode::RunCanceled, "the cluster has ended the operation")
            }
            () = closed => self.interrupted(operation, "was stopped"),
        }
    }

    async fn conclude(&self, operation: &DataOperation, result: Result<DataReport, Fault>) {
        let report = match result {
            Ok(report) => report,
            Err(fault) => self.failure_report(operation, fault).await,
        };
        if let Err(fault) = self.report(report).await {
            tracing::warn!(id = operation.id, %fault, "cannot report an operation on volumes");
            // The operation is chosen again.
            sleep(Duration::from_secs(5)).await;
        }
    }

    async fn failure_report(&self, operation: &DataOperation, mut fault: Fault) -> DataReport {
        let DataOperation { id, group, target, work, .. } = operation;
        if let DataWork::Restore(work) = work {
            self.report_if_damage(target, &work.repository, &fault).await;
        }
        // The step that met a lost engine reports a missing socket or a killed agent.
        if self.driver().is_ok_and(|driver| driver.engine().is_none()) {
            let lost = format!("the Docker Engine on {} does not answer", self.host());
            fault.message = format!("{lost}: {}", fault.message);
        }
        tracing::warn!(id, %group, %fault, "an operation on volumes has failed");
        DataReport::Failed { operation: *id, fault }
    }

    fn interrupted(&self, operation: &DataOperation, cause: &str) -> Fault {
        let purpose = Purpose::of(&operation.work);
        let host = self.host();
        purpose.failure(format!("the daemon on {host} {cause} during the {}", purpose.noun()))
    }
}

/// Returns true while the state expects this node to work on an operation.
fn is_wanted(operation: &DataOperation) -> bool {
    operation.phase == DataPhase::Waiting || is_performed(operation) || operation.is_overwriting()
}

/// Repeats work that cannot be given up until it succeeds. Each attempt reads the state anew.
pub(crate) async fn repeat<F: Future<Output = Result<(), Fault>>>(
    work: &(impl Debug + Sync),
    attempt: impl Fn() -> F,
) {
    let mut delay = Duration::from_secs(1);
    let mut last = None;
    while let Err(fault) = attempt().await {
        if last.as_ref() != Some(&fault) {
            tracing::warn!(?work, %fault, "work on volumes has failed, and is tried again");
        }
        sleep(delay).await;
        delay = doubled(delay, 1, RETRY_DELAY_MAX);
        last = Some(fault);
    }
}
