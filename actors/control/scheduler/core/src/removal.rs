//! Removal of deleted deployments and of services that the current revision no longer has.
//!
//! Services stop in reverse dependency order: each one after all services that depend on it.
//! A running job may end first, unless its deployment is deleted.

use crate::dependencies;
use crate::pass::Pass;
use crate::reconcile_service::shared;
use crate::slot_view::{DesiredSpec, SlotView, is_alive};
use jaco_model::command::Step;
use jaco_model::entity::{Deployment, RevisionRecord};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, ServiceName};

impl<'a> Pass<'a> {
    /// Stops all runs and services of a deployment, then purges it.
    pub(crate) fn delete_deployment(&mut self, deployment: &'a Deployment) {
        let name = &deployment.name;
        let services = self.state.services_with_replicas(name);
        self.unsettled = true;
        let current = self.state.current(name).map(|record| &*record.spec);
        let mut is_empty = self.remove_runs(name);
        for service in &services {
            let held = self.has_dependent(name, service, &services, |_| current);
            is_empty &= !held && self.remove_all(deployment, service);
        }
        if is_empty {
            self.push(Step::Purge { deployment: name.clone() });
        }
    }

    /// Stops the services that the current revision does not have.
    pub(crate) fn remove_services(&mut self, deployment: &Deployment, record: &RevisionRecord) {
        let name = &deployment.name;
        let mut gone = self.state.services_with_replicas(name);
        gone.retain(|service| !record.spec.services.contains_key(service));
        for service in &gone {
            if self.has_dependent(name, service, &gone, |other| self.last_spec(name, other)) {
                self.unsettled = true;
            } else {
                self.remove_all(deployment, service);
            }
        }
    }

    /// Returns true if another of the `leaving` services depends on `service` and still runs.
    fn has_dependent<'s>(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
        leaving: impl IntoIterator<Item = &'s ServiceName>,
        spec_of: impl Fn(&ServiceName) -> Option<&'a DeploymentSpec>,
    ) -> bool {
        leaving.into_iter().filter(|other| *other != service).any(|other| {
            let mut instances =
                self.state.instances_of_service(&(deployment.clone(), other.clone()));
            spec_of(other).is_some_and(|spec| dependencies::depends_on(spec, other, service))
                && instances.any(|instance| is_alive(self.state, &instance.node))
        })
    }

    /// Drains a service's slots and removes the empty ones. Returns true if no instance is left.
    fn remove_all(&mut self, deployment: &Deployment, service: &ServiceName) -> bool {
        let key = (deployment.name.clone(), service.clone());
        for replica in self.state.replicas_of(&key).map(shared) {
            let slot = SlotView::from_state(self.state, replica, &DesiredSpec::default());
            let is_empty = self.state.instances_of(&replica.id).next().is_none();
            if (slot.running_job.is_some() && deployment.deleting.is_none())
                || (is_empty && self.marks_awaited_folder(replica))
            {
                self.unsettled = true;
            } else {
                self.remove_slot(&slot);
            }
            self.remove_abandoned(&slot);
        }
        self.state.instances_of_service(&key).next().is_none()
    }

    /// Returns the spec of the revision that the instances of a removed service run.
    fn last_spec(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
    ) -> Option<&'a DeploymentSpec> {
        let key = (deployment.clone(), service.clone());
        let state = self.state;
        let instance = state.instances_of_service(&key).last()?;
        state.revision(deployment, instance.revision).map(|record| &*record.spec)
    }
}
