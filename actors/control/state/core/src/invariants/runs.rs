//! Invariant checks of runs and schedules.

use super::{INTERNAL, Violation, ensure};
use crate::State;
use crate::store::Entity;
use jaco_model::entity::{Desired, Run, Trigger};
use std::collections::BTreeSet;

impl State {
    pub(super) fn check_runs(&self) -> Result<(), Violation> {
        let mut indexed = State::default();
        let mut times = BTreeSet::new();
        for run in self.runs.values() {
            self.check_run(run)?;
            run.index(&mut indexed);
            if let Trigger::Schedule { time: Some(time), .. } = run.trigger {
                ensure(times.insert((run.schedule(), time)), INTERNAL, || {
                    format!("{} is the second record of {time}", run.id)
                })?;
            }
        }
        let is_indexed = indexed.runs_by_service == self.runs_by_service
            && indexed.active_by_deployment == self.active_by_deployment;
        ensure(is_indexed, INTERNAL, || "an index of runs is wrong".to_owned())?;
        for instance in self.instances.values().filter(|instance| instance.run.is_some()) {
            let is_wanted = self.run_of(instance).is_some_and(|run| !run.state.has_ended());
            ensure(is_wanted || instance.desired == Desired::Stop, INTERNAL, || {
                format!("{} outlives its run", instance.id)
            })?;
        }
        self.schedules.keys().try_for_each(|key| {
            ensure(self.schedule_spec(key).is_some(), INTERNAL, || format!("{key} is not declared"))
        })
    }

    fn check_run(&self, run: &Run) -> Result<(), Violation> {
        let id = &run.id;
        let is_counted =
            self.cluster.as_ref().is_some_and(|cluster| cluster.last_run >= Some(run.number));
        ensure(is_counted, INTERNAL, || format!("the number of {id} was not counted"))?;
        let is_owned = self.deployments.contains_key(&run.deployment);
        ensure(is_owned, INTERNAL, || format!("{id} belongs to no deployment"))?;
        let is_complete = self.revision(&run.deployment, run.revision).is_some()
            && run.instance.as_ref().is_none_or(|id| self.instances.contains_key(id));
        ensure(run.state.has_ended() || is_complete, INTERNAL, || {
            format!("{id} has lost its revision or its instance")
        })
    }
}
