//! The meaning of "stopped".

use super::assessment::{Verdict, assess_instance};
use super::eligible::wanted_count;
use crate::State;
use crate::injected_bugs::{InjectedBug, is_injected};
use crate::rules::cluster::work::Work;
use jaco_model::entity::{
    Deployment, GroupOwner, Instance, InstanceState, Run, RunState, ScheduleKey, Volume,
};
use jaco_model::spec::ServiceSpec;
use jaco_model::work::{Disruption, WorkKind};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, ServiceName};

impl State {
    /// Returns true if the service is stopped, or is being stopped.
    pub fn is_stopped(&self, deployment: &DeploymentName, service: &ServiceName) -> bool {
        self.deployments
            .get(deployment)
            .is_some_and(|deployment| deployment.stopped.contains(service))
    }

    /// Returns true if a service is stopped, and no other one has anything left to run, now or at
    /// the times of its schedules. The stop may still be under way.
    pub fn is_stopped_entirely(&self, deployment: &Deployment) -> bool {
        let mut services = self
            .current(&deployment.name)
            .into_iter()
            .flat_map(|record| record.spec.services.values());
        !deployment.stopped.is_empty()
            && services.all(|service| {
                deployment.stopped.contains(&service.name) || self.is_idle(deployment, service)
            })
    }

    fn is_idle(&self, deployment: &Deployment, service: &ServiceSpec) -> bool {
        let name = &deployment.name;
        let key = (name.clone(), service.name.clone());
        let finished =
            self.instances_of_service(&key).filter(|instance| self.outlasts_stop(instance));
        let is_done = finished.count() >= wanted_count(self, deployment, service) as usize
            || self.is_waived(name, &service.name);
        let has_firing_schedule =
            self.firing_schedules(name).any(|schedule| schedule.service == service.name);
        let has_scheduled_run =
            self.runs_of(&key).any(|run| run.schedule_name().is_some() && !run.state.has_ended());
        let has_runs_to_come = has_firing_schedule || has_scheduled_run;
        is_done && (!has_runs_to_come || is_injected(InjectedBug::StoppedBesideSchedules))
    }

