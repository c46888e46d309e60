//! Services that `jaco stop` has stopped, and the counts that `jaco scale` overrides.

use super::{Verdict, assess_instance, wanted_count};
use crate::State;
use jaco_model::entity::{Deployment, Instance, InstanceState, Volume};
use jaco_model::spec::ServiceSpec;
use jaco_model::view::OverrideView;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, ServiceName};

impl State {
    /// Returns true if the service is stopped, or is being stopped.
    pub fn is_stopped(&self, deployment: &DeploymentName, service: &ServiceName) -> bool {
        self.deployments
            .get(deployment)
            .is_some_and(|deployment| deployment.stopped.contains(service))
    }

    /// Returns the names of the stopped services.
    pub fn stopped_services(&self, deployment: &DeploymentName) -> Vec<String> {
        let stopped =
            self.deployments.get(deployment).into_iter().flat_map(|deployment| &deployment.stopped);
        stopped.map(ToString::to_string).collect()
    }

    /// Returns true if a service is stopped, and no other one has anything left to run.
    pub fn is_stopped_entirely(&self, deployment: &Deployment) -> bool {
        let name = &deployment.name;
        let is_idle = |service: &ServiceSpec| {
            let instances = self.instances_of_service(&(name.clone(), service.name.clone()));
            let n_finished = instances.filter(|instance| self.outlasts_stop(instance)).count();
            n_finished >= wanted_count(self, deployment, service) as usize
                || self.is_waived(name, &service.name)
        };
        let mut services =
            self.current(name).into_iter().flat_map(|record| record.spec.services.values());
        !deployment.stopped.is_empty()
            && services
                .all(|service| deployment.stopped.contains(&service.name) || is_idle(service))
    }

    /// Returns the instances of a service that a stop has yet to end.
    pub fn left_to_stop<'a>(
        &'a self,
        deployment: &DeploymentName,
        service: &ServiceName,
    ) -> impl Iterator<Item = &'a Instance> + use<'a> {
        let key = (deployment.clone(), service.clone());
        let canceled = self.runs_of(&key).filter(|run| {
            run.schedule_name().is_some() && !run.in_replica && run.stop_cause().is_some()
        });
        let runs = canceled.filter_map(|run| self.instances.get(run.instance.as_ref()?));
        let instances = self.instances_of_service(&key).chain(runs);
        instances.map(AsRef::as_ref).filter(|instance| !self.outlasts_stop(instance))
    }

    /// Returns true while a stop of the service waits for an instance whose node can report it.
    pub fn is_stopping(&self, deployment: &DeploymentName, service: &ServiceName) -> bool {
        let is_known = |instance| assess_instance(self, instance).0 != InstanceState::Lost;
        self.is_stopped(deployment, service) && self.left_to_stop(deployment, service).any(is_known)
    }

    /// Returns true for a one-shot that has done its work, or is waived. It stays, so that a start
    /// does not repeat it.
    pub(super) fn outlasts_stop(&self, instance: &Instance) -> bool {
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

    /// Returns the replica counts of the files that `jaco scale` overrides.
    pub fn overrides(&self, deployment: &DeploymentName) -> Vec<OverrideView> {
        let scale =
            self.deployments.get(deployment).into_iter().flat_map(|deployment| &deployment.scale);
        scale
            .map(|(service, scaled)| OverrideView {
                service: service.to_string(),
                file: scaled.file,
                replicas: scaled.replicas,
            })
            .collect()
    }
}

/// Builds the error for a stopped service, or for a stopped deployment.
pub fn stopped_fault(deployment: &DeploymentName, service: Option<&ServiceName>) -> Fault {
    let target =
        service.map_or(deployment.to_string(), |service| format!("{deployment}/{service}"));
    Fault::new(ErrorCode::Stopped, format!("{target} is stopped"))
        .with("hint", format!("`jaco start {target}` starts it"))
}
