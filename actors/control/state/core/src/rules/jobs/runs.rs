//! Lookups of runs, and whether one has started or can move.

use crate::apply::replay;
use crate::rules::deploy::instances::shown_state;
use crate::{ServiceKey, State};
use jaco_model::entity::{Desired, Instance, InstanceState, Run, RunState, Trigger};
use jaco_model::{DeploymentName, Fault};
use std::sync::Arc;

impl State {
    /// Returns the runs of a service, oldest first.
    pub fn runs_of<'a>(
        &'a self,
        key: &ServiceKey,
    ) -> impl DoubleEndedIterator<Item = &'a Arc<Run>> + use<'a> {
        let entries = self.runs_by_service.get(key);
        entries.into_iter().flatten().filter_map(|(_, id)| self.runs.get(id))
    }

    /// Returns the runs that have not ended.
    pub fn active_runs(&self) -> impl Iterator<Item = &Arc<Run>> {
        self.active_by_deployment.keys().flat_map(|name| self.active_runs_of(name))
    }

    /// Returns the runs of a deployment that have not ended, oldest first.
    pub fn active_runs_of<'a>(
        &'a self,
        name: &DeploymentName,
    ) -> impl Iterator<Item = &'a Arc<Run>> + use<'a> {
        let entries = self.active_by_deployment.get(name);
        entries.into_iter().flatten().filter_map(|(_, id)| self.runs.get(id))
    }

    /// Returns the latest run of the instance's own process. It is kept as long as the instance.
    pub fn run_of(&self, instance: &Instance) -> Option<&Arc<Run>> {
        if let Some(run) = &instance.run {
            return self.runs.get(&run.id);
        }
        let mut runs = self.runs_of(&(instance.deployment.clone(), instance.service.clone()));
        runs.rfind(|run| {
            run.trigger == Trigger::Revision && run.instance.as_ref() == Some(&instance.id)
        })
    }

    /// Returns the cause if a current or past instance was retired because its run was canceled or
    /// exceeded its deadline. Such a run is not repeated automatically.
    pub fn stop_cause<'a>(&'a self, instance: &'a Instance) -> Option<&'a Fault> {
        if instance.desired == Desired::Run {
            return None;
        }
        let stored = instance.status.fault.as_ref().filter(|fault| Run::is_stop_cause(fault));
        stored.or_else(|| self.run_of(instance)?.stop_cause())
    }

    /// Returns true if an active run has started, or may have done so without a report yet. A node
    /// starts a container once the state holds it, unless an error holds it up.
    pub fn may_have_started(&self, run: &Run) -> bool {
        let instance = run.instance.as_ref().and_then(|id| self.instances.get(id));
        let own = if run.in_replica { None } else { instance.map(|instance| &instance.status) };
        // The error of a lost node may be outdated.
        let is_lost = self.lost_instance(run).is_some();
        run.started_at.is_some()
            || own.is_some_and(|status| {
                status.container_id.is_some() && (is_lost || status.fault.is_none())
            })
    }

    /// Returns true if a placed run waits for a report without which its node does not start it:
    /// that of its container, or of its command in a replica.
    pub fn is_unstarted(&self, run: &Run) -> bool {
        let instance = run.instance.as_ref().and_then(|id| self.instances.get(id));
        let Some(status) = instance.map(|instance| &instance.status) else { return false };
        let is_reported = if run.in_replica {
            run.exec_id.is_some()
        } else {
            status.container_id.is_some() || status.restarts > 0
        };
        run.state == RunState::Pending && run.stop_cause().is_none() && !is_reported
    }

    /// Returns true if a placed run may get another node or replica. A one-off run may have asked
    /// for its node, and a container that writes data was placed where that data is.
    pub fn is_movable(&self, run: &Run) -> bool {
        let instance = run.instance.as_ref().and_then(|id| self.instances.get(id));
        let own_spec = instance.and_then(|instance| instance.run.as_ref());
        !self.predates(replay::MOVING_RUNS)
            && run.schedule_name().is_some()
            && self.is_unstarted(run)
            && own_spec.is_none_or(|spec| !spec.service.writes_data())
    }

    /// Returns the instance of an active run, if its node or that node's engine is down.
    pub fn lost_instance(&self, run: &Run) -> Option<&Arc<Instance>> {
        let instance = self.instances.get(run.instance.as_ref()?)?;
        let is_lost = shown_state(self, instance) == InstanceState::Lost;
        (is_lost && !run.state.has_ended()).then_some(instance)
    }
}
