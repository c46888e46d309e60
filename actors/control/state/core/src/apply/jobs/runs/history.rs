//! Bounds the history of runs.

use crate::ServiceKey;
use crate::apply::Tx;
use crate::apply::deploy::revisions::prune_history;
use crate::apply::deploy::schedule::stale;
use jaco_model::entity::{Run, RunState, ScheduleRecord};
use jaco_model::{DeploymentName, Fault, ServiceName};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Number of runs that a deployment keeps of all services and schedules that it no longer has.
const FORMER_KEPT: usize = 100;

/// Keeps `job.history` ended runs of each schedule of a service, and as many of its other runs.
pub(super) fn prune(tx: &mut Tx<'_>, key: &ServiceKey) {
    let service = tx.state.current(&key.0).and_then(|record| record.spec.runnable(key.1.as_str()));
    let history = service.and_then(|service| service.job).unwrap_or_default().history as usize;
    let before = tx.state.clone();
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for run in before.runs_of(key) {
        groups.entry(run.schedule_name()).or_default().push(run);
    }
    for runs in groups.into_values() {
        // Clients read the result of the newest run, and two skips in a row are a problem.
        let is_skipping = runs.last().is_some_and(|run| run.state == RunState::Skipped);
        keep_newest(tx, runs, history.max(1 + usize::from(is_skipping)));
    }
    // The run may have been the last user of its revision.
    prune_history(tx.state, &key.0);
}

/// Bounds the runs of the services and schedules that a deployment no longer has.
pub(super) fn prune_former(tx: &mut Tx<'_>, name: &DeploymentName) {
    let before = tx.state.clone();
    let Some(current) = before.current(name) else { return };
    let is_former = |run: &&Arc<Run>| match current.spec.runnable(run.service.as_str()) {
        Some(service) => run.schedule_name().is_some_and(|name| service.schedule(name).is_none()),
        None => true,
    };
    let services = services_with_runs(tx, name);
    let runs = services.iter().flat_map(|key| before.runs_of(key)).filter(is_former);
    keep_newest(tx, runs.collect(), FORMER_KEPT);
}

/// Removes the ended runs beyond the `limit` that ended last, except the newest failed one and
/// those whose container still exists.
fn keep_newest(tx: &mut Tx<'_>, mut runs: Vec<&Arc<Run>>, limit: usize) {
    runs.retain(|run| run.state.has_ended());
    runs.sort_by_key(|run| Reverse((run.finished_at, run.number)));
    let failed = runs.iter().find(|run| run.state == RunState::Failed).map(|run| run.number);
    for run in runs.into_iter().skip(limit).filter(|run| Some(run.number) != failed) {
        let instance = run.instance.as_ref().and_then(|id| tx.state.instances.get(id));
        if instance
            .and_then(|instance| tx.state.run_of(instance))
            .is_none_or(|own| own.id != run.id)
        {
            tx.state.take::<Run>(&run.id);
        }
    }
}

/// Removes the runs and schedules of a deleted deployment. Fails while one of its runs goes on.
pub(in crate::apply) fn purge(tx: &mut Tx<'_>, name: &DeploymentName) -> Result<(), Fault> {
    let before = tx.state.clone();
    if before.active_runs_of(name).next().is_some() || before.instances_in(name).next().is_some() {
        return Err(stale(format!("deployment {name} still has runs")));
    }
    for run in services_with_runs(tx, name).iter().flat_map(|key| before.runs_of(key)) {
        tx.state.take::<Run>(&run.id);
    }
    for schedule in before.schedules_of(name) {
        tx.state.take::<ScheduleRecord>(&schedule.key);
    }
    Ok(())
}

fn services_with_runs(tx: &Tx<'_>, name: &DeploymentName) -> Vec<ServiceKey> {
    let keys = tx.state.runs_by_service.range((name.clone(), ServiceName::new(""))..);
    keys.map(|(key, _)| key).take_while(|key| key.0 == *name).cloned().collect()
}
