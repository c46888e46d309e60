//! The jobs and runs that a drain, a backup or a replica has to heed.

use crate::cluster::drain::work_on;
use crate::data::writers::is_run;
use jaco_model::entity::{Instance, Slot};
use jaco_model::work::{Disruption, Outcome};
use jaco_model::{Fault, NodeId, WallMs};
use jaco_state::ownership::DataUser;
use jaco_state::{DataGroup, State, disruption_of};

/// Returns true if a drain or removal has nothing to wait for. Global replicas do not move, and
/// end with their node unless they are running jobs.
pub fn has_only_global_replicas(state: &State, node: &NodeId) -> bool {
    let disruption = state.nodes.get(node).and_then(|node| disruption_of(node));
    work_on(state, node).all(|work| match work.instance() {
        Some(instance) => {
            matches!(instance.slot, Slot::Node(_))
                && instance.run.is_none()
                && !state.is_running_job(instance)
        }
        None => work.outcome(disruption.unwrap_or(Disruption::Drain)) != Outcome::Awaited,
    })
}

/// Returns the reason why a replica must not start, if a run serves in its place.
pub(crate) fn run_before_replica(state: &State, user: DataUser<'_>) -> Option<Fault> {
    let is_other_run = |instance: &&Instance| instance.run.is_some() && !is_run(&user);
    let other = state.servers(user.spec, user.service).find(is_other_run)?;
    let is_own = state.spec_of(other) == Some(user.service);
    let hint = format!("wait for that run, or stop it with `jaco job cancel {}`", other.id.replica);
    (!is_own).then(|| state.served_by(other, "the replica starts after it").with("hint", hint))
}

/// Returns the time at which one of the jobs that change a group's data has last succeeded.
pub fn last_job_success(state: &State, group: &DataGroup) -> Option<WallMs> {
    let slots = state.job_slots_of(group);
    let jobs = slots.iter().filter_map(|slot| state.newest_instance(slot.replica));
    jobs.filter(|job| job.status.has_completed()).map(|job| job.status.since).max()
}
