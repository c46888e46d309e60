//! The jobs that run again after the switch of a restore or promotion.
//!
//! | a job that mounts the group's data, or depends on its services | runs again |
//! |---|---|
//! | has succeeded after the time of the new data | yes |
//! | is at work, or has yet to start | yes |
//! | has failed after that time | yes, because it may have succeeded on the new data |
//! | has failed otherwise | only if it mounts the data, like any service that the switch has stopped |
//! | is waived, was canceled, or has a schedule | no |
//!
//! Tested by `71_restores.txt` and `76_promotions.txt` of the scheduler.

use crate::State;
use crate::apply::replay;
use crate::rules::data::data_group::DataGroup;
use crate::rules::deploy::instances::is_up_to_date;
use jaco_model::entity::{Instance, InstanceState, Replica};
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::{ServiceName, WallMs};
use std::collections::BTreeSet;

/// The slot of a job whose work may be in a group's data.
#[derive(Clone, Copy, Debug)]
pub struct JobSlot<'a> {
    pub replica: &'a Replica,
    /// False for a job that only depends on a service of the group.
    mounts_data: bool,
}

impl State {
    /// Returns the jobs that would run after a switch to data of the time `point`.
    pub fn repeated_jobs(&self, group: &DataGroup, point: WallMs) -> BTreeSet<ServiceName> {
        let slots = self.job_slots_of(group).into_iter();
        let repeated = slots.filter(|slot| self.runs_after_switch(*slot, point));
        repeated.map(|slot| slot.replica.service.clone()).collect()
    }

    /// Returns the slots of the jobs that mount a group's data or depend on its services.
    pub fn job_slots_of(&self, group: &DataGroup) -> Vec<JobSlot<'_>> {
        let name = &group.key.deployment;
        let Some(spec) = self.live_spec(name) else { return Vec::new() };
        let jobs = spec.services.values().filter(|service| spec.job(service).is_some());
        jobs.filter(|job| !self.is_waived(name, &job.name))
            .flat_map(|job| self.slots_of_job(group, spec, job))
            .collect()
    }

    fn slots_of_job(
        &self,
        group: &DataGroup,
        spec: &DeploymentSpec,
        job: &ServiceSpec,
    ) -> Vec<JobSlot<'_>> {
        let prerequisites = spec.prerequisites_of(&job.name);
        let depends = group.services.iter().any(|service| prerequisites.contains(service));
        let mut slots = Vec::new();
        for replica in self.replicas_of(&(spec.name.clone(), job.name.clone())) {
            let home = self.home_of(&spec.name, &job.name, &replica.slot);
            let mounts_data = self.uses_group(group, spec, job, &replica.slot, home);
            if depends || mounts_data {
                slots.push(JobSlot { replica, mounts_data });
            }
        }
        slots
    }

    /// Returns true for a failure that a switch to data of the time `point` makes void. It would
    /// otherwise keep the job's dependants from starting.
    pub(crate) fn has_failed_since(&self, job: &Instance, point: WallMs) -> bool {
        !self.predates(replay::RESTORE_OPTIONS)
            && job.status.state == InstanceState::Failed
            && job.status.since > point
    }

    fn runs_after_switch(&self, slot: JobSlot<'_>, point: WallMs) -> bool {
        let newest = self.newest_instance(slot.replica);
        let Some(last) = newest.filter(|last| is_up_to_date(self, slot.replica, last)) else {
            return true;
        };
        if self.interruption(slot.replica).is_some() {
            return false;
        }
        match last.status.state {
            InstanceState::Completed => last.status.since > point,
            InstanceState::Failed => slot.mounts_data || self.has_failed_since(last, point),
            _ => true,
        }
    }
}