    /// Returns the schedules of a deployment that are neither paused nor stopped.
    pub fn firing_schedules<'a>(
        &'a self,
        deployment: &DeploymentName,
    ) -> impl Iterator<Item = &'a ScheduleKey> + use<'a> {
        let firing =
            self.schedules_of(deployment).filter(|record| !record.paused && !record.stopped);
        firing.map(|record| &record.key)
    }

    /// Returns true if a stopped service has no work left that the stop ends. Without `service`,
    /// this is asked of all stopped services, and of those that the current revision has removed.
    pub fn has_stopped(&self, deployment: &Deployment, service: Option<&ServiceName>) -> bool {
        let name = &deployment.name;
        let is_empty = |service: &ServiceName| {
            self.left_to_stop(name, service).next().is_none()
                && self.unconfirmed_stop(name, service).is_none()
        };
        if let Some(service) = service {
            return deployment.stopped.contains(service) && is_empty(service);
        }
        deployment.stopped.iter().all(is_empty)
            && !self.services_with_replicas(name).iter().any(|other| self.is_stopping(name, other))
    }

    /// Returns true if the stop of its service ends the work, or its service is removed and ends it.
    pub fn is_ended_by_stop(&self, work: &Work<'_>) -> bool {
        if !work.outcome(Disruption::Stop).interrupts() {
            return false;
        }
        let run = work.run().and_then(|run| self.runs.get(&run.id));
        let is_canceled = run.is_some_and(|run| run.stop_cause().is_some());
        if work.kind == WorkKind::ScheduledRun {
            // A stop cancels no run that `jaco cron run` starts after it.
            return is_canceled;
        }
        if work.owner() == GroupOwner::Project {
            let members = self.project_members(work.deployment);
            return members.iter().all(|member| self.is_stopped(work.deployment, &member.name));
        }
        let is_removed = self
            .current(work.deployment)
            .is_some_and(|record| !record.spec.services.contains_key(work.service));
        let may_finish =
            !is_canceled && work.instance().is_some_and(|instance| self.is_running_job(instance));
        self.is_stopped(work.deployment, work.service) || (is_removed && !may_finish)
    }

    /// Returns the instances of a service that a stop has yet to end. Their commands and sessions
    /// end with them.
    pub fn left_to_stop<'a>(
        &'a self,
        deployment: &DeploymentName,
        service: &ServiceName,
    ) -> impl Iterator<Item = &'a Instance> + use<'a> {
        let key = (deployment.clone(), service.clone());
        let is_stopped = self.is_stopped(deployment, service);
        let beside_replicas = self
            .runs_of(&key)
            .filter_map(|run| self.instances.get(run.instance.as_ref()?))
            .filter(move |instance| is_stopped && instance.run.is_some());
        let instances = self.instances_of_service(&key).chain(beside_replicas).map(AsRef::as_ref);
        instances.filter(|instance| {
            self.is_ended_by_stop(&self.instance_work(instance)) && !self.outlasts_stop(instance)
        })
    }

    /// Returns true while a stop waits for an instance of the service whose node can report it.
    pub fn is_stopping(&self, deployment: &DeploymentName, service: &ServiceName) -> bool {
        let is_known = |instance| assess_instance(self, instance).0 != InstanceState::Lost;
        self.left_to_stop(deployment, service).any(is_known)
    }

    /// Returns the error for a scheduled run that was given up on a node which is still down.
    pub fn unconfirmed_stop(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
    ) -> Option<Fault> {
        let runs = self.runs_of(&(deployment.clone(), service.clone()));
        let mut given_up =
            runs.filter(|run| run.schedule_name().is_some() && run.state == RunState::Unknown);
        given_up.find_map(|run| self.may_still_run(run))
    }

    fn may_still_run(&self, run: &Run) -> Option<Fault> {
        let node = self.nodes.get(run.node.as_ref()?)?;
        if run.finished_at? < node.down_since()? {
            return None;
        }
        let message = format!("{} may still run: {} is down", run.id, node.name);
        let fault = Fault::new(ErrorCode::NodeLost, message).with_run(&run.id);
        Some(fault.with_host(&node.name).with("hint", "a run stops when its node is back"))
    }

    /// Returns true for a one-shot that has done its work, or is waived. It stays, so that a start
    /// does not repeat it.
    pub(crate) fn outlasts_stop(&self, instance: &Instance) -> bool {
        self.is_finished(instance)
            && (assess_instance(self, instance).1 == Verdict::Finished
                || self.is_waived(&instance.deployment, &instance.service))
    }

    /// Returns the last instance of each stopped replica that ran on a member. The replicas of a
    /// removed node do not count, so that their data can be given up.
    pub(crate) fn stopped_on<'a>(&'a self, node: &'a NodeId) -> impl Iterator<Item = &'a Instance> {
        let services = self.deployments.values().flat_map(|deployment| {
            deployment.stopped.iter().map(move |service| (deployment.name.clone(), service.clone()))
        });
        services
            .flat_map(move |service| self.replicas_of(&service))
            .filter(move |replica| self.instances_of(&replica.id).next().is_none())
            .filter_map(|replica| replica.past.last())
            .filter(move |last| self.data_node(last) == node && self.nodes.contains_key(node))
    }

    /// Returns the last instance of each stopped replica that mounts a volume or written file at
    /// its start.
    pub fn stopped_users<'a>(&'a self, volume: &'a Volume) -> impl Iterator<Item = &'a Instance> {
        self.stopped_on(&volume.node).filter(move |last| {
            let Some((spec, service)) = self.current_specs_of(last) else { return false };
            let volumes = service.mounted_volumes().filter_map(|key| spec.volumes.get(key));
            let files =
                service.container.files.iter().filter_map(|file| file.copy_name(&spec.name));
            volumes
                .map(|mounted| mounted.name_for(&last.slot))
                .chain(files)
                .any(|name| name == volume.name)
        })
    }
}

/// Builds the error for a stopped service, or for a stopped deployment.
pub fn stopped_fault(deployment: &DeploymentName, service: Option<&ServiceName>) -> Fault {
    let target =
        service.map_or(deployment.to_string(), |service| format!("{deployment}/{service}"));
    Fault::new(ErrorCode::Stopped, format!("{target} is stopped"))
        .with("hint", format!("`jaco start {target}` starts it"))
}
