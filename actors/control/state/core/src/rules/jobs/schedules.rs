//! Lookups of schedules and their runs.

use crate::State;
use jaco_model::DeploymentName;
use jaco_model::entity::{Run, ScheduleKey, ScheduleRecord};
use jaco_model::spec::Schedule;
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
}
